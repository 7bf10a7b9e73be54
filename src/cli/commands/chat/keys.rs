//! The keys of the line editor. Each acts at once, and all others do nothing.
//!
//! The editor shows no news while it waits for a second key, as for a search or a repeat count, and it takes that key
//! for itself. In its Emacs mode it reads such a count before it asks for a binding. So it runs in its Vi mode, where
//! [`Keys`] decides first, and never lets it leave the insertion of text.

use rustyline::{
    At, Cmd, ConditionalEventHandler, Event, EventContext, KeyCode, KeyEvent, Modifiers, Movement,
    RepeatCount, Word,
};

/// The usual keys of a shell.
pub(super) struct Keys;

impl ConditionalEventHandler for Keys {
    fn handle(&self, event: &Event, _: RepeatCount, _: bool, context: &EventContext<'_>) -> Option<Cmd> {
        command(*event.get(0)?, context.line().is_empty())
    }
}

/// `None`: the editor's own meaning of the key is right.
fn command(KeyEvent(code, modifiers): KeyEvent, is_line_empty: bool) -> Option<Cmd> {
    let [previous_word, next_word] =
        [Movement::BackwardWord(1, Word::Emacs), Movement::ForwardWord(1, At::AfterEnd, Word::Emacs)];
    Some(match (modifiers - Modifiers::SHIFT, code) {
        (Modifiers::NONE, KeyCode::Esc | KeyCode::BackTab) => Cmd::Noop,
        (Modifiers::NONE, _) => return None,
        (Modifiers::CTRL, KeyCode::Char(key)) => match key.to_ascii_uppercase() {
            'C' | 'H' | 'I' | 'J' | 'M' | 'T' | 'U' | 'W' | 'Y' | '_' | '\\' => return None,
            'D' if is_line_empty => return None,
            'D' => Cmd::Kill(Movement::ForwardChar(1)),
            'A' => Cmd::Move(Movement::BeginningOfLine),
            'E' => Cmd::Move(Movement::EndOfLine),
            'B' => Cmd::Move(Movement::BackwardChar(1)),
            'F' => Cmd::Move(Movement::ForwardChar(1)),
            'K' => Cmd::Kill(Movement::EndOfLine),
            'L' => Cmd::ClearScreen,
            'N' => Cmd::NextHistory,
            'P' => Cmd::PreviousHistory,
            // The job was suspended, and has continued.
            'Z' => Cmd::Repaint,
            _ => Cmd::Noop,
        },
        (Modifiers::CTRL | Modifiers::ALT, KeyCode::Left) => Cmd::Move(previous_word),
        (Modifiers::CTRL | Modifiers::ALT, KeyCode::Right) => Cmd::Move(next_word),
        (Modifiers::ALT, KeyCode::Backspace) => Cmd::Kill(previous_word),
        (Modifiers::ALT, KeyCode::Char(key)) => match key.to_ascii_lowercase() {
            'b' => Cmd::Move(previous_word),
            'f' => Cmd::Move(next_word),
            'd' => Cmd::Kill(next_word),
            'c' => Cmd::CapitalizeWord,
            'l' => Cmd::DowncaseWord,
            'u' => Cmd::UpcaseWord,
            't' => Cmd::TransposeWords(1),
            'y' => Cmd::YankPop,
            '<' => Cmd::BeginningOfHistory,
            '>' => Cmd::EndOfHistory,
            _ => Cmd::Noop,
        },
        _ => Cmd::Noop,
    })
}
