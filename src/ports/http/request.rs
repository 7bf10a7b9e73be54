//! Reads what a request asks for: its path and its parameters.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use super::response::Problem;
use roundtable_client::report::units::parse_positive_duration;

/// Decodes `%41` to `A`. A plus sign stays one: in a path it means itself.
pub(super) fn decoded(text: &str) -> Result<Vec<u8>, Problem> {
    let has_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(has_digits) {
        return Err(Problem::bad_request(format!("`{text}`: two hexadecimal digits must follow a %")));
    }
    Ok(percent_encoding::percent_decode_str(text).collect())
}

/// The parameters after the question mark. Each is taken once; one that no handler takes is a mistake of the caller.
#[derive(Debug)]
pub(super) struct Parameters(Vec<(String, Vec<u8>)>);

impl Parameters {
    pub(super) fn parse(query: Option<&str>) -> Result<Self, Problem> {
        let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((name.to_owned(), decoded(&value.replace('+', " "))?))
        };
        pairs.map(pair).collect::<Result<_, _>>().map(Self)
    }

    /// Takes a parameter that may be any bytes.
    pub(super) fn bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        let index = self.0.iter().position(|(known, _)| known == name)?;
        Some(self.0.swap_remove(index).1)
    }

    /// Takes a parameter that `parse` understands.
    pub(super) fn parsed<T, E: Display>(
        &mut self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let Some(bytes) = self.bytes(name) else { return Ok(None) };
        let text = String::from_utf8_lossy(&bytes);
        parse(&text).map(Some).map_err(|why| Problem::bad_request(format!("{name}: {why}")))
    }

    /// Takes a number.
    pub(super) fn number<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, Problem> {
        self.parsed(name, |text| text.parse().map_err(|_| format!("`{text}` is not a number in range")))
    }

    /// Takes a duration, such as `30m`.
    pub(super) fn duration(&mut self, name: &str) -> Result<Option<Duration>, Problem> {
        self.parsed(name, parse_positive_duration)
    }

    /// Takes `true` or `false`.
    pub(super) fn flag(&mut self, name: &str) -> Result<bool, Problem> {
        let flag = self.parsed(name, |text| match text {
            "true" | "" => Ok(true),
            "false" => Ok(false),
            _ => Err(format!("`{text}` is neither `true` nor `false`")),
        })?;
        Ok(flag.unwrap_or(false))
    }

    /// Refuses parameters that were not taken: a misspelt condition must not be ignored.
    pub(super) fn finish(self) -> Result<(), Problem> {
        match self.0.first() {
            Some((name, _)) => Err(Problem::bad_request(format!("there is no parameter `{name}` here"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_may_hold_any_bytes() {
        assert_eq!(decoded("a%2Fb+c%FF%00").unwrap(), b"a/b+c\xff\0");
        for broken in ["%", "%4", "%4x", "%%41"] {
            assert!(decoded(broken).is_err(), "{broken}");
        }
    }

    #[test]
    fn a_misspelt_parameter_is_an_error() {
        let parse = |text| Parameters::parse(Some(text)).unwrap();
        let mut parameters = parse("ttl=30m&prefix=a+b%26&values=false&&limit=7");
        assert_eq!(parameters.duration("ttl").unwrap(), Some(Duration::from_secs(1800)));
        assert_eq!(parameters.bytes("prefix").unwrap(), b"a b&");
        assert!(!parameters.flag("values").unwrap());
        assert_eq!(parameters.number::<u32>("limit").unwrap(), Some(7));
        assert!(parameters.finish().is_ok());
        assert!(parse("tll=30m").finish().is_err());
        assert!(parse("ttl=soon").duration("ttl").is_err());
        assert!(parse("limit=-1").number::<u32>("limit").is_err());
    }
}
