//! Type-specific link details: of a bond, bridge or VLAN (`IFLA_INFO_DATA`), and of a bond or
//! bridge port (`IFLA_INFO_SLAVE_DATA`).

use facts::name::VlanId;
use facts::network::bond::{BondMode, LacpRate};
use facts::network::link::{BridgePortState, Link};
use netlink_packet_core::Parseable as _;
use netlink_packet_route::link::{InfoBond, InfoBondPort, InfoBridge, InfoBridgePort, InfoVlan};

use super::attribute::{Attribute, BadAttribute};

/// A bridge and each of its ports have some forty attributes, and a guest with a firewall brings a
/// bridge and three ports. So only these are parsed.
const IFLA_BR_STP_STATE: u16 = 5;
const IFLA_BR_VLAN_FILTERING: u16 = 7;
const IFLA_BRPORT_STATE: u16 = 1;

/// Parses one type-specific attribute of an interface of type `kind` into `link`.
pub(super) fn parse_kind_attribute(
    link: &mut Link,
    kind: &str,
    attribute: &Attribute<'_>,
) -> Result<(), BadAttribute> {
    let whole = &attribute.whole;
    match kind {
        "bond" => {
            let bond = link.bond.get_or_insert_default();
            match InfoBond::parse(whole)? {
                InfoBond::Mode(mode) => bond.mode = Some(BondMode::from_word(&mode.to_string())),
                InfoBond::MinLinks(count) => bond.min_links = Some(count),
                InfoBond::AdLacpRate(rate) => {
                    bond.lacp_rate = Some(LacpRate::from_word(&rate.to_string()));
                }
                _ => {}
            }
        }
        "bridge" if matches!(attribute.kind, IFLA_BR_STP_STATE | IFLA_BR_VLAN_FILTERING) => {
            match InfoBridge::parse(whole)? {
                InfoBridge::VlanFiltering(on) => link.vlan_filtering = Some(on),
                InfoBridge::StpState(state) => link.stp = u32::from(state) != 0,
                _ => {}
            }
        }
        "vlan" => {
            if let InfoVlan::Id(id) = InfoVlan::parse(whole)? {
                link.vlan = Some(vlan_id(id)?);
            }
        }
        _ => {}
    }
    Ok(())
}

/// Parses one port attribute into `link`. `kind` is the type of the port's master: bond or bridge.
pub(super) fn parse_port_attribute(
    link: &mut Link,
    kind: &str,
    attribute: &Attribute<'_>,
) -> Result<(), BadAttribute> {
    let whole = &attribute.whole;
    match kind {
        "bond" => {
            let port = link.bond_port.get_or_insert_default();
            match InfoBondPort::parse(whole)? {
                InfoBondPort::AdActorOperPortState(state) => {
                    port.actor_port_state = Some(state.bits().into());
                }
                InfoBondPort::AdPartnerOperPortState(state) => {
                    port.partner_port_state = Some(state.bits().into());
                }
                _ => {}
            }
        }
        "bridge" if attribute.kind == IFLA_BRPORT_STATE => {
            if let InfoBridgePort::State(state) = InfoBridgePort::parse(whole)? {
                link.bridge_port = Some(BridgePortState::from_word(&state.to_string()));
            }
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn vlan_id(id: u16) -> Result<VlanId, BadAttribute> {
    VlanId::new(id.into()).map_err(|bad| BadAttribute(bad.to_string()))
}
