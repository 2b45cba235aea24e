//! Finds a configured qdevice that casts no vote. The cluster looks complete but has fewer votes.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::corosync_conf::CorosyncConf;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::{self, nodelist};
use health::element::Element;
use health::topology::{ServicePlace, SharedService, place};
use health::world::membership::reforming_ms;
use health::world::qdevice::{self, Fault};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-qdevice-not-voting",
    page: include_str!("../../../../../docs/rules/corosync-qdevice-not-voting.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "it votes again",
});

const START: &str = "Run `systemctl restart corosync-qdevice` there. If it fails, `journalctl -u corosync-qdevice` says why.";
const REVIVE: &str = "Check that qnetd's machine is up, and run `systemctl status corosync-qnetd` there. If it runs, check that \
                      the nodes reach its TCP port 5403, and `journalctl -u corosync-qdevice` on a node.";
const CONNECT: &str = "Run `corosync-qdevice-tool -sv` on those nodes, and check that they reach qnetd's TCP port 5403.";

/// A node that lacks the qdevice's vote.
struct WithoutVote<'a> {
    node: &'a FreshNode<'a>,
    fault: Fault,
    flags: &'a str,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    // systemd stops corosync-qdevice when a shutdown begins, and corosync only after the guests.
    let nodes = Vec::from_iter(scene.nodes().filter(|node| !node.is_shutting_down()));
    let is_configured = nodelist(&nodes).is_some_and(|(_, conf)| conf.quorum.device.is_some());

    let mut affected = Vec::new();
    for node in &nodes {
        if let Some(corosync) = node.corosync()
            && let Some((fault, flags)) = qdevice::fault(corosync, is_configured)
        {
            affected.push(WithoutVote { node, fault, flags });
        }
    }
    if affected.is_empty() {
        return Vec::new();
    }

    let (text, remedy) = text_and_remedy(&nodes, &affected);
    let mut found = Finding::new(Severity::Warning, Element::Qdevice, text)
        .remedy(remedy)
        // If the qdevice fails with its host, its loss is noticed before the node's.
        .delay(Delay::SPREAD.after_timer(reforming_ms(&nodes)))
        .impact([Element::Qdevice]);
    for WithoutVote { node, flags, .. } in affected {
        found = found.with_evidence(
            node.name(),
            Family::Corosync,
            format!("qdevice flags: {flags}"),
        );
    }

    // If the node that hosts the qdevice is down, this finding is only a symptom of that failure.
    let runs_at = place(scene.cluster, scene.now, scene.site, SharedService::Qdevice);
    if let Some(ServicePlace::Node(host)) = runs_at
        && scene.node(&host).is_none()
    {
        found = found.with_symptoms([Element::Node(host)]);
    }
    vec![found]
}

/// Describes why the vote is missing: corosync-qdevice is stopped, qnetd is down, or qnetd does not
/// vote for these nodes.
fn text_and_remedy(nodes: &[FreshNode<'_>], affected: &[WithoutVote<'_>]) -> (Text, &'static str) {
    let stopped = list_nodes_with_fault(Fault::NotRunning, affected);
    if !stopped.is_empty() {
        let headline = format!("corosync-qdevice does not run on {stopped}");
        return (
            Text::new(headline, "the qdevice's vote is missing there"),
            START,
        );
    }

    let conf = nodelist(nodes).map(|(_, conf)| conf);
    let qnetd = match conf.and_then(|conf| conf.quorum.device.as_ref()?.host.as_ref()) {
        Some(host) => format!("qnetd at {host}"),
        None => "qnetd".to_owned(),
    };

    if conf.is_some_and(|conf| is_qnetd_down(conf, nodes, affected)) {
        let headline = format!("{qnetd} is down or unreachable");
        return (
            Text::new(headline, "no node gets the qdevice's vote"),
            REVIVE,
        );
    }

    let text = Text::new(
        format!(
            "the qdevice casts no vote for {}",
            list_nodes_with_fault(Fault::NoVote, affected)
        ),
        format!("{qnetd} is unreachable from there, or prefers other nodes"),
    );
    (text, CONNECT)
}

/// Whether no node gets the vote, although a partition deserves it. A qnetd that works votes for
/// half of the nodes or more, and refuses fewer on purpose.
fn is_qnetd_down(
    conf: &CorosyncConf,
    nodes: &[FreshNode<'_>],
    affected: &[WithoutVote<'_>],
) -> bool {
    let deserves_vote = affected
        .iter()
        .filter_map(|lacking| witness::member_ids(lacking.node))
        .any(|members| members.len() * 2 >= conf.nodes.len());
    let reporting = nodes.iter().filter(|node| node.corosync().is_some());
    deserves_vote && affected.len() == reporting.count()
}

fn list_nodes_with_fault(fault: Fault, affected: &[WithoutVote<'_>]) -> String {
    let matching = affected.iter().filter(|lacking| lacking.fault == fault);
    listed(matching.map(|lacking| lacking.node.name()))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::corosync::Qdevice;
    use facts::power::{Power, PowerState};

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
        expect!["warning qdevice: qnetd is down or unreachable: no node gets the qdevice's vote"]
            .assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-01", |report| {
            value(&mut report.corosync).qdevice = Some(Qdevice {
                votes: Some(1),
                ..Qdevice::default()
            });
        });
        expect!["warning qdevice: the qdevice casts no vote for pve-02: qnetd is unreachable from there, or prefers other nodes"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn daemon_that_stops_with_its_node_is_no_fault() {
        let mut fixture = ClusterFixture::with_nodes(2);
        device(&mut fixture, 1, "A,V,NMW");
        for (state, count) in [(PowerState::Running, 1), (PowerState::ShuttingDown, 0)] {
            fixture.edit("pve-02", |report| {
                let device = value(&mut report.corosync).qdevice.as_mut().unwrap();
                (device.votes, device.flags) = (Some(0), Some("NA,NV,NMW".to_owned()));
                report.power = known(Power {
                    state,
                    ..Power::default()
                });
            });
            assert_eq!(fixture.found(RULE).len(), count);
        }
    }

    #[test]
    fn reports_daemon_that_never_registered() {
        let mut fixture = ClusterFixture::with_nodes(2);
        crate::testing::with_qdevice(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| value(&mut report.corosync).qdevice = None);
        expect!["warning qdevice: corosync-qdevice does not run on pve-01, pve-02: the qdevice's vote is missing there"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn removed_qdevice_is_no_fault() {
        let mut fixture = ClusterFixture::with_nodes(2);
        device(&mut fixture, 0, "NA,NV,NMW");
        for (votes, count) in [(1, 1), (0, 0)] {
            fixture.edit_all(|_, report| {
                let device = value(&mut report.corosync).qdevice.as_mut().unwrap();
                device.votes_if_cast = Some(votes);
            });
            assert_eq!(fixture.found(RULE).len(), count);
        }
    }
}
