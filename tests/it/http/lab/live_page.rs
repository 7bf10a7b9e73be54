//! The live page in a real browser.
//!
//! `ROUNDTABLE_LAB_PICTURES=DIR` keeps pictures of it, in Base64.

use std::time::Duration;

use serde_json::Value;

use crate::fixtures::lab::browser::Browser;
use crate::fixtures::lab::durable::FLAGS;
use crate::fixtures::lab::{LIMIT, Lab, measured, now, setting, since, within};

/// The most time from a crash until the page shows it.
const SHOWN_LIMIT: Duration = Duration::from_secs(3);

const SENTENCE: &str = "document.getElementById('sentence').textContent";
const COUNTS: &str = "document.getElementById('counts').innerText";
const LEVEL: &str = "document.getElementById('sentence').dataset.level";
const FOUND: &str = "document.getElementById('found').innerText";
/// Letters of the leaders around the ring.
const RING: &str = "[...document.querySelectorAll('#ring .letter')].map(text => text.textContent).join('')";

impl Browser {
    fn says(&mut self, expression: &str, what: &str, is_right: impl Fn(&str) -> bool) -> String {
        within(LIMIT, what, || {
            self.value(expression).as_str().filter(|text| is_right(text)).map(str::to_owned)
        })
    }

    fn look_up(&mut self, key: &str) {
        self.value(&format!(
            "document.getElementById('key').value = '{key}'; document.getElementById('form').requestSubmit()"
        ));
    }

    /// Waits for a red headline, and returns it.
    fn alarms(&mut self, start: &str) -> String {
        let sentence = self.says(SENTENCE, start, |text| text.starts_with(start));
        assert_eq!(self.value(LEVEL), "bad", "{sentence}");
        sentence
    }

    fn keep(&mut self, name: &str) {
        if let Some(directory) = setting("ROUNDTABLE_LAB_PICTURES") {
            std::fs::write(format!("{directory}/{name}.base64"), self.picture()).expect("a directory");
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_page_shows_a_crash_and_finds_a_key() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = Browser::start(&lab.file("browser")) else { return };
    lab.up_with(0, &["--http", "127.0.0.1:0", "--name", "first", "--label", "role=<b>web"]);
    let link = lab.link(0);
    for node in 1..3 {
        lab.up_with(node, &[]);
    }
    lab.settled();
    for key in ["greeting", "gr<b>", "other"] {
        lab.put(0, key, "hello");
    }

    browser.look(1180, "light");
    browser.open(&link);
    browser.says(SENTENCE, "the page is healthy", |text| text == "Healthy: any one node may stop now");
    let ring = browser.says(RING, "three nodes lead", |ring| {
        ring.len() == 32 && "ABC".chars().all(|letter| ring.contains(letter))
    });
    let problems = "document.getElementById('problems')";
    assert_eq!(browser.value(&format!("{problems}.hidden")), true);
    let about = "document.getElementById('about').textContent";
    browser.says(about, "the page names its node", |text| text.contains(", as first.."));
    let table = "document.getElementById('members').innerText";
    browser.says(table, "a label stays text", |text| text.contains("role=<b>web"));
    browser.says(table, "the others have a round trip", |text| text.matches(" ms\t").count() == 2);
    browser.says(COUNTS, "all are counted", |text| text.starts_with("3 of 3 nodes\n3 keys\n"));
    let scale = "document.getElementById('rates-top').textContent";
    browser.says(scale, "a graph has a scale", |text| text.ends_with("0 a second"));
    browser.value("document.getElementById('key').value = 'gr'");
    browser.value("document.getElementById('list').click()");
    let found = "document.getElementById('found').textContent";
    browser.says(found, "the keys are listed", |text| text == "gr<b>greeting");
    browser.value("document.querySelectorAll('#found button')[1].click()");
    browser.says(found, "the key is found", |text| text.contains("hello") && text.contains("leader"));
    browser.keep("light");
    browser.look(1180, "dark");
    browser.keep("dark");
    browser.look(400, "light");
    let width = browser.value("document.documentElement.scrollWidth");
    assert!(width.as_u64() <= Some(400), "the page is {width} wide on a telephone");
    browser.keep("narrow");

    browser.look(1180, "light");
    lab.kill(2);
    let killed = now();
    browser.says(SENTENCE, "the sentence tells", |text| text.contains("o not stop"));
    browser.says(RING, "the ring changes", |now| now != ring && !now.contains('!'));
    measured("the page shows a crash", since(killed), SHOWN_LIMIT);
    browser.says(&format!("{problems}.innerText"), "the problem is listed with its advice", |text| {
        text.contains("(down for") && text.contains("roundtable remove")
    });
    let code = "[...document.querySelectorAll('#problems code')].map(code => code.textContent).join()";
    browser
        .says(code, "the command is code", |text| text.contains("roundtable remove") && !text.contains('`'));
    browser.says(COUNTS, "the dead node is counted", |text| text.starts_with("2 of 3 nodes"));
    let first_state = "document.getElementById('members').rows[0].cells[1].textContent";
    browser.says(first_state, "the dead node comes first", |text| text.starts_with("dead"));
    browser.keep("crash");

    // The page never shows old as new.
    lab.kill(0);
    browser.says(SENTENCE, "the page is cut off", |text| text == "Not connected");
    browser.keep("cut");
    let errors: Vec<&Value> = browser
        .console
        .iter()
        // The browser itself tells that the server is gone.
        .filter(|entry| !entry.to_string().contains("net::ERR_"))
        .collect();
    assert!(errors.is_empty(), "{errors:?}");
}

#[test]
fn a_page_of_another_origin_reads_nothing() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = Browser::start(&lab.file("browser")) else { return };
    lab.up_with(0, &["--http", "127.0.0.1:0"]);
    let link = lab.link(0);
    let (url, token) = link.split_once("/#").expect("a link");
    browser.open("data:text/html,<title>hostile</title>");
    browser.says("document.title", "the hostile page", |title| title == "hostile");
    // Even with the token.
    for options in ["{}".to_owned(), format!("{{headers: {{Authorization: 'Bearer {token}'}}}}")] {
        let stolen =
            format!("fetch('{url}/v1/kv', {options}).then(answer => answer.text(), error => 'nothing')");
        assert_eq!(browser.value(&stolen), "nothing");
    }
}

#[test]
#[ignore = "slow"]
fn a_long_note_fits_a_phone_and_a_ticket_for_a_prefix_finds_its_keys() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = Browser::start(&lab.file("browser")) else { return };
    lab.up_ready(0, &["--http", "127.0.0.1:0", "--partitions=1"]);
    let link = lab.link(0);
    let _holder =
        lab.start_script(0, "holder", &format!(r#"exec "$0" lock a --note {} -- cat"#, "x".repeat(300)));
    browser.look(400, "light");
    browser.open(&link);
    browser.says("document.getElementById('locks').textContent", "the note", |text| text.contains("xxx"));
    let width = browser.value("document.documentElement.scrollWidth");
    assert!(width.as_u64() <= Some(400), "the page is {width} wide");

    lab.put(0, "shop/menu", "soup");
    let ticket = lab.script(0, r#""$0" ticket --rights read --prefix shop/"#);
    browser.open("about:blank");
    browser.open(&format!("{}#{}", link.split_once('#').expect("a token").0, ticket.trim()));
    browser.says(SENTENCE, "the page knows the ticket", |text| text.contains("only its keys"));
    browser.value("document.getElementById('key').value = 'shop/'; document.getElementById('list').click()");
    let found = "document.getElementById('found').textContent";
    browser.says(found, "the key is listed", |text| text == "shop/menu");
    browser.value("document.querySelector('#found button').click()");
    let shown = browser.says(found, "the key is looked up", |text| text.contains("partition"));
    assert!(shown.contains("soup"), "{shown}");
}

/// Starts three nodes on disk, and opens the page of the first. There are flags for `all` nodes, and for the `last`.
fn open_swarm(lab: &mut Lab, all: &[&str], last: &[&str]) -> Option<Browser> {
    let mut browser = Browser::start_by(lab.command(0, "sh".as_ref()), &lab.file("browser"))?;
    lab.up_durable_with(0, &[&["--http", "127.0.0.1:0", "--partitions", "4", "--name", "n0"], all].concat());
    let link = lab.link(0);
    lab.ready(0);
    lab.up_durable_with(1, &[&["--name", "n1"], all].concat());
    lab.up_durable_with(2, &[&["--name", "n2"], all, last].concat());
    lab.settled();
    browser.open(&link);
    browser.says(SENTENCE, "the page is healthy", |text| text.contains("ny one node may stop"));
    Some(browser)
}

const LOCKS: &str = "document.getElementById('locks').innerText";
const DATASETS: &str = "document.getElementById('datasets').innerText";

#[test]
#[ignore = "slow"]
fn the_page_shows_waiters_and_copies_and_knows_no_holder_without_a_quorum() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = open_swarm(&mut lab, &[], &[]) else { return };
    let _holder = lab.start_script(0, "holder", r#"exec "$0" lock a --shared --note ann -- cat"#);
    browser.says(LOCKS, "the holder", |text| text.contains("held by ann (shared, token "));
    let _waiter = lab.start_script(0, "waiter", r#"exec "$0" lock a --note bob -- cat"#);
    browser.says(LOCKS, "the waiter", |text| text.contains("1 waiting: bob"));
    lab.script(0, r#"seq 1000 | "$0" dataset put model -; "$0" put 'a  b' v --ttl 1h"#);
    browser.says(DATASETS, "all copies", |text| text.contains("3 of 3 copies"));
    browser.look_up("a  b");
    let shown = browser.says(FOUND, "the key is found", |text| text.contains("owner"));
    assert!(shown.contains("a  b") && shown.contains("time to live"), "{shown}");

    // The row of the dead node moves to the top.
    let (button, focused) =
        ("[...document.querySelectorAll('#members button')]", "document.activeElement.innerText");
    browser.value(&format!("{button}.find(it => it.innerText.includes('n2')).focus()"));
    lab.kill(2);
    browser.says(DATASETS, "a copy is missing", |text| text.contains("2 of 3 copies"));
    browser.says(&format!("{button}[0].innerText"), "the row has moved", |text| text.contains("n2"));
    assert!(browser.value(focused).as_str().unwrap().contains("n2"));
    let select = "{ const text = [...document.querySelectorAll('#problems span')].map(it => it.firstChild)
        .find(it => it.data?.includes('127.0.0.1')), at = text.data.indexOf('127.0.0.1');
        getSelection().setBaseAndExtent(text, at, text, at + 9) }";
    let problem = "document.querySelector('#problems li')?.textContent";
    let before = browser.says(problem, "the problem", |text| text.contains("127.0.0.1"));
    browser.value(select);
    browser.says(problem, "the problem's time changes", |text| text != before);
    assert_eq!(browser.value("getSelection().toString()"), "127.0.0.1");

    lab.kill(1);
    browser.alarms("Keys can't be read or written");
    browser.says(LOCKS, "no holder is known", |text| text.contains("not known") && !text.contains("ann"));
    browser.look(390, "light");
    let lines = "document.getElementById('sentence').offsetHeight / parseFloat(getComputedStyle(document.getElementById('sentence')).lineHeight)";
    assert!(browser.value(lines).as_f64() < Some(3.5));
    browser.keep("outage");
}

#[test]
#[ignore = "slow"]
fn long_lists_are_sorted_counted_and_filtered_and_a_lost_dataset_is_red() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = Browser::start(&lab.file("browser")) else { return };
    lab.up_durable_with(0, &["--http", "127.0.0.1:0", "--partitions", "4"]);
    let link = lab.link(0);
    lab.ready(0);
    let (url, token) = link.split_once("/#").expect("a link");
    let curl = format!("curl -fsS -H 'Authorization: Bearer {token}'");
    lab.script(0, &format!("{curl} -X PUT -d text '{url}/v1/datasets/d[001-107]'"));
    lab.script(0, &format!("{curl} -X POST '{url}/v1/locks/l[001-108]?lease=10m'"));
    browser.open(&link);
    for (list, id, total) in [(DATASETS, "datasets", 107), (LOCKS, "locks", 108)] {
        browser.says(list, "the list is counted", |text| text.ends_with(&format!("100 of {total}")));
        let names =
            browser.value(&format!("[...document.querySelectorAll('#{id} .key')].map(it => it.textContent)"));
        assert_eq!(
            names,
            serde_json::json!(Vec::from_iter((1..=100).map(|it| format!("{}{it:03}", &id[..1]))))
        );
        browser.value(&format!(
            "{{ const it = document.querySelector('#{id} input'); it.value = '107'; it.oninput() }}"
        ));
        browser.says(list, "the last is found", |text| {
            text.contains("107\n") && text.ends_with(&format!("1 of {total}"))
        });
    }
    browser.says(DATASETS, "the copy is counted", |text| text.contains("1 of 1 copy"));
    browser.keep("lists");
    // In one step, because the node creates files in a directory that is half deleted.
    std::fs::rename(lab.data_dir(0).join("blocks"), lab.file("lost")).unwrap();
    browser.says("document.querySelector('#datasets .bad')?.textContent", "the loss", |text| {
        text.starts_with("lost")
    });
}

/// Imports so many keys, each with a value of so many bytes. Returns whether all were written.
fn import(lab: &Lab, keys: usize, bytes: usize) -> bool {
    let line =
        |number| serde_json::json!({"key": format!("many/{number}"), "value": "x".repeat(bytes)}).to_string();
    std::fs::write(lab.file("keys"), (0..keys).map(line).collect::<Vec<_>>().join("\n")).unwrap();
    lab.try_script(0, r#""$0" import keys"#).code == Some(0)
}

#[test]
#[ignore = "slow"]
fn the_count_of_keys_holds_while_a_node_catches_up_and_a_lost_majority_is_red() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = open_swarm(&mut lab, &[], &[]) else { return };
    lab.kill(2);
    browser.says("document.getElementById('problems').innerText", "the advice", |it| {
        it.contains("roundtable remove")
    });
    // The advice stands beside a time that changes each second.
    let (selected, problem) =
        ("getSelection().toString()", "document.querySelector('#problems li').textContent");
    browser.value("getSelection().selectAllChildren(document.querySelector('#problems code'))");
    let before = browser.value(problem);
    browser.says(problem, "the problem's time changes", |text| before != text);
    assert!(browser.value(selected).as_str().unwrap().starts_with("roundtable remove"));

    assert!(import(&lab, 20_000, 10));
    browser.says(COUNTS, "all keys are counted", |text| text.contains("20,000 keys"));
    lab.up_durable_with(2, &["--name", "n2"]);
    within(LIMIT, "the node has caught up", || {
        let counts = browser.value(COUNTS);
        assert!(counts.as_str().unwrap().contains("20,000 keys"), "{counts}");
        browser.value(SENTENCE).as_str()?.contains("ny one node may stop").then_some(())
    });

    lab.kill(1);
    lab.kill(2);
    let killed = now();
    browser.alarms("Keys can't be read or written");
    measured("the page shows an outage", since(killed), SHOWN_LIMIT);
    assert!(!browser.value("document.body.innerText").as_str().unwrap().contains("roundtable remove"));
    browser.look_up("many/1");
    let shown = browser.says(FOUND, "the read fails", |text| text.contains("partition"));
    assert!(shown.starts_with("The key was not read") && !shown.contains("value"), "{shown}");
}

#[test]
#[ignore = "slow"]
fn full_memory_on_one_node_is_red() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = open_swarm(&mut lab, &[], &["--memory-limit", "16MiB"]) else { return };
    within(LIMIT, "the memory fills", || (!import(&lab, 400, 100_000)).then_some(()));
    let sentence = browser.alarms("No new keys");
    assert!(sentence.contains("n2.."), "{sentence}");
}

#[test]
#[ignore = "slow"]
fn the_page_says_that_writes_wait_for_a_voter_behind_a_slow_link() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let Some(mut browser) = open_swarm(&mut lab, &FLAGS, &[]) else { return };
    lab.kill(2);
    assert!(import(&lab, 2000, 10_000));
    lab.network().slow(2, 1000, 100);
    lab.up_durable_with(2, &[&["--name", "n2"][..], &FLAGS].concat());
    browser.says(COUNTS, "the node is back", |text| text.starts_with("3 of 3 nodes"));
    lab.kill(1);
    let sentence = browser.alarms("Writes wait until");
    assert!(sentence.contains("n2.."), "{sentence}");
}

#[test]
#[ignore = "slow"]
fn a_result_names_its_key_and_its_time_and_a_late_one_is_dropped() {
    let mut lab = Lab::this_machine();
    let Some(mut browser) = Browser::start(&lab.file("browser")) else { return };
    lab.up_ready(0, &["--http", "127.0.0.1:0", "--partitions=1"]);
    for (key, value) in [("k4", "four"), ("k5", "five"), ("..", "dots")] {
        lab.put(0, key, value);
    }
    browser.open(&lab.link(0));
    browser.says(SENTENCE, "the page is open", |text| text.starts_with("Working"));
    // Holds the response for `k4` back, as a paused leader would.
    browser.value(
        "{ const real = fetch; const held = new Promise(done => window.release = done);
           window.fetch = async (path, options) => {
             const response = await real(path, options), body = await response.json();
             if (path.endsWith('k4')) await held;
             return {ok: response.ok, json: () => body};
           } }",
    );
    browser.look_up("k4");
    browser.look_up("k5");
    browser.says(FOUND, "the later key is found", |text| text.contains("five"));
    browser.value("release(), new Promise(done => setTimeout(done))");
    let shown = browser.value(FOUND).to_string();
    assert!(
        ["k5", "five", "as of"].iter().all(|it| shown.contains(it)) && !shown.contains("four"),
        "{shown}"
    );
    browser.look_up("..");
    browser.says(FOUND, "two dots are found", |text| text.contains("dots"));
    browser.look_up("missing");
    browser.says("document.querySelector('#found .bad')?.textContent", "an error", |it| {
        it == "There is no such key."
    });
    assert!(!browser.value(FOUND).to_string().contains("value"));
}
