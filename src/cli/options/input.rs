//! Arguments that several commands take: a key or another name, and a value.

use std::ffi::OsString;
use std::io::Read as _;

use clap::builder::{
    MapValueParser, OsStringValueParser, TryMapValueParser, TypedValueParser as _, ValueParserFactory,
};

use crate::output::exit::Failure;
use roundtable_state_machine::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

/// The name of a key, a lock or a dataset, as it was typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Key(pub(crate) Vec<u8>);

impl ValueParserFactory for Key {
    type Parser = TryMapValueParser<OsStringValueParser, fn(OsString) -> Result<Self, String>>;

    fn value_parser() -> Self::Parser {
        OsStringValueParser::new().try_map(Self::of)
    }
}

impl Key {
    pub(crate) fn of(text: OsString) -> Result<Self, String> {
        match text.into_encoded_bytes() {
            bytes if bytes.is_empty() => Err("it needs at least 1 byte".to_owned()),
            bytes if bytes.len() > MAX_KEY_BYTES => Err(format!("it may have {MAX_KEY_BYTES} bytes")),
            bytes => Ok(Self(bytes)),
        }
    }
}

/// The source of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// The command line.
    Given(Vec<u8>),
    /// Standard input, to its end.
    Stdin,
}

impl ValueParserFactory for Source {
    type Parser = MapValueParser<OsStringValueParser, fn(OsString) -> Self>;

    fn value_parser() -> Self::Parser {
        OsStringValueParser::new()
            .map(|text| if text == "-" { Self::Stdin } else { Self::Given(text.into_encoded_bytes()) })
    }
}

impl Source {
    /// Reads the value.
    ///
    /// # Errors
    /// If the value is too large, or standard input cannot be read. Nothing was sent.
    pub(crate) fn read(self) -> Result<Vec<u8>, Failure> {
        let value = match self {
            Self::Given(value) => value,
            Self::Stdin => {
                let mut value = Vec::new();
                let one_too_many = MAX_VALUE_BYTES as u64 + 1;
                std::io::stdin().lock().take(one_too_many).read_to_end(&mut value)?;
                value
            }
        };
        if value.len() > MAX_VALUE_BYTES {
            let message = format!(
                "not written: the value is larger than {MAX_VALUE_BYTES} bytes. `roundtable dataset put NAME FILE` stores larger data."
            );
            return Err(Failure::other(message));
        }
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_is_too_large_is_refused_before_anything_is_sent() {
        let failure = Source::Given(vec![0; MAX_VALUE_BYTES + 1]).read().expect_err("too large");
        assert!(failure.message.contains("not written"));
        assert!(Source::Given(vec![0; MAX_VALUE_BYTES]).read().is_ok());
    }
}
