//! `up --program`: commands that the owner of a machine offers to jobs.
//!
//! An offer is split into words once, when the node starts. From then on, a job decides nothing but the record.

mod guard;
mod line;
mod process;

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use clap::Args;

use crate::options::words;
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use guard::Risk;
use line::CommandLine;
use process::Processes;
use roundtable_client::jobs::MAX_SLOTS;
use roundtable_compute::programs::ProgramName;
use roundtable_core::os::HAS_SERVICE_AND_OFFERS;
use roundtable_node::internal::{Offer, Offers};
use roundtable_wire::Callers;

/// The word of a command that stands for the record.
const RECORD: &str = "{}";
const SHELL_OPERATORS: [&str; 6] = ["|", "||", "&&", ">", ">>", "<"];
const RUNS_RECORD: &str = "the record would run as code";
const USE_A_SCRIPT: &str = "offer a script that takes the record as \"$1\", as in './script.sh {}'";

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Args)]
pub(crate) struct OfferOptions {
    /// Let admins run a command here with `job run NAME`, outside any sandbox (repeatable). The command gets a record
    /// on standard input, or in place of the argument {}; the arguments {1}, {2} stand for the record's cells. With
    /// NAME,write=COMMAND, clients with write rights may run it too
    #[arg(long, value_name = "NAME=COMMAND", env = "ROUNDTABLE_PROGRAM", hide_env_values = true, value_delimiter = '\n', value_parser = parse_here, hide = !HAS_SERVICE_AND_OFFERS)]
    program: Vec<TypedOffer>,
    /// How many of these commands run at once; by default one for each processor
    #[arg(long, value_name = "N", env = "ROUNDTABLE_PROGRAM_SLOTS", hide_env_values = true, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_SLOTS)), hide = !HAS_SERVICE_AND_OFFERS)]
    program_slots: Option<u32>,
}

/// An offer as its owner typed it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TypedOffer {
    name: String,
    callers: Callers,
    line: CommandLine,
    risk: Risk,
}

impl OfferOptions {
    pub(crate) fn offers(&self) -> Offers {
        let offer = |TypedOffer { name, callers, line, .. }| Offer {
            name,
            callers,
            launcher: Arc::new(Processes::new(line)),
        };
        Offers {
            all: self.program.iter().filter(|it| it.risk != Risk::Certain).cloned().map(offer).collect(),
            slots: self.program_slots.and_then(NonZeroU32::new),
        }
    }

    /// Warns of likely mistakes. A missing script must not keep a node from serving its keys.
    pub(crate) fn warn(&self) {
        for TypedOffer { name, line, risk, .. } in &self.program {
            match risk {
                Risk::Certain => {
                    note(&format!(
                        "warning: --program {name} is not offered, because {RUNS_RECORD}. Instead, {USE_A_SCRIPT}."
                    ));
                }
                Risk::Unclear => note(&format!(
                    "warning: --program {name}: if the command can run its record as code, {USE_A_SCRIPT}"
                )),
                Risk::None => {}
            }
            if let Err(why) = line.find() {
                note(&format!(
                    "warning: --program {name}: {why}. This node runs no record until it is there."
                ));
            }
            if let Some(word) = line.doubtful_argument() {
                note(&format!(
                    "warning: in --program {name}, `{word}` is passed as it is. Make the cell an argument by \
                     itself."
                ));
            }
        }
    }

    /// Fails if an offer is refused.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let Some(TypedOffer { name, .. }) = self.program.iter().find(|it| it.risk == Risk::Certain) else {
            return Ok(());
        };
        Err(Failure::new(
            Code::Usage,
            format!("not started: with --program {name}, {RUNS_RECORD}. Instead, {USE_A_SCRIPT}."),
        ))
    }

    /// Also fails if a command is not on this machine.
    pub(crate) fn check_for_service(&self) -> Result<(), Failure> {
        self.check()?;
        self.program.iter().try_for_each(|TypedOffer { name, line, .. }| {
            line.find().map(drop).map_err(|why| {
                Failure::new(
                    Code::Usage,
                    format!("not installed: {why}. Check the command of --program {name}."),
                )
            })
        })
    }
}

fn parse_here(text: &str) -> Result<TypedOffer, String> {
    if HAS_SERVICE_AND_OFFERS {
        return parse(text);
    }
    Err("a node on Windows offers no commands, so none was started. Leave the option out: nodes on other systems can \
         offer the command, and `job run` here can call it"
        .to_owned())
}

fn parse(text: &str) -> Result<TypedOffer, String> {
    let (name, command) = text.split_once('=').ok_or("write NAME=COMMAND, such as thumb=./thumb.sh")?;
    let (name, callers) = match name.split_once(',') {
        None => (name, Callers::Admins),
        Some((name, "write")) => (name, Callers::Writers),
        Some(_) => return Err("only `write` may follow the name and a comma".to_owned()),
    };
    // `job run` takes a name with .wasm for a file.
    let is_file = Path::new(name).extension().is_some_and(|ending| ending == "wasm");
    if is_file || !(ProgramName { name: name.to_owned(), version: None }).is_sound() {
        return Err(format!("`{}` is not a valid program name", name.escape_debug()));
    }
    let words = words::split(command)?;
    let (executable, arguments) = words.split_first().ok_or("the command is empty")?;
    if let Some(operator) = arguments.iter().find(|word| SHELL_OPERATORS.contains(&word.as_str())) {
        return Err(format!(
            "no shell reads the command, so `{operator}` would be an argument: {USE_A_SCRIPT}"
        ));
    }
    if executable.contains(RECORD) || arguments.iter().any(|word| word != RECORD && word.contains(RECORD)) {
        return Err(format!("{RECORD} must be an argument by itself: {USE_A_SCRIPT}"));
    }
    let line = CommandLine { executable: executable.clone(), arguments: arguments.to_vec() };
    Ok(TypedOffer { name: name.to_owned(), callers, line, risk: guard::risk(&words) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_is_for_admins_unless_it_says_otherwise() {
        assert_eq!(parse("thumb=./thumb.sh").unwrap().callers, Callers::Admins);
        let offer = parse(r#"size,write=sh -c 'wc -c < "$1"' a=b {}"#).unwrap();
        assert_eq!((&*offer.name, offer.callers, &*offer.line.executable), ("size", Callers::Writers, "sh"));
        assert_eq!(offer.line.arguments, ["-c", r#"wc -c < "$1""#, "a=b", "{}"]);
    }

    #[test]
    fn an_offer_never_lets_a_record_be_the_command() {
        for (offer, cause) in [
            ("./thumb.sh", "NAME=COMMAND"),
            ("a=", "empty"),
            ("a b=cat", "not a valid"),
            ("a.wasm=cat", "not a valid"),
            ("a,read=cat", "only `write`"),
            ("a=cat {} | wc", "no shell"),
            ("a={}", "by itself"),
            ("a=sh -c 'cat {}'", "by itself"),
        ] {
            assert!(parse(offer).unwrap_err().contains(cause), "{offer}");
        }
    }
}
