//! Parses saved output of `ip -j -d -s addr`. See iproute2's ip/ipaddress.c and ip/iplink_*.c,
//! versions 5 to 6.15.

use core::net::IpAddr;

use serde::Deserialize;
use serde_json::Value;

use crate::name::{IfaceName, VlanId};
use crate::network::bond::{BondMode, LacpRate};
use crate::network::link::{
    Address, BondDetails, BondPortDetails, BridgePortState, Link, OperState, Statistics,
};
use crate::text::{BadLine, BadLines, Parsed, Unreadable};

/// The maximum number of interfaces, so that garbage input cannot inflate a report.
pub const MAX_LINKS: usize = 16_384;
/// How many addresses or altnames of one interface are kept.
pub const MAX_PER_LINK: usize = 1024;

#[derive(Deserialize)]
struct ListedLink {
    ifname: IfaceName,
    ifindex: Option<u32>,
    /// The parent interface. Missing if the parent is in another network namespace, because `ip`
    /// then prints its index under another key.
    link: Option<IfaceName>,
    #[serde(default)]
    flags: Vec<String>,
    mtu: Option<u32>,
    master: Option<IfaceName>,
    operstate: Option<OperState>,
    link_type: Option<String>,
    address: Option<String>,
    #[serde(default)]
    altnames: Vec<String>,
    #[serde(default)]
    linkinfo: Info,
    addr_info: Option<Vec<AddressInfo>>,
    stats64: Option<Stats>,
}

#[derive(Default, Deserialize)]
struct Info {
    info_kind: Option<String>,
    info_slave_kind: Option<String>,
    #[serde(default)]
    info_data: Data,
    #[serde(default)]
    info_slave_data: PortData,
}

/// The fields of all link kinds together. `id` is a VLAN id or a tunnel id.
#[derive(Default, Deserialize)]
struct Data {
    id: Option<u64>,
    mode: Option<Value>,
    min_links: Option<u32>,
    ad_lacp_rate: Option<LacpRate>,
    vlan_filtering: Option<u8>,
    stp_state: Option<u32>,
}

#[derive(Default, Deserialize)]
struct PortData {
    state: Option<Value>,
    ad_actor_oper_port_state: Option<u32>,
    ad_partner_oper_port_state: Option<u32>,
}

#[derive(Deserialize)]
struct AddressInfo {
    local: Option<IpAddr>,
    /// The peer's address, if it differs from the local one.
    address: Option<IpAddr>,
    prefixlen: Option<u8>,
    scope: Option<String>,
}

#[derive(Deserialize)]
struct Stats {
    rx: Counters,
    tx: Counters,
}

#[derive(Deserialize)]
struct Counters {
    errors: Option<u64>,
    crc_errors: Option<u64>,
    carrier_changes: Option<u64>,
}

/// Parses all interfaces. An unreadable one is skipped and reported.
pub fn parse(text: &str) -> Result<Parsed<Vec<Link>>, Unreadable> {
    let elements: Vec<Value> = Unreadable::unless_json(text)?;

    let (mut links, mut bad_lines) = (Vec::new(), BadLines::default());
    for element in elements.into_iter().take(MAX_LINKS) {
        let name = element.get("ifname").unwrap_or(&element).to_string();
        match serde_json::from_value::<ListedLink>(element) {
            Ok(interface) => links.push(interface.into_link()),
            Err(error) => bad_lines.push(BadLine::at(1, &name, error.to_string())),
        }
    }
    Ok(bad_lines.with(links))
}

impl ListedLink {
    fn into_link(self) -> Link {
        let (data, port) = (self.linkinfo.info_data, self.linkinfo.info_slave_data);
        let kind = self.linkinfo.info_kind.as_deref();
        let master_kind = self.linkinfo.info_slave_kind.as_deref();

        let mut link = Link {
            ifindex: self.ifindex,
            link: self.link,
            operstate: self.operstate,
            mtu_bytes: self.mtu,
            master: self.master,
            link_type: self.link_type,
            mac: self.address.and_then(|mac| mac.parse().ok()),
            vlan: data
                .id
                .filter(|_| kind == Some("vlan"))
                .and_then(|id| VlanId::new(id).ok()),
            bond: (kind == Some("bond")).then(|| BondDetails {
                mode: data
                    .mode
                    .as_ref()
                    .and_then(Value::as_str)
                    .map(BondMode::from_word),
                min_links: data.min_links,
                lacp_rate: data.ad_lacp_rate,
            }),
            bond_port: (master_kind == Some("bond")).then_some(BondPortDetails {
                actor_port_state: port.ad_actor_oper_port_state,
                partner_port_state: port.ad_partner_oper_port_state,
            }),
            vlan_filtering: data.vlan_filtering.map(|on| on != 0),
            stp: data.stp_state.is_some_and(|state| state != 0),
            bridge_port: port
                .state
                .as_ref()
                .and_then(Value::as_str)
                .filter(|_| master_kind == Some("bridge"))
                .map(BridgePortState::from_word),
            addresses: self.addr_info.map(|all| {
                let all = all.into_iter().take(MAX_PER_LINK);
                all.filter_map(AddressInfo::into_address).collect()
            }),
            statistics: self.stats64.map(|stats| Statistics {
                rx_errors: stats.rx.errors,
                rx_crc_errors: stats.rx.crc_errors,
                tx_errors: stats.tx.errors,
                carrier_changes: stats.tx.carrier_changes,
            }),
            ..Link::named(self.ifname)
        };

        let is_up = self.flags.iter().any(|flag| flag == "UP");
        let has_carrier = self.flags.iter().any(|flag| flag == "LOWER_UP");
        link.set_flags(is_up, has_carrier);
        link.kind = self.linkinfo.info_kind;
        link.altnames = self.altnames;
        link.altnames.truncate(MAX_PER_LINK);
        link
    }
}

impl AddressInfo {
    fn into_address(self) -> Option<Address> {
        let own = self.local.or(self.address)?;
        Some(Address {
            address: own,
            prefix_len: self.prefixlen,
            peer: self.address.filter(|peer| *peer != own),
            scope: self.scope,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: &str = include_str!("../../fixtures/ip/iproute2-6.15-j-d-s-addr.json");

    #[track_caller]
    fn link(name: &str) -> Link {
        let parsed = parse(NODE).unwrap();
        assert_eq!(parsed.bad_lines, []);
        let mut links = parsed.value.into_iter();
        links.find(|link| link.name.as_str() == name).unwrap()
    }

    #[test]
    fn parses_a_bond_and_the_interfaces_related_to_it() {
        let bond = link("bond0");
        assert_eq!(bond.kind.as_deref(), Some("bond"));
        assert_eq!(bond.master.unwrap().as_str(), "vmbr0");
        assert_eq!(bond.bridge_port, Some(BridgePortState::Forwarding));
        let details = bond.bond.unwrap();
        assert_eq!(details.mode, Some(BondMode::Ieee8023ad));
        assert_eq!(details.lacp_rate, Some(LacpRate::Fast));
        let port = link("eno2");
        assert_eq!((port.admin_up, port.carrier), (Some(true), Some(false)));
        let states = port.bond_port.unwrap();
        let states = (states.actor_port_state, states.partner_port_state);
        assert_eq!(states, (Some(15), Some(55)));
        assert_eq!(link("vmbr0").vlan_filtering, Some(true));
        assert_eq!(link("vmbr0.30").vlan.unwrap().get(), 30);
        assert_eq!(link("vmbr0.30").link.unwrap().as_str(), "vmbr0");
        assert_eq!(link("eno1").altnames, ["enp3s0f0np0", "enxaabbccddeeff"]);
    }

    #[test]
    fn spanning_tree_runs_in_the_kernel_or_in_a_daemon() {
        let stp = |state: u8| {
            let info = format!(r#"{{"info_kind":"bridge","info_data":{{"stp_state":{state}}}}}"#);
            let text = format!(r#"[{{"ifindex":4,"ifname":"vmbr0","linkinfo":{info}}}]"#);
            parse(&text).unwrap().value[0].stp
        };
        assert_eq!([0, 1, 2].map(stp), [false, true, true]);
    }

    #[test]
    fn addresses_are_read_with_prefix_scope_and_peer() {
        let own = link("vmbr0").addresses.unwrap().remove(0);
        assert_eq!(own.address.to_string(), "10.0.0.5");
        assert_eq!(
            (own.prefix_len, own.scope.as_deref()),
            (Some(24), Some("global"))
        );
        let peer = link("dummy0").addresses.unwrap().remove(0);
        assert_eq!(peer.peer.unwrap().to_string(), "192.168.9.1");
        assert_eq!(link("eno1").addresses, Some(vec![]));
    }

    #[test]
    fn reports_bad_interfaces_and_tool_errors() {
        let parsed = parse(
            r#"[{"ifname":"a","ifindex":1,"flags":7},{"ifname":"b","ifindex":2,"flags":[]}]"#,
        );
        let parsed = parsed.unwrap();
        assert_eq!((parsed.value.len(), parsed.bad_lines.len()), (1, 1));
        let complaint = "Cannot open netlink socket: Permission denied";
        assert_eq!(parse(complaint), Err(Unreadable::tool_failed(complaint)));
    }
}
