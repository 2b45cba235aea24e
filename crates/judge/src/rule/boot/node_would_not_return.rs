//! Finds problems that would break or change a node at its next boot: a pending network change, a
//! configured port that does not exist, half-installed packages, or a full or read-only disk.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::topology::{Change, Defect, GraphNode, HarmKind, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-would-not-return",
    page: include_str!("../../../../../docs/rules/node-would-not-return.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::WouldNotReturn,
        on_target: GatePolicy::Block(When::Always),
        elsewhere: GatePolicy::Note,
    },
    acceptable: false,
    recovery: "the boot problem is fixed",
});

/// Half-installed packages are normal during an upgrade, so wait this long before reporting them.
pub(crate) const UPGRADE_MS: u64 = 1_800_000;

type Reason = (Family, String);

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let graph = node.cluster.graph(node.now);
    let traced = graph.nodes.get(node.name());
    let change = traced.and_then(|traced| traced.change.as_ref());
    let missing = traced.map(harmful_missing_ports).unwrap_or_default();

    let mut reasons = Vec::from_iter(network_problem(node, change, missing));
    reasons.extend(package_problem(node));
    reasons.extend(file_system_problems(node));
    if reasons.is_empty() {
        return Vec::new();
    }

    let name = node.name();
    let mut found = would_not_return_finding(name, &reasons);

    // If missing ports are the only reason, a finding about their bond or bridge explains this one.
    if reasons.len() == 1 && !missing.is_empty() && !has_pending_network_change(node) {
        let owners = missing
            .iter()
            .filter_map(|(owner, _)| IfaceName::new(owner.clone()).ok())
            .map(|owner| Element::Iface(name.clone(), owner));
        found = found.with_symptoms(owners);
    }
    vec![found]
}

/// Lists the reasons in one finding. It is delayed if a running upgrade can explain them all.
fn would_not_return_finding(name: &NodeName, reasons: &[Reason]) -> Finding {
    let descriptions: Vec<&str> = reasons
        .iter()
        .map(|(_, description)| description.as_str())
        .collect();
    let text = Text::new(
        format!("{name} would not come back from a reboot as it is"),
        descriptions.join("; "),
    );

    let mut found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .remedy(format!(
            "Fix this before you reboot {name}: `ifquery -a -c` and `ifreload -a -s` check the network configuration, \
             `dpkg --configure -a` finishes an upgrade, `df -h` shows full disks."
        ))
        .undo(
            "`rm /etc/network/interfaces.new` discards pending network changes; keep a copy of /etc/network/interfaces.",
        );
    for (family, description) in reasons {
        found = found.with_evidence(name, *family, description);
    }

    let is_upgrade = reasons
        .iter()
        .all(|(family, _)| *family == Family::Packages);
    if is_upgrade {
        found = found.delay(Delay::timer(UPGRADE_MS));
    }
    found
}

fn has_pending_network_change(node: &FreshNode<'_>) -> bool {
    node.interfaces()
        .is_some_and(|files| files.pending.is_some())
}

/// Returns the configured ports that do not exist, as (bond or bridge, port). Empty unless the
/// node's network is broken now or would be after a boot.
fn harmful_missing_ports(node: &GraphNode) -> &[(String, String)] {
    let Some(change) = &node.change else {
        return &[];
    };

    let is_broken = node
        .needs
        .iter()
        .filter(|need| need.is_vital() || need.purpose.is_between_nodes())
        .flat_map(Need::stacks)
        .any(|stack| matches!(stack.defect, Some(Defect::NoUplink(_))));
    let would_break = change
        .harms
        .iter()
        .any(|harm| matches!(harm.kind, HarmKind::Defect(_) | HarmKind::NoLink(_)));

    if is_broken || would_break {
        &change.missing_ports
    } else {
        &[]
    }
}

/// Returns what the node's network files would break, or a pending change that cannot be read.
fn network_problem(
    node: &FreshNode<'_>,
    change: Option<&Change>,
    missing: &[(String, String)],
) -> Option<Reason> {
    let is_read = has_pending_network_change(node);
    // The boot fact is read more slowly, and can still list a file that was just applied.
    let is_whole = node.is_fully_read(Family::Interfaces);
    if !is_read && !is_whole && node.boot().and_then(|boot| boot.network_pending) == Some(true) {
        let description = "a pending network change cannot be read (interfaces.new)";
        return Some((Family::Boot, description.to_owned()));
    }

    let change = change?;
    let file = match is_read {
        true => "a pending network change",
        false => "/etc/network/interfaces",
    };
    let ports = Vec::from_iter(missing.iter().map(|(_, port)| port));
    let harms = change.describe(true);
    let description = match (ports.as_slice(), harms.as_slice()) {
        ([], []) => return None,
        ([], _) => format!("{file} breaks its network: {}", harms.join("; ")),
        _ => format!("{file} names ports that do not exist ({})", listed(ports)),
    };
    Some((Family::Interfaces, description))
}

fn package_problem(node: &FreshNode<'_>) -> Option<Reason> {
    let unsettled = node
        .packages()?
        .unsettled
        .as_ref()
        .filter(|all| !all.is_empty())?;
    let names = listed(unsettled.iter().take(3).map(|entry| &entry.package));
    Some((
        Family::Packages,
        format!(
            "{} packages are not fully installed ({names})",
            unsettled.len()
        ),
    ))
}

fn file_system_problems(node: &FreshNode<'_>) -> Vec<Reason> {
    let Some(boot) = node.boot() else {
        return Vec::new();
    };

    let mut reasons = Vec::new();
    for file_system in boot.file_systems.iter().flatten() {
        let path = &file_system.mount_point;
        if file_system.read_only && path == "/" {
            reasons.push((Family::Boot, "/ is read-only".to_owned()));
        } else if file_system.is_full()
            && let Some(used) = file_system.used_percent
        {
            reasons.push((Family::Boot, format!("{path} is {used} % full")));
        }
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::boot::{Boot, FileSystem};
    use facts::interfaces::Interfaces;
    use facts::reading::{Problem, Reading};

    fn bridge_on(port: &str) -> Interfaces {
        let text = format!(
            "auto bond0\niface bond0\n bond-slaves eno1 eno2\n bond-mode 802.3ad\n\
             auto vmbr0\niface vmbr0\n address 10.0.0.2/24\n bridge-ports {port}\n\
             auto eno3\niface eno3\n address 10.1.0.2/24\n"
        );
        let current = facts::parse::interfaces::parse("interfaces", &text)
            .unwrap()
            .value;
        Interfaces {
            current: Some(current),
            pending: None,
        }
    }

    #[test]
    fn reports_renamed_port_and_full_disk() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            report.interfaces = known(bridge_on("bond0"))
        });
        assert!(fixture.found(RULE).is_empty());
        let root = FileSystem {
            mount_point: "/".to_owned(),
            used_percent: Some(99),
            ..FileSystem::default()
        };
        fixture.edit("pve-02", |report| {
            report.interfaces = known(bridge_on("enp3s0"));
            report.boot = known(Boot {
                file_systems: Some(vec![root]),
                ..Boot::default()
            });
        });
        expect!["warning pve-02: pve-02 would not come back from a reboot as it is: /etc/network/interfaces names ports that do not exist (enp3s0); / is 99 % full"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_unreadable_pending_network_change() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            value(&mut report.boot).network_pending = Some(true);
            if let Reading::Known { problems, .. } = &mut report.interfaces {
                problems.push(Problem::whole(
                    "etc/network/interfaces.new",
                    "it could not be read",
                ));
            }
        });
        expect!["warning pve-02: pve-02 would not come back from a reboot as it is: a pending network change cannot be read (interfaces.new)"].assert_eq(&fixture.sentences(RULE));
    }
}
