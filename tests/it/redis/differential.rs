//! The same random pipelines and transactions go to a node and to a real `redis-server`. Their answers must be equal, and
//! so must the messages that they publish.
//!
//! `SEED=N` repeats a run.

use std::fmt::Write as _;
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};

use crate::fixtures::redis::serve;
use crate::fixtures::skip::skip;
use crate::fixtures::swarm::{machine, on, start, within};

/// Commands in which each capital letter is drawn: a key, a value, a number, a field, seconds, a database, a channel. No
/// answer but that of `time` depends on the time, on an order that Redis doesn't promise, or on its version from 7.0 on.
const COMMANDS: &[&str] = &[
    "get K",
    "get K",
    "set K V",
    "set K V",
    "set K V nx",
    "set K V xx get",
    "set K V keepttl",
    "set K V ex S",
    "setnx K V",
    "setex K S V",
    "getset K V",
    "getdel K",
    "getex K persist",
    "getex K ex S",
    "mget K K K",
    "mset K V K V",
    "msetnx K V K V",
    "append K V",
    "strlen K",
    "getrange K 1 -2",
    "setrange K 2 V",
    "incr K",
    "decr K",
    "incrby K N",
    "del K",
    "del K K K",
    "unlink K K",
    "exists K K K",
    "type K",
    "rename K K",
    "renamenx K K",
    "copy K K",
    "copy K K replace",
    "copy K K db D",
    "copy K K db D replace",
    "move K D",
    "select D",
    "select D",
    "expire K S",
    "expire K S nx",
    "expire K S xx",
    "expire K -1",
    "persist K",
    "hset K F V",
    "hset K F V F V",
    "hsetnx K F V",
    "hget K F",
    "hmget K F F",
    "hgetall K",
    "hdel K F F",
    "hlen K",
    "hincrby K F N",
    "hexists K F",
    "ping",
    "time",
    "publish P V",
    "publish P V",
    "get",
    "set K V ex 0",
];
/// The same for collections, with an element, an index, a score, the end of a range of scores, and an id. Each kind mostly
/// has a key of its own, so that it grows.
const COLLECTIONS: &str = "lpush L E E,rpush L E E E,rpushx L E,lpop L,rpop L 2,lpop L 0,llen L,lrange L I I,lindex L I,\
    lset L I E,linsert L after E E,lrem L I E,ltrim L I I,lpos L E rank -1 count 0,lmove L L left right,rpoplpush L L,\
    lmpop 2 L L right count 2,blpop L L 0.001,blmove L L right right 0.001,\
    sadd T E E E,srem T E,scard T,smismember T E E,smove T T E,sintercard 2 T T,sinterstore T T T,sunionstore T T T,\
    sdiffstore T T T,zunion 2 T Z withscores,zinter 2 Z T weights 2 C aggregate min withscores,zdiffstore Z 2 Z Z,\
    zadd Z C E C E,zadd Z C E C E,zadd Z gt ch C E,zadd Z xx incr C E,zincrby Z C E,zrem Z E,zmscore Z E E,zrevrank Z E,\
    zcount Z B B,zrange Z I I rev withscores,zrangebyscore Z B B limit I I,zrevrangebyscore Z B B,zpopmin Z,zpopmax Z 2,\
    zrangestore Z Z B B byscore,zremrangebyrank Z I I,zremrangebyscore Z B B,zmpop 2 Z Z max,bzpopmin Z 0.001,\
    xadd X J f E,xadd X maxlen 3 9-* f E,xadd X 9-* f E g E,xlen X,xrange X J + count 2,xrevrange X + J,xdel X J,\
    xtrim X minid J,xread count 2 streams X X J J,hset H E E,hdel H E,hgetall H,hincrby H F 2,hmget H E F,\
    del L T,del Z X H,rename L L,copy Z Z replace,copy X X,rename H H,expire L S,type L,exists T Z X H";
/// Writes that an `EXPIRE` of their key often follows.
const SHORT_WRITES: &str = "incr K,incrby K N,set K V,set K V nx,append K V,getdel K,hset H E E,hsetnx H E E,hincrby H F N,\
    hdel H E,lpush L E E,rpush L E,rpushx L E,lpop L,sadd T E,zadd Z C E,zadd Z gt ch C E,zadd Z xx C E,zadd Z nx C E";
/// Two of them make a collection large.
static LONG: LazyLock<[String; 3]> = LazyLock::new(|| ["x", "y", "z"].map(|letter| letter.repeat(2100)));
/// What cannot be part of a transaction here, or is about one.
const OUTSIDE: &[&str] = &["dbsize", "dbsize", "keys K", "exec", "discard", "unwatch", "flushdb", "flushall"];
#[cfg(feature = "lua")]
const SCRIPTS: &[&str] = &[
    "eval return{redis.pcall('incr',KEYS[1]),redis.pcall('get',ARGV[1])} 1 K K",
    "eval return{redis.pcall('getset',ARGV[1],ARGV[2]),#redis.call('keys','*')} 0 K V",
    "eval return{redis.pcall('incr',KEYS[1]),redis.call('select',ARGV[1]),redis.pcall('append',KEYS[1],1),#redis.call('keys','*')} 1 K D",
    "eval return{redis.pcall('rpush',ARGV[1],ARGV[2]),redis.pcall('lpop',ARGV[1]),redis.pcall('lrange',ARGV[1],0,-1)} 0 L E",
    "eval return{redis.pcall('zadd',KEYS[1],1,ARGV[1]),redis.pcall('zpopmax',KEYS[1]),redis.pcall('zcard',KEYS[1])} 1 Z E",
    "eval return{struct.unpack('>!4bi3Hs',struct.pack('>!4bi3Hs',ARGV[1],ARGV[1],7,ARGV[2]))} 0 -3 V",
    "eval return{redis.pcall('incr',KEYS[1]),redis.call('time')} 1 K",
    "eval return{redis.call('publish',ARGV[1],type(redis.pcall('get',KEYS[1]))),redis.pcall('incr',KEYS[1]),redis.call('publish','news',ARGV[2])} 1 K P V",
];
#[cfg(not(feature = "lua"))]
const SCRIPTS: &[&str] = &["echo V"];

fn draw(rng: &mut StdRng, commands: &[&'static str]) -> Vec<&'static str> {
    let command = commands.choose(rng).unwrap();
    let word = |word| {
        let choice: &[&str] = match word {
            "K" => &["a", "b", "c", "d", "e", "f", "x{1}", "y{1}"],
            "V" => &["1", "-7", "41", "007", "text", "9223372036854775807"],
            "N" => &["1", "-5", "9223372036854775807", "x"],
            "F" => &["f", "g", "h"],
            "S" => &["100000"],
            "P" => &["news", "notes", "unheard"],
            "D" => &["0", "1", "15"],
            "L" | "T" | "Z" | "X" | "H" if rng.random_ratio(1, 12) => &["a", "L", "Z"],
            "L" => &["L", "L2"],
            "T" => &["T", "T2"],
            "Z" => &["Z", "Z2"],
            "X" => &["X", "X2"],
            "H" => &["H", "H2"],
            "E" => &["p", "q", "", "7", &LONG[0], &LONG[1], &LONG[2]],
            "I" => &["0", "0", "1", "3", "-1", "-1", "-2", "100", "-100"],
            "C" => &["1", "2", "-2.5", "0.25", "inf"],
            "B" => &["-inf", "+inf", "1", "(1", "2", "(3"],
            "J" => &["0", "1-1", "5", "9-0", "9-2", "9-9"],
            word => return word,
        };
        *choice.choose(rng).unwrap()
    };
    command.split(' ').map(word).collect()
}

/// One or two writes to a key and its `EXPIRE`, between commands that join no group. Then a look at what they have left.
fn short_pipeline(rng: &mut StdRng) -> Vec<Vec<&'static str>> {
    let writes: Vec<_> = SHORT_WRITES.split(',').collect();
    let first = draw(rng, &writes);
    let (key, mut second) = (first[1], draw(rng, &["ltrim L I I", "ltrim L 0 I", "ltrim L I -1", "incr K"]));
    second[1] = key;
    let mut commands = vec![vec!["dbsize"], first];
    commands.extend(rng.random::<bool>().then_some(second));
    commands.extend([
        vec!["expire", key, "100000"],
        vec!["dbsize"],
        vec!["exists", key],
        vec!["persist", key],
    ]);
    commands
}

fn pipeline(rng: &mut StdRng) -> Vec<Vec<&'static str>> {
    let mut commands = Vec::new();
    // Some pipelines have few kinds of commands: those take other ways.
    let all = if rng.random() { COMMANDS.to_vec() } else { COLLECTIONS.split(',').collect() };
    let few: Vec<_> = (0..3).map(|_| *all.choose(rng).unwrap()).collect();
    let usual = if rng.random_ratio(1, 3) { &few[..] } else { &all[..] };
    // A connection that a whole process shares has many scripts and `MULTI`s between its plain commands.
    let kinds = if rng.random_ratio(1, 4) { 1..6 } else { 0..30 };
    for _ in 0..rng.random_range(1..16) {
        match rng.random_range(kinds.clone()) {
            0 => commands.push(draw(rng, OUTSIDE)),
            1 => commands.push(draw(rng, SCRIPTS)),
            6 | 7 => commands.extend(short_pipeline(rng)),
            2 | 3 => {
                if rng.random() {
                    // It exists: a key that comes and goes between two looks is not noticed.
                    commands.extend([vec!["set", "a", "1"], vec!["watch", "a"]]);
                    commands.extend(rng.random_ratio(1, 4).then(|| draw(rng, &["select D"])));
                    commands.push(draw(
                        rng,
                        &["set K V", "del K", "get K", "set K V nx", "expire K S", "flushdb"],
                    ));
                }
                commands.push(vec!["multi"]);
                for _ in 0..rng.random_range(0..6) {
                    let kind = if rng.random_ratio(1, 8) { SCRIPTS } else { usual };
                    commands.push(draw(rng, kind));
                }
                commands.push(vec![if rng.random_ratio(1, 8) { "discard" } else { "exec" }]);
            }
            _ => commands.push(draw(rng, usual)),
        }
    }
    commands
}

/// Transactions beyond one log entry, by their bytes or their keys, each followed by reads of what it has left.
fn staged_pipelines() -> Vec<Vec<Vec<String>>> {
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let lines = |lines: &str| lines.split(',').map(words).collect::<Vec<_>>();
    let long = |command: &str| -> Vec<_> {
        (0..5).map(|number| words(&format!("{command}{number}{}", "x".repeat(900_000)))).collect()
    };
    let many = |each: fn(u32) -> String| (0..5100).map(each).map(|line| words(&line)).collect::<Vec<_>>();
    let transaction = |before, commands, after, reads| {
        [lines("multi"), lines(before), commands, lines(after), lines("exec"), lines(reads)].concat()
    };
    vec![
        lines("set L string ex 100000,set text x"),
        transaction("del L", long("rpush L "), "lpop L,publish news list", "llen L,ttl L,lindex L -1"),
        transaction("del L", long("sadd L "), "incr text,llen L,time", "scard L,type L"),
        transaction(
            "publish news before",
            many(|number| format!("mset a{number} {number} b{number} x")),
            "incr a7,incr b7,publish notes after",
            "dbsize,mget a0 a7 b7 a5099",
        ),
        transaction(
            "time",
            many(|number| format!("rename a{number} c{number}")),
            "rename a0 b0",
            "dbsize,keys a*,keys c5099,mget c0 c7 b0",
        ),
        // A watched key has changed.
        [
            lines("watch text,append text y"),
            transaction("del L", long("rpush L "), "publish news no", "type L"),
        ]
        .concat(),
    ]
}

/// The next answer or message, as its lines.
async fn answer(server: &mut BufReader<impl AsyncRead + Unpin>) -> String {
    let (mut answer, mut lines) = (String::new(), 1);
    while lines > 0 {
        let start = answer.len();
        assert!(within("an answer", server.read_line(&mut answer)).await.unwrap() > 0);
        let (kind, rest) = answer[start..].trim_end().split_at(1);
        let length = rest.parse::<usize>();
        lines += if kind == "*" { length.clone().unwrap_or(0) } else { 0 };
        lines -= 1;
        if kind == "$" && length.is_ok() {
            server.read_line(&mut answer).await.unwrap();
        }
    }
    answer
}

/// The answer to each command. A time between the first command and the last answer reads `now`.
async fn answers(
    server: &mut BufReader<impl AsyncRead + AsyncWrite + Unpin>,
    commands: &[Vec<impl AsRef<str>>],
) -> Vec<String> {
    let mut request = String::new();
    for command in commands {
        let _ = write!(request, "*{}\r\n", command.len());
        for word in command.iter().map(AsRef::as_ref) {
            let _ = write!(request, "${}\r\n{word}\r\n", word.len());
        }
    }
    let (began, mut answers) = (UNIX_EPOCH.elapsed().unwrap().as_micros(), Vec::new());
    server.write_all(request.as_bytes()).await.unwrap();
    for _ in commands {
        answers.push(answer(server).await);
    }
    let meanwhile = began..=UNIX_EPOCH.elapsed().unwrap().as_micros();
    let is_now = |seconds: &str, micros: &str| match (seconds.parse::<u64>(), micros.parse::<u32>()) {
        (Ok(seconds), Ok(micros @ ..1_000_000)) => {
            meanwhile.contains(&Duration::new(seconds, micros * 1000).as_micros())
        }
        _ => false,
    };
    let without_times = |answer: &String| {
        let mut lines = Vec::new();
        for line in answer.lines() {
            lines.push(line);
            if matches!(lines[..], [.., "*2", "$10", seconds, _, micros] if is_now(seconds, micros)) {
                lines.splice(lines.len() - 5.., ["now"]);
            }
        }
        lines.join("|")
    };
    answers.iter().map(without_times).collect()
}

/// The messages that a subscriber has got before the one that says `end`.
async fn messages(subscriber: &mut BufReader<impl AsyncRead + Unpin>) -> Vec<String> {
    let mut messages = Vec::new();
    loop {
        match answer(subscriber).await {
            last if last.ends_with("\nend\r\n") => return messages,
            message => messages.push(message),
        }
    }
}

/// Sends the pipelines to both servers. `run` names them in a failure.
async fn compare(run: &str, pipelines: impl IntoIterator<Item = Vec<Vec<impl AsRef<str>>>>) {
    let machine = machine();
    let socket = machine.path().join("redis.sock");
    let mut command = tokio::process::Command::new("redis-server");
    // Its hashes then keep their order, and its short waits are short.
    command.args(["--hash-max-listpack-value", "9999", "--hz", "500"]);
    command.args(["--port", "0", "--save", "", "--unixsocket"]).arg(&socket).current_dir(machine.path());
    let Ok(_process) = command.stdout(Stdio::null()).kill_on_drop(true).spawn() else {
        return skip("there is no redis-server here");
    };
    let listens = async {
        loop {
            match UnixStream::connect(&socket).await {
                Ok(stream) => break BufReader::new(stream),
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let mut theirs = within("redis-server listens", listens).await;
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    let mut ours = BufReader::new(TcpStream::connect(server.address()).await.unwrap());
    let mut their_subscriber = BufReader::new(UnixStream::connect(&socket).await.unwrap());
    let mut our_subscriber = BufReader::new(TcpStream::connect(server.address()).await.unwrap());
    let subscribe = [vec!["subscribe", "news"], vec!["psubscribe", "no*"]];
    assert_eq!(
        answers(&mut our_subscriber, &subscribe).await,
        answers(&mut their_subscriber, &subscribe).await
    );
    for commands in pipelines {
        let (said, expected) = (answers(&mut ours, &commands).await, answers(&mut theirs, &commands).await);
        if let Some(number) = said.iter().zip(&expected).position(|(said, expected)| said != expected) {
            let words = commands[..=number].iter().map(|words| words.iter().map(AsRef::as_ref));
            let sent: Vec<_> =
                words.map(|words| words.map(|it| format!("{it:.200}")).collect::<Vec<_>>()).collect();
            let (said, expected) = (&said[number], &expected[number]);
            panic!(
                "{run}: {said:.9999}, not {expected:.9999}, to the last of {:?}",
                &sent[number.saturating_sub(99)..]
            );
        }
    }
    let end = [vec!["publish", "news", "end"]];
    assert_eq!(answers(&mut ours, &end).await, answers(&mut theirs, &end).await);
    assert_eq!(messages(&mut our_subscriber).await, messages(&mut their_subscriber).await, "{run}");
    server.stop().await;
}

async fn compare_random(pipelines: usize) {
    let seed = std::env::var("SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    let mut rng = StdRng::seed_from_u64(seed);
    compare(&format!("SEED={seed}"), (0..pipelines).map(|_| pipeline(&mut rng))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn random_pipelines_are_answered_as_by_redis() {
    compare_random(600).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn thousands_of_random_pipelines_are_answered_as_by_redis() {
    compare_random(5000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn transactions_in_pieces_are_answered_as_by_redis() {
    compare("in pieces", staged_pipelines()).await;
}
