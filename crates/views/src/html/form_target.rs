//! The node or switch that a form or a URL names.

use std::fmt;

use proto::v1::Maintenance;
use serde::Deserialize;

const SWITCH_PREFIX: &str = "switch:";

/// The node or switch that a maintenance is for. A form field encodes it as `pve-01` or
/// `switch:sw-a`, which is unambiguous because node names have no colon.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "String")]
pub enum FormTarget {
    Node(String),
    /// The switch's name or id.
    Switch(String),
}

impl FormTarget {
    /// Returns the node or switch that identifies this maintenance.
    pub(crate) fn of_maintenance(maintenance: &Maintenance) -> Self {
        match &maintenance.switch {
            Some(switch) => Self::Switch(switch.clone()),
            None => Self::Node(maintenance.nodes.first().cloned().unwrap_or_default()),
        }
    }
}

impl fmt::Display for FormTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(name) => f.write_str(name),
            Self::Switch(id) => write!(f, "{SWITCH_PREFIX}{id}"),
        }
    }
}

impl From<String> for FormTarget {
    fn from(value: String) -> Self {
        match value.strip_prefix(SWITCH_PREFIX) {
            Some(id) => Self::Switch(id.to_owned()),
            None => Self::Node(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_through_its_encoding() {
        for target in [
            FormTarget::Node("switch".to_owned()),
            FormTarget::Switch("aa:bb:cc:00:11:22".to_owned()),
        ] {
            assert_eq!(FormTarget::from(target.to_string()), target);
        }
    }
}
