//! Nodes find each other, join and leave.

mod any_order;
mod joining;
mod sparse_links;

mod lab {
    mod addresses;
    mod discovery;
    mod first_start;
    mod interfaces;
    mod joins_under_load;
    mod labels_and_events;
    mod names;
    mod namesakes;
    mod second_swarms;
    mod unequal_peers;
}
