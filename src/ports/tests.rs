//! What both ports do alike.

use crate::{http, redis};

#[test]
fn tokens_and_passwords_are_read_in_every_form() {
    let (file, digits) = (tempfile::NamedTempFile::new().unwrap(), "5a".repeat(32));
    for bytes in roundtable_core::text::testing::saved(&format!("{digits}\r\n")) {
        std::fs::write(&file, bytes).unwrap();
        http::Token::from_file(file.path()).unwrap();
        assert_eq!(redis::Password::from_file(file.path()).unwrap(), redis::Password::new(&digits));
    }
}
