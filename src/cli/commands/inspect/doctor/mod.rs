//! `doctor`: checks this machine, and says how to fix what it finds.
//!
//! Each check is a file: a function reads the machine, within a time limit, and a pure one judges what was read.

mod certificate;
mod clock;
mod datasets;
mod disk;
mod files;
mod multicast;
mod nearby;
pub(crate) mod swarm;

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::Command;
use crate::connect::Target;
use crate::output::exit::Failure;
use crate::output::render::Output;

/// Check this machine, and say how to fix problems
#[derive(Debug, Args)]
#[command(after_help = "\
Checks the clock, the limit of open files, the disk, multicast DNS, and the connections with the nodes of the swarm. \
It shows the swarm's problems, as `members` does, and names each dataset that can't be read or lacks copies. It \
reports other swarms with the same name on the network, and nodes on the network that it can't reach. To check the \
connection to a remote node, give --server. The command writes a file of 60 KiB to the disk, removes it, and changes \
nothing else.

Exit code 1: there is a problem.")]
pub(crate) struct Doctor {
    /// Check the disk of this directory; by default the disks of the nodes that run here, or else the disk of your
    /// state directory
    #[arg(long, value_name = "DIR", env = "ROUNDTABLE_DATA_DIR", hide_env_values = true)]
    data_dir: Option<PathBuf>,
    /// Check when the certificate in this PEM file expires
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_TLS_CERT", hide_env_values = true)]
    tls_cert: Option<PathBuf>,
    /// Do not look for other nodes by multicast DNS
    #[arg(long, env = "ROUNDTABLE_NO_MDNS", hide_env_values = true)]
    no_mdns: bool,
}

impl Command for Doctor {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let start = clock::now();
        let mut reached = swarm::Reached::default();
        let (synchronised, disk, multicast, swarm, nearby) = tokio::join!(
            clock::synchronised(),
            disk::check(self.data_dir, target),
            multicast::check(),
            swarm::check(target, &mut reached),
            async { if self.no_mdns { None } else { nearby::look(target).await } },
        );
        let mut findings = vec![clock::judge(start, clock::now(), synchronised), files::check()];
        findings.extend(self.tls_cert.as_deref().map(certificate::check));
        let firewall = crate::os::words::FIREWALL.map(|[text, fix]| Finding::note("firewall", text, fix));
        findings.extend(disk.into_iter().chain([multicast]).chain(firewall).chain(swarm));
        findings.extend(nearby::on_this_machine(target));
        findings.extend(nearby.iter().flat_map(|(choice, found)| nearby::judge(choice, found, &reached)));
        output.answer(|| text(&findings, output), || as_json(&findings))?;
        if findings.iter().any(|finding| finding.level == Severity::Problem) {
            // No message: the findings above have described the problem.
            return Err(Failure::other(""));
        }
        Ok(())
    }
}

/// How much a finding matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Severity {
    Ok,
    /// Worth knowing; it may be as it should be.
    Note,
    /// Must be fixed.
    Problem,
}

impl Severity {
    fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Problem => "problem",
        }
    }
}

/// What a check found. The fields are the keys of its JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    level: Severity,
    check: &'static str,
    text: String,
    /// What to do about it.
    fix: Option<String>,
}

impl Finding {
    fn ok(check: &'static str, text: impl Into<String>) -> Self {
        Self { level: Severity::Ok, check, text: text.into(), fix: None }
    }

    fn note(check: &'static str, text: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { level: Severity::Note, check, text: text.into(), fix: Some(fix.into()) }
    }

    fn problem(check: &'static str, text: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { level: Severity::Problem, check, text: text.into(), fix: Some(fix.into()) }
    }
}

fn text(findings: &[Finding], output: Output) -> String {
    let mut lines = Vec::new();
    for Finding { level, check, text, fix } in findings {
        let word = format!("{:<8}", level.word());
        let word = if *level == Severity::Problem { output.warning(&word) } else { word };
        lines.push(format!("{word} {check:<8} {text}"));
        lines.extend(fix.iter().map(|fix| format!("{:18}{fix}", "")));
    }
    lines.join("\n")
}

fn as_json(findings: &[Finding]) -> Value {
    json!(findings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::render::Format;

    #[test]
    fn a_finding_is_a_line_and_its_fix_another() {
        let findings = [Finding::ok("clock", "synchronised"), Finding::problem("disk", "full", "free some")];
        assert_eq!(
            text(&findings, Output::plain(Format::Text)),
            "ok       clock    synchronised\nproblem  disk     full\n                  free some"
        );
        assert_eq!(as_json(&findings)[0]["fix"], Value::Null);
        assert_eq!(as_json(&findings)[1]["level"], "problem");
    }
}
