//! Cuts what a client sends into commands: arrays of strings (RESP), or lines that a person types.
//!
//! A command may arrive in any number of pieces. An argument gets its memory, or is refused, by the length that
//! the client announces.

use bytes::{Buf, BytesMut};

use super::budget::{ARGUMENT_BYTES, MAX_COMMAND_BYTES, Share, no_memory};
use super::commands;
use super::reply::Reply;
use roundtable_state_machine::integer;

/// A longer argument gets the error of Redis, word for word.
const MAX_BULK_BYTES: usize = 512 * 1024 * 1024;
/// Longest line: a typed command, or a number with its sign.
const MAX_LINE_BYTES: usize = 64 * 1024;
/// Maximum number of arguments of a command.
const MAX_ARGUMENTS: usize = 1024 * 1024;
/// Maximum number of arguments, and longest argument in bytes, before a client has given the password.
const MAX_UNTRUSTED: (usize, usize) = (10, 16 * 1024);

/// The client does not speak the protocol, or exceeds a limit. Nothing that follows can be understood.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Protocol error: {0}")]
pub(super) struct ProtocolError(String);

fn broken<T>(why: impl Into<String>) -> Result<T, ProtocolError> {
    Err(ProtocolError(why.into()))
}

/// What has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Command(Vec<Vec<u8>>),
    /// A command whose bytes were dropped as they came, and its answer.
    Refused(Reply),
    /// More bytes must arrive first.
    Incomplete,
    /// The next argument needs memory that others have. Ask again, or [`Parser::refuse`] the command.
    NeedsMemory,
}

/// A command that has arrived in part. It is not `Debug`: an argument may be a password.
pub(super) struct Parser {
    arguments: Vec<Vec<u8>>,
    /// Number of arguments still to come.
    missing: usize,
    /// The announced length of the next argument, while the parser waits for memory for it.
    announced: Option<usize>,
    /// Bytes of the present argument and its line end that are still to come.
    rest: usize,
    // Invariant: at most MAX_COMMAND_BYTES.
    bytes: usize,
    /// The answer, if the command is refused. Then it has no arguments.
    refusal: Option<Reply>,
    /// Bytes of the commands before it that are not answered yet.
    earlier: usize,
    /// The budget's share for the earlier commands and this one.
    memory: Share,
}

impl Parser {
    pub(super) fn new(memory: Share) -> Self {
        let arguments = Vec::new();
        let announced = None;
        let refusal = None;
        Self { arguments, missing: 0, announced, rest: 0, bytes: 0, refusal, earlier: 0, memory }
    }

    /// Takes what has arrived of the next command off the buffer. `trusted`: the client may send long commands.
    pub(super) fn next(&mut self, input: &mut BytesMut, trusted: bool) -> Result<Next, ProtocolError> {
        loop {
            if self.missing == 0 {
                match input.first() {
                    None => return Ok(Next::Incomplete),
                    Some(b'*') => {
                        let Some((_, count)) = header(input)? else { return Ok(Next::Incomplete) };
                        self.missing = self.begin(count, trusted)?;
                    }
                    Some(_) => match typed(input)? {
                        None => return Ok(Next::Incomplete),
                        Some(arguments) if arguments.is_empty() => {}
                        Some(arguments) => {
                            self.bytes = arguments.iter().map(|word| word.len() + ARGUMENT_BYTES).sum();
                            self.arguments = arguments;
                            if !self.memory.try_hold_requests(self.earlier + self.bytes) {
                                self.refuse(no_memory());
                            }
                            return Ok(self.end());
                        }
                    },
                }
                continue;
            }
            if self.rest == 0 {
                let length = if let Some(length) = self.announced.take() {
                    length
                } else {
                    let Some(line) = header(input)? else { return Ok(Next::Incomplete) };
                    self.begin_argument(line, trusted)?
                };
                if self.refusal.is_none() {
                    if !self.memory.try_hold_requests(self.earlier + self.bytes) {
                        self.announced = Some(length);
                        return Ok(Next::NeedsMemory);
                    }
                    self.arguments.push(Vec::with_capacity(length));
                }
                self.rest = length + 2;
            }
            let arrived = input.len().min(self.rest);
            if let Some(argument) = self.arguments.last_mut() {
                argument.extend_from_slice(&input[..arrived.min(self.rest.saturating_sub(2))]);
            }
            input.advance(arrived);
            self.rest -= arrived;
            if self.rest > 0 {
                return Ok(Next::Incomplete);
            }
            self.missing -= 1;
            if self.missing == 0 {
                return Ok(self.end());
            }
        }
    }

    fn end(&mut self) -> Next {
        let bytes = std::mem::take(&mut self.bytes);
        if let Some(refusal) = self.refusal.take() {
            return Next::Refused(refusal);
        }
        self.earlier += bytes;
        Next::Command(std::mem::take(&mut self.arguments))
    }

    /// Drops what has arrived of the present command, and the rest when it comes.
    pub(super) fn refuse(&mut self, refusal: Reply) {
        self.arguments = Vec::new();
        self.refusal.get_or_insert(refusal);
        self.memory.try_hold_requests(self.earlier);
    }

    /// All complete commands are answered.
    pub(super) fn release(&mut self) {
        self.earlier = 0;
        // The client may have announced more than it sends.
        let announced = self.announced.map_or(0, |length| length + ARGUMENT_BYTES);
        self.memory.try_hold_requests(if self.refusal.is_some() { 0 } else { self.bytes - announced });
    }

    /// The bytes of the current argument that have yet to arrive.
    pub(super) fn expected(&self) -> usize {
        self.rest
    }

    /// Whether it has taken a part of the next command.
    pub(super) fn is_in_command(&self) -> bool {
        self.missing > 0 || self.rest > 0
    }

    /// Whether it has memory that others could use.
    pub(super) fn holds_memory(&self) -> bool {
        self.memory.is_counted()
    }

    /// `*3`: returns the number of arguments.
    fn begin(&self, count: Option<i64>, trusted: bool) -> Result<usize, ProtocolError> {
        debug_assert!(self.arguments.is_empty());
        let Some(count) = count else { return broken("invalid multibulk length") };
        match usize::try_from(count) {
            Ok(count) if count > MAX_ARGUMENTS => broken("invalid multibulk length"),
            Ok(count) if count > MAX_UNTRUSTED.0 && !trusted => broken("unauthenticated multibulk length"),
            Ok(count) => Ok(count),
            // Negative: an empty command.
            Err(_) => Ok(0),
        }
    }

    /// `$5`: returns the length of the argument.
    fn begin_argument(&mut self, (mark, length): Header, trusted: bool) -> Result<usize, ProtocolError> {
        if mark != '$' {
            return broken(format!("expected '$', got '{mark}'"));
        }
        let length = length.and_then(|length| usize::try_from(length).ok());
        let Some(length) = length.filter(|length| *length <= MAX_BULK_BYTES) else {
            return broken("invalid bulk length");
        };
        if length > MAX_UNTRUSTED.1 && !trusted {
            return broken("unauthenticated bulk length");
        }
        self.bytes += length + ARGUMENT_BYTES;
        if self.bytes > MAX_COMMAND_BYTES {
            return broken(format!(
                "invalid bulk length: a command has at most {} MiB",
                MAX_COMMAND_BYTES >> 20
            ));
        }
        if let Err(refusal) = commands::check_size(&self.arguments, self.missing, length) {
            self.refuse(refusal);
        }
        Ok(length)
    }
}

/// The first character of a line, and the number after it.
type Header = (char, Option<i64>);

/// Takes a line that ends with `\r\n`.
fn header(input: &mut BytesMut) -> Result<Option<Header>, ProtocolError> {
    match memchr::memchr(b'\r', &input[..input.len().min(MAX_LINE_BYTES)]) {
        Some(end) if input.len() < end + 2 => Ok(None),
        Some(end) => {
            let header = if end == 0 { (' ', None) } else { (input[0].into(), integer(&input[1..end])) };
            input.advance(end + 2);
            Ok(Some(header))
        }
        None if input.len() >= MAX_LINE_BYTES => broken("too big count string"),
        None => Ok(None),
    }
}

/// Takes a command that was typed.
fn typed(input: &mut BytesMut) -> Result<Option<Vec<Vec<u8>>>, ProtocolError> {
    match memchr::memchr(b'\n', &input[..input.len().min(MAX_LINE_BYTES)]) {
        Some(end) => match split(&input.split_to(end + 1)) {
            None => broken("unbalanced quotes in request"),
            arguments => Ok(arguments),
        },
        None if input.len() >= MAX_LINE_BYTES => broken("too big inline request"),
        None => Ok(None),
    }
}

/// Splits a typed line at its spaces, except within quotes. `None`: a quote is missing.
fn split(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut arguments = Vec::new();
    let mut rest = line.trim_ascii();
    while !rest.is_empty() {
        let (argument, after) = word(rest)?;
        arguments.push(argument);
        rest = after.trim_ascii_start();
    }
    Some(arguments)
}

/// The first word of a line, and what follows it.
fn word(mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut word = Vec::new();
    let mut quote = None;
    let digit = |byte: &u8| (byte & 15) + if *byte > b'9' { 9 } else { 0 };
    let is_end = |rest: &[u8]| rest.first().is_none_or(u8::is_ascii_whitespace);
    loop {
        let (byte, length) = match (quote, rest) {
            (None, _) if is_end(rest) => return Some((word, rest)),
            (None, [byte @ (b'"' | b'\''), after @ ..]) => {
                quote = Some(*byte);
                rest = after;
                continue;
            }
            // A closing quote ends the word.
            (Some(open), [byte, rest @ ..]) if open == *byte => return is_end(rest).then_some((word, rest)),
            (Some(b'"'), [b'\\', b'x', high, low, ..]) if rest[2..4].iter().all(u8::is_ascii_hexdigit) => {
                (digit(high) << 4 | digit(low), 4)
            }
            (Some(b'"'), [b'\\', byte, ..]) => {
                (b"nrtba".iter().position(|it| it == byte).map_or(*byte, |at| b"\n\r\t\x08\x07"[at]), 2)
            }
            (Some(b'\''), [b'\\', b'\'', ..]) => (b'\'', 2),
            _ => (*rest.first()?, 1),
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::redis::budget::Budget;

    /// All commands in the input, and the error that ends it.
    fn parse(input: &[u8]) -> (Vec<Vec<Vec<u8>>>, Option<String>) {
        parse_pieces([input], true)
    }

    fn parse_pieces<'a>(
        pieces: impl IntoIterator<Item = &'a [u8]>,
        trusted: bool,
    ) -> (Vec<Vec<Vec<u8>>>, Option<String>) {
        let (mut parser, mut input, mut commands) =
            (Parser::new(Budget::default().share()), BytesMut::new(), Vec::new());
        for piece in pieces {
            input.extend_from_slice(piece);
            loop {
                match parser.next(&mut input, trusted) {
                    Ok(Next::Command(command)) => commands.push(command),
                    Ok(Next::Refused(_)) => commands.push(Vec::new()),
                    Ok(Next::Incomplete | Next::NeedsMemory) => break,
                    Err(error) => return (commands, Some(error.to_string())),
                }
            }
        }
        (commands, None)
    }

    fn words(words: &[&str]) -> Vec<Vec<u8>> {
        words.iter().map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn typed_lines_are_commands_too() {
        let (commands, error) =
            parse(b"PING\r\n\r\n  set k \"a b\\x41\\n\"\n*1\r\n$4\r\nPING\r\nget 'it\\'s'\r\n");
        assert_eq!(error, None);
        assert_eq!(
            commands,
            [words(&["PING"]), words(&["set", "k", "a bA\n"]), words(&["PING"]), words(&["get", "it's"])]
        );
    }

    #[test]
    fn what_is_not_the_protocol_is_refused_in_the_words_of_redis() {
        for (input, expected) in [
            ("*x\r\n", "invalid multibulk length"),
            ("*1048577\r\n", "invalid multibulk length"),
            ("*1\r\nPING\r\n", "expected '$', got 'P'"),
            ("*1\r\n$-1\r\n", "invalid bulk length"),
            ("*1\r\n$99999999999\r\n", "invalid bulk length"),
            ("set \"k\r\n", "unbalanced quotes in request"),
            ("set \"k\"v\r\n", "unbalanced quotes in request"),
        ] {
            let expected = format!("Protocol error: {expected}");
            assert_eq!(parse(input.as_bytes()), (vec![], Some(expected)), "{input}");
        }
        let (_, error) = parse(&vec![b'x'; MAX_LINE_BYTES]);
        assert_eq!(error.unwrap(), "Protocol error: too big inline request");
        // An empty command is none.
        assert_eq!(parse(b"*0\r\n*-1\r\nPING\r\n"), (vec![words(&["PING"])], None));
    }

    #[test]
    fn a_client_without_the_password_can_only_send_short_commands() {
        for (input, expected) in [("*11\r\n", "multibulk"), ("*2\r\n$4\r\nAUTH\r\n$16385\r\n", "bulk")] {
            let (_, error) = parse_pieces([input.as_bytes()], false);
            assert_eq!(error.unwrap(), format!("Protocol error: unauthenticated {expected} length"));
        }
    }

    #[test]
    fn the_arguments_of_a_command_are_limited_together() {
        let half = MAX_COMMAND_BYTES / 2;
        let mut input = format!("*2\r\n${half}\r\n").into_bytes();
        input.resize(input.len() + half, b'x');
        input.extend(format!("\r\n${half}\r\n").into_bytes());
        assert_eq!(
            parse(&input).1.unwrap(),
            "Protocol error: invalid bulk length: a command has at most 64 MiB"
        );
    }

    #[test]
    fn a_value_that_is_too_long_takes_no_memory_and_the_next_command_is_understood() {
        let (mut parser, length) = (Parser::new(Budget::default().share()), 60 << 20);
        let mut input = BytesMut::from(format!("*3\r\n$3\r\nset\r\n$1\r\nk\r\n${length}\r\n").as_bytes());
        for _ in 0..60 {
            input.resize(input.len() + (1 << 20), b'x');
            assert_eq!(parser.next(&mut input, true), Ok(Next::Incomplete));
            assert!(input.is_empty() && parser.arguments.is_empty() && !parser.holds_memory());
        }
        input.extend(b"\r\nping\r\n");
        let refusal = Reply::error("the value is 62914560 bytes long, at most 1048576 are allowed");
        assert_eq!(parser.next(&mut input, true), Ok(Next::Refused(refusal)));
        assert_eq!(parser.next(&mut input, true), Ok(Next::Command(words(&["ping"]))));
    }

    #[test]
    fn too_many_keys_take_no_memory() {
        let mut parser = Parser::new(Budget::default().share());
        let mut input =
            BytesMut::from(&*format!("*200003\r\n$4\r\nmset\r\n{}", "$1\r\nk\r\n".repeat(200_001)));
        assert_eq!(parser.next(&mut input, true), Ok(Next::Incomplete));
        assert!(parser.arguments.is_empty() && !parser.holds_memory());
        input.extend(b"$1\r\nv\r\n");
        assert!(matches!(parser.next(&mut input, true), Ok(Next::Refused(_))));
    }

    proptest! {
        #[test]
        fn commands_are_the_same_in_whatever_pieces_they_arrive(
            commands in vec(vec(vec(any::<u8>(), 0..20), 1..5), 0..5),
            size in 1..30_usize,
        ) {
            let mut sent = Vec::new();
            for command in &commands {
                sent.extend(format!("*{}\r\n", command.len()).into_bytes());
                for argument in command {
                    sent.extend(format!("${}\r\n", argument.len()).into_bytes());
                    sent.extend(argument);
                    sent.extend(b"\r\n");
                }
            }
            prop_assert_eq!(parse_pieces(sent.chunks(size), true), (commands, None));
        }

        #[test]
        fn no_input_makes_the_parser_panic(
            pieces in vec(prop_oneof![
                vec(any::<u8>(), 0..20),
                prop::sample::select(vec!["*2\r\n", "*1\r\n", "$3\r\n", "$0\r\n", "\r\n", "\"", "\\x4", "'", " ", "\n", "*-9"])
                    .prop_map(|piece| piece.as_bytes().to_vec()),
            ], 0..20),
        ) {
            let whole = parse(&pieces.concat());
            prop_assert_eq!(parse_pieces(pieces.iter().map(Vec::as_slice), true), whole);
        }
    }
}
