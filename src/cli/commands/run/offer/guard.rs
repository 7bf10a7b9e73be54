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
/// Other programs that run code: their names, the letters of the options that take code, and of those with another value.
const INTERPRETERS: [(&[&str], &str, &str); 7] = [
    (&AWKS, "e", "Fv"),
    (&["julia", "perl"], "eE", "IM"),
    (&["lua", "Rscript"], "e", "l"),
    (&["node", "nodejs"], "ep", "r"),
    (&["php"], "rBRE", "cd"),
    (&["python"], "c", "WX"),
    (&["ruby"], "e", "CEIr"),
];
/// Their first operand is the code itself, and not its file.
const AWKS: [&str; 3] = ["awk", "gawk", "mawk"];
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
    let belongs_to_wrapper = |(before, word): &(&&str, &&str)| {
        is_one_of(word, &WRAPPERS)
            || word.contains('=')
            || word.starts_with('-')
            || word.trim_end_matches(['s', 'm', 'h', 'd']).parse::<f32>().is_ok()
            || ["-u", "-g", "-s", "--user", "--group", "--signal"].contains(before) && !is_record(word)
    };
    let own_words = words.iter().zip(&words[1..]).take_while(belongs_to_wrapper).count();
    let wrapping = if is_one_of(words[0], &WRAPPERS) { 1 + own_words } else { 0 };
    words[wrapping..]
        .split_first()
        .is_some_and(|(command, arguments)| is_record(command) || interprets_record(command, arguments))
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

/// Whether the command is another interpreter, and takes code from a record or from standard input.
fn interprets_record(command: &str, arguments: &[&str]) -> bool {
    let Some((_, for_code, for_values)) = INTERPRETERS.iter().find(|(names, ..)| is_one_of(command, names))
    else {
        return false;
    };
    let (mut words, mut has_code) = (arguments.iter().copied().peekable(), false);
    while let Some(word) = words.next() {
        let Some(option) = word.strip_prefix('-').filter(|option| !option.is_empty()) else {
            // Further words are for the script.
            return !has_code && (is_input(word) || is_record(word) && is_one_of(command, &AWKS));
        };
        if option == "-version" || option.starts_with('m') && is_one_of(command, &["python"]) {
            return false;
        }
        // The first letter with a value ends a group of options. If it is the last one, the value is the next word.
        let letter = option
            .chars()
            .take_while(char::is_ascii_alphanumeric)
            .find(|it| for_code.contains(*it) || for_values.contains(*it));
        if matches!(option, "-eval" | "-print") || letter.is_some_and(|it| for_code.contains(it)) {
            if words.next_if(|next| !next.starts_with('-')).is_some_and(is_record)
                && option.chars().skip(1).all(char::is_alphanumeric)
            {
                return true;
            }
            has_code = true;
        } else if letter.and_then(|it| option.find(it)) == Some(option.len() - 1) {
            words.next();
        } else if option.starts_with('-') && !option.contains('=') {
            // The next word may be the script or this option's value, so further options still count.
            has_code |=
                words.next_if(|next| !next.starts_with(['-', '{']) && !next.contains(['.', '/'])).is_some();
        }
    }
    !has_code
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
            "perl -I./lib -e {}",
            "node -r ./x.js -pe {}",
            "node --input-type module -e {}",
            "sudo -u bob python3 -c {}",
            "timeout -s KILL 5 {}",
            "python3 -W ignore",
            "awk -F, {}",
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
            "python3 -mgzip",
            "python3 train -c {}",
            "php -l {}",
            "node --check {}",
            "ruby -c {}",
            "perl -pe s/a/b/",
            "perl -e'print 1' {}",
            "perl -Mfeature=say -ne 'say 1' {}",
            "awk -F, '{print $2}' {}",
            "timeout 5 7z l {}",
            "env",
        ] {
            assert!(!runs_record(line), "{line}");
        }
    }
}
