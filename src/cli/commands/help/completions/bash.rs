//! Bash gives the line as it is typed, and wants candidates as they are to be typed.

/// A line up to the cursor.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BashLine {
    /// Its words without quotes, after the program's name; the last one is to be completed.
    pub(super) words: Vec<String>,
    /// The quote that the last word is in.
    quote: Option<char>,
    /// The last word, with `x` for each quoted byte: Bash breaks a word only at bytes that are not quoted.
    unquoted: String,
}

impl BashLine {
    /// Splits a line as the shell does, but expands nothing.
    pub(super) fn read(line: &str) -> Self {
        let mut words = vec![String::new()];
        let mut quote = None;
        let mut unquoted = String::new();
        let hidden = |letter: char| "x".repeat(letter.len_utf8());
        let mut letters = line.chars();
        while let Some(letter) = letters.next() {
            let word = words.len() - 1;
            match (letter, quote) {
                ('\\', None | Some('"')) => {
                    if let Some(letter) = letters.next() {
                        words[word].push(letter);
                        unquoted += &hidden(letter);
                    }
                }
                ('\'' | '"', None) => quote = Some(letter),
                (_, Some(open)) if letter == open => quote = None,
                (' ' | '\t', None) if words[word].is_empty() => {}
                (' ' | '\t', None) => {
                    words.push(String::new());
                    unquoted.clear();
                }
                (_, open) => {
                    words[word].push(letter);
                    unquoted += &if open.is_none() { letter.to_string() } else { hidden(letter) };
                }
            }
        }
        words.remove(0);
        Self { words, quote, unquoted }
    }

    /// Whether a candidate can be offered. Within a quote, Bash inserts candidates as they are: a name in the swarm must
    /// neither end the quote nor run a command.
    pub(super) fn is_safe(&self, candidate: &str) -> bool {
        self.quote.is_none() || !candidate.contains(['\'', '"', '\\', '$', '`', '!'])
    }

    /// A candidate for the last word, as it is to be typed. Bash replaces only what follows the last of the `breaks`.
    pub(super) fn written(&self, candidate: &str, breaks: &str) -> String {
        if self.quote.is_some() {
            return candidate.to_owned();
        }
        // Bash replaces an `@` together with what follows it.
        let kept = self
            .unquoted
            .rfind(|letter| breaks.contains(letter))
            .map_or(0, |at| at + usize::from(!self.unquoted[at..].starts_with('@')));
        let mut written = String::new();
        for letter in candidate.get(kept..).unwrap_or_default().chars() {
            if letter.is_ascii() && !letter.is_ascii_alphanumeric() && !"-_./:=@%+,".contains(letter) {
                written.push('\\');
            }
            written.push(letter);
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_what_the_shell_makes_of_them() {
        for (line, words) in [
            ("roundtable ", &[""][..]),
            ("roundtable  get  us", &["get", "us"]),
            (r#"x put "a b" c\ d '"e"' "#, &["put", "a b", "c d", "\"e\"", ""]),
        ] {
            assert_eq!(BashLine::read(line).words, words, "{line}");
        }
        assert_eq!(
            BashLine::read("x get 'a b"),
            BashLine { words: vec!["get".into(), "a b".into()], quote: Some('\''), unquoted: "xxx".into() }
        );
    }

    #[test]
    fn a_candidate_is_what_is_left_to_type() {
        let written = |line: &str, candidate: &str| BashLine::read(line).written(candidate, " \"'@=:");
        assert_eq!(written("x get us", "user 1&2"), r"user\ 1\&2");
        assert_eq!(written("x get user:1", "user:12"), "12");
        assert_eq!(written("x get 'user 1", "user 12"), "user 12");
        assert_eq!(written(r"x del two\ wo", "two words"), r"two\ words");
        assert_eq!(written(r"x get a\:", "a:1"), "a:1");
        assert_eq!(written("x get user@ho", "user@host"), "@host");
    }

    #[test]
    fn a_name_never_runs_a_command() {
        assert!(!BashLine::read("x get \"foo").is_safe("foo$(reboot)"));
        assert!(!BashLine::read("x get 'foo").is_safe("foo'; reboot; '"));
        assert!(BashLine::read("x get 'foo").is_safe("foo bar"));
        let unquoted = BashLine::read("x get foo");
        assert_eq!(unquoted.written("foo$(reboot)", ""), r"foo\$\(reboot\)");
    }
}
