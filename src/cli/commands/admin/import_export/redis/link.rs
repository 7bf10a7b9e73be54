//! A connection to a Redis, in version 2 of its protocol.
//!
//! A value there may have 512 MiB, and client libraries hold each reply whole. This one drops what is too large to import.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use super::RedisAddress;
use crate::output::render::visible;
use roundtable_ports::tls;

/// Most memory for one reply.
pub(super) const MAX_REPLY_BYTES: usize = 16 << 20;
/// Longest status, error or number.
const MAX_LINE_BYTES: u64 = 4096;
/// Most arrays within each other.
const MAX_NESTING: u8 = 8;
const SHORT_BYTES: usize = 16;
const BUFFER_BYTES: usize = 64 * 1024;

/// What the server answers.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ServerReply {
    Nil,
    /// A string, a status or a number.
    Text(Vec<u8>),
    Array(Vec<Self>),
    Error(String),
    /// It was read and dropped.
    TooLarge,
}

impl ServerReply {
    pub(super) fn text(self) -> io::Result<Vec<u8>> {
        if let Self::Text(text) = self { Ok(text) } else { Err(self.into_error()) }
    }

    pub(super) fn number<T: FromStr>(self) -> io::Result<T> {
        number(&self.text()?)
    }

    pub(super) fn array(self) -> io::Result<Vec<Self>> {
        if let Self::Array(all) = self { Ok(all) } else { Err(self.into_error()) }
    }

    pub(super) fn texts(self) -> io::Result<Vec<Vec<u8>>> {
        self.array()?.into_iter().map(Self::text).collect()
    }

    /// A cursor or an id, and the strings that come with it.
    pub(super) fn headed(self) -> io::Result<(Vec<u8>, Vec<Vec<u8>>)> {
        let [first, rest] = <[Self; 2]>::try_from(self.array()?).map_err(|_| no_redis())?;
        Ok((first.text()?, rest.texts()?))
    }

    fn into_error(self) -> io::Error {
        match self {
            Self::Error(why) if why.starts_with("NOAUTH") => {
                io::Error::other("it needs a password: give --password-file")
            }
            Self::Error(why) => io::Error::other(format!("it answers: {why}")),
            Self::TooLarge => io::Error::other(format!("an answer has more than {MAX_REPLY_BYTES} bytes")),
            _ => no_redis(),
        }
    }
}

/// A socket, with or without TLS.
trait Socket: Read + Write + Send {}

impl<S: Read + Write + Send> Socket for S {}

/// Sends commands in a pipeline, and reads their replies in order.
pub(super) struct RedisLink {
    input: BufReader<Box<dyn Socket>>,
    /// The commands that the next read sends first.
    output: Vec<u8>,
    /// The memory of the replies since the caller has last reset this.
    pub(super) received: usize,
}

impl RedisLink {
    /// With TLS, it trusts the certificates of this file, or else those of the system.
    pub(super) fn connect(
        address: &RedisAddress,
        trusted: Option<&Path>,
        timeout: Duration,
    ) -> io::Result<Self> {
        let mut stream = Err(io::Error::other("the name has no address"));
        for address in (&*address.host, address.port).to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }
        let stream = stream?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let socket: Box<dyn Socket> = if address.has_tls {
            let advice = |error: io::Error| match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::Other => io::Error::other(format!(
                    "no TLS: {error}; check the host's name, and give the certificate to trust with --cacert"
                )),
                _ => error,
            };
            Box::new(tls::connect(stream, &address.host, trusted).map_err(advice)?)
        } else {
            Box::new(stream)
        };
        Ok(Self { input: BufReader::with_capacity(BUFFER_BYTES, socket), output: Vec::new(), received: 0 })
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.output.is_empty() {
            return Ok(());
        }
        let socket = self.input.get_mut();
        socket.write_all(self.output.drain(..).as_slice())?;
        socket.flush()
    }

    pub(super) fn send(&mut self, command: &str, arguments: &[&[u8]]) -> io::Result<()> {
        self.send_length(b'*', arguments.len() + 1)?;
        for word in [command.as_bytes()].iter().chain(arguments) {
            self.send_length(b'$', word.len())?;
            self.output.write_all(word)?;
            self.output.write_all(b"\r\n")?;
        }
        Ok(())
    }

    fn send_length(&mut self, mark: u8, length: usize) -> io::Result<()> {
        // Nearly all are short, and formatting them would take a tenth of this thread's time.
        match u8::try_from(length) {
            Ok(length @ ..10) => self.output.write_all(&[mark, b'0' + length, b'\r', b'\n']),
            Ok(length @ ..100) => {
                self.output.write_all(&[mark, b'0' + length / 10, b'0' + length % 10, b'\r', b'\n'])
            }
            _ => write!(self.output, "{}{length}\r\n", char::from(mark)),
        }
    }

    pub(super) fn receive(&mut self) -> io::Result<ServerReply> {
        self.flush()?;
        let mut bytes = 0;
        let reply = reply(&mut self.input, &mut bytes, MAX_NESTING)?;
        self.received = self.received.saturating_add(bytes);
        Ok(reply)
    }

    /// Reads the beginning of an array of this length. Its elements follow as if they were replies.
    pub(super) fn enter_array(&mut self, length: usize) -> io::Result<()> {
        self.flush()?;
        match line(&mut self.input)? {
            (b'*', count) if number::<usize>(&count)? == length => Ok(()),
            (b'-', why) => Err(ServerReply::Error(visible(&why)).into_error()),
            _ => Err(no_redis()),
        }
    }

    /// Sends commands that the server runs at one moment.
    pub(super) fn send_together(&mut self, send: impl FnOnce(&mut Self) -> io::Result<()>) -> io::Result<()> {
        self.send("MULTI", &[])?;
        send(self)?;
        self.send("EXEC", &[])
    }

    /// Reads the beginning of the response to so many commands that were sent together. Their replies follow.
    pub(super) fn enter_transaction(&mut self, commands: usize) -> io::Result<()> {
        (0..=commands).try_for_each(|_| self.receive()?.text().map(drop))?;
        self.enter_array(commands)
    }

    pub(super) fn ask(&mut self, command: &str, arguments: &[&[u8]]) -> io::Result<ServerReply> {
        self.send(command, arguments)?;
        self.receive()
    }
}

/// Reads a reply, and adds its memory to `bytes`.
fn reply(input: &mut impl BufRead, bytes: &mut usize, nesting: u8) -> io::Result<ServerReply> {
    let (mark, mut text) = line(input)?;
    *bytes = bytes.saturating_add(size_of::<ServerReply>() + text.len());
    let reply = match mark {
        b'+' | b':' => ServerReply::Text(text),
        b'-' => ServerReply::Error(visible(&text)),
        b'$' | b'*' if text == b"-1" => ServerReply::Nil,
        b'$' => {
            let length: usize = number(&text)?;
            *bytes = bytes.saturating_add(length);
            if *bytes > MAX_REPLY_BYTES {
                io::copy(&mut input.by_ref().take(length as u64), &mut io::sink())?;
            } else {
                text.resize(length, 0);
                input.read_exact(&mut text)?;
            }
            input.read_exact(&mut [0; 2])?;
            ServerReply::Text(text)
        }
        b'*' if nesting > 0 => {
            let mut all = Vec::new();
            for _ in 0..number::<u64>(&text)? {
                all.extend(Some(reply(input, bytes, nesting - 1)?).filter(|it| *it != ServerReply::TooLarge));
            }
            ServerReply::Array(all)
        }
        _ => return Err(no_redis()),
    };
    Ok(if *bytes > MAX_REPLY_BYTES { ServerReply::TooLarge } else { reply })
}

/// The first byte of a line, and the rest without its end.
fn line(input: &mut impl BufRead) -> io::Result<(u8, Vec<u8>)> {
    // Most lines are short, and have arrived. The capacity is for the string that may follow.
    let mut mark = [0];
    let mut rest = Vec::with_capacity(SHORT_BYTES);
    let arrived = match input.fill_buf() {
        Err(error) if error.kind() == io::ErrorKind::Interrupted => &[][..],
        other => other?,
    };
    if let [mark, buffered @ ..] = arrived
        && let Some(end) = buffered.windows(2).take(SHORT_BYTES).position(|pair| pair == b"\r\n")
    {
        let mark = *mark;
        rest.extend_from_slice(&buffered[..end]);
        input.consume(end + 3);
        return Ok((mark, rest));
    }
    input.read_exact(&mut mark)?;
    input.take(MAX_LINE_BYTES).read_until(b'\n', &mut rest)?;
    rest.truncate(rest.strip_suffix(b"\r\n").ok_or_else(no_redis)?.len());
    Ok((mark[0], rest))
}

fn number<T: FromStr>(text: &[u8]) -> io::Result<T> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(no_redis)
}

pub(super) fn no_redis() -> io::Error {
    io::Error::other("it doesn't answer as a Redis does")
}

#[cfg(test)]
#[test]
fn a_reply_that_is_too_large_is_dropped_and_nonsense_is_refused() {
    let read = |input: &mut &[u8]| reply(input, &mut 0, MAX_NESTING);
    let large =
        format!("*2\r\n${MAX_REPLY_BYTES}\r\n{}\r\n$1\r\na\r\n$2\r\n\r\n\r\n", "x".repeat(MAX_REPLY_BYTES));
    let input = &mut large.as_bytes();
    assert_eq!(read(input).unwrap(), ServerReply::TooLarge);
    assert_eq!(read(input).unwrap().text().unwrap(), b"\r\n");
    for nonsense in
        ["HTTP/1.1 400\r\n", "$999999999999\r\nx", "*999999999999\r\n", "$-2\r\n", &"*1\r\n".repeat(100_000)]
    {
        assert!(read(&mut nonsense.as_bytes()).is_err());
    }
}
