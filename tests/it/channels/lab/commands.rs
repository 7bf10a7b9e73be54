//! `register`, `watch --reconnect`, `publish` and `subscribe`, as users type them.

use rustix::process::Signal;

use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, binary, within};

#[test]
fn a_key_lives_as_long_as_its_process_or_command() {
    let lab = one_node();
    let said = lab.cli(0, &["register", "k", "v", "--", "sh", "-c", "\"$0\" get k; exit 7", &binary()]);
    assert_eq!((said.code, said.out.as_str()), (Some(7), "v"), "{said:?}");
    assert_eq!(lab.cli(0, &["get", "k"]).code, Some(3));
    assert_eq!(lab.cli(0, &["register", "k", "v", "--", "roundtable-is-not-there"]).code, Some(127));
    assert_eq!(lab.cli(0, &["get", "k"]).code, Some(3));

    let mut watch = lab.begin("watch", &["watch", "--prefix", "web/"]);
    let mut ended = lab.begin("ended", &["register", "web/1", "v", "--lease", "1h", "--", "cat"]);
    let mut killed = lab.begin("killed", &["register", "web/2", "v", "--lease", "1s"]);
    watch.says("web/1", LIMIT);
    watch.says("web/2", LIMIT);
    ended.signal(Signal::TERM);
    killed.kill();
    assert_eq!(ended.ended(LIMIT).code(), Some(143));
    watch.says("web/1\tdeleted", LIMIT);
    watch.says("web/2\tdeleted", LIMIT);
}

#[test]
#[ignore = "slow"]
fn after_an_outage_register_and_a_watch_that_reconnects_go_on() {
    let mut lab = one_node();
    let mut register = lab.begin("register", &["register", "web/1", "v", "--lease", "2s"]);
    let mut ends = lab.begin("ends", &["watch", "web/1", "--timeout", "5s"]);
    let mut stays = lab.begin("stays", &["watch", "--prefix", "web/", "--reconnect", "--timeout", "5s"]);
    ends.says(": v", LIMIT);
    stays.says("web/1", LIMIT);
    lab.pause(0);
    assert_eq!(ends.ended(LIMIT).code(), Some(6));
    stays.says("reconnecting", LIMIT);
    register.says("was lost", LIMIT);
    lab.resume(0);
    lab.put(0, "web/2", "v");
    stays.says("web/2", LIMIT);
    stays.says("up to date", LIMIT);
    register.says("registered again", LIMIT);
}

#[test]
fn a_subscriber_prints_each_message_as_one_line() {
    let lab = one_node();
    let mut subscriber = lab.begin("subscriber", &["subscribe", "--pattern", "a", "news.*", "--count", "1"]);
    // Messages from before the subscription reach nobody.
    let status = within(LIMIT, "a message arrives", || {
        assert_eq!(lab.cli(0, &["publish", "news.it", "two\nlines"]).out, "published\n");
        subscriber.try_ended()
    });
    assert_eq!((status.code(), subscriber.output().as_str()), (Some(0), "news.it\ttwo\\nlines\n"));
}
