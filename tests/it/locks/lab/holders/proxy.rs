//! A bad proxy in front of the ports of all nodes. It delays some requests beyond their client's patience, and never tells a
//! node that a client has given up.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::mpsc;
use std::time::Duration;

use super::{LEASE, NODES};
use crate::fixtures::lab::LIMIT;
use crate::fixtures::lab::network::address;

/// Sends a request to any node, and returns all that it answers. `None`: no answer came in time.
pub(super) fn send(port: u16, request: String) -> Option<String> {
    let (delay, patience) = match rand::random_range(0..10) {
        0 => (LEASE.mul_f64(rand::random()), Duration::ZERO),
        // The client's retry runs beside this request.
        1 | 2 => (Duration::ZERO, Duration::ZERO),
        _ => (Duration::ZERO, LEASE),
    };
    let (answer, answered) = mpsc::channel();
    std::thread::spawn(move || {
        std::thread::sleep(delay);
        drop(answer.send(deliver(port, &request)));
    });
    answered.recv_timeout(patience).ok()?.ok()
}

fn deliver(port: u16, request: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect((address(rand::random_range(0..NODES)), port))?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(request.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map(|_| answer)
}
