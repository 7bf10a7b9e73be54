//! Whether the certificate of the ports expires soon.

use std::path::Path;
use std::time::Duration;

use super::Finding;
use roundtable_client::report::plural::counted;
use roundtable_ports::tls::{Certificate, EXPIRY_WARNING};

const RENEW: &str = "renew its files: running nodes need no restart";

pub(super) fn check(file: &Path) -> Finding {
    match Certificate::time_left(file) {
        Ok(left) => judge(left),
        Err(error) => Finding::problem("tls", error.to_string(), "give the file that `up --tls-cert` gets"),
    }
}

fn judge(left: Duration) -> Finding {
    let text = match left.as_secs() / (24 * 3600) {
        _ if left.is_zero() => return Finding::problem("tls", "the certificate has expired", RENEW),
        0 => "the certificate expires within a day".to_owned(),
        days => format!("the certificate expires in {}", counted(days, "day")),
    };
    if left < EXPIRY_WARNING { Finding::note("tls", text, RENEW) } else { Finding::ok("tls", text) }
}

#[cfg(test)]
#[test]
fn a_certificate_is_a_note_before_it_is_a_problem() {
    use super::Severity::{Note, Ok, Problem};

    let levels = [0, 1, 13 * 24, 15 * 24].map(|hours| judge(Duration::from_hours(hours)).level);
    assert_eq!(levels, [Problem, Note, Note, Ok]);
}
