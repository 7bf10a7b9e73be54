//! Mailboxes alone; `redis::channel_tests` has whole conversations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::*;

fn message(text: &[u8]) -> ChannelMessage {
    ChannelMessage {
        channel: Bytes::from_static(b"news"),
        message: Bytes::copy_from_slice(text),
        sharded: false,
    }
}

async fn publish(mailboxes: &Mailboxes, text: &[u8]) {
    let answer = mailboxes.ask(ChannelRequest::Publish(message(text))).await;
    assert_eq!(answer, Response::Channels(ChannelResponse::Published));
}

async fn receive(mailboxes: &Mailboxes, mailbox: u128, timeout_ms: u32) -> (Vec<ChannelMessage>, u64) {
    match mailboxes.ask(ChannelRequest::Receive { mailbox, timeout_ms }).await {
        Response::Channels(ChannelResponse::Received { messages, lost }) => (messages, lost),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn each_mailbox_gets_each_message_once_and_at_once() {
    let mailboxes = Mailboxes::default();
    publish(&mailboxes, b"to nobody").await;
    assert_eq!(receive(&mailboxes, 1, 0).await, (vec![], 0));
    assert_eq!(receive(&mailboxes, 2, 0).await, (vec![], 0));
    publish(&mailboxes, b"a").await;
    publish(&mailboxes, b"b").await;
    assert_eq!(receive(&mailboxes, 1, 0).await.0, [message(b"a"), message(b"b")]);
    let begin = Instant::now();
    let late = async {
        sleep(Duration::from_secs(1)).await;
        publish(&mailboxes, b"c").await;
    };
    let (received, ()) = tokio::join!(
        async {
            // It may first be told that there is nothing.
            loop {
                let (messages, _) = receive(&mailboxes, 1, 20_000).await;
                if !messages.is_empty() {
                    return messages;
                }
            }
        },
        late
    );
    assert_eq!((received, begin.elapsed()), (vec![message(b"c")], Duration::from_secs(1)));
    assert_eq!(receive(&mailboxes, 2, 0).await.0.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_sender_is_gone_takes_no_message() {
    let mailboxes = Arc::new(Mailboxes::default());
    let lost = receive(&mailboxes, 1, 20_000);
    let later = async {
        sleep(Duration::from_secs(1)).await;
        let (received, ()) = tokio::join!(receive(&mailboxes, 1, 20_000), async {
            sleep(Duration::from_secs(1)).await;
            publish(&mailboxes, b"a").await;
        });
        received
    };
    assert_eq!(tokio::join!(lost, later), ((vec![], 0), (vec![message(b"a")], 0)));
}

#[tokio::test(start_paused = true)]
async fn a_full_mailbox_loses_its_oldest_messages_and_a_forgotten_one_all() {
    let mailboxes = Mailboxes::default();
    receive(&mailboxes, 1, 0).await;
    let long = vec![0; MAX_MESSAGE_BYTES - 4];
    for _ in 0..20 {
        publish(&mailboxes, &long).await;
    }
    let (mut received, mut lost) = (0, 0);
    loop {
        let (messages, more) = receive(&mailboxes, 1, 0).await;
        if messages.is_empty() {
            break;
        }
        received += messages.len() as u64;
        lost += more;
    }
    assert_eq!((received, lost), (15, 5));
    publish(&mailboxes, b"a").await;
    sleep(Duration::from_secs(11)).await;
    publish(&mailboxes, b"b").await;
    assert_eq!(receive(&mailboxes, 1, 0).await, (vec![], 0));
    let answer = mailboxes.ask(ChannelRequest::Publish(message(&vec![0; MAX_MESSAGE_BYTES]))).await;
    assert_eq!(answer, Response::Channels(ChannelResponse::TooLong));
}
