//! The words for network settings.

use facts::name::list::listed;
use facts::name::{NodeName, enumerated};

use super::{Step, Words};
use crate::cluster::settings::{Setting, SettingChange};
use crate::element::Element;
use crate::element::purpose;
use crate::fault::NETWORK_FILE;
use crate::fault::{LackedPorts, SettingFault};
use crate::topology::Defect;
use crate::world::World;
use crate::world::contradiction::Contradiction;

const TEST_STEP: &str = "Check the switch's log for port security, and enable the port there.";

pub(super) fn describe(world: &World<'_>, at: &Element, kind: &SettingFault) -> Words {
    let node = enumerated(at.nodes());
    let name = enumerated(at.interface().map(|(_, name)| name));
    let reload = |words: Words, defect: Option<&Defect>, what: &str| match at.node() {
        Some(node) => words.step(Step::reload_or_look(world, node, defect, what)),
        None => words,
    };

    match kind {
        SettingFault::Missing(_) => {
            let words = Words::new(format!("{name} is configured on {node} but missing"))
                .in_short(format!("{name} is missing"))
                .seen(format!("no interface is called {name}"));
            let defect = at
                .interface()
                .map(|(_, name)| Defect::Missing(name.clone()));
            reload(words, defect.as_ref(), &name)
        }
        SettingFault::LacksPorts(ports) if ports.exist => {
            reload(lacked_ports(&node, &name, ports), None, &name)
        }
        SettingFault::LacksPorts(ports) => lacked_ports(&node, &name, ports),
        SettingFault::Defect(defect) => {
            let cause = match defect {
                Defect::NoRoute => format!("{node} lacks a route"),
                _ => format!("on {node}, {defect}"),
            };
            let words = Words::new(cause).in_short(defect.to_string());
            let what = match defect {
                Defect::NoRoute => "the routing daemon, or the routes".to_owned(),
                Defect::NoAddress(address) => format!("the address {address}"),
                _ => name,
            };
            reload(words.seen(defect.to_string()), Some(defect), &what)
        }
        SettingFault::Diverted { links, peers } => {
            let (links, peers) = (purpose::listed(links), listed(peers));
            Words::new(format!("a route on {node} diverts corosync to {name}"))
                .seen(format!("{links} reaches {peers} by {name}"))
                .look(format!(
                    "On {node}, remove the route that leads to {peers} over {name}."
                ))
        }
        SettingFault::Contradicted(conflicts) => contradiction(at, conflicts),
        SettingFault::ShutByTest => {
            let headline = format!("Quorate's frame test took {node} {name} down");
            let words = Words::new(headline);
            words
                .seen(format!("{name}: no link since the test"))
                .look(TEST_STEP)
        }
        SettingFault::TestsStopped(stop) => {
            let words = Words::new(format!("{node} has stopped all frame tests"));
            words.seen(stop.to_string()).look(TEST_STEP)
        }
    }
}

impl SettingChange {
    /// Returns the step for a failure that this change of `node` has probably caused.
    pub fn undo_step(&self, node: &NodeName) -> Option<Step> {
        Some(Step::Look(match self.setting {
            // The version says nothing about what has changed, and corosync takes no older one.
            Setting::Version => return None,
            Setting::SwitchPort => {
                format!("Plug {node} {} back into {}.", self.subject, self.before)
            }
            _ => format!("Undo that change on {node}."),
        }))
    }
}

fn lacked_ports(node: &str, bridge: &str, ports: &LackedPorts) -> Words {
    let names = enumerated(&ports.names);
    Words::new(format!("{bridge} of {node} lacks its port {names}"))
        .in_short(format!("{bridge} lacks {names}"))
        .seen(format!(
            "{bridge}: no port {names}; unused cards: {}",
            enumerated(&ports.spare)
        ))
        .look(format!(
            "Check the name {names} in {NETWORK_FILE} on {node}: no card has it."
        ))
}

fn contradiction(switch: &Element, conflicts: &[Contradiction]) -> Words {
    let first = conflicts.first().map(|conflict| &conflict.sentence);
    let words = Words::failed(
        format!("the cabling of {switch} contradicts collector.toml"),
        listed(first),
    );

    let step = match conflicts.iter().flat_map(|it| &it.seen_by).next() {
        Some(_) => {
            "Follow the cable of the port that sees another switch. If it is right, correct collector.toml."
        }
        None => "Correct [[switch]] in collector.toml, and reload the collector.",
    };
    words.seen("LLDP shows another chassis").look(step)
}
