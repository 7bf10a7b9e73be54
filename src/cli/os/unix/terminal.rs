//! Input that waits at the terminal.

use std::io;
use std::time::Duration;

use rustix::termios::{OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

/// Whether standard input has more to read at once.
pub(crate) fn has_typed_ahead() -> bool {
    rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0)
}

/// Drops what is typed or pasted, until nothing has come for `quiet`.
pub(crate) fn discard_typed(quiet: Duration) -> io::Result<()> {
    let terminal = io::stdin();
    let before = tcgetattr(&terminal)?;
    let mut raw = before.clone();
    raw.make_raw();
    raw.output_modes = before.output_modes;
    raw.special_codes[SpecialCodeIndex::VMIN] = 0;
    raw.special_codes[SpecialCodeIndex::VTIME] = u8::try_from(quiet.as_millis() / 100).unwrap_or(u8::MAX);
    tcsetattr(&terminal, OptionalActions::Now, &raw)?;
    while rustix::io::retry_on_intr(|| rustix::io::read(&terminal, &mut [0; 4096]))
        .is_ok_and(|count| count > 0)
    {}
    Ok(tcsetattr(&terminal, OptionalActions::Now, &before)?)
}
