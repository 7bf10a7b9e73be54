//! Serves one connection: reads what has arrived, runs it, and writes the answers in order.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::commands;
use super::lock::{self, LockCommand};
use super::plan::Plan;
use super::reply::{Protocol, Reply};
use super::request::{MAX_COMMAND_BYTES, Parser};
use super::session::Session;
use super::store::Store;
use crate::client::{Bearer, ClaimTerms, Client};
use crate::time::Clock;
use crate::wire::Rpc;

/// Most commands of a pipeline that run and are answered together. What follows them waits.
const MAX_PIPELINE: usize = 256;
/// Space for what arrives next; grows with what is already there.
const READ_BYTES: usize = 4 * 1024;
/// Most answers fit into this, so their buffer does not grow.
const USUAL_REPLY_BYTES: usize = 256;
/// Most clients send a whole pipeline before they read an answer. So this much is read while answers wait for them.
const MAX_AHEAD_BYTES: usize = MAX_COMMAND_BYTES;
/// The same for a client that has not given the password.
const MAX_UNTRUSTED_AHEAD_BYTES: usize = 64 * 1024;
/// Answers that are ready wait this long for the others, to go out with them.
const COLLECT: Duration = Duration::from_millis(50);
/// Messages of channels that are written together.
const MAX_MESSAGES_BYTES: usize = 64 * 1024;
/// A client that takes no byte of its answers for this long is cut off.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The first words of a web page's request. A page can make a browser send one to this machine, and the lines after
/// these could be commands.
const HTTP: [&[u8]; 2] = [b"post", b"host:"];

/// The next commands of a connection.
#[derive(Debug, Default)]
struct Batch {
    plans: Vec<Plan>,
    /// The protocol of each answer: a client may change it within a pipeline.
    protocols: Vec<Protocol>,
    /// A lock that the client waits for, after all of these are answered.
    wait: Option<ClaimTerms>,
}

/// Serves a connection until its client leaves, or the server stops. Answers everything that it has read.
pub(super) async fn serve<R: Rpc>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    mut session: Session,
    client: Client<R>,
    stop: CancellationToken,
) -> io::Result<()> {
    let (reader, mut writer) = tokio::io::split(stream);
    let mut input = Input { reader, bytes: BytesMut::new(), ended: false, most_ahead: 0 };
    let mut parser = Parser::default();
    let mut stopped = std::pin::pin!(stop.cancelled());
    session.tickets = client.rpc().access();
    while !session.ends && !session.bearer.as_ref().is_some_and(Bearer::is_revoked) {
        let client = client.on_behalf_of(session.bearer.as_ref());
        let Some(batch) = next_batch(&mut parser, &mut input.bytes, &mut session) else {
            tracing::warn!(peer = %session.peer, "closed a Redis connection that spoke HTTP: a web page may be attacking this machine");
            return Ok(());
        };
        let patience = session.time_to_log_in();
        if patience == Some(Duration::ZERO) {
            return Ok(());
        }
        input.most_ahead = if patience.is_some() { MAX_UNTRUSTED_AHEAD_BYTES } else { MAX_AHEAD_BYTES };
        let Batch { plans, protocols, wait } = batch;
        if !plans.is_empty() {
            // Holds its share of the memory until the answers are written.
            let store = Store::new(&client, &session.shared);
            run(&store, plans, &protocols, &mut writer, &mut input).await?;
            drop(store);
            let messages = take_messages(&mut session, Vec::new());
            write_all(&mut writer, &mut input, &messages).await?;
        } else if wait.is_none() {
            if input.ended {
                return Ok(());
            }
            tokio::select! {
                biased;
                () = &mut stopped => break,
                read = input.read() => read?,
                () = Bearer::revoked(session.bearer.clone()) => break,
                message = next_message(&mut session) => {
                    // It reads them too slowly.
                    let Some(message) = message else { return Ok(()) };
                    let mut output = Vec::new();
                    message.encode(session.protocol, &mut output);
                    write_all(&mut writer, &mut input, &take_messages(&mut session, output)).await?;
                }
                () = async { sleep(patience.unwrap_or_default()).await }, if patience.is_some() => return Ok(()),
            }
        }
        if let Some(terms) = wait {
            let reply = tokio::select! {
                reply = lock::wait(&client, terms, &mut input.reader, &mut input.bytes, &stop) => reply?,
                () = Bearer::revoked(session.bearer.clone()) => break,
            };
            let mut output = Vec::new();
            reply.encode(session.protocol, &mut output);
            write_all(&mut writer, &mut input, &output).await?;
        }
    }
    writer.shutdown().await
}

/// Runs the commands of a batch, and writes their answers.
async fn run<R: Rpc>(
    store: &Store<'_, R>,
    plans: Vec<Plan>,
    protocols: &[Protocol],
    writer: &mut (impl AsyncWrite + Unpin),
    input: &mut Input<impl AsyncRead + Unpin>,
) -> io::Result<()> {
    match <[Plan; 1]>::try_from(plans) {
        // Most clients send one command at a time, which needs no schedule.
        Ok([plan]) => {
            let reply = store.run(plan).await;
            let mut output = Vec::with_capacity(USUAL_REPLY_BYTES);
            reply.encode(protocols[0], &mut output);
            write_all(writer, input, &output).await
        }
        Err(plans) => {
            let (answers, ready) = mpsc::channel(plans.len());
            // What the client has sent is done, whether or not it waits for the answers.
            tokio::join!(store.run_all(plans, answers), answer(ready, protocols, writer, input)).1
        }
    }
}

/// What a client has sent, and nobody has read yet.
struct Input<S> {
    reader: S,
    bytes: BytesMut,
    /// Nothing more will come.
    ended: bool,
    /// Bytes to read before the client has taken its answers.
    most_ahead: usize,
}

impl<S: AsyncRead + Unpin> Input<S> {
    async fn read(&mut self) -> io::Result<()> {
        self.bytes.reserve(self.bytes.len().max(READ_BYTES));
        self.ended = self.reader.read_buf(&mut self.bytes).await? == 0;
        Ok(())
    }

    fn may_read_ahead(&self) -> bool {
        !self.ended && self.bytes.len() < self.most_ahead
    }
}

/// Writes the answers of a batch in order: at once, unless some take long.
async fn answer(
    mut ready: mpsc::Receiver<(usize, Reply)>,
    protocols: &[Protocol],
    writer: &mut (impl AsyncWrite + Unpin),
    input: &mut Input<impl AsyncRead + Unpin>,
) -> io::Result<()> {
    let mut replies: Vec<Option<Reply>> = protocols.iter().map(|_| None).collect();
    let mut next = 0;
    loop {
        let collect = async {
            while let Some((number, reply)) = ready.recv().await {
                replies[number] = Some(reply);
            }
        };
        let is_complete = timeout(COLLECT, collect).await.is_ok();
        let mut output = Vec::with_capacity(USUAL_REPLY_BYTES * (replies.len() - next));
        while let Some(reply) = replies.get_mut(next).and_then(Option::take) {
            reply.encode(protocols[next], &mut output);
            next += 1;
        }
        write_all(writer, input, &output).await?;
        if is_complete {
            return Ok(());
        }
    }
}

/// The next message of a channel that the client listens to. `None`: it reads them too slowly.
async fn next_message(session: &mut Session) -> Option<Reply> {
    match &mut session.subscriber {
        Some(subscriber) => subscriber.next().await,
        None => std::future::pending().await,
    }
}

/// Appends messages that have arrived to what is written next.
fn take_messages(session: &mut Session, mut output: Vec<u8>) -> Vec<u8> {
    let protocol = session.protocol;
    if let Some(subscriber) = &mut session.subscriber {
        while output.len() < MAX_MESSAGES_BYTES
            && let Some(message) = subscriber.try_next()
        {
            message.encode(protocol, &mut output);
        }
    }
    output
}

/// Takes the commands that have arrived completely. `None`: the connection must be closed at once.
fn next_batch(parser: &mut Parser, input: &mut BytesMut, session: &mut Session) -> Option<Batch> {
    let mut batch = Batch::default();
    session.now = Clock.now();
    // A batch runs with the rights that its client had before it.
    let ticket = |session: &Session| session.bearer.as_ref().map(|bearer| bearer.id);
    let first_ticket = ticket(session);
    while batch.plans.len() < MAX_PIPELINE && !session.ends && ticket(session) == first_ticket {
        let plan = match parser.next(input, session.is_trusted()) {
            Ok(None) => break,
            Ok(Some(words))
                if words
                    .first()
                    .is_some_and(|first| HTTP.iter().any(|it| first.eq_ignore_ascii_case(it))) =>
            {
                return None;
            }
            Ok(Some(words)) => commands::plan(session, words, Clock::unix_ms()).unwrap_or_else(Plan::Answer),
            Err(error) => {
                session.ends = true;
                Plan::Answer(Reply::error(error.to_string()))
            }
        };
        if let Plan::Lock(LockCommand::Take(terms)) = &plan
            && !terms.wait.is_zero()
        {
            batch.wait = Some(terms.clone());
            break;
        }
        batch.plans.push(plan);
        batch.protocols.push(session.protocol);
    }
    Some(batch)
}

/// Writes bytes, and reads on meanwhile: a client that sends more than the network holds would otherwise wait for us,
/// and we for it.
async fn write_all(
    writer: &mut (impl AsyncWrite + Unpin),
    input: &mut Input<impl AsyncRead + Unpin>,
    mut bytes: &[u8],
) -> io::Result<()> {
    while !bytes.is_empty() {
        let mut write = std::pin::pin!(timeout(WRITE_TIMEOUT, writer.write(bytes)));
        let written = loop {
            tokio::select! {
                biased;
                written = &mut write => break written??,
                read = input.read(), if input.may_read_ahead() => read?,
            }
        };
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = &bytes[written..];
    }
    Ok(())
}
