//! The node's clock synchronisation, from chrony or systemd-timedated.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    /// Whether the kernel considers the clock synchronised. The time daemon sets this flag.
    pub synchronised: Option<bool>,
    /// `None` if chrony is not installed, or if its daemon does not answer (reported as a problem).
    pub chrony: Option<Chrony>,
}

/// `chronyc tracking`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chrony {
    /// The address of the selected server, if any.
    pub server: Option<String>,
}
