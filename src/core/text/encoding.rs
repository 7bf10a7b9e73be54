//! Finds how the characters of a text were saved: by a byte order mark or a name. A guess may only order rows, or be
//! advised.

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

    /// The encoding that a byte order mark shows.
    pub(super) fn of_mark(head: &[u8]) -> Option<Self> {
        let (found, _) = encoding_rs::Encoding::for_bom(head)?;
        Some(Self::of_utf16(found).unwrap_or(Self::Marked))
    }

    fn of_utf16(encoding: &'static encoding_rs::Encoding) -> Option<Self> {
        let both = [(encoding_rs::UTF_16LE, Self::Utf16Le), (encoding_rs::UTF_16BE, Self::Utf16Be)];
        both.into_iter().find_map(|(it, ours)| (it == encoding).then_some(ours))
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
            found => found
                .and_then(Self::of_utf16)
                .ok_or("write an encoding such as windows-1252, gbk, shift-jis or utf-16le, or `bytes`"),
        }
    }
}

/// The likeliest code page of some whole lines. `None`: much of them is UTF-8, or that code page would change them.
pub fn guess(lines: &[u8]) -> Option<CodePage> {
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
