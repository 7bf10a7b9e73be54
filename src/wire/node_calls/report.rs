//! The facts of a node that have no place in the older responses, which can't grow.
//!
//! A report travels as JSON, so its fields have names. A reader skips those that it doesn't know, and takes a missing one
//! for unknown. So a new fact is a new field here, and needs neither a request nor a level.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;

/// Ask a node for its report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetReport;

impl NodeCall for GetReport {
    type Output = EncodedReport;

    const LEVEL: Level = Level::EIGHT;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<EncodedReport, Refusal> {
        Ok(EncodedReport(member.report()))
    }
}

/// What a node reports. Every field is optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The space of its blocks.
    pub block_space: Option<BlockSpace>,
    /// The number of datasets in the fullest partition that it has a replica of.
    pub most_datasets: Option<u64>,
}

/// The space that a node has for the blocks of datasets, in bytes. The temporary files of jobs count too.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockSpace {
    /// What they take now.
    pub used: u64,
    /// The limit that the node was started with.
    pub limit: u64,
    /// What the node can still store. Its disk may allow less than the limit does. The old editions of replaced datasets
    /// count as free, because the node deletes them when it needs the room.
    pub free: u64,
}

impl BlockSpace {
    /// Whether the disk is full before the limit is reached.
    pub fn is_bound_by_disk(self) -> bool {
        self.used.saturating_add(self.free) < self.limit
    }
}

/// A report in a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedReport(pub NodeReport);

impl Serialize for EncodedReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_json::to_string(&self.0).map_err(ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EncodedReport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        serde_json::from_str(&String::deserialize(deserializer)?).map(Self).map_err(de::Error::custom)
    }
}

#[cfg(test)]
#[test]
fn a_report_may_lack_fields_and_have_unknown_ones() {
    use roundtable_core::codec::{decode, encode};

    let newer = encode(&r#"{"most_datasets":3,"later":{"fact":[1]}}"#);
    let known = EncodedReport(NodeReport { block_space: None, most_datasets: Some(3) });
    assert_eq!(decode::<EncodedReport>(&newer).unwrap(), known);
    assert_eq!(decode::<EncodedReport>(&encode(&known)).unwrap(), known);
    assert!(decode::<EncodedReport>(&encode(&"{")).is_err());
}
