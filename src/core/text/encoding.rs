//! Finds how the characters of a text were saved: by a byte order mark, by a name, or by a guess.

use std::io;
use std::str::FromStr;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};

use super::TextDecoder;

/// Most words from which a code page is guessed.
const MAX_GUESSED_WORDS: usize = 4096;
/// `€`, the space between thousands, `£` and `¥` in Windows-1252. In most other code pages, they are letters.
const SIGNS: &[u8] = b"\x80\xa0\xa3\xa5";

/// An encoding that extends ASCII and is not UTF-8, such as Windows-1252 or GBK.
pub type CodePage = &'static encoding_rs::Encoding;

/// How the characters of a text were saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Encoding {
    /// UTF-8 without a mark, or any other bytes.
    #[default]
    Plain,
    /// UTF-8 after a byte order mark.
    Marked,
    /// UTF-16, as Windows writes it.
    Utf16Le,
    /// UTF-16, big endian.
    Utf16Be,
    /// A code page, such as Windows-1252.
    CodePage(CodePage),
}

impl Encoding {
    /// The byte order mark.
    pub(super) fn mark(self) -> &'static [u8] {
        match self {
            Self::Plain | Self::CodePage(_) => b"",
            Self::Marked => b"\xef\xbb\xbf",
            Self::Utf16Le => b"\xff\xfe",
            Self::Utf16Be => b"\xfe\xff",
        }
    }

    /// The encoding that the first bytes show, which is never a code page.
    pub(super) fn of(head: &[u8]) -> Self {
        let marked = [Self::Marked, Self::Utf16Le, Self::Utf16Be];
        let found = marked.into_iter().find(|encoding| head.starts_with(encoding.mark()));
        found.or_else(|| utf16_without_mark(head)).unwrap_or_default()
    }
}

impl FromStr for Encoding {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let name = name.to_ascii_lowercase();
        let label = match name.as_str() {
            "bytes" => "utf-8",
            "cp874" => "windows-874",
            "cp932" => "shift_jis",
            "cp936" => "gbk",
            "cp949" => "euc-kr",
            "cp950" => "big5",
            label => label,
        };
        match encoding_rs::Encoding::for_label(label.as_bytes()) {
            Some(found) if found == encoding_rs::UTF_8 => Ok(Self::Plain),
            Some(found) if found.is_ascii_compatible() => Ok(Self::CodePage(found)),
            _ => Err(
                "write a code page such as windows-1252, gbk or shift-jis, or `bytes`; UTF-16 needs no option",
            ),
        }
    }
}

/// Recognises UTF-16 without a byte order mark: it has a line end, no NUL, and mostly Latin characters.
fn utf16_without_mark(head: &[u8]) -> Option<Encoding> {
    let (units, _) = head.as_chunks::<2>();
    let is = |line_end: [u8; 2], high: usize| {
        let latin = units.iter().filter(|unit| unit[high] == 0).count();
        units.contains(&line_end) && !units.contains(&[0, 0]) && 2 * latin > units.len()
    };
    if is(*b"\n\0", 1) { Some(Encoding::Utf16Le) } else { is(*b"\0\n", 0).then_some(Encoding::Utf16Be) }
}

/// The likeliest code page of some whole lines. `None`: much of them is UTF-8, or that code page would change them.
pub(crate) fn guess(lines: &[u8]) -> Option<CodePage> {
    // A single word of a code page may be UTF-8 by chance, a line seldom.
    let telling = || lines.split(|byte| matches!(byte, b'\n' | b'\r')).filter(|line| !line.is_ascii());
    if 4 * telling().filter(|line| str::from_utf8(line).is_ok()).count() >= telling().count() {
        return None;
    }
    // Digits, spaces and separators end a word.
    let words = lines.split_inclusive(|byte| *byte < b'@').filter(|word| !word.is_ascii());
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    let has_letters = |word: &&[u8]| word.iter().any(|byte| *byte >= b'@' && !SIGNS.contains(byte));
    for word in words.filter(has_letters).take(MAX_GUESSED_WORDS) {
        detector.feed(word, false);
    }
    let likeliest = detector.guess(None, Utf8Detection::Deny);
    let extended = (likeliest == encoding_rs::GBK).then_some(encoding_rs::GB18030);
    let fits = |page: &CodePage| io::copy(&mut TextDecoder::new(lines, page), &mut io::sink()).is_ok();
    std::iter::once(likeliest).chain(extended).find(fits)
}
