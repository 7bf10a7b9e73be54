//! Lets only complete, known escape sequences through to the line editor.
//!
//! The editor waits without a limit for the rest of a sequence. Alt-[ looks like the start of one, so the editor would
//! print nothing until the next key, and then drop that key.

const ESCAPE: u8 = 0x1b;
const PASTE_BEGINS: &[u8] = b"[200~";
const PASTE_ENDS: &[u8] = b"[201~";
/// What follows the escape for the arrows, alone and with Ctrl or Alt, and for Home, End, Delete and the keypad's Enter.
const KEYS: &str = "[A [B [C [D [H [F OA OB OC OD OH OF OM Oc Od [1~ [3~ [4~ [7~ [8~ [1;3C [1;3D [1;5C [1;5D";
/// No terminal sends a longer sequence for a key.
const MAX_BYTES: usize = 32;

/// Filters the bytes from a terminal.
#[derive(Debug, Default)]
pub(super) struct Sequences {
    /// The bytes after the escape of an incomplete sequence.
    begun: Option<Vec<u8>>,
    is_pasting: bool,
}

impl Sequences {
    /// Takes the next byte, and appends what the editor may read.
    pub(super) fn push(&mut self, byte: u8, out: &mut Vec<u8>) {
        if byte == ESCAPE {
            self.begun = Some(Vec::new());
            return;
        }
        let Some(mut sequence) = self.begun.take() else { return out.push(byte) };
        sequence.push(byte);
        if !is_complete(&sequence) {
            self.begun = Some(sequence);
            return;
        }
        let passes = match &sequence[..] {
            PASTE_BEGINS => !std::mem::replace(&mut self.is_pasting, true),
            PASTE_ENDS => std::mem::replace(&mut self.is_pasting, false),
            _ if self.is_pasting => false,
            // A key with Alt.
            [_] => true,
            sequence => KEYS.split(' ').any(|key| key.as_bytes() == sequence),
        };
        if passes {
            out.push(ESCAPE);
            out.extend(sequence);
        }
    }

    /// Whether the bytes are part of a paste, and so are no keys.
    pub(super) fn is_pasting(&self) -> bool {
        self.is_pasting
    }

    /// Whether a pause would show that the last bytes were a key of their own. The end of a paste may take any time.
    pub(super) fn awaits_rest(&self) -> bool {
        self.begun.is_some() && !self.is_pasting
    }

    /// Drops the incomplete sequence after such a pause.
    pub(super) fn note_pause(&mut self) {
        self.begun = None;
    }
}

fn is_complete(sequence: &[u8]) -> bool {
    match sequence {
        // The function keys of Linux's console begin with two brackets.
        b"[" | b"[[" | b"O" => false,
        [b'[' | b'O', .., last] => !(0x20..0x40).contains(last) || sequence.len() >= MAX_BYTES,
        // A character of several bytes, with Alt.
        _ => !str::from_utf8(sequence).is_err_and(|error| error.error_len().is_none()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What passes of these bursts, each of which is followed by a pause.
    fn passed(bursts: &[&str]) -> String {
        let (mut sequences, mut out) = (Sequences::default(), Vec::new());
        for burst in bursts {
            burst.bytes().for_each(|byte| sequences.push(byte, &mut out));
            if sequences.awaits_rest() {
                sequences.note_pause();
            }
        }
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn incomplete_and_unknown_sequences_are_dropped_without_the_next_key() {
        for key in
            ["\x1b", "\x1b[", "\x1bO", "\x1b\x1b", "\x1b[1;", "\x1b[15;2~", "\x1b[[A", "\x1bé", "\x1b[201~"]
        {
            assert_eq!(passed(&[key, "/put"]), "/put", "{key:?}");
        }
    }

    #[test]
    fn text_known_keys_and_a_slow_paste_pass() {
        let typed = "é\x1b[A\x1bOH\x1b[1;5D\x1bb\r";
        assert_eq!(passed(&[typed]), typed);
        assert_eq!(passed(&["\x1b[200~a\x1b[31m\rb\x1b[2", "01~\r"]), "\x1b[200~a\rb\x1b[201~\r");
    }
}
