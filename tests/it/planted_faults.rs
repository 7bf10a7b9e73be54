//! No fault of `Mutation` is without a test that plants and finds it.

use std::path::Path;

use roundtable_core::mutation::FOUND_FAULTS;

use crate::fixtures::skip::skip;

#[test]
#[ignore = "last"]
fn every_fault_was_planted_and_found() {
    let Some(found) = std::env::var_os(FOUND_FAULTS) else {
        return skip("only `.ci/run` records the faults that tests find");
    };
    let (_, rest) = include_str!("../../src/core/mutation.rs").split_once("enum Mutation {\n").unwrap();
    let lines = rest.lines().take_while(|line| *line != "}").map(|line| line.trim_matches([' ', ',']));
    let variants = lines.filter(|line| !line.starts_with("//"));
    let missed: Vec<_> = variants.filter(|name| !Path::new(&found).join(name).exists()).collect();
    assert!(missed.is_empty(), "no test of the stages `tests`, `simulator` and `units` has found {missed:?}");
}
