//! The output of a process that serves others, and so must never wait for it.
//!
//! A terminal may be frozen, a pipe full or closed, the disk of a log full. After [`detach`], threads of their own write
//! standard output and standard error. Lines that find their queue full or cannot be written are dropped; when the
//! output works again, one line says how many.
//!
//! A command that renews a lease must not wait either, so it calls [`detach_errors`].

use std::collections::VecDeque;
use std::io::{self, IsTerminal as _};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use serde_json::Value;

use super::event::EventJson;
use super::journal::{Priority, is_journal, prefixed};
use super::progress::above;
use super::render::Format;
use crate::os::{AsOpenFile, file_id, is_ordinary, write_directly};
use roundtable_core::sync::lock;

/// Bytes that may wait for one output.
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Bytes that each queued job is charged in addition to its lines.
const JOB_BYTES: usize = 64;
/// Pause between two attempts to say that lines were dropped.
const RETRY: Duration = Duration::from_secs(1);
/// A server that ends waits this long for its output to take the next line. A command looks this often for a signal.
const LAST_WAIT: Duration = Duration::from_secs(1);

/// The queues of standard output and standard error: the same one if both lead to one file, so that lines keep their
/// order.
static OUTLETS: [OnceLock<Arc<OutputQueue>>; 2] = [const { OnceLock::new() }; 2];

/// Whether each of them is a file. A journal or a container engine adds times by itself.
static IS_FILE: OnceLock<[bool; 2]> = OnceLock::new();

/// An output of this process.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stream {
    Out,
    Err,
}

/// From now on, nothing in this process waits for its output. `formats` are those of standard output and standard error.
pub(crate) fn detach(formats: [Format; 2]) -> io::Result<()> {
    let out = OutputQueue::start(formats[0], writer(io::stdout(), io::stdout().is_terminal()))?;
    let err = if file_id(io::stdout()).is_some_and(|id| file_id(io::stderr()) == Some(id)) {
        Arc::clone(&out)
    } else {
        OutputQueue::start(formats[1], writer(io::stderr(), io::stderr().is_terminal()))?
    };
    IS_FILE.get_or_init(|| [is_ordinary(io::stdout()), is_ordinary(io::stderr())]);
    OUTLETS[Stream::Out as usize].get_or_init(|| out);
    OUTLETS[Stream::Err as usize].get_or_init(|| err);
    Ok(())
}

/// From now on, only [`finish`] waits for standard error. Its lines stay as they are.
pub(crate) fn detach_errors() -> io::Result<()> {
    if outlet(Stream::Err).is_none() {
        let err = OutputQueue::start(super::log::format(), writer(io::stderr(), io::stderr().is_terminal()))?;
        OUTLETS[Stream::Err as usize].get_or_init(|| err);
    }
    Ok(())
}

fn outlet(stream: Stream) -> Option<&'static Arc<OutputQueue>> {
    OUTLETS[stream as usize].get()
}

/// Puts the time before each line of an event, if the output is detached and a file. The journal gets the priority
/// instead.
pub(crate) fn stamped(stream: Stream, priority: Priority, text: String) -> String {
    if is_journal(stream) {
        return prefixed(priority, &text);
    }
    if !IS_FILE.get().is_some_and(|is_file| is_file[stream as usize]) {
        return text;
    }
    let time = super::log::now();
    format!("{time} {}", text.replace('\n', &format!("\n{time} ")))
}

/// Adds the time to an event, if the output is detached. The log has it under the same key.
pub(crate) fn timed_json(mut event: Value) -> Value {
    if let (Some(_), Some(fields)) = (outlet(Stream::Out), event.as_object_mut()) {
        fields.insert("timestamp".to_owned(), super::log::now().into());
    }
    event
}

/// Queues whole lines. `false`: the output is not detached, and the caller writes them.
pub(crate) fn queue(stream: Stream, lines: &[u8]) -> bool {
    outlet(stream).map(|outlet| outlet.push(OutletJob::Lines(lines.to_vec()))).is_some()
}

/// Changes what a terminal shows in place, in order with its lines. `false`: the queue is full.
pub(crate) fn draw(stream: Stream, draw: impl FnOnce() + Send + 'static) -> bool {
    if let Some(outlet) = outlet(stream) {
        return outlet.push(OutletJob::Draw(Box::new(draw)));
    }
    draw();
    true
}

/// Waits until everything is written. After [`detach`], it waits only for as long as the output takes lines. After
/// [`detach_errors`], it waits until the user `insists` on the end, and then returns `false`.
pub(crate) fn finish(insists: impl Fn() -> bool) -> bool {
    let is_server = outlet(Stream::Out).is_some();
    for outlet in OUTLETS.iter().filter_map(OnceLock::get) {
        if is_server {
            outlet.wait_while_it_writes();
            continue;
        }
        while !outlet.has_less_than(1) {
            if insists() {
                return false;
            }
        }
    }
    true
}

/// Writes without a buffer, which would keep a part of a dropped line.
fn writer(
    mut stream: impl AsOpenFile + io::Write,
    is_terminal: bool,
) -> impl FnMut(&[u8]) -> io::Result<usize> {
    move |bytes| {
        let mut write = || write_directly(&mut stream, bytes);
        // A log in a file does not wait for a terminal.
        if is_terminal { above(write) } else { write() }
    }
}

enum OutletJob {
    Lines(Vec<u8>),
    Draw(Box<dyn FnOnce() + Send>),
}

impl OutletJob {
    fn bytes(&self) -> usize {
        JOB_BYTES + if let Self::Lines(lines) = self { lines.len() } else { 0 }
    }

    fn lines(&self) -> usize {
        if let Self::Lines(lines) = self { memchr::memchr_iter(b'\n', lines).count() } else { 0 }
    }
}

/// The queue of one output.
#[derive(Default)]
struct OutputQueue {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<OutletJob>,
    /// The bytes of the queued jobs and of the running one.
    bytes: usize,
    /// Lines that found the queue full.
    dropped: usize,
}

impl OutputQueue {
    fn start(
        format: Format,
        write: impl FnMut(&[u8]) -> io::Result<usize> + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let outlet = Arc::new(Self::default());
        let shared = Arc::clone(&outlet);
        let mut sink = Sink { write, format, dropped: 0, is_torn: false };
        std::thread::Builder::new().name("output".to_owned()).spawn(move || {
            loop {
                shared.step(&mut sink);
            }
        })?;
        Ok(outlet)
    }

    /// Returns whether the job fits.
    fn push(&self, job: OutletJob) -> bool {
        let mut queue = lock(&self.queue);
        let fits = queue.bytes + job.bytes() <= MAX_QUEUED_BYTES;
        if fits {
            queue.bytes += job.bytes();
            queue.jobs.push_back(job);
        } else {
            queue.dropped += job.lines();
        }
        self.changed.notify_all();
        fits
    }

    /// Waits for a job and does it, or tries again to say what was dropped.
    fn step(&self, sink: &mut Sink<impl FnMut(&[u8]) -> io::Result<usize>>) {
        let pause = if sink.dropped > 0 { RETRY } else { Duration::MAX };
        let is_idle = |queue: &mut Queue| queue.jobs.is_empty() && queue.dropped == 0;
        let waited = self.changed.wait_timeout_while(lock(&self.queue), pause, is_idle);
        let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let job = queue.jobs.pop_front();
        // The dropped lines came after all lines in the queue.
        let dropped = if queue.jobs.is_empty() { std::mem::take(&mut queue.dropped) } else { 0 };
        drop(queue);
        let (bytes, count) = job.as_ref().map_or((0, 0), |job| (job.bytes(), job.lines()));
        match job {
            Some(OutletJob::Lines(lines)) if !(sink.admit() && sink.put(&lines)) => sink.dropped += count,
            Some(OutletJob::Draw(draw)) => draw(),
            Some(OutletJob::Lines(_)) | None => {}
        }
        sink.dropped += dropped;
        sink.admit();
        lock(&self.queue).bytes -= bytes;
        self.changed.notify_all();
    }

    /// Waits until the queue is empty, or one job has taken [`LAST_WAIT`].
    fn wait_while_it_writes(&self) {
        loop {
            let bytes = lock(&self.queue).bytes;
            if bytes == 0 || !self.has_less_than(bytes) {
                return;
            }
        }
    }

    /// Whether fewer than so many bytes are queued within [`LAST_WAIT`].
    fn has_less_than(&self, bytes: usize) -> bool {
        let waited = self.changed.wait_timeout_while(lock(&self.queue), LAST_WAIT, |it| it.bytes >= bytes);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }
}

/// The writing end of an output.
struct Sink<W> {
    write: W,
    format: Format,
    /// Lines that were dropped, and that no line has mentioned yet.
    dropped: usize,
    /// The output ends with a part of a line.
    is_torn: bool,
}

impl<W: FnMut(&[u8]) -> io::Result<usize>> Sink<W> {
    /// Writes a line that says how many lines were dropped, if any were. `false`: that write has failed.
    fn admit(&mut self) -> bool {
        let count = self.dropped;
        if count == 0 {
            return true;
        }
        let line = match self.format {
            Format::Text => format!("(lines dropped because this output did not take them: {count})"),
            Format::Json => timed_json(EventJson::OutputDropped { lines: count }.json()).to_string(),
        };
        let is_said = self.put(format!("{}{line}\n", if self.is_torn { "\n" } else { "" }).as_bytes());
        if is_said {
            self.dropped = 0;
        }
        is_said
    }

    /// Returns whether all of it was written.
    fn put(&mut self, mut lines: &[u8]) -> bool {
        while !lines.is_empty() {
            match (self.write)(lines) {
                Ok(written @ 1..) => {
                    self.is_torn = lines[written - 1] != b'\n';
                    lines = &lines[written..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => return false,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    /// Runs a test with a queue, a function that writes all of it, and the free space of the output. Returns the output.
    fn written(format: Format, test: impl FnOnce(&OutputQueue, &mut dyn FnMut(), &Cell<usize>)) -> String {
        let (outlet, space, text) = (OutputQueue::default(), Cell::new(usize::MAX), RefCell::new(Vec::new()));
        let write = |bytes: &[u8]| {
            let fitting = bytes.len().min(space.get());
            space.set(space.get() - fitting);
            text.borrow_mut().extend(&bytes[..fitting]);
            if fitting > 0 { Ok(fitting) } else { Err(io::ErrorKind::StorageFull.into()) }
        };
        let mut sink = Sink { write, format, dropped: 0, is_torn: false };
        let mut drain = || {
            while lock(&outlet.queue).bytes > 0 {
                outlet.step(&mut sink);
            }
        };
        test(&outlet, &mut drain, &space);
        String::from_utf8(text.take()).unwrap()
    }

    #[test]
    fn an_output_that_takes_nothing_costs_lines_and_says_how_many() {
        let text = written(Format::Json, |outlet, drain, _| {
            for _ in 0..20_000 {
                outlet.push(OutletJob::Lines(b"line\n".to_vec()));
            }
            drain();
        });
        let kept = MAX_QUEUED_BYTES / (JOB_BYTES + 5);
        let said = serde_json::json!({"event": "output_dropped", "lines": 20_000 - kept});
        assert_eq!(text, format!("{}{said}\n", "line\n".repeat(kept)));
    }

    #[test]
    fn lines_that_cannot_be_written_are_counted_and_the_next_one_is_whole() {
        let text = written(Format::Text, |outlet, drain, space| {
            for (room, lines) in [(6, "one\n"), (2, "two\nthree\n"), (0, "four\n"), (usize::MAX, "five\n")] {
                space.set(room);
                outlet.push(OutletJob::Lines(lines.into()));
                drain();
            }
        });
        assert_eq!(text, "one\ntw\n(lines dropped because this output did not take them: 3)\nfive\n");
    }
}
