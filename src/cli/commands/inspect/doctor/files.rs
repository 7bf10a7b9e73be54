//! How many files and connections a node of this user may have open.

use super::Finding;
use roundtable_net::LinkBudget;

/// Enough for a node with a few hundred clients.
const ENOUGH: u64 = 1024;
/// What a node of a small swarm needs.
const LEAST: u64 = 128;

pub(super) fn check() -> Finding {
    // A node raises its own limit up to this one.
    judge(crate::os::max_open_files())
}

fn judge(limit: Option<u64>) -> Finding {
    let files = limit.unwrap_or(u64::MAX);
    let limit = limit.map_or_else(|| "no limit".to_owned(), |count| count.to_string());
    let clients = LinkBudget::of(files).clients;
    let text = format!("limit of open files: {limit}, which is enough for {clients} clients per node");
    if files >= ENOUGH {
        return Finding::ok("files", text);
    }
    let fix = format!(
        "for more, as root, raise the hard limit in /etc/security/limits.conf, then log in again; \
         or set LimitNOFILE={ENOUGH} in the node's systemd unit"
    );
    if files < LEAST { Finding::problem("files", text, fix) } else { Finding::note("files", text, fix) }
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::*;

    #[test]
    fn a_low_limit_is_reported_with_the_clients_that_it_allows() {
        let ok = judge(Some(1024));
        assert!(ok.level == Severity::Ok && ok.text.contains("256 clients"), "{ok:?}");
        assert_eq!(judge(None).level, Severity::Ok);
        assert_eq!(judge(Some(256)).level, Severity::Note);
        let low = judge(Some(64));
        assert!(low.level == Severity::Problem && low.fix.unwrap().contains("LimitNOFILE=1024"));
    }
}
