//! Replies, and their encoding in both versions of the protocol.

use std::fmt::Display;
use std::io::Write as _;

/// The version of the protocol that a client has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Protocol {
    #[default]
    Resp2 = 2,
    Resp3 = 3,
}

/// What a string takes beside its bytes. A hash may have many short ones.
const ALLOCATION_BYTES: usize = 16;

/// What a command answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reply {
    /// A status, such as `OK`.
    Status(&'static str),
    /// A code in capital letters, a space, and a sentence. Clients tell errors apart by the code.
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    Nil,
    /// An array that does not exist: the answer of a transaction that did not happen.
    NilArray,
    Array(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
    /// An array of pairs; in the old protocol one array of all.
    Pairs(Vec<(Reply, Reply)>),
    /// A map; in the old protocol an array of pairs.
    Keyed(Vec<(Reply, Reply)>),
    Set(Vec<Reply>),
    /// A floating-point number as text.
    Double(String),
    /// A push: a published message, or the confirmation of a subscribe or unsubscribe.
    Push(Vec<Reply>),
    /// The answers of a command that has several.
    Several(Vec<Reply>),
    /// Text for people.
    Text(String),
    /// What only scripts answer.
    Script(Box<ScriptReply>),
}

/// Kinds of answers that no command has, but a script can give.
#[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "there are no scripts"))]
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ScriptReply {
    Status(String),
    Boolean(bool),
    BigNumber(String),
    /// Text with the three letters of its format.
    Verbatim(String, Vec<u8>),
}

impl Reply {
    pub(super) const OK: Self = Self::Status("OK");

    /// An error with the code that most errors have.
    pub(super) fn error(sentence: impl AsRef<str>) -> Self {
        Self::Error(format!("ERR {}", sentence.as_ref()))
    }

    pub(super) fn syntax_error() -> Self {
        Self::error("syntax error")
    }

    pub(super) fn wrong_type() -> Self {
        Self::Error("WRONGTYPE Operation against a key holding the wrong kind of value".to_owned())
    }

    pub(super) fn bulk(bytes: impl Into<Vec<u8>>) -> Self {
        Self::Bulk(bytes.into())
    }

    /// A map of named fields.
    pub(super) fn fields<'a>(fields: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        Self::Map(fields.into_iter().map(|(name, value)| (Self::bulk(name), value)).collect())
    }

    /// A count; `Nil` and errors have none.
    pub(super) fn count(count: impl TryInto<i64>) -> Self {
        Self::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    /// Its approximate memory, in bytes.
    pub(super) fn memory(&self) -> usize {
        let all = |replies: &[Self]| replies.iter().map(Self::memory).sum();
        size_of::<Self>()
            + match self {
                Self::Error(text) | Self::Text(text) | Self::Double(text) => text.len(),
                Self::Bulk(bytes) => ALLOCATION_BYTES + bytes.len(),
                Self::Array(replies) | Self::Set(replies) | Self::Push(replies) | Self::Several(replies) => {
                    all(replies)
                }
                Self::Map(entries) | Self::Pairs(entries) | Self::Keyed(entries) => {
                    entries.iter().map(|(key, value)| key.memory() + value.memory()).sum()
                }
                Self::Script(reply) => match &**reply {
                    ScriptReply::Status(text) | ScriptReply::BigNumber(text) => text.len(),
                    ScriptReply::Verbatim(_, text) => text.len(),
                    ScriptReply::Boolean(_) => 0,
                },
                Self::Status(_) | Self::Integer(_) | Self::Nil | Self::NilArray => 0,
            }
    }

    /// Appends the reply as the protocol wants it.
    pub(super) fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        let is_new = protocol == Protocol::Resp3;
        match self {
            Self::Status(status) => line(out, b'+', status),
            Self::Error(error) => line(out, b'-', error.replace(['\r', '\n'], " ")),
            Self::Integer(number) => line(out, b':', number),
            Self::Bulk(bytes) => string(out, b'$', bytes),
            Self::Nil | Self::NilArray if is_new => out.extend(b"_\r\n"),
            Self::NilArray => out.extend(b"*-1\r\n"),
            Self::Nil => out.extend(b"$-1\r\n"),
            Self::Double(number) if is_new => line(out, b',', number),
            Self::Array(items) | Self::Push(items) | Self::Set(items) => {
                let kind = match self {
                    Self::Push(_) if is_new => b'>',
                    Self::Set(_) if is_new => b'~',
                    _ => b'*',
                };
                line(out, kind, items.len());
                for item in items {
                    item.encode(protocol, out);
                }
            }
            Self::Several(answers) => answers.iter().for_each(|answer| answer.encode(protocol, out)),
            Self::Map(entries) | Self::Pairs(entries) | Self::Keyed(entries) => {
                let is_map = is_new && !matches!(self, Self::Pairs(_));
                let is_nested = !is_map && (is_new || matches!(self, Self::Keyed(_)));
                let length = if is_map || is_nested { entries.len() } else { 2 * entries.len() };
                line(out, if is_map { b'%' } else { b'*' }, length);
                for (key, value) in entries {
                    if is_nested {
                        line(out, b'*', "2");
                    }
                    key.encode(protocol, out);
                    value.encode(protocol, out);
                }
            }
            Self::Text(text) if is_new => string(out, b'=', format!("txt:{text}")),
            Self::Text(text) | Self::Double(text) => string(out, b'$', text),
            Self::Script(reply) => reply.encode(protocol, out),
        }
    }
}

impl From<ScriptReply> for Reply {
    fn from(reply: ScriptReply) -> Self {
        Self::Script(Box::new(reply))
    }
}

impl ScriptReply {
    fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        let is_new = protocol == Protocol::Resp3;
        match self {
            Self::Status(text) => line(out, b'+', text.replace(['\r', '\n'], " ")),
            Self::Boolean(value) if is_new => line(out, b'#', if *value { "t" } else { "f" }),
            Self::Boolean(value) => line(out, b':', u8::from(*value)),
            Self::BigNumber(number) if is_new => line(out, b'(', number),
            Self::BigNumber(number) => string(out, b'$', number),
            Self::Verbatim(format, text) if is_new => {
                string(out, b'=', [format.as_bytes(), b":", text].concat());
            }
            Self::Verbatim(_, text) => string(out, b'$', text),
        }
    }
}

fn line(out: &mut Vec<u8>, kind: u8, text: impl Display) {
    out.push(kind);
    // Writing to a `Vec` cannot fail.
    let _ = write!(out, "{text}\r\n");
}

fn string(out: &mut Vec<u8>, kind: u8, bytes: impl AsRef<[u8]>) {
    line(out, kind, bytes.as_ref().len());
    // With the line end, for which the buffer would otherwise grow again, and copy a long string.
    out.reserve(bytes.as_ref().len() + 2);
    out.extend(bytes.as_ref());
    out.extend(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_protocols_are_as_specified() {
        let entries = vec![(Reply::bulk("k"), Reply::Integer(-1))];
        let (map, pairs) = (Reply::Map(entries.clone()), Reply::Pairs(entries));
        for (reply, old, new) in [
            (Reply::OK, "+OK\r\n", "+OK\r\n"),
            (Reply::error("a\r\nb"), "-ERR a  b\r\n", "-ERR a  b\r\n"),
            (Reply::Nil, "$-1\r\n", "_\r\n"),
            (Reply::NilArray, "*-1\r\n", "_\r\n"),
            (Reply::bulk("a\r\n"), "$3\r\na\r\n\r\n", "$3\r\na\r\n\r\n"),
            (
                Reply::Array(vec![Reply::Nil, Reply::bulk("")]),
                "*2\r\n$-1\r\n$0\r\n\r\n",
                "*2\r\n_\r\n$0\r\n\r\n",
            ),
            (Reply::Push(vec![Reply::Integer(1)]), "*1\r\n:1\r\n", ">1\r\n:1\r\n"),
            (map, "*2\r\n$1\r\nk\r\n:-1\r\n", "%1\r\n$1\r\nk\r\n:-1\r\n"),
            (pairs, "*2\r\n$1\r\nk\r\n:-1\r\n", "*1\r\n*2\r\n$1\r\nk\r\n:-1\r\n"),
            (Reply::Text("hi".to_owned()), "$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n"),
        ] {
            for (protocol, expected) in [(Protocol::Resp2, old), (Protocol::Resp3, new)] {
                let mut out = Vec::new();
                reply.encode(protocol, &mut out);
                assert_eq!(String::from_utf8(out).unwrap(), expected);
            }
        }
    }
}
