//! The client of a connection, identified by its certificate before any request is read.
//!
//! The listeners in [`crate::listen`] add the client to the extensions of every request. No
//! other code does.

use std::net::SocketAddr;

use facts::name::identity::Identity;
use tonic::{Request, Status};

/// A client with a valid certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub identity: Identity,
    /// The certificate's serial number in hex, as stored in the database.
    pub serial: String,
    pub address: SocketAddr,
}

/// An unauthenticated client, as on the enrolment listener. Only its address is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnauthenticatedClient {
    pub address: SocketAddr,
}

/// Returns the client of a request. Cannot fail on a listener that requires a certificate.
pub fn peer<T>(request: &Request<T>) -> Result<Peer, Status> {
    let peer = request.extensions().get::<Peer>();
    peer.cloned()
        .ok_or_else(|| Status::unauthenticated("this request came without a certificate"))
}
