//! Keys that live as long as their client renews them. As with [locks](super::locks), the client names its claim with each
//! request, through any member. A renewal doesn't touch the key, so watchers see nothing of it.

use hyper::StatusCode;

use super::locks::{claim_text, named_claim, new_claim};
use super::request::Parameters;
use super::response::{Answer, BodyJson, Problem};
use super::upload::Upload;
use roundtable_client::internal::{claim_of, failure};
use roundtable_client::{Client, DEFAULT_LEASE, Error};
use roundtable_state_machine::{Claim, MAX_CLAIMS, MAX_VALUE_BYTES, Operation, RegisterIf, Reply};

/// Sets a key to the body, for one lease.
pub(super) async fn register(
    client: &Client,
    key: Vec<u8>,
    mut parameters: Parameters,
    value: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    let lease = parameters.duration("lease")?.unwrap_or(DEFAULT_LEASE);
    let text = claim_text(&mut parameters)?.unwrap_or_else(new_claim);
    parameters.finish()?;
    let claim = claim(&key, &text);
    let lease_ms = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
    let value = value.read(MAX_VALUE_BYTES).await?;
    match client
        .internal()
        .write(Operation::Register { key, value, claim, lease_ms, when: RegisterIf::Always })
        .await?
    {
        Reply::Written { version } => Ok(BodyJson::Registered { claim: &text, version: version.0 }.answer()),
        Reply::TooManyLocks => {
            Err(Error::Refused(format!("the key's partition has {MAX_CLAIMS} registered keys")).into())
        }
        other => Err(failure(&other).into()),
    }
}

/// Renews the lease of a key.
pub(super) async fn renew(
    client: &Client,
    key: Vec<u8>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let text = named_claim(&mut parameters)?;
    parameters.finish()?;
    if client.internal().renew_claim(&key, claim(&key, &text)).await?.is_none() {
        let why =
            "the key is not registered by this claim: its lease was over, or it was deleted or replaced";
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    Ok(BodyJson::Renewed { renewed: true }.answer())
}

/// Deletes a key, unless another write has replaced it.
pub(super) async fn release(
    client: &Client,
    key: Vec<u8>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let claim = claim(&key, &named_claim(&mut parameters)?);
    parameters.finish()?;
    match client.internal().write(Operation::Unregister { key, claim }).await? {
        Reply::Deleted { existed } => Ok(BodyJson::Deleted { existed }.answer()),
        other => Err(failure(&other).into()),
    }
}

/// It differs from the claim of a lock with the same name and text: a renewal would reach only one of the two.
fn claim(key: &[u8], text: &str) -> Claim {
    Claim { number: 1, ..claim_of(key, text.as_bytes()) }
}
