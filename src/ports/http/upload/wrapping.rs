//! Refuses a body that isn't the value itself. To store it would replace the value with something else.

use hyper::StatusCode;
use hyper::header::{
    CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, HeaderMap, HeaderName, TRANSFER_ENCODING,
};

use crate::http::response::Problem;

/// Fails if the headers of a write announce a part of a value, a form or a compressed body.
pub(in crate::http) fn check_plain(headers: &HeaderMap, has_body: bool) -> Result<(), Problem> {
    let unsupported = |why: &str| {
        Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("nothing was written: {why}")))
    };
    // RFC 9110, section 14.5.
    if headers.contains_key(CONTENT_RANGE) {
        return Err(Problem::bad_request(
            "nothing was written: partial uploads are not supported. Send the whole body, without Content-Range.",
        ));
    }
    if !has_body {
        return Ok(());
    }
    if items(headers, CONTENT_TYPE).any(|it| it.eq_ignore_ascii_case(b"multipart/form-data")) {
        return unsupported(
            "the body is a form (multipart/form-data). Send the data itself as the body, as `curl -T FILE` does.",
        );
    }
    let is_plain = |it: &[u8]| it.eq_ignore_ascii_case(b"identity") || it.eq_ignore_ascii_case(b"chunked");
    if !items(headers, CONTENT_ENCODING).chain(items(headers, TRANSFER_ENCODING)).all(is_plain) {
        return unsupported(
            "this server decodes no Content-Encoding, and no Transfer-Encoding but `chunked`. Send the body without \
             that header, and it is stored as it is.",
        );
    }
    Ok(())
}

/// The comma-separated items of all lines of a header, without their parameters.
fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    let items = headers.get_all(name).into_iter().flat_map(|line| line.as_bytes().split(|it| *it == b','));
    items
        .filter_map(|item| item.split(|it| *it == b';').next())
        .map(<[u8]>::trim_ascii)
        .filter(|it| !it.is_empty())
}
