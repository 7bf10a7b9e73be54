//! Makes advice fit the swarm that a command has chosen, so that the user can paste it.
//!
//! A message of any crate spells an advised command in backticks, with the program's name and without a swarm. On its
//! way out, [`aimed`] adds the options that lead to the swarm of this process. That happens to all notes and errors,
//! and to the answers of commands that print no data of the user.

use std::sync::Mutex;

use serde_json::Value;

pub(crate) use crate::os::words::quoted;
use roundtable_core::sync::lock;

/// How an advised command begins.
const BEGINNING: &str = "`roundtable ";
/// What follows a command that is to be run on another machine.
const ELSEWHERE: [&str; 3] = [" there", " from there", " shows there"];

static AIM: Mutex<SwarmOptions> = Mutex::new(SwarmOptions {
    runtime_dir: None,
    swarm: None,
    name: None,
    secret_file: None,
    servers: Vec::new(),
});

/// The values of the options that lead to a swarm, as far as a command needs them. None is a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SwarmOptions {
    pub(crate) runtime_dir: Option<String>,
    pub(crate) swarm: Option<String>,
    /// The value of `--swarm` on another machine, which may have another swarm of that name.
    pub(crate) name: Option<String>,
    pub(crate) secret_file: Option<String>,
    pub(crate) servers: Vec<String>,
}

impl SwarmOptions {
    /// Makes this the aim of all later advice.
    pub(crate) fn take(self) {
        *lock(&AIM) = self;
    }

    /// The text, with these options in each command that it advises.
    pub(crate) fn applied(&self, mut text: &str) -> String {
        let mut done = String::with_capacity(text.len());
        let elsewhere = Self { swarm: self.name.clone(), ..Self::default() };
        while let Some((before, rest)) = text.split_once(BEGINNING)
            && let Some((line, after)) = rest.split_once('`')
        {
            let aim = if ELSEWHERE.iter().any(|it| after.starts_with(it)) { &elsewhere } else { self };
            let commands: Vec<String> = line.split(" | roundtable ").map(|it| aim.command(it)).collect();
            done.extend([before, BEGINNING, &commands.join(" | roundtable "), "`"]);
            text = after;
        }
        done + text
    }

    /// The words after the program's name, with the options that this command takes and doesn't have yet.
    fn command(&self, line: &str) -> String {
        let end =
            [" -- ", " > ", " < ", " | "].iter().filter_map(|it| line.find(it)).min().unwrap_or(line.len());
        let (own, rest) = line.split_at(end);
        let has = |option: &str| own.split([' ', '=']).any(|word| word == option);
        let servers = (!self.servers.is_empty()).then(|| self.servers.join(","));
        let options = [
            ("--runtime-dir", &self.runtime_dir),
            ("--swarm", &self.swarm),
            ("--secret-file", &self.secret_file),
            ("--server", &servers),
        ];
        let taken = match own.split(' ').next().unwrap_or_default() {
            "help" | "version" | "completions" | "man" | "demo" | "sandbox" => 0,
            // These name a swarm by themselves.
            "login" => 1,
            "up" if has("--join") => 1,
            _ if has("--swarm") || has("--server") => 1,
            // A node has its secret, and no server.
            "up" | "service" => 2,
            _ => options.len(),
        };
        let added =
            options[..taken].iter().filter(|(option, _)| !has(option)).filter_map(|(option, value)| {
                let value = value.as_ref()?;
                Some(format!(" {option}{}{}", if value.starts_with('-') { '=' } else { ' ' }, quoted(value)))
            });
        [own, &added.collect::<String>(), rest].concat()
    }
}

/// The text, with its advice aimed at the swarm of this process.
pub(crate) fn aimed(text: &str) -> String {
    lock(&AIM).applied(text)
}

/// [`aimed`] for each text in a JSON value.
pub(crate) fn aim_within(json: &mut Value) {
    match json {
        Value::String(text) => *text = aimed(text),
        Value::Array(values) => values.iter_mut().for_each(aim_within),
        Value::Object(values) => values.values_mut().for_each(aim_within),
        _ => {}
    }
}

/// The message with one more sentence. Either may lack its full stop, and the sentence its capital.
pub(crate) fn followed_by(message: &str, sentence: &str) -> String {
    let [message, sentence] = [message, sentence].map(|text| text.strip_suffix('.').unwrap_or(text));
    let (first, rest) = sentence.split_at_checked(1).unwrap_or(("", sentence));
    format!("{message}. {}{rest}.", first.to_ascii_uppercase())
}

#[cfg(test)]
#[test]
fn each_command_gets_the_options_that_it_takes() {
    let aim =
        SwarmOptions { swarm: Some("my shop".into()), servers: vec!["@t".into()], ..SwarmOptions::default() };
    for (advised, shown) in [
        ("stop", "stop --swarm 'my shop' --server @t"),
        ("up --lan", "up --lan --swarm 'my shop'"),
        ("lock a -- ls", "lock a --swarm 'my shop' --server @t -- ls"),
        ("export > FILE", "export --swarm 'my shop' --server @t > FILE"),
        ("help up | roundtable import -", "help up | roundtable import - --swarm 'my shop' --server @t"),
        ("up --join CODE", "up --join CODE"),
        ("login --use a", "login --use a"),
        ("stop --swarm a", "stop --swarm a"),
    ] {
        // The quotes are those of this system's shell.
        let shown = &*shown.replace("'my shop'", &quoted("my shop")).replace("@t", &quoted("@t"));
        let text = |line| format!("`a`: `roundtable {line}`, then `roundtable {line}`; `roundtable open");
        assert_eq!(aim.applied(&text(advised)), text(shown));
        assert_eq!(aim.applied(&text(shown)), text(shown));
    }
}

#[cfg(test)]
#[test]
fn joined_sentences_have_one_full_stop_each() {
    assert_eq!(followed_by("it failed", "try again"), "it failed. Try again.");
    assert_eq!(followed_by("it failed. Wait.", "`up` starts it."), "it failed. Wait. `up` starts it.");
}

#[cfg(test)]
#[test]
fn a_command_for_another_machine_gets_only_the_name() {
    let aim = SwarmOptions {
        swarm: Some("id:12345678".into()),
        runtime_dir: Some("/d".into()),
        ..SwarmOptions::default()
    };
    let text = "run `roundtable invite` there";
    assert_eq!(aim.applied(text), text);
    assert_eq!(
        SwarmOptions { name: Some("shop".into()), ..aim }.applied(text),
        "run `roundtable invite --swarm shop` there"
    );
}
