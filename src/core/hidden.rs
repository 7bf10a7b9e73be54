//! Values that must not appear in logs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A text or bytes that contain a secret: a ticket, for example. `Debug` doesn't show them. Encoded like the value
/// itself.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Hidden<T>(pub T);

impl<T> fmt::Debug for Hidden<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hidden(..)")
    }
}

impl<T> From<T> for Hidden<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

/// A secret for tests, and a check that nothing shows it.
#[cfg(any(test, feature = "testing"))]
pub mod testing {
    use std::fmt::Debug;

    use crate::access::Secret;

    /// The secret that tests use.
    pub const SECRET: Secret = Secret::from_bytes([0xa7; 32]);

    /// Checks that `Debug` shows the value, but no form of the secret.
    ///
    /// # Panics
    /// If it shows the secret, or not the value.
    pub fn assert_hidden(value: &impl Debug) {
        let shown = format!("{value:?}");
        assert!(shown.contains("(..)"), "the secret is not in it: {shown}");
        // In an array, the bytes are decimal numbers.
        for form in [SECRET.to_text(), "167, 167".to_owned(), "a7a7".to_owned()] {
            assert!(!shown.contains(&form), "{form} in {shown}");
        }
    }
}
