//! Finds offers that would run a record as code.
//!
//! No list of dangerous options can be complete. So the lists here name the harmless ones, and an unknown option may take
//! a value, which may be code. A record is safe only after a fixed script: a word that no option can take for its value.

use super::line::Placeholder;

const SHELLS: [&str; 13] =
    ["sh", "ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "posh", "rbash", "tcsh", "yash", "zsh"];
/// Long options that take no value, or the script.
const PLAIN_OPTIONS: [&str; 20] = [
    "--",
    "--bignum",
    "--check",
    "--command",
    "--csv",
    "--debug",
    "--debugger",
    "--file",
    "--lint",
    "--login",
    "--noprofile",
    "--norc",
    "--posix",
    "--project",
    "--restricted",
    "--sandbox",
    "--slave",
    "--syntax-check",
    "--vanilla",
    "--verbose",
];
const INTERPRETERS: [Interpreter; 8] = [
    Interpreter { names: &AWKS, code: "e", data: "Fv", plain: "bcEfkMnNOPrsSt" },
    Interpreter { names: &["julia"], code: "eE", data: "", plain: "gOq" },
    Interpreter { names: &["lua", "Rscript"], code: "e", data: "l", plain: "EvW" },
    Interpreter { names: &["node", "nodejs"], code: "ep", data: "r", plain: "c" },
    Interpreter { names: &["perl"], code: "eE", data: "IM", plain: "aciCflnpsStTwWX" },
    Interpreter { names: &["php"], code: "rBRE", data: "cd", plain: "fFlnqsw" },
    Interpreter { names: &["python"], code: "c", data: "WX", plain: "bBdEIOPqRsSuvx" },
    Interpreter { names: &["ruby"], code: "e", data: "CEIr", plain: "acdilnpsSvwW" },
];
/// Their first operand is the code itself, and not its file.
const AWKS: [&str; 3] = ["awk", "gawk", "mawk"];
/// Programs whose first operand is a command.
const WRAPPERS: [&str; 10] =
    ["busybox", "doas", "env", "ionice", "nice", "nohup", "setsid", "stdbuf", "sudo", "timeout"];

/// Whether a record could become the command or its code, as an argument or on standard input.
pub(super) fn runs_record(words: &[String]) -> bool {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    // Any program may pass its last words on to a shell or an interpreter.
    if words.iter().position(|word| is_one_of(word, &SHELLS)).is_some_and(|at| !has_script(&words[at + 1..]))
        || (0..words.len()).any(|at| way_to_code(&words[at..]) == Some(Way::CodeOption))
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
    words.get(wrapping).is_some_and(|command| is_record(command)) || way_to_code(&words[wrapping..]).is_some()
}

/// Whether the arguments of a shell have a fixed script.
fn has_script(arguments: &[&str]) -> bool {
    let mut values = 0;
    for word in arguments.iter().take_while(|word| !is_record(word)) {
        if word.starts_with("--") {
            values += usize::from(may_take_value(word, ""));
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

/// A program that runs code, and is no shell.
struct Interpreter {
    names: &'static [&'static str],
    /// The letters of its options that take code.
    code: &'static str,
    /// The letters of those that take another value.
    data: &'static str,
    /// The letters of those that take no value, or the script.
    plain: &'static str,
}

/// How a record may reach an interpreter as code.
#[derive(PartialEq)]
enum Way {
    CodeOption,
    OtherArgument,
    Input,
}

/// Reads words as the command line of an interpreter. `None`: it is none, or its code is fixed.
fn way_to_code(words: &[&str]) -> Option<Way> {
    let (command, arguments) = words.split_first()?;
    let Interpreter { code, data, plain, .. } =
        INTERPRETERS.iter().find(|it| is_one_of(command, it.names))?;
    let mut words = arguments.iter().copied().peekable();
    let (mut has_code, mut may_have_script) = (false, false);
    while let Some(word) = words.next() {
        let operand = words.next_if(|_| word == "--");
        let Some(option) = word.strip_prefix('-').filter(|option| !option.is_empty() && operand.is_none())
        else {
            let word = operand.unwrap_or(word);
            // Further words are for the script.
            let is_code = is_input(word) || is_record(word) && is_one_of(command, &AWKS);
            return (is_code && !has_code).then_some(Way::OtherArgument);
        };
        if word == "--version" || option.starts_with('m') && is_one_of(command, &["python"]) {
            return None;
        }
        let mut value = || words.next_if(|next| !next.starts_with('-') && !is_input(next));
        // The first letter with a value ends a group of options. If it is the last one, the value is the next word.
        let mut letters = option.chars().take_while(char::is_ascii_alphanumeric);
        let letter = letters.find(|it| code.contains(*it) || data.contains(*it));
        if matches!(word, "--eval" | "--print") || letter.is_some_and(|it| code.contains(it)) {
            if value().is_some_and(is_record) && option.chars().skip(1).all(char::is_alphanumeric) {
                return Some(Way::CodeOption);
            }
            has_code = true;
        } else if let Some(letter) = letter {
            words.next_if(|_| option.find(letter) == Some(option.len() - 1));
        } else if may_take_value(word, plain)
            && let Some(value) = value()
        {
            // After what may be the script, an unknown option is most likely the script's own.
            if is_record(value) && !has_code && !may_have_script {
                return Some(Way::OtherArgument);
            }
            may_have_script |= !value.contains('=') && !value.chars().all(char::is_alphanumeric);
        }
    }
    (!has_code && !may_have_script).then_some(Way::Input)
}

/// Whether the word after an option may be its value, if these letters are known to be `plain`.
fn may_take_value(option: &str, plain: &str) -> bool {
    match option.strip_prefix("--") {
        Some(name) => {
            !PLAIN_OPTIONS.contains(&option)
                && !["no-", "enable-"].iter().any(|it| name.starts_with(it))
                && !name.contains('=')
        }
        None => {
            option[1..].trim_start_matches(|it| plain.contains(it)).parse().is_ok_and(char::is_alphabetic)
        }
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
            "node --require ./x.js -e {}",
            "julia -t 4 -e {}",
            "node --input-type module",
            "awk -- {}",
            "php --define a=1 --run {}",
            "gawk --assign a=1.5 {}",
            "taskset -c 0 python3 -c {}",
            "uv run python -c {}",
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
            "node --require ./x.js tool.js -e {}",
            "node --no-warnings tool.js -e {}",
            "node --expose-gc tool.js",
            "node --expose-gc tool.js --in {}",
            "julia -t 4 tool.jl {}",
            "Rscript --vanilla tool.R -e {}",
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
        ] {
            assert!(!runs_record(line), "{line}");
        }
    }
}
