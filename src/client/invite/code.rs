//! The code of an invitation: `4-violin-harbor`.

use std::fmt;
use std::str::FromStr;

use rand::{Rng, RngExt};

use super::words::{WORDS, number};
use roundtable_core::text::narrow;

/// Highest number of an invitation.
pub const MAX_NUMBER: u8 = 99;

/// What a person reads on one machine and types on another. The number finds the invitation and is no secret; the two
/// words are one of 65,536 passwords. `Debug` doesn't show them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Code {
    /// The number that names the invitation.
    pub number: u8,
    words: [u8; 2],
}

impl Code {
    /// A new code for the invitation with this number.
    pub fn random(number: u8, rng: &mut impl Rng) -> Self {
        Self { number, words: rng.random() }
    }

    /// Whether a text looks like a code, and not like an address or a ticket: a number and two words, and perhaps
    /// `@` and an address.
    pub fn looks_like(text: &str) -> bool {
        let text = plain(split_address(text).0);
        let parts: Vec<&str> = parts(&text).collect();
        let [number, words @ ..] = parts.as_slice() else { return false };
        let is_word = |word: &&str| word.bytes().all(|letter| letter.is_ascii_alphabetic());
        number.bytes().all(|digit| digit.is_ascii_digit()) && words.len() == 2 && words.iter().all(is_word)
    }

    /// Whether a text that looks like a code can't be meant as the name of a host, such as `3-db-east`.
    pub fn is_certain(text: &str) -> bool {
        Self::looks_like(text) && (split_address(text).1.is_some() || text.parse::<Self>().is_ok())
    }

    /// Whether a text is a code, even one with a mistyped word, rather than a name such as `2-fast-eddie`.
    pub fn is_likely(text: &str) -> bool {
        let has_word = || parts(&plain(text)).any(|part| WORDS.contains(&part));
        Self::is_certain(text) || Self::looks_like(text) && has_word()
    }

    /// Whether a text may be a mistyped code. It may be the name of a host too.
    pub fn resembles(text: &str) -> bool {
        let text = split_address(text).0;
        let begins_like = text.trim().starts_with(|first: char| first.is_ascii_digit());
        let is_word = |part: &&str| WORDS.contains(part);
        !text.contains(['.', ':', '/']) && (begins_like || parts(text).filter(is_word).count() >= 2)
    }

    /// The secret part.
    pub(super) fn password(self) -> String {
        words(self.words).join("-")
    }
}

/// The words with these numbers.
pub(super) fn words(numbers: [u8; 2]) -> [&'static str; 2] {
    numbers.map(|number| WORDS[usize::from(number)])
}

/// A code, and the address that it carries, as in `4-violin-harbor@192.168.1.7:7400`.
pub(super) fn split_address(text: &str) -> (&str, Option<String>) {
    match text.split_once(|character| narrow(character) == '@') {
        Some((code, address)) => (code, Some(address.trim().chars().map(narrow).collect())),
        None => (text, None),
    }
}

/// In small letters, with the dashes and spaces of any keyboard as those of ASCII.
fn plain(text: &str) -> String {
    text.chars().map(|character| narrow(character).to_ascii_lowercase()).collect()
}

fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(['-', '_', ' ']).filter(|part| !part.is_empty())
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.number, self.password())
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Code({}-..)", self.number)
    }
}

impl FromStr for Code {
    type Err = CodeError;

    fn from_str(text: &str) -> Result<Self, CodeError> {
        let text = plain(text);
        let parts: Vec<&str> = parts(&text).collect();
        let [first, one, other] = parts[..] else { return Err(CodeError::Parts) };
        let invitation = first.parse().ok().filter(|number| (1..=MAX_NUMBER).contains(number));
        let word = |typed: &str| number(typed).ok_or_else(|| CodeError::Word(typed.to_owned()));
        Ok(Self { number: invitation.ok_or(CodeError::Parts)?, words: [word(one)?, word(other)?] })
    }
}

/// Why a text is no code. Nobody was asked, so the code is still good.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CodeError {
    /// It doesn't have a number and two words.
    #[error(
        "a code has a number and two words, as in 4-violin-harbor. Read it again where `roundtable invite` shows \
         it."
    )]
    Parts,
    /// One of the words is in no code.
    #[error("no code has the word `{0}`. Read it again. The first three letters are enough.")]
    Word(String),
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn a_code_is_read_as_people_type_it() {
        let code: Code = "4-violin-harbor".parse().unwrap();
        for typed in
            [" 4 Violin Harbor\n", "4-vio-har", "04-violin harb", "4–violin—harbor", "４\u{3000}ｖｉｏ－har"]
        {
            assert_eq!(typed.parse(), Ok(code), "{typed}");
            assert!(Code::looks_like(typed), "{typed}");
        }
        assert_eq!(code.to_string(), "4-violin-harbor");
        assert_eq!(format!("{code:?}"), "Code(4-..)");
        let mut rng = StdRng::seed_from_u64(1);
        for number in 1..=MAX_NUMBER {
            let code = Code::random(number, &mut rng);
            assert!(Code::looks_like(&code.to_string()));
            assert_eq!(code.to_string().parse(), Ok(code));
        }
    }

    #[test]
    fn what_is_no_code_is_said_before_anybody_is_asked() {
        assert_eq!("4-voilin-harbor".parse::<Code>(), Err(CodeError::Word("voilin".to_owned())));
        assert!(Code::is_likely("4-voilin-Harbor") && !Code::is_likely("2-fast-eddie"));
        for text in
            ["4-violin", "violin-harbor", "0-violin-harbor", "100-violin-harbor", "4-violin-harbor-sea"]
        {
            assert_eq!(text.parse::<Code>(), Err(CodeError::Parts), "{text}");
        }
        let addresses =
            "192.168.1.7:7400 /ip4/10.0.0.1/tcp/7400 rt1abc db-1 1-db 3-web 2-db-1 localhost 4 ::1";
        for address in addresses.split(' ').chain([""]) {
            assert!(!Code::looks_like(address), "{address}");
        }
    }
}
