//! `completions`: a script that lets a shell complete this program's command lines.
//!
//! The script of each shell is short: for each completion it runs this command again, with what is typed so far, and
//! gets the candidates. `line_end` finds what fits, `live` asks the swarm for keys, locks, datasets and members.

mod bash;
mod line_end;
mod live;

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::commands::Guide;
use crate::connect::Target;
use crate::output::exit::Failure;
use crate::output::render::{Output, write_line};
use line_end::LineEnd;
use roundtable_client::report::units::parse_duration;

/// Most candidates that are shown.
const MAX_CANDIDATES: usize = 50;

/// Print a script that completes commands, keys, locks and members in a shell
#[derive(Debug, Args)]
#[command(after_help = "\
Add one of these lines to the shell's configuration:
  eval \"$(roundtable completions bash)\"     ~/.bashrc
  eval \"$(roundtable completions zsh)\"      ~/.zshrc, after compinit
  roundtable completions fish | source      ~/.config/fish/config.fish

Each completion asks the swarm that the typed command would use for up to 50 names of keys, locks, datasets or \
members. To wait longer for a distant swarm, set ROUNDTABLE_COMPLETION_WAIT.")]
pub(crate) struct Completions {
    shell: Shell,
    /// How long each completion may wait for the swarm's names
    #[arg(long, value_name = "TIME", env = "ROUNDTABLE_COMPLETION_WAIT", hide_env_values = true, value_parser = parse_duration, default_value = "300ms")]
    wait: Duration,
    // What is typed so far; the script gives it.
    #[arg(last = true, hide = true)]
    typed: Option<Vec<OsString>>,
}

// No doc comments inside: clap would show them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl Guide for Completions {
    async fn run(self, definition: clap::Command, _: &Target, _: Output) -> Result<(), Failure> {
        let Some(typed) = self.typed else {
            let script = match self.shell {
                Shell::Bash => include_str!("script.bash"),
                Shell::Zsh => include_str!("script.zsh"),
                Shell::Fish => include_str!("script.fish"),
            };
            return Ok(write_line(script.trim_end())?);
        };
        let typed: Vec<String> = typed.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let answer = match (self.shell, typed.as_slice()) {
            (Shell::Bash, [line, breaks]) => {
                let line = bash::BashLine::read(line);
                let mut answer = complete(definition, &line.words, self.wait).await;
                answer.candidates.retain(|(word, _)| line.is_safe(word));
                for (word, meaning) in &mut answer.candidates {
                    *word = line.written(word, breaks);
                    meaning.clear();
                }
                answer
            }
            (Shell::Bash, _) => return Ok(()),
            (Shell::Zsh | Shell::Fish, words) => complete(definition, words, self.wait).await,
        };
        Ok(write_line(&answer.text())?)
    }
}

/// What fits at the end of a command line.
#[derive(Debug, PartialEq, Eq)]
struct Answer {
    /// What the shell adds to the candidates.
    others: Others,
    /// Words, and what they mean.
    candidates: Vec<(String, String)>,
}

/// Candidates that the shell knows best.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Others {
    None,
    Files,
    /// Programs, and what follows them.
    Commands,
}

impl Answer {
    /// A line for what the shell adds, and one for each candidate.
    fn text(&self) -> String {
        let mut text = match self.others {
            Others::None => "none",
            Others::Files => "files",
            Others::Commands => "commands",
        }
        .to_owned();
        for (word, meaning) in &self.candidates {
            text += "\n";
            text += word;
            if !meaning.is_empty() {
                text += "\t";
                text += meaning;
            }
        }
        text
    }
}

/// Completes the last of the words after the program's name.
async fn complete(mut definition: clap::Command, words: &[String], wait: Duration) -> Answer {
    definition.build();
    let end = LineEnd::find(&definition, words);
    let mut candidates = end.fixed();
    if let Some(kind) = end.live() {
        candidates.extend(live::names(kind, end.typed, &end.connection, wait).await);
    }
    candidates.retain(|(word, _)| word.starts_with(end.typed) && !word.contains(char::is_control));
    candidates.truncate(MAX_CANDIDATES);
    for (word, _) in &mut candidates {
        word.insert_str(0, end.before);
    }
    Answer { others: end.others(), candidates }
}
