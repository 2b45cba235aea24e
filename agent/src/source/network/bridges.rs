//! Bridges: the VLAN table joined with the bridges and ports from the links.
//!
//! The table comes from rtnetlink on a live node, and from `bridge vlan show` in a captured tree. A
//! live node also counts the addresses learnt on each port.
//!
//! The VLAN table names ports but not their bridges; the links name each port's master.

use std::collections::{HashMap, HashSet};

use facts::name::{IfaceName, VlanId, is_guest_interface};
use facts::network::bridge::{
    Bridge, BridgePort, LearntAddresses, PortVlans, Silence, Stations, VlanRange,
};
use facts::network::link::Link;
use facts::parse::bridge_vlan;
use facts::report::reading::Reading;
use facts::text::Parsed;
use jiff::Timestamp;

use crate::host::netlink;
use crate::host::{Host, HostCommand};
use crate::source::network::links;
use crate::source::reading_builder::ReadingBuilder;

const VLANS: HostCommand = HostCommand {
    path: "/usr/sbin/bridge",
    args: &["-j", "vlan", "show"],
    words: &["vlan"],
};
pub(crate) const COMMANDS: &[HostCommand] = &[VLANS];

/// Reads all bridges. Returns `Absent` if there are none. Returns `Failed` if neither links nor
/// VLANs could be read, or if the VLANs could not be read and no bridge is known.
pub(crate) fn collect(host: &Host) -> Reading<Vec<Bridge>> {
    if host.is_captured() {
        read_captured(host)
    } else {
        read_live(host)
    }
}

/// Reads the live bridges. Skips the VLAN query if the node has none.
fn read_live(host: &Host) -> Reading<Vec<Bridge>> {
    let mut link_builder = ReadingBuilder::default();
    let Some(links) = links::list_without_sysfs(host, &mut link_builder) else {
        return link_builder.fail();
    };
    let masters = links.iter().filter(|link| link.is_bridge());
    let masters: HashSet<&IfaceName> = masters.map(|link| &link.name).collect();
    if masters.is_empty() {
        return Reading::Absent;
    }

    // Use a fresh builder, because the `links` module already reports problems with the links.
    let mut builder = ReadingBuilder::default();
    let names = netlink::names_of(&links);
    let table = builder.kernel_answer(netlink::bridge_vlans(&names));
    let mut bridges = assemble_bridges(&links, table.unwrap_or_default());

    let ports = links
        .iter()
        .filter(|link| {
            link.master
                .as_ref()
                .is_some_and(|master| masters.contains(master))
        })
        .filter_map(|port| port.ifindex);
    if let Some(learnt) = builder.kernel_answer(netlink::learnt_addresses(ports)) {
        add_learnt_addresses(&mut bridges, &learnt, &names);
        add_active_tunnels(host, &mut bridges, &links);
    }

    let bridges = builder.accept_value(Timestamp::now(), bridges);
    builder.finish(bridges)
}

/// Adds the learnt addresses to their bridges. Skips ports that have since been removed: they carry
/// no traffic.
fn add_learnt_addresses(bridges: &mut [Bridge], learnt: &netlink::Learnt, names: &netlink::Names) {
    let mut rows: HashMap<&IfaceName, Vec<LearntAddresses>> = HashMap::new();
    for (place, traffic) in learnt {
        let (Some(bridge), Some(port)) = (names.get(&place.bridge), names.get(&place.port)) else {
            continue;
        };
        let vlan = place.vlan.and_then(|id| VlanId::new(id.into()).ok());
        rows.entry(bridge).or_default().push(LearntAddresses {
            port: port.clone(),
            vlan,
            addresses: traffic.addresses,
            silence: traffic.silence,
            stations: traffic.stations.clone(),
        });
    }

    for bridge in bridges {
        if let Some(name) = &bridge.name {
            bridge.seen = Some(rows.remove(name).unwrap_or_default());
        }
    }
}

/// Adds a row for each tunnel that has received frames, but knows no address. EVPN turns learning off.
fn add_active_tunnels(host: &Host, bridges: &mut [Bridge], links: &[Link]) {
    for link in links {
        if link.kind.as_deref() != Some("vxlan") || link.master.is_none() {
            continue;
        }

        let bridge = bridges.iter_mut().find(|bridge| bridge.name == link.master);
        if let Some(rows) = bridge.and_then(|bridge| bridge.seen.as_mut())
            && rows.iter().all(|row| row.port != link.name)
            && has_received_packets(host, &link.name)
        {
            rows.push(LearntAddresses {
                port: link.name.clone(),
                vlan: None,
                addresses: 0,
                silence: Silence::Long,
                stations: Stations::default(),
            });
        }
    }
}

fn has_received_packets(host: &Host, name: &IfaceName) -> bool {
    let counter = host.read(&format!("sys/class/net/{name}/statistics/rx_packets"));
    matches!(counter, Ok(Some(packets)) if packets.text.trim() != "0")
}

fn read_captured(host: &Host) -> Reading<Vec<Bridge>> {
    let mut builder = ReadingBuilder::default();
    let table = builder.parse_command(host, &VLANS, bridge_vlan::parse);
    let links = match links::collect(host) {
        Reading::Known { value, at, .. } => {
            // The links source reports its own problems; only the timestamp is used here.
            builder
                .accept_parsed_at("links", at, Ok(Parsed::whole(value)))
                .unwrap_or_default()
        }
        Reading::Failed(error) if table.is_none() => return Reading::Failed(error),
        Reading::Failed(_) | Reading::Absent | Reading::NeverHeard => Vec::new(),
    };

    let mut table = table.unwrap_or_default();
    table.retain(|port| !is_guest_interface(port.name.as_str()));
    let bridges = assemble_bridges(&links, table);
    builder.finish((!bridges.is_empty()).then_some(bridges))
}

/// Assigns ports and VLANs to their bridges, in link order. Ports without a known bridge come last.
fn assemble_bridges(links: &[Link], table: Vec<PortVlans>) -> Vec<Bridge> {
    let mut vlans: HashMap<IfaceName, Vec<VlanRange>> = table
        .iter()
        .map(|port| (port.name.clone(), port.vlans.clone()))
        .collect();
    let mut bridges = Vec::new();
    let mut places = HashMap::new();
    for link in links.iter().filter(|link| link.is_bridge()) {
        places.insert(&link.name, bridges.len());
        bridges.push(Bridge {
            name: Some(link.name.clone()),
            operstate: link.operstate.clone(),
            vlan_filtering: link.vlan_filtering,
            vlans: vlans.remove(&link.name),
            ..Bridge::default()
        });
    }

    for link in links {
        let place = link.master.as_ref().and_then(|master| places.get(master));
        if let Some(bridge) = place.and_then(|place| bridges.get_mut(*place)) {
            bridge.ports.push(BridgePort {
                name: link.name.clone(),
                state: link.bridge_port.clone(),
                vlans: vlans.remove(&link.name),
            });
        }
    }

    let orphans: Vec<BridgePort> = table
        .into_iter()
        .filter(|port| vlans.contains_key(&port.name))
        .map(|port| BridgePort {
            name: port.name,
            state: None,
            vlans: Some(port.vlans),
        })
        .collect();
    if !orphans.is_empty() {
        bridges.push(Bridge {
            ports: orphans,
            ..Bridge::default()
        });
    }
    bridges
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    const VLAN_TABLE: &str = r#"[{"ifname":"vmbr0","vlans":[{"vlan":5}]},
        {"ifname":"bond0","vlans":[{"vlan":2,"vlanEnd":4094}]},
        {"ifname":"stray0","vlans":[{"vlan":7}]}]"#;
    const LINKS: &str = r#"[{"ifindex":2,"ifname":"bond0","master":"vmbr0","linkinfo":{"info_kind":"bond",
          "info_slave_kind":"bridge","info_slave_data":{"state":"forwarding"}}},
        {"ifindex":3,"ifname":"eno1","master":"bond0","linkinfo":{"info_slave_kind":"bond"}},
        {"ifindex":4,"ifname":"vmbr0","linkinfo":{"info_kind":"bridge","info_data":{"vlan_filtering":1}}}]"#;

    /// Checks the bridges of a captured tree, one per line, as `name[own VLANs]: port[VLANs] …`.
    #[track_caller]
    fn check(captured: &[(&str, &str)], expect: &Expect) {
        let dir = tempfile::tempdir().unwrap();
        let commands = dir.path().join("commands");
        std::fs::create_dir(&commands).unwrap();
        for (name, text) in captured {
            std::fs::write(commands.join(name), text).unwrap();
        }
        let reading = collect(&Host::captured(dir.path()).unwrap());
        let actual = match &reading {
            Reading::Known { value, .. } => {
                value.iter().map(describe).collect::<Vec<_>>().join("\n")
            }
            other => serde_json::to_string(other).unwrap(),
        };
        expect.assert_eq(&actual);
    }

    fn describe(bridge: &Bridge) -> String {
        let vlans = |vlans: &Option<Vec<VlanRange>>| match vlans {
            None => "?".to_owned(),
            Some(ranges) => ranges
                .iter()
                .map(|range| format!("{}-{}", range.first, range.last))
                .collect::<Vec<_>>()
                .join(","),
        };
        let name = bridge.name.as_ref().map_or("?", IfaceName::as_str);
        let ports = bridge
            .ports
            .iter()
            .map(|port| format!(" {}[{}]", port.name, vlans(&port.vlans)));
        format!(
            "{name}[{}]:{}",
            vlans(&bridge.vlans),
            ports.collect::<String>()
        )
    }

    #[test]
    fn ports_are_grouped_by_bridge_including_those_without_one() {
        let captured = [
            ("bridge_-j_vlan_show", VLAN_TABLE),
            ("ip_-j_-d_-s_addr", LINKS),
        ];
        check(
            &captured,
            &expect![[r#"
            vmbr0[5-5]: bond0[2-4094]
            ?[?]: stray0[7-7]"#]],
        );
    }

    #[test]
    fn vlans_are_reported_even_if_the_link_list_is_missing() {
        let captured = [("bridge_vlan", VLAN_TABLE)];
        check(
            &captured,
            &expect!["?[?]: vmbr0[5-5] bond0[2-4094] stray0[7-7]"],
        );
    }

    #[test]
    fn interfaces_of_guests_are_left_out() {
        let links = r#"[{"ifname":"vmbr0v30","linkinfo":{"info_kind":"bridge"}},
            {"ifname":"fwbr100i0","linkinfo":{"info_kind":"bridge"}},
            {"ifname":"tap100i0","master":"fwbr100i0"},
            {"ifname":"fwpr100p0","master":"vmbr0v30"},
            {"ifname":"bond0.30","master":"vmbr0v30"}]"#;
        let vlans = r#"[{"ifname":"fwpr100p0","vlans":[{"vlan":1}]}]"#;
        check(
            &[("ip_-j_-d_addr", links), ("bridge_vlan", vlans)],
            &expect!["vmbr0v30[?]: bond0.30[?]"],
        );
    }

    #[test]
    fn vlans_are_unknown_without_vlan_table() {
        check(&[("ip_-j_-d_addr", LINKS)], &expect!["vmbr0[?]: bond0[?]"]);
    }

    #[test]
    fn reading_is_absent_without_bridges_and_failed_on_tool_error() {
        check(
            &[("ip_-j_addr", r#"[{"ifname":"eno1"}]"#)],
            &expect![[r#""absent""#]],
        );
        check(
            &[("bridge_vlan_show", "Dump terminated\n")],
            &expect![[
                r#"{"failed":{"kind":"other","detail":"commands/bridge_vlan_show: the tool answered: Dump terminated"}}"#
            ]],
        );
    }
}
