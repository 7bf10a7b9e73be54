//! `man`: writes the manual pages. Their text is that of the help.
//!
//! `clap_mangen` is not used because it breaks the examples at the end of a command's help. This generator keeps their
//! lines and columns, and lists the global options only on the program's page.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::{Arg, ArgAction, Args};

use crate::commands::Guide;
use crate::connect::Target;
use crate::local::user_file::{Readers, UserFile};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, write_line};

/// Show or write the manual pages
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable man put                               read a page
  roundtable man --out /usr/local/share/man/man1   install all of them")]
pub(crate) struct Man {
    /// The command whose page to show; by default the program's own page. If the output is a pipe, the page is written
    /// as roff
    #[arg(value_name = "NAME")]
    command: Vec<String>,
    /// Write all pages to this directory
    #[arg(long, value_name = "DIR", conflicts_with = "command")]
    out: Option<PathBuf>,
}

impl Guide for Man {
    async fn run(self, mut definition: clap::Command, _: &Target, output: Output) -> Result<(), Failure> {
        definition.build();
        let mut pages = Vec::new();
        add_pages(&mut definition, true, &mut pages);
        let Some(directory) = self.out else {
            let name = std::iter::once("roundtable").chain(self.command.iter().map(String::as_str));
            let name = name.collect::<Vec<_>>().join("-");
            let page = pages.iter().find(|page| page.name == name);
            let Some(page) = page else {
                return Err(Failure::new(Code::Usage, format!("no command `{}`", self.command.join(" "))));
            };
            if !output.terminal {
                return Ok(write_line(page.text.trim_end())?);
            }
            if !show(&page.text) {
                let inner =
                    |outer: clap::Command, name| outer.find_subcommand(name).cloned().unwrap_or(outer);
                self.command.iter().fold(definition, inner).print_help()?;
            }
            return Ok(());
        };
        std::fs::create_dir_all(&directory)?;
        for page in pages {
            UserFile::save(&directory.join(page.name + ".1"), Readers::AsBefore, page.text.as_bytes())
                .await?;
        }
        Ok(())
    }
}

/// Shows a page with `man`. `false`: this machine has none that reads standard input.
fn show(page: &str) -> bool {
    let man = Command::new("man").args(["-l", "-"]).stdin(Stdio::piped()).stderr(Stdio::null()).spawn();
    let Ok(mut man) = man else { return false };
    let is_written = man.stdin.take().is_some_and(|mut input| input.write_all(page.as_bytes()).is_ok());
    man.wait().is_ok_and(|status| status.success()) && is_written
}

/// A manual page in the language of `man(7)`.
#[derive(Debug)]
struct Page {
    /// `roundtable-dataset-put`.
    name: String,
    text: String,
}

/// Adds the pages of a command and of those below it.
fn add_pages(command: &mut clap::Command, is_root: bool, pages: &mut Vec<Page>) {
    pages.push(page(command, is_root));
    for inner in command.get_subcommands_mut().filter(|inner| inner.get_name() != "help") {
        add_pages(inner, false, pages);
    }
}

fn page(command: &mut clap::Command, is_root: bool) -> Page {
    let name = command.get_display_name().unwrap_or(command.get_name()).to_owned();
    let about = command.get_about().map_or_default(ToString::to_string);
    let usage = command.render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").trim();
    let mut text = format!(
        ".TH {} 1 \"\" \"roundtable {}\" \"Roundtable\"\n.SH NAME\n{} \\- {}\n.SH SYNOPSIS\n{}\n",
        escaped(&name.to_uppercase()),
        env!("CARGO_PKG_VERSION"),
        escaped(&name),
        escaped(&about),
        escaped(usage),
    );
    // The program's page has the options of every command.
    let is_shown = |argument: &&Arg| !argument.is_hide_set() && (is_root || !argument.is_global_set());
    let arguments = command.get_arguments().filter(is_shown);
    let (positionals, options): (Vec<_>, Vec<_>) = arguments.partition(|argument| argument.is_positional());
    let commands = command.get_subcommands().filter(|command| !command.is_hide_set());
    let commands = commands.map(|inner| {
        let about = inner.get_about().map_or_default(ToString::to_string);
        (format!("\\fB{}\\fR", escaped(inner.get_name())), about)
    });
    section(&mut text, "COMMANDS", commands);
    for (title, arguments) in [("ARGUMENTS", positionals), ("OPTIONS", options)] {
        section(&mut text, title, arguments.iter().map(|argument| (head(argument), explanation(argument))));
    }
    if let Some(notes) = command.get_after_help() {
        text += ".SH NOTES\n";
        prose(&mut text, &notes.to_string());
    }
    if !is_root {
        text += ".SH SEE ALSO\n.BR roundtable (1)\nhas the options of every command\n";
    }
    Page { name, text }
}

/// Terms with their explanations, if there are any.
fn section(text: &mut String, title: &str, entries: impl Iterator<Item = (String, String)>) {
    let mut entries = entries.peekable();
    if entries.peek().is_some() {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, ".SH {title}");
    }
    for (term, explanation) in entries {
        let _ = writeln!(text, ".TP\n{term}\n{}", escaped(&explanation));
    }
}

/// `-n, --permits N` in bold and italics.
fn head(argument: &Arg) -> String {
    let short = argument.get_short().map(|letter| format!("\\fB\\-{letter}\\fR"));
    let long = argument.get_long().map(|name| format!("\\fB\\-\\-{}\\fR", escaped(name)));
    let names = short.into_iter().chain(long).collect::<Vec<_>>().join(", ");
    let takes_value = matches!(argument.get_action(), ArgAction::Set | ArgAction::Append);
    let value = argument.get_value_names().and_then(|names| names.first()).filter(|_| takes_value);
    let value = value.map(|name| format!("\\fI{}\\fR", escaped(name)));
    [names, value.unwrap_or_default()].join(" ").trim().to_owned()
}

/// The help of an argument, and what clap adds to it.
fn explanation(argument: &Arg) -> String {
    let mut text = argument.get_help().map_or_default(ToString::to_string);
    let mut add = |what: &str, values: Vec<String>| {
        if !values.is_empty() {
            let _ = write!(text, " [{what}: {}]", values.join(", "));
        }
    };
    let shown = |value: &std::ffi::OsStr| value.to_string_lossy().into_owned();
    if !argument.is_hide_default_value_set() {
        add("default", argument.get_default_values().iter().map(|value| shown(value)).collect());
    }
    if matches!(argument.get_action(), ArgAction::Set | ArgAction::Append) {
        let values = argument.get_possible_values();
        add("possible values", values.iter().map(|value| value.get_name().to_owned()).collect());
    }
    add("env", argument.get_env().map(shown).into_iter().collect());
    text
}

/// Paragraphs; indented lines stay as they are.
fn prose(text: &mut String, notes: &str) {
    let mut literal = false;
    let mut gap = false;
    for (number, line) in notes.lines().enumerate() {
        if line.is_empty() {
            gap = true;
            continue;
        }
        let indented = line.starts_with("  ");
        if literal && !indented {
            *text += ".fi\n";
        }
        if number > 0 && (gap || literal != indented) {
            *text += ".PP\n";
        }
        if indented && !literal {
            *text += ".nf\n";
        }
        literal = indented;
        gap = false;
        *text += &escaped(line);
        *text += "\n";
    }
    if literal {
        *text += ".fi\n";
    }
}

/// Text that means nothing to `roff`.
fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    if text.starts_with(['.', '\'']) { format!("\\&{text}") } else { text }
}
