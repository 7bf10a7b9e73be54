//! Sends a message as its difference from an earlier one on the same link.
//!
//! **Problem.** Idle members repeat the same few messages, in which only the clocks move: Raft's heartbeats and their
//! responses, gossip, hellos. These bytes are more than half of their traffic.
//!
//! **Method.** Both ends of a link keep the latest short messages in numbered slots. A message that has the length of a
//! kept one goes as a *patch*: what to add to which of its 32-bit words. The clocks of all partitions move alike, so a
//! patch repeats one step many times, and says only how often. The stream is ordered and reliable, so the slots of both
//! ends agree. The receiver gets every message byte for byte, and at the same time as without a patch.

use bytes::Bytes;

use super::frame::{Frame, FrameError, FrameKind};
use roundtable_core::codec::{decode, encode};

/// Messages that each end keeps, per link and direction. An idle member repeats about ten.
const SLOTS: usize = 16;
/// Longest message that is kept: the heartbeats of some 200 partitions.
const MAX_KEPT_BYTES: usize = 4 * 1024;
// A longer patch would be bulk, which later frames overtake.
const _: () = assert!(MAX_KEPT_BYTES <= roundtable_core::congestion::SMALL_BYTES);
const WORD_BYTES: usize = 4;

/// The bytes to skip, and how much more than in the step before to add to the word after them.
type Step = (u16, i32);
/// Each step with the number of its repetitions.
type Patch = Vec<(Step, u16)>;

/// The messages that one end keeps of one direction. The id of a frame is the number of its slot plus 1, or 0.
#[derive(Debug, Default)]
pub(crate) struct KeptMessages {
    slots: [Vec<u8>; SLOTS],
    /// The slot for the next message of a new length.
    next: usize,
}

impl KeptMessages {
    /// Gives `push` the kind, id and body of the frame for a message. Keeps the message if that succeeds.
    pub(crate) fn send<E>(
        &mut self,
        message: &[u8],
        push: impl FnOnce(FrameKind, u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        if message.len() > MAX_KEPT_BYTES {
            return push(FrameKind::Message, 0, message);
        }
        // The first byte says what kind of message it is.
        let is_alike = |kept: &Vec<u8>| kept.len() == message.len() && kept.first() == message.first();
        let alike = self.slots.iter().position(is_alike);
        let patch = alike.map(|slot| encode(&difference(&self.slots[slot], message)));
        let slot = alike.unwrap_or(self.next);
        match patch.filter(|patch| patch.len() < message.len()) {
            Some(patch) => push(FrameKind::Patch, slot as u64 + 1, &patch)?,
            None => push(FrameKind::Message, slot as u64 + 1, message)?,
        }
        if alike.is_none() {
            self.next = (slot + 1) % SLOTS;
        }
        message.clone_into(&mut self.slots[slot]);
        Ok(())
    }

    /// Turns a patch into its message, and keeps what the sender keeps. Other frames pass.
    pub(crate) fn receive(&mut self, frame: Frame) -> Result<Frame, FrameError> {
        let slot = usize::try_from(frame.id).ok().and_then(|id| self.slots.get_mut(id.checked_sub(1)?));
        match (frame.kind, slot.filter(|_| frame.body.len() <= MAX_KEPT_BYTES)) {
            (FrameKind::Patch, kept) => {
                let kept = kept.ok_or(FrameError::Malformed)?;
                let patch = decode(&frame.body).map_err(|_| FrameError::Malformed)?;
                apply(&patch, kept).ok_or(FrameError::Malformed)?;
                return Ok(Frame { kind: FrameKind::Message, id: 0, body: Bytes::copy_from_slice(kept) });
            }
            (FrameKind::Message, Some(kept)) => frame.body[..].clone_into(kept),
            _ => {}
        }
        Ok(frame)
    }
}

/// Whether a frame repeats an earlier message without any change.
pub(crate) fn is_repetition(kind: FrameKind, body: &[u8]) -> bool {
    // The encoding of a patch without steps.
    kind == FrameKind::Patch && body == [0]
}

/// The patch between two messages of one length.
fn difference(old: &[u8], new: &[u8]) -> Patch {
    let mut patch = Patch::new();
    let mut skipped = 0;
    let mut at = 0;
    while at < new.len() {
        if old[at] == new[at] {
            skipped += 1;
            at += 1;
            continue;
        }
        let step = (skipped, word(&new[at..]).wrapping_sub(word(&old[at..])));
        match patch.last_mut() {
            Some((last, times)) if *last == step => *times += 1,
            _ => patch.push((step, 1)),
        }
        skipped = 0;
        at += WORD_BYTES;
    }
    // Small numbers are shorter.
    let mut before = 0;
    for ((_, added), _) in &mut patch {
        let absolute = *added;
        *added = absolute.wrapping_sub(before);
        before = absolute;
    }
    patch
}

/// `None`: the patch reaches beyond the message.
fn apply(patch: &Patch, message: &mut [u8]) -> Option<()> {
    let mut at = 0;
    let mut added = 0_i32;
    for &((skipped, more), times) in patch {
        added = added.wrapping_add(more);
        for _ in 0..times {
            at += usize::from(skipped);
            let rest = message.get_mut(at..).filter(|rest| !rest.is_empty())?;
            let sum = word(rest).wrapping_add(added).to_le_bytes();
            rest.iter_mut().zip(sum).for_each(|(byte, new)| *byte = new);
            at += WORD_BYTES;
        }
    }
    Some(())
}

/// The first word of some bytes, little endian like the codec's numbers. Zeros complete a short one.
fn word(bytes: &[u8]) -> i32 {
    i32::from_le_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn frame(kind: FrameKind, id: u64, body: &[u8]) -> Frame {
        Frame { kind, id, body: Bytes::copy_from_slice(body) }
    }

    /// Passes a message from one end to the other, and returns the length of its frame's body.
    fn pass(sender: &mut KeptMessages, receiver: &mut KeptMessages, message: &[u8]) -> usize {
        let mut length = 0;
        let sent = sender.send(message, |kind, id, body| {
            length = body.len();
            let received = receiver.receive(frame(kind, id, body))?;
            assert_eq!((received.kind, &received.body[..]), (FrameKind::Message, message));
            Ok::<(), FrameError>(())
        });
        assert_eq!(sent, Ok(()));
        length
    }

    proptest! {
        #[test]
        fn messages_arrive_as_they_were_sent_also_after_a_full_queue(
            messages in vec((0..40usize, vec((0..40usize, any::<u8>()), 0..4), any::<bool>()), 0..200),
        ) {
            let (mut sender, mut receiver) = Default::default();
            for (length, changes, fits) in messages {
                let mut message = [0xff; 40];
                for (at, byte) in changes {
                    message[at] = byte;
                }
                if fits {
                    prop_assert!(pass(&mut sender, &mut receiver, &message[..length]) <= length);
                } else {
                    prop_assert_eq!(sender.send(&message[..length], |_, _, _| Err(())), Err(()));
                }
            }
        }

        #[test]
        fn no_patch_panics(id in 0..20u64, body in vec(prop_oneof![0..4u8, any::<u8>()], 0..12)) {
            let mut receiver = KeptMessages { slots: std::array::from_fn(|length| vec![7; length]), next: 0 };
            drop(receiver.receive(frame(FrameKind::Patch, id, &body)));
        }
    }

    #[test]
    fn clocks_that_move_alike_take_a_few_bytes() {
        let beats =
            |now: u64| encode(&(0..100u64).map(|group| (group, now + 1000 * group, 0)).collect::<Vec<_>>());
        let (mut sender, mut receiver) = Default::default();
        assert!(pass(&mut sender, &mut receiver, &beats(100_000)) > 700);
        assert!(pass(&mut sender, &mut receiver, &beats(100_400)) < 10);
        assert_eq!(pass(&mut sender, &mut receiver, &[0; MAX_KEPT_BYTES + 1]), MAX_KEPT_BYTES + 1);
    }

    #[test]
    fn only_an_unchanged_message_is_a_repetition() {
        let mut sender = KeptMessages::default();
        let repeats = [[0; 20], [0; 20], [1; 20], [1; 20]].map(|mut message| {
            message[0] = 0;
            let mut repeats = false;
            let push = |kind, _, body: &[u8]| {
                repeats = is_repetition(kind, body);
                Ok::<(), ()>(())
            };
            assert_eq!(sender.send(&message, push), Ok(()));
            repeats
        });
        assert_eq!(repeats, [false, true, false, true]);
    }

    #[test]
    fn a_patch_beyond_its_message_or_the_slots_is_refused() {
        let patch = encode::<Patch>(&vec![((0, 1), 2)]);
        for (id, is_valid) in [(0, false), (1, false), (2, true), (17, false)] {
            let mut receiver = KeptMessages::default();
            (receiver.slots[0], receiver.slots[1]) = (vec![0; 4], vec![0; 5]);
            assert_eq!(receiver.receive(frame(FrameKind::Patch, id, &patch)).is_ok(), is_valid, "{id}");
        }
    }
}
