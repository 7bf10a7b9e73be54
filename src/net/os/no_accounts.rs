//! Only Linux says which account has opened a TCP connection.

use std::io;
use std::net::SocketAddr;

/// Asks the system for the accounts of a port's clients. It can't be created on this system.
#[derive(Debug)]
pub struct Accounts(());

impl Accounts {
    /// For the port that listens at this address.
    ///
    /// # Errors
    /// Always.
    pub fn at(_listener: SocketAddr) -> io::Result<Self> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux can"))
    }

    /// Checks that the account of this process can be told from others.
    ///
    /// # Errors
    /// Always.
    pub fn check_own(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether the client of a connection has the account of this process, or is root.
    pub fn is_own(&mut self, _local: SocketAddr, _peer: SocketAddr) -> bool {
        false
    }
}
