//! Subscriptions of clients, over links that a test can break.

use std::sync::Mutex;

use futures::{FutureExt as _, StreamExt as _};

use super::*;
use crate::services::testing::net_with_mailboxes;
use roundtable_client::KeyErrorKind::Missed;
use roundtable_client::channels::rules::MAX_MAILBOXES;
use roundtable_client::internal::testing::{MS, Net, client_over, node};
use roundtable_client::{Client, Error, KeyError, KeyErrorKind, Subscription};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, try_join_all};
use roundtable_wire::{NodeResponse, Request, RpcError};

const SECOND: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_secs(8);

/// What happens to the requests of listeners. Publishers always get through, to the first member.
#[derive(Clone, Copy, Default, PartialEq)]
enum Links {
    #[default]
    Sound,
    LoseAnswers,
    Cut,
    /// The first member is cut off, and missing from the views.
    WithoutFirst,
    /// The same, but its system has closed the connections.
    FirstKilled,
    /// The listeners read each answer after a [`PAUSE`].
    Paused,
    /// A relay has no room for them.
    Overloaded,
}

#[derive(Clone)]
struct Swarm {
    net: Net,
    members: Arc<[Mailboxes; 3]>,
    links: Arc<Mutex<Links>>,
}

impl Swarm {
    fn new() -> Self {
        Self { net: Net::new(), members: Arc::default(), links: Arc::default() }
    }

    fn client(&self) -> Client {
        client_over(self.clone(), rand::random(), Arc::default())
    }

    fn set(&self, links: Links) {
        *lock(&self.links) = links;
    }

    fn mailboxes(&self) -> [usize; 3] {
        self.members.each_ref().map(|member| member.size().0)
    }
}

impl Rpc for Swarm {
    async fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        let Request::Channels(request) = request else {
            let mut response = self.net.call(to, request, timeout).await?;
            if let (
                Links::WithoutFirst | Links::FirstKilled,
                Response::Node(NodeResponse::Routes((view, _))),
            ) = (*lock(&self.links), &mut response)
            {
                view.members.remove(0);
            }
            return Ok(response);
        };
        let is_publisher = matches!(request, ChannelRequest::Publish(_));
        let links = || match *lock(&self.links) {
            _ if is_publisher => Links::Sound,
            Links::WithoutFirst if to == node(1) => Links::Cut,
            Links::FirstKilled if to != node(1) => Links::Sound,
            links => links,
        };
        sleep(MS).await;
        match links() {
            Links::Cut => return Err(RpcError::NotSent("no link")),
            Links::FirstKilled => return Err(RpcError::Lost(RpcError::HUNG_UP)),
            Links::Overloaded => return Ok(Response::Refused(Refusal::Overloaded)),
            _ => {}
        }
        let (_, member) = (1..).zip(self.members.iter()).find(|(number, _)| node(*number) == to).unwrap();
        let response = member.ask(request).await;
        match links() {
            Links::Cut | Links::LoseAnswers => Err(RpcError::Lost("the link broke")),
            Links::FirstKilled => Err(RpcError::Lost(RpcError::HUNG_UP)),
            Links::Paused => Ok(sleep(PAUSE).map(|()| response).await),
            _ => Ok(response),
        }
    }

    fn linked(&self) -> Vec<NodeId> {
        self.net.linked()
    }

    fn home(&self) -> Option<NodeId> {
        Some(node(1))
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

/// All that has arrived: the first byte of each message, or the error.
fn arrived(subscription: &mut Subscription) -> Vec<Result<u8, KeyErrorKind>> {
    let all = std::iter::from_fn(|| subscription.next().now_or_never().flatten());
    all.map(|next| next.map(|message| message.payload[0]).map_err(|error| error.kind)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_busy_channel_costs_a_quiet_one_nothing_and_reports_its_own_losses() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let client = swarm.client();
    let (mut orders, mut pictures) = (client.subscribe("orders").await?, client.subscribe("pictures").await?);
    swarm.set(Links::Cut);
    for number in 0..20 {
        client.publish("orders", [number]).await?;
        for channel in ["pictures", "pictures", "unwanted"] {
            client.publish(channel, vec![number; 900_000]).await?;
        }
    }
    swarm.set(Links::Sound);
    sleep(SECOND).await;
    assert_eq!(arrived(&mut orders), (0..20).map(Ok).collect::<Vec<_>>());
    let pictures = arrived(&mut pictures);
    let [Err(Missed(missed)), rest @ .., Ok(19)] = &pictures[..] else { panic!("{pictures:?}") };
    assert_eq!(missed + rest.len() as u64 + 1, 40);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_short_outage_loses_nothing_and_a_long_one_is_reported() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let client = swarm.client();
    let (mut plain, mut told) = (client.subscribe("a").await?, client.subscribe("a").report_gaps().await?);
    for (number, links, seconds) in [(1, Links::LoseAnswers, 5), (2, Links::Cut, 15), (3, Links::Cut, 25)] {
        swarm.set(links);
        client.publish("a", [number]).await?;
        sleep(seconds * SECOND).await;
        swarm.set(Links::Sound);
        sleep(SECOND).await;
        let expected = vec![if seconds < 20 { Ok(number) } else { Err(Missed(0)) }];
        assert_eq!((arrived(&mut plain), arrived(&mut told)), (expected.clone(), expected));
    }
    client.publish("a", [4]).await?;
    sleep(10 * MS).await;
    assert_eq!((arrived(&mut plain), arrived(&mut told)), (vec![Ok(4)], vec![Ok(4)]));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_member_that_joins_or_was_taken_for_dead_delivers_its_messages_or_reports_the_loss()
-> Result<(), KeyError> {
    for (before, seconds) in
        [(Links::WithoutFirst, 1), (Links::Sound, 9), (Links::WithoutFirst, 30), (Links::Sound, 30)]
    {
        let swarm = Swarm::new();
        let client = swarm.client();
        swarm.set(before);
        let mut early = client.subscribe("news").await?;
        swarm.set(Links::WithoutFirst);
        publish(&swarm.members[0], &[1]).await;
        sleep(seconds * SECOND).await;
        swarm.set(Links::Sound);
        let mut late = client.subscribe("news").await?;
        sleep(SECOND).await;
        publish(&swarm.members[0], &[2]).await;
        sleep(SECOND).await;
        assert_eq!(arrived(&mut early), [if seconds < 10 { Ok(1) } else { Err(Missed(0)) }, Ok(2)]);
        assert_eq!(arrived(&mut late), [Ok(2)]);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_delivers_its_first_messages_once() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let mut news = swarm.client().subscribe("news").await?;
    for number in 0..3 {
        swarm.members[0].restart();
        publish(&swarm.members[0], &[number]).await;
        sleep(SECOND).await;
        assert_eq!(arrived(&mut news), [Ok(number)]);
        swarm.members[0].close().await;
    }
    // A restart doesn't hide what a long outage has lost.
    swarm.set(Links::Cut);
    sleep(60 * SECOND).await;
    swarm.members[0].restart();
    swarm.set(Links::Sound);
    sleep(SECOND).await;
    assert_eq!(arrived(&mut news), [Err(Missed(0))]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_began_without_a_member_learns_of_the_gap() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let client = swarm.client();
    let mut other = client.subscribe("other").await?;
    swarm.set(Links::WithoutFirst);
    let mut news = client.subscribe("news").await?;
    publish(&swarm.members[0], &[1]).await;
    sleep(SECOND).await;
    swarm.set(Links::Sound);
    sleep(SECOND).await;
    assert_eq!((arrived(&mut other), arrived(&mut news)), (vec![], vec![Err(Missed(0))]));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_member_that_ends_right_after_its_join_delivers_despite_lost_answers() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    swarm.set(Links::WithoutFirst);
    let mut news = swarm.client().subscribe("news").await?;
    swarm.set(Links::LoseAnswers);
    publish(&swarm.members[0], &[1]).await;
    let healing = sleep(1200 * MS).map(|()| swarm.set(Links::Sound));
    let (got, ()) = tokio::join!(swarm.members[0].close().map(|()| arrived(&mut news)), healing);
    assert_eq!(got, [Ok(1)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_member_that_ends_delivers_every_message_that_it_has_taken() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let mut news = swarm.client().subscribe("news").await?;
    publish(&swarm.members[0], &[1]).await;
    swarm.members[0].close().await;
    let late = swarm.members[0].ask(ChannelRequest::Publish(message(&[2]))).await;
    assert_eq!((arrived(&mut news), late), (vec![Ok(1)], Response::Refused(Refusal::Overloaded)));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_member_is_reported_if_it_loses_messages() -> Result<(), KeyError> {
    // The time since the member's previous message, the links while it takes another one, and whether it ends in order.
    for (quiet, links, is_orderly, expected) in [
        (SECOND, Links::Sound, true, Ok(2)),
        (SECOND, Links::WithoutFirst, true, Err(Missed(0))),
        (SECOND, Links::WithoutFirst, false, Err(Missed(0))),
        (9 * SECOND, Links::WithoutFirst, true, Err(Missed(0))),
        (9 * SECOND, Links::WithoutFirst, false, Err(Missed(0))),
        (9 * SECOND, Links::Cut, true, Err(Missed(0))),
        (9 * SECOND, Links::Cut, false, Err(Missed(0))),
    ] {
        for afterwards in [Links::Sound, Links::WithoutFirst] {
            let swarm = Swarm::new();
            let (member, client) = (&swarm.members[0], swarm.client());
            let mut news = client.subscribe("news").await?;
            publish(member, &[1]).await;
            sleep(quiet).await;
            let _other = client.subscribe("other").await?;
            assert_eq!(arrived(&mut news), [Ok(1)]);
            swarm.set(links);
            publish(member, &[2]).await;
            if is_orderly {
                member.close().await;
            }
            member.restart();
            if links != Links::Sound {
                sleep(4 * SECOND).await;
            }
            swarm.set(afterwards);
            sleep(25 * SECOND).await;
            assert_eq!(
                arrived(&mut news),
                std::slice::from_ref(&expected),
                "{quiet:?}, in order: {is_orderly}"
            );
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_crash_of_a_quiet_member_is_reported_unless_it_hangs_up_on_a_waiting_request()
-> Result<(), KeyError> {
    for (is_paused, expected) in [(false, None), (true, Some(Err(Missed(0))))] {
        for afterwards in [Links::Sound, Links::FirstKilled] {
            let swarm = Swarm::new();
            let mut news = swarm.client().subscribe("news").await?;
            if is_paused {
                swarm.set(Links::Paused);
                sleep(PAUSE).await;
                publish(&swarm.members[0], &[1]).await;
            }
            swarm.set(Links::FirstKilled);
            sleep(5 * SECOND).await;
            swarm.members[0].restart();
            swarm.set(afterwards);
            sleep(30 * SECOND).await;
            assert_eq!(arrived(&mut news), expected.as_slice());
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_publisher_stays_with_its_member_when_it_gets_more_links() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let mut orders = swarm.client().subscribe("orders").await?;
    let publisher = swarm.client();
    publisher.view().await.unwrap();
    swarm.set(Links::Cut);
    for number in [3, 2, 1] {
        swarm.net.link_only(number..=3);
        publisher.publish("orders", [number]).await?;
    }
    assert_eq!(swarm.members.each_ref().map(|member| member.size().1 > 0), [false, false, true]);
    swarm.set(Links::Sound);
    sleep(SECOND).await;
    assert_eq!(arrived(&mut orders), [Ok(3), Ok(2), Ok(1)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_gets_nothing_that_was_published_before() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let client = swarm.client();
    let mut early = client.subscribe("a").await?;
    swarm.set(Links::Cut);
    client.publish("a", [1]).await?;
    swarm.set(Links::Sound);
    let mut late = client.subscribe("?").and("*").patterns().await?;
    client.publish("a", [2]).await?;
    client.publish(vec![b'a'; 5000], [3]).await?;
    sleep(SECOND).await;
    assert_eq!((arrived(&mut early), arrived(&mut late)), (vec![Ok(1), Ok(2)], vec![Ok(2), Ok(3)]));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_subscription_for_each_reply_leaves_nothing_behind() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let client = swarm.client();
    for number in 0..400 {
        let mut reply = client.subscribe(format!("reply/{number}")).await?;
        client.publish(format!("reply/{number}"), "pong").await?;
        assert_eq!(reply.next().await.unwrap()?.payload, b"pong");
    }
    sleep(10 * MS).await;
    assert_eq!(swarm.mailboxes(), [0; 3]);
    sleep(3 * SECOND).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn ten_thousand_subscriptions_share_one_mailbox() -> Result<(), KeyError> {
    let swarm = Swarm::new();
    let client = swarm.client();
    let all = (0..10_000).map(|number| client.subscribe(number.to_string()).into_future());
    let mut all = try_join_all(ALL_AT_ONCE, all).await?;
    assert_eq!(swarm.mailboxes(), [1; 3]);
    for number in [0, 4321, 9999] {
        client.publish(number.to_string(), [1]).await?;
        assert_eq!(all[number].next().await.unwrap()?.payload, [1]);
    }
    assert!(all.iter_mut().all(|subscription| arrived(subscription).is_empty()));
    drop(all);
    sleep(SECOND).await;
    assert_eq!(swarm.mailboxes(), [0; 3]);
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn two_thousand_clients_listen_and_a_message_waits_only_for_those_who_want_it() -> Result<(), KeyError>
{
    let swarm = Swarm::new();
    // The member's history ends.
    publish(&swarm.members[0], b"first").await;
    sleep(MAILBOX_TTL).await;
    let all = (0..2000).map(|number| swarm.client().subscribe("all").and(number.to_string()).into_future());
    let (mut all, publisher) = (try_join_all(ALL_AT_ONCE, all).await?, swarm.client());
    swarm.set(Links::Cut);
    publisher.publish("nobody", [0]).await?;
    assert_eq!(swarm.members[0].size(), (2000, 0));
    swarm.set(Links::Sound);
    publisher.publish("all", [1]).await?;
    publisher.publish("7", [2]).await?;
    sleep(200 * MS).await;
    for (number, subscription) in all.iter_mut().enumerate() {
        assert_eq!(arrived(subscription), if number == 7 { vec![Ok(1), Ok(2)] } else { vec![Ok(1)] });
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_subscription_beyond_a_limit_of_a_member_fails_at_once_and_names_it() {
    let refusal = async |swarm: &Swarm| {
        let began = Instant::now();
        let error = swarm.client().subscribe("a".repeat(4000)).await.unwrap_err().to_string();
        assert!(began.elapsed() < SECOND);
        error
    };
    let swarm = Swarm::new();
    for mailbox in 0..MAX_MAILBOXES as u128 {
        fetch(&swarm.members[1], mailbox, (1, 0), ["a".to_owned()]).await;
    }
    assert!(refusal(&swarm).await.contains("at most 16384 clients"));

    let swarm = Swarm::new();
    let client = swarm.client();
    let mut earlier = client.subscribe("a").await.unwrap();
    for number in 1.. {
        let name = format!("{number}{}", "-".repeat(3990));
        if fetch(&swarm.members[0], 1, (number, number - 1), [name]).await == ChannelResponse::TooManyTopics {
            break;
        }
    }
    assert!(refusal(&swarm).await.contains("at most 64 MiB of channels"));
    assert!(client.subscribe("b".repeat(4000)).await.is_err());
    client.publish("a", [1]).await.unwrap();
    assert_eq!(earlier.next().await.unwrap().unwrap().payload, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_is_refused_until_its_deadline_is_no_timeout() {
    for (links, error) in [(Links::Overloaded, Error::Overloaded), (Links::LoseAnswers, Error::TimedOut)] {
        let swarm = Swarm::new();
        swarm.set(links);
        assert_eq!(swarm.client().subscribe("a").await.unwrap_err().kind, error.into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_gets_its_channels_and_learns_what_it_has_missed() -> Result<(), KeyError> {
    let client = net_with_mailboxes().client();
    let (mut named, mut fitting) =
        (client.subscribe("a*").and("b").await?, client.subscribe("a*").patterns().await?);
    for channel in ["c", "ab", "b"] {
        client.publish(channel, "hello").await?;
    }
    assert_eq!(named.next().await.unwrap()?.channel, b"b");
    assert_eq!(fitting.next().await.unwrap()?.channel, b"ab");
    for _ in 0..35 {
        client.publish("b", vec![0; (1 << 20) - 1]).await?;
        sleep(5 * MS).await;
    }
    assert_eq!(named.next().await.unwrap().unwrap_err().kind, Missed(3));
    assert!(named.next().await.unwrap().is_ok() && client.publish("b", vec![0; 1 << 20]).await.is_err());
    Ok(())
}
