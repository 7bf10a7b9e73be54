//! Channels and registrations.

mod delivery;

mod lab {
    mod commands;
}
