//! Publish and subscribe.

use bytes::Bytes;

use super::{Arguments, Command, Planned, alone, answer, checked_pattern, server};
use crate::redis::plan::{Plan, ServerCommand};
use crate::redis::reply::Reply;
use crate::redis::server::{SWITCH_MASTER, Subscriber};
use crate::redis::session::Session;
use roundtable_client::channels::MAX_MESSAGE_BYTES;
use roundtable_state_machine::MAX_KEY_BYTES;
use roundtable_wire::{ChannelMessage, Topic, TopicKind};

pub(super) const COMMANDS: &[Command] = &[
    server("publish", 3, publish),
    server("spublish", 3, publish),
    server("pubsub", -2, pubsub),
    alone(server("subscribe", -2, |session, it| subscribe(session, it, TopicKind::Channel))),
    alone(server("ssubscribe", -2, |session, it| subscribe(session, it, TopicKind::Shard))),
    alone(server("psubscribe", -2, |session, it| subscribe(session, it, TopicKind::Pattern))),
    alone(server("unsubscribe", -1, |session, it| unsubscribe(session, it, TopicKind::Channel))),
    alone(server("sunsubscribe", -1, |session, it| unsubscribe(session, it, TopicKind::Shard))),
    alone(server("punsubscribe", -1, |session, it| unsubscribe(session, it, TopicKind::Pattern))),
];

/// Refuses names that are too long.
fn checked(kind: TopicKind, name: Vec<u8>) -> Result<Vec<u8>, Reply> {
    match kind {
        TopicKind::Pattern => checked_pattern(name),
        TopicKind::Channel | TopicKind::Shard if name.len() > MAX_KEY_BYTES => {
            Err(Reply::error(format!("the name of a channel has at most {MAX_KEY_BYTES} bytes")))
        }
        TopicKind::Channel | TopicKind::Shard => Ok(name),
    }
}

fn publish(_: &mut Session, mut arguments: Arguments) -> Planned {
    let channel = Bytes::from(checked(TopicKind::Channel, arguments.word())?);
    let message = Bytes::from(arguments.word());
    if channel == SWITCH_MASTER {
        return Err(Reply::error("only sentinels publish on this channel"));
    }
    // Check the size now: a script's messages are sent after it has ended, too late for an error.
    if channel.len() + message.len() > MAX_MESSAGE_BYTES {
        return Err(Reply::error(format!("a message has at most {MAX_MESSAGE_BYTES} bytes")));
    }
    let message = ChannelMessage { channel, message, sharded: arguments.command == "spublish" };
    Ok(Plan::Server(ServerCommand::Publish(message)))
}

/// The confirmation of one subscribe or unsubscribe, with the client's number of subscriptions. Sharded channels are
/// counted separately.
fn changed(what: &str, kind: TopicKind, name: Reply, [channels, shards, patterns]: [usize; 3]) -> Reply {
    let count = if kind == TopicKind::Shard { shards } else { channels + patterns };
    Reply::Push(vec![Reply::bulk(what), name, Reply::count(count)])
}

fn subscribe(session: &mut Session, arguments: Arguments, kind: TopicKind) -> Planned {
    let names: Vec<_> = arguments.words.map(|name| checked(kind, name)).collect::<Result<_, _>>()?;
    let Session { id, local, shared, subscriber, .. } = session;
    let subscriber = subscriber.get_or_insert_with(|| Subscriber::new(*id, *local, &shared.channels));
    let events = names.iter().any(|name| shared.channels.may_have_events(kind, name));
    let answers = names.into_iter().map(|name| match subscriber.add(kind, &name) {
        Ok(()) => changed(arguments.command, kind, Reply::Bulk(name), subscriber.counts()),
        Err(refusal) => refusal,
    });
    Ok(Plan::Subscribed { events, reply: Reply::Several(answers.collect()) })
}

fn unsubscribe(session: &mut Session, arguments: Arguments, kind: TopicKind) -> Planned {
    let subscriber = session.subscriber.as_ref();
    let mut answers = Vec::new();
    let all = subscriber.filter(|_| arguments.words.len() == 0).map(|subscriber| subscriber.names(kind));
    for name in all.map_or(arguments.words, Vec::into_iter) {
        subscriber.inspect(|subscriber| subscriber.remove(kind, &name));
        answers.push(changed(arguments.command, kind, Reply::Bulk(name), session.subscriptions()));
    }
    if answers.is_empty() {
        answers.push(changed(arguments.command, kind, Reply::Nil, session.subscriptions()));
    }
    let has_listened = subscriber.is_some();
    let reply = Reply::Several(answers);
    session.subscriber.take_if(|subscriber| subscriber.counts() == [0; 3]);
    if has_listened { Ok(Plan::Subscribed { events: false, reply }) } else { answer(reply) }
}

fn pubsub(_: &mut Session, mut arguments: Arguments) -> Planned {
    let ask = |question| Ok(Plan::Server(question));
    let word = arguments.word().to_ascii_lowercase();
    let kind = if word.starts_with(b"shard") { TopicKind::Shard } else { TopicKind::Channel };
    match (word.as_slice(), arguments.words.len()) {
        (b"channels" | b"shardchannels", 0 | 1) => {
            ask(ServerCommand::Channels(kind, arguments.words.next().map(checked_pattern).transpose()?))
        }
        (b"numsub" | b"shardnumsub", _) => {
            let topics = arguments.words.map(|name| Ok(Topic { kind, name: checked(kind, name)?.into() }));
            ask(ServerCommand::Subscribers(topics.collect::<Result<_, Reply>>()?))
        }
        (b"numpat", 0) => ask(ServerCommand::Patterns),
        _ => Err(arguments.wrong_subcommand(&word, &["channels", "shardchannels", "numpat"])),
    }
}
