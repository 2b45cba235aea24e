//! Finds problems that would break or change a node at its next boot: a pending network change, a
//! configured port that does not exist, half-installed packages, or a full or read-only disk.

use super::NodeThresholds;
use super::membership::listed;
use super::prepared_network::{missing_ports, prepared_network};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-would-not-return",
    page: include_str!("../../../../docs/rules/node-would-not-return.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::WouldNotReturn,
        on_target: Weigh::Block(When::Always),
        elsewhere: Weigh::Note,
    },
    acceptable: false,
    recovery: "the boot problem is fixed",
});

const FULL_PERCENT: u8 = 98;
/// Half-installed packages are normal during an upgrade, so wait this long before reporting them.
const UPGRADE_MS: u64 = 1_800_000;

type Reason = (Family, String);

pub(super) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let current = node.interfaces().and_then(|all| all.current.as_ref());
    let missing = match (current, node.links()) {
        (Some(current), Some(links)) => missing_ports(current, links),
        _ => Vec::new(),
    };
    let mut reasons = network(node);
    reasons.extend(ports(&missing));
    reasons.extend(packages(node));
    reasons.extend(file_systems(node));
    if reasons.is_empty() {
        return Vec::new();
    }
    let name = node.name();
    let is_ports_alone = reasons.len() == 1 && !missing.is_empty();
    let description: Vec<&str> = reasons
        .iter()
        .map(|(_, description)| description.as_str())
        .collect();
    let text = Text::new(
        format!("{name} would not come back from a reboot as it is"),
        description.join("; "),
    );
    let found = Finding::new(Severity::Warning, Thing::Node(name.clone()), text).remedy(format!(
        "Fix this before you reboot {name}: `ifquery -a -c` and `ifreload -a -s` check the network configuration, \
         `dpkg --configure -a` finishes an upgrade, `df -h` shows full disks."
    ));
    let found = found.undo(
        "`rm /etc/network/interfaces.new` discards pending network changes; keep a copy of /etc/network/interfaces.",
    );
    let words = |found: Finding, (family, description): &Reason| {
        found.seen_in(name, *family, description.clone())
    };
    let found = reasons.iter().fold(found, words);
    let is_upgrade = reasons
        .iter()
        .all(|(family, _)| *family == Family::Packages);
    let found = if is_upgrade {
        found.settles_in(UPGRADE_MS)
    } else {
        found
    };
    // If missing ports are the only reason, a finding about their bond or bridge explains this one.
    let owners = missing
        .iter()
        .filter_map(|(owner, _)| IfaceName::new(owner.clone()).ok());
    let owners = owners.map(|owner| Thing::Iface(name.clone(), owner));
    vec![if is_ports_alone {
        found.is_loss_of(owners)
    } else {
        found
    }]
}

/// Returns the problems with a pending network change, which applies at the next boot. It is a
/// problem only if it would cut the node off or cannot be read.
fn network(node: &FreshNode<'_>) -> Vec<Reason> {
    if let Some(prepared) = prepared_network(node) {
        let description = |fatal| {
            (
                Family::Interfaces,
                format!("a network change is pending, and {fatal}"),
            )
        };
        return prepared.fatal.into_iter().map(description).collect();
    }
    let is_pending = node.boot().and_then(|boot| boot.network_pending) == Some(true);
    let description = "a pending network change cannot be read (interfaces.new)";
    is_pending
        .then(|| (Family::Boot, description.to_owned()))
        .into_iter()
        .collect()
}

fn ports(missing: &[(String, String)]) -> Option<Reason> {
    (!missing.is_empty()).then(|| {
        let names = listed(missing.iter().map(|(_, port)| port));
        let description = format!("its configuration names ports that do not exist ({names})");
        (Family::Interfaces, description)
    })
}

fn packages(node: &FreshNode<'_>) -> Option<Reason> {
    let unsettled = node
        .packages()?
        .unsettled
        .as_ref()
        .filter(|all| !all.is_empty())?;
    let names = listed(unsettled.iter().take(3).map(|one| &one.package));
    Some((
        Family::Packages,
        format!(
            "{} packages are not fully installed ({names})",
            unsettled.len()
        ),
    ))
}

fn file_systems(node: &FreshNode<'_>) -> Vec<Reason> {
    let all = node
        .boot()
        .and_then(|boot| boot.file_systems.as_ref())
        .into_iter()
        .flatten();
    let reason = |file_system: &facts::boot::FileSystem| {
        let at = &file_system.mount_point;
        let description = if file_system.read_only && at == "/" {
            "/ is read-only".to_owned()
        } else {
            let used = file_system
                .used_percent
                .filter(|used| *used >= FULL_PERCENT)?;
            format!("{at} is {used} % full")
        };
        Some((Family::Boot, description))
    };
    all.filter_map(reason).collect()
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::boot::{Boot, FileSystem};
    use facts::interfaces::{ConfBridge, Configuration, Interface, Interfaces};

    fn bridge_on(port: &str) -> Interfaces {
        let bridge = Interface {
            name: "vmbr0".to_owned(),
            bridge: Some(ConfBridge {
                ports: vec![port.to_owned()],
            }),
            ..Interface::default()
        };
        let current = Configuration {
            interfaces: vec![bridge],
            ..Configuration::default()
        };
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
        expect!["warning pve-02: pve-02 would not come back from a reboot as it is: its configuration names ports that do not exist (enp3s0); / is 99 % full"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_unreadable_pending_network_change() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            report.boot = known(Boot {
                network_pending: Some(true),
                ..Boot::default()
            });
        });
        expect!["warning pve-02: pve-02 would not come back from a reboot as it is: a pending network change cannot be read (interfaces.new)"].assert_eq(&fixture.sentences(RULE));
    }
}
