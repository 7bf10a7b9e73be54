//! Splits a typed line into words.

use std::str::Chars;

/// Splits as a shell does: `'...'` is literal, `"..."` supports `\"`, `\\`, `\n`, `\t`.
///
/// # Errors
/// A sentence that names the mistake.
pub(crate) fn split(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('\'') => break,
                        Some(c) => word.push(c),
                        None => return Err("a quote ' is not closed".to_owned()),
                    }
                }
            }
            '"' => read_double_quoted(&mut chars, word.get_or_insert_default())?,
            c if c.is_whitespace() => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}

/// Appends the text up to the closing `"` to a word.
///
/// # Errors
/// A sentence that names the mistake.
pub(crate) fn read_double_quoted(chars: &mut Chars<'_>, word: &mut String) -> Result<(), String> {
    loop {
        match chars.next() {
            Some('"') => return Ok(()),
            Some('\\') => match chars.next() {
                Some('n') => word.push('\n'),
                Some('t') => word.push('\t'),
                Some(c @ ('"' | '\\')) => word.push(c),
                _ => return Err("within \"...\" write \\\" \\\\ \\n or \\t".to_owned()),
            },
            Some(c) => word.push(c),
            None => return Err("a quote \" is not closed".to_owned()),
        }
    }
}
