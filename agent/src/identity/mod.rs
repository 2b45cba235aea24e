//! Who this node is, and the collector that it belongs to: its name and its cluster's, its enrolment,
//! how it gets a certificate, renews it, and gives it up.
//!
//! The key of a certificate is made here and never leaves the node. What a collector answers is looked at before
//! anything is kept of it; what is kept changes as a whole or not at all ([`atomic_dir`]).
//!
//! Not here: the stream to the collector.

mod atomic_dir;
mod certificate;
pub(crate) mod enrolled;
pub(crate) mod enrolment_client;
pub(crate) mod join;
pub(crate) mod join_file;
pub(crate) mod machine;
pub(crate) mod membership;
pub(crate) mod node_paths;
pub(crate) mod renewal;
mod request;
#[cfg(test)]
pub(crate) mod testing;
