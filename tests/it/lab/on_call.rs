//! What an operator asks first: who holds a lock, which node is in trouble, and what a key holds.

use super::{LIMIT, Lab, within};

fn one_node() -> Lab {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions=1"]);
    lab
}

#[test]
fn a_lock_names_its_machine_unless_it_has_a_note() {
    let lab = one_node();
    let host = lab.script(0, "uname -n | cut -d . -f 1");
    let listed = lab.script(0, r#""$0" lock a -- "$0" locks a"#);
    assert!(listed.contains(&format!(") on {}", host.trim())), "{listed}");
    let listed = lab.script(0, r#""$0" lock b --note mine -- "$0" locks b --format json"#);
    assert!(listed.contains(r#""mine""#), "{listed}");
}
