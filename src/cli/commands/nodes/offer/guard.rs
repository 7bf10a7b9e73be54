//! Finds offers that would run a record as code.
//!
//! No list of options can be complete, and a word such as `node1` or `yash` may name a host or a user. So only a command
//! that is itself a shell or an interpreter can be certain, and only up to the first word that may be a fixed script.

use super::line::Placeholder;

const SHELLS: [&str; 13] =
    ["sh", "ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "posh", "rbash", "tcsh", "yash", "zsh"];
/// Programs that run code, with the letters of their options that take it.
const INTERPRETERS: [(&[&str], &str); 6] = [
    (&AWKS, "e"),
    (&["lua", "Rscript", "ruby"], "e"),
    (&["julia", "perl"], "eE"),
    (&["node", "nodejs"], "ep"),
    (&["php"], "rBRE"),
    (&["python"], "c"),
];
/// Their first operand is the code itself, and not its file.
const AWKS: [&str; 3] = ["awk", "gawk", "mawk"];
/// Programs whose first operand is a command.
const WRAPPERS: [&str; 10] =
    ["busybox", "doas", "env", "ionice", "nice", "nohup", "setsid", "stdbuf", "sudo", "timeout"];

/// How sure it is that a record becomes the command or its code, as an argument or on standard input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Risk {
    None,
    Unclear,
    Certain,
}

pub(super) fn risk(words: &[String]) -> Risk {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let belongs_to_wrapper = |(before, word): &(&&str, &&str)| {
        is_one_of(word, &WRAPPERS)
            || word.contains('=')
            || word.starts_with('-')
            || word.trim_end_matches(['s', 'm', 'h', 'd']).parse::<f32>().is_ok()
            || ["-u", "-g", "-s", "--user", "--group", "--signal"].contains(before) && !is_record(word)
    };
    let own_words = words.iter().zip(&words[1..]).take_while(belongs_to_wrapper).count();
    let command = if is_one_of(words[0], &WRAPPERS) { 1 + own_words } else { 0 };
    // After a wrapper's option, the word may be that option's value.
    let is_command = command == 0 || !words[command - 1].starts_with('-') || words[command - 1] == "--";
    let risk_at = |at: usize| {
        let word = words[at];
        let arguments = &words[at + 1..];
        let risk = match INTERPRETERS.iter().find(|(names, _)| is_one_of(word, names)) {
            Some((_, code)) => of_interpreter(code, is_one_of(word, &AWKS), arguments),
            None if is_one_of(word, &SHELLS) => of_shell(arguments),
            // With more words, the record may be a wrapper's own operand, as in `timeout {1} tool`.
            None if at == command && is_record(word) && arguments.is_empty() => Risk::Certain,
            None if at == command && is_record(word) => Risk::Unclear,
            None => Risk::None,
        };
        // Any program may pass its last words on to a shell or an interpreter.
        if at == command && is_command { risk } else { risk.min(Risk::Unclear) }
    };
    // The words after a shell are its own, as the second `sh` is in `sh -c SCRIPT sh {}`.
    let last = words.iter().position(|word| is_one_of(word, &SHELLS)).unwrap_or(words.len() - 1);
    (0..=last).map(risk_at).max().unwrap_or(Risk::None)
}

fn of_shell(arguments: &[&str]) -> Risk {
    let mut values = 0;
    let mut after_long_option = false;
    for (at, word) in arguments.iter().enumerate().take_while(|(_, word)| !is_record(word) && !is_input(word))
    {
        match word.strip_prefix(['-', '+']) {
            Some(long) if long.starts_with('-') => after_long_option = long != "-" && !long.contains('='),
            // With `-s`, the script is standard input.
            Some(letters) if letters.contains('s') => break,
            Some(letters) => {
                values = letters.matches(['o', 'O']).count();
                after_long_option = false;
            }
            None if values > 0 => values -= 1,
            None if after_long_option && arguments[at..].iter().any(|it| it.starts_with('-')) => {
                return of_shell(&arguments[at + 1..]).min(Risk::Unclear);
            }
            None => return Risk::None,
        }
    }
    Risk::Certain
}

/// `code` has the letters of the options that take code.
fn of_interpreter(code: &str, is_awk: bool, arguments: &[&str]) -> Risk {
    let mut sure = Risk::Certain;
    let mut has_script = false;
    let mut before = "";
    for word in arguments {
        if *word == "--" && has_script {
            return Risk::None;
        }
        let option = std::mem::replace(&mut before, word)
            .strip_prefix('-')
            .filter(|it| *it != "-" && !it.contains('='));
        let takes_code =
            |it: &str| it.ends_with(|last| code.contains(last)) && it.chars().all(char::is_alphanumeric);
        match option {
            _ if word.starts_with('-') && !is_input(word) => has_script |= word.contains(['.', ' ']),
            Some(option) if takes_code(option) || matches!(option, "-eval" | "-print" | "-run") => {
                if is_record(word) {
                    // More letters may be an option with its value, as in `-rdate`.
                    return if option.len() <= 2 || option.starts_with('-') { sure } else { Risk::Unclear };
                }
                has_script = true;
            }
            _ if !has_script && (is_input(word) || is_awk && is_record(word)) => {
                return if arguments[0].starts_with('-') && arguments[0] != *word {
                    Risk::Unclear
                } else {
                    sure
                };
            }
            // It is the option's value or the script.
            Some(option) => {
                let is_like_script =
                    word.contains(['.', '/', '{']) && !word.contains('=') || matches!(option, "f" | "m");
                sure = Risk::Unclear;
                has_script = has_script || is_like_script;
            }
            // Further words are for the script.
            None => return Risk::None,
        }
    }
    match arguments {
        [] => Risk::Certain,
        _ if has_script => Risk::None,
        _ => Risk::Unclear,
    }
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
    matches!(word, "-" | crate::os::places::STDIN) || word.ends_with("/fd/0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn all_have(expected: Risk, lines: &[&str]) {
        let found = lines.iter().map(|line| (line, risk(&crate::options::words::split(line).unwrap())));
        assert_eq!(found.filter(|(_, risk)| *risk != expected).collect::<Vec<_>>(), []);
    }

    #[test]
    fn a_record_that_is_code_is_refused() {
        all_have(
            Risk::Certain,
            &[
                "sh",
                "env /bin/bash -ec {}",
                "sh {1}",
                "sh +e -c {}",
                "sh -s name",
                "sh /dev/stdin",
                "bash -o pipefail",
                "bash -euo pipefail -c {}",
                "bash -oO errexit extglob -c -- {}",
                "python3",
                "python3 - a",
                "perl -e 1 -e {}",
                "perl -I./lib -e {}",
                "sudo -u bob python3 -c {}",
                "timeout -s KILL 5 {}",
                "awk {} file",
                "env A=b timeout 5s {}",
            ],
        );
    }

    #[test]
    fn words_with_two_meanings_get_a_warning() {
        all_have(
            Risk::Unclear,
            &[
                "bash --rcfile my.rc -c {}",
                "zsh-5.9 --unknown value -c {}",
                "docker run -i image /bin/sh",
                "nice -n 5 python3.12 -W ignore -c {}",
                "node -r ./x.js -pe {}",
                "node --input-type module -e {}",
                "node --require ./x.js -e {}",
                "julia -t 4 -e {}",
                "node --input-type module",
                "awk -- {}",
                "php --define a=1 --run {}",
                "gawk --assign a=1.5 {}",
                "taskset -c 0 python3 -c {}",
                "uv run python -c {}",
                "python3 -W ignore",
                "awk -F, {}",
                "bash --norc script -c {}",
                "python3 -m tool -c {}",
                "python3 -mgzip",
                "node --no-warnings tool.js -e {}",
                "Rscript --vanilla tool.R -e {}",
                "pg_isready -h node1 -p {}",
                "report --user yash {}",
                "rg --type ruby -e {}",
                "node --expose-gc resize.js -p {}",
                "timeout {1} tool",
                "ionice -p {}",
            ],
        );
    }

    #[test]
    fn a_fixed_script_may_take_records() {
        all_have(
            Risk::None,
            &[
                "bash -euo pipefail script {}",
                "sh -c 'echo \"$1\"' sh {}",
                "gzip -c {}",
                "grep python {}",
                "python3 -u train.py -e {1} -r {2}",
                "python3 train -c {}",
                "php -l {}",
                "node --check {}",
                "node --require ./x.js tool.js -e {}",
                "node --expose-gc tool.js",
                "node --expose-gc tool.js --in {}",
                "julia -t 4 tool.jl {}",
                "uv run python tool.py -c {}",
                "awk -f sum.awk {}",
                "node --expose-gc -- tool.js -e {}",
                "node -e fixed -- -e {}",
                "python3 -c fixed --input {}",
                "gawk --sandbox '{print $1}' {}",
                "ruby -c {}",
                "perl -pe s/a/b/",
                "perl -e'print 1' {}",
                "perl -Mfeature=say -ne 'say 1' {}",
                "awk -F, '{print $2}' {}",
                "timeout 5 7z l {}",
                "env",
                "gawk --file=sum.awk {}",
            ],
        );
    }
}
