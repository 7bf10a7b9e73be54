//! Serves one connection: reads what has arrived, runs it, and writes the answers in order.

use std::io;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use futures::FutureExt as _;
use futures::future::OptionFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::budget::{MAX_COMMAND_BYTES, Share, no_memory};
use super::commands;
use super::execution::PipelineStore;
use super::plan::Plan;
use super::reply::{Protocol, Reply};
use super::request::{Next, Parser};
use super::server::{BatchRoom, ServerState, Subscriber};
use super::session::Session;
use roundtable_client::Client;
use roundtable_client::internal::Bearer;
use roundtable_core::time::Clock;
use roundtable_net::Rpc as _;

/// Most commands of a pipeline that run and are answered together. What follows them waits.
const MAX_PIPELINE: usize = 256;
/// A batch takes no more commands once the replies that planning has produced take this many bytes.
const MAX_KNOWN_BYTES: usize = 64 * 1024;
/// Space for what arrives next; grows with what is already there.
const READ_BYTES: usize = 4 * 1024;
/// How long a batch waits for the rest of a long pipeline. A socket holds only some 100 KB, and its sender must refill it.
const REFILL: Duration = Duration::from_millis(5);
/// Most space for the next piece of a long argument.
const PIECE_BYTES: usize = 256 * 1024;
/// Pause before a command that waits for memory asks again.
const MEMORY_PAUSE: Duration = Duration::from_millis(5);
/// An idle connection keeps this much of its buffer for answers.
const KEPT_OUTPUT_BYTES: usize = 4 * 1024;
/// Most clients send a whole pipeline before they read an answer. So this much is read while answers wait for them.
const MAX_AHEAD_BYTES: usize = MAX_COMMAND_BYTES;
/// [`MAX_AHEAD_BYTES`] for a client that has not given the password.
const MAX_UNTRUSTED_AHEAD_BYTES: usize = 64 * 1024;
/// Answers that are ready wait this long for the others, to go out with them.
const COLLECT: Duration = Duration::from_millis(50);
/// Messages of channels that are written together.
const MAX_MESSAGES_BYTES: usize = 64 * 1024;
/// A client is cut off if for this long it takes no byte of its answers, or sends none of a request that holds memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The first words of a web page's request. A page can make a browser send one to this machine, and the lines after
/// these could be commands.
const HTTP: [&str; 2] = ["post", "host:"];

/// Serves a connection until its client leaves, or the server stops. Answers everything that it has read.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    mut session: Session,
    client: Client,
    stop: CancellationToken,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let server = Arc::clone(&session.shared);
    let memory = session.shared.budget.share();
    let mut parser = Parser::new(server.budget.share());
    let mut batch = Batch::default();
    let input = Input {
        reader,
        bytes: BytesMut::new(),
        memory,
        ended: false,
        has_more: false,
        most_ahead: 0,
        server: Arc::clone(&server),
    };
    let mut socket = BufferedSocket { input, writer, output: Vec::new() };
    let mut stopped = pin!(stop.cancelled());
    let mut lacks_memory_since = None;
    let client = client.internal().for_new_caller();
    session.describe();
    session.tickets = client.internal().rpc().access();
    while !session.ends && !session.bearer.as_ref().is_some_and(Bearer::is_revoked) {
        let client = client.internal().on_behalf_of(session.bearer.as_ref());
        let mut room = server.batch_sizes.room();
        let Some(wait) = batch.fill(&mut parser, &mut socket.input, &mut session, &mut room, &client).await
        else {
            tracing::warn!(peer = %session.peer, "closed a Redis connection that spoke HTTP: a web page may be attacking this machine");
            return Ok(());
        };
        let read_timeout = session.time_to_log_in();
        if read_timeout == Some(Duration::ZERO) {
            return Ok(());
        }
        socket.input.most_ahead = read_timeout.map_or(MAX_AHEAD_BYTES, |_| MAX_UNTRUSTED_AHEAD_BYTES);
        let has_run = !batch.plans.is_empty();
        if has_run {
            // The store holds its share of the memory until the answers are written.
            socket.answer(&PipelineStore::new(&client, &session.shared), &mut batch, &mut room).await?;
            lacks_memory_since = None;
            parser.release();
            session.running.clear();
            session.end_selecting();
            socket.write_messages(&mut session).await?;
        }
        room.finish(|| client.internal().now());
        match wait {
            Wait::Command(plan) => {
                let store = PipelineStore::new(&client, &session.shared);
                tokio::select! {
                    reply = Box::pin(store.wait(*plan, socket.input.left(), &stop)) => {
                        reply?.encode(session.protocol, &mut socket.output);
                    }
                    () = Bearer::revoked(session.bearer.clone()) => break,
                }
                socket.flush().await?;
                lacks_memory_since = None;
                parser.release();
            }
            _ if has_run => {}
            Wait::Memory => match client
                .internal()
                .now()
                .since(*lacks_memory_since.get_or_insert(client.internal().now()))
            {
                waited if waited < client.internal().deadline() => sleep(MEMORY_PAUSE).await,
                _ => parser.refuse(no_memory()),
            },
            Wait::Input if socket.input.ended => return Ok(()),
            Wait::Input => {
                let is_queued = session.queue.as_ref().is_some_and(|queue| queue.memory.is_counted());
                let read_timeout =
                    read_timeout.or((parser.holds_memory() || is_queued).then_some(STALL_TIMEOUT));
                tokio::select! {
                    biased;
                    () = &mut stopped => break,
                    read = socket.input.read(parser.expected()) => read?,
                    () = Bearer::revoked(session.bearer.clone()) => break,
                    Some(message) = OptionFuture::from(session.subscriber.as_mut().map(Subscriber::next)) => {
                        // The client reads its messages too slowly.
                        let Some(message) = message else { return Ok(()) };
                        message.encode(session.protocol, &mut socket.output);
                        socket.write_messages(&mut session).await?;
                    }
                    Some(()) = OptionFuture::from(read_timeout.map(sleep)) => return Ok(()),
                }
            }
        }
    }
    timeout(STALL_TIMEOUT, socket.writer.shutdown()).await?
}

/// The next commands of a connection.
#[derive(Default)]
struct Batch {
    plans: Vec<Plan>,
    /// The protocol of each answer: a client may change it within a pipeline.
    protocols: Vec<Protocol>,
    /// Memory of the replies that planning has already produced.
    known_bytes: usize,
    /// The first command of the next batch.
    next: Option<Vec<Vec<u8>>>,
}

/// What a connection waits for when its batch is answered.
enum Wait {
    Input,
    Memory,
    /// A lock or an element.
    Command(Box<Plan>),
}

impl Batch {
    /// Whether the batch has commands, and those from this index on cost only their own bytes. Stored values could be so
    /// large that a longer batch would miss its deadline.
    fn may_read_on(&self, from: usize) -> bool {
        let may_fetch = |index: usize| self.plans[index].may_fetch_values(self.plans[..index].last());
        !self.plans.is_empty() && !(from..self.plans.len()).any(may_fetch)
    }

    /// Takes the commands that have arrived completely. `None`: the connection must be closed at once.
    async fn fill(
        &mut self,
        parser: &mut Parser,
        input: &mut Input<impl AsyncRead + Unpin>,
        session: &mut Session,
        room: &mut BatchRoom<'_>,
        client: &Client,
    ) -> Option<Wait> {
        session.now = Clock.now();
        // A batch runs with the rights that its client had before it.
        let ticket = |session: &Session| session.bearer.as_ref().map(|bearer| bearer.id);
        let first_ticket = ticket(session);
        // The number of commands when the batch last grew; `None`: it has not grown.
        let mut grown_at = None;
        let mut refill_until = None;
        while self.plans.len() < MAX_PIPELINE
            && self.known_bytes < MAX_KNOWN_BYTES
            && !session.ends
            && session.selecting.is_none()
            && ticket(session) == first_ticket
            // A script that is sent after `SCRIPT FLUSH` must be known afterwards.
            && !matches!(self.plans.last(), Some(Plan::Scripts(_)))
        {
            let first = self.next.take().map(|words| Ok(Next::Command(words)));
            let plan = match first.unwrap_or_else(|| parser.next(&mut input.bytes, session.is_trusted())) {
                Ok(Next::Incomplete) => {
                    // A client that has sent half a command of a long pipeline is about to send more.
                    let is_sending =
                        grown_at.is_some() && (parser.is_in_command() || !input.bytes.is_empty());
                    if !((input.has_more || is_sending)
                        && room.may_grow()
                        && self.may_read_on(grown_at.unwrap_or(0)))
                    {
                        break;
                    }
                    grown_at = Some(self.plans.len());
                    let until =
                        is_sending.then(|| *refill_until.get_or_insert_with(|| Instant::now() + REFILL));
                    match input.read_on(parser.expected(), until).await {
                        0 => break,
                        bytes => room.grow(bytes, client.internal().now()),
                    }
                    continue;
                }
                Ok(Next::NeedsMemory) => return Some(Wait::Memory),
                Ok(Next::Command(words)) if commands::is_named(&words, &HTTP) => return None,
                Ok(Next::Command(words)) => {
                    if !self.plans.is_empty() && commands::acts_at_once(&words) {
                        self.next = Some(words);
                        return Some(Wait::Input);
                    }
                    // A time that a client may be told is unique, at the cost of a write to shared memory.
                    let is_told = commands::is_named(&words, &["time", "exec"]);
                    let now_us = if is_told { session.shared.unix_us() } else { Clock::unix_us() };
                    let mut planned = commands::plan(session, words, now_us);
                    while let Some(rest) = session.planning.take() {
                        tokio::task::yield_now().await;
                        planned = commands::plan_more(session, *rest);
                    }
                    planned.unwrap_or_else(Plan::Answer)
                }
                Ok(Next::Refused(refusal)) => Plan::Answer(commands::refused(session, refusal)),
                Err(error) => {
                    session.ends = true;
                    Plan::Answer(Reply::error(error.to_string()))
                }
            };
            if matches!(plan, Plan::Blocking(..)) || matches!(&plan, Plan::Lock(it) if !it.wait.is_zero()) {
                return Some(Wait::Command(Box::new(plan)));
            }
            self.known_bytes += plan.answer_bytes();
            self.plans.push(plan);
            self.protocols.push(session.protocol);
        }
        Some(Wait::Input)
    }
}

/// Both directions of a connection, with their buffers.
struct BufferedSocket<S> {
    input: Input<ReadHalf<S>>,
    writer: WriteHalf<S>,
    output: Vec<u8>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> BufferedSocket<S> {
    /// Runs the commands of a batch, and writes their answers: at once, unless some take long.
    async fn answer(
        &mut self,
        store: &PipelineStore<'_>,
        batch: &mut Batch,
        room: &mut BatchRoom<'_>,
    ) -> io::Result<()> {
        store.memory.resize(take(&mut batch.known_bytes));
        // Most clients send one command at a time, which needs no groups.
        if batch.plans.len() == 1 {
            let reply = store.run(batch.plans.remove(0)).await;
            room.note_answer(&reply);
            reply.encode(batch.protocols.remove(0), &mut self.output);
            return self.flush().await;
        }
        let (answers, mut ready) = mpsc::channel::<Reply>(MAX_PIPELINE);
        let mut protocols = batch.protocols.drain(..);
        let write = async move {
            while protocols.len() > 0 {
                let collect = async {
                    while let Some(reply) = ready.recv().await {
                        room.note_answer(&reply);
                        reply.encode(protocols.next().unwrap_or_default(), &mut self.output);
                    }
                    assert_eq!(protocols.len(), 0, "each command has an answer");
                };
                drop(timeout(COLLECT, collect).await);
                self.flush().await?;
            }
            Ok(())
        };
        // What the client has sent is done, whether or not it waits for the answers.
        tokio::join!(store.run_all(take(&mut batch.plans), answers), write).1
    }

    /// Writes the messages that have arrived for a subscriber.
    async fn write_messages(&mut self, session: &mut Session) -> io::Result<()> {
        while self.output.len() < MAX_MESSAGES_BYTES
            && let Some(message) = session.subscriber.as_mut().and_then(Subscriber::try_next)
        {
            message.encode(session.protocol, &mut self.output);
        }
        self.flush().await
    }

    /// Writes the output, and reads on meanwhile: a client that sends more than the network holds would otherwise wait
    /// for us, and we for it.
    async fn flush(&mut self) -> io::Result<()> {
        let mut bytes = &self.output[..];
        let writer = &mut self.writer;
        while !bytes.is_empty() {
            let write = async {
                let written = writer.write(bytes).await?;
                // TLS keeps what the socket has not taken.
                writer.flush().await.map(|()| written)
            };
            let read_ahead = async {
                while self.input.may_read_ahead() {
                    self.input.read(0).await?;
                }
                std::future::pending().await
            };
            let written = tokio::select! {
                biased;
                written = write => written?,
                // In a block, so that only a write that must wait has a timer.
                failed = async { timeout(STALL_TIMEOUT, read_ahead).await } => return failed?,
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.input.server.counters.output_bytes.fetch_add(written as u64, Ordering::Relaxed);
            bytes = &bytes[written..];
        }
        self.output.clear();
        self.output.shrink_to(KEPT_OUTPUT_BYTES);
        Ok(())
    }
}

/// The bytes that a client has sent and the server has not parsed yet.
struct Input<S> {
    reader: S,
    bytes: BytesMut,
    /// The buffer's share of the budget, if the buffer is long.
    memory: Share,
    /// Nothing more will come.
    ended: bool,
    /// The last read has filled its space, so more may have arrived.
    has_more: bool,
    /// Bytes to read before the client has taken its answers.
    most_ahead: usize,
    server: Arc<ServerState>,
}

impl<S: AsyncRead + Unpin> Input<S> {
    /// Reads from the socket once. `expected` is the number of bytes that the parser knows will come.
    async fn read(&mut self, expected: usize) -> io::Result<()> {
        let space = self.bytes.len().max(READ_BYTES).max(expected.min(PIECE_BYTES));
        let needed = self.bytes.len() + space;
        if self.memory.is_counted() && needed < self.memory.bytes() / 2 {
            self.bytes = BytesMut::from(&self.bytes[..]);
            self.memory.resize(0);
        }
        self.bytes.reserve(space);
        self.memory.resize(self.memory.bytes().max(needed));
        let read = self.reader.read_buf(&mut (&mut self.bytes).limit(space)).await?;
        self.server.counters.input_bytes.fetch_add(read as u64, Ordering::Relaxed);
        self.ended = read == 0;
        self.has_more = read == space;
        Ok(())
    }

    /// [`Input::read`], which waits until a time, or not at all. Returns the number of new bytes.
    async fn read_on(&mut self, expected: usize, until: Option<Instant>) -> usize {
        let before = self.bytes.len();
        self.has_more = false;
        // Tokio would otherwise hide the input from a task that has read often.
        let read = tokio::task::unconstrained(self.read(expected));
        let read = match until {
            Some(until) => timeout_at(until, read).await.ok(),
            None => read.now_or_never(),
        };
        // The commands that came before an error still run.
        self.ended |= matches!(read, Some(Err(_)));
        self.bytes.len() - before
    }

    /// Returns when the client disconnects. Meanwhile, buffers what the client sends, up to the limit for reading
    /// ahead.
    async fn left(&mut self) -> io::Error {
        while self.ended || self.bytes.len() < READ_BYTES || self.may_read_ahead() {
            match self.read(0).await {
                Ok(()) if self.ended => return io::ErrorKind::UnexpectedEof.into(),
                Ok(()) => {}
                Err(error) => return error,
            }
        }
        std::future::pending().await
    }

    fn may_read_ahead(&self) -> bool {
        let needed = self.memory.bytes().max(2 * self.bytes.len());
        !self.ended && self.bytes.len() < self.most_ahead && self.memory.try_read_ahead(needed)
    }
}
