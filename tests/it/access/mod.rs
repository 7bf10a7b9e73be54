//! Secrets, tickets, invitations and TLS, and peers that misbehave.

mod rights;

mod lab {
    mod arguments;
    mod hostile;
    mod invite;
    mod new_secret;
    mod slips;
    #[cfg(feature = "tls")]
    mod tls;
}
