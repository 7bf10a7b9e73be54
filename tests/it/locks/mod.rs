//! Locks through the library, the shell and both ports.

mod client_endings;
mod exclusion;
mod planted_short_leases;

mod lab {
    mod command_endings;
    mod contention;
    mod freeing;
    mod holders;
    mod leftovers;
    mod lock_command;
}
