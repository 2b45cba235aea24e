//! Neighbours discovered by lldpd, through LLDP or, if enabled, CDP and similar protocols.
//!
//! All values are what the *neighbour* announced. lldpd keeps a neighbour until its time to live
//! expires, so it can stay listed for two minutes after the cable is pulled.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::name::{IfaceName, VlanId};

/// One neighbour on one of this node's interfaces. An interface can have several.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Neighbour {
    /// The local interface on which the neighbour was discovered.
    pub interface: Option<IfaceName>,
    pub chassis: Chassis,
    /// The neighbour's id for its port: `Ethernet1/1`, or a hardware address.
    pub port: Option<String>,
    /// The VLANs that the neighbour announced. An empty list does not mean that the port carries no
    /// VLAN.
    pub vlans: Vec<VlanId>,
}

/// The device at the other end of the cable, as it describes itself over LLDP.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chassis {
    /// The LLDP chassis id, usually a hardware address.
    pub id: Option<String>,
    /// The device's system name, if it announced one.
    pub name: Option<String>,
    /// True if the system announces the bridge capability, or no capabilities at all.
    pub is_switch: bool,
}

/// Returns the id and name of the only switch on the interface. Returns `None` if there are
/// several, because then a device in between forwards LLDP.
pub fn chassis_on(neighbours: &[Neighbour], iface: &IfaceName) -> Option<(String, Option<String>)> {
    let mut switches = BTreeSet::new();
    for neighbour in neighbours {
        if neighbour.interface.as_ref() == Some(iface)
            && neighbour.chassis.is_switch
            && let Some(id) = &neighbour.chassis.id
        {
            switches.insert((id, &neighbour.chassis.name));
        }
    }

    let &(first_id, _) = switches.first()?;
    let &(id, name) = switches.last()?;
    (id == first_id).then(|| (id.clone(), name.clone()))
}
