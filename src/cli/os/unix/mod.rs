//! Linux and macOS.

mod arguments;
mod background;
mod command;
mod ctrl_c;
mod files;
mod keyboard;
mod machine;
mod processes;
mod procfs;
mod signals;
mod terminal;
pub(crate) mod words;

pub(crate) use arguments::*;
pub(crate) use background::*;
pub(crate) use command::*;
pub(crate) use ctrl_c::pass_on as pass_on_ctrl_c;
pub(crate) use files::*;
pub(crate) use keyboard::{Keyboard, TerminalGuard};
pub(crate) use machine::*;
pub(crate) use signals::*;
pub(crate) use terminal::*;
