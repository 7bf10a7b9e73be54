//! A key and its slot in one allocation: a partition may hold millions of small keys.

use super::KeySlot;
use crate::collection::Collection;
use crate::command::PartitionTime;
use crate::logged::Kind;
use roundtable_core::id::{FencingToken, Version};

/// Bytes of an item before its optional numbers and its key.
const FIXED_BYTES: usize = size_of::<u64>() + size_of::<u32>();
/// The lowest bits of an item's second number: it has an expiry; it has a fencing token; the kind of its value, in four
/// bits. The length of the key is above.
const HAS_EXPIRY: u32 = 1;
const HAS_TOKEN: u32 = 2;
const KIND_SHIFT: u32 = 2;
const FLAG_BITS: u32 = 6;

/// Version, length of the key and flags, expiry and fencing token if it has them, key, value.
#[derive(Debug, Clone)]
pub(super) enum PackedItem {
    Flat(Box<[u8]>),
    /// The bytes of a flat item without a value, and the collection.
    Large(Box<(Box<[u8]>, Collection)>),
}

const _: () = assert!(size_of::<PackedItem>() == size_of::<Box<[u8]>>());

impl PackedItem {
    pub(super) fn new(key: &[u8], slot: KeySlot<'_>) -> Self {
        let optional = [slot.expiry.map(|expiry| expiry.0), slot.token.map(|token| token.0)];
        let flags = optional.iter().zip([HAS_EXPIRY, HAS_TOKEN]).filter(|(number, _)| number.is_some());
        // Every key is far shorter: it is part of a message.
        let key_length =
            u32::try_from(key.len()).unwrap_or(u32::MAX) << FLAG_BITS | (slot.kind as u32) << KIND_SHIFT;
        let numbers = optional.iter().flatten().count() * size_of::<u64>();
        // The exact capacity, so that boxing does not reallocate.
        let mut bytes = Vec::with_capacity(FIXED_BYTES + numbers + key.len() + slot.value.len());
        bytes.extend_from_slice(&slot.version.0.to_le_bytes());
        bytes.extend_from_slice(&flags.fold(key_length, |bits, (_, flag)| bits | flag).to_le_bytes());
        for number in optional.into_iter().flatten() {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(slot.value);
        match slot.large {
            Some(large) => Self::Large(Box::new((bytes.into_boxed_slice(), large.clone()))),
            None => Self::Flat(bytes.into_boxed_slice()),
        }
    }

    fn split(&self) -> (&[u8], Option<&Collection>) {
        match self {
            Self::Flat(bytes) => (bytes, None),
            Self::Large(both) => (&both.0, Some(&both.1)),
        }
    }

    /// Length of the allocation.
    pub(super) fn bytes(&self) -> usize {
        self.split().0.len()
    }

    pub(super) fn key(&self) -> &[u8] {
        self.parts().0
    }

    pub(super) fn slot(&self) -> KeySlot<'_> {
        self.parts().1
    }

    pub(super) fn parts(&self) -> (&[u8], KeySlot<'_>) {
        let (bytes, large) = self.split();
        let (version, rest) = number(bytes);
        let (length, rest) = rest.split_first_chunk().unwrap_or((&[0; 4], rest));
        let length = u32::from_le_bytes(*length);
        let optional = |flag: u32, rest| {
            if length & flag == 0 {
                return (None, rest);
            }
            let (number, rest) = number(rest);
            (Some(number), rest)
        };
        let (expiry, rest) = optional(HAS_EXPIRY, rest);
        let (token, rest) = optional(HAS_TOKEN, rest);
        let (key, value) = rest.split_at_checked((length >> FLAG_BITS) as usize).unwrap_or((rest, &[]));
        let expiry = expiry.map(PartitionTime);
        let token = token.map(FencingToken);
        let kind =
            Kind::ALL.get((length as usize % (1 << FLAG_BITS)) >> KIND_SHIFT).copied().unwrap_or_default();
        (key, KeySlot { value, large, kind, version: Version(version), expiry, token })
    }
}

/// Reads the next number. The fallback is never used: [`PackedItem::new`] wrote all the bytes that are read.
fn number(bytes: &[u8]) -> (u64, &[u8]) {
    let (number, rest) = bytes.split_first_chunk().unwrap_or((&[0; 8], bytes));
    (u64::from_le_bytes(*number), rest)
}
