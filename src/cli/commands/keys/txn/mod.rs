//! `txn`: changes several keys at one moment, or none.

mod words;

use std::io::Read;
use std::time::Duration;

use clap::Args;

use super::holding::Holding;
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::os::words::ON_STEPS;
use crate::output::entry::entry_line;
use crate::output::exit::{Code, Failure, unlisted};
use crate::output::render::{Output, printable};
use roundtable_client::internal::steps::{Step, commit, key_of_condition};
use roundtable_client::report::steps::committed_json;
use roundtable_client::report::units::parse_positive_duration;
use roundtable_client::{Committed, TransactionError};
use roundtable_core::id::{FencingToken, Version};
use roundtable_core::text::Reader;
use roundtable_state_machine::{Change, Condition, MAX_PART_BYTES, MAX_TRANSACTION_KEYS};

/// Longest input, in bytes.
const MAX_INPUT_BYTES: usize = 16 * MAX_PART_BYTES;
/// The words with which a step begins.
const VERBS: [&str; 5] = ["if", "get", "put", "del", "incr"];

const HELP: &str = r#"Reads one line for each step from standard input:
  if exists KEY                    nothing happens unless all conditions hold
  if absent KEY
  if version KEY N
  if value KEY VALUE
  get KEY                          the value before the changes
  put KEY VALUE [--ttl TIME] [--token N]
  del KEY
  incr KEY [BY]

Lines that begin with # are ignored. Example:
  roundtable txn <<'END'
  if absent seat-12
  put seat-12 ada
  incr seats-sold
  END

If a word contains a space or a quote, quote the whole word: put server '{"port":80}'
Within '...', everything is literal, and '\'' is an apostrophe. Within "...", write \" \\ \n or \t. Don't use `printf %q`.

A script can quote any text in this way:
  esc() { printf '%s\n' "$1" | sed 's/[\"]/\\&/g; $!s/$/\\n/' | tr -d '\n'; }
  printf 'put motto "%s"\n' "$(esc "$text")" | roundtable txn

Exit code 4: a condition does not hold, so nothing was changed."#;

/// Change several keys in one transaction
#[derive(Debug, Args)]
#[command(after_help = format!("{HELP}{ON_STEPS}"))]
pub(crate) struct Txn {
    /// The fencing token for --holding
    #[arg(long, value_name = "N", requires = "holding")]
    token: Option<u64>,
    #[command(flatten)]
    holding: Holding,
}

impl Command for Txn {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let steps = parse(std::io::stdin()).map_err(|mistake| Failure::new(Code::Usage, mistake))?;
        let session = connect(target).await?;
        let grant = self.holding.grant(self.token);
        let committed =
            commit(&session.client, grant, &steps).await.map_err(|error| failure(&error, &steps))?;
        output.answer(|| as_text(&steps, &committed), || committed_json(&steps, &committed))?;
        Ok(())
    }
}

/// Says which condition does not hold.
#[deny(clippy::wildcard_enum_match_arm)]
fn failure(error: &TransactionError, steps: &[Step]) -> Failure {
    match error {
        TransactionError::Condition { number, found } => {
            let key = printable(key_of_condition(steps, *number));
            let found = found.map_or_else(|| "absent".to_owned(), |version| format!("at version {version}"));
            let number = number + 1;
            let what = format!(
                "conflict: condition {number} does not hold, `{key}` is {found}: nothing was changed"
            );
            Failure::new(Code::Conflict, what)
        }
        TransactionError::Contended => Failure::new(
            Code::Conflict,
            format!("{error}: nothing was changed; try again or with a longer --timeout"),
        ),
        TransactionError::Store(error) => error.clone().into(),
        TransactionError::Key(error) => (**error).clone().into(),
        _ => unlisted(),
    }
}

/// A line for each step with a result.
fn as_text(steps: &[Step], committed: &Committed) -> String {
    let mut lines = vec!["committed".to_owned()];
    lines.extend(steps.iter().filter_map(|step| match step {
        Step::Get(key) => Some(match committed.any_entry(key) {
            Some(entry) => entry_line(key, &entry),
            None => format!("{}\tabsent", printable(key)),
        }),
        Step::Change(key, Change::Increment { .. }) => {
            Some(format!("{}\t{}", printable(key), committed.sum(key).unwrap_or_default()))
        }
        Step::Change(key, Change::Delete { .. }) if !committed.existed(key) => {
            Some(format!("{}\twas absent", printable(key)))
        }
        Step::If(..) | Step::Change(..) => None,
    }));
    lines.join("\n")
}

/// Parses the input.
///
/// # Errors
/// A sentence that names the line.
fn parse(input: impl Read + Send) -> Result<Vec<Step>, String> {
    let mut reader =
        Reader::new(input).map_err(|error| format!("standard input: {error}; nothing was changed"))?;
    let mut steps = Vec::new();
    let mut bytes = 0;
    let mut number = 1_u64;
    let wrong = |number, mistake: String| format!("line {number}: {mistake}; nothing was changed");
    while let Some(line) = reader.line(MAX_PART_BYTES).map_err(|error| wrong(number, error.to_string()))? {
        bytes += line.len() + 1;
        if bytes > MAX_INPUT_BYTES {
            return Err(wrong(number, format!("the input is longer than {MAX_INPUT_BYTES} bytes")));
        }
        let parts = match split_at_carriage_returns(&line) {
            Ok(parts) => parts,
            Err((part, mistake)) => match as_one_step(&line) {
                Some(step) => vec![Some(step)],
                None if is_one_comment(&line) => vec![None],
                None if line.contains('\r') => {
                    return Err(wrong(number + part, format!("{mistake}; a CR outside quotes ends a line")));
                }
                None => return Err(wrong(number, mistake)),
            },
        };
        for step in parts {
            steps.extend(step);
            if steps.len() > MAX_TRANSACTION_KEYS {
                return Err(wrong(number, format!("a transaction has at most {MAX_TRANSACTION_KEYS} steps")));
            }
            number += 1;
        }
    }
    if steps.is_empty() {
        return Err("no steps on standard input; `roundtable help txn` shows them".to_owned());
    }
    Ok(steps)
}

/// Reads a line in which each CR outside quotes ends a step. A part without a step is empty, or a comment.
///
/// # Errors
/// The number of parts before the mistake, and a sentence that names it.
fn split_at_carriage_returns(line: &str) -> Result<Vec<Option<Step>>, (u64, String)> {
    let mut parts = Vec::new();
    let mut rest = Some(line);
    while let Some(text) = rest {
        let (step, after) = first_step(text).map_err(|mistake| (parts.len() as u64, mistake))?;
        parts.push(step);
        rest = after.strip_prefix('\r');
    }
    Ok(parts)
}

/// Reads a line with CR as white space: a script has put the last cell of a table with CRLF into it.
fn as_one_step(line: &str) -> Option<Step> {
    let mut all = Vec::new();
    let mut rest = Some(line);
    while let Some(text) = rest {
        let (words, after) = words::split(text).ok()?;
        all.extend(words);
        rest = after.strip_prefix('\r');
    }
    step(&all, line).ok()
}

/// Whether a line is one comment if CR is white space, and no step would get lost in it.
fn is_one_comment(line: &str) -> bool {
    let begins_step = |part: &str| part.split_whitespace().next().is_some_and(|word| VERBS.contains(&word));
    line.trim_start().starts_with('#') && !line.split('\r').any(begins_step)
}

/// Reads up to a CR outside quotes, or the end. Returns the step, if there is one, and the text from there on.
fn first_step(text: &str) -> Result<(Option<Step>, &str), String> {
    let line = text.split('\r').next().unwrap_or_default();
    if line.trim().is_empty() || line.trim().starts_with('#') {
        return Ok((None, &text[line.len()..]));
    }
    let (words, rest) = words::split(text)?;
    Ok((Some(step(&words, text[..text.len() - rest.len()].trim())?), rest))
}

fn step(words: &[String], line: &str) -> Result<Step, String> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let condition = |key: &str, condition| Ok(Step::If(key.into(), condition));
    let change = |key: &str, change| Ok(Step::Change(key.into(), change));
    match words[..] {
        ["if", "exists", key] => condition(key, Condition::Exists),
        ["if", "absent", key] => condition(key, Condition::Absent),
        ["if", "version", key, version] => condition(key, Condition::Version(Version(number(version)?))),
        ["if", "value", key, value] => condition(key, Condition::Value(value.into())),
        ["get", key] => Ok(Step::Get(key.into())),
        ["put", key, value, ref options @ ..] => {
            let (ttl, token) = put_options(options)?;
            let ttl_ms = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1));
            change(key, Change::Put { value: value.into(), ttl_ms, token })
        }
        ["del", key] => change(key, Change::Delete { token: None }),
        ["incr", key] => change(key, Change::Increment { by: 1 }),
        ["incr", key, by] => {
            let by = by.parse().map_err(|_| format!("`{by}` is not a whole number"))?;
            change(key, Change::Increment { by })
        }
        _ => Err(format!("`{}` is not a step; `roundtable help txn` shows them", line.escape_debug())),
    }
}

fn put_options(mut options: &[&str]) -> Result<(Option<Duration>, Option<FencingToken>), String> {
    let mut ttl = None;
    let mut token = None;
    while let [name, value, rest @ ..] = options {
        match *name {
            "--ttl" => ttl = Some(parse_positive_duration(value).map_err(|error| error.to_string())?),
            "--token" => token = Some(FencingToken(number(value)?)),
            _ => break,
        }
        options = rest;
    }
    match options.first() {
        Some(option) => Err(format!("`{option}` is not an option of put, or lacks its value")),
        None => Ok((ttl, token)),
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_of_the_help_is_understood() {
        let text = "# seats\nif exists a\nif absent a\nif version a 12\nif value a 'x y'\n\nget a\n\
                    put a b --ttl 30m --token 7\ndel a\nincr a\nincr a -5\n";
        let steps = parse(text.as_bytes()).expect("valid");
        assert_eq!(steps.len(), 9);
        assert_eq!(steps[3], Step::If(b"a".to_vec(), Condition::Value(b"x y".to_vec())));
        let put = Change::Put { value: b"b".to_vec(), ttl_ms: Some(1_800_000), token: Some(FencingToken(7)) };
        assert_eq!(steps[5], Step::Change(b"a".to_vec(), put));
        assert_eq!(steps[8], Step::Change(b"a".to_vec(), Change::Increment { by: -5 }));
    }

    #[test]
    fn steps_are_read_as_windows_saves_them() {
        for bytes in roundtable_core::text::testing::saved("get é\r\n\r\nget b\r\n") {
            assert_eq!(parse(bytes.as_slice()), Ok(vec![Step::Get("é".into()), Step::Get("b".into())]));
        }
    }

    #[test]
    fn a_carriage_return_ends_a_step_unless_it_is_quoted() {
        let steps = parse(&b"# seats\rget a\r\rget 'b\r'\rget c"[..]);
        assert_eq!(steps, Ok(["a", "b\r", "c"].map(|key| Step::Get(key.into())).into()));
        assert!(parse(&b"get a\rput a\rget b"[..]).expect_err("no value").starts_with("line 2: `put a` is"));
    }

    #[test]
    fn a_carriage_return_from_a_table_is_white_space() {
        for text in [
            "incr stock/bolt\r 5\nincr stock/nut\r 7\n",
            "put a\r b\r --ttl 5s\r\nif value a\r b\n",
            "# book bolt\r for today\nget\r a\n",
        ] {
            assert_eq!(parse(text.as_bytes()), Ok(parse(text.replace('\r', "").as_bytes()).expect("valid")));
        }
        assert_eq!(parse(&b"put motto\r 'a\rb'"[..]), Ok(motto("a\rb")));
    }

    #[test]
    fn a_mistake_between_carriage_returns_is_refused_and_hides_no_step() {
        for (text, line) in [
            ("get a\n# seats\rput a\rget b\n", 3),
            ("incr a\r 5\nincr b\r five\n", 3),
            ("del a\rdel b\rdle c\r", 3),
        ] {
            let mistake = parse(text.as_bytes()).expect_err(text);
            assert!(mistake.starts_with(&format!("line {line}: ")) && mistake.contains("a CR"), "{mistake}");
        }
    }

    fn motto(text: &str) -> Vec<Step> {
        vec![Step::Change("motto".into(), Change::Put { value: text.into(), ttl_ms: None, token: None })]
    }

    // Windows has neither shell.
    #[cfg(unix)]
    mod shells {
        use super::*;

        /// Parses what a shell prints for a text.
        fn quoted_by(shell: &str, script: &str, text: &str) -> Result<Vec<Step>, String> {
            let mut command = std::process::Command::new(shell);
            let output =
                command.args(["-c", script]).env("text", text).env("LC_ALL", "C.UTF-8").output().unwrap();
            assert!(output.status.success(), "{output:?}");
            parse(output.stdout.as_slice())
        }

        proptest::proptest! {
            #![proptest_config(proptest::test_runner::Config::with_cases(64))]

            #[test]
            fn the_quoting_of_the_help_keeps_any_text(text in r#"([\\"'$&%#nt \r\n\t]|[^\x00]){0,16}"#) {
                let script = HELP.split_once("in this way:").unwrap().1.split_once("| roundtable txn").unwrap().0;
                proptest::prop_assert_eq!(quoted_by("sh", script, &text), Ok(motto(&text)));
            }

            #[test]
            fn the_quoting_of_bash_keeps_a_text_or_is_refused(text in r#"([\\"' \n]|[ -~é]){0,5}"#) {
                if let Ok(steps) = quoted_by("bash", r#"printf 'put motto %q\n' "$text""#, &text) {
                    proptest::prop_assert_eq!(steps, motto(&text));
                }
            }
        }
    }

    #[test]
    fn too_many_steps_are_refused_before_the_rest_is_read() {
        let most = "get a\n".repeat(MAX_TRANSACTION_KEYS);
        assert_eq!(parse(most.as_bytes()).expect("valid").len(), MAX_TRANSACTION_KEYS);
        let endless = most.as_bytes().chain(&b"get b\n"[..]).chain(std::io::repeat(b'\n'));
        assert!(
            parse(endless).expect_err("too many").contains("line 10001: a transaction has at most 10000")
        );
    }

    #[test]
    fn a_mistake_names_its_line() {
        for (text, hint) in [
            ("get a\nput a", "line 2: `put a` is not a step"),
            ("put a b --tll 5s", "`--tll`"),
            ("put a b --ttl", "`--ttl`"),
            ("if version a b", "`b` is not a number"),
            ("put 'a b", "quote"),
            ("# nothing", "no steps"),
        ] {
            let mistake = parse(text.as_bytes()).expect_err(text);
            assert!(mistake.contains(hint), "{text}: {mistake}");
        }
    }

    #[test]
    fn a_condition_that_does_not_hold_is_named_by_its_key() {
        let steps = parse(&b"if exists a\nput c d\nif absent b"[..]).expect("valid");
        let error = TransactionError::Condition { number: 1, found: Some(Version(12)) };
        let failure = failure(&error, &steps);
        assert_eq!(failure.code, Code::Conflict);
        assert!(failure.message.contains("condition 2 does not hold, `b` is at version 12"), "{failure:?}");
    }
}
