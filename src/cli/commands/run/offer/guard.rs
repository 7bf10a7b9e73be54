//! Finds offers that would run a record as code.
//!
//! No list of dangerous options can be complete. So an offer that starts a shell must show its script: a fixed word that
//! comes before any record, and that no option can take for its value. An unknown option may take one.

use super::line::Placeholder;

const SHELLS: [&str; 13] =
    ["sh", "ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "posh", "rbash", "tcsh", "yash", "zsh"];
/// Long options of shells that take no value, or the script.
const PLAIN_OPTIONS: [&str; 12] = [
    "--",
    "--command",
    "--debug",
    "--debugger",
    "--login",
    "--no-config",
    "--no-rcs",
    "--noprofile",
    "--norc",
    "--posix",
    "--restricted",
    "--verbose",
];
/// Other programs whose first operand is code.
const INTERPRETERS: [&str; 12] =
    ["awk", "gawk", "mawk", "julia", "lua", "node", "nodejs", "perl", "php", "python", "Rscript", "ruby"];
/// Programs whose first operand is a command.
const WRAPPERS: [&str; 10] =
    ["busybox", "doas", "env", "ionice", "nice", "nohup", "setsid", "stdbuf", "sudo", "timeout"];

/// Whether a record could become the command or its code, as an argument or on standard input.
pub(super) fn runs_record(words: &[String]) -> bool {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    // Any program may pass its last words on to a shell.
    if words.iter().position(|word| is_one_of(word, &SHELLS)).is_some_and(|at| !has_script(&words[at + 1..]))
    {
        return true;
    }
    let belongs_to_wrapper = |word: &&&str| {
        is_one_of(word, &WRAPPERS)
            || word.contains('=')
            || word.starts_with('-')
            || word.trim_end_matches(['s', 'm', 'h', 'd']).parse::<f32>().is_ok()
    };
    let wrapping =
        if is_one_of(words[0], &WRAPPERS) { words.iter().take_while(belongs_to_wrapper).count() } else { 0 };
    words[wrapping..].split_first().is_some_and(|(command, arguments)| {
        is_record(command) || is_one_of(command, &INTERPRETERS) && !has_code(arguments)
    })
}

/// Whether the arguments of a shell have a fixed script.
fn has_script(arguments: &[&str]) -> bool {
    let mut values = 0;
    for word in arguments.iter().take_while(|word| !is_record(word)) {
        if word.starts_with("--") {
            values += usize::from(!PLAIN_OPTIONS.contains(word) && !word.contains('='));
        } else if let Some(letters) = word.strip_prefix(['-', '+']) {
            // With `-s`, the script is standard input.
            if letters.contains('s') {
                return false;
            }
            values += letters.matches(['o', 'O']).count();
        } else if values > 0 {
            values -= 1;
        } else {
            return !is_input(word);
        }
    }
    false
}

/// Whether the arguments of another interpreter have fixed code, and no record adds to it.
fn has_code(arguments: &[&str]) -> bool {
    let is_flag =
        |word: &&str| word.starts_with('-') && word.chars().all(|c| c == '-' || c.is_ascii_alphabetic());
    let fixed = arguments.split(|word| is_record(word)).next().unwrap_or_default();
    let takes_code = |flag: &&str| {
        *flag == "--eval"
            || is_flag(flag) && !flag.starts_with("--") && flag.ends_with(['c', 'e', 'E', 'p', 'r'])
    };
    // Options after a file or a module are its own.
    let has_file =
        fixed.iter().any(|word| *word == "-m" || word.contains(['.', '/']) && !word.contains([' ', '(']));
    let is_added = fixed.len() < arguments.len() && fixed.last().is_some_and(takes_code) && !has_file;
    let first = fixed.iter().find(|word| !is_flag(word) || matches!(**word, "-" | "--version"));
    first.is_some_and(|word| !is_input(word)) && !is_added
}

/// Whether a word names one of these programs, in any directory and with any version, as `/usr/bin/python3.12` does.
fn is_one_of(word: &str, names: &[&str]) -> bool {
    let name = word.rsplit('/').next().unwrap_or_default();
    names.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit() || matches!(c, '.' | '-')))
}

fn is_record(word: &str) -> bool {
    Placeholder::of(word).is_some()
}

fn is_input(word: &str) -> bool {
    matches!(word, "-" | "/dev/stdin") || word.ends_with("/fd/0")
}

#[cfg(test)]
mod tests {
    fn runs_record(line: &str) -> bool {
        super::runs_record(&crate::options::words::split(line).unwrap())
    }

    #[test]
    fn a_record_is_never_code() {
        for line in [
            "sh",
            "sh {1}",
            "sh +e -c {}",
            "sh -s name",
            "sh /dev/stdin",
            "bash -o pipefail",
            "bash -euo pipefail -c {}",
            "bash -oO errexit extglob -c -- {}",
            "bash --rcfile my.rc -c {}",
            "zsh-5.9 --unknown value -c {}",
            "docker run -i image /bin/sh",
            "python3",
            "python3 - a",
            "nice -n 5 python3.12 -W ignore -c {}",
            "perl -e 1 -e {}",
            "awk {} file",
            "env A=b timeout 5s {}",
        ] {
            assert!(runs_record(line), "{line}");
        }
    }

    #[test]
    fn a_fixed_script_may_take_records() {
        for line in [
            "bash -euo pipefail script {}",
            "bash --norc script -c {}",
            "sh -c 'echo \"$1\"' sh {}",
            "gzip -c {}",
            "grep python {}",
            "python3 -u train.py -e {1} -r {2}",
            "python3 -m tool -c {}",
            "perl -pe s/a/b/",
            "awk -F, '{print $2}' {}",
            "timeout 5 7z l {}",
            "env",
        ] {
            assert!(!runs_record(line), "{line}");
        }
    }
}
