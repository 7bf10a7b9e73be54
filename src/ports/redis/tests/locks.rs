//! Locks and protected writes over a network in memory.

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{converse, session};
use crate::redis::connection;
use roundtable_client::Client;
use roundtable_client::internal::testing::{MS, Net};

/// A connection that stays open, with the task that serves it.
fn connect(client: &Client) -> (DuplexStream, impl Future<Output = std::io::Result<()>>) {
    let (ours, theirs) = duplex(1 << 16);
    (ours, connection::serve(theirs, session(None), client.clone(), CancellationToken::new()))
}

/// Sends lines and reads as many lines of answers.
async fn ask(stream: &mut DuplexStream, lines: &[&str]) -> String {
    for line in lines {
        stream.write_all(format!("{line}\n").as_bytes()).await.unwrap();
    }
    answer(stream, lines.len()).await
}

/// Reads this many lines.
pub(super) async fn answer(stream: &mut DuplexStream, lines: usize) -> String {
    let (mut said, mut read) = (Vec::new(), 0);
    while read < lines {
        said.push(stream.read_u8().await.expect("closed too early"));
        read += usize::from(said.ends_with(b"\n"));
    }
    String::from_utf8(said).unwrap().replace("\r\n", "|")
}

fn token(said: &str) -> u64 {
    said.trim_start_matches(':').trim_end_matches('|').parse().expect(said)
}

#[tokio::test(start_paused = true)]
async fn a_lock_has_one_owner_and_a_token_that_protects_writes() {
    let client = Net::new().client();
    let (mut stream, served) = connect(&client);
    let talk = async {
        let first = token(&ask(&mut stream, &["rt.lock job me px 1000"]).await);
        assert_eq!(ask(&mut stream, &["rt.lock job you"]).await, "$-1|");
        sleep(600 * MS).await;
        // The same owner renews it.
        assert_eq!(token(&ask(&mut stream, &["rt.lock job me px 1000"]).await), first);
        sleep(600 * MS).await;
        assert_eq!(ask(&mut stream, &["rt.lock job you"]).await, "$-1|");
        assert_eq!(
            ask(&mut stream, &["rt.unlock job you", "rt.unlock job me", "rt.unlock job me"]).await,
            ":0|:1|:0|"
        );
        let second = token(&ask(&mut stream, &["rt.lock job you ex 10"]).await);
        assert!(second > first);
        let set = |token| format!("rt.set k v token {token} ex 100");
        assert_eq!(ask(&mut stream, &[&set(second), "ttl k"]).await, "+OK|:100|");
        let said = ask(&mut stream, &[&set(first)]).await;
        assert!(said.starts_with("-FENCED ") && said.ends_with("nothing was changed|"), "{said}");
        // Within a transaction, nothing else happens either.
        let said = ask(&mut stream, &["multi", "set other v", &set(first), "exec", "exists other"]).await;
        assert!(said.contains("+QUEUED|-FENCED ") && said.ends_with("|:0|"), "{said}");
        drop(stream);
    };
    let (_, ()) = tokio::join!(served, talk);
}

#[tokio::test(start_paused = true)]
async fn waiting_clients_get_a_lock_in_their_order() {
    let client = Net::new().client();
    let ((mut one, serve_one), (mut two, serve_two), (mut three, serve_three)) =
        (connect(&client), connect(&client), connect(&client));
    let begin = Instant::now();
    let talk = async {
        let first = token(&ask(&mut one, &["rt.lock job one"]).await);
        let (second, third, ()) = tokio::join!(
            // What was sent before is answered at once, what follows waits.
            async {
                two.write_all(b"set k v\nrt.lock job two wait 5000\nrt.unlock job two\n").await.unwrap();
                assert_eq!(answer(&mut two, 1).await, "+OK|");
                assert!(begin.elapsed() < 100 * MS);
                let said = answer(&mut two, 2).await;
                assert!(begin.elapsed() >= 1000 * MS && said.ends_with("|:1|"), "{said}");
                token(said.trim_end_matches("|:1|"))
            },
            async {
                sleep(50 * MS).await;
                token(&ask(&mut three, &["rt.lock job three wait 5000"]).await)
            },
            async {
                sleep(1000 * MS).await;
                assert_eq!(ask(&mut one, &["rt.unlock job one"]).await, ":1|");
            },
        );
        assert!(first < second && second < third);
        // The time to wait is over.
        let begin = Instant::now();
        assert_eq!(ask(&mut one, &["rt.lock job one wait 300"]).await, "$-1|");
        assert!((300 * MS..400 * MS).contains(&begin.elapsed()), "{:?}", begin.elapsed());
        drop((one, two, three));
    };
    let _ = tokio::join!(serve_one, serve_two, serve_three, talk);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_left_keeps_its_position_only_for_a_while() {
    let client = Net::new().client();
    let ((mut one, serve_one), (mut two, serve_two)) = (connect(&client), connect(&client));
    let talk = async {
        ask(&mut one, &["rt.lock job one px 500"]).await;
        two.write_all(b"rt.lock job two px 600000 wait 60000\n").await.unwrap();
        sleep(100 * MS).await;
        drop(two);
        let begin = Instant::now();
        token(&ask(&mut one, &["rt.lock job three wait 60000"]).await);
        assert!((4800 * MS..5100 * MS).contains(&begin.elapsed()), "{:?}", begin.elapsed());
        drop(one);
    };
    let (_, left, ()) = tokio::join!(serve_one, serve_two, talk);
    assert_eq!(left.unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_wait_takes_nothing_from_its_retry() {
    for released_ms in 290..320 {
        let client = Net::new().client();
        let ((mut first, serve_first), (mut retry, serve_retry), (mut other, serve_other)) =
            (connect(&client), connect(&client), connect(&client));
        let talk = async {
            token(&ask(&mut other, &["rt.lock job holder"]).await);
            let (_, said, _) = tokio::join!(
                ask(&mut first, &["rt.lock job me wait 300"]),
                ask(&mut retry, &["rt.lock job me wait 5000"]),
                async {
                    sleep(released_ms * MS).await;
                    ask(&mut other, &["rt.unlock job holder"]).await
                },
            );
            token(&said);
            assert_eq!(ask(&mut other, &["rt.lock job other"]).await, "$-1|", "after {released_ms} ms");
            drop((first, retry, other));
        };
        let _ = tokio::join!(serve_first, serve_retry, serve_other, talk);
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_neither_shortens_a_lease_nor_takes_a_lost_lock() {
    let client = Net::new().client();
    let (mut stream, served) = connect(&client);
    let talk = async {
        let granted = ask(&mut stream, &["rt.lock job me ex 60"]).await;
        for renewal in ["rt.renew job me", "rt.lock job me px 100", "rt.renew job me", "rt.renew job me"] {
            sleep(59_000 * MS).await;
            assert_eq!(ask(&mut stream, &[renewal]).await, granted);
        }
        sleep(59_000 * MS).await;
        // A waiter that has given up doesn't get the lock either.
        assert_eq!(ask(&mut stream, &["rt.lock job you ex 60 wait 500"]).await, "$-1|");
        sleep(1000 * MS).await;
        assert_eq!(ask(&mut stream, &["rt.renew job me"]).await, "$-1|");
        assert_eq!(client.lock_state("job").await, Ok(None));
        drop(stream);
    };
    let (_, ()) = tokio::join!(served, talk);
}

#[tokio::test]
async fn writes_under_a_lock_end_with_it() {
    let client = Net::new().client().with_deadline(60_000 * MS);
    let (mut stream, served) = connect(&client);
    let talk = async {
        let token = token(&ask(&mut stream, &["rt.lock job me ex 600"]).await);
        let (set, holding) =
            (format!("rt.set k 1 token {token} holding job"), format!("rt.holding job {token}"));
        assert_eq!(
            ask(&mut stream, &[&set, "multi", &holding, "incr k", "exec"]).await,
            "+OK|+OK|+QUEUED|+QUEUED|*2|"
        );
        assert_eq!(answer(&mut stream, 2).await, "+OK|:2|");
        let said = ask(&mut stream, &["multi", &holding, "rt.holding other 1", "incr k", "exec"]).await;
        assert!(said.contains("one lock and token only"), "{said}");
        assert_eq!(ask(&mut stream, &["rt.unlock job me"]).await, ":1|");
        let script = format!("eval \"redis.call('rt.holding', 'job', {token}) redis.call('incr', 'k')\" 0");
        let late: [&[&str]; 4] = [
            &[&set],
            &["multi", &holding, "incr k", "exec"],
            &["multi", "rt.holding job None", "incr k", "exec"],
            &[if cfg!(feature = "lua") { &script } else { &set }],
        ];
        for lines in late {
            let said = ask(&mut stream, lines).await;
            assert!(said.contains("-FENCED ") && said.ends_with("nothing was changed|"), "{said}");
        }
        // Its neighbours in a pipeline don't depend on the lock.
        let said = ask(&mut stream, &["incr k", "incr k", &set, "incr k", "incr k"]).await;
        assert!(said.starts_with(":3|:4|-FENCED ") && said.ends_with("|:5|:6|"), "{said}");
        drop(stream);
    };
    let (_, ()) = tokio::join!(served, talk);
}

#[tokio::test(start_paused = true)]
async fn mistakes_are_named() {
    converse(
        &Net::new().client(),
        &[
            ("rt.lock job", "-ERR wrong number of arguments for 'rt.lock' command"),
            ("rt.lock job \"\"", "-ERR the owner is empty"),
            ("rt.lock job me wait", "-ERR syntax error"),
            ("rt.lock job me wait -1", "-ERR value is not an integer or out of range"),
            ("rt.lock job me exat 5", "-ERR syntax error"),
            ("rt.lock job me px 1", "-ERR a lease is between 100 ms and 60 minutes long"),
            ("rt.lock job me wait 3600001", "-ERR a client can wait 3600000 ms for a lock"),
            (
                "rt.holding job 5",
                "-ERR RT.HOLDING protects a transaction: send it after MULTI, or from a script",
            ),
            ("rt.set k v holding job", "-ERR syntax error"),
            ("rt.set k v nx 5", "-ERR syntax error"),
            ("rt.set k v ex 5", "-ERR syntax error"),
            ("rt.set k v token 5 token 6", "-ERR syntax error"),
        ],
    )
    .await;
}
