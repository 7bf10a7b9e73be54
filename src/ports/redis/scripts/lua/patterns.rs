//! Lua's patterns, such as `(%a+)=(%d+)`.
//!
//! **Why.** In the library that comes with Lua 5.1, a hostile pattern overflows the stack, or takes years, and nothing
//! can stop it. Here the depth is limited, and every few thousand steps the matcher checks whether to go on.

use std::ops::Range;

/// Most captures of a pattern, as in Lua.
const MAX_CAPTURES: usize = 32;
/// Deepest recursion of the matcher.
const MAX_DEPTH: usize = 200;
/// Steps between two looks whether to stop.
const CHECK_STEPS: usize = 100_000;

/// Where a pattern was found, as positions in the text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) range: Range<usize>,
    pub(super) captures: Vec<Capture>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Capture {
    Text(Range<usize>),
    /// The position that `()` captures.
    Position(usize),
}

/// Why there is no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The pattern is wrong.
    Pattern(&'static str),
    Stopped,
}

/// Finds the first position from `from` on where a pattern fits. `anchored`: only there.
pub(super) fn search(
    text: &[u8],
    pattern: &[u8],
    from: usize,
    anchored: bool,
    must_stop: &dyn Fn() -> bool,
) -> Result<Option<Found>, Fault> {
    let mut matcher = Matcher { text, pattern, captures: Vec::new(), depth: 0, steps: 0, must_stop };
    for start in from..=text.len() {
        matcher.captures.clear();
        matcher.depth = 0;
        if let Some(end) = matcher.fit(start, 0)? {
            let captures = matcher.captures.iter().map(OpenCapture::capture).collect::<Result<_, _>>()?;
            return Ok(Some(Found { range: start..end, captures }));
        }
        if anchored {
            break;
        }
    }
    Ok(None)
}

/// A capture while the pattern is tried.
#[derive(Debug, Clone, Copy)]
struct OpenCapture {
    start: usize,
    end: End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Open,
    At(usize),
    /// It captures its position.
    None,
}

impl OpenCapture {
    fn capture(&self) -> Result<Capture, Fault> {
        match self.end {
            End::Open => Err(Fault::Pattern("unfinished capture")),
            End::At(end) => Ok(Capture::Text(self.start..end)),
            End::None => Ok(Capture::Position(self.start)),
        }
    }
}

struct Matcher<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<OpenCapture>,
    depth: usize,
    steps: usize,
    must_stop: &'a dyn Fn() -> bool,
}

/// How the rest of a pattern is tried.
enum Next {
    /// The result.
    Ended(Option<usize>),
    /// From this position of the text, with this one of the pattern.
    Go(usize, usize),
}

impl Matcher<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps += steps;
        if self.steps >= CHECK_STEPS {
            self.steps = 0;
            if (self.must_stop)() {
                return Err(Fault::Stopped);
            }
        }
        Ok(())
    }

    /// Matches the pattern from position `item` against the text from position `at`. Returns the end of the match.
    fn fit(&mut self, mut at: usize, mut item: usize) -> Result<Option<usize>, Fault> {
        if self.depth == MAX_DEPTH {
            return Err(Fault::Pattern("pattern too complex"));
        }
        self.depth += 1;
        let end = loop {
            self.spend(1)?;
            match self.step(at, item)? {
                Next::Ended(end) => break end,
                Next::Go(next, rest) => {
                    at = next;
                    item = rest;
                }
            }
        };
        self.depth -= 1;
        Ok(end)
    }

    fn step(&mut self, at: usize, item: usize) -> Result<Next, Fault> {
        match &self.pattern[item..] {
            [] => Ok(Next::Ended(Some(at))),
            [b'(', b')', ..] => self.open(at, item + 2, End::None),
            [b'(', ..] => self.open(at, item + 1, End::Open),
            [b')', ..] => self.close(at, item + 1),
            [b'$'] => Ok(Next::Ended((at == self.text.len()).then_some(at))),
            [b'%', b'b', rest @ ..] => {
                let [open, close, ..] = rest else { return Err(Fault::Pattern("unbalanced pattern")) };
                let end = self.balanced(at, *open, *close)?;
                Ok(end.map_or(Next::Ended(None), |end| Next::Go(end, item + 4)))
            }
            [b'%', b'f', rest @ ..] => {
                if rest.first() != Some(&b'[') {
                    return Err(Fault::Pattern("missing '[' after '%f' in pattern"));
                }
                let after = self.item_end(item + 2)?;
                let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
                let here = self.text.get(at).copied().unwrap_or(0);
                let fits = !self.fits(before, item + 2, after) && self.fits(here, item + 2, after);
                Ok(if fits { Next::Go(at, after) } else { Next::Ended(None) })
            }
            [b'%', digit @ b'0'..=b'9', ..] => {
                let group = usize::from(*digit).checked_sub(usize::from(b'1'));
                let captured = match group.and_then(|group| self.captures.get(group)) {
                    Some(OpenCapture { start, end: End::At(end) }) => &self.text[*start..*end],
                    _ => return Err(Fault::Pattern("invalid capture index")),
                };
                let length = captured.len();
                let repeats = self.text[at..].starts_with(captured);
                self.spend(length)?;
                Ok(if repeats { Next::Go(at + length, item + 2) } else { Next::Ended(None) })
            }
            _ => self.single(at, item),
        }
    }

    /// An item that fits one character, and how often it may.
    fn single(&mut self, at: usize, item: usize) -> Result<Next, Fault> {
        let after = self.item_end(item)?;
        let fits = self.text.get(at).is_some_and(|byte| self.fits(*byte, item, after));
        Ok(match self.pattern.get(after) {
            Some(b'?') => {
                if fits && let Some(end) = self.fit(at + 1, after + 1)? {
                    return Ok(Next::Ended(Some(end)));
                }
                Next::Go(at, after + 1)
            }
            Some(b'*') => Next::Ended(self.longest(at, item, after)?),
            Some(b'+') if fits => Next::Ended(self.longest(at + 1, item, after)?),
            Some(b'+') => Next::Ended(None),
            Some(b'-') => Next::Ended(self.shortest(at, item, after)?),
            _ if fits => Next::Go(at + 1, after),
            _ => Next::Ended(None),
        })
    }

    fn longest(&mut self, at: usize, item: usize, after: usize) -> Result<Option<usize>, Fault> {
        let fitting = self.text[at..].iter().take_while(|byte| self.fits(**byte, item, after)).count();
        self.spend(fitting)?;
        for length in (0..=fitting).rev() {
            if let Some(end) = self.fit(at + length, after + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, mut at: usize, item: usize, after: usize) -> Result<Option<usize>, Fault> {
        loop {
            if let Some(end) = self.fit(at, after + 1)? {
                return Ok(Some(end));
            }
            if !self.text.get(at).is_some_and(|byte| self.fits(*byte, item, after)) {
                return Ok(None);
            }
            at += 1;
        }
    }

    fn open(&mut self, at: usize, rest: usize, end: End) -> Result<Next, Fault> {
        if self.captures.len() == MAX_CAPTURES {
            return Err(Fault::Pattern("too many captures"));
        }
        self.captures.push(OpenCapture { start: at, end });
        let end = self.fit(at, rest)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(Next::Ended(end))
    }

    fn close(&mut self, at: usize, rest: usize) -> Result<Next, Fault> {
        let Some(group) = self.captures.iter().rposition(|group| group.end == End::Open) else {
            return Err(Fault::Pattern("invalid pattern capture"));
        };
        self.captures[group].end = End::At(at);
        let end = self.fit(at, rest)?;
        if end.is_none() {
            self.captures[group].end = End::Open;
        }
        Ok(Next::Ended(end))
    }

    /// `%b`: the end of the text that begins with `open` at `at`, and ends with the matching `close`.
    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>, Fault> {
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut inner = 1;
        let end = self.text[at + 1..].iter().position(|byte| {
            if *byte == close {
                inner -= 1;
            } else if *byte == open {
                inner += 1;
            }
            inner == 0
        });
        self.spend(end.unwrap_or(self.text.len() - at))?;
        Ok(end.map(|end| at + end + 2))
    }

    /// Where an item for one character ends.
    fn item_end(&self, item: usize) -> Result<usize, Fault> {
        match &self.pattern[item..] {
            [b'%'] => Err(Fault::Pattern("malformed pattern (ends with '%')")),
            [b'%', ..] => Ok(item + 2),
            [b'[', set @ ..] => {
                let mut at = usize::from(set.first() == Some(&b'^'));
                loop {
                    at += match &set[at.min(set.len())..] {
                        [] => return Err(Fault::Pattern("malformed pattern (missing ']')")),
                        [b'%', _, ..] => 2,
                        _ => 1,
                    };
                    // The first character of a set may be a bracket.
                    if set.get(at) == Some(&b']') {
                        return Ok(item + at + 2);
                    }
                }
            }
            _ => Ok(item + 1),
        }
    }

    /// Whether a character fits the item between these positions.
    fn fits(&self, byte: u8, item: usize, after: usize) -> bool {
        match &self.pattern[item..after] {
            [b'.'] => true,
            [b'%', class] => is_in_class(byte, *class),
            [b'[', b'^', set @ .., b']'] => !is_in_set(byte, set),
            [b'[', set @ .., b']'] => is_in_set(byte, set),
            [only] => *only == byte,
            _ => false,
        }
    }
}

fn is_in_set(byte: u8, mut set: &[u8]) -> bool {
    loop {
        let fits;
        (fits, set) = match set {
            [] => return false,
            [b'%', class, rest @ ..] => (is_in_class(byte, *class), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [only, rest @ ..] => (*only == byte, rest),
        };
        if fits {
            return true;
        }
    }
}

fn is_in_class(byte: u8, class: u8) -> bool {
    let fits = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 11,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    fits != class.is_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The captures, or all that was found.
    fn find(text: &str, pattern: &str) -> Result<Option<Vec<String>>, Fault> {
        let (pattern, anchored) =
            pattern.strip_prefix('^').map_or((pattern, false), |pattern| (pattern, true));
        let found = search(text.as_bytes(), pattern.as_bytes(), 0, anchored, &|| false)?;
        Ok(found.map(|Found { range, captures }| {
            let show = |capture| match capture {
                Capture::Text(range) => text[range].to_owned(),
                Capture::Position(at) => at.to_string(),
            };
            if captures.is_empty() {
                vec![text[range].to_owned()]
            } else {
                captures.into_iter().map(show).collect()
            }
        }))
    }

    #[test]
    fn patterns_find_what_they_find_in_lua() {
        for (text, pattern, expected) in [
            ("hello world", "o w", &["o w"][..]),
            ("key = value", "^(%w+)%s*=%s*(%w+)$", &["key", "value"]),
            ("2026-12-23", "(%d+)-(%d+)-(%d+)", &["2026", "12", "23"]),
            ("aaa", "a-b", &[]),
            ("aaab", "a-b", &["aaab"]),
            ("aaab", "^a*", &["aaa"]),
            ("aaab", "a+()", &["3"]),
            ("x", "y?x", &["x"]),
            ("f(a(b)c)d", "%b()", &["(a(b)c)"]),
            ("THE (quick) fox", "%f[%a]%a+%f[%A]", &["THE"]),
            ("say 'it'", "(['\"])(.-)%1", &["'", "it"]),
            ("a]b", "[]]", &["]"]),
            ("a-b", "[a%-]+", &["a-"]),
            ("a^b", "[b^]+", &["^b"]),
            ("x9", "[^%a]", &["9"]),
            ("50%", "%d+%%", &["50%"]),
            ("$5", "$%d", &["$5"]),
            ("abc", "((a)(b))", &["ab", "a", "b"]),
            ("", "", &[""]),
            ("abc", "^b", &[]),
        ] {
            let expected =
                (!expected.is_empty()).then(|| expected.iter().map(|text| (*text).to_owned()).collect());
            assert_eq!(find(text, pattern), Ok(expected), "{text} {pattern}");
        }
    }

    #[test]
    fn wrong_patterns_are_refused_in_the_words_of_lua() {
        for (pattern, expected) in [
            ("%", "malformed pattern (ends with '%')"),
            ("[a", "malformed pattern (missing ']')"),
            ("[a%", "malformed pattern (missing ']')"),
            ("(a", "unfinished capture"),
            ("a)", "invalid pattern capture"),
            ("%1", "invalid capture index"),
            ("%f", "missing '[' after '%f' in pattern"),
            ("%b(", "unbalanced pattern"),
            (&"()".repeat(33), "too many captures"),
            (&"a?".repeat(300), "pattern too complex"),
        ] {
            assert_eq!(find(&"a".repeat(1000), pattern), Err(Fault::Pattern(expected)), "{pattern}");
        }
    }

    #[test]
    fn a_search_that_would_take_years_is_stopped() {
        let (text, pattern) = ("a".repeat(150), "a?".repeat(150) + &"a".repeat(150) + "b");
        assert_eq!(search(text.as_bytes(), pattern.as_bytes(), 0, false, &|| true), Err(Fault::Stopped));
        let text = "a".repeat(100_000);
        assert_eq!(search(text.as_bytes(), b".-.-.-.-b", 0, false, &|| true), Err(Fault::Stopped));
    }

    proptest::proptest! {
        #[test]
        fn no_pattern_makes_it_panic(
            text in proptest::collection::vec(proptest::sample::select(b"ab%]\0(".to_vec()), 0..12),
            pattern in proptest::collection::vec(proptest::sample::select(b"ab%.[]^$()*+-?1fdS\0".to_vec()), 0..12),
        ) {
            drop(search(&text, &pattern, 0, false, &|| false));
        }
    }
}
