//! `locks NAME --free TOKEN --force`: ends a grant whose holder is gone.
//!
//! No node can know that it is gone, so only a person may say so. The command releases the holder's claim, as any client
//! with the right to write the lock's name could. The token names the grant, so a repeat never frees the next holder.

use std::time::Duration;

use serde_json::json;

use crate::connect::Client;
use crate::output::advice::quoted;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use roundtable_client::Error;
use roundtable_client::report::json::with_bytes;
use roundtable_client::report::units;
use roundtable_core::id::FencingToken;
use roundtable_state_machine::ClaimView;

pub(super) async fn free(
    client: &Client,
    name: Vec<u8>,
    token: FencingToken,
    is_forced: bool,
    output: Output,
) -> Result<(), Failure> {
    let shown = printable(&name);
    let not_held = || {
        let message = format!(
            "not freed: no holder of `{shown}` has the token {token}. `roundtable locks` shows the holders."
        );
        Failure::new(Code::NotFound, message)
    };
    let holders = client.lock_state(name.as_slice()).await?.map_or_default(|lock| lock.holders);
    let holder = holders.iter().find(|holder| holder.token == Some(token)).ok_or_else(not_held)?;
    if !is_forced {
        return Err(Failure::new(Code::Usage, safe_ways(&shown, holder)));
    }
    match client.internal().release_claim(name.clone(), holder.claim).await {
        Ok(true) => {}
        Ok(false) => return Err(not_held()),
        Err(Error::Unknown) => {
            let message =
                format!("no answer came, so `{shown}` may be freed. It is safe to repeat this command.");
            return Err(Failure::new(Code::Unknown, message));
        }
        Err(error) => return Err(error.into()),
    }
    output.answer(
        || format!("freed `{shown}` from the token {token}"),
        || with_bytes(&json!({"freed": true, "token": token.0}), "name", &name),
    )?;
    note(&format!(
        "if that holder is still alive, it may keep running for {}, at the same time as the next holder. Only its \
         writes under the lock fail immediately.",
        lease(holder)
    ));
    if let Some(members) = members_lock(&shown) {
        note(&format!(
            "this is a shard. Its pool keeps it for that holder as long as the holder has the lock `{members}`. Free that \
             too: `roundtable locks {}` shows the token.",
            quoted(&members)
        ));
    }
    Ok(())
}

/// If `name` is the lock of a shard, the lock that the members of its pool hold.
fn members_lock(name: &str) -> Option<String> {
    let (pool, shard) = name.rsplit_once("/.shards/")?;
    shard.parse::<u32>().is_ok().then(|| format!("{pool}/.shards/members"))
}

/// Says who holds a lock, and how else its grant can end.
fn safe_ways(name: &str, holder: &ClaimView) -> String {
    let by = if holder.note.is_empty() { String::new() } else { format!(" by {}", printable(&holder.note)) };
    format!(
        "not freed: `{name}` is held{by}, for {} more unless the holder renews it. It is safe to wait for that, to \
         stop the holder on its machine, or to `roundtable revoke` its ticket and then wait. If you know that it is \
         gone, add --force.",
        lease(holder)
    )
}

fn lease(holder: &ClaimView) -> String {
    units::duration(Duration::from_millis(holder.lease_ms))
}

#[cfg(test)]
#[test]
fn only_the_lock_of_a_shard_has_a_lock_of_members() {
    assert_eq!(members_lock("shop/carts/.shards/12").as_deref(), Some("shop/carts/.shards/members"));
    assert_eq!(["carts/.shards/members", "carts/12"].map(members_lock), [None, None]);
}
