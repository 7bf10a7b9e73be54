//! Scripts over a network in memory, with the real clock: a paused one stands still while a script runs.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;

use super::lua::Interpreter;
use super::threads::Interrupted;
use super::{Invocation, Script, ScriptHash, Scripts, Threads};
use crate::redis::reply::Reply;
use crate::redis::session::Session;
use crate::redis::tests::transactions::said;
use crate::redis::tests::{answers_in, converse, session};
use roundtable_client::Client;
use roundtable_core::dataset::Format;
use roundtable_node::internal::testing::Members;
use roundtable_state_machine::MAX_DEADLINE;

/// What Redis 7.2.11 answers, one command a line: the version of the protocol, its words, and the answer. One word
/// alone is a script with a key and two arguments.
const RECORDED: &str = include_str!("redis-7.2.jsonl");

const UNKNOWN: &str = "Unknown Redis command called from script: 'nope'";

/// With a deadline that suits a slow machine.
fn long_deadline_client() -> Client {
    let members = Members::new();
    // Times to live stay as they were set, however slow the machine is.
    members.net.stop_time(true);
    members.client().with_deadline(MAX_DEADLINE)
}

#[tokio::test]
async fn answers_are_those_of_redis_to_the_byte() {
    let client = long_deadline_client();
    let server = session(None).shared.clone();
    // Storing so many takes long.
    server.scripts.add_after.store(u64::MAX, Ordering::Relaxed);
    for protocol in [2, 3] {
        let (mut input, mut expected) = (format!("hello {protocol}\r\n"), Vec::new());
        for line in RECORDED.lines() {
            let (of, mut words, answer): (u8, Vec<String>, String) = serde_json::from_str(line).unwrap();
            if of != protocol {
                continue;
            }
            if words.len() == 1 {
                words = ["eval", &words[0], "1", "k1", "a1", "a2"].map(str::to_owned).into();
            }
            // Redis does not say which command it is.
            let answer = answer.replace("$44\nERR Unknown", "$52\nERR Unknown");
            let answer = answer.replace("Unknown Redis command called from script", UNKNOWN);
            let word = |word: &String| format!("${}\r\n{word}\r\n", word.len());
            let _ = write!(input, "*{}\r\n{}", words.len(), words.iter().map(word).collect::<String>());
            expected.push((words, answer + "\n"));
        }
        let said = answers_in(Session::of_script(Arc::clone(&server)), &client, input.as_bytes()).await;
        let (_, mut said) = said.split_once("modules\n*0\n").unwrap();
        for (words, answer) in &expected {
            said = said.strip_prefix(answer.as_str()).unwrap_or_else(|| {
                panic!("{words:?}: {}, not {answer}", &said[..said.len().min(answer.len() + 20)])
            });
        }
        assert!(said.is_empty() && expected.len() > 20, "{said}");
    }
}

/// A command that runs a script without keys and arguments.
fn eval(script: &str) -> String {
    format!("eval \"{script}\" 0")
}

#[tokio::test]
async fn a_script_sees_what_it_wrote_and_needs_not_declare_its_keys() {
    let script = "local a = redis.call('get', 'a') or 1; redis.call('set', 'b', a + 1); \
                  redis.call('rename', 'b', 'c'); return {redis.call('incr', 'c'), redis.call('exists', 'a', 'b', 'c')}";
    converse(
        &long_deadline_client(),
        &[
            (&eval(script), "*2|:3|:1"),
            ("set a 7 ex 100", "+OK"),
            (&eval(script), "*2|:9|:2"),
            ("mget a b c", "*3|$1|7|$-1|$1|9"),
            ("eval \"return redis.call('expire', KEYS[1], ARGV[1])\" 1 c 50", ":1"),
            (&eval("return {redis.call('ttl', 'a'), redis.call('ttl', 'c')}"), "*2|:100|:50"),
            // As in Redis, what came before an error stays.
            (
                &eval("redis.call('set', 'd', 1); error({err = 'CODE text'})"),
                "-CODE text script: 02117a86ec1f3ea691442521f672f088d8da66bd, on @user_script:1.",
            ),
            ("get d", "$1|1"),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_token_of_sixteen_digits_stays_exact_as_a_number() {
    let script = "local token = tonumber(ARGV[1]) redis.call('set', 'n', token) return {redis.call('get', 'n'), token}";
    let command = format!("{} 4503599627370497", eval(script));
    converse(&long_deadline_client(), &[(&command, "*2|$16|4503599627370497|:4503599627370497")]).await;
}

#[tokio::test]
async fn a_script_goes_on_when_it_has_read_a_key_that_it_did_not_declare() {
    // Beginning again for each key would take longer than the deadline.
    let script =
        "for i = 1, 1e7 do end for i = 1, 1500 do redis.call('incr', i) end return redis.call('get', 1500)";
    converse(&long_deadline_client(), &[(&eval(script), "$1|1")]).await;
}

#[tokio::test]
async fn a_script_finds_keys_also_those_that_it_has_written() {
    let change = "redis.call('del', 'k1') redis.call('set', 'k2', 2) redis.call('set', 'k3', 3)";
    let keys = format!("{change} local keys = redis.call('keys', 'k*') table.sort(keys) return keys");
    let scan = "redis.call('del', 'k2') redis.call('hset', 'k4', 'f', 1) local at, keys = '0', {} repeat \
                local page = redis.call('scan', at, 'match', 'k*') at = page[1] \
                for _, key in ipairs(page[2]) do keys[#keys + 1] = key end until at == '0' table.sort(keys) return keys";
    let lines = [
        ("mset k1 1 k2 1 other 1", "+OK"),
        (&eval(&keys), "*2|$2|k2|$2|k3"),
        (&eval(scan), "*2|$2|k3|$2|k4"),
    ];
    converse(&long_deadline_client(), &lines).await;
}

#[tokio::test]
async fn no_script_sees_a_time_before_one_that_another_has_stored() {
    let script = eval(
        "local time = redis.call('time') local now = time[1] * 1000 + time[2] / 1000 \
         local last = tonumber(redis.call('getset', 'last', now) or 0) return now >= last and 1 or 0",
    );
    let client = long_deadline_client();
    let lines = [script.as_str(); 10];
    for said in join_all([(); 4].map(|()| said(&client, &lines))).await {
        assert_eq!(said, ":1|".repeat(10));
    }
}

#[tokio::test]
async fn scripts_use_hashes() {
    // A lock that its owner can take several times, as libraries make it.
    let take = "if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[1]) == 1 then \
                redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], 9000) return nil end \
                return redis.call('ttl', KEYS[1])";
    let take = |owner| format!("eval \"{take}\" 1 lock {owner}");
    converse(
        &long_deadline_client(),
        &[
            (&take("me"), "$-1"),
            (&take("me"), "$-1"),
            (&take("you"), ":9"),
            (&eval("return redis.call('hgetall', 'lock')"), "*2|$2|me|$1|2"),
            (&eval("redis.setresp(3) return redis.call('hgetall', 'lock').map.me"), "$1|2"),
            (
                &eval("return redis.pcall('get', 'lock').err"),
                "$65|WRONGTYPE Operation against a key holding the wrong kind of value",
            ),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_script_is_known_to_all_members_until_it_is_removed() {
    // Each connection is that of another server, which knows nothing.
    let client = long_deadline_client();
    let (one, two) = (ScriptHash::of(b"return 'one'"), ScriptHash::of(b"return 'two'"));
    converse(
        &client,
        &[
            (&format!("evalsha {one} 0"), "-NOSCRIPT No matching script. Please use EVAL."),
            ("script load \"return 'one'\"", &format!("$40|{one}")),
            ("eval \"return 'two'\" 0", "$3|two"),
            (&format!("evalsha {one} 0"), "$3|one"),
            (&format!("evalsha {} 0", two.to_string().to_uppercase()), "$3|two"),
            (&format!("script exists {one} {one}0 {two}"), "*3|:1|:0|:1"),
            // No command about keys finds them.
            ("dbsize", ":0"),
            ("keys *", "*0"),
            ("flushall", "+OK"),
            (&format!("script exists {one} {two}"), "*2|:1|:1"),
            ("script flush", "+OK"),
            (&format!("evalsha {one} 0"), "-NOSCRIPT No matching script. Please use EVAL."),
            // A text that doesn't compile is not kept.
            (
                "script load \"return +\"",
                "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '+'",
            ),
            (&format!("script exists {}", ScriptHash::of(b"return +")), "*1|:0"),
        ],
    )
    .await;
    // A text is stored once.
    assert_eq!(client.datasets().count().await, 0);
    converse(&client, &[("eval \"return 1\" 0", ":1"), ("eval \"return 1\" 0", ":1")]).await;
    assert_eq!(client.datasets().count().await, 1);
}

#[tokio::test]
async fn a_script_is_stored_again_when_another_server_removed_it() {
    let client = long_deadline_client();
    let (one, other) = (session(None).shared.clone(), session(None).shared.clone());
    let ask = async |server, line: &str| {
        answers_in(Session::of_script(Arc::clone(server)), &client, format!("{line}\r\n").as_bytes()).await
    };
    let hash = ScriptHash::of(b"return");
    let stored = async || client.dataset(format!(".script/{hash}")).info().await.unwrap().is_some();
    ask(&one, "script load return").await;
    assert!(stored().await);
    ask(&other, "script flush").await;
    assert!(!stored().await);
    ask(&one, "script load return").await;
    assert!(stored().await);
}

#[tokio::test]
async fn a_stored_script_that_cannot_be_read_is_replaced() {
    let client = long_deadline_client();
    let hash = ScriptHash::of(b"return 1");
    let mut damaged = client.dataset(format!(".script/{hash}")).create(Format::Records).await.unwrap();
    damaged.write_record(b"return 2").await.unwrap();
    damaged.finish().await.unwrap();
    converse(
        &client,
        &[
            (&format!("evalsha {hash} 0"), "-NOSCRIPT No matching script. Please use EVAL."),
            ("eval \"return 1\" 0", ":1"),
            (&format!("evalsha {hash} 0"), ":1"),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_script_that_writes_without_end_is_refused() {
    let client = long_deadline_client();
    for script in [
        "local i = 0 while true do i = i + 1 redis.call('set', i, '') end",
        "while true do redis.call('publish', 'c', '') end",
        // A key counts once, however often a command names it.
        "local same, value, i = {}, string.rep('v', 1000000), 0 for n = 1, 60 do same[n] = 'k' end \
         while true do i = i + 1 redis.call('mset', i, value, 'k', value) redis.call('del', unpack(same)) end",
    ] {
        let said = said(&client, &[&eval(script)]).await;
        assert!(said.contains("read and write too much"), "{script}: {said}");
    }
    assert!(crate::redis::scripts_over_limit() >= 3);
}

#[tokio::test]
async fn a_script_is_told_that_its_message_is_too_long() {
    let script = eval("return redis.call('publish', 'c', string.rep('x', 1100000))");
    let said = said(&long_deadline_client(), &[&script]).await;
    assert!(said.contains("a message has at most"), "{said}");
}

#[tokio::test]
async fn scripts_are_steps_of_a_transaction() {
    let client = long_deadline_client();
    let lines = [
        "set k 1",
        "watch k",
        "multi",
        "incr k",
        &eval("return redis.call('incr', 'k')"),
        "get k",
        &eval("return nothing"),
        "evalsha ffffffffffffffffffffffffffffffffffffffff 0",
        "exec",
        "watch k",
        "set k 5",
        "multi",
        &eval("redis.call('set', 'k', 9)"),
        "exec",
        "get k",
    ];
    let said = said(&client, &lines).await;
    let (first, second) = said.split_once("*5|").unwrap();
    assert_eq!(first, format!("+OK|+OK|+OK|{}", "+QUEUED|".repeat(5)));
    assert!(second.starts_with(":2|:3|$1|3|-ERR user_script:1: Script attempted to access"), "{second}");
    assert!(
        second.ends_with("-NOSCRIPT No matching script. Please use EVAL.|+OK|+OK|+OK|+QUEUED|*-1|$1|5|"),
        "{second}"
    );
}

/// Takes from one key and gives to another, unless too little is left.
const TRANSFER: &str = "local left = tonumber(redis.call('get', KEYS[1])); if left < 30 then return 0 end; \
                        redis.call('decrby', KEYS[1], 30); redis.call('incrby', KEYS[2], 30); return 1";

#[tokio::test]
async fn scripts_that_run_at_once_lose_no_change() {
    let client = long_deadline_client();
    said(&client, &["mset a 100 b 100 c 100"]).await;
    let transfer = |client: Client, from: &'static str, to: &'static str| async move {
        let said = said(&client, &[&format!("eval \"{TRANSFER}\" 2 {from} {to}")]).await;
        said.trim_matches([':', '|']).parse::<i64>().expect(&said)
    };
    let mut moved = [0; 4];
    // In rounds, because the scripts of a pipeline would be one transaction. Some account always has enough.
    for _ in 0..15 {
        let pairs = [("a", "b"), ("b", "c"), ("c", "a"), ("b", "a")];
        let round = join_all(pairs.map(|(from, to)| transfer(client.clone(), from, to))).await;
        moved.iter_mut().zip(round).for_each(|(sum, count)| *sum += count);
    }
    assert!(moved.iter().sum::<i64>() > 15, "{moved:?}");
    let said = said(&client, &["get a", "get b", "get c"]).await;
    let left: Vec<i64> = said.split('|').skip(1).step_by(2).map(|value| value.parse().unwrap()).collect();
    let [ab, bc, ca, ba] = moved;
    assert_eq!(left, [ca + ba - ab, ab - bc - ba, bc - ca].map(|gained| 100 + 30 * gained));
    assert!(left.iter().all(|left| *left >= 0), "{left:?}");
}

/// Runs a script by itself. `None`: it was stopped.
fn run(interpreter: &mut Interpreter, text: &str, must_stop: bool) -> Option<Reply> {
    run_with(interpreter, text, must_stop, || None)
}

/// Each command of the script gets the next `reply`.
fn run_with(
    interpreter: &mut Interpreter,
    text: &str,
    must_stop: bool,
    mut reply: impl FnMut() -> Option<Reply>,
) -> Option<Reply> {
    let script = Script::new(ScriptHash::of(text.as_bytes()), text.into()).unwrap();
    let invocation = Invocation {
        database: roundtable_state_machine::Database::FIRST,
        hash: script.hash,
        script: std::sync::OnceLock::new(),
        keys: Vec::new(),
        arguments: Vec::new(),
        is_read_only: false,
        seed: 1,
    };
    interpreter.run(&script, &invocation, &Arc::new(AtomicBool::new(must_stop)), &mut |_| reply())
}

#[test]
fn a_script_stops_within_the_reply_to_a_command() {
    let (script, mut calls) = ("pcall(redis.call, 'keys', '*') redis.call('ping')", 0);
    let answer = run_with(&mut Interpreter::default(), script, true, || {
        calls += 1;
        Some(Reply::Array(vec![Reply::bulk("key")]))
    });
    assert_eq!((answer, calls), (None, 1));
}

#[test]
fn no_script_goes_on_when_it_must_stop() {
    let mut interpreter = Interpreter::default();
    for script in [
        "while true do end",
        "local function f() while true do end end while true do pcall(f) end",
        "local function f() f() end while true do pcall(f) end",
        "local function f() while true do end end while true do xpcall(f, f) end",
        "local function f() while true do end end while true do coroutine.wrap(f)() end",
        "local function f() while true do coroutine.yield() end end local c = coroutine.wrap(f) while true do c() end",
        "local t = setmetatable({}, {__index = function(t, k) return t[k + 1] end}) while true do pcall(function() return t[1] end) end",
        "while true do table.sort({3, 2, 1}, function(a, b) return a < b end) end",
        // Each comparison takes long, and there are millions.
        "local a = string.rep('x', 8000000) local b, t = a .. 'y', {} \
         for i = 1, 500000 do t[i] = i % 3 == 0 and a or b end table.sort(t)",
        "while true do string.rep('x', 30000000) end",
        // A key is missing.
        "pcall(redis.call, 'get', 'k') while true do end",
        "while true do redis.pcall('get', 'k') end",
    ] {
        assert_eq!(run(&mut interpreter, script, true), None, "{script}");
    }
    assert_eq!(run(&mut interpreter, "return 1", false), Some(Reply::Integer(1)));
}

#[test]
fn a_script_that_needs_too_much_memory_fails() {
    let mut interpreter = Interpreter::default();
    for script in [
        "local t = {} while true do t[#t + 1] = {#t} end",
        "local s = 'x' while true do s = s .. s end",
        "return string.rep('x', 2^31)",
        // Functions in Rust would make gigabytes of these, before Lua sees any.
        "return string.gsub(string.rep('x', 1e6), '.+', string.rep('%0', 1e6))",
        "local s, t = string.rep('x', 1e7), {} for i = 1, 7000 do t[i] = s end return struct.pack(string.rep('s', 7000), unpack(t))",
        "local s = string.rep('x', 2^20) local t = {} for i = 1, 1000 do t[i] = s .. i end return #t",
    ] {
        let Some(Reply::Error(error)) = run(&mut interpreter, script, false) else { panic!("{script}") };
        assert!(error.contains("not enough memory"), "{script}: {error}");
    }
    // An answer is as large as what it repeats.
    for script in [
        "local t = {1} for i = 1, 40 do t = {t, t} end return t",
        "local s = string.rep('x', 2^20) local t = {} for i = 1, 100 do t[i] = s end return t",
    ] {
        let answer = run(&mut interpreter, script, false).unwrap();
        assert!(
            answer.memory() < 128 * 1024 * 1024
                && format!("{answer:?}").contains("the answer of the script has more")
        );
    }
    // Each of a million entries would be an answer of a thousand tables.
    let endless = "local t = {} for i = 1, 1000000 do t[i] = t end return t";
    let answer = run(&mut interpreter, endless, false);
    assert_eq!(answer, Some(Reply::error("reached lua stack limit")));
    let Some(Reply::Error(error)) = run(&mut interpreter, "cmsgpack.unpack(string.rep('\\1', 3e7))", false)
    else {
        panic!("30 million results")
    };
    assert!(error.contains("too many results"), "{error}");
    assert_eq!(run(&mut interpreter, "return 1", false), Some(Reply::Integer(1)));
}

proptest::proptest! {
    #[test]
    fn no_input_makes_a_library_panic(
        texts in proptest::collection::vec(
            proptest::collection::vec(
                proptest::prop_oneof![
                    proptest::sample::select(b"{}[]\",:\\ud8-.e019%()^$*<>!icsxbhlf ".to_vec()),
                    proptest::prelude::any::<u8>(),
                ],
                0..12,
            ),
            3,
        ),
        number in proptest::sample::select(vec!["0", "1", "3", "-1", "2^31", "2^63", "-2^63", "0/0", "1/0", "0.5"]),
    ) {
        thread_local!(static INTERPRETER: std::cell::RefCell<Interpreter> = std::cell::RefCell::default());
        let escaped = |text: &Vec<u8>| text.iter().map(|byte| format!("\\{byte:03}")).collect::<Vec<_>>().concat();
        let [a, b, c] = [0, 1, 2].map(|number| escaped(&texts[number]));
        let script = format!(
            "local a, b, c, n = '{a}', '{b}', '{c}', {number} \
             for _, f in ipairs({{cjson.decode, cjson.encode, cmsgpack.pack, cmsgpack.unpack, cmsgpack.unpack_one, \
                 cmsgpack.unpack_limit, struct.pack, struct.unpack, struct.size, string.find, string.match, \
                 string.gsub, bit.tohex, bit.lshift, redis.sha1hex, loadstring}}) do \
                 pcall(f, a) pcall(f, a, b, c, n) pcall(f, a, b, n) pcall(f, a, n, n) pcall(f, n, n) end \
             assert(cjson.decode(cjson.encode(a)) == a and cmsgpack.unpack(cmsgpack.pack(a)) == a) return 1"
        );
        let answer = INTERPRETER.with_borrow_mut(|interpreter| run(interpreter, &script, false));
        proptest::prop_assert_eq!(answer, Some(Reply::Integer(1)));
    }
}

#[test]
fn structures_are_packed_as_in_c() {
    let bytes = |packed: &str| result(&format!("return table.concat({{({packed}):byte(1, -1)}}, ' ')"));
    assert_eq!(bytes("struct.pack('>hb<I3', 258, -1, 65539)"), "1 2 255 3 0 1");
    assert_eq!(bytes("struct.pack('!4bixc2s', 1, 2, 'abc', 'd')"), "1 0 0 0 2 0 0 0 0 97 98 100 0");
    let values = "struct.unpack('>dBc0hs', struct.pack('>dBc0hs', 1.5, 2, 'ab', -3, 'z'))";
    assert_eq!(result(&format!("return table.concat({{{values}}}, ' ')")), "1.5 ab -3 z 16");
}

#[test]
fn compiled_scripts_make_room_for_others() {
    let mut interpreter = Interpreter::default();
    for number in 0..20 {
        let text = format!("local f = {number} {}", "f() ".repeat(250_000));
        let script = Script::new(ScriptHash::of(text.as_bytes()), text.into()).unwrap();
        assert_eq!(interpreter.check(&script), Ok(()), "{number}");
    }
}

/// What a script returns that must end well, as text.
fn result(script: &str) -> String {
    match run(&mut Interpreter::default(), script, false) {
        Some(Reply::Bulk(text)) => String::from_utf8(text).unwrap(),
        other => panic!("{script}: {other:?}"),
    }
}

#[test]
fn arguments_that_lua_does_not_check_do_no_harm() {
    for (script, expected) in [
        ("return select('#', unpack({}, 2147483658, 2147483647)) .. ''", "0"),
        ("return select('#', unpack({}, 5, 2)) .. ''", "0"),
        ("return select('#', unpack({}, -2147483648, 2147483647)) .. ''", "too many results to unpack"),
        ("table.insert({}, -2147483647, 1)", "position out of bounds"),
        ("table.insert({}, 2147483649, 1)", "position out of bounds"),
        ("table.insert(nil, 1)", "user_script:1: bad argument #1 to 'insert' (table expected, got nil)"),
        ("table.insert({})", "user_script:1: wrong number of arguments to 'insert'"),
        ("local t = {1, 3} table.insert(t, 2, 2) table.insert(t, 4) return table.concat(t)", "1234"),
    ] {
        let caught = format!("local ok, text = pcall(function() {script} end) return text");
        assert!(result(&caught).contains(expected), "{script}: {}", result(&caught));
    }
}

#[test]
fn tables_are_sorted_as_lua_does_it() {
    for (script, expected) in [
        (
            "local t = {} for i = 1, 2000 do t[i] = i * 7919 % 2003 end table.sort(t) \
          for i = 2, 2000 do assert(t[i - 1] < t[i]) end return 'sorted'",
            "sorted",
        ),
        // The order of equal entries is that of Lua 5.1.5.
        (
            "local t = {'b1', 'a1', 'b2', 'a2', 'b3', 'a3', 'b4'} \
          table.sort(t, function(x, y) return x:sub(1, 1) < y:sub(1, 1) end) return table.concat(t, ' ')",
            "a2 a1 a3 b3 b1 b2 b4",
        ),
        ("return select(2, pcall(table.sort, {1, 'a'}))", "attempt to compare string with number"),
        ("return select(2, pcall(table.sort, {{}, {}}))", "attempt to compare two table values"),
        (
            "local t = {3, 1, 2, 5, 4} return select(2, pcall(function() \
          table.sort(t, function() return true end) end))",
            "user_script:1: invalid order function for sorting",
        ),
    ] {
        assert_eq!(result(script), expected, "{script}");
    }
}

#[test]
fn large_tables_are_complete() {
    let table = "local t = {} for i = 1, 20000 do t['key' .. i] = 'value' .. i end";
    let count =
        "local n = 0 for key, value in pairs(u) do assert(t[key] == value) n = n + 1 end return n .. ''";
    for library in ["cmsgpack.unpack(cmsgpack.pack(t))", "cjson.decode(cjson.encode(t))"] {
        assert_eq!(result(&format!("{table} local u = {library} {count}")), "20000");
    }
    let mut interpreter = Interpreter::default();
    let Some(Reply::Map(entries)) = run(&mut interpreter, &format!("{table} return {{map = t}}"), false)
    else {
        panic!("no map")
    };
    assert_eq!(entries.len(), 20000);
    // As many arguments as Lua can pass.
    let many = "local t = {} for i = 1, 7900 do t[i] = 'x' .. i end return select('#', unpack(t)) .. ''";
    assert_eq!(result(many), "7900");
}

#[test]
fn json_is_read_whatever_its_texts_contain() {
    for (script, expected) in [
        (
            "return (cjson.decode('\"\\255\\1\\n\"'):gsub('.', function(c) return c:byte() .. ' ' end))",
            "255 1 10 ",
        ),
        ("return cjson.decode('\"\\\\ud83d\\\\ude00\\\\t\\\\/\"')", "\u{1f600}\t/"),
        (
            "return cjson.encode(cjson.decode(' { \"a\" : [ -1.5e3 , { } , [ ] , false ] } '))",
            "{\"a\":[-1500,{},{},false]}",
        ),
        (
            "local s = ('['):rep(500) .. (']'):rep(500) return cjson.encode(cjson.decode(s)):sub(499, 501)",
            "[{}",
        ),
    ] {
        assert_eq!(result(script), expected, "{script}");
    }
    for (text, expected) in [
        ("[1 2]", "Expected comma or array end but found T_NUMBER at character 4"),
        ("{1:2}", "Expected object key string but found T_NUMBER at character 2"),
        ("[1] ]", "Expected the end but found T_ARR_END at character 5"),
        ("[-]", "Expected value but found invalid number at character 2"),
        ("[x]", "Expected value but found invalid token at character 2"),
    ] {
        let said = result(&format!("local ok, text = pcall(cjson.decode, '{text}') return text"));
        assert!(said.ends_with(expected), "{text}: {said}");
    }
}

#[test]
fn numbers_are_texts_for_all_functions_about_patterns() {
    for (script, expected) in [
        (
            "local t = {} for d in string.gmatch(123, '%d') do t[#t + 1] = d end return table.concat(t, ' ')",
            "1 2 3",
        ),
        ("return (string.gsub(123, '%d', function(d) return d + 1 end))", "234"),
        ("return (string.gsub(123, '%d', {['2'] = 'x'}))", "1x3"),
    ] {
        assert_eq!(result(script), expected, "{script}");
    }
}

#[test]
fn no_script_sees_what_another_has_left() {
    let mut interpreter = Interpreter::default();
    for (leave, look) in [
        ("table.insert(_G, 'secret')", "return rawget(_G, 1)"),
        ("table.insert(redis, 'secret')", "return redis[1]"),
        ("table.insert(getmetatable(''), 'secret')", "return getmetatable('')[1]"),
        ("table.insert(getmetatable(_G), 'secret')", "return getmetatable(_G)[1]"),
        ("string.secret = 'secret'", "return string.secret"),
        (
            "pcall(function() getmetatable('').__index = {secret = 'secret'} end)",
            "return (''):len() == 0 and (' ').secret",
        ),
        ("error(redis)", "return rawget(redis, 'source')"),
        ("cjson.encode_max_depth(1)", "return cjson.encode({{{}}}) ~= '[[{}]]' and 'secret'"),
        ("redis.setresp(3)", "return true"),
        (
            "math.randomseed(5)",
            "math.randomseed(5) local a = math.random() return a ~= math.random() and false",
        ),
    ] {
        run(&mut interpreter, leave, false);
        let found = run(&mut interpreter, look, false);
        let is_clean = matches!(found, Some(Reply::Nil | Reply::Integer(1)));
        assert!(is_clean, "{leave}: {found:?}");
    }
}

#[tokio::test]
async fn when_all_threads_are_stuck_scripts_are_refused() {
    let threads = Threads::default();
    let mut held = Vec::new();
    for _ in 0..4 {
        let (free, wait) = channel::<()>();
        let stuck =
            threads.run(tokio::time::sleep(Duration::from_millis(50)), move |_, _| wait.recv().is_ok()).await;
        assert_eq!(stuck, Err(Interrupted::TooLong));
        held.push(free);
    }
    let run = |limit| threads.run(tokio::time::sleep(Duration::from_millis(limit)), |_, _| 7);
    assert_eq!(run(50).await, Err(Interrupted::Busy));
    held.pop();
    assert_eq!(run(300_000).await, Ok(7));
}

#[test]
fn only_the_scripts_used_last_are_remembered() {
    let scripts = Scripts::default();
    let first = scripts.remember(b"return 'first'".to_vec()).unwrap();
    for number in 0..super::MAX_KNOWN - 1 {
        scripts.remember(format!("return {number}").into_bytes()).unwrap();
    }
    assert!(scripts.known(first.hash).is_some());
    scripts.remember(b"return 'last'".to_vec()).unwrap();
    assert!(scripts.known(first.hash).is_some());
    assert!(scripts.known(ScriptHash::of(b"return 0")).is_none());
    // A long one takes the place of many.
    let long = |number: u8| vec![number; super::MAX_SCRIPT_BYTES];
    for number in 0..20 {
        scripts.remember(long(number)).unwrap();
    }
    assert!(scripts.known(first.hash).is_none() && scripts.known(ScriptHash::of(&long(19))).is_some());
    assert!(scripts.remember(vec![b' '; super::MAX_SCRIPT_BYTES + 1]).is_err());
}

#[tokio::test]
async fn a_script_that_changes_a_large_collection_often_fetches_it_once() {
    let net = roundtable_client::internal::testing::Net::new();
    let (client, server) = (net.client().with_deadline(MAX_DEADLINE), session(None));
    // This network stores no scripts.
    server.shared.scripts.add_after.store(u64::MAX, Ordering::Relaxed);
    let script = "for i=1,2000 do redis.call('hset','h',i,i) end return redis.call('hlen','h')";
    let input = format!("hset h long {}\neval \"{script}\" 0\nhget h 2000\n", "x".repeat(5000));
    assert_eq!(answers_in(server, &client, input.as_bytes()).await, ":1\n:2001\n$4\n2000\n");
    assert!(net.asked() < 50, "{}", net.asked());
}

/// What a server that stores no scripts answers, and how many requests that takes.
async fn cost(net: &roundtable_client::internal::testing::Net, script: &str) -> (String, usize) {
    let (server, before) = (session(None), net.asked());
    server.shared.scripts.add_after.store(u64::MAX, Ordering::Relaxed);
    let client = net.client_drawing(before as u64).with_deadline(MAX_DEADLINE);
    (answers_in(server, &client, format!("{}\n", eval(script)).as_bytes()).await, net.asked() - before)
}

#[tokio::test]
async fn a_script_fetches_its_keys_together_and_wrong_guesses_have_no_effect() {
    let net = roundtable_client::internal::testing::Net::new();
    cost(&net, "for i = 1, 2000 do redis.call('set', i, i + 1) end").await;
    for (script, expected, most) in [
        (
            "local sum = 0 for i = 1, 2000 do sum = sum + redis.call('get', i) end return sum",
            ":2003000\n",
            100,
        ),
        // By its guesses it would never end, or name a key that cannot be.
        ("local i = 1980 while redis.call('exists', i) == 1 do i = i + 1 end return i", ":2001\n", 100),
        (
            "for i = 1, 40 do if redis.call('get', i) + 0 <= i then redis.call('get', '') end end return 1",
            ":1\n",
            100,
        ),
        // No guess helps along a chain.
        ("local at = 1 for i = 1, 100 do at = redis.call('get', at) end return at + 0", ":101\n", 110),
    ] {
        let (said, requests) = cost(&net, script).await;
        assert!(said == expected && requests < most, "{script}: {said} after {requests} requests");
    }
}

#[tokio::test]
async fn a_script_moves_more_than_one_log_entry_holds() {
    let net = roundtable_client::internal::testing::Net::new();
    let push = "local n for i = 1, 400 do n = redis.call('rpush', 'l', string.rep('x', 10000)) end return n";
    for (script, expected) in [
        (push, ":400\n"),
        (push, ":800\n"),
        ("for i = 1, 500 do redis.call('lset', 'l', i, i) end return redis.call('llen', 'l')", ":800\n"),
        (
            "for i = 1, 5100 do redis.call('incr', '{t}' .. i) end return redis.call('lpush', 'l', 1)",
            ":801\n",
        ),
        (
            "return redis.call('get', '{t}1') + redis.call('get', '{t}999') + redis.call('lindex', 'l', 501)",
            ":502\n",
        ),
    ] {
        let (said, requests) = cost(&net, script).await;
        assert!(said == expected && requests < 100, "{script}: {said} after {requests} requests");
    }
    assert!(net.is_free());
}

#[tokio::test]
async fn neighbouring_scripts_commit_together_and_fail_alone() {
    let net = roundtable_client::internal::testing::Net::new();
    let (client, server) = (net.client().with_deadline(MAX_DEADLINE), session(None).shared.clone());
    server.scripts.add_after.store(u64::MAX, Ordering::Relaxed);
    let send = async |input: String| {
        answers_in(Session::of_script(Arc::clone(&server)), &client, input.as_bytes()).await
    };
    let count = "eval \"return redis.call('incr', KEYS[1])\" 1 n\n";
    assert!(send(count.repeat(50)).await.lines().eq((1..=50).map(|sum| format!(":{sum}"))));
    assert!(net.asked() < 10, "{}", net.asked());
    let refused = eval("redis.call('incr', 'n') redis.call('set', '', 1)");
    let said = send(format!("{count}{refused}\n{count}")).await;
    assert!(said.starts_with(":51\n-ERR ") && said.ends_with("\n:52\n"), "{said}");
}

#[tokio::test]
async fn neighbours_look_for_an_unknown_script_once() {
    let requests = async |scripts| {
        let (net, line) = (roundtable_client::internal::testing::Net::new(), format!("evalsha {:040} 0", 0));
        let said = said(&net.client().with_deadline(MAX_DEADLINE), &vec![&*line; scripts]).await;
        assert_eq!(said.matches("-NOSCRIPT").count(), scripts, "{said}");
        net.asked()
    };
    assert_eq!(requests(50).await, requests(1).await);
}

#[tokio::test]
async fn a_later_page_has_the_keys_that_a_neighbour_has_changed() {
    let client = long_deadline_client();
    let fill = eval("for i = 1, 3000 do redis.call('set', i, 1) end");
    let page = eval("return #redis.call('scan', redis.call('scan', 0)[1])[2]");
    said(&client, &[&fill]).await;
    let alone = said(&client, &[&page]).await;
    assert_eq!(said(&client, &[&fill, &page]).await, format!("$-1|{alone}"));
}

#[tokio::test]
async fn a_script_keeps_its_time_while_it_waits_for_an_endless_one() {
    let (client, server) = (long_deadline_client(), session(None).shared.clone());
    server.scripts.add_after.store(u64::MAX, Ordering::Relaxed);
    let send = async |seconds, script: &str| {
        let (client, input) =
            (client.with_deadline(Duration::from_secs(seconds)), format!("eval \"{script}\" 1 n\n"));
        answers_in(Session::of_script(Arc::clone(&server)), &client, input.as_bytes()).await
    };
    let quick = async {
        while !server.queues.has(b"n") {
            tokio::task::yield_now().await;
        }
        send(3, "return redis.call('incr', 'n')").await
    };
    assert_eq!(tokio::join!(send(4, "while true do end"), quick).1, ":1\n");
}

#[tokio::test]
async fn a_script_pops_from_a_list_that_is_too_long_to_fetch() {
    let net = roundtable_client::internal::testing::Net::new();
    cost(&net, "for i = 1, 5000 do redis.call('rpush', 'l', i .. string.rep(' ', 500)) end").await;
    let range = "local all = redis.call('lrange', 'l', 1, -2) return #all + all[1] + all[#all]";
    assert_eq!(cost(&net, range).await.0, ":9999\n");
    let pop = "local sum = 0 for i = 1, 4000 do sum = sum + redis.call('lpop', 'l') end return sum";
    let (said, requests) = cost(&net, pop).await;
    assert!(said == ":8002000\n" && requests < 100, "{said} after {requests} requests");
    assert_eq!(cost(&net, "return redis.call('lpop', 'l') + redis.call('llen', 'l')").await.0, ":5000\n");
}

#[tokio::test]
async fn a_script_may_return_the_backlog_that_it_has_moved() {
    let net = roundtable_client::internal::testing::Net::new();
    let script = "local all = {} for i = 1, 35 do all[i] = string.rep('x', 1e6) redis.call('rpush', 'l', all[i]) end return all";
    assert_eq!(cost(&net, script).await.0.lines().next(), Some("*35"));
}
