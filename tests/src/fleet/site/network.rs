//! A node's ports, and the network that its interfaces file builds on them.
//!
//! eno1 and eno2 form an LACP bond to the MLAG pair sw-a and sw-b. It carries management, storage
//! and guests. eno3 and eno4 carry one corosync link each.

use anyhow::{Context as _, Result};
use facts::bond::{Bond, Churn, Duplex};
use facts::hardware_address::HardwareAddress;
use facts::interfaces::Interfaces;
use facts::link::{Link, OperState};
use facts::lldp::{Chassis, Neighbour};
use facts::name::IfaceName;
use facts::planned::{Running, plan};
use facts::report::NodeReport;

use super::{Fault, Node, known};

/// The second byte of the management network's addresses.
pub(super) const MANAGEMENT: u8 = 10;
/// The same for the storage network, which is also its VLAN.
const STORAGE: u8 = 30;
/// The network and the port of each corosync link.
pub(super) const LINKS: [(u8, Port); 2] = [(20, ENO3), (21, ENO4)];
pub(super) const GUEST_VLANS: [u32; 3] = [101, 102, 103];
const MISSING_VLAN: u32 = 102;
const COLLECTOR: &str = "10.10.0.250";
/// The LACP system id that both switches use.
const MLAG: &str = "02:1c:73:aa:01:00";
const NO_PARTNER: &str = "00:00:00:00:00:00";
/// The LACP states of a port that passes frames, and of one that hears no partner.
const PASSING: u32 = 63;
const DEFAULTED: u32 = 71;

/// A switch's name and chassis id.
type Switch = (&'static str, &'static str);
const SW_A: Switch = ("sw-a", "00:1c:73:aa:01:10");
const SW_B: Switch = ("sw-b", "00:1c:73:aa:01:11");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Port {
    name: &'static str,
    switch: Switch,
    /// The switch port of a node is this number plus the node's id.
    offset: u32,
    speed_mbps: u32,
}

const fn port(name: &'static str, switch: Switch, offset: u32, speed_mbps: u32) -> Port {
    Port {
        name,
        switch,
        offset,
        speed_mbps,
    }
}

const ENO3: Port = port("eno3", SW_A, 24, 1_000);
const ENO4: Port = port("eno4", SW_B, 24, 1_000);
const PORTS: [Port; 4] = [
    port("eno1", SW_A, 0, 25_000),
    port("eno2", SW_B, 0, 25_000),
    ENO3,
    ENO4,
];

impl Port {
    pub(super) fn has_carrier(self, node: Node<'_>) -> bool {
        let is_dark = node.has(Fault::NodeOff)
            || (self.switch == SW_B && node.has(Fault::SwitchOff))
            || (self == ENO3 && node.has(Fault::CablePulled));
        !is_dark
    }

    fn card(self, node: Node<'_>) -> Result<Link> {
        let has_carrier = self.has_carrier(node);
        Ok(Link {
            speed_mbps: has_carrier.then_some(self.speed_mbps),
            duplex: has_carrier.then_some(Duplex::Full),
            driver: Some("ice".to_owned()),
            ..link(self.name, has_carrier)?
        })
    }

    fn neighbour(self, node: Node<'_>) -> Result<Neighbour> {
        let (name, id) = self.switch;
        Ok(Neighbour {
            interface: Some(IfaceName::new(self.name)?),
            chassis: Chassis {
                id: Some(id.to_owned()),
                name: Some(name.to_owned()),
                is_switch: true,
            },
            port: Some(format!("Ethernet{}", self.offset + node.id)),
            ..Neighbour::default()
        })
    }
}

pub(super) fn fill(node: Node<'_>, report: &mut NodeReport) -> Result<()> {
    let file = facts::parse::interfaces::parse("etc/network/interfaces", &interfaces(node))?.value;
    let cards = PORTS.iter().map(|port| port.card(node));
    let mut links = cards.collect::<Result<Vec<Link>>>()?;
    // Only a file that describes something that runs is predicted.
    links.push(Link {
        kind: Some("bridge".to_owned()),
        ..link("vmbr0", true)?
    });
    let running = Running {
        links: &links,
        bonds: &[],
        bridges: &[],
        ovs: None,
        routes: None,
    };
    let mut state =
        plan(&file, &file, &running).context("the interfaces file is not understood")?;
    state.bonds.iter_mut().try_for_each(negotiate)?;
    state.routes.collector = Some(COLLECTOR.parse()?);
    report.links = known(state.links);
    report.bonds = known(state.bonds);
    report.bridges = known(state.bridges);
    report.routes = known(state.routes);
    report.interfaces = known(Interfaces {
        current: Some(file),
        pending: None,
    });
    let plugged_in = PORTS.iter().filter(|port| port.has_carrier(node));
    let neighbours = plugged_in.map(|port| port.neighbour(node));
    report.lldp = known(neighbours.collect::<Result<_>>()?);
    Ok(())
}

fn interfaces(node: Node<'_>) -> String {
    let is_missing = |vlan: u32| vlan == MISSING_VLAN && node.has(Fault::VlanMissing);
    let vlans = GUEST_VLANS.into_iter().filter(|vlan| !is_missing(*vlan));
    let vlans = Vec::from_iter(vlans.map(|vlan| vlan.to_string())).join(" ");
    let mtu = if node.has(Fault::MtuWrong) {
        1_500
    } else {
        9_000
    };
    let [management, storage] = [MANAGEMENT, STORAGE].map(|network| node.address(network));
    let [first, second] = LINKS.map(|(network, _)| node.address(network));
    format!(
        "\
auto eno3
iface eno3 inet static
    address {first}/24

auto eno4
iface eno4 inet static
    address {second}/24

auto bond0
iface bond0 inet manual
    bond-slaves eno1 eno2
    bond-mode 802.3ad
    bond-miimon 100
    bond-lacp-rate 1
    mtu 9000

auto bond0.{STORAGE}
iface bond0.{STORAGE} inet static
    address {storage}/24
    mtu {mtu}

auto vmbr0
iface vmbr0 inet static
    address {management}/24
    gateway 10.{MANAGEMENT}.0.1
    bridge-ports bond0
    bridge-vlan-aware yes
    bridge-vids {vlans}
    mtu 1500
"
    )
}

fn link(name: &str, has_carrier: bool) -> Result<Link> {
    Ok(Link {
        admin_up: Some(true),
        carrier: Some(has_carrier),
        operstate: Some(match has_carrier {
            true => OperState::Up,
            false => OperState::Down,
        }),
        mtu_bytes: Some(1_500),
        link_type: Some("ether".to_owned()),
        addresses: Some(Vec::new()),
        ..Link::named(IfaceName::new(name)?)
    })
}

/// Adds the state of LACP, which no file predicts.
fn negotiate(bond: &mut Bond) -> Result<()> {
    bond.partner_mac = Some(MLAG.parse::<HardwareAddress>()?);
    if let Some(lacp) = &mut bond.lacp {
        lacp.active_aggregator = Some(1);
    }
    for port in &mut bond.slaves {
        let (aggregator, partner, churn, state) = match port.is_up() {
            true => (1, MLAG, Churn::None, PASSING),
            false => (2, NO_PARTNER, Churn::Monitoring, DEFAULTED),
        };
        port.aggregator_id = Some(aggregator);
        port.partner_mac = Some(partner.parse()?);
        (port.actor_churn, port.partner_churn) = (Some(churn.clone()), Some(churn));
        (port.actor_port_state, port.partner_port_state) = (Some(state), Some(state));
    }
    Ok(())
}
