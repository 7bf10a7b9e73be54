//! `del`: removes a key, optionally under a condition, or all keys with a prefix.

use clap::Args;
use serde_json::json;

use super::holding::Holding;
use crate::commands::Command;
use crate::connect::deletion::with_progress;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::entry::{not_found, note_if_pattern};
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::report::plural::counted;
use roundtable_core::id::{FencingToken, Version};

/// Remove a key
#[derive(Debug, Args)]
#[command(after_help = "\
Exit code 3: no such key. Exit code 4: not removed, because the key is at another version or was \
written with a higher token.

--prefix is not atomic: a key that is written while the command runs may remain, and after a failure only some of the \
keys may be removed. The command also succeeds if no key has the prefix.")]
pub(crate) struct Del {
    /// The key
    key: Key,
    /// Remove all keys that begin with KEY
    #[arg(long, conflicts_with_all = ["if_version", "token", "holding"])]
    prefix: bool,
    /// Remove the key only if it is at this version; `put` and `scan` print versions
    #[arg(long, value_name = "N", conflicts_with_all = ["token", "holding"])]
    if_version: Option<u64>,
    /// A lock's fencing token. Without --holding: remove the key only if it was never written with a higher token
    #[arg(long, value_name = "N")]
    token: Option<u64>,
    #[command(flatten)]
    holding: Holding,
}

impl Command for Del {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let key = self.key.0;
        if self.prefix {
            let count = with_progress("key", async |progress| {
                client.internal().delete_prefix_telling(key.clone(), progress).await
            })
            .await?;
            if count == 0 {
                note_if_pattern(&key);
            }
            output.answer(
                || format!("deleted {}", counted(count, "key")),
                || json!({"deleted": count > 0, "count": count}),
            )?;
            return Ok(());
        }
        let existed = match (self.holding.held(client, self.token), self.if_version, self.token) {
            (Some(held), ..) => held.delete(key.as_slice()).await?,
            (None, Some(version), _) => {
                client.compare_and_delete(key.as_slice(), Version(version)).await?;
                true
            }
            (None, None, Some(token)) => client.delete_fenced(key.as_slice(), FencingToken(token)).await?,
            (None, None, None) => client.delete(key.as_slice()).await?,
        };
        if !existed {
            return Err(not_found(&key));
        }
        output.answer(|| "deleted".to_owned(), || json!({"deleted": true}))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn a_removal_has_one_condition_at_most() {
        let del = parsed::<Del>("k --token 17").expect("valid");
        assert_eq!((del.token, del.if_version), (Some(17), None));
        assert_eq!(parsed::<Del>("k --if-version 3").expect("valid").if_version, Some(3));
        assert!(parsed::<Del>("k --if-version 3 --token 17").is_err());
        assert!(parsed::<Del>("--prefix k --token 17").is_err());
    }
}
