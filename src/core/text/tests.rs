use super::testing::{Trickle, gzip, saved, utf16};
use super::*;

fn all(bytes: &[u8]) -> io::Result<Vec<u8>> {
    Reader::new(bytes)?.bytes(1000)
}

#[test]
fn every_form_gives_the_same_lines_in_pieces_of_any_size() {
    for bytes in saved("北京 🦀\r\n\nZoë\nlast") {
        for piece in [1, 2, 3, 5, 1000] {
            let mut reader = Reader::new(Trickle(&bytes, piece)).unwrap();
            let lines: Vec<_> = std::iter::from_fn(|| reader.line(11).unwrap()).collect();
            assert_eq!(lines, ["北京 🦀", "", "Zoë", "last"], "{bytes:?} in pieces of {piece}");
        }
    }
}

#[test]
fn utf16_without_a_mark_is_read_only_by_its_name() {
    for (name, bytes) in
        [("utf-16le", utf16("北京\n", u16::to_le_bytes)), ("utf-16be", utf16("北京\n", u16::to_be_bytes))]
    {
        assert!(all(&bytes).unwrap_err().to_string().ends_with("save it as UTF-8"));
        let unnamed = Reader::with_encoding(&bytes[..], None).err().unwrap();
        assert!(unnamed.to_string().contains("--encoding"), "{unnamed}");
        let reader = Reader::with_encoding(&bytes[..], name.parse().ok()).unwrap();
        assert_eq!(reader.bytes(9).unwrap(), "北京\n".as_bytes());
    }
}

#[test]
fn a_text_is_saved_as_it_came() {
    for bytes in saved("北京\n🦀\n") {
        let reader = Reader::new(bytes.as_slice()).unwrap();
        let mut encoder = Encoder::new(reader.encoding(), reader.is_packed);
        let pieces = ["北京\n", "🦀\n"].map(|line| encoder.encode(line.as_bytes()).unwrap());
        let again = [pieces.concat(), encoder.finish().unwrap()].concat();
        assert_eq!(all(&again).unwrap(), "北京\n🦀\n".as_bytes());
        assert!(again == bytes || reader.is_packed && again.starts_with(GZIP));
    }
}

#[test]
fn a_code_page_is_guessed_read_in_pieces_of_any_size_and_written_back() {
    for (name, text) in [
        ("cp1252", "Größe;Zürich\n"),
        ("cp1252", "a,£12.00\nb,£5.00"),
        ("cp1252", "1\u{a0}200,00\u{a0}€\n"),
        ("cp1250", "Łódź;1\u{a0}200 zł\nKraków;3 zł\n"),
        ("cp1251", "Москва;1\n"),
        ("cp936", "北京,20\n上海,3\n"),
        ("gb18030", "北京,20\n上海,3\n广州𠮷,4\n"),
        ("cp932", "ア,1\nヂ,2\n"),
        ("cp949", "서울,1\n부산,2\n"),
        ("cp950", "台北,1\n高雄,2\n"),
    ] {
        let Ok(encoding @ Encoding::CodePage(page)) = name.parse() else { panic!("{name}") };
        let bytes = Encoder::new(encoding, false).encode(text.as_bytes()).unwrap();
        assert_eq!(guess(&bytes), Some(page), "{text}");
        for piece in [1, 2, 3, 1000] {
            assert_eq!(io::read_to_string(TextDecoder::new(Trickle(&bytes, piece), page)).unwrap(), text);
        }
    }
    for bytes in [&b"ASCII"[..], "Zoë".as_bytes(), b"Zo\xc3\xab\nZ\xc3\xbcrich\nZo\xeb"] {
        assert_eq!(guess(bytes), None);
    }
    assert!("utf-32".parse::<Encoding>().is_err());
}

#[test]
fn what_a_code_page_would_not_write_back_is_refused_with_its_line() {
    // No character, half of one, and the second code of one.
    for bytes in [&b"a\n\x83\x41\n\x83 \n"[..], b"a\nb\n\x83", b"a\nb\n\x87\x90\n"] {
        let error = io::read_to_string(TextDecoder::new(bytes, encoding_rs::SHIFT_JIS)).unwrap_err();
        assert!(error.to_string().starts_with("line 3 is not in Shift_JIS"), "{error}");
    }
}

#[test]
fn other_bytes_pass_unchanged() {
    for bytes in [&b""[..], b"\xff", b"Zo\xeb\r\n", b"one\0two\n\0three\0"] {
        assert_eq!(all(bytes).unwrap(), bytes);
    }
}

#[test]
fn what_is_damaged_or_no_text_is_refused_with_the_cause() {
    let packed = gzip(b"some text\n");
    for (bytes, cause) in [
        (&packed[..packed.len() - 3], "gzip"),
        (b"\xff\xfea\0b", "UTF-16"),
        (b"\xff\xfe\x00\xdca\0", "UTF-16"),
        (b"PK\x03\x04....", "save it as CSV"),
        (&gzip(&[b'a'; 1001]), "more than 1000 bytes"),
    ] {
        let error = all(bytes).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert!(Reader::new(&b"12345\n"[..]).unwrap().line(4).is_err());
    assert!(Reader::new(&b"Zo\xeb\n"[..]).unwrap().line(4).is_err());
}

#[test]
fn a_short_line_is_returned_before_more_is_typed() {
    struct Waiting;
    impl Read for Waiting {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            panic!("this would wait")
        }
    }
    assert_eq!(Reader::new(b"a\n".chain(Waiting)).unwrap().line(9).unwrap().unwrap(), "a");
}

#[test]
fn the_first_line_leaves_the_rest() {
    let text = "\u{feff}rt1abc\r\nput a 1\r\n";
    let forms = |text: &str| [text.into(), utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)];
    for (bytes, rest) in forms(text).into_iter().zip(forms("put a 1\r\n")) {
        let mut source = bytes.as_slice();
        assert_eq!(first_line(&mut source, 100).unwrap(), "rt1abc");
        assert_eq!(source, rest);
    }
}

#[test]
fn secrets_are_read_in_every_form() {
    let (file, digits) = (tempfile::NamedTempFile::new().unwrap(), "5a".repeat(32));
    for bytes in saved(&format!("{digits}\r\n")) {
        std::fs::write(&file, bytes).unwrap();
        let secret = crate::access::Secret::from_file(file.path()).unwrap();
        assert_eq!(secret.id(), digits.parse::<crate::access::Secret>().unwrap().id());
    }
}
