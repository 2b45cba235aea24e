//! Finds a configured qdevice that casts no vote. The cluster looks complete but has fewer votes.

use super::Scene;
use super::membership::{listed, nodelist, reforming_ms};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use crate::topology::{ServicePlace, SharedService, place};
use facts::corosync::Corosync;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-qdevice-not-voting",
    page: include_str!("../../../../docs/rules/corosync-qdevice-not-voting.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: Weigh::Warn(When::Always),
        elsewhere: Weigh::Warn(When::Always),
    },
    acceptable: false,
    recovery: "it votes again",
});

const SETTLES_MS: u64 = 10_000;

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let is_configured = nodelist(&nodes).is_some_and(|(_, conf)| conf.quorum.device.is_some());
    let silent: Vec<(&NodeName, String)> = nodes
        .iter()
        .filter_map(|node| Some((node.name(), why(node.corosync()?, is_configured)?)))
        .collect();
    if silent.is_empty() {
        return Vec::new();
    }
    let text = Text::new(
        format!(
            "the qdevice casts no vote for {}",
            listed(silent.iter().map(|(name, _)| name))
        ),
        silent
            .first()
            .map(|(_, why)| why.as_str())
            .unwrap_or_default(),
    );
    let found = Finding::new(Severity::Warning, Thing::Qdevice, text).remedy(
        "Run `corosync-qdevice-tool -sv` and `systemctl status corosync-qdevice` on those nodes; does the qnetd's \
         port 5403 answer? Its certificates may be another cluster's.",
    );
    let words = |found: Finding, (name, why): &(&NodeName, String)| {
        found.seen_in(name, Family::Corosync, why.clone())
    };
    // If the qdevice fails with its host, its loss is noticed before the node's.
    let found = silent
        .iter()
        .fold(found, words)
        .settles_in(SETTLES_MS.saturating_add(reforming_ms(&nodes)))
        .takes([Thing::Qdevice]);
    // If the node that hosts the qdevice is down, this finding is only a symptom of that failure.
    let host = match place(scene.cluster, scene.now, scene.site, SharedService::Qdevice) {
        Some(ServicePlace::Node(node)) => Some(node),
        _ => None,
    };
    let is_away = |host: &NodeName| scene.node(host).is_none();
    vec![match host.filter(is_away) {
        Some(host) => found.is_loss_of([Thing::Node(host)]),
        None => found,
    }]
}

/// Explains why the qdevice does not vote, from corosync's flags: `A` alive, `V` voting, `NA` not
/// alive, `NV` not voting, `NR` not registered.
fn why(corosync: &Corosync, is_configured: bool) -> Option<String> {
    let device = corosync.qdevice.as_ref();
    let members = corosync.members.iter().flatten();
    let local = members
        .filter(|member| member.local == Some(true))
        .find_map(|member| member.qdevice_flags.as_ref());
    let flags = device.and_then(|device| device.flags.as_ref()).or(local);
    let describe =
        |word: &str| flags.is_some_and(|flags| flags.split(',').any(|flag| flag.trim() == word));
    let flags = flags.map_or("", String::as_str);
    if describe("NA") {
        Some(format!("it is not alive there ({flags})"))
    } else if describe("NV") {
        Some(format!("it is registered but does not vote ({flags})"))
    } else if is_configured && describe("NR") {
        Some(format!("it is configured but not registered ({flags})"))
    } else if device
        .is_some_and(|device| device.votes == Some(0) && device.votes_if_cast != Some(0))
    {
        Some("it has 0 votes".to_owned())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::corosync::Qdevice;

    fn device(fixture: &mut ClusterFixture, votes: u32, flags: &str) {
        fixture.edit_all(|_, report| {
            value(&mut report.corosync).qdevice = Some(Qdevice {
                votes: Some(votes),
                flags: Some(flags.to_owned()),
                ..Qdevice::default()
            });
        });
    }

    #[test]
    fn reports_registered_qdevice_without_a_vote() {
        let mut fixture = ClusterFixture::with_nodes(2);
        assert!(fixture.found(RULE).is_empty());
        device(&mut fixture, 1, "A,V,NMW");
        assert!(fixture.found(RULE).is_empty());
        device(&mut fixture, 0, "A,NV,NMW");
        expect!["warning qdevice: the qdevice casts no vote for pve-01, pve-02: it is registered but does not vote (A,NV,NMW)"].assert_eq(&fixture.sentences(RULE));
    }
}
