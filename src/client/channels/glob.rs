//! The patterns of channels, and of keys at the Redis port: `*`, `?`, `[a-c]`, `[^x]`, and `\` before a character that is meant.

/// Longest pattern: a longer one would keep a processor busy for seconds.
pub const MAX_PATTERN_BYTES: usize = 1024;

/// Whether the whole text fits the pattern. Takes at most as many steps as the product of their lengths.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut pattern = pattern;
    let mut text = text;
    // After the last `*`: the pattern behind it, and the text that it may still swallow.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', after @ ..] = pattern {
            pattern = after;
            retry = Some((pattern, text));
            continue;
        }
        let fits = match (pattern, text) {
            ([], []) => return true,
            ([], _) | (_, []) => None,
            (_, [first, rest @ ..]) => one(pattern, *first).map(|after| (after, rest)),
        };
        match (fits, retry) {
            (Some((after, rest)), _) => {
                pattern = after;
                text = rest;
            }
            (None, Some((after, [_, rest @ ..]))) => {
                pattern = after;
                text = rest;
                retry = Some((after, rest));
            }
            (None, _) => return false,
        }
    }
}

/// The pattern after its first element, if that fits the byte.
fn one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [b'?', after @ ..] => Some(after),
        [b'[', class @ ..] => {
            let (inverted, class) = match class {
                [b'^', class @ ..] => (true, class),
                class => (false, class),
            };
            let (found, after) = in_class(class, byte);
            (found != inverted).then_some(after)
        }
        [b'\\', literal, after @ ..] | [literal, after @ ..] => (*literal == byte).then_some(after),
        [] => None,
    }
}

/// Whether a class such as `a-cx]` has the byte, and the pattern after it. A class without an end ends with the pattern.
fn in_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut found = false;
    loop {
        match class {
            [] => return (found, class),
            [b']', after @ ..] => return (found, after),
            [b'\\', literal, after @ ..] => {
                found |= *literal == byte;
                class = after;
            }
            [first, b'-', last, after @ ..] => {
                found |= (*first.min(last)..=*first.max(last)).contains(&byte);
                class = after;
            }
            [literal, after @ ..] => {
                found |= *literal == byte;
                class = after;
            }
        }
    }
}

/// What every text that fits begins with.
pub fn literal_prefix(pattern: &[u8]) -> &[u8] {
    let end = pattern.iter().position(|byte| b"*?[\\".contains(byte)).unwrap_or(pattern.len());
    &pattern[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_those_of_redis() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("a*c", "abcbc", true),
            ("a*c", "abcb", false),
            ("a??", "age", true),
            ("a??", "ages", false),
            ("h[ae]llo", "hello", true),
            ("h[^e]llo", "hello", false),
            ("h[^e]llo", "hallo", true),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hbllo", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("[\\]]", "]", true),
            ("[abc", "b", true),
            ("a\\", "a\\", true),
            ("key:1??", "key:123", true),
            ("*a*b*c*", "xxaxxbxxcxx", true),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
        assert_eq!(literal_prefix(b"user:[12]*"), b"user:");
    }

    #[test]
    fn many_stars_do_not_take_long() {
        assert!(!matches(&b"*a".repeat(500), &[b'a'; 400]));
        assert!(!matches(&[&b"*a".repeat(20)[..], b"b"].concat(), &[b'a'; 4000]));
    }
}
