//! Splits a step of `txn` into words.
//!
//! Outside quotes, a backslash is itself, as in `C:\data`. A shell reads it as an escape, so a word that a shell may have
//! quoted in that way is refused: either reading could commit another value than was meant.

use std::str::Chars;

use crate::options::words::read_double_quoted;

/// The characters before which `printf %q` writes a backslash, in Bash or Zsh.
const ESCAPED_BY_SHELLS: &str = " !\"#$&'()*,;<>?[\\]^`{|}~";
const ADVICE: &str = "Put the whole word between '...', and write each ' in it as '\\''. `roundtable help txn` shows how \
                      to quote any text";

/// A word that is being read.
#[derive(Default)]
struct Word {
    text: String,
    /// Whether it has a backslash outside quotes that `printf %q` may have written.
    has_escape: bool,
    /// Whether it has one that `printf %q` doesn't write.
    has_plain_backslash: bool,
}

/// Reads the words up to the end of the text, or up to a CR outside quotes. Returns them, and the text from there on.
///
/// # Errors
/// A sentence that names the mistake.
pub(super) fn split(text: &str) -> Result<(Vec<String>, &str), String> {
    let mut words = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() && c != '\r');
        if rest.is_empty() || rest.starts_with('\r') {
            return Ok((words, rest));
        }
        let mut word = Word::default();
        let mut chars = rest.chars();
        let read = word.read(&mut chars);
        if word.has_escape && !word.has_plain_backslash {
            return Err(format!(
                "a backslash outside quotes may be a shell's escape, or a part of the text. {ADVICE}"
            ));
        }
        read?;
        words.push(word.text);
        rest = chars.as_str();
    }
}

impl Word {
    fn read(&mut self, chars: &mut Chars<'_>) -> Result<(), String> {
        // GNU's `printf %q` also goes on with `$'...'` after a closing quote.
        let mut follows_text = false;
        while let Some(c) = chars.clone().next().filter(|c| !c.is_whitespace()) {
            chars.next();
            match c {
                '$' if !follows_text && chars.as_str().starts_with('\'') => {
                    return Err(format!("the quotes $'...' of a shell are not understood. {ADVICE}"));
                }
                '\'' => self.read_single_quoted(chars)?,
                '"' => read_double_quoted(chars, &mut self.text)?,
                '\\' => self.read_backslash(chars),
                c => self.text.push(c),
            }
            follows_text = c != '\'';
        }
        Ok(())
    }

    fn read_single_quoted(&mut self, chars: &mut Chars<'_>) -> Result<(), String> {
        loop {
            let (text, rest) = chars.as_str().split_once('\'').ok_or("a quote ' is not closed")?;
            self.text.push_str(text);
            // The quote was the first character of '\''.
            let after_apostrophe = rest.strip_prefix("\\''");
            *chars = after_apostrophe.unwrap_or(rest).chars();
            if after_apostrophe.is_none() {
                return Ok(());
            }
            self.text.push('\'');
        }
    }

    fn read_backslash(&mut self, chars: &mut Chars<'_>) {
        let next = chars.clone().next();
        // Zsh escapes `=` at the start of a word.
        if next.is_some_and(|c| ESCAPED_BY_SHELLS.contains(c) || c == '=' && self.text.is_empty()) {
            self.has_escape = true;
        } else {
            self.has_plain_backslash = true;
        }
        self.text.push('\\');
        if next == Some('\\') {
            self.text.extend(chars.next());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backslash_that_no_shell_has_written_stays() {
        for word in [r"C:\data", r"\\nas\share", r"^\d+\.\d+$", r"C:\data\*.txt", r"C:\", r"a\=b", "5$"] {
            assert_eq!(split(word), Ok((vec![word.to_owned()], "")));
        }
    }

    #[test]
    fn quotes_are_read_as_jq_and_python_write_them() {
        for (typed, text) in [
            (r"'rock'\''n'\''roll'", "rock'n'roll"),
            (r"''\'''\'''", "''"),
            (r"'C:\'\''\'", r"C:\'\"),
            (r#"'it'"'"'s'"#, "it's"),
            (r"'db1\,db2'", r"db1\,db2"),
            ("US$'5 or 6'", "US$5 or 6"),
            ("'a\rb'", "a\rb"),
        ] {
            assert_eq!(split(typed), Ok((vec![text.to_owned()], "")), "{typed}");
        }
    }

    #[test]
    fn a_word_that_a_shell_may_have_escaped_is_refused() {
        for typed in
            [r"db1\,db2", r"a\ ", r"it\'s", r"\' \'", r"C:\\data", r"\=a", r"$'a\nb'", r"'a'$'\n''b'"]
        {
            assert!(split(typed).expect_err(typed).contains(ADVICE), "{typed}");
        }
    }
}
