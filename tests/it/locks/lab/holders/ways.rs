//! The ways to a lock, each used as the manual says.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use roundtable::{Client, Connection, Error, FencingToken, LockGuard, TransactionError};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{LEASE, NODES, PASSWORD, proxy};
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::{LIMIT, PORT, binary, now, within};

/// Opens a way to the lock of a name.
type Open = fn(&'static str) -> Box<dyn Way>;

pub(super) const WAYS: [Open; 5] = [
    |lock| Box::new(Library::connect(lock)),
    |lock| Box::new(Shell { lock, holder: None, is_wrapped: false }),
    |lock| Box::new(Shell { lock, holder: None, is_wrapped: true }),
    |lock| Box::new(Claimant { port: Http(lock), claim: String::new(), trusted_until: Duration::ZERO }),
    |lock| Box::new(Claimant { port: Redis(lock), claim: String::new(), trusted_until: Duration::ZERO }),
];
/// So short that most waiters must ask again.
const WAIT_MS: u32 = 200;

/// A step of a transaction.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Add(&'a str, i64),
    Put(&'a str, i64),
}

#[derive(Clone, PartialEq)]
pub(super) enum Failure {
    NotHeld,
    /// It may have happened.
    Other,
}

/// The sums of a transaction's additions.
type Sums = Result<Vec<i64>, Failure>;

pub(super) trait Way {
    fn acquire(&mut self, claim: &str) -> Option<FencingToken>;
    /// Commits a transaction under the lock.
    fn commit(&self, token: FencingToken, steps: &[Step<'_>]) -> Sums;
    /// Returns whether the holder could rely on its lock until now.
    fn release(&mut self) -> bool;
}

fn node(number: usize) -> String {
    format!("{}:{PORT}", address(number))
}

fn sums_in(json: &Value) -> Vec<i64> {
    json["results"].as_array().unwrap().iter().filter_map(|result| result["value"].as_i64()).collect()
}

struct Library {
    lock: &'static str,
    guard: Option<LockGuard>,
    client: Client,
    runtime: Runtime,
}

impl Library {
    fn connect(lock: &'static str) -> Self {
        let (runtime, nodes) = (Runtime::new().unwrap(), (0..NODES).map(node).collect::<Vec<_>>());
        let connection =
            runtime.block_on(async { Connection::builder().join(&nodes).timeout(LIMIT).connect().await });
        Self { lock, guard: None, client: connection.unwrap().client(), runtime }
    }
}

impl Way for Library {
    fn acquire(&mut self, _: &str) -> Option<FencingToken> {
        self.guard = self.runtime.block_on(self.client.lock(self.lock).lease(LEASE).acquire()).ok();
        self.guard.as_ref().map(LockGuard::token)
    }

    fn commit(&self, _: FencingToken, steps: &[Step<'_>]) -> Sums {
        let transaction =
            steps.iter().fold(self.guard.as_ref().unwrap().held().transaction(), |all, step| match *step {
                Step::Add(key, by) => all.increment(key, by),
                Step::Put(key, value) => all.put(key, value.to_string()),
            });
        match self.runtime.block_on(transaction.commit()) {
            Ok(done) => {
                Ok(steps.iter().filter_map(|(Step::Add(key, _) | Step::Put(key, _))| done.sum(key)).collect())
            }
            Err(TransactionError::Store(Error::NotHeld)) => Err(Failure::NotHeld),
            Err(_) => Err(Failure::Other),
        }
    }

    fn release(&mut self) -> bool {
        let guard = self.guard.take().unwrap();
        let is_held = guard.is_held();
        drop(self.runtime.block_on(guard.release()));
        is_held
    }
}

struct Shell {
    lock: &'static str,
    /// Holds the lock until its input ends.
    holder: Option<Child>,
    /// It runs behind a wrapper script, and does its section after `lock` has got SIGTERM.
    is_wrapped: bool,
}

fn roundtable(command: &str, words: &[&str]) -> Child {
    let server = node(rand::random_range(0..NODES));
    let mut program = Command::new(binary());
    program.args([command, "--server", &server, "--timeout", "5s"]).args(words);
    program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

impl Way for Shell {
    fn acquire(&mut self, _: &str) -> Option<FencingToken> {
        let lease = format!("{LEASE:?}");
        let script = if self.is_wrapped {
            "(trap '' TERM; kill $PPID; echo $ROUNDTABLE_LOCK_TOKEN; cat; echo saved); true"
        } else {
            "echo $ROUNDTABLE_LOCK_TOKEN; cat; echo saved"
        };
        let holder = self.holder.insert(roundtable(
            "lock",
            &[self.lock, "--wait=1m", "--lease", &lease, "--", "sh", "-c", script],
        ));
        let Some(line) = BufReader::new(holder.stdout.as_mut().unwrap()).lines().next() else {
            self.release();
            return None;
        };
        Some(FencingToken(line.unwrap().parse().unwrap()))
    }

    fn commit(&self, token: FencingToken, steps: &[Step<'_>]) -> Sums {
        let mut txn =
            roundtable("txn", &["--holding", self.lock, "--token", &token.to_string(), "--format", "json"]);
        let line = |step: &Step<'_>| match step {
            Step::Add(key, by) => format!("incr {key} {by}\n"),
            Step::Put(key, value) => format!("put {key} {value}\n"),
        };
        txn.stdin.take().unwrap().write_all(steps.iter().map(line).collect::<String>().as_bytes()).unwrap();
        let output = txn.wait_with_output().unwrap();
        match output.status.code() {
            Some(0) => Ok(sums_in(&serde_json::from_slice(&output.stdout).unwrap())),
            Some(4) if String::from_utf8_lossy(&output.stderr).contains("fenced") => Err(Failure::NotHeld),
            _ => Err(Failure::Other),
        }
    }

    fn release(&mut self) -> bool {
        let ended = self.holder.take().unwrap().wait_with_output().unwrap();
        ended.status.code() == Some(if self.is_wrapped { 143 } else { 0 }) && ended.stdout == b"saved\n"
    }
}

/// A request about a named claim.
#[derive(Clone, Copy)]
enum Verb {
    Take,
    Renew,
    Release,
}

/// One attempt at each request. [`Failure::Other`]: the client must repeat it.
trait Port {
    /// Returns the token, if the claim holds the lock.
    fn claim(&self, verb: Verb, claim: &str) -> Result<Option<u64>, Failure>;
    fn commit(&self, token: FencingToken, steps: &[Step<'_>]) -> Sums;
}

/// The client of a port, which minds its lease itself.
struct Claimant<P> {
    port: P,
    claim: String,
    trusted_until: Duration,
}

impl<P: Port> Claimant<P> {
    /// Repeats a request until it is answered. Also returns when a lease that it has started may end.
    fn ask(&self, verb: Verb) -> (Duration, Option<u64>) {
        within(LIMIT, "a port answers", || {
            Some((now() + LEASE * 9 / 10, self.port.claim(verb, &self.claim).ok()?))
        })
    }
}

impl<P: Port> Way for Claimant<P> {
    fn acquire(&mut self, claim: &str) -> Option<FencingToken> {
        claim.clone_into(&mut self.claim);
        loop {
            let (taken_until, Some(token)) = self.ask(Verb::Take) else { continue };
            let (renewed_until, renewed) = self.ask(Verb::Renew);
            self.trusted_until = if renewed == Some(token) { renewed_until } else { taken_until };
            return Some(FencingToken(token));
        }
    }

    fn commit(&self, token: FencingToken, steps: &[Step<'_>]) -> Sums {
        // Within one grant, a repeat writes the same balances again.
        within(LIMIT, "a port commits", || {
            Some(self.port.commit(token, steps)).filter(|it| *it != Err(Failure::Other))
        })
    }

    fn release(&mut self) -> bool {
        let is_held = now() < self.trusted_until;
        self.ask(Verb::Release);
        is_held
    }
}

struct Http(&'static str);

impl Http {
    fn send(request: &str, body: &str) -> Result<Value, Failure> {
        let (request, length) = (request.replace('{', "%7B").replace('}', "%7D"), body.len());
        let head = format!("Host: localhost\r\nAuthorization: Bearer {PASSWORD}\r\nConnection: close");
        let request = format!("{request} HTTP/1.1\r\n{head}\r\nContent-Length: {length}\r\n\r\n{body}");
        let answer = proxy::send(7480, request).ok_or(Failure::Other)?;
        let (head, body) = answer.split_once("\r\n\r\n").ok_or(Failure::Other)?;
        match head.split(' ').nth(1) {
            Some("200") => serde_json::from_str(body).or(Err(Failure::Other)),
            Some("409") => Err(Failure::NotHeld),
            Some("408" | "503" | "504") => Err(Failure::Other),
            _ => panic!("{answer}"),
        }
    }
}

impl Port for Http {
    fn claim(&self, verb: Verb, claim: &str) -> Result<Option<u64>, Failure> {
        let target = format!("/v1/locks/{}?claim={claim}", self.0);
        let request = match verb {
            Verb::Take => format!("POST {target}&lease={LEASE:?}&wait={WAIT_MS}ms"),
            Verb::Renew => format!("PUT {target}"),
            Verb::Release => format!("DELETE {target}"),
        };
        match Self::send(&request, "") {
            Err(Failure::NotHeld) => Ok(None),
            answer => Ok(answer?["token"].as_u64()),
        }
    }

    fn commit(&self, token: FencingToken, steps: &[Step<'_>]) -> Sums {
        let steps = steps.iter().map(|step| match step {
            Step::Add(key, by) => json!({"step": "incr", "key": key, "by": by}),
            Step::Put(key, value) => json!({"step": "put", "key": key, "value": value.to_string()}),
        });
        let request = format!("POST /v1/txn?holding={}&token={token}", self.0);
        Ok(sums_in(&Self::send(&request, &steps.collect::<Value>().to_string())?))
    }
}

struct Redis(&'static str);

impl Redis {
    /// Returns the integers in the answers.
    fn send(commands: &str) -> Sums {
        let request = format!("AUTH {PASSWORD}\n{commands}\nPING\nQUIT\n");
        let answer = proxy::send(6379, request).filter(|it| it.contains("+PONG")).ok_or(Failure::Other)?;
        match answer.lines().find(|line| line.starts_with('-')) {
            Some(error) if error.starts_with("-FENCED") => Err(Failure::NotHeld),
            Some(_) => Err(Failure::Other),
            None => Ok(answer.lines().filter_map(|line| line.strip_prefix(':')?.parse().ok()).collect()),
        }
    }
}

impl Port for Redis {
    fn claim(&self, verb: Verb, claim: &str) -> Result<Option<u64>, Failure> {
        let numbers = Self::send(&match verb {
            Verb::Take => format!("RT.LOCK {} {claim} EX {} WAIT {WAIT_MS}", self.0, LEASE.as_secs()),
            Verb::Renew => format!("RT.RENEW {} {claim}", self.0),
            Verb::Release => format!("RT.UNLOCK {} {claim}", self.0),
        });
        Ok(numbers?.first().map(|token| token.unsigned_abs()))
    }

    fn commit(&self, token: FencingToken, steps: &[Step<'_>]) -> Sums {
        let commands = steps.iter().map(|step| match step {
            Step::Add(key, by) => format!("INCRBY {key} {by}\n"),
            Step::Put(key, value) => format!("SET {key} {value}\n"),
        });
        Self::send(&format!("MULTI\nRT.HOLDING {} {token}\n{}EXEC", self.0, commands.collect::<String>()))
    }
}
