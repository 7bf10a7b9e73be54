//! The tree is as `architecture.md` describes it.

use std::fs;
use std::path::{Path, PathBuf};

use super::tests::{files, is_for_tests, src, table};

/// The folders whose modules have layers.
const LAYERED: [&str; 6] = ["cli", "cli/commands", "node", "ports", "client", "net"];

/// The names in backticks.
fn names(cell: &str) -> Vec<&str> {
    cell.split('`').skip(1).step_by(2).collect()
}

/// The folder of each crate, with the crates that it may use.
fn crates() -> Vec<(&'static str, Vec<&'static str>)> {
    let rows = table(include_str!("architecture.md"), "| crate |");
    rows.iter().map(|row| (names(row[0])[0], names(row[2]))).collect()
}

fn crate_folders() -> Vec<PathBuf> {
    crates().iter().map(|(name, _)| src().join(name)).collect()
}

/// The path of a file's module, from the folder of its crate on.
fn module_of(file: &Path) -> Vec<String> {
    let path = file.strip_prefix(src()).unwrap().with_extension("");
    let names = path.iter().map(|name| name.to_str().unwrap());
    names.filter(|name| !["mod", "lib"].contains(name)).map(String::from).collect()
}

/// The text of a file without its comments and its module of tests.
fn code_of(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap();
    let code = text.lines().take_while(|line| !(line.contains("mod test") && line.ends_with('{')));
    code.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// What the code of a module names through `crate::` and `super::`, as paths from the folder of its crate on.
fn used_by(module: &[String], mut code: &str) -> Vec<Vec<String>> {
    let mut used = Vec::new();
    while let Some(at) = ["crate::", "super::"].iter().filter_map(|root| code.find(root)).min() {
        code = read_path(&code[at..], module.to_vec(), &mut used);
    }
    used
}

/// Reads one path, or all those of a list in braces. Returns the code after it.
fn read_path<'a>(code: &'a str, mut path: Vec<String>, used: &mut Vec<Vec<String>>) -> &'a str {
    if code.starts_with('{') {
        let mut rest = code;
        while !rest.starts_with('}') {
            rest = read_path(rest[1..].trim_start(), path.clone(), used);
            rest = &rest[rest.find([',', '}']).unwrap()..];
        }
        return &rest[1..];
    }
    let (name, rest) = code.split_at(code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap());
    match name {
        "crate" => path.truncate(1),
        "super" => drop(path.pop()),
        _ => path.push(name.to_owned()),
    }
    if let Some(rest) = rest.strip_prefix("::") {
        return read_path(rest, path, used);
    }
    used.push(path);
    rest
}

#[test]
fn imports_are_read_in_all_their_forms() {
    let module = ["cli", "output", "log"].map(String::from);
    let used = used_by(&module, "use crate::{a as _, b::{c, d}}; super::super::e::f(); super::g;");
    let used: Vec<_> = used.iter().map(|path| path.join("/")).collect();
    assert_eq!(used, ["cli/a", "cli/b/c", "cli/b/d", "cli/e/f", "cli/output/g"]);
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

/// The compiler keeps the order of the crates. This checks the modules within them.
#[test]
fn modules_use_only_the_layers_below_them() {
    let mut faults = Vec::new();
    for folder in LAYERED {
        let rows = table(include_str!("architecture.md"), &format!("| modules of `{folder}` |"));
        let layers: Vec<Vec<&str>> = rows.iter().map(|row| names(row[0])).collect();
        let layer_of = |name: &str| layers.iter().position(|layer| layer.contains(&name));
        let (root, mut unseen) = (module_of(&src().join(folder)), layers.concat());
        for file in files(&src().join(folder)).into_iter().filter(|file| !is_for_tests(file)) {
            let module = module_of(&file);
            let Some(name) = module.get(root.len()) else { continue };
            let own =
                layer_of(name).unwrap_or_else(|| panic!("architecture.md lacks `{name}` of `{folder}`"));
            unseen.retain(|listed| listed != name);
            for path in used_by(&module, &code_of(&file)) {
                let used = path.strip_prefix(&root[..]).and_then(<[_]>::first);
                // Modules of the command line don't use those in their own row either, so they form no circle.
                let is_above = |layer| layer < own || (layer == own && root[0] == "cli");
                if used.filter(|used| *used != name).and_then(|used| layer_of(used)).is_some_and(is_above) {
                    faults.push(format!("{} uses {}", module.join("/"), path.join("/")));
                }
            }
        }
        assert!(unseen.is_empty(), "`{folder}` has no modules {unseen:?}");
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn no_folder_is_named_as_its_parent_or_as_a_crate() {
    let (crates, mut parents) = (crates(), crate_folders());
    while let Some(parent) = parents.pop() {
        for folder in entries(&parent).filter(|path| path.is_dir()) {
            let is_taken = folder.file_name() == parent.file_name()
                || crates.iter().any(|(name, _)| folder.ends_with(name));
            assert!(!is_taken, "{}", folder.display());
            parents.push(folder);
        }
    }
}

/// What a crate depends on in a release, on any system. The features that are optional here serve tests or add-ons.
fn dependencies_of(name: &str) -> Vec<String> {
    let manifest = fs::read_to_string(src().join(name).join("Cargo.toml")).unwrap();
    let tables = manifest.split("\n[").filter_map(|table| table.split_once('\n'));
    let wanted = tables.filter(|(head, _)| head.ends_with("dependencies]") && !head.contains("dev-"));
    let lines = wanted.flat_map(|(_, table)| table.lines());
    let needed =
        lines.filter(|line| line.starts_with(char::is_alphabetic) && !line.contains("optional = true"));
    needed.map(|line| line.split([' ', '.']).next().unwrap().replace('-', "_")).collect()
}

#[test]
fn each_crate_uses_the_crates_of_its_row() {
    let mut with_manifest: Vec<_> = entries(&src()).filter(|it| it.join("Cargo.toml").exists()).collect();
    let mut listed = crate_folders();
    with_manifest.sort();
    listed.sort();
    assert_eq!(with_manifest, listed);
    for (name, allowed) in crates() {
        let dependencies = dependencies_of(name);
        let ours: Vec<_> = dependencies.iter().filter_map(|it| it.strip_prefix("roundtable_")).collect();
        assert_eq!(ours, allowed, "{name}");
    }
}

/// `.ci/run` checks that no library brings tokio or libp2p to the crates without I/O either.
#[test]
fn the_large_libraries_stay_in_their_crates() {
    let users = |library: &str| -> Vec<_> {
        let names = crates().into_iter().map(|(name, _)| name);
        names.filter(|name| dependencies_of(name).iter().any(|it| it == library)).collect()
    };
    assert_eq!(users("libp2p"), ["net"]);
    assert_eq!(users("foca"), ["gossip"]);
    assert_eq!(users("raft"), ["replication"]);
    assert_eq!(users("tokio"), ["storage", "net", "client", "node", "ports", "cli", "sim"]);
}

/// Code that asks which system it is on, or that only one has.
const OF_ONE_SYSTEM: [&str; 28] = [
    "(unix",
    "(windows",
    " unix)",
    " windows)",
    "::unix::",
    "::windows::",
    "os::fd",
    "target_os",
    "target_family",
    "target_vendor",
    "target_env",
    "consts::OS",
    "consts::FAMILY",
    "rustix::",
    "libc::",
    "nix::",
    "signal_hook::",
    "winsafe::",
    "win32job::",
    "winapi_util::",
    "ipconfig::",
    "\"/proc",
    "\"/sys",
    "\"/etc",
    "\"/dev",
    "\"/tmp",
    "\"/var",
    "\"/run",
];

fn asks_for_the_system(line: &str) -> bool {
    let is_whole_word = |(at, word): (usize, &str)| {
        word.ends_with([':', ')'])
            || !line[at + word.len()..].starts_with(|c: char| c.is_alphanumeric() || c == '_')
    };
    OF_ONE_SYSTEM.iter().any(|word| line.match_indices(word).any(is_whole_word))
}

/// The files of all crates, except those in the homes of what differs between systems.
fn portable_files() -> impl Iterator<Item = PathBuf> {
    let sources = crate_folders().into_iter().flat_map(|folder| files(&folder));
    sources
        .filter(|file| !["core/os", "net/os", "cli/os"].iter().any(|home| file.starts_with(src().join(home))))
}

#[test]
fn a_question_for_the_system_is_recognised() {
    for line in
        ["#[cfg(not(unix))]", "cfg!(any(test, windows))", "use std::os::unix::fs;", "read(\"/proc/1\")"]
    {
        assert!(asks_for_the_system(line), "{line}");
    }
    for line in ["note_date(unix_ms)", "os::sync_dir(path)", "get(\"/processes\")"] {
        assert!(!asks_for_the_system(line), "{line}");
    }
}

#[test]
fn only_the_modules_os_ask_which_system_they_are_on() {
    let mut faults = Vec::new();
    for file in portable_files().filter(|file| !is_for_tests(file)) {
        let code = code_of(&file);
        faults.extend(
            code.lines().filter(|it| asks_for_the_system(it)).map(|it| format!("{}: {it}", file.display())),
        );
    }
    assert!(faults.is_empty(), "move these to `os` of `core`, `net` or `cli`: {faults:#?}");
}

#[test]
fn the_command_line_reads_proc_in_one_place() {
    let mut readers = files(&src().join("cli"));
    readers.retain(|file| code_of(file).replace("starts_with(\"/proc\")", "").contains("\"/proc"));
    assert_eq!(readers, [src().join("cli/os/unix/procfs.rs")]);
}

#[test]
fn a_test_for_one_system_says_why() {
    for file in portable_files() {
        let text = fs::read_to_string(&file).unwrap();
        for (above, line) in text.lines().zip(text.lines().skip(1)) {
            let has_reason = above.trim_start().starts_with("//");
            assert!(
                has_reason || !line.contains("cfg") || !asks_for_the_system(line),
                "{}: {line}",
                file.display()
            );
        }
    }
}

/// The root of this crate hides these names, so each needs a place in one of its modules.
#[test]
fn the_documentation_shows_every_name_of_the_client() {
    let words = |text: &str| -> Vec<String> {
        text.split(|c: char| !c.is_alphanumeric() && c != '_').map(str::to_owned).collect()
    };
    let (shown, client) = (words(&code_of(&src().join("lib.rs"))), code_of(&src().join("client/lib.rs")));
    let items =
        client.split_once("pub mod api").unwrap().1.split_once("\n}").unwrap().0.split([',', ';', '}']);
    let names = items.filter_map(|item| words(item.trim()).pop());
    assert_eq!(names.filter(|name| !shown.contains(name)).collect::<Vec<_>>(), [""; 0]);
}
