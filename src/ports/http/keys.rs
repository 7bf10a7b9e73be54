//! Keys: a value is the body, its version the `ETag`, and conditions are the headers that HTTP has for them.

use hyper::StatusCode;
use hyper::header::{ACCEPT, HeaderMap};
use serde_json::json;

use super::conditions::Conditions;
use super::locks::grant;
use super::request::Parameters;
use super::response::{Answer, BodyJson, Problem, json_answer, raw, whole, with_entity_tag};
use super::upload::Upload;
use super::{HttpState, moment};
use roundtable_client::internal::LockGrant;
use roundtable_client::location::KeyLocation;
use roundtable_client::report::json::{merged, readable, value_json, version_json};
use roundtable_client::{Client, Error};
use roundtable_core::id::FencingToken;
use roundtable_state_machine::MAX_VALUE_BYTES;
use roundtable_state_machine::logged::Kind;

/// The header with the time until a key expires.
const TTL: &str = "roundtable-ttl-ms";

/// The value of a key.
pub(super) async fn get(
    site: &HttpState,
    client: &Client,
    key: Vec<u8>,
    headers: &HeaderMap,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let stale = parameters.flag("stale")?;
    parameters.finish()?;
    let conditions = Conditions::of(headers)?;
    let client = if stale { client.stale() } else { client.clone() };
    let not_found = || Problem::new(StatusCode::NOT_FOUND, "there is no such key");
    let entry = client.internal().get_any(&key).await?.ok_or_else(not_found)?;
    let version = entry.version;
    let ttl_ms = entry.ttl_ms;
    if !conditions.if_match(Some(version.into())) {
        return Err(Error::Conflict { version: Some(version) }.into());
    }
    if conditions.is_cached(version.into()) {
        return Ok(with_entity_tag(whole(StatusCode::NOT_MODIFIED, "application/octet-stream", ""), version));
    }
    let answer = match entry.kind {
        Kind::String if is_wanted_as_json(headers, &entry.value) => {
            whole(StatusCode::OK, "application/json", entry.value)
        }
        Kind::String => raw(entry.value),
        _ if entry.length.is_some() => {
            Box::pin(moment::collection(site, &client, key, entry)).await?.ok_or_else(not_found)?
        }
        _ => whole(StatusCode::OK, "application/json", readable(&entry).into_owned()),
    };
    let mut answer = with_entity_tag(answer, version);
    answer
        .headers_mut()
        .extend(ttl_ms.map(|ttl_ms| (hyper::header::HeaderName::from_static(TTL), ttl_ms.into())));
    Ok(answer)
}

/// Whether a value is JSON, and the caller takes nothing else, as Prometheus does for its targets.
fn is_wanted_as_json(headers: &HeaderMap, value: &[u8]) -> bool {
    headers.get(ACCEPT).is_some_and(|accepted| accepted.as_bytes().eq_ignore_ascii_case(b"application/json"))
        && serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok()
}

/// When a key may be changed.
#[derive(Debug)]
enum Precondition {
    Always,
    If(Conditions),
    /// No later holder of the lock has written it.
    Fenced(FencingToken),
    /// The grant still holds its lock.
    Holding(LockGrant),
}

impl Precondition {
    fn of(headers: &HeaderMap, parameters: &mut Parameters) -> Result<Self, Problem> {
        let fence = match grant(parameters)? {
            Some(grant) => Some(Self::Holding(grant)),
            None => parameters.number("token")?.map(|token| Self::Fenced(FencingToken(token))),
        };
        let conditions = Conditions::of(headers)?;
        match fence {
            _ if conditions == Conditions::default() => Ok(fence.unwrap_or(Self::Always)),
            None => Ok(Self::If(conditions)),
            Some(_) => {
                Err(Problem::bad_request("give either a fencing token, or `If-Match` and `If-None-Match`"))
            }
        }
    }
}

/// Sets a key to the body.
pub(super) async fn put(
    client: &Client,
    key: Vec<u8>,
    headers: &HeaderMap,
    mut parameters: Parameters,
    value: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    let condition = Precondition::of(headers, &mut parameters)?;
    let ttl = parameters.duration("ttl")?;
    parameters.finish()?;
    let value = value.read(MAX_VALUE_BYTES).await?;
    let version = match (condition, ttl) {
        (Precondition::Always, None) => client.put(key, value).await?,
        (Precondition::Always, Some(ttl)) => client.put_with_ttl(key, value, ttl).await?,
        (Precondition::Fenced(token), None) => client.put_fenced(key, value, token).await?,
        (Precondition::Fenced(token), Some(ttl)) => {
            client.put_fenced_with_ttl(key, value, ttl, token).await?
        }
        (Precondition::Holding(grant), ttl) => {
            let held = client.holding(grant.name, grant.token);
            match ttl {
                Some(ttl) => held.put_with_ttl(key, value, ttl).await?,
                None => held.put(key, value).await?,
            }
            return Ok(BodyJson::Written { written: true }.answer());
        }
        (Precondition::If(conditions), None) => {
            let swap = |expected| client.compare_and_swap(key.clone(), expected, value.clone());
            conditions.change(client, &key, swap).await?
        }
        (Precondition::If(conditions), Some(ttl)) => {
            let swap = |expected| client.compare_and_swap_with_ttl(key.clone(), expected, value.clone(), ttl);
            conditions.change(client, &key, swap).await?
        }
    };
    Ok(with_entity_tag(json_answer(StatusCode::OK, &version_json(Some(version))), version))
}

/// Deletes a key.
pub(super) async fn delete(
    client: &Client,
    key: Vec<u8>,
    headers: &HeaderMap,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let condition = Precondition::of(headers, &mut parameters)?;
    parameters.finish()?;
    let existed = match condition {
        Precondition::Always => client.delete(key).await?,
        Precondition::Fenced(token) => client.delete_fenced(key, token).await?,
        Precondition::Holding(grant) => client.holding(grant.name, grant.token).delete(key).await?,
        Precondition::If(conditions) => {
            let key = &key;
            let swap = |expected| async move {
                match expected {
                    Some(version) => client.compare_and_delete(key.clone(), version).await.map(|()| true),
                    None => match client.internal().get_any(key).await? {
                        Some(entry) => Err(Error::Conflict { version: Some(entry.version) }),
                        None => Ok(false),
                    },
                }
            };
            conditions.change(client, key, swap).await?
        }
    };
    Ok(BodyJson::Deleted { existed }.answer())
}

/// Deletes all keys with a prefix. A request that seems to mean fewer keys, as with `limit` or a condition, is refused.
pub(super) async fn delete_prefix(
    site: &HttpState,
    client: &Client,
    headers: &HeaderMap,
    parameters: Parameters,
    body: &Upload<'_>,
) -> Result<Answer, Problem> {
    let prefix = prefix_to_delete("key", headers, parameters, body)?;
    let _turn = site.deletions.acquire().await;
    let count = client.delete_prefix(prefix).await?;
    Ok(BodyJson::DeletedPrefix { deleted: count > 0, count }.answer())
}

/// The prefix of a request that deletes many keys or datasets. `noun` says which.
pub(super) fn prefix_to_delete(
    noun: &str,
    headers: &HeaderMap,
    mut parameters: Parameters,
    body: &Upload<'_>,
) -> Result<Vec<u8>, Problem> {
    if !body.is_empty() {
        return Err(Problem::bad_request("this request has no body: write the prefix behind `?prefix=`"));
    }
    let Some(prefix) = parameters.bytes("prefix").filter(|prefix| !prefix.is_empty()) else {
        return Err(Problem::bad_request(format!("give a `prefix`: an empty one would delete all {noun}s")));
    };
    parameters.finish()?;
    if Conditions::of(headers)? != Conditions::default() {
        return Err(Problem::bad_request(format!(
            "`If-Match` and `If-None-Match` apply to one {noun}, not to a prefix"
        )));
    }
    Ok(prefix)
}

/// Where a key is on the ring, which members hold it, and its value.
pub(super) async fn location(
    client: &Client,
    key: Option<Vec<u8>>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let key =
        &key.or_else(|| parameters.bytes("key")).ok_or_else(|| Problem::bad_request("give a `key`"))?[..];
    parameters.finish()?;
    let view = client.view().await?;
    let location = KeyLocation::look(client, key, &view)
        .await
        .ok_or_else(|| Problem::new(StatusCode::BAD_GATEWAY, "the node's view of the swarm is damaged"))?;
    // Where a key is can be said without its partition's quorum.
    let read = match client.internal().get_any(key).await {
        Ok(Some(entry)) => {
            merged(json!({"version": entry.version.0, "ttl_ms": entry.ttl_ms}), value_json(&entry))
        }
        Ok(None) => version_json(None),
        Err(error) => json!(BodyJson::ReadFailed { error: error.to_string() }),
    };
    Ok(json_answer(StatusCode::OK, &merged(location.json(), read)))
}
