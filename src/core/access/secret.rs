//! Secrets, and the keys that are derived from them.
//!
//! A secret has two halves of 128 bits. The first is the same in all secrets of a swarm: without it, the Noise
//! handshake fails. The second is drawn anew for each ticket and each rotation. Two keys are derived from a secret by
//! SHA-256. With the *signing key* (Ed25519), a peer proves that it has the secret. With the *check key* (HMAC), a
//! member proves to that peer that it knows the ticket.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::hidden::Hidden;

/// Maximum length of a secret file, in bytes.
const MAX_SECRET_FILE_BYTES: usize = 4096;
/// Bytes that all secrets of a swarm have in common.
const COMMON_BYTES: usize = 16;
/// Characters of a [`TicketId`] that users see.
const SHOWN_CHARS: usize = 10;

/// The secret that the members of a swarm share, or that of a client's ticket: 256 random bits.
///
/// Its text is base58; 64 hexadecimal digits are accepted too. `Debug` doesn't show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret([u8; 32]);

impl Secret {
    /// Generates a secret with the system's random number generator.
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// The secret with these bytes.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The secret as base58, for a file that no other user can read.
    pub fn to_text(&self) -> String {
        bs58::encode(self.0).into_string()
    }

    /// Another secret of the same swarm.
    #[doc(hidden)]
    #[must_use]
    pub fn sibling(&self, own_half: [u8; 32 - COMMON_BYTES]) -> Self {
        let mut bytes = self.0;
        bytes[COMMON_BYTES..].copy_from_slice(&own_half);
        Self(bytes)
    }

    /// What all secrets of a swarm begin with. Without it, the handshake fails.
    #[doc(hidden)]
    pub fn common_half(&self) -> &[u8] {
        &self.0[..COMMON_BYTES]
    }

    /// A public value that is the same for all secrets of a swarm.
    #[doc(hidden)]
    pub fn fingerprint(&self) -> TicketId {
        self.sibling([0; 32 - COMMON_BYTES]).id()
    }

    /// The name of the ticket with this secret.
    pub fn id(&self) -> TicketId {
        TicketId(self.signing_key().verifying_key().to_bytes())
    }

    #[doc(hidden)]
    pub fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.signing_key().sign(message).to_bytes()
    }

    #[doc(hidden)]
    pub fn check_key(&self) -> CheckKey {
        CheckKey(Hidden(self.derive(b"roundtable check key\0")))
    }

    fn signing_key(&self) -> SigningKey {
        SigningKey::from_bytes(&self.derive(b"roundtable signing key\0"))
    }

    fn derive(&self, purpose: &[u8]) -> [u8; 32] {
        Sha256::new().chain_update(purpose).chain_update(self.0).finalize().into()
    }

    /// Reads a secret from a text file.
    ///
    /// # Errors
    /// If the file cannot be read or contains no secret.
    pub fn from_file(path: &Path) -> Result<Self, SecretError> {
        match crate::text::from_file(path, MAX_SECRET_FILE_BYTES) {
            Ok(text) => text.parse(),
            Err(error) if error.kind() == std::io::ErrorKind::FileTooLarge => Err(SecretError::Malformed),
            Err(source) => Err(SecretError::File { path: path.display().to_string(), source }),
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl FromStr for Secret {
    type Err = SecretError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = crate::text::unwrapped(text);
        if let Ok(Ok(bytes)) =
            data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).map(TryInto::try_into)
        {
            return Ok(Self(bytes));
        }
        let mut bytes = [0; 32];
        match bs58::decode(text).onto(&mut bytes) {
            Ok(32) => Ok(Self(bytes)),
            _ => Err(SecretError::Malformed),
        }
    }
}

/// Why a secret could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The text is not a secret.
    #[error("not a secret: expected 32 bytes as base58 or as 64 hexadecimal digits")]
    Malformed,
    /// The file cannot be read.
    #[error("cannot read the secret file {path}: {source}")]
    File {
        /// The file.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
}

/// The public key of a secret. It names a ticket, and is no secret itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TicketId(pub [u8; 32]);

impl TicketId {
    #[doc(hidden)]
    pub fn has_signed(&self, message: &[u8], signature: &[u8; 64]) -> bool {
        let key = VerifyingKey::from_bytes(&self.0);
        key.and_then(|key| key.verify_strict(message, &Signature::from_bytes(signature))).is_ok()
    }
}

impl fmt::Display for TicketId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.SHOWN_CHARS$}", bs58::encode(self.0).into_string())
    }
}

impl fmt::Debug for TicketId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TicketId({self})")
    }
}

/// A hash of a secret, by which a member shows the bearer of that secret that it belongs to the swarm. It is not enough
/// to use the ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckKey(#[doc(hidden)] pub Hidden<[u8; 32]>);
