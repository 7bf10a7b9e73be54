//! The public paths that only a feature adds, beyond those of 0.1.2. It never changes.

#![allow(unused_imports, reason = "that they resolve is the test")]

#[cfg(feature = "mutations")]
const _: () = { use roundtable::mutation::{finds, finds_in_time, is_searching, planted}; };
#[cfg(feature = "sim")]
const _: () = { use roundtable::sim::{Coverage, Feature, Scenario, UnknownFeature}; };
