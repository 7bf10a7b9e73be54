//! Mistakes of users and attacks of strangers: each is reported, and the node continues to serve.

mod raw;
mod siege;

use std::collections::VecDeque;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::fixtures::lab::{LIMIT, Lab, Said, say, within};

/// Silent connections that a flood keeps open.
const FLOOD: usize = 1000;
/// Pause between two connections of a flood.
const FLOOD_PAUSE: Duration = Duration::from_millis(1);
/// Longest wait on a stranger's connection.
const STALL_TIMEOUT: Duration = LIMIT;

fn serving() -> (Lab, u16) {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    lab.put(0, "key", "value");
    let line = lab.says(0, " listens on ");
    let port = line.rsplit(':').next().and_then(|port| port.trim().parse().ok()).expect("a port");
    (lab, port)
}

/// Checks that a command ended with this code and message, and that the node serves as before.
fn refused(lab: &Lab, said: &Said, code: i32, hint: &str) {
    assert_eq!(said.code, Some(code), "{said:?}");
    assert!(said.err.contains(hint), "no {hint:?} in {said:?}");
    assert!(!said.err.contains("panicked"), "{said:?}");
    assert_eq!(lab.get(0, "key"), "value");
}

#[test]
fn oversized_input_is_refused_and_changes_nothing() {
    let (lab, _) = serving();
    refused(&lab, &lab.cli(0, &["put", &"k".repeat(4097), "v"]), 2, "4096 bytes");
    refused(&lab, &lab.cli(0, &["put", "", "v"]), 2, "at least 1 byte");
    let mut put = lab.roundtable(0);
    put.args(["put", "key", "-"]).stdin(std::process::Stdio::piped()).stderr(std::process::Stdio::piped());
    let mut put = put.spawn().expect("the binary runs");
    // The command stops reading when it has read enough.
    drop(put.stdin.take().expect("piped").write_all(&vec![b'v'; (1 << 20) + 1]));
    let output = put.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(1));
    let err = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(err.contains("larger than 1048576 bytes"), "{err}");
    assert_eq!(lab.get(0, "key"), "value");
}

#[test]
#[ignore = "slow"]
fn wrong_addresses_tickets_secrets_and_flags_are_reported() {
    let (lab, port) = serving();
    let nobody = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port");
    let nobody = nobody.to_string();
    let said = lab.cli(0, &["get", "key", "--server", &nobody, "--timeout", "2s"]);
    refused(&lab, &said, 6, "No request was sent");
    refused(&lab, &lab.cli(0, &["get", "key", "--server", "rt1nonsense"]), 2, "bad ticket");
    refused(&lab, &lab.cli(0, &["up", "--join", "rt1nonsense"]), 2, "bad ticket");
    refused(&lab, &lab.cli(0, &["get", "key", "--server", "not an address"]), 2, "address");
    refused(&lab, &lab.cli(0, &["up", "--lan", "--listen", "/ip4/127.0.0.1/tcp/1"]), 2, "Give one of them");
    refused(&lab, &lab.cli(0, &["up", "--open"]), 2, "--open needs --lan");
    refused(&lab, &lab.cli(0, &["up", "--partitions", "0"]), 2, "0");
    refused(&lab, &lab.cli(0, &["up", "--partitions", "100000"]), 2, "100000");
    refused(&lab, &lab.cli(0, &["fly"]), 2, "fly");
    refused(&lab, &lab.cli(0, &["get", "key", "--secret-file", "/nowhere"]), 2, "secret");
    refused(&lab, &lab.cli(0, &["get", "key", "--swarm", "another"]), 6, "another");

    let theirs = lab.file("theirs");
    std::fs::write(&theirs, roundtable::Secret::random().to_text()).expect("a file");
    let theirs = theirs.to_str().expect("a name");
    let ours = format!("127.0.0.1:{port}");
    let said = lab.cli(0, &["get", "key", "--server", &ours, "--secret-file", theirs, "--timeout", "2s"]);
    refused(&lab, &said, 6, "secret");
}

#[test]
fn a_port_in_use_is_reported() {
    let (lab, port) = serving();
    let said = lab.cli(0, &["up", "--in-memory", "--port", &port.to_string()]);
    refused(&lab, &said, 1, &port.to_string());
}

#[test]
#[ignore = "slow"]
fn a_flood_of_silent_strangers_keeps_neither_members_nor_clients_out() {
    let (mut lab, port) = serving();
    let ends = AtomicBool::new(false);
    let opened = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let flood = scope.spawn(|| {
            // Far more than a node keeps, and always new ones.
            let mut silent = VecDeque::new();
            while !ends.load(Ordering::Relaxed) {
                silent.extend(TcpStream::connect(("127.0.0.1", port)).ok());
                opened.fetch_add(1, Ordering::Relaxed);
                if silent.len() > FLOOD {
                    silent.pop_front();
                }
                std::thread::sleep(FLOOD_PAUSE);
            }
        });
        let served = std::panic::catch_unwind(AssertUnwindSafe(|| {
            // On a fast machine, more rounds fit into the flood.
            for round in (0..).take_while(|round| *round < 3 || opened.load(Ordering::Relaxed) <= FLOOD) {
                lab.up(1, &[]);
                lab.agreed(LIMIT);
                // A busy machine may lose a link in the flood; it comes back.
                let round = round.to_string();
                within(LIMIT, "a write", || {
                    (lab.cli(0, &["put", "key", &round]).code == Some(0)).then_some(())
                });
                within(LIMIT, "a read", || (lab.cli(0, &["get", "key"]).out.trim() == round).then_some(()));
                lab.terminate(1);
            }
        }));
        ends.store(true, Ordering::Relaxed);
        flood.join().expect("the flood ends");
        served.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    say(&format!("{} silent connections kept nobody out", opened.into_inner()));
}

#[test]
fn garbage_and_silence_at_the_port_do_no_harm() {
    let (mut lab, port) = serving();
    let connect = || TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let before = lab.node(0).resident_kib();
    let mut longest = vec![0xff_u8; 4];
    longest.extend(vec![0; 1 << 20]);
    let huge_line = [b"\xff\xff\xff\xff\x0f".as_slice(), &vec![b'/'; 1 << 16]].concat();
    let half = b"\x13/multistream/1.0.0\n\x07/noise\n\xff\xffgarbage".to_vec();
    let http = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec();
    for bytes in [longest, huge_line, half, http, vec![0; 1 << 16]] {
        let mut stream = connect();
        stream.set_read_timeout(Some(STALL_TIMEOUT)).expect("a limit");
        // The node may close the connection early.
        drop(stream.write_all(&bytes));
        drop(stream.shutdown(std::net::Shutdown::Write));
        let ended = stream.read_to_end(&mut Vec::new());
        let timed_out = ended.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
        assert!(!timed_out, "a stranger's connection is still open");
        assert_eq!(lab.get(0, "key"), "value");
    }
    // Silent strangers that stay connected: more than may be pending.
    let silent: Vec<TcpStream> = (0..300).map(|_| connect()).collect();
    assert_eq!(lab.get(0, "key"), "value", "strangers that say nothing keep nobody out");
    drop(silent);
    let grown = lab.node(0).resident_kib().saturating_sub(before);
    assert!(grown < 32 * 1024, "{grown} KiB more after the garbage");
    assert!(!lab.node(0).output().contains("panicked"));
}
