//! Pages of a partition's log, by which a backup follows the partition after its snapshot.

use serde::{Deserialize, Serialize};

use super::{Command, StateMachine};
use roundtable_core::codec::{DecodeError, decode};
use roundtable_core::level::Level;

/// A page ends before the command that would take it over this many bytes; a single command may be longer.
const MAX_PAGE_BYTES: usize = 1024 * 1024;

/// Applied commands of a partition, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPage {
    /// Changes when the partition is recovered without its majority: an index may then have another command.
    pub generation: u64,
    /// The index at which the page ends.
    pub last: u64,
    /// Whether the partition has applied more.
    pub more: bool,
    /// Of each command: its index (u64), its length (u32), both little endian, and its bytes as the log has them.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub commands: Vec<u8>,
}

impl StateMachine {
    /// The index of the command applied last.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// See [`LogPage::generation`].
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The first page of these encoded commands, each with its index. The partition has applied all up to `applied`.
    pub fn page_of<'a>(&self, log: impl Iterator<Item = (u64, &'a [u8])>, applied: u64) -> LogPage {
        let mut page =
            LogPage { generation: self.generation, last: applied, more: false, commands: Vec::new() };
        for (index, command) in log {
            if !page.commands.is_empty() && page.commands.len() + command.len() > MAX_PAGE_BYTES {
                page.last = index - 1;
                page.more = true;
                break;
            }
            page.commands.extend(index.to_le_bytes());
            page.commands.extend(u32::try_from(command.len()).unwrap_or(u32::MAX).to_le_bytes());
            page.commands.extend(command);
        }
        page
    }

    /// Applies those of a page's commands that an export of the partition lacks, up to the index `until`.
    ///
    /// # Errors
    /// If a command can't be decoded.
    pub fn follow(&mut self, commands: &[u8], until: u64) -> Result<(), DecodeError> {
        // An export has no level, and only partitions of this one give out pages.
        self.level = self.level.max(Level::TWO);
        each_command(commands, |index, command| {
            if self.applied < index && index <= until {
                self.apply(index, command);
            }
        })
    }
}

/// Decodes [`LogPage::commands`].
///
/// # Errors
/// If a command can't be decoded, or the page ends within one.
pub fn each_command(mut rest: &[u8], mut take: impl FnMut(u64, Command)) -> Result<(), DecodeError> {
    while let Some((index, after)) = rest.split_first_chunk()
        && let Some((length, after)) = after.split_first_chunk()
        && let Some((command, after)) = after.split_at_checked(u32::from_le_bytes(*length) as usize)
    {
        take(u64::from_le_bytes(*index), decode(command)?);
        rest = after;
    }
    if rest.is_empty() { Ok(()) } else { Err(DecodeError::TrailingBytes(rest.len())) }
}
