//! Finds nodes whose corosync runs on a different address than its file lists. The file was
//! changed, and corosync kept the old address.

use core::net::IpAddr;

use super::NodeThresholds;
use super::membership::listed;
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-address-differs",
    page: include_str!("../../../../docs/rules/corosync-address-differs.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // Warn before a restart: corosync then reads the file, while its peers keep their running
    // configuration.
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Warn(When::NodeRestarts),
        elsewhere: Weigh::Warn(When::NodeRestarts),
    },
    acceptable: false,
    recovery: "corosync's address is right again",
});

pub(super) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let differ = differing(node).unwrap_or_default();
    if differ.is_empty() {
        return Vec::new();
    }
    let name = node.name();
    let text = Text::new(
        format!("corosync on {name} uses a different address than corosync.conf"),
        listed(&differ),
    );
    let found = Finding::new(Severity::Warning, Thing::Node(name.clone()), text)
        .seen_in(name, Family::Corosync, listed(&differ))
        .seen_in(name, Family::CorosyncConf, "ringN_addr of its own node")
        .remedy(format!(
            "Compare `ip address` on {name} with corosync.conf. If {name} lacks the new address, do not restart it or its \
             corosync: undo the change. Its peers expect the old address until their corosync restarts, too."
        ))
        .undo("Put the old address back into /etc/pve/corosync.conf and raise config_version.");
    vec![found]
}

fn differing(node: &FreshNode<'_>) -> Option<Vec<String>> {
    let (corosync, files) = (node.corosync()?, node.corosync_conf()?);
    let own = files
        .local
        .as_ref()?
        .nodes
        .iter()
        .find(|entry| entry.node_id == corosync.node_id)?;
    let differ = corosync.links.iter().flatten().filter_map(|link| {
        // Host names in the file are skipped, because they cannot be resolved here.
        let runs: IpAddr = link.address.as_ref()?.parse().ok()?;
        let file: IpAddr = own.addresses.get(&link.link)?.parse().ok()?;
        (runs != file).then(|| format!("link {} runs on {runs}, the file has {file}", link.link))
    });
    Some(differ.collect())
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_address_that_differs_from_the_file() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| {
            value(&mut report.corosync).links.as_mut().unwrap()[1].address =
                Some("10.9.0.2".to_owned());
        });
        expect!["warning pve-02: corosync on pve-02 uses a different address than corosync.conf: link 1 runs on 10.9.0.2, the file has 10.1.0.2"].assert_eq(&fixture.sentences(RULE));
    }
}
