//! Limits of size and memory, and overload.

mod errors;
mod many_clients;
mod memory;

mod lab {
    mod idle_node;
    mod memory;
    mod overload;
    mod slow_links;
}
