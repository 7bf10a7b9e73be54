//! The exchange by which a guest gets a ticket for a code.
//!
//! **Problem.** A code has only 16 secret bits. Whoever could test guesses against something that was sent would find
//! it at once.
//!
//! **Method.** SPAKE2 turns the code into a key that both ends know only if they have the same code, and that nobody
//! else can compute, whatever they overhear. The identities of both ends, which the encryption of the connection has
//! verified, are part of the key. So in the presence of somebody in the middle, who has identities of their own, the
//! ends get different keys. The guest proves first that it has the key. Only then does the member send its own proof,
//! and with it the ticket. Each exchange tests one code, and the member sees when it was wrong.
//!
//! ```text
//! guest                                     member
//!   Begin { number, SPAKE2 element } ------->
//!   <------------------------------- Element
//!   Prove { HMAC(key, "guest") } ----------->   wrong: the code is void
//!   <------ Welcome { HMAC(key, "member" ticket), ticket }
//! ```

use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use spake2::{Ed25519Group, Identity, Password, Spake2};

use super::code::{Code, words};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};

/// What a guest says to a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum FromGuest {
    /// Are you in a swarm of this name? Answered by [`FromMember::Swarm`].
    Find { name: String },
    /// I have the code of this invitation. Answered by [`FromMember::Element`].
    Begin { number: u8, element: Vec<u8> },
    /// This proves it. Answered by [`FromMember::Welcome`].
    Prove { proof: [u8; 32] },
}

/// What a member answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum FromMember {
    /// Its swarm, if it has that name.
    Swarm(Option<SwarmId>),
    /// Its part of the exchange.
    Element(Vec<u8>),
    /// The code was right.
    Welcome { proof: [u8; 32], ticket: Hidden<String> },
    /// The guest gets nothing.
    Refused(Denial),
}

/// Why a guest gets no ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denial {
    /// The member has no invitation with this number. It may have expired, or its code was used or is void.
    NoInvitation,
    /// The code is wrong, and void now.
    WrongCode,
    /// Too many wrong codes came from the guest's address.
    TooManyGuesses,
}

/// The two ends of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Ends {
    /// The process that has the code.
    pub guest: NodeId,
    /// The node that has the invitation.
    pub member: NodeId,
}

/// One end's half of an exchange. Its randomness comes from the system: a guess of it would reveal the code.
#[derive(Debug)]
pub struct Exchange(Spake2<Ed25519Group>);

impl Exchange {
    /// Begins as the guest. Returns what the member needs.
    pub(super) fn guest(code: Code, ends: Ends) -> (Self, Vec<u8>) {
        let (guest, member) = identities(code, ends);
        let (half, element) = Spake2::start_a(&Password::new(code.password()), &guest, &member);
        (Self(half), element)
    }

    /// Begins as the member. Returns what the guest needs.
    pub fn member(code: Code, ends: Ends) -> (Self, Vec<u8>) {
        let (guest, member) = identities(code, ends);
        let (half, element) = Spake2::start_b(&Password::new(code.password()), &guest, &member);
        (Self(half), element)
    }

    /// The key, given what the other end has sent. `None`: that is malformed.
    pub fn finish(self, element: &[u8]) -> Option<Key> {
        self.0.finish(element).ok().map(Key)
    }
}

fn identities(code: Code, ends: Ends) -> (Identity, Identity) {
    let identity = |role: &[u8], node: NodeId| {
        Identity::new(&[b"roundtable invitation 1 ", role, &[code.number], node.public_key()].concat())
    };
    (identity(b"guest", ends.guest), identity(b"member", ends.member))
}

/// The key of an exchange. The other end has the same one if it had the same code.
#[expect(missing_debug_implementations, reason = "it is a secret")]
pub struct Key(Vec<u8>);

impl Key {
    /// Proves to the member that the guest had the code.
    pub(super) fn prove_guest(&self) -> [u8; 32] {
        self.mac(b"guest", b"").finalize().into_bytes().into()
    }

    /// Whether this is the guest's proof that it has the code.
    pub fn is_guest(&self, proof: &[u8; 32]) -> bool {
        self.mac(b"guest", b"").verify_slice(proof).is_ok()
    }

    /// Proves to the guest that the ticket comes from the member that issued the code.
    pub fn prove_member(&self, ticket: &Hidden<String>) -> [u8; 32] {
        self.mac(b"member", ticket.0.as_bytes()).finalize().into_bytes().into()
    }

    pub(super) fn is_member(&self, ticket: &Hidden<String>, proof: &[u8; 32]) -> bool {
        self.mac(b"member", ticket.0.as_bytes()).verify_slice(proof).is_ok()
    }

    /// Two words that are the same at both ends, for people to compare.
    pub fn words(&self) -> [&'static str; 2] {
        let bytes = self.mac(b"words", b"").finalize().into_bytes();
        words([bytes[0], bytes[1]])
    }

    fn mac(&self, what: &[u8], content: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("a key of any length will do");
        // No `what` contains a zero.
        for part in [what, b"\0", content] {
            mac.update(part);
        }
        mac
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u8) -> NodeId {
        NodeId::from_public_key([number; 32])
    }

    /// The keys of both ends of an exchange.
    fn keys(codes: [&str; 2], ends: [Ends; 2]) -> [Key; 2] {
        let [(guest, to_member), (member, to_guest)] = [
            Exchange::guest(codes[0].parse().unwrap(), ends[0]),
            Exchange::member(codes[1].parse().unwrap(), ends[1]),
        ];
        [guest.finish(&to_guest).unwrap(), member.finish(&to_member).unwrap()]
    }

    #[test]
    fn the_same_code_proves_both_ends_to_each_other() {
        let ends = Ends { guest: node(1), member: node(2) };
        let [guest, member] = keys(["4-violin-harbor"; 2], [ends; 2]);
        let (ticket, other) = (Hidden("rt1".to_owned()), Hidden("rt2".to_owned()));
        assert!(member.is_guest(&guest.prove_guest()));
        assert!(guest.is_member(&ticket, &member.prove_member(&ticket)));
        assert!(!guest.is_member(&other, &member.prove_member(&ticket)), "another ticket");
        assert_eq!(guest.words(), member.words());
        // Nobody can send a proof back.
        assert!(!guest.is_member(&Hidden(String::new()), &guest.prove_guest()));
    }

    #[test]
    fn another_code_or_somebody_in_the_middle_proves_nothing() {
        let ends = Ends { guest: node(1), member: node(2) };
        let with = |guest, member| Ends { guest: node(guest), member: node(member) };
        for (codes, ends) in [
            (["4-violin-harbor", "4-violin-tiger"], [ends; 2]),
            (["4-violin-harbor", "5-violin-harbor"], [ends; 2]),
            // Each end is connected with a third one, which passes everything on.
            (["4-violin-harbor"; 2], [with(1, 3), with(3, 2)]),
            (["4-violin-harbor"; 2], [ends, with(3, 2)]),
            (["4-violin-harbor"; 2], [with(1, 3), ends]),
        ] {
            let [guest, member] = keys(codes, ends);
            assert!(!member.is_guest(&guest.prove_guest()));
            let ticket = Hidden("rt1".to_owned());
            assert!(!guest.is_member(&ticket, &member.prove_member(&ticket)));
        }
    }

    #[test]
    fn malformed_elements_give_no_key() {
        let (ends, code) = (Ends { guest: node(1), member: node(2) }, "4-violin-harbor".parse().unwrap());
        let (_, own) = Exchange::guest(code, ends);
        for element in [Vec::new(), vec![0x42; 5000], own] {
            assert!(Exchange::guest(code, ends).0.finish(&element).is_none());
        }
    }
}
