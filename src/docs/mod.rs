//! The manual: how to use Roundtable, and how it works. These modules contain no code.
//!
//! **Learn**
//!
//! - [`guide`]: set up three machines for a web shop, step by step.
//! - [`usage`]: a short tour, the Rust library, the chat, and the names and labels of nodes.
//! - [`glossary`]: what Roundtable's terms mean.
//!
//! **Use the features**
//!
//! - [`keys`]: store, list and watch values, register services, and publish messages.
//! - [`locks`]: run a command on one machine at a time, and use fencing tokens.
//! - [`datasets`]: store, distribute and sort large files.
//! - [`jobs`]: run a program or a script on all machines.
//! - [`programs`]: write the program of a job in WebAssembly.
//! - [`shards`]: give each room, device or cart one owner.
//!
//! **Connect your programs**
//!
//! - [`scripting`]: exit codes, variables, output files and signals.
//! - [`redis`]: use a Redis client, and see which commands work.
//! - [`queues`]: run Celery, Sidekiq, RQ or BullMQ.
//! - [`http`]: use keys, locks and datasets over HTTP.
//! - [`sandbox`]: run tests and restore drills with a temporary swarm.
//!
//! **Know what to expect**
//!
//! - [`consistency`]: what reads, writes and locks guarantee.
//! - [`limits`]: the largest key, value, transaction, lease and so on.
//! - [`performance`]: what a node costs, and how costs grow.
//! - [`comparison`]: speed, memory and failover, compared with Redis, etcd, ZooKeeper and NATS.
//!
//! **Set up a swarm**
//!
//! - [`deployment`]: build the program, and run it as a service or in containers.
//! - [`sizing`]: how many nodes you need, and how much memory and disk space.
//! - [`swarms`]: which swarm a command uses, and when a node creates one.
//! - [`security`]: rights, TLS, shutting a machine out, and what an attacker can do.
//! - [`windows`]: what differs on Windows.
//!
//! **Keep it running**
//!
//! - [`monitoring`]: health checks, alerts and logs.
//! - [`backup`]: back up, restore, export and import.
//! - [`upgrading`]: upgrade, restart, replace and remove nodes.
//! - [`operations`]: what happens when something fails, and how to recover.
//! - [`troubleshooting`]: look up an error message.
//!
//! **Study the internals**
//!
//! - [`architecture`]: the crates, and the path of a request through them.
//! - [`safety`]: why the guarantees hold.
//! - [`transactions`]: how a transaction commits in several partitions.
//! - [`storage`]: the data directory, and what a crash or a damaged disk does to it.
//! - [`protocol`]: the wire format.
//! - [`testing`]: the simulator, the lab, and what is not tested.

/// A chapter. It links to others by reference, `[text][locks#leases]`, and defines these links at its end for the
/// repository's web page. Markdown takes the first definition of a link, so in rustdoc those of `links.md` win.
macro_rules! chapter {
    ($name:ident, $text:literal) => {
        #[doc = include_str!("links.md")]
        #[doc = include_str!($text)]
        pub mod $name {}
    };
}

chapter!(guide, "guide.md");
chapter!(usage, "usage.md");
chapter!(glossary, "glossary.md");
chapter!(keys, "keys.md");
chapter!(locks, "locks.md");
chapter!(datasets, "datasets.md");
chapter!(jobs, "jobs.md");
chapter!(programs, "programs.md");
chapter!(shards, "shards.md");
chapter!(scripting, "scripting.md");
chapter!(redis, "redis.md");
chapter!(queues, "queues.md");
chapter!(http, "http.md");
chapter!(sandbox, "sandbox.md");
chapter!(consistency, "consistency.md");
chapter!(limits, "limits.md");
chapter!(deployment, "deployment.md");
chapter!(sizing, "sizing.md");
chapter!(swarms, "swarms.md");
chapter!(security, "security.md");
chapter!(windows, "windows.md");
chapter!(monitoring, "monitoring.md");
chapter!(backup, "backup.md");
chapter!(upgrading, "upgrading.md");
chapter!(operations, "operations.md");
chapter!(troubleshooting, "troubleshooting.md");
chapter!(architecture, "architecture.md");
chapter!(safety, "safety.md");
chapter!(transactions, "transactions.md");
chapter!(storage, "storage.md");
chapter!(protocol, "protocol.md");
chapter!(testing, "testing.md");

// With their charts, which the web page links to.
#[doc = include_str!("links.md")]
#[doc = include_str!("comparison.md")]
#[cfg_attr(doc, doc = "## Chart\n")]
#[cfg_attr(doc, doc = include_str!("day.svg"))]
pub mod comparison {}

#[doc = include_str!("links.md")]
#[doc = include_str!("performance.md")]
#[cfg_attr(doc, doc = "## Charts\n")]
#[cfg_attr(doc, doc = include_str!("scaling-nodes.svg"))]
#[cfg_attr(doc, doc = include_str!("scaling-partitions.svg"))]
#[cfg_attr(doc, doc = include_str!("scaling-keys.svg"))]
#[cfg_attr(doc, doc = include_str!("scaling-values.svg"))]
pub mod performance {}

#[cfg(test)]
mod layout;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    /// The folders whose modules define limits. The first is `src` itself, whose modules are the crates.
    const WITH_LIMITS: [&str; 6] = ["", "core", "client", "ports", "net", "node"];

    /// A chapter defines its links for the web page, and `links.md` for rustdoc, which checks no anchors.
    #[test]
    fn links_between_chapters_are_defined() {
        let for_rustdoc = include_str!("links.md");
        for file in fs::read_dir(src().join("docs")).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_none_or(|extension| extension != "md") || path.ends_with("links.md") {
                continue;
            }
            let name = path.file_name().unwrap().to_str().unwrap();
            let text = fs::read_to_string(&path).unwrap();
            assert!(!text.contains(".md)"), "{name}: rustdoc needs `[text][chapter]`");
            for label in text.split("][").skip(1).filter_map(|rest| rest.split(']').next()) {
                let target = definition(&text, label).unwrap_or_else(|| panic!("{name}: no link {label}"));
                check_link(name, target);
                let item = definition(for_rustdoc, label).unwrap_or_else(|| panic!("links.md lacks {label}"));
                if target.contains(".md") {
                    assert_eq!(item, format!("crate::docs::{}", target.replace(".md", "")), "{name}");
                }
            }
            for anchor in text.split("](#").skip(1).filter_map(|rest| rest.split(')').next()) {
                check_link(name, &format!("{name}#{anchor}"));
            }
        }
    }

    #[test]
    fn links_into_the_manual_lead_to_its_headings() {
        for name in ["README.md", "CHANGELOG.md", "CONTRIBUTING.md"] {
            let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap();
            for target in text.split("](src/docs/").skip(1).filter_map(|rest| rest.split(')').next()) {
                check_link(name, target);
            }
        }
    }

    /// The target in the line `[label]: target`.
    fn definition<'a>(text: &'a str, label: &str) -> Option<&'a str> {
        let start = format!("[{label}]: ");
        text.lines().find_map(|line| line.strip_prefix(start.as_str()))
    }

    /// Checks that a target such as `locks.md#leases` names a file of the manual, and one of its headings.
    fn check_link(source: &str, target: &str) {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let path = src().join("docs").join(file);
        assert!(path.exists(), "{source}: no file {file}");
        if !anchor.is_empty() {
            let known = anchors(&fs::read_to_string(&path).unwrap());
            assert!(known.iter().any(|it| it == anchor), "{source}: no heading for {target}");
        }
    }

    /// The anchors that GitHub gives to the headings outside code blocks.
    fn anchors(text: &str) -> Vec<String> {
        let mut found = Vec::new();
        let mut in_code = false;
        for line in text.lines() {
            if line.starts_with("```") {
                in_code = !in_code;
            } else if !in_code && line.starts_with('#') {
                let mut title = line.trim_start_matches('#').trim().to_lowercase();
                title.retain(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
                found.push(title.replace(' ', "-"));
            }
        }
        found
    }

    /// `benches/speed.py` draws it.
    #[test]
    fn the_picture_of_the_speed_has_the_numbers_of_the_table() {
        let table = include_str!("comparison.md").split("| 64 clients |").nth(1).unwrap();
        let rows = table.split("\n\n").next().unwrap().lines().skip(2);
        for row in rows.map(|row| row.split('|').map(str::trim).collect::<Vec<_>>()) {
            for number in [row[2], row[4]] {
                assert!(include_str!("speed.svg").contains(&format!(">{number}<")), "{}: {number}", row[1]);
            }
        }
    }

    #[test]
    fn limits_have_the_values_that_their_chapter_says() {
        let rows = table(include_str!("limits.md"), "| limit |");
        assert!(rows.len() > 20, "{rows:?}");
        for row in rows {
            let (path, name) = row[2].trim_matches('`').rsplit_once("::").unwrap();
            let code = text_of(&module(path));
            let definitions: Vec<&str> = code.split(&format!("const {name}: ")).skip(1).collect();
            let [definition] = definitions[..] else { panic!("{}: not exactly one", row[2]) };
            let expression = definition.split(['=', ';']).nth(1).unwrap();
            assert_eq!(quantity(row[1]), product(expression), "{row:?}:{expression}");
        }
    }

    /// A count, bytes or milliseconds, from `10,000`, `4 KiB` or `1 h`.
    fn quantity(text: &str) -> u64 {
        let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
        let factor = match unit {
            "" | "B" | "ms" => 1,
            "KiB" => 1 << 10,
            "MiB" => 1 << 20,
            "s" => 1000,
            "min" => 60_000,
            "h" => 3_600_000,
            _ => panic!("the unit of {text}"),
        };
        number.replace(',', "").parse::<u64>().unwrap() * factor
    }

    /// The same, from `4 * 1024` or `Duration::from_secs(10 * 60)`.
    fn product(expression: &str) -> u64 {
        let expression = expression.replace("Duration::from_secs(", "1000 * ").replace([')', '_', ' '], "");
        expression.split('*').map(|factor| factor.parse::<u64>().expect(&expression)).product()
    }

    #[test]
    fn the_redis_port_reads_top_down() {
        let rows = include_str!("../ports/redis/mod.rs").lines().filter(|line| line.starts_with("//! | `"));
        let order: Vec<&str> = rows.flat_map(|row| row.split('`').skip(1).step_by(2)).collect();
        for file in files(&module("redis")).into_iter().filter(|file| !is_for_tests(file)) {
            let path = file.strip_prefix(module("redis")).unwrap().with_extension("");
            let names: Vec<_> = path.iter().filter(|name| *name != "mod").collect();
            let Some(name) = names.first() else { continue };
            let at = order.iter().position(|it| it == name).expect("redis/mod.rs lists each module");
            let text = fs::read_to_string(&file).unwrap();
            let code = text.split("mod tests {").next().unwrap();
            let code = code.replace(&"super::".repeat(names.len()), "crate::redis::");
            for above in &order[..at] {
                assert!(
                    !code.contains(&format!("crate::redis::{above}")),
                    "{} uses `{above}`",
                    path.display()
                );
            }
        }
    }

    /// Tests may use any module.
    pub(super) fn is_for_tests(file: &Path) -> bool {
        let path = file.strip_prefix(src()).unwrap().to_str().unwrap();
        ["tests", "testing", "fuzz"].iter().any(|word| path.contains(word))
    }

    #[test]
    fn the_files_that_the_architecture_chapter_names_exist() {
        let spans = include_str!("architecture.md").split('`').skip(1).step_by(2);
        for path in spans.map(Path::new).filter(|path| is_rust(path)) {
            assert!(src().join(path).exists(), "there is no {}", path.display());
        }
    }

    /// Its block quotes, and the first column of its tables, have what the program prints.
    #[test]
    fn messages_are_as_the_troubleshooting_chapter_quotes_them() {
        let sources = text_of(&src()).replace("\\\n", "");
        let sources = sources.split_whitespace().collect::<Vec<_>>().join(" ");
        let text = include_str!("troubleshooting.md");
        let rows = text.lines().filter_map(|line| line.strip_prefix("| "));
        let cells = rows.filter_map(|row| row.split(" | ").next()).filter(|first| first.starts_with('`'));
        let quotes = text.lines().filter_map(|line| line.strip_prefix("> "));
        for message in cells.chain(quotes).flat_map(|part| part.split('`').skip(1).step_by(2)) {
            assert!(sources.contains(message), "nothing prints `{message}`");
        }
    }

    /// The cells of the table whose first line begins with `head`.
    pub(super) fn table<'a>(text: &'a str, head: &str) -> Vec<Vec<&'a str>> {
        let rows = text.lines().skip_while(|line| !line.starts_with(head)).skip(2);
        let rows = rows.map_while(|line| line.strip_prefix('|'));
        rows.map(|row| row.split('|').map(str::trim).collect()).collect()
    }

    pub(super) fn src() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
    }

    /// The folder or file of a module in one of the [`WITH_LIMITS`] folders.
    fn module(path: &str) -> PathBuf {
        let folders = WITH_LIMITS.map(|member| src().join(member).join(path.replace("::", "/")));
        let mut places = folders.into_iter().flat_map(|folder| [folder.with_extension("rs"), folder]);
        places.find(|place| place.exists()).unwrap_or_else(|| panic!("there is no module `{path}`"))
    }

    fn is_rust(path: &Path) -> bool {
        path.extension().is_some_and(|extension| extension == "rs")
    }

    /// This Rust file, or those below this folder.
    pub(super) fn files(path: &Path) -> Vec<PathBuf> {
        if path.is_dir() {
            fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
        } else {
            Vec::from_iter(is_rust(path).then(|| path.to_owned()))
        }
    }

    /// The Rust code of a file or a folder.
    fn text_of(path: &Path) -> String {
        files(path).iter().map(|file| fs::read_to_string(file).unwrap()).collect()
    }
}
