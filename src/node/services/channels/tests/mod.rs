//! Mailboxes alone; `redis::tests::channels` has whole conversations.

mod runtimes;
mod subscriptions;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::*;
use roundtable_client::channels::MAX_MESSAGE_BYTES;
use roundtable_client::channels::rules::MAILBOX_TTL;
use roundtable_wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, MailboxFetch, Refusal, Response, Topic, TopicKind,
};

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

/// Fetches the channel `news`, and confirms the last response. Returns the messages, and how many were lost.
async fn receive(
    mailboxes: &Mailboxes,
    mailbox: u128,
    number: u64,
    timeout_ms: u32,
) -> (Vec<ChannelMessage>, u64) {
    let topics = vec![(Topic { kind: TopicKind::Channel, name: "news".into() }, 1)];
    let fetch = MailboxFetch { mailbox, number, received: number - 1, topics, revision: 1, timeout_ms };
    match mailboxes.ask(ChannelRequest::Fetch(Box::new(fetch))).await {
        Response::Channels(ChannelResponse::Fetched { messages, lost }) => (
            messages.into_iter().map(|(_, message)| message).collect(),
            lost.iter().map(|(_, count)| count).sum(),
        ),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn each_mailbox_gets_each_message_once_and_at_once() {
    let mailboxes = Mailboxes::default();
    publish(&mailboxes, b"to nobody").await;
    assert_eq!(receive(&mailboxes, 1, 1, 0).await, (vec![], 0));
    assert_eq!(receive(&mailboxes, 2, 1, 0).await, (vec![], 0));
    publish(&mailboxes, b"a").await;
    publish(&mailboxes, b"b").await;
    assert_eq!(receive(&mailboxes, 1, 2, 0).await.0, [message(b"a"), message(b"b")]);
    let begin = Instant::now();
    let late = async {
        sleep(Duration::from_secs(1)).await;
        publish(&mailboxes, b"c").await;
    };
    let ((received, _), ()) = tokio::join!(receive(&mailboxes, 1, 3, 20_000), late);
    assert_eq!((received, begin.elapsed()), (vec![message(b"c")], Duration::from_secs(1)));
    assert_eq!(receive(&mailboxes, 2, 2, 0).await.0.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_sender_is_gone_takes_no_message() {
    let mailboxes = Arc::new(Mailboxes::default());
    let lost = receive(&mailboxes, 1, 1, 20_000);
    let later = async {
        sleep(Duration::from_secs(1)).await;
        let (received, ()) = tokio::join!(receive(&mailboxes, 1, 2, 20_000), async {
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
    receive(&mailboxes, 1, 1, 0).await;
    let long = vec![0; MAX_MESSAGE_BYTES - 4];
    for _ in 0..20 {
        publish(&mailboxes, &long).await;
    }
    let (mut received, mut lost) = (0, 0);
    for number in 2..100 {
        let (messages, more) = receive(&mailboxes, 1, number, 0).await;
        if messages.is_empty() {
            break;
        }
        received += messages.len() as u64;
        lost += more;
    }
    assert_eq!((received, lost), (15, 5));
    publish(&mailboxes, b"a").await;
    sleep(MAILBOX_TTL + Duration::from_secs(1)).await;
    publish(&mailboxes, b"b").await;
    assert_eq!(fetch(&mailboxes, 1, (100, 99), []).await, ChannelResponse::NoMailbox);
    let answer = mailboxes.ask(ChannelRequest::Publish(message(&vec![0; MAX_MESSAGE_BYTES]))).await;
    assert_eq!(answer, Response::Channels(ChannelResponse::TooLong));
}

/// Sends a request with this number, which confirms the answer to `received`.
async fn fetch(
    mailboxes: &Mailboxes,
    mailbox: u128,
    (number, received): (u64, u64),
    channels: impl IntoIterator<Item = String>,
) -> ChannelResponse {
    let topic = |name: String| (Topic { kind: TopicKind::Channel, name: name.into() }, 1);
    let topics = channels.into_iter().map(topic).collect();
    let fetch = MailboxFetch { mailbox, number, received, topics, revision: 1, timeout_ms: 0 };
    match mailboxes.ask(ChannelRequest::Fetch(Box::new(fetch))).await {
        Response::Channels(response) => response,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_repeated_until_it_is_confirmed_and_a_late_request_takes_nothing() {
    let mailboxes = Mailboxes::default();
    let fetched = |texts: &[&[u8]]| ChannelResponse::Fetched {
        messages: texts.iter().map(|text| (1, message(text))).collect(),
        lost: Vec::new(),
    };
    assert_eq!(fetch(&mailboxes, 1, (1, 0), ["news".to_owned()]).await, fetched(&[]));
    publish(&mailboxes, b"a").await;
    assert_eq!(fetch(&mailboxes, 1, (2, 1), []).await, fetched(&[b"a"]));
    publish(&mailboxes, b"b").await;
    assert_eq!(fetch(&mailboxes, 1, (4, 1), []).await, fetched(&[b"a", b"b"]));
    assert_eq!(fetch(&mailboxes, 1, (3, 1), []).await, fetched(&[]));
    assert_eq!(fetch(&mailboxes, 1, (5, 4), []).await, fetched(&[]));
    // The history has the messages for a while longer.
    for number in 6..8 {
        sleep(MAILBOX_TTL / 2).await;
        fetch(&mailboxes, 1, (number, number - 1), []).await;
    }
    assert_eq!(mailboxes.size(), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn all_mailboxes_together_have_a_bound_and_count_what_they_lose() {
    let (mailboxes, long) = (Mailboxes::default(), Bytes::from(vec![0; 1_000_000]));
    for mailbox in 0..10 {
        fetch(&mailboxes, mailbox, (1, 0), [mailbox.to_string()]).await;
    }
    for number in 0..100 {
        let channel = (number % 10).to_string().into();
        mailboxes
            .ask(ChannelRequest::Publish(ChannelMessage { channel, message: long.clone(), sharded: false }))
            .await;
        assert!(mailboxes.size().1 <= 64 << 20);
    }
    for mailbox in 0..10 {
        let mut all = 0;
        for number in 2..12 {
            let ChannelResponse::Fetched { messages, lost } =
                fetch(&mailboxes, mailbox, (number, number - 1), []).await
            else {
                panic!("the mailbox is gone")
            };
            all += messages.len() as u64 + lost.iter().map(|(_, count)| count).sum::<u64>();
        }
        assert_eq!(all, 10);
    }
}
