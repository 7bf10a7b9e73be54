//! Authentication: on a new connection, both ends first prove that they belong to the swarm.
//!
//! The Noise handshake already fails for processes of other swarms (see `identity::prologue`). Authentication checks
//! the rest: both ends have a level in common, each has the secret of its ticket *now* (the proof includes fresh nonces
//! and both ids, so a recorded one is useless), the access list allows that ticket, and each node has only one link.
//!
//! Each end sends a hello, a proof and a verdict. The link is up when both verdicts are positive. In every version, the
//! hello begins with a mark and the version, so that two versions can report each other.

pub(crate) mod access;
pub(crate) mod budget;
pub(crate) mod refusals;
pub(crate) mod rejections;
pub(crate) mod ticket;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use super::Role;
use roundtable_core::access::{AccessList, CheckKey, Credentials, Rejection, Rights, TicketId};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::time::Clock;
use roundtable_wire::PROTOCOL_VERSION;

/// First bytes of the hello in every version.
const MARK: [u8; 4] = *b"RTBL";
/// Maximum length of a hello of another version, which is read and ignored.
const MAX_HELLO_BYTES: usize = 1024;
/// Length of a hello after the header: role, nonce, instance, id of the ticket, the lowest and the highest level.
const HELLO_BYTES: usize = 1 + 32 + 16 + 32 + 2;

/// What to report of a peer below [`Level::FLOOR`].
pub const TOO_OLD: &str = "the versions of the two programs differ, and it is older than 0.2.0. Upgrade it to 0.2.0 \
    first, or stop all nodes and start this version on their directories";

/// Random for each start: distinguishes a node's process from another one with a copy of its key.
pub(crate) type Instance = [u8; 16];

/// This process, as it introduces itself.
#[derive(Debug, Clone)]
pub(crate) struct LocalNode {
    pub(crate) node: NodeId,
    pub(crate) instance: Instance,
    pub(crate) role: Role,
    pub(crate) version: u8,
    /// The lowest level of a member that it links with. Clients need only [`Level::FLOOR`].
    pub(crate) lowest: Level,
    /// The level of this binary.
    pub(crate) highest: Level,
}

impl LocalNode {
    /// The level of a link with a peer that has sent this hello.
    fn level_with(&self, role: Role, hello: &[u8]) -> Result<Level, AuthError> {
        let (lowest, highest) = (Level(hello[HELLO_BYTES - 2]), Level(hello[HELLO_BYTES - 1]));
        if highest < Level::FLOOR {
            return Err(AuthError::BelowFloor);
        }
        let level = highest.min(self.highest);
        let needed = lowest.max(self.lowest);
        if level < needed && (role, self.role) == (Role::Member, Role::Member) {
            return Err(AuthError::Finished { older: level, swarm: needed });
        }
        Ok(level)
    }
}

/// The other end, after its proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) role: Role,
    pub(crate) instance: Instance,
    pub(crate) credentials: Credentials,
    /// The highest level that both ends know.
    pub(crate) level: Level,
}

impl Peer {
    /// What it may do, or why it is refused.
    pub(crate) fn rights(&self, list: &AccessList) -> Result<Rights, Verdict> {
        match (list.judge(&self.credentials), self.role) {
            (Ok(Rights::Member), Role::Client) => Ok(Rights::Admin),
            (Ok(rights @ Rights::Member), Role::Member) | (Ok(rights), Role::Client) => Ok(rights),
            (Ok(_), Role::Member) => Err(Verdict::OnlyClient),
            (Err(Rejection::Unknown), _) => Err(Verdict::WrongSecret),
            (Err(Rejection::Revoked), _) => Err(Verdict::Revoked),
            (Err(Rejection::Outdated), _) => Err(Verdict::Outdated),
            (Err(Rejection::Expelled), _) => Err(Verdict::Expelled),
        }
    }
}

/// The decision of one end about the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Accepted.
    Welcome = 0,
    /// Another connection is the link, or is becoming it.
    Superfluous = 1,
    /// Another process with the same id is alive.
    Duplicate = 2,
    /// The proof is wrong.
    WrongSecret = 3,
    /// The maximum number of links is reached.
    Full = 4,
    /// The ticket was revoked.
    Revoked = 5,
    /// The swarm has a newer secret.
    Outdated = 6,
    /// The node was expelled.
    Expelled = 7,
    /// A node has the ticket of a client.
    OnlyClient = 8,
    /// The node restores a backup.
    Restoring = 9,
}

impl Verdict {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            0 => Self::Welcome,
            1 => Self::Superfluous,
            2 => Self::Duplicate,
            3 => Self::WrongSecret,
            4 => Self::Full,
            5 => Self::Revoked,
            6 => Self::Outdated,
            7 => Self::Expelled,
            8 => Self::OnlyClient,
            9 => Self::Restoring,
            _ => return None,
        })
    }
}

/// Why authentication failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthError {
    #[error("it speaks protocol version {theirs}, this program speaks version {ours}")]
    OtherVersion { ours: u8, theirs: u8 },
    #[error(
        "the versions of the two programs differ (one has level {older}, and the other's swarm is at level \
         {swarm}). Upgrade the older one"
    )]
    Finished { older: Level, swarm: Level },
    #[error("{TOO_OLD}")]
    BelowFloor,
    #[error("it is not Roundtable")]
    NotRoundtable,
    #[error("the connection broke ({0})")]
    Broken(#[from] std::io::Error),
}

/// Exchanges hellos and proofs. `Ok(Err(..))`: the other end's proof is wrong, and it should get this verdict.
pub(crate) async fn introduce<S>(
    stream: &mut S,
    us: &LocalNode,
    list: &AccessList,
    peer: NodeId,
) -> Result<Result<Peer, Verdict>, AuthError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    introduce_with(stream, us, list, peer, rand::random()).await
}

async fn introduce_with<S>(
    stream: &mut S,
    us: &LocalNode,
    list: &AccessList,
    peer: NodeId,
    our_nonce: [u8; 32],
) -> Result<Result<Peer, Verdict>, AuthError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let ours =
        [&[us.role as u8][..], &our_nonce, &us.instance, &list.id().0, &[us.lowest.0, us.highest.0]].concat();
    say_hello(stream, us.version, &ours).await?;
    let theirs = hear_hello(stream, us.version).await?;
    let role = Role::from_byte(theirs[0]).ok_or(AuthError::NotRoundtable)?;
    let level = us.level_with(role, &theirs)?;
    let instance = std::array::from_fn(|at| theirs[33 + at]);
    let ticket = TicketId(std::array::from_fn(|at| theirs[49 + at]));

    let sent = transcript((us.node, &ours), (peer, &theirs));
    let tag = mac(list.check_key(ticket), &sent).finalize().into_bytes();
    stream.write_all(&[&tag[..], &list.secret().sign(&sent)].concat()).await?;
    stream.flush().await?;
    let mut tag = [0; 32];
    let mut signature = [0; 64];
    stream.read_exact(&mut tag).await?;
    stream.read_exact(&mut signature).await?;
    let received = transcript((peer, &theirs), (us.node, &ours));
    if !ticket.has_signed(&received, &signature) {
        return Ok(Err(Verdict::WrongSecret));
    }
    let knows = mac(list.secret().check_key(), &received).verify_slice(&tag).is_ok().then(|| list.id());
    let credentials = Credentials { node: peer, ticket, knows, at_ms: Clock::unix_ms() };
    Ok(Ok(Peer { role, instance, credentials, level }))
}

async fn say_hello(stream: &mut (impl AsyncWrite + Unpin), version: u8, hello: &[u8]) -> std::io::Result<()> {
    let length = u16::try_from(hello.len()).unwrap_or(u16::MAX).to_le_bytes();
    stream.write_all(&[&MARK[..], &[version], &length, hello].concat()).await?;
    stream.flush().await
}

/// Reads a hello, which must have our version and the length of ours.
async fn hear_hello(stream: &mut (impl AsyncRead + Unpin), ours: u8) -> Result<Vec<u8>, AuthError> {
    let mut header = [0; 7];
    stream.read_exact(&mut header).await?;
    let [mark @ .., version, low, high] = header;
    if mark != MARK {
        return Err(AuthError::NotRoundtable);
    }
    let length = usize::from(u16::from_le_bytes([low, high]));
    if version != ours {
        // Read the rest, so that closing the connection does not discard what we sent.
        stream.read_exact(&mut vec![0; length.min(MAX_HELLO_BYTES)]).await?;
        let is_too_old = version < PROTOCOL_VERSION;
        return Err(if is_too_old {
            AuthError::BelowFloor
        } else {
            AuthError::OtherVersion { ours, theirs: version }
        });
    }
    if length != HELLO_BYTES {
        return Err(AuthError::NotRoundtable);
    }
    let mut hello = vec![0; HELLO_BYTES];
    stream.read_exact(&mut hello).await?;
    Ok(hello)
}

/// Sends our verdict and reads the other end's.
pub(crate) async fn conclude<S>(stream: &mut S, ours: Verdict) -> Result<Verdict, AuthError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    stream.write_all(&[ours as u8]).await?;
    stream.flush().await?;
    let mut theirs = [0];
    stream.read_exact(&mut theirs).await?;
    Verdict::from_byte(theirs[0]).ok_or(AuthError::NotRoundtable)
}

/// What the end `from` signs for the end `to`, each with its hello. It is asymmetric, so a peer cannot send our own
/// proof back.
fn transcript(from: (NodeId, &[u8]), to: (NodeId, &[u8])) -> Vec<u8> {
    [&b"roundtable admission\0"[..], from.0.public_key(), from.1, to.0.public_key(), to.1].concat()
}

fn mac(key: CheckKey, transcript: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(&key.0.0).expect("a key of any length will do");
    mac.chain_update(transcript)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;
    use roundtable_core::access::{Grant, Secret};

    const SECRET: Secret = Secret::from_bytes([7; 32]);

    fn node(seed: u8, role: Role) -> LocalNode {
        LocalNode {
            node: NodeId::from_public_key([seed; 32]),
            instance: [seed; 16],
            role,
            version: PROTOCOL_VERSION,
            lowest: Level::FLOOR,
            highest: Level::SEVEN,
        }
    }

    /// What a member thinks of another end, and what that end thinks of the member.
    async fn meet(ours: &AccessList, role: Role, secret: &Secret) -> [Result<Rights, Verdict>; 2] {
        let (a, b, theirs) = (node(1, Role::Member), node(2, role), &AccessList::new(secret.clone()));
        let (left, right) = tokio::io::duplex(4096);
        let (mut left, mut right) = (left.compat(), right.compat());
        let (left, right) =
            tokio::join!(introduce(&mut left, &a, ours, b.node), introduce(&mut right, &b, theirs, a.node));
        [(left, ours), (right, theirs)].map(|(peer, list)| peer.unwrap()?.rights(list))
    }

    #[tokio::test]
    async fn each_end_gets_the_rights_of_its_secret() {
        let mut list = AccessList::new(SECRET);
        let (ticket, rights) = (SECRET.sibling([1; 16]), Rights::Read("a".into()));
        assert_eq!(meet(&list, Role::Member, &SECRET).await, [Ok(Rights::Member), Ok(Rights::Member)]);
        assert_eq!(meet(&list, Role::Client, &SECRET).await, [Ok(Rights::Admin), Ok(Rights::Member)]);
        assert_eq!(
            meet(&list, Role::Client, &ticket).await,
            [Err(Verdict::WrongSecret), Err(Verdict::WrongSecret)]
        );
        list.issue(ticket.id(), ticket.check_key(), Grant { rights: rights.clone(), note: String::new() })
            .unwrap();
        assert_eq!(meet(&list, Role::Client, &ticket).await, [Ok(rights), Ok(Rights::Member)]);
        assert_eq!(meet(&list, Role::Member, &ticket).await[0], Err(Verdict::OnlyClient));
    }

    /// An exchange of protocol 16 at level 7, computed by another implementation: hello, proof and verdict of both ends.
    const RECORDED_VERSION: u8 = 16;
    const OURS: [&str; 4] = [
        "5254424c105300011111111111111111111111111111111111111111111111111111111111111111010101010101010101010101010101012feb1d338fb6630fdba84d0042cdb5da843e087a8e3d8e8e3994f5f4c828108a0707",
        "51897b240aa557ca5a6293be659a95df32f8dd9334f0e0e98f78745c7234ea6c",
        "69813a3c330a099037b40c7a87e2334a4e19814ea17e18bed036e71210bd555bb4291f6608ffea7fd5202987647cd5e8c1733d1a0c2c55116c1162cda9d2220f",
        "00",
    ];
    const THEIRS: [&str; 4] = [
        "5254424c105300012222222222222222222222222222222222222222222222222222222222222222020202020202020202020202020202022feb1d338fb6630fdba84d0042cdb5da843e087a8e3d8e8e3994f5f4c828108a0607",
        "5a852ee46dedf8f80f54e9d0acc472399aa6f6d195308f108b3eb73f89ead5d6",
        "82dcb3a530001936f729753e29263b90cd856ec3a0ebc0b348a9ad69ffdfa659af0192746fd95cac38b7c4760c5723433b7f39f655972e79f8de7809ce07ef09",
        "00",
    ];

    fn bytes(recorded: &[&str]) -> Vec<u8> {
        data_encoding::HEXLOWER.decode(recorded.concat().as_bytes()).unwrap()
    }

    /// Plays a recording, as if from the node `peer`, to an end with this `version`. Returns what that end sent, and the
    /// verdict.
    async fn replay(recorded: &[&str], peer: u8, version: u8) -> (Vec<u8>, Result<Verdict, AuthError>) {
        let (us, list) = (LocalNode { version, ..node(1, Role::Member) }, AccessList::new(SECRET));
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let mut ours = ours.compat();
        theirs.write_all(&bytes(recorded)).await.unwrap();
        let heard = match introduce_with(
            &mut ours,
            &us,
            &list,
            NodeId::from_public_key([peer; 32]),
            [0x11; 32],
        )
        .await
        {
            Ok(Ok(peer)) => {
                assert_eq!((peer.rights(&list), peer.instance), (Ok(Rights::Member), [2; 16]));
                conclude(&mut ours, Verdict::Welcome).await
            }
            Ok(Err(verdict)) => Ok(verdict),
            Err(error) => Err(error),
        };
        drop(ours);
        let mut said = Vec::new();
        theirs.read_to_end(&mut said).await.unwrap();
        (said, heard)
    }

    #[tokio::test]
    async fn a_recorded_exchange_is_understood() {
        let (said, heard) = replay(&THEIRS, 2, RECORDED_VERSION).await;
        assert_eq!(heard.unwrap(), Verdict::Welcome);
        assert_eq!(said, bytes(&OURS), "a node of version {RECORDED_VERSION} would not understand this");
    }

    #[tokio::test]
    async fn another_version_is_refused_with_a_clear_error() {
        let (said, heard) = replay(&THEIRS, 2, RECORDED_VERSION + 1).await;
        let heard = heard.unwrap_err().to_string();
        assert_eq!(heard, "it speaks protocol version 16, this program speaks version 17");
        // The peer gets what it needs to report the same.
        assert!(said.starts_with(b"RTBL\x11"));
    }

    #[tokio::test]
    async fn the_proof_of_another_node_or_our_own_is_refused() {
        assert_eq!(replay(&THEIRS, 3, RECORDED_VERSION).await.1.unwrap(), Verdict::WrongSecret);
        let (a, list) = (node(1, Role::Member), AccessList::new(SECRET));
        let (left, right) = tokio::io::duplex(4096);
        let mut left = left.compat();
        let mirror = async {
            let (mut read, mut write) = tokio::io::split(right);
            let _ = tokio::io::copy(&mut read, &mut write).await;
        };
        let outcome = tokio::select! {
            outcome = introduce(&mut left, &a, &list, NodeId::from_public_key([2; 32])) => outcome,
            () = mirror => unreachable!("the mirror outlives the exchange"),
        };
        assert_eq!(outcome.unwrap(), Err(Verdict::WrongSecret));
    }

    /// An expelled member has the id and the check key of each ticket.
    #[tokio::test]
    async fn the_check_key_alone_proves_no_ticket() {
        let [hello, tag, _, verdict] = THEIRS;
        let (_, heard) = replay(&[hello, tag, OURS[2], verdict], 2, RECORDED_VERSION).await;
        assert_eq!(heard.unwrap(), Verdict::WrongSecret);
    }
}
