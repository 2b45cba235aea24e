//! A summary of each node's bonds: ports up, ports in total, mode and problems.

use std::fmt;

use crate::finding::{Finding, Severity};
use facts::bond::Bond;
use facts::ovs::OvsBond;
use facts::report::{Fact, Facts as _, Family};
use health::cluster::{Cluster, FreshNode, Node, Now, limit_ms};
use health::element::Element;
use health::fleet::Hearing;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeBonds {
    /// The node's bonds. Empty if it has none.
    Known(Vec<BondState>),
    Unknown {
        why: String,
    },
}

/// The summary of one network bond.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BondState {
    pub name: String,
    pub mode: Option<String>,
    pub ports: usize,
    pub up: usize,
    /// The number of ports whose state is unknown.
    pub unknown: usize,
    /// The bond's problems: ports that are not up (`eno2 down`), and the names of rules that found
    /// something else (`bond-partners-differ`).
    pub wrong: Vec<String>,
}

/// Formats the bond as `bond0 1/2 802.3ad: eno2 down, bond-partners-differ`.
impl fmt::Display for BondState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = self.mode.as_deref().unwrap_or("mode unknown");
        write!(f, "{} {}/{} {mode}", self.name, self.up, self.ports)?;
        if !self.wrong.is_empty() {
            write!(f, ": {}", self.wrong.join(", "))?;
        }
        Ok(())
    }
}

impl BondState {
    /// Returns whether all ports are up and no rule has a finding.
    pub fn is_whole(&self) -> bool {
        self.ports > 0 && self.up == self.ports && self.wrong.is_empty()
    }
}

impl NodeBonds {
    pub(super) fn from_node(cluster: &Cluster, node: &Node, found: &[Finding], now: Now) -> Self {
        let unknown = |why: &str| Self::Unknown {
            why: why.to_owned(),
        };
        if node.seen.hearing != Hearing::Connected {
            return unknown("the node does not report");
        }
        let Some(held) = node.held(Family::Bonds) else {
            return unknown("not reported yet");
        };
        if held.age_ms(now) > limit_ms(Family::Bonds) {
            return unknown("last report too old");
        }
        let Fact::Bonds(reading) = &*held.fact else {
            return unknown("not reported yet");
        };
        let mut states = match reading {
            facts::reading::Reading::Known { value, .. } => value.iter().map(of_kernel).collect(),
            facts::reading::Reading::Absent => Vec::new(),
            facts::reading::Reading::Failed(error) => return unknown(&error.detail),
            facts::reading::Reading::NeverHeard => return unknown("not reported yet"),
        };
        let fresh = FreshNode { cluster, node, now };
        let ovs = fresh.ovs().and_then(|ovs| ovs.bonds.as_ref());
        states.extend(ovs.into_iter().flatten().map(of_ovs));
        for state in &mut states {
            let rules = rules(&fresh, state, found);
            state.wrong.extend(rules);
        }
        Self::Known(states)
    }
}

fn of_kernel(bond: &Bond) -> BondState {
    let ports = bond.slaves.iter();
    let ports = ports.map(|port| {
        let status = port.mii_status.as_ref().map(|status| status.as_str());
        (port.name.as_str(), port.is_up(), status)
    });
    let mode = bond.mode.as_ref().map(|mode| mode.as_str());
    state(bond.name.as_str(), mode, ports)
}

fn of_ovs(bond: &OvsBond) -> BondState {
    let ports = bond.members.iter().map(|member| {
        let status = member
            .enabled
            .map(|enabled| if enabled { "up" } else { "disabled" });
        (member.name.as_str(), member.enabled == Some(true), status)
    });
    let mode = bond.mode.as_ref().map(|mode| mode.as_str());
    state(&bond.name, mode, ports)
}

fn state<'a>(
    name: &str,
    mode: Option<&str>,
    ports: impl Iterator<Item = (&'a str, bool, Option<&'a str>)>,
) -> BondState {
    let mut state = BondState {
        name: name.to_owned(),
        mode: mode.map(str::to_owned),
        ports: 0,
        up: 0,
        unknown: 0,
        wrong: Vec::new(),
    };
    for (port, is_up, status) in ports {
        state.ports += 1;
        state.up += usize::from(is_up);
        state.unknown += usize::from(status.is_none());
        if !is_up {
            let status = status.unwrap_or("unknown");
            state.wrong.push(format!("{port} {status}"));
        }
    }
    if state.ports == 0 {
        state.wrong.push("no port".to_owned());
    }
    state
}

/// Returns the names of the rules that found a problem with the bond other than the state of its
/// ports.
fn rules(node: &FreshNode<'_>, state: &BondState, found: &[Finding]) -> Vec<String> {
    let is_bond = |thing: &Element| matches!(thing, Element::Iface(of, iface) if of == node.name() && iface.as_str() == state.name);
    let ports = || {
        node.bonds()
            .into_iter()
            .flatten()
            .flat_map(|bond| &bond.slaves)
    };
    let is_shown = |thing: &Element| match thing {
        _ if is_bond(thing) => state.ports == 0,
        Element::Iface(_, iface) => ports().any(|port| port.name == *iface && !port.is_up()),
        _ => false,
    };
    found
        .iter()
        .filter(|found| is_bond(&found.subject) && found.severity > Severity::Info)
        .filter(|found| !found.symptoms.iter().all(is_shown))
        .map(|found| found.rule.to_string())
        .collect()
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::testing::{ClusterFixture, name, value};
    use facts::bond::MiiStatus;
    use facts::reading::Reading;

    #[track_caller]
    fn check(fixture: &ClusterFixture, node: &str, expect: &Expect) {
        let found = crate::rule::findings(&fixture.scene());
        let node = &fixture.cluster.nodes[&name(node)];
        let summary = match NodeBonds::from_node(&fixture.cluster, node, &found, fixture.now) {
            NodeBonds::Unknown { why } => format!("unknown: {why}"),
            NodeBonds::Known(bonds) => {
                let bonds: Vec<String> = bonds.iter().map(ToString::to_string).collect();
                bonds.join("; ")
            }
        };
        expect.assert_eq(&summary);
    }

    #[test]
    fn healthy_bond_shows_ports_and_mode() {
        check(
            &ClusterFixture::healthy(),
            "pve-01",
            &expect!["bond0 2/2 802.3ad"],
        );
    }

    #[test]
    fn summary_lists_ports_that_are_down_or_unknown() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-01", |report| {
            let ports = &mut value(&mut report.bonds)[0].slaves;
            ports[1].mii_status = Some(MiiStatus::Down);
        });
        check(&fixture, "pve-01", &expect!["bond0 1/2 802.3ad: eno2 down"]);
        fixture.edit("pve-01", |report| {
            value(&mut report.bonds)[0].slaves[0].mii_status = None;
        });
        check(
            &fixture,
            "pve-01",
            &expect!["bond0 0/2 802.3ad: eno1 unknown, eno2 down"],
        );
    }

    #[test]
    fn summary_lists_rules_with_findings_on_the_bond() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-01", |report| {
            value(&mut report.bonds)[0].slaves[1].aggregator_id = Some(2);
        });
        check(
            &fixture,
            "pve-01",
            &expect!["bond0 2/2 802.3ad: bond-aggregators-differ"],
        );
    }

    #[test]
    fn unreadable_or_stale_bonds_are_unknown() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-01", |report| {
            report.bonds =
                Reading::Failed(facts::read_error::ReadError::other("permission denied"));
        });
        check(&fixture, "pve-01", &expect!["unknown: permission denied"]);
        fixture.hearing("pve-02", Hearing::Silent);
        check(
            &fixture,
            "pve-02",
            &expect!["unknown: the node does not report"],
        );
        fixture.now.mono_ms += limit_ms(Family::Bonds) + 1;
        check(&fixture, "pve-03", &expect!["unknown: last report too old"]);
        fixture.edit("pve-04", |report| report.bonds = Reading::Absent);
        check(&fixture, "pve-04", &expect![""]);
    }
}
