//! The same random pipelines and transactions go to a node and to a real `redis-server`. Their answers must be equal.
//!
//! `SEED=N` repeats a run.

use std::fmt::Write as _;
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};

use super::redis::serve;
use super::skip::skip;
use super::swarm::{machine, on, start, within};

/// Commands in which each capital letter is drawn: a key, a value, a number, a field, seconds, a database. No answer depends on the
/// time, on an order that Redis doesn't promise, or on its version from 7.0 on.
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

fn pipeline(rng: &mut StdRng) -> Vec<Vec<&'static str>> {
    let mut commands = Vec::new();
    // Some pipelines have few kinds of commands: those take other ways.
    let all = if rng.random() { COMMANDS.to_vec() } else { COLLECTIONS.split(',').collect() };
    let few: Vec<_> = (0..3).map(|_| *all.choose(rng).unwrap()).collect();
    let usual = if rng.random_ratio(1, 3) { &few[..] } else { &all[..] };
    for _ in 0..rng.random_range(1..16) {
        match rng.random_range(0..30) {
            0 => commands.push(draw(rng, OUTSIDE)),
            1 => commands.push(draw(rng, SCRIPTS)),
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

/// The answer to each command, as its lines.
async fn answers(
    server: &mut BufReader<impl AsyncRead + AsyncWrite + Unpin>,
    commands: &[Vec<&str>],
) -> Vec<String> {
    let mut request = String::new();
    for command in commands {
        let _ = write!(request, "*{}\r\n", command.len());
        for word in command {
            let _ = write!(request, "${}\r\n{word}\r\n", word.len());
        }
    }
    server.write_all(request.as_bytes()).await.unwrap();
    let mut answers = vec![String::new(); commands.len()];
    for answer in &mut answers {
        let mut lines = 1;
        while lines > 0 {
            let start = answer.len();
            assert!(within("an answer", server.read_line(answer)).await.unwrap() > 0);
            let (kind, rest) = answer[start..].trim_end().split_at(1);
            let length = rest.parse::<usize>();
            lines += if kind == "*" { length.clone().unwrap_or(0) } else { 0 };
            lines -= 1;
            if kind == "$" && length.is_ok() {
                server.read_line(answer).await.unwrap();
            }
        }
    }
    answers
}

async fn compare(pipelines: usize) {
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
    let seed = std::env::var("SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    let mut rng = StdRng::seed_from_u64(seed);
    for _ in 0..pipelines {
        let commands = pipeline(&mut rng);
        let (said, expected) = (answers(&mut ours, &commands).await, answers(&mut theirs, &commands).await);
        for (number, (said, expected)) in said.iter().zip(&expected).enumerate() {
            assert_eq!(said, expected, "SEED={seed}: the last of {:?}", &commands[..=number]);
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn random_pipelines_are_answered_as_by_redis() {
    compare(600).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn thousands_of_random_pipelines_are_answered_as_by_redis() {
    compare(5000).await;
}
