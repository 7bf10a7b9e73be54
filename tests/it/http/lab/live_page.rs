//! The live page in a real browser.
//!
//! `ROUNDTABLE_LAB_PICTURES=DIR` keeps pictures of it, in Base64.

use std::time::Duration;

use serde_json::Value;

use crate::fixtures::lab::browser::Browser;
use crate::fixtures::lab::{LIMIT, Lab, measured, now, setting, since, within};

/// The most time from a crash until the page shows it.
const SHOWN_LIMIT: Duration = Duration::from_secs(3);

const SENTENCE: &str = "document.getElementById('sentence').textContent";
const COUNTS: &str = "document.getElementById('counts').innerText";
/// Letters of the leaders around the ring.
const RING: &str = "[...document.querySelectorAll('#ring .letter')].map(text => text.textContent).join('')";

impl Browser {
    fn says(&mut self, expression: &str, what: &str, is_right: impl Fn(&str) -> bool) -> String {
        within(LIMIT, what, || {
            self.value(expression).as_str().filter(|text| is_right(text)).map(str::to_owned)
        })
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
    let shown = browser.says(found, "the key is looked up", |text| text != "shop/menu");
    assert!(shown.contains("soup"), "{shown}");
}
