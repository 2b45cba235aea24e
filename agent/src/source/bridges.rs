//! Bridges: the VLAN table, on a live node from the kernel over rtnetlink and in a captured tree from `bridge vlan show`,
//! joined with what the links say of bridges and their ports; and on a live node how many addresses were learnt where.
//!
//! The VLAN table names ports but not their bridges; the links name each port's master.

use std::collections::HashMap;

use facts::bridge::{Bridge, BridgePort, LearntAddresses, PortVlans, VlanRange};
use facts::link::Link;
use facts::name::{IfaceName, VlanId};
use facts::parse::bridge_vlan;
use facts::reading::Reading;
use facts::text::{Parsed, error_chain};
use jiff::Timestamp;

use crate::host::{Host, HostCommand};
use crate::netlink;
use crate::source::links;
use crate::source::reading_builder::ReadingBuilder;

const VLANS: HostCommand = HostCommand {
    path: "/usr/sbin/bridge",
    args: &["-j", "vlan", "show"],
    words: &["vlan"],
};
pub(crate) const COMMANDS: &[HostCommand] = &[VLANS];

/// Absent: no bridge here. Failed: neither links nor VLANs could be read, or VLANs alone could not and no bridge is
/// known.
pub(crate) fn collect(host: &Host) -> Reading<Vec<Bridge>> {
    if host.is_captured() {
        captured(host)
    } else {
        live(host)
    }
}

const SOURCE: &str = "rtnetlink";

/// A node without a bridge has no table to be asked for.
fn live(host: &Host) -> Reading<Vec<Bridge>> {
    let mut of_links = ReadingBuilder::default();
    let Some(links) = links::listed(host, &mut of_links) else {
        return of_links.fail();
    };
    // What is wrong in the links' answer is said there.
    let mut builder = ReadingBuilder::default();
    if !links
        .iter()
        .any(|link| link.kind.as_deref() == Some("bridge"))
    {
        return Reading::Absent;
    }
    let names = netlink::names_of(&links);
    let table = match netlink::bridge_vlans(&names) {
        Ok(answer) => {
            answer
                .problems
                .into_iter()
                .for_each(|why| builder.remark(SOURCE, why));
            answer.value
        }
        Err(error) => {
            builder.remark(SOURCE, error_chain(&error));
            Vec::new()
        }
    };
    let mut bridges = join(&links, table);
    match netlink::learnt() {
        Ok(answer) => {
            answer
                .problems
                .into_iter()
                .for_each(|why| builder.remark(SOURCE, why));
            add_seen(&mut bridges, &answer.value, &names);
        }
        Err(error) => builder.remark(SOURCE, error_chain(&error)),
    }
    let bridges = builder.value(Timestamp::now(), bridges);
    builder.finish(bridges)
}

/// Puts what was learnt to its bridge. A port that has gone meanwhile is left out: it has nothing on the wire any more.
fn add_seen(bridges: &mut [Bridge], learnt: &netlink::Learnt, names: &netlink::Names) {
    let mut rows: HashMap<&IfaceName, Vec<LearntAddresses>> = HashMap::new();
    for (place, addresses) in learnt {
        let (Some(bridge), Some(port)) = (names.get(&place.bridge), names.get(&place.port)) else {
            continue;
        };
        let vlan = place.vlan.and_then(|id| VlanId::new(id.into()).ok());
        rows.entry(bridge).or_default().push(LearntAddresses {
            port: port.clone(),
            vlan,
            addresses: *addresses,
        });
    }
    for bridge in bridges {
        if let Some(name) = &bridge.name {
            bridge.seen = Some(rows.remove(name).unwrap_or_default());
        }
    }
}

fn captured(host: &Host) -> Reading<Vec<Bridge>> {
    let mut builder = ReadingBuilder::default();
    let table = builder.answer(host, &VLANS, bridge_vlan::parse);
    let links = match links::collect(host) {
        Reading::Known { value, at, .. } => {
            // What is wrong in the links' texts is said there; here they only have their age.
            builder
                .take_from("links", at, Ok(Parsed::whole(value)))
                .unwrap_or_default()
        }
        Reading::Failed(error) if table.is_none() => return Reading::Failed(error),
        Reading::Failed(_) | Reading::Absent | Reading::NeverHeard => Vec::new(),
    };
    let bridges = join(&links, table.unwrap_or_default());
    builder.finish((!bridges.is_empty()).then_some(bridges))
}

/// Puts ports and VLANs to their bridges, in the order of the links; ports of no known bridge come last.
fn join(links: &[Link], table: Vec<PortVlans>) -> Vec<Bridge> {
    let mut vlans: HashMap<IfaceName, Vec<VlanRange>> = table
        .iter()
        .map(|port| (port.name.clone(), port.vlans.clone()))
        .collect();
    let names = bridge_names(links);
    let by_name: HashMap<&IfaceName, &Link> = links.iter().map(|link| (&link.name, link)).collect();
    let mut bridges: Vec<Bridge> = names
        .iter()
        .map(|name| {
            bridge(
                (*name).clone(),
                by_name.get(name).copied(),
                vlans.remove(*name),
            )
        })
        .collect();
    let places: HashMap<&IfaceName, usize> = names.iter().copied().zip(0..).collect();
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
    let homeless: Vec<BridgePort> = table
        .into_iter()
        .filter(|port| vlans.contains_key(&port.name))
        .map(|port| BridgePort {
            name: port.name,
            state: None,
            vlans: Some(port.vlans),
        })
        .collect();
    if !homeless.is_empty() {
        let mut nameless = empty(None);
        nameless.ports = homeless;
        bridges.push(nameless);
    }
    bridges
}

fn bridge_names(links: &[Link]) -> Vec<&IfaceName> {
    let bridges = links.iter();
    let bridges = bridges.filter(|link| link.kind.as_deref() == Some("bridge"));
    bridges.map(|link| &link.name).collect()
}

fn bridge(name: IfaceName, link: Option<&Link>, vlans: Option<Vec<VlanRange>>) -> Bridge {
    let mut bridge = empty(Some(name));
    bridge.vlans = vlans;
    bridge.operstate = link.and_then(|link| link.operstate.clone());
    bridge.vlan_filtering = link.and_then(|link| link.vlan_filtering);
    bridge
}

fn empty(name: Option<IfaceName>) -> Bridge {
    Bridge {
        name,
        operstate: None,
        vlan_filtering: None,
        vlans: None,
        ports: Vec::new(),
        seen: None,
    }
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

    /// The bridges of a captured tree, as `name[own VLANs]: port[VLANs] …`, one a line.
    #[track_caller]
    fn check(captured: &[(&str, &str)], expect: &Expect) {
        let dir = tempfile::tempdir().unwrap();
        let commands = dir.path().join("commands");
        std::fs::create_dir(&commands).unwrap();
        for (name, text) in captured {
            std::fs::write(commands.join(name), text).unwrap();
        }
        let reading = collect(&Host::captured(dir.path()).unwrap());
        let said = match &reading {
            Reading::Known { value, .. } => {
                value.iter().map(describe).collect::<Vec<_>>().join("\n")
            }
            other => serde_json::to_string(other).unwrap(),
        };
        expect.assert_eq(&said);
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
    fn ports_come_to_their_bridge_and_strays_are_kept() {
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
    fn without_links_no_vlan_is_lost() {
        let captured = [("bridge_vlan", VLAN_TABLE)];
        check(
            &captured,
            &expect!["?[?]: vmbr0[5-5] bond0[2-4094] stray0[7-7]"],
        );
    }

    #[test]
    fn without_a_vlan_table_the_vlans_are_unknown_and_not_none() {
        check(&[("ip_-j_-d_addr", LINKS)], &expect!["vmbr0[?]: bond0[?]"]);
    }

    #[test]
    fn a_node_without_a_bridge_has_none_and_a_failed_tool_is_a_failure() {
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
