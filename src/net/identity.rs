//! The identity of a process (a key pair), and what both ends of a handshake must share.

use std::fmt;

use libp2p::identity::{Keypair, ed25519};
use sha2::{Digest, Sha256};

use roundtable_core::access::Secret;
use roundtable_core::id::NodeId;

pub(crate) const NO_PEER: &str = "the program there is not Roundtable";

/// A node's Ed25519 key pair. Any process that has it can act as the node.
#[derive(Clone)]
pub struct Identity {
    pair: ed25519::Keypair,
}

impl Identity {
    /// Generates the identity of a new node.
    pub fn generate() -> Self {
        Self { pair: ed25519::Keypair::generate() }
    }

    /// Restores an identity from the secret bytes of [`to_bytes`](Self::to_bytes).
    ///
    /// # Panics
    /// Never: every 32 bytes are an Ed25519 secret key.
    pub fn from_bytes(mut bytes: [u8; 32]) -> Self {
        let secret =
            ed25519::SecretKey::try_from_bytes(&mut bytes).expect("every 32 bytes are an Ed25519 secret key");
        Self { pair: secret.into() }
    }

    /// The 32 secret bytes. Store them where no other user can read them.
    pub fn to_bytes(&self) -> [u8; 32] {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(self.pair.secret().as_ref());
        bytes
    }

    /// The node's id.
    pub fn node_id(&self) -> NodeId {
        NodeId::from_public_key(self.pair.public().to_bytes())
    }

    pub(crate) fn keypair(&self) -> Keypair {
        self.pair.clone().into()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({:?})", self.node_id())
    }
}

/// A hash of the protocol's name, the swarm's name and the common half of its secrets. The Noise handshake fails unless
/// both ends have the same.
///
/// The protocol *version* is not included, so that a peer of another version gets a clear error.
pub(crate) fn prologue(swarm_name: &str, secret: Option<&Secret>) -> Vec<u8> {
    let mut hash = Sha256::new();
    hash.update(b"roundtable prologue\0");
    hash.update((swarm_name.len() as u64).to_le_bytes());
    hash.update(swarm_name);
    match secret {
        None => hash.update([0]),
        Some(secret) => {
            hash.update([1]);
            hash.update(secret.common_half());
        }
    }
    hash.finalize().to_vec()
}

/// The node that has this peer id.
pub(crate) fn node(peer: libp2p::PeerId) -> std::io::Result<NodeId> {
    NodeId::from_peer_id_bytes(&peer.to_bytes()).ok_or_else(|| std::io::Error::other(NO_PEER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_and_secrets_survive_encoding() {
        let identity = Identity::generate();
        let copy = Identity::from_bytes(identity.to_bytes());
        assert_eq!(copy.node_id(), identity.node_id());
        assert_eq!(copy.keypair().public().to_peer_id().to_string(), copy.node_id().to_string());

        let secret = Secret::random();
        assert_eq!(format!(" {}\n", secret.to_text()).parse::<Secret>().unwrap(), secret);
        assert_eq!("ab".repeat(32).parse::<Secret>().unwrap(), Secret::from_bytes([0xab; 32]));
        for bad in ["", "hello", "0OIl", &"ab".repeat(40)] {
            assert!(bad.parse::<Secret>().is_err(), "{bad}");
        }
    }

    #[test]
    fn debug_hides_the_secret() {
        let secret = Secret::from_bytes([7; 32]);
        assert_eq!(format!("{secret:?}"), "Secret(..)");
    }

    #[test]
    fn the_prologue_depends_on_name_and_secret() {
        let secret = Secret::from_bytes([7; 32]);
        let all = [
            prologue("a", None),
            prologue("b", None),
            prologue("a", Some(&secret)),
            prologue("a", Some(&Secret::from_bytes([8; 32]))),
        ];
        for (i, a) in all.iter().enumerate() {
            assert!(all.iter().skip(i + 1).all(|b| a != b));
        }
    }
}
