//! This node's identity: its name, its cluster and its enrolment with a collector. Covers getting
//! and removing the certificate.
//!
//! The certificate's key is generated here and never leaves the node. A collector's answers are
//! validated before they are stored, and storing is atomic ([`atomic_dir`]).
//!
//! The stream to the collector is in `uplink`.

mod atomic_dir;
mod certificate;
pub(crate) mod enrolled;
pub(crate) mod enrolment_client;
pub(crate) mod join;
pub(crate) mod membership;
pub(crate) mod node_paths;
mod request;
#[cfg(test)]
pub(crate) mod testing;
