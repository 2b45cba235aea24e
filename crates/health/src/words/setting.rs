//! The words for network settings.

use facts::name::enumerated;
use facts::name::list::listed;

use super::Words;
use crate::element::Element;
use crate::element::purpose;
use crate::fault::{InterfaceKind, LackedPorts, SettingFault};
use crate::topology::Defect;
use crate::world::contradiction::Contradiction;

pub(super) fn describe(at: &Element, kind: &SettingFault) -> Words {
    let node = enumerated(at.nodes());
    let name = enumerated(at.interface().map(|(_, name)| name));
    match kind {
        SettingFault::Missing(InterfaceKind::Vlan) => Words::new(format!("VLAN interface {name} is missing on {node}"), "it is configured, and whatever uses it has no network")
            .in_short(format!("{name} is missing"))
            .seen(format!("no interface is called {name}"))
            .fix(format!(
                "`journalctl -b -u networking` on {node} says why {name} was not created: does its parent \
                 interface exist? `ifquery -a -c` shows what else differs from the configuration."
            )),
        SettingFault::Missing(_) => Words::new(format!("{name} is configured on {node} but missing"), "guests that need it cannot start")
            .in_short(format!("{name} is missing"))
            .seen(format!("no interface is called {name}"))
            .fix(format!(
                "`journalctl -b -u networking` on {node} says why {name} was not created; `ifquery -a -c` shows what \
                 else differs from the configuration."
            )),
        SettingFault::LacksPorts(ports) => lacked_ports(&node, &name, ports),
        SettingFault::Defect(defect) => Words::new(format!("on {node}, {defect}"), "")
            .in_short(defect.to_string())
            .seen(defect.to_string())
            .fix(match defect {
                Defect::NoRoute => format!("`ip route` on {node} shows its routes; `ifreload -a` restores the configured ones."),
                _ => format!("`ifquery -a -c` on {node} shows what differs from the configuration; `ifreload -a` restores it."),
            }),
        SettingFault::Diverted { links, peers } => {
            let (links, peers) = (purpose::listed(links), listed(peers));
            Words::new(
                format!("a route on {node} diverts corosync to {name}"),
                format!("{links} reaches {peers} by {name}, which does not have its address"),
            )
            .seen(format!("{peers} by {name}"))
            .fix(format!("`ip route get PEER` on {node} shows the route. Remove it or the overlapping address, or give the VPN another network."))
        }
        SettingFault::Contradicted(conflicts) => contradiction(at, conflicts),
        SettingFault::ShutByTest => {
            let headline = format!("Quorate's frame test took {node} {name} down");
            let words = Words::new(headline, "the port lost its link while it was tested, probably through port security");
            with_test_fix(words.seen(format!("{name}: no link since the test")), &node)
        }
        SettingFault::TestsStopped(stop) => {
            let words = Words::new(format!("{node} has stopped all frame tests"), stop.to_string());
            with_test_fix(words.seen(stop.to_string()), &node)
        }
    }
}

fn lacked_ports(node: &str, bridge: &str, ports: &LackedPorts) -> Words {
    let names = ports.names.join(", ");
    let place = if ports.exist {
        "in the bridge"
    } else {
        "there"
    };
    let result = if ports.has_uplink {
        ""
    } else {
        ", so the bridge has no uplink"
    };
    let hint = match ports.spare.as_slice() {
        [] => String::new(),
        spare => format!(
            " The port can have a new name; unused on {node}: {}.",
            enumerated(spare)
        ),
    };

    Words::new(format!("{bridge} of {node} lacks a configured port"), format!("{names} is not {place}{result}"))
        .in_short(format!("{bridge} lacks {names}"))
        .seen(format!("{bridge}: no port {names}"))
        .fix(format!(
            "Run `ip -br link` and `dmesg | grep renamed` on {node}.{hint} Correct `bridge-ports` in \
             /etc/network/interfaces, or pin the name with `pve-network-interface-pinning`; check with `ifreload -a \
             -s`."
        ))
}

fn contradiction(switch: &Element, conflicts: &[Contradiction]) -> Words {
    let mut words = Words::new(
        format!("the cabling of {switch} contradicts collector.toml"),
        "",
    );
    for conflict in conflicts {
        words = words.and(&conflict.sentence);
    }

    let fix = if conflicts.iter().all(|conflict| conflict.seen.is_empty()) {
        "Correct [[switch]] in collector.toml, and restart the collector."
    } else {
        "Follow the cable of the port that sees a different switch than the others. If it is where it belongs, \
         correct [[switch]] in collector.toml, and restart the collector."
    };
    words.seen("LLDP shows another chassis").fix(fix)
}

fn with_test_fix(words: Words, node: &str) -> Words {
    words
        .fix("Check the switch's log for port security, and bring the port up there.")
        .fix(format!("To test again, allow the test address on the switch, and run `quorate-agent frame-tests enable` on {node}."))
}
