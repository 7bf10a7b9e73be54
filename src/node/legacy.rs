//! Rust names of the preview, hidden from the documentation.

use super::NodeEvent;

#[doc(hidden)]
#[expect(non_upper_case_globals, reason = "it stands for a variant")]
impl NodeEvent {
    #[deprecated = "use `StorageNotFull`"]
    pub const StorageRoom: Self = Self::StorageNotFull;
}
