//! The HTTP port.

mod routes;

mod lab {
    mod live_page;
    mod tokens;
}
