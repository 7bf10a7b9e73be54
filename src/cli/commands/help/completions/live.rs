//! Names that the swarm knows, and those of the swarms that this machine knows.

use std::time::Duration;

use clap::Args as _;
use futures::{Stream, TryStreamExt as _};

use super::MAX_CANDIDATES;
use super::line_end::Live;
use crate::connect::{self, Client, Target};
use crate::options::variables;
use roundtable_client::Error;
use roundtable_client::internal::ListOptions;
use roundtable_client::report::names::named_view;
use roundtable_client::report::view::{name, plain_address, standing};

/// Names of that kind that begin with `typed`, with their meanings: those that came in time.
pub(super) async fn names(
    kind: Live,
    typed: &str,
    connection: &[String],
    wait: Duration,
) -> Vec<(String, String)> {
    let mut names = Vec::new();
    // Without a swarm there are no names, and the shell must stay silent.
    let _ = tokio::time::timeout(wait, collect(kind, typed, connection, &mut names)).await;
    names
}

async fn collect(
    kind: Live,
    typed: &str,
    connection: &[String],
    names: &mut Vec<(String, String)>,
) -> Option<()> {
    let words = std::iter::once("complete").chain(connection.iter().map(String::as_str));
    let target = variables::applied(Target::augment_args(clap::Command::new("complete")));
    let target = target.try_get_matches_from(words).ok()?;
    let target = Target::of(&target).ok()?;
    let client = async || {
        let connection = connect::connection(&target).ok()?.connect().await.ok()?;
        Some(connection.client().with_deadline(target.timeout))
    };
    match kind {
        Live::Keys => {
            let options = ListOptions { names_only: true, ..ListOptions::default() };
            take(typed, client().await?.internal().list_keys(typed.as_bytes(), options), names).await
        }
        Live::Locks => take(typed, client().await?.locks(), names).await,
        Live::Datasets => take(typed, client().await?.datasets(), names).await,
        Live::Members => members(typed, &client().await?, names).await,
        Live::Swarms => {
            let known = target.known();
            names.extend(known.swarms.iter().map(|swarm| (known.word_for(swarm), swarm.described())));
            Ok(())
        }
    }
    .ok()
}

/// Adds the names that begin with `typed`. Those that are no text cannot be typed.
async fn take<T>(
    typed: &str,
    found: impl Stream<Item = Result<(Vec<u8>, T), Error>>,
    names: &mut Vec<(String, String)>,
) -> Result<(), Error> {
    let mut found = std::pin::pin!(found);
    while let Some((name, _)) = found.try_next().await? {
        names.extend(
            String::from_utf8(name)
                .ok()
                .filter(|name| name.starts_with(typed))
                .map(|name| (name, String::new())),
        );
        if names.len() == MAX_CANDIDATES {
            break;
        }
    }
    Ok(())
}

/// Adds the ends of the members' ids, with the name and the dots that tables show if they are typed.
async fn members(typed: &str, client: &Client, names: &mut Vec<(String, String)>) -> Result<(), Error> {
    let dots = if typed.starts_with('.') { ".." } else { "" };
    for member in named_view(client).await?.members {
        let address = member.addresses.first().map_or_else(String::new, |address| plain_address(address));
        let about = format!("{} {address}", standing(&member));
        let is_named = !typed.is_empty() && name(member.node).starts_with(typed);
        names.push((
            if is_named { name(member.node) } else { format!("{dots}{}", member.node.short()) },
            about,
        ));
    }
    Ok(())
}
