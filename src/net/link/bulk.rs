//! Bulk on a substream: large requests and responses, and entries of logs. From level 2 on, it takes the bandwidth that
//! is left.
//!
//! **Problem.** At 4 Mbit/s, 1 MiB takes 2 s. Heartbeats, gossip and small requests can't wait for that.
//!
//! **Method.** The sender puts a *mark* after each piece's worth of bulk, and the receiver confirms it. A frame that fits
//! into the [`CongestionWindow`] goes at once and whole; on a fast link, nearly all do. Others wait here, and leave in
//! order, in *pieces*. All that is not bulk overtakes them.
//!
//! **Flows.** Frames of one flow keep their order. A small one overtakes other flows, within twice the window. If a frame
//! is refused, so are the next of its flow: they would use the link, and be of no use without it.
//!
//! Time is an argument.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::frame::{FRAME_OVERHEAD_BYTES, FrameKind, MAX_BODY_BYTES};
use super::frames_out::{Body, FramesOut};
use roundtable_core::congestion::{CongestionWindow, PIECE_BYTES, SMALL_BYTES};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// The widest window: 28 MB/s at 150 ms of round trip.
const MAX_WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// A window that is hardly used for this time is halved: the link may be slower by now.
const UNUSED: Duration = Duration::from_secs(2);

/// The frames of a flow arrive in order.
pub(crate) type Flow = u32;

/// The large frames that one end sends on a substream, in pieces. Its methods append the bytes that may be sent now to
/// `out`.
#[derive(Debug)]
pub(crate) struct Bulk {
    congestion: CongestionWindow,
    /// When more than half of the window was last in use, or it was halved.
    used_at: Timestamp,
    waiting: VecDeque<Waiting>,
    // Invariant: the sum of `rest_bytes` in `waiting`.
    waiting_bytes: usize,
    /// The number of waiting frames of each flow that has some.
    flows: VecMap<Flow, usize>,
    /// Flows of which a frame was refused.
    gaps: BTreeSet<Flow>,
    /// The marks that are not confirmed. Each stands for 4 KiB or more.
    marks: VecDeque<Mark>,
    // Invariant: unconfirmed == unmarked + the sum of `bytes` in `marks`.
    unconfirmed: usize,
    unmarked: usize,
    confirmations: u64,
}

#[derive(Debug)]
struct Waiting {
    /// What is left of the encoded frame, and its length.
    rest: VecDeque<Bytes>,
    rest_bytes: usize,
    flow: Option<Flow>,
    /// Its id, if it is a request.
    request: Option<u64>,
    is_begun: bool,
}

#[derive(Debug)]
struct Mark {
    bytes: usize,
    sent_at: Timestamp,
    /// Whether more than half of the window was in use. Otherwise its round trip says nothing about the window.
    is_probing: bool,
}

impl Bulk {
    pub(crate) fn new() -> Self {
        Self {
            congestion: CongestionWindow::new(MAX_WINDOW_BYTES),
            used_at: Timestamp::ZERO,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            flows: VecMap::new(),
            gaps: BTreeSet::new(),
            marks: VecDeque::new(),
            unconfirmed: 0,
            unmarked: 0,
            confirmations: 0,
        }
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// A count that grows as long as the other end reads; `None`: nothing waits.
    pub(crate) fn progress(&self) -> Option<u64> {
        (!self.waiting.is_empty()).then_some(self.confirmations)
    }

    /// The bytes that would go at once now, whatever their flow.
    pub(crate) fn room(&mut self, now: Timestamp) -> usize {
        if !self.waiting.is_empty() {
            return 0;
        }
        let unused = now.since(self.used_at).as_secs() / UNUSED.as_secs();
        if unused > 0 {
            self.congestion.halve(u32::try_from(unused).unwrap_or(u32::MAX));
            self.used_at = now;
        }
        self.congestion.window().saturating_sub(self.unconfirmed)
    }

    /// Sends a frame, or lets it wait. `false`: it is refused, because `out` and the waiting frames would exceed `limit`.
    pub(crate) fn push(
        &mut self,
        (kind, id, body): (FrameKind, u64, Body<'_>),
        flow: Option<Flow>,
        limit: usize,
        out: &mut FramesOut,
        now: Timestamp,
    ) -> bool {
        let bytes = FRAME_OVERHEAD_BYTES + body.len();
        let held = out.len() + self.waiting_bytes;
        if held + MAX_BODY_BYTES <= limit {
            self.gaps.retain(|flow| self.flows.contains_key(flow));
        }
        if flow.is_some_and(|flow| self.gaps.contains(&flow)) {
            return false;
        }
        let goes = bytes <= self.room(now)
            || (body.len() <= SMALL_BYTES
                && self.unconfirmed < 2 * self.congestion.window()
                && flow.is_some_and(|flow| !self.flows.contains_key(&flow)));
        if bytes + if goes { out.len() } else { held } > limit {
            self.gaps.extend(flow);
            return false;
        }
        if goes {
            out.append(kind, id, body);
            self.count(bytes, out, now);
            return true;
        }
        if kind == FrameKind::Response {
            out.append(FrameKind::Coming, id, Body::EMPTY);
        }
        let mut whole = FramesOut::default();
        whole.append(kind, id, body);
        let request = (kind == FrameKind::Request).then_some(id);
        self.waiting.push_back(Waiting {
            rest: whole.into_parts(),
            rest_bytes: bytes,
            flow,
            request,
            is_begun: false,
        });
        self.waiting_bytes += bytes;
        if let Some(flow) = flow {
            *self.flows.entry(flow).or_default() += 1;
        }
        self.release(out, now);
        true
    }

    /// The other end has confirmed the oldest mark.
    pub(crate) fn confirm(&mut self, out: &mut FramesOut, now: Timestamp) {
        let Some(Mark { bytes, sent_at, is_probing }) = self.marks.pop_front() else { return };
        self.unconfirmed -= bytes;
        self.confirmations += 1;
        self.congestion.confirmed(if is_probing { bytes } else { 0 }, now.since(sent_at));
        self.release(out, now);
    }

    /// Whether a part of this request still waits.
    pub(crate) fn holds(&self, request: u64) -> bool {
        self.waiting.iter().any(|frame| frame.request == Some(request))
    }

    /// Drops a request, unless a part of it has left.
    pub(crate) fn withdraw(&mut self, request: u64) {
        let at = self.waiting.iter().position(|frame| frame.request == Some(request) && !frame.is_begun);
        if let Some(frame) = at.and_then(|at| self.waiting.remove(at)) {
            self.waiting_bytes -= frame.rest_bytes;
        }
    }

    /// Sends all that waits, at once.
    pub(crate) fn flush(mut self, out: &mut FramesOut) {
        while self.send_piece(PIECE_BYTES, out).is_some() {}
    }

    fn release(&mut self, out: &mut FramesOut, now: Timestamp) {
        while let Some(most) = self.congestion.next_piece(self.unconfirmed)
            && let Some(bytes) = self.send_piece(most, out)
        {
            self.count(bytes, out, now);
        }
        // The window may have shrunk below the bytes without a mark.
        self.count(0, out, now);
    }

    /// Returns the size of the piece; `None`: nothing waits.
    fn send_piece(&mut self, most: usize, out: &mut FramesOut) -> Option<usize> {
        let first = self.waiting.front_mut()?;
        let length = most.min(first.rest_bytes);
        first.is_begun = true;
        out.append_piece(&mut first.rest, length);
        first.rest_bytes -= length;
        self.waiting_bytes -= length;
        if first.rest_bytes == 0
            && let Some(flow) = self.waiting.pop_front().and_then(|frame| frame.flow)
            && let Some(count @ 2..) = self.flows.remove(&flow)
        {
            self.flows.insert(flow, count - 1);
        }
        Some(length)
    }

    /// Notes bytes that were sent, and marks them if that is due.
    fn count(&mut self, bytes: usize, out: &mut FramesOut, now: Timestamp) {
        self.unconfirmed += bytes;
        self.unmarked += bytes;
        if self.unmarked >= self.congestion.piece() {
            let is_probing = !self.waiting.is_empty() || self.unconfirmed > self.congestion.window() / 2;
            if is_probing {
                self.used_at = now;
            }
            self.marks.push_back(Mark {
                bytes: std::mem::take(&mut self.unmarked),
                sent_at: now,
                is_probing,
            });
            out.append(FrameKind::Mark, 0, Body::EMPTY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame::FrameReader;
    use super::*;

    const MIB: usize = 1024 * 1024;
    const LIMIT: usize = 8 * MIB;

    /// A sender, a link with a queue, and a receiver.
    struct Wire {
        bulk: Bulk,
        out: FramesOut,
        /// The bytes that are on their way.
        queue: Vec<u8>,
        reader: FrameReader,
        bytes_per_ms: usize,
        round_trip: Duration,
        now: Timestamp,
        confirmations: VecDeque<Timestamp>,
        longest_queue: usize,
        /// The ids of the messages and requests that have arrived.
        arrived: Vec<u64>,
    }

    impl Wire {
        fn new(bytes_per_ms: usize, round_trip_ms: u64) -> Self {
            Self {
                bulk: Bulk::new(),
                out: FramesOut::default(),
                queue: Vec::new(),
                reader: FrameReader::default(),
                bytes_per_ms,
                round_trip: Duration::from_millis(round_trip_ms),
                now: Timestamp::ZERO,
                confirmations: VecDeque::new(),
                longest_queue: 0,
                arrived: Vec::new(),
            }
        }

        fn push(&mut self, id: u64, bytes: usize, flow: Option<Flow>) -> bool {
            let kind = if flow.is_some() { FrameKind::Message } else { FrameKind::Request };
            self.bulk.push((kind, id, vec![7; bytes][..].into()), flow, LIMIT, &mut self.out, self.now)
        }

        /// Runs until all has arrived; returns the milliseconds that it took.
        fn run(&mut self) -> u64 {
            let start = self.now;
            while !self.out.is_empty() || !self.queue.is_empty() || !self.confirmations.is_empty() {
                self.now = self.now + Duration::from_millis(1);
                for part in self.out.parts() {
                    self.queue.extend_from_slice(part);
                }
                self.out.clear();
                self.longest_queue = self.longest_queue.max(self.queue.len());
                self.reader.feed(self.queue.drain(..self.bytes_per_ms.min(self.queue.len())).as_slice());
                while let Some(frame) = self.reader.next().unwrap() {
                    match frame.kind {
                        FrameKind::Mark => self.confirmations.push_back(self.now + self.round_trip),
                        _ => self.arrived.push(frame.id),
                    }
                }
                while self.confirmations.pop_front_if(|at| *at <= self.now).is_some() {
                    self.bulk.confirm(&mut self.out, self.now);
                }
            }
            assert_eq!((self.bulk.waiting_bytes(), self.bulk.flows.len()), (0, 0));
            self.now.as_millis() - start.as_millis()
        }
    }

    #[test]
    fn bulk_fills_a_slow_link_and_keeps_its_queue_short() {
        for round_trip_ms in [1, 30, 150] {
            let mut wire = Wire::new(500, round_trip_ms);
            assert!((0..4).all(|id| wire.push(id, 1_000_000, None)));
            let took = wire.run();
            assert_eq!(wire.arrived, [0, 1, 2, 3]);
            assert!(took < 10_000 && wire.longest_queue / 500 < 300, "{took} ms, {}", wire.longest_queue);
        }
    }

    #[test]
    fn frames_go_whole_on_a_fast_link_until_it_was_idle() {
        let mut wire = Wire::new(MIB, 1);
        assert!(wire.push(0, 3 * MIB, None) && wire.bulk.holds(0));
        wire.run();
        assert!(wire.push(1, MIB, None) && !wire.bulk.holds(1));
        wire.run();
        wire.now = wire.now + 10 * UNUSED;
        assert!(wire.push(2, MIB, None) && wire.out.len() < 2 * SMALL_BYTES);
    }

    #[test]
    fn a_small_frame_overtakes_only_other_flows() {
        let mut wire = Wire::new(500, 1);
        assert!(wire.push(0, MIB, Some(1)) && wire.push(1, 10, Some(1)) && wire.push(2, 10, Some(2)));
        wire.run();
        assert_eq!(wire.arrived, [2, 0, 1]);
    }

    #[test]
    fn many_small_frames_are_bulk_too() {
        let mut wire = Wire::new(500, 1);
        assert!((0..1000).all(|id| wire.push(id, 1000, Some(1))));
        wire.run();
        assert!(wire.arrived.iter().copied().eq(0..1000) && wire.longest_queue / 500 < 300);
    }

    #[test]
    fn a_flow_sends_nothing_behind_a_refused_frame() {
        let mut wire = Wire::new(MIB, 1);
        assert_eq!((0..9).filter(|id| wire.push(*id, MIB, Some(1))).count(), 7);
        assert!(!wire.push(9, 10, Some(1)) && wire.push(10, 10, Some(2)));
        wire.run();
        assert!(wire.push(11, 10, Some(1)));
    }

    #[test]
    fn a_request_can_be_withdrawn_until_it_begins_to_leave() {
        let mut wire = Wire::new(MIB, 1);
        assert!((0..3).all(|id| wire.push(id, MIB, None)));
        wire.bulk.withdraw(0);
        wire.bulk.withdraw(1);
        wire.run();
        assert_eq!(wire.arrived, [0, 2]);
    }
}
