//! Logs to standard error.

mod multicast;

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::OnceLock;

use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::{LevelFilter, ParseError, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::journal::{Priority, is_journal, prefixed};
use super::progress::ErrorLines;
use super::queue::Stream;
use super::render::Format;
use multicast::RefusedMulticast;
use tracing::{Level, Metadata};

/// The variables with the log filter; the first that is set applies.
const VARIABLES: [&str; 2] = ["ROUNDTABLE_LOG", "RUST_LOG"];

/// The format of the log, once it has started.
static FORMAT: OnceLock<Format> = OnceLock::new();

/// Starts to log to standard error, with the filter from the environment (`debug`, `warn,roundtable::net=trace`),
/// otherwise at this level and above.
pub fn log(otherwise: LevelFilter) {
    start(Targets::new().with_default(otherwise), Format::Text);
}

/// The filter if no variable sets one. Only a server's log has the lines of libraries: other commands, such as the chat,
/// say in their own words what is wrong.
pub(crate) fn usual(is_server: bool) -> Targets {
    let libraries = if is_server { LevelFilter::WARN } else { LevelFilter::OFF };
    Targets::new().with_default(libraries).with_target("roundtable", LevelFilter::WARN)
}

/// [`log`] in a format: as JSON, each message is an object on one line.
pub(crate) fn start(otherwise: Targets, format: Format) {
    FORMAT.get_or_init(|| format);
    let mut filter = otherwise;
    let set = |name| std::env::var(name).ok().filter(|text| !text.is_empty()).map(|text| (name, text));
    if let Some((name, text)) = VARIABLES.into_iter().find_map(set) {
        match parse_filter(&text) {
            Ok(parsed) => filter = parsed,
            // Ignore a closed standard error.
            Err(error) => drop(writeln!(io::stderr(), "roundtable: {name}={text:?} is ignored: {error}")),
        }
    }
    let layer = tracing_subscriber::fmt::layer().with_writer(|| ErrorLines);
    let layer = match format {
        Format::Text if is_journal(Stream::Err) => {
            layer.with_writer(JournalLines(Priority::Info)).with_ansi(false).without_time().boxed()
        }
        Format::Text => layer.with_ansi(colours()).boxed(),
        Format::Json => {
            layer.json().flatten_event(true).with_current_span(false).with_span_list(false).boxed()
        }
    };
    let refusals = RefusedMulticast::beside(&filter);
    tracing_subscriber::registry().with(layer).with(refusals).with(filter).init();
}

/// Reads a filter, in which `roundtable::net` stands for the crate `roundtable_net`.
fn parse_filter(text: &str) -> Result<Targets, ParseError> {
    let targets: Targets = text.parse()?;
    let of_crates =
        targets.iter().map(|(target, level)| (target.replacen("roundtable::", "roundtable_", 1), level));
    Ok(targets.clone().with_targets(of_crates))
}

/// Writes each message with its priority.
struct JournalLines(Priority);

impl MakeWriter<'_> for JournalLines {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(self.0)
    }

    fn make_writer_for(&self, message: &Metadata<'_>) -> Self {
        Self(match *message.level() {
            Level::ERROR => Priority::Error,
            Level::WARN => Priority::Warning,
            Level::INFO => Priority::Info,
            _ => Priority::Debug,
        })
    }
}

impl io::Write for JournalLines {
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        let lines = prefixed(self.0, &String::from_utf8_lossy(message)) + "\n";
        ErrorLines.write_all(lines.as_bytes()).map(|()| message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn format() -> Format {
    FORMAT.get().copied().unwrap_or_default()
}

/// The time, as the log writes it: RFC 3339, in UTC.
pub(crate) fn now() -> String {
    let mut time = String::new();
    // Writing to a `String` cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut time));
    time
}

fn colours() -> bool {
    io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty())
}

#[cfg(test)]
#[test]
fn only_a_server_logs_the_lines_of_libraries() {
    for is_server in [true, false] {
        assert_eq!(usual(is_server).would_enable("libp2p_mdns::behaviour::iface", &Level::ERROR), is_server);
        assert!(usual(is_server).would_enable("roundtable_net::link", &Level::WARN));
    }
}

#[cfg(test)]
#[test]
fn the_filters_of_the_manual_select_their_messages() {
    let filter = parse_filter("warn,roundtable::net=trace,roundtable::audit=info").unwrap();
    assert!(filter.would_enable("roundtable_net::link", &Level::TRACE));
    assert!(filter.would_enable(roundtable_core::access::AUDIT, &Level::INFO));
    assert!(!filter.would_enable("roundtable_node::runtime", &Level::INFO));
}
