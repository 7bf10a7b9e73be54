//! Closes a connection in stages if its client may still be sending (RFC 9112, section 9.6).
//!
//! A socket that is closed with unread input is reset, and the client may then lose the response. Many clients don't read
//! before they have sent their whole body, so they would see a broken connection instead of the refusal of their upload.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

/// How long the rest of a refused body is read.
const LIMIT: Duration = Duration::from_secs(30);
/// A client that pauses for this long has had time to read the response.
const PAUSE_LIMIT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 16 * 1024;

/// Discards the input of a connection whose output is shut down, until the client closes it too.
pub(super) async fn drain(mut stream: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; BUFFER_BYTES];
    let reading = async { while let Ok(Ok(1..)) = timeout(PAUSE_LIMIT, stream.read(&mut buffer)).await {} };
    drop(timeout(LIMIT, reading).await);
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_client_keeps_its_connection_only_while_it_sends_and_not_for_ever() {
    use tokio::io::AsyncWriteExt as _;
    use tokio::time::{Instant, sleep};

    for (pause, expected) in [(Duration::from_secs(4), LIMIT), (Duration::from_secs(6), PAUSE_LIMIT)] {
        let ((mut client, server), began) = (tokio::io::duplex(1), Instant::now());
        let sending = async move {
            while client.write_u8(0).await.is_ok() {
                sleep(pause).await;
            }
        };
        let draining = async {
            drain(server).await;
            began.elapsed()
        };
        assert_eq!(tokio::join!(biased; sending, draining).1, expected);
    }
}
