//! Replies to the byte, as Redis 7.2 gives them. `|` stands for a line end.

use super::*;
use crate::redis::execution::PipelineStore;
use crate::redis::plan::Slot;
use crate::redis::tests::{answers, converse, session};
use roundtable_client::internal::testing::Net;
use roundtable_core::id::Version;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::logged::{Change, Kind};

#[tokio::test(start_paused = true)]
async fn strings() {
    converse(
        &Net::new().client(),
        &[
            ("get k", "$-1"),
            ("SET k v", "+OK"),
            ("get k", "$1|v"),
            ("set k w nx", "$-1"),
            ("set l w xx", "$-1"),
            ("set k w xx get", "$1|v"),
            ("set k x nx get", "$1|w"),
            ("set n x nx get", "$-1"),
            ("set k x ifeq v", "$-1"),
            ("set k x ifeq w", "+OK"),
            ("set k y ifne x", "$-1"),
            ("set absent y ifeq x", "$-1"),
            ("set absent y ifne x", "+OK"),
            ("set k v nx xx", "-ERR syntax error"),
            ("set k v ex", "-ERR syntax error"),
            ("set k v ex 1 keepttl", "-ERR syntax error"),
            ("set k v ex 1 px 1", "-ERR syntax error"),
            ("set k v ex 0", "-ERR invalid expire time in 'set' command"),
            ("set k v ex 10000000000000000", "-ERR invalid expire time in 'set' command"),
            ("set k v ex x", "-ERR value is not an integer or out of range"),
            ("set k v exat 1", "+OK"),
            ("exists k", ":0"),
            ("setnx k v", ":1"),
            ("setnx k w", ":0"),
            ("setex k 0 v", "-ERR invalid expire time in 'setex' command"),
            ("setex k 10 v", "+OK"),
            ("getset k w", "$1|v"),
            ("ttl k", ":-1"),
            ("getdel k", "$1|w"),
            ("getdel k", "$-1"),
            ("delex k", ":0"),
            ("set k v", "+OK"),
            ("delex k ifeq w", ":0"),
            ("delex k ifeq v", ":1"),
            ("mset a 1 b 2 a 3", "+OK"),
            ("mget a b c", "*3|$1|3|$1|2|$-1"),
            ("mset a", "-ERR wrong number of arguments for 'mset' command"),
            ("mset a 1 b", "-ERR wrong number of arguments for 'mset' command"),
            ("msetnx a 1 c 2", ":0"),
            ("msetnx d 1 d 2", ":1"),
            ("get d", "$1|2"),
            ("append s Hello", ":5"),
            ("append s \" World\"", ":11"),
            ("strlen s", ":11"),
            ("getrange s 0 3", "$4|Hell"),
            ("getrange s -4 -1", "$4|orld"),
            ("getrange s 5 3", "$0|"),
            ("getrange s 0 -100", "$1|H"),
            ("getrange s -5000 10000", "$11|Hello World"),
            ("getrange none 0 -1", "$0|"),
            ("setrange s 6 Redis", ":11"),
            ("get s", "$11|Hello Redis"),
            ("setrange z 0 \"\"", ":0"),
            ("setrange z 2 x", ":3"),
            ("setrange z -1 x", "-ERR offset is out of range"),
            ("setrange z 2000000 x", "-ERR string exceeds maximum allowed size (proto-max-bulk-len)"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn numbers() {
    converse(
        &Net::new().client(),
        &[
            ("incr n", ":1"),
            ("decr n", ":0"),
            ("incrby n 5", ":5"),
            ("decrby n 7", ":-2"),
            ("incrby n x", "-ERR value is not an integer or out of range"),
            ("decrby n -9223372036854775808", "-ERR decrement would overflow"),
            ("set n \" 11\"", "+OK"),
            ("incr n", "-ERR value is not an integer or out of range"),
            ("set n 9223372036854775807", "+OK"),
            ("incr n", "-ERR increment or decrement would overflow"),
            ("set n 3.0 ex 100", "+OK"),
            ("incrbyfloat n 0.1", "$3|3.1"),
            ("ttl n", ":100"),
            ("incrbyfloat n x", "-ERR value is not a valid float"),
            ("incrbyfloat n +inf", "-ERR increment would produce NaN or Infinity"),
        ],
    )
    .await;
}

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";

#[tokio::test(start_paused = true)]
async fn hashes() {
    converse(
        &Net::new().client(),
        &[
            ("hset h a 1 b 2 a 3", ":2"),
            ("hset h b 4 c \"\"", ":1"),
            ("hgetall h", "*6|$1|a|$1|3|$1|b|$1|4|$1|c|$0|"),
            ("hset h a 1 b", "-ERR wrong number of arguments for 'hset' command"),
            ("hmset h d 5", "+OK"),
            ("hmset h d", "-ERR wrong number of arguments for 'hmset' command"),
            ("hsetnx h d 6", ":0"),
            ("hsetnx h e 6", ":1"),
            ("hsetnx new e 6", ":1"),
            ("hget h d", "$1|5"),
            ("hget h x", "$-1"),
            ("hget x x", "$-1"),
            ("hmget h a x c a", "*4|$1|3|$-1|$0||$1|3"),
            ("hmget x a b", "*2|$-1|$-1"),
            ("hkeys h", "*5|$1|a|$1|b|$1|c|$1|d|$1|e"),
            ("hvals h", "*5|$1|3|$1|4|$0||$1|5|$1|6"),
            ("hgetall x", "*0"),
            ("hlen h", ":5"),
            ("hlen x", ":0"),
            ("hexists h a", ":1"),
            ("hexists h x", ":0"),
            ("hstrlen h c", ":0"),
            ("hstrlen h b", ":1"),
            ("hdel h b c b x", ":2"),
            ("hdel x a", ":0"),
            ("hkeys h", "*3|$1|a|$1|d|$1|e"),
            ("hdel h a d e", ":3"),
            ("exists h", ":0"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn numbers_in_hashes_and_fields_by_chance() {
    converse(
        &Net::new().client(),
        &[
            ("hincrby h n 5", ":5"),
            ("hincrby h n -7", ":-2"),
            ("hincrby h n x", "-ERR value is not an integer or out of range"),
            ("hset h t x m 9223372036854775807", ":2"),
            ("hincrby h t 1", "-ERR hash value is not an integer"),
            ("hincrby h m 1", "-ERR increment or decrement would overflow"),
            ("hincrbyfloat h n 0.1", "$4|-1.9"),
            ("hincrbyfloat h t 0.1", "-ERR hash value is not a float"),
            ("hincrbyfloat h n x", "-ERR value is not a valid float"),
            ("hincrbyfloat h n inf", "-ERR value is NaN or Infinity"),
            ("hrandfield x", "$-1"),
            ("hrandfield x 3", "*0"),
            ("hdel h t m", ":2"),
            ("hrandfield h", "$1|n"),
            ("hrandfield h 0", "*0"),
            ("hrandfield h 5", "*1|$1|n"),
            ("hrandfield h -2", "*2|$1|n|$1|n"),
            ("hrandfield h 5 withvalues", "*2|$1|n|$4|-1.9"),
            ("hrandfield h 5 values", "-ERR syntax error"),
            ("hrandfield h 5 withvalues x", "-ERR syntax error"),
            ("hrandfield h -9223372036854775807 withvalues", "-ERR value is out of range"),
            (
                "hrandfield h -9223372036854775808",
                "-ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
            ),
            ("hrandfield h -1000000000", "-ERR the answer would be too long: ask for fewer fields"),
            ("hscan h 0", "*2|$1|0|*2|$1|n|$4|-1.9"),
            ("hscan h 0 match x* count 5", "*2|$1|0|*0"),
            ("hscan x 7", "*2|$1|0|*0"),
            ("hscan h -1", "*2|$1|0|*2|$1|n|$4|-1.9"),
            ("hscan x 7 novalues", "*2|$1|0|*0"),
            ("hscan h x", "-ERR invalid cursor"),
            ("hscan h 0 count 0", "-ERR syntax error"),
            ("hscan h 0 novalues", "-ERR syntax error"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn other_commands_know_hashes() {
    let wrong = ["get h", "set h v get", "getset h v", "getdel h", "getex h", "append h x", "strlen h"];
    let wrong = wrong.into_iter().chain(["getrange h 0 1", "setrange h 0 x", "incr h", "incrbyfloat h 1"]);
    let wrong: Vec<_> = wrong.map(|line| (line, WRONG_TYPE)).collect();
    let client = Net::new().client();
    converse(&client, &[("hset h f v", ":1"), ("set s v", "+OK")]).await;
    converse(&client, &wrong).await;
    let wrong = ["hget s f", "hset s f v", "hmget s f", "hgetall s", "hdel s f", "hlen s", "hscan s 0"];
    converse(&client, &wrong.map(|line| (line, WRONG_TYPE))).await;
    converse(
        &client,
        &[
            ("type h", "+hash"),
            ("type s", "+string"),
            ("mget s h", "*2|$1|v|$-1"),
            ("setnx h v", ":0"),
            ("scan 0 type hash", "*2|$1|0|*1|$1|h"),
            ("scan 0 type string", "*2|$1|0|*1|$1|s"),
            ("expire h 100", ":1"),
            ("hset h g w", ":1"),
            ("ttl h", ":100"),
            ("copy h c", ":1"),
            ("ttl c", ":100"),
            ("persist c", ":1"),
            ("rename c d", "+OK"),
            ("hgetall d", "*4|$1|f|$1|v|$1|g|$1|w"),
            ("hdel d f g", ":2"),
            ("type d", "+none"),
            ("set h v keepttl", "+OK"),
            ("type h", "+string"),
            ("ttl h", ":100"),
            ("del h s", ":2"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_answer_may_repeat_fields_but_not_without_end() {
    let client = Net::new().client();
    converse(&client, &[(&format!("hset h f {}", "x".repeat(50_000)), ":1")]).await;
    let too_long = "-ERR the answer would be too long: ask for fewer fields";
    converse(
        &client,
        &[
            (&format!("hmget h{}", " f".repeat(400)), too_long),
            ("hrandfield h -400 withvalues", too_long),
            ("hrandfield h -400", &format!("*400{}", "|$1|f".repeat(400))),
        ],
    )
    .await;
}

// With the real clock, because it does not wait for the threads on which much work is done.
#[tokio::test]
async fn only_answers_count_however_long_the_hash_is() {
    let client = Net::new().client().with_deadline(roundtable_state_machine::MAX_DEADLINE);
    let long = "x".repeat(50_000);
    let fields = (0..12).map(|field| format!("hset h f{field} {long}\n")).collect::<Vec<_>>().concat();
    let said = answers(&client, None, fields.as_bytes()).await;
    assert_eq!(said, ":1\n".repeat(12));
    let said = answers(&client, None, format!("hset h a x\n{}", "hget h a\n".repeat(255)).as_bytes()).await;
    assert_eq!(said, format!(":1\n{}", "$1\nx\n".repeat(255)));
    let many = format!("multi\n{}exec\n", "hget h a\n".repeat(200));
    let said = answers(&client, None, many.as_bytes()).await;
    assert!(said.ends_with(&format!("*200\n{}", "$1\nx\n".repeat(200))), "{said}");
    // What an answer repeats counts.
    let many = format!("multi\nset k {long}\nmget{}\nexec\n", " k".repeat(2_000));
    let said = answers(&client, None, many.as_bytes()).await;
    assert!(said.ends_with("read and write too much: nothing was changed\n"), "{said}");
}

#[tokio::test(start_paused = true)]
async fn one_transaction_can_fill_a_hash_field_by_field() {
    let client = Net::new().client();
    let fields = (0..2_000).map(|field| format!("hset h field{field} value{field}\n"));
    let fields = fields.collect::<Vec<_>>().concat();
    let said = answers(&client, None, format!("multi\n{fields}exec\nhlen h\n").as_bytes()).await;
    assert!(said.ends_with(&format!("*2000\n{}:2000\n", ":1\n".repeat(2_000))), "{}", said.len());
}

#[tokio::test(start_paused = true)]
async fn times_to_live() {
    let conflict = "-ERR NX and XX, GT or LT options at the same time are not compatible";
    converse(
        &Net::new().client(),
        &[
            ("ttl k", ":-2"),
            ("expire k 10", ":0"),
            ("persist k", ":0"),
            ("set k v", "+OK"),
            ("pttl k", ":-1"),
            ("expiretime k", ":-1"),
            ("expire k 10 xx", ":0"),
            ("expire k 10 gt", ":0"),
            ("expire k 100 lt", ":1"),
            ("expire k 10 nx", ":0"),
            ("expire k 50 gt", ":0"),
            ("expire k 200 gt", ":1"),
            ("ttl k", ":200"),
            ("persist k", ":1"),
            ("expire k 10 nx xx", conflict),
            ("expire k 10 nx lt", conflict),
            ("expire k 10 gt lt", "-ERR GT and LT options at the same time are not compatible"),
            ("expire k 10 AB", "-ERR Unsupported option AB"),
            ("expire k \"\"", "-ERR value is not an integer or out of range"),
            ("expire k 9223372036854776", "-ERR invalid expire time in 'expire' command"),
            ("pexpire k 9223372036854770000", "-ERR invalid expire time in 'pexpire' command"),
            ("pexpireat k 9223372036854770000", ":1"),
            ("expireat k 9999999999", ":1"),
            ("expiretime k", ":9999999999"),
            ("set k w keepttl", "+OK"),
            ("expiretime k", ":9999999999"),
            ("getex k persist", "$1|w"),
            ("ttl k", ":-1"),
            ("getex k ex 10 px 10", "-ERR syntax error"),
            ("getex k px 5000", "$1|w"),
            ("ttl k", ":5"),
            ("expire k -1", ":1"),
            ("exists k", ":0"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn keys() {
    converse(
        &Net::new().client(),
        &[
            ("randomkey", "$-1"),
            ("scan 0", "*2|$1|0|*0"),
            ("mset a 1 b 2", "+OK"),
            ("exists a a c", ":2"),
            ("touch a b c", ":2"),
            ("type a", "+string"),
            ("type c", "+none"),
            ("dbsize", ":2"),
            ("keys [a]", "*1|$1|a"),
            ("scan 0 match b", "*2|$1|0|*1|$1|b"),
            ("scan 0 type list", "*2|$1|0|*0"),
            ("scan x", "-ERR invalid cursor"),
            ("scan 0 count 0", "-ERR syntax error"),
            ("rename c d", "-ERR no such key"),
            ("rename a a", "+OK"),
            ("rename a c", "+OK"),
            ("mget a c", "*2|$-1|$1|1"),
            ("renamenx c b", ":0"),
            ("renamenx c c", ":0"),
            ("renamenx c a", ":1"),
            ("renamenx c a", "-ERR no such key"),
            ("copy a a", "-ERR source and destination objects are the same"),
            ("copy c a", ":0"),
            ("copy a b", ":0"),
            ("expire a 100", ":1"),
            ("copy a b replace", ":1"),
            ("ttl b", ":100"),
            ("copy a c db 16", "-ERR DB index is out of range"),
            ("msetnx e 1 f 2", ":1"),
            ("msetnx g 1 f 2", ":0"),
            ("del a a c e f g", ":3"),
            ("randomkey", "$1|b"),
            ("flushall async", "+OK"),
            ("dbsize", ":0"),
            ("flushall now", "-ERR syntax error"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_connection_and_the_server() {
    converse(
        &Net::new().client(),
        &[
            ("ping", "+PONG"),
            ("ping hi", "$2|hi"),
            ("ping a b", "-ERR wrong number of arguments for 'ping' command"),
            ("echo hi", "$2|hi"),
            ("select 0", "+OK"),
            ("select 16", "-ERR DB index is out of range"),
            ("get", "-ERR wrong number of arguments for 'get' command"),
            ("Nope a b", "-ERR unknown command 'Nope', with args beginning with: 'a' 'b' "),
            ("hello 4", "-NOPROTO unsupported protocol version"),
            ("client setinfo lib-name x", "+OK"),
            ("client setname \"a b\"", "-ERR Client names cannot contain spaces, newlines or special characters."),
            ("client getname", "$-1"),
            ("client maint_notifications on", "-ERR unknown subcommand 'maint_notifications'. Try CLIENT HELP."),
            ("config get save", "*2|$4|save|$0|"),
            ("config get nothing", "*0"),
            ("cluster nodes", "-ERR This instance has cluster support disabled"),
            ("command info get x", "*2|*10|$3|get|:2|*1|+readonly|:1|:1|:1|*0|*0|*0|*0|$-1"),
            ("wait 1 -1", "-ERR timeout is negative"),
            ("auth x", "-ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"),
            ("auth default x", "+OK"),
            ("quit", "+OK"),
        ],
    )
    .await;
}

/// Runs the same commands by their one operation, and as functions of what a key holds.
#[tokio::test(start_paused = true)]
async fn a_shortcut_answers_as_the_function_of_its_command() {
    let client = Net::new().client();
    for command in
        ["incr k", "incrby k 9223372036854775807", "del k", "expire k 10", "expire k -1", "decrby k 3"]
    {
        for value in [None, Some("5"), Some("x"), Some("-9223372036854775807")] {
            client.delete("k").await.unwrap();
            if let Some(value) = value {
                client.put("k", value).await.unwrap();
            }
            let words = || command.split(' ').map(|word| word.as_bytes().to_vec()).collect();
            let plan = || plan(&mut session(None), words(), 0).unwrap();
            let update = match plan() {
                Plan::Update(update) => update,
                Plan::Split { mut parts, .. } => parts.remove(0),
                other => panic!("{other:?}"),
            };
            assert!(update.shortcut.is_some());
            let entry = value.map(|value| {
                let kind = Kind::String;
                AnyEntry { value: value.into(), kind, length: None, version: Version(1), ttl_ms: None }
            });
            let expected = update.run(&mut [Slot::read(entry)]);
            assert_eq!(
                PipelineStore::new(&client, &session(None).shared).run(plan()).await,
                expected,
                "{command} {value:?}"
            );
        }
    }
}

#[test]
fn a_command_that_changes_only_the_time_to_live_writes_no_value() {
    for (command, ttl_ms) in [
        ("persist k", None),
        ("getex k px 500", Some(500)),
        ("pexpire k 500 xx", Some(500)),
        ("pexpire k 500", Some(500)),
    ] {
        let words = command.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let Ok(Plan::Update(update)) = plan(&mut session(None), words, 0) else { panic!("{command}") };
        let (value, kind, version) = (b"v".to_vec(), Kind::String, Version(1));
        let mut slot = Slot::read(Some(AnyEntry { value, kind, length: None, version, ttl_ms: Some(100) }));
        update.run(std::slice::from_mut(&mut slot));
        assert_eq!(slot.into_change(), Some(Change::Expire { ttl_ms }), "{command}");
    }
}

#[test]
fn each_command_has_one_line_in_the_table_of_the_documentation() {
    let table = [include_str!("../../../docs/redis.md"), include_str!("../../../docs/queues.md")].concat();
    for command in GROUPS.iter().copied().flatten() {
        let name = format!("`{}`", command.name.to_uppercase());
        assert!(table.contains(&name), "{name} is not in redis.md");
    }
    let names: Vec<_> = GROUPS.iter().copied().flatten().map(|command| command.name).collect();
    assert!(names.iter().all(|name| names.iter().filter(|other| other == &name).count() == 1), "{names:?}");
}
