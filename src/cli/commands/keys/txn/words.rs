//! Splits a step of `txn` into words.
//!
//! A word is either unquoted, or consists of quoted parts. Two kinds of word have two readings, and are refused, because
//! either reading could commit another value than was meant:
//!
//! - A word with both quoted and unquoted text. A shell removes the quotes of `{"port":80}`, but JSON needs them.
//! - A word that a shell may have escaped. Outside quotes, a backslash is itself, as in `C:\data`.

use std::str::Chars;

use crate::options::words::read_double_quoted;

/// The characters before which `printf %q` writes a backslash, in Bash or Zsh.
const ESCAPED_BY_SHELLS: &str = " !\"#$&'()*,;<>?[\\]^`{|}~";
const QUOTES: [char; 2] = ['\'', '"'];
const ADVICE: &str = "Put the whole word between '...', as in '{\"port\":80}', and write each ' in it as '\\''. \
                      `roundtable help txn` shows how to quote any text";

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
        let word;
        (word, rest) = if rest.starts_with(QUOTES) { quoted(rest)? } else { unquoted(rest)? };
        if rest.starts_with(|c: char| !c.is_whitespace()) {
            return Err(format!(
                "a word mixes quoted and unquoted text, so it is unclear whether the quotes belong to it. {ADVICE}"
            ));
        }
        words.push(word);
    }
}

/// Reads adjacent quoted parts. Returns their text, and what follows them.
fn quoted(mut rest: &str) -> Result<(String, &str), String> {
    let mut word = String::new();
    loop {
        let mut chars = rest.chars();
        match chars.next() {
            Some('\'') => read_single_quoted(&mut chars, &mut word)?,
            Some('"') => read_double_quoted(&mut chars, &mut word)?,
            _ => return Ok((word, rest)),
        }
        rest = chars.as_str();
    }
}

fn read_single_quoted(chars: &mut Chars<'_>, word: &mut String) -> Result<(), String> {
    loop {
        let (text, rest) = chars.as_str().split_once('\'').ok_or("a quote ' is not closed")?;
        word.push_str(text);
        // The quote was the first character of '\''.
        let after_apostrophe = rest.strip_prefix("\\''");
        *chars = after_apostrophe.unwrap_or(rest).chars();
        if after_apostrophe.is_none() {
            return Ok(());
        }
        word.push('\'');
    }
}

/// Reads up to white space or a quote. Returns that text, and what follows it.
fn unquoted(text: &str) -> Result<(String, &str), String> {
    let length = text.find(|c: char| c.is_whitespace() || QUOTES.contains(&c)).unwrap_or(text.len());
    // The character after the word counts too, as in `a\ b`.
    let mut chars = text.char_indices();
    let (mut has_escape, mut has_plain_backslash) = (false, false);
    while let Some((at, c)) = chars.next().filter(|(at, _)| *at < length) {
        if c == '\\' {
            // Zsh escapes `=` at the start of a word.
            let is_escaped = |(_, next)| ESCAPED_BY_SHELLS.contains(next) || next == '=' && at == 0;
            let is_escape = chars.next().is_some_and(is_escaped);
            has_escape |= is_escape;
            has_plain_backslash |= !is_escape;
        }
    }
    if has_escape && !has_plain_backslash {
        return Err(format!(
            "a backslash outside quotes may be a shell's escape, or a part of the text. {ADVICE}"
        ));
    }
    let (word, rest) = text.split_at(length);
    Ok((word.to_owned(), rest))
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
            (r#"'{"port":80}'"#, r#"{"port":80}"#),
            ("'a\rb'", "a\rb"),
        ] {
            assert_eq!(split(typed), Ok((vec![text.to_owned()], "")), "{typed}");
        }
    }

    #[test]
    fn a_word_with_quoted_and_unquoted_text_is_refused() {
        for typed in
            [r#"{"port":80}"#, r#"["x,y","z"]"#, r#""a":"b""#, "rock'n'roll", "it's", "'a'b", "a''", "5\""]
        {
            let mistake = split(typed).expect_err(typed);
            assert!(mistake.contains("mixes") && mistake.contains(ADVICE), "{typed}: {mistake}");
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
