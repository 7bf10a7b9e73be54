//! Locks for clients that come and go with each request.
//!
//! **Problem.** A connection is no sign of life: it ends with each `curl`, and a load balancer may send the next request
//! to another member. So a server must not hold a lock for its client.
//!
//! **Method.** The client holds the lock itself. It names its `claim` to renew it and to release it, each time through
//! any member. If it stops renewing, the lock is free when its lease is over. The lease counts from the moment *before* the
//! client sent its last request; `holding` and `token` protect from a client that slept longer, see [`Client::holding`].

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use hyper::StatusCode;
use serde_json::Value;

use super::connections::Connection;
use super::request::Parameters;
use super::response::{Answer, BodyJson, Problem, json_answer};
use roundtable_client::internal::{ClaimTerms, LOCK_DELAY, LockGrant, claim_of};
use roundtable_client::report::json::lock_json;
use roundtable_client::report::units::duration;
use roundtable_client::{Client, DEFAULT_LEASE, Error};
use roundtable_core::id::FencingToken;
use roundtable_state_machine::LockMode;

/// Most locks in a list.
const MAX_LISTED: usize = 1000;
/// The most time that a request may wait for a lock.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// All locks that are held, at most [`MAX_LISTED`].
pub(super) async fn list(client: &Client, parameters: Parameters) -> Result<Answer, Problem> {
    parameters.finish()?;
    let locks = first(client, MAX_LISTED).await?;
    Ok(BodyJson::Locks { locks }.answer())
}

/// The first locks that are held.
async fn first(client: &Client, limit: usize) -> Result<Vec<Value>, Error> {
    client.locks().take(limit).map_ok(|(name, lock)| lock_json(&name, &lock)).try_collect().await
}

/// The holders and waiters of a lock.
pub(super) async fn show(client: &Client, name: Vec<u8>, parameters: Parameters) -> Result<Answer, Problem> {
    parameters.finish()?;
    match client.lock_state(name.as_slice()).await? {
        Some(lock) => Ok(json_answer(StatusCode::OK, &lock_json(&name, &lock))),
        None => Err(Problem::new(StatusCode::NOT_FOUND, "the lock is free")),
    }
}

/// Takes a lock, after waiting for it if the request says so.
pub(super) async fn acquire(
    client: &Client,
    connection: &Arc<Connection>,
    name: Vec<u8>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let lease = parameters.duration("lease")?.unwrap_or(DEFAULT_LEASE);
    let wanted = parameters.duration("wait")?.unwrap_or_default();
    let wait = wanted.min(MAX_WAIT);
    let began = client.internal().now();
    let note = parameters.bytes("note").unwrap_or_default();
    let mode = match (parameters.flag("shared")?, parameters.number("permits")?) {
        (false, None) => LockMode::Exclusive,
        (true, None) => LockMode::Shared,
        (false, Some(of)) => LockMode::Permit { of },
        (true, Some(_)) => return Err(Problem::bad_request("give `shared` or `permits`, not both")),
    };
    let named = claim_text(&mut parameters)?;
    parameters.finish()?;
    let _lasting = if wait.is_zero() { None } else { Some(connection.lasting()?) };
    let is_own = named.is_none();
    let text = named.unwrap_or_else(new_claim);
    let terms = ClaimTerms { claim: claim_of(&name, text.as_bytes()), name, mode, lease, wait, note, is_own };
    let name = terms.name.clone();
    match client.internal().claim(terms).await? {
        Some(token) => Ok(held(&text, token)),
        None => Err(taken(
            client.internal().now().since(began),
            wanted,
            client.internal().delay_of_lock(&name).await,
        )),
    }
}

/// The answer to a request that has waited for a lock in vain. A wait ends early at [`MAX_WAIT`], or if its claim is
/// released.
fn taken(waited: Duration, wanted: Duration, delay: Duration) -> Problem {
    let delay =
        if delay.is_zero() { String::new() } else { format!(" ({LOCK_DELAY}: {} more)", duration(delay)) };
    if waited >= wanted {
        return Problem::new(StatusCode::CONFLICT, format!("the lock is taken{delay}"));
    }
    let why = format!(
        "the lock is still taken{delay}, and the wait was cut short after {}: ask again",
        duration(waited)
    );
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

/// Renews the lease of a lock.
pub(super) async fn renew(
    client: &Client,
    name: Vec<u8>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let text = named_claim(&mut parameters)?;
    parameters.finish()?;
    match client.internal().renew_claim(&name, claim_of(&name, text.as_bytes())).await? {
        Some(token) => Ok(held(&text, token)),
        None => Err(lost()),
    }
}

/// Releases a lock.
pub(super) async fn release(
    client: &Client,
    name: Vec<u8>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let text = named_claim(&mut parameters)?;
    parameters.finish()?;
    let claim = claim_of(&name, text.as_bytes());
    if client.internal().release_claim(name, claim).await? {
        Ok(BodyJson::Released { released: true }.answer())
    } else {
        Err(lost())
    }
}

/// The grant that a write names with `holding` and `token`.
pub(super) fn grant(parameters: &mut Parameters) -> Result<Option<LockGrant>, Problem> {
    let Some(name) = parameters.bytes("holding") else { return Ok(None) };
    match parameters.number("token")? {
        _ if name.is_empty() => Err(Problem::bad_request("holding: the lock's name is empty")),
        Some(token) => Ok(Some(LockGrant { name, token: FencingToken(token) })),
        None => Err(Problem::bad_request("`holding` needs the lock's `token`")),
    }
}

fn lost() -> Problem {
    Problem::new(
        StatusCode::CONFLICT,
        "the lock is not held by this claim: its lease was over, or it was released",
    )
}

fn held(claim: &str, token: FencingToken) -> Answer {
    BodyJson::Held { claim, token: token.0 }.answer()
}

pub(super) fn new_claim() -> String {
    format!("{:032x}", rand::random::<u128>())
}

pub(super) fn named_claim(parameters: &mut Parameters) -> Result<String, Problem> {
    claim_text(parameters)?.ok_or_else(|| Problem::bad_request("give the claim, as POST has answered it"))
}

/// The claim that a request names.
pub(super) fn claim_text(parameters: &mut Parameters) -> Result<Option<String>, Problem> {
    match parameters.bytes("claim") {
        // This is probably an unset variable in a script, and all its runs would share the lock.
        Some(text) if text.is_empty() => Err(Problem::bad_request("the claim is empty")),
        text => Ok(text.map(|text| String::from_utf8_lossy(&text).into_owned())),
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_wait_that_was_cut_short_says_try_again() {
    let client = roundtable_client::internal::testing::Net::new().client();
    let connection = super::connections::Connections::new(4).admit([127, 0, 0, 1].into());
    for (query, status) in [("lease=1h", 200), ("", 409), ("wait=1m", 409), ("wait=5m", 503)] {
        let answer =
            acquire(&client, &connection, "lock".into(), Parameters::parse(Some(query)).unwrap()).await;
        assert_eq!(answer.unwrap_or_else(Problem::answer).status(), status, "{query}");
    }
}
