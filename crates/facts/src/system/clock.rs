//! The node's clock synchronisation, from chrony or systemd-timedated.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    /// Whether the kernel considers the clock synchronised. The time daemon sets this flag.
    pub synchronised: Option<bool>,
    /// The state of chrony. `None` if it is not installed, or if its daemon does not answer (which
    /// is reported as a read problem).
    pub chrony: Option<Chrony>,
}

/// The relevant part of the output of `chronyc tracking`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chrony {
    /// The address of the selected server, if any.
    pub server: Option<String>,
}
