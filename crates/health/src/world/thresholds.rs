//! The thresholds that rules compare with. The defaults need no tuning; an override changes them
//! for a node or an interface.

use serde::{Deserialize, Serialize};

use facts::name::{IfaceName, NodeName};

/// Generates the thresholds, their defaults and their overrides from one table.
macro_rules! thresholds {
    ($($(#[$doc:meta])* $name:ident: $kind:ty = $default:expr;)+) => {
        /// Every threshold, with its unit in its name.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct Thresholds {
            $($(#[$doc])* pub $name: $kind,)+
            #[serde(skip)]
            pub overrides: Vec<Override>,
        }

        impl Default for Thresholds {
            fn default() -> Self {
                Self { $($name: $default,)+ overrides: Vec::new() }
            }
        }

        /// Thresholds for one node or one of its interfaces. The last matching override wins.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub struct Override {
            /// The node that the override applies to. `None` matches all nodes.
            pub node: Option<NodeName>,
            /// The interface that the override applies to. `None` matches the whole node.
            pub interface: Option<IfaceName>,
            $(pub $name: Option<$kind>,)+
        }

        impl Override {
            /// Returns whether the override sets no threshold.
            pub fn is_empty(&self) -> bool {
                true $(&& self.$name.is_none())+
            }
        }

        impl NodeThresholds<'_> {
            $($(#[$doc])* pub fn $name(&self) -> $kind {
                let fits = self.matching_overrides().filter_map(|row| row.$name).next_back();
                fits.unwrap_or(self.thresholds.$name)
            })+
        }
    };
}

thresholds! {
    /// The number of up or down changes within `flap_window_s` that counts as flapping.
    flaps: u32 = 6;
    flap_window_s: u32 = 600;
    /// The corosync link latency that raises a warning.
    latency_warning_us: u32 = 2_000;
    /// The latency at which nodes can drop out of the cluster, if they have no other link.
    latency_critical_us: u32 = 100_000;
    /// The number of corosync retransmits within ten minutes that counts as a problem.
    retransmits: u32 = 100;
    /// The number of damaged frames or carrier changes of a port within ten minutes that counts as
    /// a problem.
    port_errors: u32 = 10;
    /// How long a NIC hang that the kernel logged stays reported.
    nic_hang_window_s: u32 = 1_800;
    /// The time to form a new membership above which a warning is raised, because it gets close to
    /// the watchdog timeout.
    reforming_warning_ms: u32 = 25_000;
    /// The lasting shares of time that processes wait, from which a node can be overloaded.
    cpu_pressure_percent: u32 = 60;
    io_pressure_percent: u32 = 70;
    memory_pressure_percent: u32 = 10;
    clock_skew_ms: u32 = 1_000;
    certificate_days: u32 = 14;
    /// How long a node can be in HA's maintenance mode, outside a maintenance, before that is reported.
    ha_maintenance_s: u32 = 3_600;
}

/// The effective thresholds for one node or one of its interfaces.
#[derive(Debug, Clone, Copy)]
pub struct NodeThresholds<'a> {
    thresholds: &'a Thresholds,
    node: &'a NodeName,
    interface: Option<&'a IfaceName>,
}

impl Thresholds {
    pub fn for_node<'a>(&'a self, node: &'a NodeName) -> NodeThresholds<'a> {
        NodeThresholds {
            thresholds: self,
            node,
            interface: None,
        }
    }
}

impl<'a> NodeThresholds<'a> {
    /// Narrows the thresholds to one interface of the node.
    #[must_use]
    pub fn interface(self, interface: &'a IfaceName) -> Self {
        Self {
            interface: Some(interface),
            ..self
        }
    }

    fn matching_overrides(&self) -> impl DoubleEndedIterator<Item = &'a Override> {
        let (node, interface) = (self.node, self.interface);
        self.thresholds.overrides.iter().filter(move |row| {
            row.node.as_ref().is_none_or(|named| named == node)
                && row
                    .interface
                    .as_ref()
                    .is_none_or(|named| Some(named) == interface)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_matching_override_wins() {
        let (node, other) = (
            NodeName::new("pve-03").unwrap(),
            NodeName::new("pve-04").unwrap(),
        );
        let iface = IfaceName::new("eno1").unwrap();
        let rows = r#"[{"node": "pve-03", "flaps": 7}, {"node": "pve-03", "interface": "eno1", "flaps": 9}]"#;
        let thresholds = Thresholds {
            overrides: serde_json::from_str(rows).unwrap(),
            ..Thresholds::default()
        };
        assert_eq!(thresholds.for_node(&other).flaps(), 6);
        assert_eq!(thresholds.for_node(&node).flaps(), 7);
        assert_eq!(thresholds.for_node(&node).interface(&iface).flaps(), 9);
        assert_eq!(thresholds.for_node(&other).interface(&iface).flaps(), 6);
    }
}
