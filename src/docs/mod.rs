//! How to use Roundtable and how it works, in chapters. No code.
//!
//! - [`guide`]: from three empty machines to a restored backup, one task at a time;
//! - [`usage`]: keys, locks, datasets and jobs, from the shell and from Rust;
//! - [`redis`]: any language, through a Redis client; which commands there are;
//! - [`queues`]: job queues on lists, sets, sorted sets and streams;
//! - [`shards`]: one process owns each room, device or cart, and gets its requests;
//! - [`http`]: the live page, health, metrics, and keys for any program that speaks HTTP;
//! - [`deployment`]: nodes on one machine, on a network, as a service and in containers; how many, and how large;
//! - [`windows`]: installing there, PowerShell, and what else differs;
//! - [`security`]: rights, shutting a machine out, and what an attacker can do;
//! - [`upgrading`]: restarting, upgrading and removing nodes while clients use the swarm;
//! - [`monitoring`]: health checks, what to alert on, and logs;
//! - [`operations`]: what happens when something fails, and what to do then;
//! - [`troubleshooting`]: error messages, their causes, and what to do;
//! - [`architecture`]: the ring and its Raft groups, and the path of a write, a read, a lock, a dataset and a job;
//! - [`consistency`]: what reads, writes and locks guarantee, and why;
//! - [`transactions`]: the protocol that changes keys of several partitions at once, and why it is safe;
//! - [`protocol`]: the wire format;
//! - [`limits`]: the largest key, value, transaction, lease and so on;
//! - [`storage`]: the data directory, and what a crash or a damaged disk does to it;
//! - [`programs`]: WebAssembly programs, their interface and their limits;
//! - [`testing`]: the simulator, the lab, and which test checks which guarantee;
//! - [`performance`]: how costs grow, and how long clients wait;
//! - [`comparison`]: speed, memory and failover beside etcd, Redis, ZooKeeper and NATS;
//! - [`glossary`]: what Roundtable's terms mean.

/// A chapter. It links to others by reference, `[text][consistency]`, and defines these links at its end for the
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
chapter!(redis, "redis.md");
chapter!(queues, "queues.md");
chapter!(shards, "shards.md");
chapter!(http, "http.md");
chapter!(deployment, "deployment.md");
chapter!(windows, "windows.md");
chapter!(security, "security.md");
chapter!(upgrading, "upgrading.md");
chapter!(monitoring, "monitoring.md");
chapter!(operations, "operations.md");
chapter!(troubleshooting, "troubleshooting.md");
chapter!(architecture, "architecture.md");
chapter!(consistency, "consistency.md");
chapter!(transactions, "transactions.md");
chapter!(protocol, "protocol.md");
chapter!(limits, "limits.md");
chapter!(storage, "storage.md");
chapter!(programs, "programs.md");
chapter!(testing, "testing.md");
chapter!(glossary, "glossary.md");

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

    /// The folders whose modules define limits.
    const WITH_LIMITS: [&str; 6] = ["core", "core/batch", "client", "ports", "net", "node"];

    /// rustdoc checks the links of `links.md`; these are the web page's.
    #[test]
    fn links_between_chapters_are_defined() {
        let folder = src().join("docs");
        for file in fs::read_dir(&folder).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_none_or(|extension| extension != "md") || path.ends_with("links.md") {
                continue;
            }
            let text = fs::read_to_string(&path).unwrap();
            assert!(!text.contains(".md)"), "{}: rustdoc needs `[text][chapter]`", path.display());
            for label in text.split("][").skip(1).filter_map(|rest| rest.split(']').next()) {
                let definition = format!("[{label}]: ");
                let target = text.lines().find_map(|line| line.strip_prefix(&definition));
                let target = target.unwrap_or_else(|| panic!("{}: no link {label}", path.display()));
                assert!(folder.join(target).exists(), "{}: no file {target}", path.display());
            }
        }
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

    /// The first column of its tables quotes what the program prints.
    #[test]
    fn messages_are_as_the_troubleshooting_chapter_quotes_them() {
        let sources = text_of(&src()).replace("\\\n", "");
        let sources = sources.split_whitespace().collect::<Vec<_>>().join(" ");
        let rows = include_str!("troubleshooting.md").lines().filter_map(|line| line.strip_prefix("| "));
        let messages = rows.filter_map(|row| row.split(" | ").next()).filter(|first| first.starts_with('`'));
        for message in messages.flat_map(|first| first.split('`').skip(1).step_by(2)) {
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
