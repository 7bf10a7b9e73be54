//! Decoders accept any bytes from a peer: they return a value or an error, and never panic.
//!
//! The tests generate bytes near real messages: recorded messages with changes, cuts and insertions, and bytes with a
//! meaning in the codec (variants, and the markers of long integers that claim huge lengths).

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::*;
use roundtable_core::codec::{MAX_MESSAGE_BYTES, decode, encode};

/// Recorded requests, responses and messages; see `recorded`.
const CORPUS: [&str; 16] = [
    "0001fe100f0e0d0c0b0a0908070605040302014000fc70110100",
    "03fe100f0e0d0c0b0a09080706050403020101fb2c0107",
    "04fe100f0e0d0c0b0a090807060504030201",
    "02fe100f0e0d0c0b0a09080706050403020101fb2c01010200000706fc70110100fc6f110100060000000107000301020300",
    "00fe100f0e0d0c0b0a090807060504030201fb2c010509080000036b65790576616c756501fbe80300",
    "0000fc58150100",
    "01fe100f0e0d0c0b0a090807060504030201fb2c010000036b657901",
    "0100010576616c7565fc581501000000",
    "0600",
    "0700010303030303030303030303030303030303030303030303030303030303030303",
    "0703",
    "08fe100f0e0d0c0b0a090807060504030201060710000a776f72642d636f756e740101010361726701020304000102090404640afc70110100000300",
    "08fe100f0e0d0c0b0a09080706050403020106071101050505050505050505050505050505050505050505050505050505050505050501036172670102030401fb2c0105757365722f030140",
    "08fe100f0e0d0c0b0a090807060504030201070701000a776f72642d636f756e74010101036172670102030401030303030303030303030303030303030303030303030303030303030303030310fb2c01000008036f7574fc00000100",
    "0a080104640afc7011010002610a050601fb2c01",
    "0a050b01040301",
];

fn recorded() -> impl Strategy<Value = Vec<u8>> {
    select(&CORPUS[..]).prop_map(from_hex)
}

fn from_hex(text: &str) -> Vec<u8> {
    data_encoding::HEXLOWER.decode(text.as_bytes()).unwrap()
}

/// A byte with a meaning in the codec, or any other.
fn byte() -> impl Strategy<Value = u8> {
    prop_oneof![4 => 0u8..40, 2 => 250u8..=255, 1 => any::<u8>()]
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let changed = (recorded(), vec((any::<Index>(), byte()), 0..4), any::<Index>(), vec(byte(), 0..12));
    let changed = changed.prop_map(|(mut bytes, changes, at, stuffing)| {
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        let at = at.index(bytes.len() + 1);
        let behind = bytes.split_off(at);
        bytes.extend(stuffing);
        bytes.extend(behind);
        bytes
    });
    prop_oneof![changed, vec(byte(), 0..80)]
}

/// Decodes the bytes. If that succeeds, checks that the value survives another round trip. Returns whether it did.
fn survives<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(bytes: &[u8]) -> bool {
    let Ok(value) = decode::<T>(bytes) else { return false };
    let again = encode(&value);
    assert!(again.len() <= MAX_MESSAGE_BYTES);
    assert_eq!(decode::<T>(&again).unwrap(), value);
    true
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    #[test]
    #[ignore = "slow"]
    fn decoders_never_panic(bytes in bytes()) {
        survives::<Message>(&bytes);
        survives::<Request>(&bytes);
        survives::<Response>(&bytes);
    }

    #[test]
    fn cut_messages_are_never_taken_for_whole_ones(bytes in recorded(), at in any::<Index>()) {
        let at = at.index(bytes.len());
        let whole = (decode::<Message>(&bytes), decode::<Request>(&bytes), decode::<Response>(&bytes));
        let cut = &bytes[..at];
        // The cut bytes may be another, shorter message, but never the same.
        prop_assert!(!matches!((whole.0, decode::<Message>(cut)), (Ok(whole), Ok(cut)) if whole == cut));
        prop_assert!(!matches!((whole.1, decode::<Request>(cut)), (Ok(whole), Ok(cut)) if whole == cut));
        prop_assert!(!matches!((whole.2, decode::<Response>(cut)), (Ok(whole), Ok(cut)) if whole == cut));
    }
}

#[test]
fn the_corpus_can_be_decoded() {
    let known = CORPUS.iter().filter(|text| {
        let bytes = from_hex(text);
        survives::<Message>(&bytes) || survives::<Request>(&bytes) || survives::<Response>(&bytes)
    });
    assert_eq!(known.count(), CORPUS.len());
}
