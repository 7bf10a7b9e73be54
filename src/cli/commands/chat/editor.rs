//! Reads lines from a terminal, with history and completion, or from a pipe.
//!
//! Both block, so each reads on its own thread. It reads a line only when the chat asks for one: the answer to a command
//! comes before the next prompt, and the terminal is as it was whenever the chat ends.

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;
use std::{io, thread};

use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::{
    CompletionType, Config, Context, EditMode, Editor, Event, EventHandler, Helper, Highlighter, Validator,
};
use tokio::sync::mpsc;

use super::keys::Keys;
use super::line::{COMMANDS, rest_of_a_value};
use super::screen::Screen;
use crate::os::{self, Keyboard, TerminalGuard};
use crate::output::render::write_line;
use roundtable_core::text::Reader;

/// Longest line from a pipe, in bytes; more than the largest value.
const MAX_LINE_BYTES: usize = 2 * 1024 * 1024;
/// After an invalid byte, what comes without a pause of this length belongs to the same line or paste.
const REST_OF_ENTRY: Duration = Duration::from_secs(1);

/// The lines that the user types.
#[derive(Debug)]
pub(super) struct Input {
    ask: mpsc::Sender<()>,
    is_asked: bool,
    lines: mpsc::Receiver<io::Result<String>>,
    _terminal: Option<TerminalGuard>,
}

impl Input {
    fn spawn(mut read: impl FnMut() -> io::Result<Option<String>> + Send + 'static) -> io::Result<Self> {
        let (ask, mut asked) = mpsc::channel(1);
        let (sender, lines) = mpsc::channel(1);
        thread::Builder::new().name("lines".to_owned()).spawn(move || {
            while asked.blocking_recv().is_some()
                && read().transpose().is_some_and(|line| sender.blocking_send(line).is_ok())
            {}
        })?;
        Ok(Self { ask, is_asked: false, lines, _terminal: None })
    }

    /// The next line; `None` at the end. Cancelling it loses nothing.
    pub(super) async fn next(&mut self) -> Option<io::Result<String>> {
        if !std::mem::replace(&mut self.is_asked, true) {
            self.ask.try_send(()).ok()?;
        }
        let line = self.lines.recv().await;
        self.is_asked = false;
        line
    }
}

/// Reads standard input to its end.
pub(super) fn from_pipe() -> io::Result<Input> {
    // Creating the reader waits for the first bytes.
    let mut reader: Option<Reader<'static>> = None;
    Input::spawn(move || match &mut reader {
        Some(reader) => reader.line(MAX_LINE_BYTES),
        None => reader.insert(Reader::new(io::stdin())?).line(MAX_LINE_BYTES),
    })
}

/// Reads from the terminal. Ends at Ctrl-D or Ctrl-C on an empty line.
pub(super) fn from_terminal() -> Result<(Input, Screen), ReadlineError> {
    let mut editor = editor()?;
    let history = history_file();
    if let Some(file) = &history {
        // There is no history file before the first use.
        let _ = editor.load_history(file);
    }
    // A terminal without cursor movement, such as the shell of an editor, edits the line itself.
    let printer = editor.create_external_printer().ok();
    let is_plain = printer.is_none();
    let screen = printer.map_or(Ok(Screen::typed_at()), Screen::above)?;
    let (mut keyboard, guard) = (!is_plain).then(Keyboard::open).transpose()?.unzip();
    // A terminal that marks what is pasted gives all its lines as one entry.
    let mut entered = VecDeque::new();
    let input = Input::spawn(move || {
        if entered.is_empty() {
            let entry = match &mut keyboard {
                Some(keyboard) => keyboard.feed(|| read_entry(&mut editor, false))?,
                None => read_entry(&mut editor, true),
            };
            let Some(entry) = entry? else { return Ok(None) };
            // The parser refuses it as a whole. It may be a private key, so it stays out of the history.
            if rest_of_a_value(&entry).is_some() {
                return Ok(Some(entry));
            }
            entered.extend(entry.split('\n').map(str::to_owned));
            // The chat works without a history.
            for line in &entered {
                let _ = editor.add_history_entry(line.as_str());
            }
            // Another chat may have added to the file meanwhile.
            let _ = history.as_ref().map(|file| editor.append_history(file));
        }
        Ok(entered.pop_front())
    })?;
    Ok((Input { _terminal: guard, ..input }, screen))
}

fn editor() -> Result<Editor<Prompt, DefaultHistory>, ReadlineError> {
    let config = Config::builder()
        .edit_mode(EditMode::Vi)
        .completion_type(CompletionType::List)
        .completion_show_all_if_ambiguous(true);
    let mut editor = Editor::with_config(config.build())?;
    editor.set_helper(Some(Prompt::default()));
    editor.bind_sequence(Event::Any, EventHandler::Conditional(Box::new(Keys)));
    Ok(editor)
}

/// The next entry; `None` if the user leaves. Ctrl-C drops a half-typed one.
fn read_entry(editor: &mut Editor<Prompt, DefaultHistory>, is_plain: bool) -> io::Result<Option<String>> {
    loop {
        let read = if is_plain { read_plain(editor) } else { editor.readline("> ") };
        let had_text = editor.helper().is_some_and(|prompt| prompt.has_text.take());
        match read {
            Ok(entry) => return Ok(Some(entry)),
            Err(ReadlineError::Interrupted) if had_text => {}
            Err(ReadlineError::Eof | ReadlineError::Interrupted) => return Ok(None),
            Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                write_line(
                    "nothing was run or sent: that input is not UTF-8. Set your terminal to UTF-8, and type it again.",
                )?;
                os::discard_typed(REST_OF_ENTRY)?;
            }
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

/// Reads without a prompt, since news would follow it on its line. Such a terminal doesn't mark a paste, so the lines that
/// arrive together are one entry.
fn read_plain(editor: &mut Editor<Prompt, DefaultHistory>) -> Result<String, ReadlineError> {
    let mut entry = editor.readline("")?;
    while entry.len() < MAX_LINE_BYTES && os::has_typed_ahead() {
        entry.extend(["\n", &editor.readline("")?]);
    }
    Ok(entry)
}

/// The history file in the user's state directory; `None` if that directory is unknown or cannot be created.
fn history_file() -> Option<PathBuf> {
    let directory = crate::local::state::directory()?;
    std::fs::create_dir_all(&directory).ok()?;
    Some(directory.join("chat_history"))
}

/// Completes commands, and notes whether the line has text.
#[derive(Debug, Default, Helper, Highlighter, Validator)]
struct Prompt {
    has_text: Cell<bool>,
}

/// The editor asks for a hint after each change of the line. At Ctrl-C, it doesn't return the line.
impl Hinter for Prompt {
    type Hint = String;

    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<String> {
        self.has_text.set(!line.is_empty());
        None
    }
}

impl Completer for Prompt {
    type Candidate = Pair;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        Ok((0, completions(line.get(..cursor).unwrap_or(line))))
    }
}

/// The commands that begin with what was typed.
fn completions(typed: &str) -> Vec<Pair> {
    if !typed.starts_with('/') || typed.contains(' ') {
        return Vec::new();
    }
    let fitting = COMMANDS.iter().filter_map(|(usage, _)| {
        let (name, takes_words) = match usage.split_once(' ') {
            Some((name, _)) => (name, true),
            None => (*usage, false),
        };
        name.starts_with(typed).then(|| Pair {
            // A list that fills the window would wait at "--More--", where the editor shows no news.
            display: name.to_owned(),
            replacement: if takes_words { format!("{name} ") } else { name.to_owned() },
        })
    });
    fitting.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replacements(typed: &str) -> Vec<String> {
        completions(typed).into_iter().map(|pair| pair.replacement).collect()
    }

    #[test]
    fn commands_are_completed_and_messages_are_not() {
        assert_eq!(replacements("/ge"), ["/get "]);
        assert_eq!(replacements("/wh"), ["/where ", "/who"]);
        assert_eq!(replacements("/").len(), COMMANDS.len());
        assert!(replacements("hello").is_empty());
        assert!(replacements("/get k").is_empty());
    }
}
