//! The swarm over HTTP, as `curl`, a load balancer, Prometheus and a hostile web page see it.

use std::fmt::Write as _;
use std::time::Duration;

use roundtable::Rights;
use roundtable::http::{Access, Address, Listener, Server};
use roundtable_net::LinkBudget;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::fixtures::openapi::assert_described;
use crate::fixtures::redis::{self, Redis};
use crate::fixtures::shards;
use crate::fixtures::swarm::{Process, client_of, machine, on, private_swarm, settled, start, within};

/// An answer, with its head as text.
#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }

    fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
}

/// Serves HTTP for a process, at any free port.
async fn serve<P: Process>(process: &P) -> Server {
    let any: Address = "127.0.0.1:0".parse().unwrap();
    Listener::bind(any, Access::default()).await.unwrap().serve(&client_of(process))
}

async fn connect(server: &Server, request: &str, headers: &[&str], body: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    let mut head = format!("{request} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
    if !headers.iter().any(|header| header.starts_with("Host:")) {
        let _ = write!(head, "Host: {}\r\n", server.address());
    }
    for header in headers {
        let _ = write!(head, "{header}\r\n");
    }
    stream.write_all(format!("{head}\r\n{body}").as_bytes()).await.unwrap();
    BufReader::new(stream)
}

fn token(server: &Server) -> String {
    format!("Authorization: Bearer {}", server.link().split_once('#').unwrap().1)
}

/// A request without the token.
async fn bare(server: &Server, request: &str, headers: &[&str], body: &str) -> Answer {
    let mut text = String::new();
    let mut stream = connect(server, request, headers, body).await;
    within(request, stream.read_to_string(&mut text)).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let mut answer = Answer { status, head: head.to_owned(), body: body.to_owned() };
    if answer.header("transfer-encoding") == Some("chunked") {
        // Lengths and data take turns, and JSON has no such line end.
        answer.body = body.split("\r\n").skip(1).step_by(2).collect();
    }
    assert_described(request, status, answer.header("content-type"), &answer.body);
    answer
}

async fn ask(server: &Server, request: &str, headers: &[&str], body: &str) -> Answer {
    let token = token(server);
    bare(server, request, &[headers, &[&token]].concat(), body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_all_kinds_are_answered_as_described() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let (server, port) = (serve(&node).await, redis::serve(&node).await);
    let mut writer = Redis::connect(&port.address().to_string()).await;
    for command in ["set a 1", "hset b f 1", "rpush c 1", "sadd d 1", "zadd e 1 m", "xadd f * f 1"] {
        let words: Vec<&str> = command.split(' ').collect();
        writer.ask(&words).await.unwrap();
        for route in ["kv/", "kv?prefix=", "where/"] {
            assert_eq!(ask(&server, &format!("GET /v1/{route}{}", words[1]), &[], "").await.status, 200);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_reaches_the_owner_of_its_shard() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    let _member =
        shards::spawn(client_of(&node).shards("shop/carts").serve(shards::echo).count(2).name("\"a\"\n"));
    let route = "POST /v1/shards/shop%2Fcarts/cart/42";
    let answer = ask(&server, route, &[], "<soup>").await;
    assert_eq!((answer.status, answer.body.as_str()), (200, "<soup>"));
    assert_eq!(answer.header("content-type"), Some("application/octet-stream; charset=utf-8"));
    let failed = ask(&server, route, &[], "fail").await;
    assert_eq!((failed.status, &failed.json()["written"]), (504, &Value::Null));
    let error = ask(&server, route, &[], "error").await;
    assert_eq!((error.status, error.json()["error"].as_str()), (422, Some("no such cart")));
    let is_counted = async {
        let failures = r#"roundtable_pool_failures_total{pool="shop/carts",member="\"a\" ","#;
        let has_one =
            |text: String| text.lines().any(|line| line.starts_with(failures) && line.ends_with("} 1"));
        while !has_one(ask(&server, "GET /metrics/pools/shop/carts", &[], "").await.body) {}
    };
    within("the metrics have the failure", is_counted).await;
    assert_eq!(ask(&server, "GET /v1/shards/shop%2Fcarts/cart/42", &[], "").await.status, 405);
    for (rights, status) in [(Rights::Read("shop/".into()), 403), (Rights::Write("shop/".into()), 200)] {
        let ticket = client_of(&node).issue_ticket(rights, "test").await.unwrap().ticket;
        assert_eq!(
            bare(&server, route, &[&format!("Authorization: Bearer {ticket}")], "").await.status,
            status
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_read_and_written_under_the_conditions_of_http() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    let key = "/v1/kv/a%20key/with/slashes";
    assert_eq!(ask(&server, &format!("GET {key}"), &[], "").await.status, 404);
    let written = ask(&server, &format!("PUT {key}"), &["If-None-Match: *"], "first").await;
    let tag = written.header("etag").unwrap().to_owned();
    assert_eq!(
        (written.status, tag.trim_matches('"')),
        (200, written.json()["version"].to_string().as_str())
    );
    assert_eq!(client_of(&node).get("a key/with/slashes").await.unwrap().unwrap().value, b"first");

    let again = ask(&server, &format!("PUT {key}"), &["If-None-Match: *"], "second").await;
    assert_eq!(
        (again.status, again.header("etag"), &again.json()["written"]),
        (412, Some(&*tag), &false.into())
    );
    let matching = format!("If-Match: {tag}");
    let changed = ask(&server, &format!("PUT {key}?ttl=1h"), &[&matching], "second").await;
    assert_eq!(changed.status, 200);
    assert_eq!(ask(&server, &format!("DELETE {key}"), &[&matching], "").await.status, 412);

    let read = ask(&server, &format!("GET {key}"), &[], "").await;
    assert_eq!((read.status, &*read.body, read.header("etag")), (200, "second", changed.header("etag")));
    assert!(read.header("roundtable-ttl-ms").unwrap().parse::<u64>().unwrap() > 3_000_000);
    let known = format!("If-None-Match: {}", changed.header("etag").unwrap());
    assert_eq!(ask(&server, &format!("GET {key}"), &[&known], "").await.status, 304);
    let weak = known.replace(": ", ": W/");
    assert_eq!(ask(&server, &format!("GET {key}"), &[&weak], "").await.status, 304);
    assert_eq!(ask(&server, &format!("HEAD {key}"), &[], "").await.header("content-length"), Some("6"));

    assert_eq!(ask(&server, &format!("DELETE {key}"), &[], "").await.json()["existed"], true);
    assert_eq!(ask(&server, &format!("DELETE {key}"), &[], "").await.json()["existed"], false);
    // What the server does not understand, it does not ignore.
    assert_eq!(ask(&server, &format!("PUT {key}?tll=1h"), &[], "x").await.status, 400);
    assert_eq!(
        ask(&server, &format!("POST {key}"), &[], "x").await.header("allow"),
        Some("GET, PUT, DELETE")
    );
    assert_eq!(ask(&server, &format!("PUT {key}"), &[], &"x".repeat((1 << 20) + 1)).await.status, 413);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_of_a_body_is_not_taken_for_the_whole() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    assert_eq!(ask(&server, "PUT /v1/kv/file", &[], "head and tail").await.status, 200);
    let range = "Content-Range: bytes 9-12/13";
    for request in ["PUT /v1/kv/file", "POST /v1/registrations/file?claim=word"] {
        let refused = ask(&server, request, &[range], "tail").await;
        assert_eq!((refused.status, &refused.json()["written"]), (400, &false.into()), "{request}");
        assert!(refused.body.contains("Content-Range"), "{refused:?}");
    }
    // A client that is still sending gets the refusal too.
    assert_eq!(ask(&server, "PUT /v1/kv/file", &[range], &"x".repeat(1 << 20)).await.status, 400);
    // A read has no body that the header could describe.
    assert_eq!(ask(&server, "GET /v1/kv/file", &[range], "").await.body, "head and tail");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrapping_is_not_stored_as_the_value() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    for path in ["/v1/kv/file", "/v1/datasets/file"] {
        let put = format!("PUT {path}");
        // `curl -d` sends the first.
        for header in ["Content-Type: application/x-www-form-urlencoded", "Content-Encoding: identity"] {
            assert_eq!(ask(&server, &put, &[header], "a=plain").await.status, 200, "{path} {header}");
        }
        for header in [
            "Content-Type: multipart/form-data; boundary=x",
            "Content-Type: Multipart/Form-Data ;boundary=x",
            "Content-Encoding: gzip",
            "Content-Encoding: identity, br",
        ] {
            let refused = ask(&server, &put, &[header], "wrapped").await;
            assert_eq!((refused.status, &refused.json()["written"]), (415, &false.into()), "{path} {header}");
            assert_eq!(ask(&server, &format!("GET {path}"), &[header], "").await.body, "a=plain");
        }
        // Some clients send the same headers with each request.
        let deleted = ask(&server, &format!("DELETE {path}"), &["Content-Encoding: gzip"], "").await;
        assert_eq!(deleted.json()["existed"], true);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tag_of_a_dataset_does_not_repeat_in_another_swarm() {
    let machines = [machine(), machine()];
    let mut written = Vec::new();
    for machine in &machines {
        let node = start(on(machine).partitions(1)).await;
        let server = serve(&node).await;
        let response = ask(&server, "PUT /v1/datasets/model", &[], "data").await;
        written.push((response, server, node));
    }
    let [(earlier, ..), (current, server, _)] = &written[..] else { unreachable!() };
    let version = format!("\"{}\"", current.json()["version"]);
    let (earlier, current) = (earlier.header("etag").unwrap(), current.header("etag").unwrap());
    // The other swarm's tag, in case its version is the same.
    let earlier = &format!("{}-{}", version.trim_end_matches('"'), earlier.split_once('-').unwrap().1);
    for (method, condition, tag, status) in [
        ("GET", "If-None-Match", current, 304),
        ("GET", "If-None-Match", earlier, 200),
        ("GET", "If-None-Match", &version, 200),
        ("GET", "If-Match", earlier, 412),
        ("PUT", "If-Match", earlier, 412),
        ("DELETE", "If-Match", earlier, 412),
        ("PUT", "If-None-Match", &version, 412),
        ("GET", "If-Match", &version, 200),
        ("PUT", "If-Match", &version, 200),
    ] {
        let (request, header) = (format!("{method} /v1/datasets/model"), format!("{condition}: {tag}"));
        assert_eq!(ask(server, &request, &[&header], "").await.status, status, "{method} {header}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_listed_page_by_page() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    for number in 0..25 {
        client_of(&node).put(format!("user/ {number:02}"), "v").await.unwrap();
    }
    client_of(&node).put("other", "v").await.unwrap();
    let (mut keys, mut after) = (Vec::new(), String::new());
    loop {
        let page =
            ask(&server, &format!("GET /v1/kv?prefix=user/&limit=10&page={after}"), &[], "").await.json();
        let entries = page["entries"].as_array().unwrap();
        assert!(entries.len() <= 10);
        keys.extend(entries.iter().map(|entry| entry["key"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else { break };
        next.clone_into(&mut after);
    }
    assert_eq!(keys, (0..25).map(|number| format!("user/ {number:02}")).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_atomic_listing_is_whole_or_refused() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    client_of(&node).put_many((0..150).map(|number| (format!("db/{number}"), "v"))).await.unwrap();
    let list = async |more| ask(&server, &format!("GET /v1/kv?prefix=db/&{more}"), &[], "").await;
    assert_eq!(list("atomic=true").await.body, list("limit=150").await.body);
    assert_eq!(list("atomic=true&limit=150").await.status, 200);
    for (more, why) in
        [("atomic=true&limit=149", "more than 149 keys"), ("atomic=true&after=db/1", "no pages")]
    {
        let answer = list(more).await;
        assert!(answer.status == 400 && answer.body.contains(why), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn reads_of_a_prefix_through_any_interface_see_no_half_of_a_transaction() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let (client, server, port) = (client_of(&node), serve(&node).await, redis::serve(&node).await);
    client.put_many((0..40).map(|number| (format!("order/open/{number}"), "v"))).await.unwrap();
    let moves = async {
        for (from, to) in [("open", "paid"), ("paid", "open")].into_iter().cycle() {
            for number in 0..40 {
                let moved = client.transaction().delete(format!("order/{from}/{number}"));
                moved.put(format!("order/{to}/{number}"), "v").commit().await.unwrap();
            }
        }
    };
    let reads = async {
        for _ in 0..20 {
            let page = ask(&server, "GET /v1/kv?prefix=order/&limit=40", &[], "").await.json();
            assert!(page["entries"].as_array().unwrap().len() == 40 || !page["next"].is_null(), "{page}");
            let mut redis = Redis::connect(&port.address().to_string()).await;
            assert_eq!(redis.ask(&["keys", "order/*"]).await.unwrap(), "*40");
            assert_eq!(client.job("count").keys("order/").collect(|_| {}).await.unwrap().0, [b"40"]);
        }
    };
    tokio::select! {
        () = moves => {}
        () = within("the reads", reads) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_collection_comes_whole_or_as_an_error() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    let list = client_of(&node).list("large");
    let grow = async |elements| {
        for _ in 0..elements {
            list.push_back(vec![b'x'; 500_000]).await.unwrap();
        }
    };
    grow(4).await;
    let length = |json: Value| json.as_array().map(Vec::len);
    assert_eq!(length(ask(&server, "GET /v1/kv/large", &[], "").await.json()), Some(4));
    assert_eq!(length(machine.out("watch large --count 1 -- cat").parse().unwrap()), Some(4));
    let entry = &ask(&server, "GET /v1/kv?prefix=large", &[], "").await.json()["entries"][0];
    assert!(entry["value"].is_null() && entry["error"].is_string() && entry["length"] == 4, "{entry}");
    grow(14).await;
    let refused = ask(&server, "GET /v1/kv/large", &[], "").await;
    assert!(refused.status == 400 && refused.body.contains("more than 8 MiB"), "{}", refused.status);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_is_deleted_only_by_a_request_that_means_all_of_it() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    let (server, client) = (serve(&node).await, client_of(&node));
    client.put_many((0..50).map(|number| (format!("user/ {number}"), "v"))).await.unwrap();
    client.put("users", "v").await.unwrap();
    for (path, headers, body, status) in [
        ("kv", &[][..], "", 400),
        ("kv?prefix=", &[], "", 400),
        ("kv?prefix=user/&limit=1", &[], "", 400),
        ("kv?prefix=user/&prefix=other/", &[], "", 400),
        ("kv?prefix=user/", &["If-Match: \"1\""], "", 400),
        ("kv?prefix=user/", &[], "limit=1", 400),
        ("kv/user/?prefix", &[], "", 400),
        ("kv/user/", &[], "", 200),
    ] {
        assert_eq!(ask(&server, &format!("DELETE /v1/{path}"), headers, body).await.status, status, "{path}");
    }
    let delete = "DELETE /v1/kv?prefix=user/+";
    assert_eq!(bare(&server, delete, &[], "").await.status, 401);
    assert_eq!(ask(&server, delete, &[], "").await.json(), json!({"deleted": true, "count": 50}));
    assert_eq!(ask(&server, delete, &[], "").await.json(), json!({"deleted": false, "count": 0}));
    assert!(client.get("users").await.unwrap().is_some());
}

/// Reads events until one has this name and mentions this text.
async fn event(stream: &mut BufReader<TcpStream>, name: &str, text: &str) -> Value {
    let found = async {
        let mut last = String::new();
        loop {
            let mut line = String::new();
            assert_ne!(stream.read_line(&mut line).await.unwrap(), 0, "the stream ended before `{name}`");
            if let Some(data) = line.strip_prefix("data: ")
                && last.trim() == format!("event: {name}")
                && data.contains(text)
            {
                return serde_json::from_str(data).unwrap();
            }
            last = line;
        }
    };
    within(name, found).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_watch_tells_every_change_also_when_leaders_change() {
    let machine = machine();
    let nodes = [start(on(&machine)).await, start(on(&machine)).await, start(on(&machine)).await];
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    let client = client_of(&nodes[0]);
    client.put("job/1", "old").await.unwrap();
    let server = serve(&nodes[0]).await;
    let mut watch = connect(&server, "GET /v1/watch?prefix=job/", &[&token(&server)], "").await;
    event(&mut watch, "put", "old").await;
    event(&mut watch, "listed", "").await;
    client.put("other", "not told").await.unwrap();
    client.put("job/1", "new").await.unwrap();
    assert_eq!(event(&mut watch, "put", "new").await["key"], "job/1");
    client.put("job/2", "two").await.unwrap();
    event(&mut watch, "put", "job/2").await;
    client.delete("job/1").await.unwrap();
    event(&mut watch, "deleted", "job/1").await;
    client.put_with_ttl("job/3", "short", Duration::from_millis(50)).await.unwrap();
    event(&mut watch, "deleted", "job/3").await;

    // A third of the partitions get other leaders, which have recorded nothing.
    let [first, second, third] = nodes;
    drop(third);
    for number in 0..50 {
        client.put(format!("job/after/{number}"), "crash").await.unwrap();
    }
    client.delete("job/2").await.unwrap();
    let mut told = std::collections::BTreeSet::new();
    while told.len() < 50 {
        told.insert(event(&mut watch, "put", "job/after/").await["key"].to_string());
    }
    drop((first, second));
}

/// Behind a proxy, all clients have one address.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn watches_and_waits_from_one_address_leave_room_for_other_requests() {
    let machine = machine();
    let node = start(on(&machine).partitions(2)).await;
    let server = serve(&node).await;
    let client = client_of(&node);
    let lasting = LinkBudget::of_this_process().http.div_ceil(2);
    let held = client.lock("taken").acquire().await.unwrap();
    let _waits = connect(&server, "POST /v1/locks/taken?wait=1m", &[&token(&server)], "").await;
    let waits = async { while client.lock_state("taken").await.unwrap().unwrap().waiters.is_empty() {} };
    within("one waits", waits).await;
    let mut watches = Vec::new();
    for number in 1..lasting {
        let request = if number == 1 { "GET /v1/watch?key=k" } else { "GET /v1/watch?prefix=k" };
        let mut watch = connect(&server, request, &[&token(&server)], "").await;
        let mut line = String::new();
        while !line.starts_with("x-accel-buffering: no") {
            line.clear();
            assert_ne!(within("its head", watch.read_line(&mut line)).await.unwrap(), 0, "{}", watches.len());
            assert_ne!(line, "\r\n", "nginx would keep the events");
        }
        watches.push(watch);
    }
    assert_eq!(ask(&server, "HEAD /v1/watch?key=k", &[], "").await.status, 503);
    assert_eq!(bare(&server, "GET /livez", &[], "").await.status, 200);
    for watch in &mut watches {
        event(watch, "listed", "").await;
    }
    assert_eq!(ask(&server, "PUT /v1/kv/k", &[], "told").await.status, 200);
    for watch in &mut watches {
        event(watch, "put", "told").await;
    }
    drop(held);
}

#[tokio::test(flavor = "multi_thread")]
async fn at_its_share_an_address_loses_an_idle_connection_or_reads_503() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    let mut watch = connect(&server, "GET /v1/watch?key=k", &[&token(&server)], "").await;
    event(&mut watch, "listed", "").await;
    let mut unused = Vec::new();
    for _ in 0..LinkBudget::of_this_process().http.div_ceil(4) {
        unused.push(TcpStream::connect(server.address()).await.unwrap());
    }
    let refused = ask(&server, "PUT /v1/kv/k", &[], &"x".repeat(500_000)).await;
    assert_eq!((refused.status, refused.header("retry-after")), (503, Some("1")));
    assert_eq!(refused.json()["written"], false);

    let mut pooled = unused.pop().unwrap();
    pooled.write_all(b"HEAD /livez HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    within("it has had an answer", pooled.read_u8()).await.unwrap();
    assert_eq!(ask(&server, "PUT /v1/kv/k", &[], "told").await.status, 200);
    within("the idle one is closed", pooled.read_to_end(&mut Vec::new())).await.unwrap();
    event(&mut watch, "put", "told").await;
    assert_eq!(unused[0].try_read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_text_names_its_character_set() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    client_of(&node).put("text", "Zürich").await.unwrap();
    client_of(&node).put("bytes", b"Z\xfcrich".to_vec()).await.unwrap();
    for (request, expected) in [
        ("GET /v1/kv/text", "application/octet-stream; charset=utf-8"),
        ("GET /v1/kv/bytes", "application/octet-stream"),
        ("GET /v1/watch?key=text", "text/event-stream; charset=utf-8"),
    ] {
        let mut lines = connect(&server, request, &[&token(&server)], "").await.lines();
        let kind = loop {
            let line = within(request, lines.next_line()).await.unwrap().unwrap();
            if let Some(kind) = line.strip_prefix("content-type: ") {
                break kind.to_owned();
            }
        };
        assert_eq!(kind, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_held_by_its_claim_through_any_node() {
    let machine = machine();
    let nodes = [start(on(&machine)).await, start(on(&machine)).await];
    let (one, other) = (serve(&nodes[0]).await, serve(&nodes[1]).await);
    let taken = ask(&one, "POST /v1/locks/nightly?lease=5m&note=me", &[], "").await;
    assert_eq!(taken.status, 200, "{taken:?}");
    let claim = taken.json()["claim"].as_str().unwrap().to_owned();
    assert_eq!(ask(&other, "POST /v1/locks/nightly", &[], "").await.status, 409);
    assert_eq!(ask(&other, "POST /v1/locks/nightly?wait=50ms", &[], "").await.status, 409);
    let renewed = ask(&other, &format!("PUT /v1/locks/nightly?claim={claim}"), &[], "").await;
    assert_eq!(renewed.json()["token"], taken.json()["token"]);
    let seen = ask(&other, "GET /v1/locks/nightly", &[], "").await.json();
    assert_eq!((&seen["holders"][0]["note"], seen["waiters"].as_array().unwrap().len()), (&"me".into(), 0));
    // The claim is the holder's secret.
    assert!(!seen.to_string().contains(&claim));

    let next = ask(&one, "POST /v1/locks/nightly?wait=1m&lease=5m&claim=mine", &[], "");
    let release = async {
        let waits = async {
            while client_of(&nodes[0]).lock_state("nightly").await.unwrap().unwrap().waiters.is_empty() {}
        };
        within("the next one waits", waits).await;
        ask(&other, &format!("DELETE /v1/locks/nightly?claim={claim}"), &[], "").await
    };
    let (next, released) = tokio::join!(next, release);
    assert_eq!((next.status, released.status), (200, 200));
    assert!(next.json()["token"].as_u64() > taken.json()["token"].as_u64());
    // A repeated request takes it once.
    let repeated = ask(&other, "POST /v1/locks/nightly?claim=mine", &[], "").await;
    assert_eq!(repeated.json(), next.json());
    let late = ask(&one, &format!("PUT /v1/locks/nightly?claim={claim}"), &[], "").await;
    assert_eq!(late.status, 409);

    let token = taken.json()["token"].as_u64().unwrap();
    let later = next.json()["token"].as_u64().unwrap();
    assert_eq!(ask(&one, &format!("PUT /v1/kv/report?token={later}"), &[], "x").await.status, 200);
    assert_eq!(ask(&one, &format!("PUT /v1/kv/report?token={token}"), &[], "x").await.status, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_followed_and_writes_only_while_it_leads() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    let server = serve(&node).await;
    let mut watch = connect(&server, "GET /v1/watch?lock=boss", &[&token(&server)], "").await;
    event(&mut watch, "lock", r#""holders":[]"#).await;
    let grant = ask(&server, "POST /v1/locks/boss?lease=1h&claim=me&note=ada", &[], "").await.json();
    assert_eq!(event(&mut watch, "lock", "ada").await["holders"][0]["token"], grant["token"]);
    for status in [200, 409] {
        for (request, body) in [
            ("DELETE /v1/kv/k", ""),
            ("PUT /v1/kv/k", "1"),
            ("POST /v1/txn", r#"[{"step":"incr","key":"k"}]"#),
        ] {
            let request = format!("{request}?holding=boss");
            assert_eq!(ask(&server, &request, &[], body).await.status, 400);
            let answer = ask(&server, &format!("{request}&token={}", grant["token"]), &[], body).await;
            assert_eq!(answer.status, status, "{request}: {answer:?}");
        }
        assert_eq!(ask(&server, "GET /v1/kv/k", &[], "").await.body, "2");
        assert_eq!(ask(&server, "DELETE /v1/locks/boss?claim=me", &[], "").await.status, status);
    }
    event(&mut watch, "lock", r#""holders":[]"#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_shared_or_has_permits() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    for (target, status) in [
        ("read?shared&claim=a", 200),
        ("read?shared&claim=b", 200),
        ("read?claim=c", 409),
        // A reader must not take itself for the only holder.
        ("read?claim=a", 400),
        ("pool?permits=2", 200),
        ("pool?permits=2", 200),
        ("pool?permits=2", 409),
        ("pool?permits=0", 400),
        ("pool?permits=2&shared", 400),
    ] {
        let answer = ask(&server, &format!("POST /v1/locks/{target}&lease=1h"), &[], "").await;
        assert_eq!(answer.status, status, "{target}: {answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_does_all_its_steps_or_none() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    let server = serve(&node).await;
    let book = r#"[{"step":"if_absent","key":"seat"}, {"step":"get","key":"sold"}, {"step":"incr","key":"sold","by":2},
        {"step":"put","key":"seat","value":"YWRh","value_encoding":"base64","ttl":"1h"}, {"step":"del","key":"none"}]"#;
    let results = &ask(&server, "POST /v1/txn", &[], book).await.json()["results"];
    assert_eq!(
        (&results[0], &results[1]["value"], &results[3]["existed"]),
        (&Value::Null, &2.into(), &false.into())
    );
    let again = ask(&server, "POST /v1/txn", &[], book).await;
    assert!(again.status == 412 && again.body.contains("`seat`"), "{again:?}");
    let seat = ask(&server, "GET /v1/kv/seat", &[], "").await;
    assert!(seat.body == "ada" && seat.header("roundtable-ttl-ms").is_some(), "{seat:?}");
    let version = seat.header("etag").unwrap().trim_matches('"');
    for (condition, status) in [
        (format!(r#""step":"if_version","key":"seat","version":{version}"#), 200),
        (r#""step":"if_value","key":"seat","value":"bob""#.to_owned(), 412),
        (r#""step":"if_exists","key":"none""#.to_owned(), 412),
        (r#""step":"incr","key":"seat""#.to_owned(), 409),
        (r#""step":"del","key":"sold""#.to_owned(), 400),
    ] {
        let steps = format!(r#"[{{{condition}}}, {{"step":"incr","key":"sold"}}]"#);
        assert_eq!(ask(&server, "POST /v1/txn", &[], &steps).await.status, status, "{steps}");
    }
    assert_eq!(ask(&server, "GET /v1/kv/sold", &[], "").await.body, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registered_key_lives_by_renewals_that_change_nothing() {
    let machine = machine();
    let node = start(on(&machine).partitions(2)).await;
    let (server, other) = (serve(&node).await, serve(&node).await);
    let status = async |request: &str| ask(&other, request, &[], "").await.status;
    let registered =
        ask(&server, "POST /v1/registrations/web/1?lease=1h&claim=me", &[], "10.0.0.7").await.json();
    assert_eq!(status("PUT /v1/registrations/web/1?claim=me").await, 200);
    assert_eq!(status("PUT /v1/registrations/web/1?claim=you").await, 409);
    // The same name and claim mean another thing for a lock.
    assert_eq!(status("PUT /v1/locks/web/1?claim=me").await, 409);
    assert_eq!(ask(&other, "PUT /v1/registrations/web/1?claim=me", &[], "new").await.status, 400);
    let mut watch = connect(&server, "GET /v1/watch?prefix=web/", &[&token(&server)], "").await;
    assert_eq!(event(&mut watch, "put", "10.0.0.7").await["version"], registered["version"]);
    for (claim, existed) in [("you", false), ("me", true)] {
        let deleted = ask(&other, &format!("DELETE /v1/registrations/web/1?claim={claim}"), &[], "").await;
        assert_eq!(deleted.json()["existed"], existed);
    }
    event(&mut watch, "deleted", "web/1").await;

    let claim = &ask(&server, "POST /v1/registrations/web/2?lease=100ms", &[], "").await.json()["claim"];
    let expired = async { while status("GET /v1/kv/web/2").await != 404 {} };
    within("the lease ends", expired).await;
    assert_eq!(status(&format!("PUT /v1/registrations/web/2?claim={}", claim.as_str().unwrap())).await, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_that_somebody_visits_gets_nothing() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    client_of(&node).put("secret", "treasure").await.unwrap();
    for path in
        ["/v1/kv/secret", "/v1/kv", "/v1/swarm", "/v1/swarm/events", "/v1/watch", "/v1/locks", "/v1/what"]
    {
        let request = format!("GET {path}");
        assert_eq!(bare(&server, &request, &[], "").await.status, 401, "{path}");
        assert_eq!(ask(&server, &request, &["Origin: http://evil.example"], "").await.status, 403, "{path}");
        assert_eq!(ask(&server, &request, &["Host: evil.example:7480"], "").await.status, 403, "{path}");
    }
    // A browser asks first whether another page may send the token, and gets no such permission.
    let preflight = ["Origin: http://evil.example", "Access-Control-Request-Headers: authorization"];
    let answer = bare(&server, "OPTIONS /v1/kv/secret", &preflight, "").await;
    assert!(answer.status == 403 && !answer.head.to_lowercase().contains("access-control"), "{answer:?}");
    assert_eq!(bare(&server, "PUT /v1/kv/secret", &["Origin: null"], "stolen").await.status, 403);
    assert_eq!(client_of(&node).get("secret").await.unwrap().unwrap().value, b"treasure");
    for public in ["/", "/livez", "/readyz", "/metrics", "/v1/openapi.json"] {
        let answer = bare(&server, &format!("GET {public}"), &[], "").await;
        assert!(answer.status == 200 && !answer.body.contains("secret"), "{public}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_tells_whether_it_is_ready_and_what_it_has_counted() {
    let (machine, other) = (machine(), machine());
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    let ready = async { while bare(&server, "GET /readyz", &[], "").await.status != 200 {} };
    within("ready", ready).await;
    for _ in 0..3 {
        client_of(&node).put("counted", "v").await.unwrap();
    }
    let metrics = bare(&server, "GET /metrics", &[], "").await;
    assert!(metrics.header("content-type").unwrap().starts_with("text/plain; version=0.0.4"));
    let line = "roundtable_requests_total{kind=\"put\",outcome=\"ok\"} 3";
    assert!(metrics.body.lines().any(|written| written == line), "{}", metrics.body);

    // Nobody is there to be joined.
    let joining = on(&other).join(["127.0.0.1:1".to_owned()]).start().await.unwrap();
    let server = serve(&joining).await;
    assert_eq!(bare(&server, "GET /livez", &[], "").await.status, 200);
    let waiting = bare(&server, "GET /readyz", &[], "").await;
    assert_eq!((waiting.status, &*waiting.body), (503, "the node is joining a swarm\n"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_a_quorum_a_write_is_refused_with_503() {
    let mut swarm = private_swarm(2).await;
    let server = serve(swarm.node(0)).await;
    swarm.crash(1);
    let cut_off = async { while bare(&server, "GET /readyz", &[], "").await.status == 200 {} };
    within("the node knows that it is alone", cut_off).await;
    let refused = ask(&server, "PUT /v1/kv/k", &[], "v").await;
    assert_eq!((refused.status, refused.header("retry-after")), (503, Some("1")), "{refused:?}");
    assert_eq!(refused.json()["written"], false);
    let seen = async {
        loop {
            let seen = ask(&server, "GET /v1/swarm", &[], "").await.json();
            // Until gossip has declared the other node dead, the page only says that it does not answer.
            if seen["level"] == "bad" && !seen["sentence"].as_str().unwrap().ends_with("does not answer") {
                return seen;
            }
        }
    };
    let seen = within("the page says so", seen).await;
    let sentence = seen["sentence"].as_str().unwrap();
    assert!(sentence.contains("no quorum: check the network, or start .."), "{sentence}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_is_a_token_with_its_rights_until_it_is_revoked() {
    let machine = machine();
    let node = start(on(&machine).partitions(2)).await;
    let (server, admin) = (serve(&node).await, client_of(&node));
    admin.put("mine/1", "1").await.unwrap();
    let ticket = admin.issue_ticket(Rights::Read("mine/".into()), "").await.unwrap().ticket;
    let token = format!("Authorization: Bearer {ticket}");
    assert_eq!(bare(&server, "GET /v1/kv/mine/1", &[&token], "").await.body, "1");
    for request in [
        "PUT /v1/kv/mine/1",
        "POST /v1/locks/mine/1",
        "POST /v1/registrations/mine/1",
        "PUT /v1/registrations/mine/1?claim=word",
        "GET /v1/kv/other",
        "GET /v1/kv",
        "GET /v1/watch",
        "GET /v1/watch?key=other",
        "GET /v1/locks",
        "GET /v1/swarm",
        "GET /v1/swarm/events",
    ] {
        assert_eq!(bare(&server, request, &[&token], "").await.status, 403, "{request}");
    }
    for (step, key, status) in [("get", "mine/1", 200), ("get", "other", 403), ("del", "mine/1", 403)] {
        let steps = format!(r#"[{{"step":"{step}","key":"{key}"}}]"#);
        assert_eq!(bare(&server, "POST /v1/txn", &[&token], &steps).await.status, status, "{steps}");
    }
    let mut watch = connect(&server, "GET /v1/watch?prefix=mine/", &[&token], "").await;
    let mut text = String::new();
    within("the watch begins", watch.read_line(&mut text)).await.unwrap();
    assert!(text.contains("200"), "{text}");
    admin.revoke(ticket.secret.unwrap().id()).await.unwrap();
    within("the watch ends", watch.read_to_string(&mut text)).await.unwrap();
    assert_eq!(bare(&server, "GET /v1/kv/mine/1", &[&token], "").await.status, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_have_the_statuses_of_rfc_9110() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let (server, client) = (serve(&node).await, client_of(&node));
    // `@` is the key's version. The statuses are those of GET, PUT and DELETE, with the key and without it.
    for (headers, present, absent) in [
        ("If-Match: *", [200; 3], [404, 412, 412]),
        (r#"If-Match: "0", "a,b",, "@""#, [200; 3], [404, 412, 412]),
        ("If-Match: \"0\"\r\nIf-Match: \"@\"", [200; 3], [404, 412, 412]),
        (r#"If-Match: W/"@", "0@", "@-gzip""#, [412; 3], [404, 412, 412]),
        ("If-None-Match: *", [304, 412, 412], [404, 200, 200]),
        (r#"If-None-Match: "0", W/"@""#, [304, 412, 412], [404, 200, 200]),
        (r#"If-None-Match: "@-gzip""#, [200; 3], [404, 200, 200]),
        ("If-Match: \"0\"\r\nIf-None-Match: *", [412; 3], [404, 412, 412]),
        ("If-Match: *\r\nIf-None-Match: \"@\"", [304, 412, 412], [404, 412, 412]),
        ("If-Match: @", [400; 3], [400; 3]),
    ] {
        for (exists, statuses) in [(true, present), (false, absent)] {
            for (method, status) in ["GET", "PUT", "DELETE"].into_iter().zip(statuses) {
                let headers = headers.replace('@', &client.put("k", "old").await.unwrap().to_string());
                if !exists {
                    client.delete("k").await.unwrap();
                }
                let answer = ask(&server, &format!("{method} /v1/kv/k"), &[&headers], "").await;
                let expected = match (method, status) {
                    ("PUT", 200) => Some(Vec::new()),
                    ("DELETE", 200) => None,
                    _ => exists.then(|| b"old".to_vec()),
                };
                let value = client.get("k").await.unwrap().map(|entry| entry.value);
                assert_eq!((answer.status, value), (status, expected), "{method} {headers} {exists}");
            }
        }
    }
    assert_eq!(ask(&server, "PUT /v1/kv/k?token=7", &["If-Match: *"], "").await.status, 400);
    // A key that changes all the time still exists.
    client.put("k", "old").await.unwrap();
    let writes = (0..8).map(|_| ask(&server, "PUT /v1/kv/k", &["If-Match: *"], "new"));
    assert!(futures::future::join_all(writes).await.iter().all(|answer| answer.status == 200));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_listed_and_watched_by_their_labels() {
    let machine = machine();
    let node = start(on(&machine).partitions(1).label("note", r#"a\"b"#)).await;
    let server = serve(&node).await;
    assert_eq!(
        ask(&server, "GET /v1/members", &[], "").await.json()["members"][0]["labels"]["note"],
        r#"a\"b"#
    );
    assert_eq!(ask(&server, "GET /v1/members?label=web", &[], "").await.status, 400);
    let metrics = bare(&server, "GET /metrics", &[], "").await.body;
    assert!(metrics.contains(r#"roundtable_label_info{name="note",value="a\\\"b"} 1"#), "{metrics}");

    let mut lines =
        connect(&server, "GET /v1/members/events?label=role=web", &[&token(&server)], "").await.lines();
    let mut next = async || loop {
        if let Some(data) =
            within("an event", lines.next_line()).await.unwrap().unwrap().strip_prefix("data: ")
        {
            return serde_json::from_str::<Value>(data).unwrap();
        }
    };
    assert_eq!(next().await, serde_json::json!({"event": "listed", "members": []}));
    let web = start(on(&machine).label("role", "web")).await;
    assert_eq!(next().await["member"]["node"], web.id().to_string());
    web.leave().await;
    assert_eq!(next().await["event"], "left");
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_gets_its_targets_as_json() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    let targets = r#"[{"targets":["127.0.0.1:7480"]}]"#;
    for (value, accepted, expected) in [
        (targets, "Accept: application/json", "application/json"),
        (targets, "Accept: application/json, */*", "application/octet-stream; charset=utf-8"),
        ("<p>", "Accept: application/json", "application/octet-stream; charset=utf-8"),
    ] {
        ask(&server, "PUT /v1/kv/targets", &[], value).await;
        let answer = ask(&server, "GET /v1/kv/targets", &[accepted], "").await;
        assert_eq!((answer.header("content-type"), answer.body.as_str()), (Some(expected), value));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn long_pages_are_whole_beside_clients_that_read_nothing() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    let server = serve(&node).await;
    let names: Vec<_> = (10..70).map(|number| format!("k{number}")).collect();
    for name in &names {
        client_of(&node).put(name.as_str(), "v".repeat(100_000)).await.unwrap();
    }
    let mut stalled = Vec::new();
    for request in ["GET /v1/kv?limit=1000", "GET /v1/watch?prefix=k"].repeat(4) {
        stalled.push(connect(&server, request, &[&token(&server)], "").await);
    }
    let (mut found, mut lengths, mut next) = (Vec::new(), Vec::new(), Some(String::new()));
    while let Some(cursor) = next {
        let page = ask(&server, &format!("GET /v1/kv?limit=50&page={cursor}"), &[], "").await.json();
        let entries = page["entries"].as_array().unwrap();
        found.extend(entries.iter().map(|entry| entry["key"].as_str().unwrap().to_owned()));
        lengths.push(entries.len());
        next = page["next"].as_str().map(str::to_owned);
    }
    // The first page ends after 4 MiB.
    assert_eq!((found, lengths), (names, vec![42, 18]));
}

#[tokio::test]
async fn the_port_of_a_node_that_restores_answers_only_health_checks() {
    let swarm = private_swarm(1).await;
    let client = client_of(swarm.node(0));
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap(), Access::default()).await.unwrap();
    let server = listener.serve_health(&client);
    let (early, ()) = tokio::join!(ask(&server, "GET /v1/kv/key", &[], ""), async {
        assert_eq!(bare(&server, "GET /livez", &[], "").await.status, 200);
        assert_eq!(bare(&server, "GET /readyz", &[], "").await.status, 503);
        client.put("key", "restored").await.unwrap();
        server.open();
    });
    assert_eq!(early.body, "restored");
}

#[tokio::test(flavor = "multi_thread")]
async fn datasets_are_written_and_read_under_conditions_and_in_ranges() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    let send = async |method: &str, headers: &[&str], body: &str| {
        ask(&server, &format!("{method} /v1/datasets/models/a%20b"), headers, body).await
    };
    assert_eq!(send("GET", &[], "").await.status, 404);
    assert_eq!(send("PUT", &["If-Match: *"], "never").await.status, 412);
    let first = send("PUT", &["If-None-Match: *"], "first\n").await;
    assert_eq!((first.status, &first.json()["format"]), (200, &json!("lines")));
    let old = first.header("etag").unwrap();
    let file = "0123456789".repeat(250_000);
    let second = send("PUT", &[&format!("If-Match: {old}")], &file).await;
    assert_eq!((second.status, &second.json()["format"]), (200, &json!("bytes")));
    let tag = second.header("etag").unwrap();
    for (method, condition) in [("PUT", "If-None-Match: *"), ("PUT", &format!("If-Match: {old}"))] {
        let refused = send(method, &[condition], "late").await;
        assert_eq!((refused.status, refused.header("etag")), (412, Some(tag)));
    }
    let all = send("GET", &[], "").await;
    assert!(all.body == file && all.header("etag") == Some(tag));
    let head = send("HEAD", &[], "").await;
    assert_eq!((head.status, head.header("content-length"), &*head.body), (200, Some("2500000"), ""));
    assert_eq!(send("GET", &[&format!("If-None-Match: {tag}")], "").await.status, 304);

    let range = "Range: bytes=1048573-1048579";
    let part = send("GET", &[range, &format!("If-Range: {tag}")], "").await;
    assert_eq!((part.status, &*part.body), (206, "3456789"));
    assert_eq!(part.header("content-range"), Some("bytes 1048573-1048579/2500000"));
    assert!(send("GET", &[range, &format!("If-Range: {old}")], "").await.body == file);
    assert_eq!(send("GET", &[range, &format!("If-Match: {old}")], "").await.status, 412);
    assert_eq!(send("GET", &["Range: bytes=2500000-"], "").await.status, 416);

    let listed = ask(&server, "GET /v1/datasets", &[], "").await.json();
    assert_eq!(
        (&listed["datasets"][0]["name"], &listed["datasets"][0]["bytes"]),
        (&json!("models/a b"), &json!(file.len()))
    );
    for (rights, reads) in [(Rights::Read("".into()), 200), (Rights::Write("models/".into()), 403)] {
        let ticket = client_of(&node).issue_ticket(rights, "test").await.unwrap().ticket;
        let bearer = format!("Authorization: Bearer {ticket}");
        for (method, status) in [("GET", reads), ("PUT", 403), ("DELETE", 403)] {
            let answer = bare(&server, &format!("{method} /v1/datasets/models/a%20b"), &[&bearer], "").await;
            assert_eq!(answer.status, status, "{method}");
        }
    }
    assert_eq!(send("DELETE", &[&format!("If-Match: {old}")], "").await.status, 412);
    assert_eq!(send("DELETE", &[&format!("If-Match: {tag}")], "").await.json()["existed"], true);
    assert_eq!(send("DELETE", &[], "").await.json()["existed"], false);
    assert_eq!((send("PUT", &[], "").await.status, &*send("GET", &[], "").await.body), (200, ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sends_its_whole_body_first_gets_the_refusal() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let (server, large) = (serve(&node).await, "x".repeat(20 << 20));
    assert_eq!(bare(&server, "PUT /v1/datasets/file", &[], &large).await.status, 401);
    assert_eq!(ask(&server, "PUT /v1/datasets/file", &["If-Match: *"], &large).await.status, 412);
    assert_eq!(ask(&server, "PUT /v1/kv/key", &[], &large).await.status, 413);

    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    let head = format!("PUT /v1/kv/key HTTP/1.1\r\nHost: {}\r\nTransfer-Encoding: chunked", server.address());
    let chunks = "\r\n\r\n1\r\nx\r\n0\r\n\r\n";
    stream.write_all(format!("{head}\r\n{}{chunks}{head}{chunks}", token(&server)).as_bytes()).await.unwrap();
    let mut text = String::new();
    within("the second answer ends the connection", stream.read_to_string(&mut text)).await.unwrap();
    let (stored, refused) = text.split_once("HTTP/1.1 401").unwrap();
    assert!(!stored.contains("connection: close") && refused.contains("connection: close"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn datasets_are_listed_and_deleted_by_prefix() {
    let machine = machine();
    let node = start(on(&machine).partitions(2)).await;
    let server = serve(&node).await;
    for name in ["a/2", "a/", "a/1", "b", ".run/0123456789abcdef/input"] {
        assert_eq!(ask(&server, &format!("PUT /v1/datasets/{name}"), &[], "x").await.status, 200);
    }
    let names = async |query| {
        let listed = ask(&server, &format!("GET /v1/datasets{query}"), &[], "").await.json();
        json!(Vec::from_iter(listed["datasets"].as_array().unwrap().iter().map(|it| &it["name"])))
    };
    assert_eq!(names("?prefix=a/").await, json!(["a/", "a/1", "a/2"]));
    for query in ["", "?prefix="] {
        assert_eq!(ask(&server, &format!("DELETE /v1/datasets{query}"), &[], "").await.status, 400);
    }
    for (prefix, count) in [("a/", 3), ("a/", 0), (".", 0)] {
        let answer = ask(&server, &format!("DELETE /v1/datasets?prefix={prefix}"), &[], "").await;
        assert_eq!(answer.json()["count"], count);
    }
    assert_eq!(names("").await, json!([".run/0123456789abcdef/input", "b"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_breaks_off_keeps_the_old_dataset_and_frees_its_room() {
    let machine = machine();
    let node = start(on(&machine).partitions(1).block_budget(3 << 20)).await;
    let server = serve(&node).await;
    assert_eq!(ask(&server, "PUT /v1/datasets/file", &[], "old").await.status, 200);
    let part = "x".repeat(5 << 19);
    for framing in [
        "Content-Length: 9000000\r\n\r\n".to_owned(),
        format!("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n", part.len()),
    ] {
        let mut stream = TcpStream::connect(server.address()).await.unwrap();
        let head =
            format!("PUT /v1/datasets/file HTTP/1.1\r\nHost: {}\r\n{}\r\n", server.address(), token(&server));
        stream.write_all(format!("{head}{framing}{part}").as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
        drop(within("the server ends it", stream.read_to_end(&mut Vec::new())).await);
        assert_eq!(ask(&server, "GET /v1/datasets/file", &[], "").await.body, "old");
    }
    let fits = async { while ask(&server, "PUT /v1/datasets/file", &[], &part).await.status != 200 {} };
    within("the room is free again", fits).await;
}
