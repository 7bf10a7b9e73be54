//! Answers 503 on a connection whose address has its share.
//!
//! A client may take an answer before its request for an error, and may miss one if the connection is reset. So the answer
//! follows the first bytes, and the rest is read. It is the same for every request, so none is parsed.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::response::RETRY_AFTER_SECONDS;

/// Longest wait for the request, and again for its end.
const WAIT: Duration = Duration::from_secs(5);
const BODY: &str = "{\"error\":\"this address has too many connections in use: send fewer requests at a time\",\
                    \"written\":false}\n";

/// Once `hurry` is cancelled, it answers at once.
pub(super) async fn refuse(mut stream: impl AsyncRead + AsyncWrite + Unpin, hurry: &CancellationToken) {
    let answer = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nRetry-After: {RETRY_AFTER_SECONDS}\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{BODY}",
        BODY.len()
    );
    // Whether the client has sent anything, or is gone, the answer is the same.
    drop(hurry.run_until_cancelled(timeout(WAIT, stream.read_u8())).await);
    let answered = async {
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    tokio::select! {
        biased;
        _ = timeout(WAIT, answered) => {}
        () = hurry.cancelled() => {}
    }
}
