//! Finds nodes whose pmxcfs hangs or has died. Nothing on such a node can read or write `/etc/pve`,
//! including its HA manager.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::rejoin;
use crate::rule::outage::{mark_as_fencing, quote_exit_reason, with_reset_countdown};
use crate::rule_spec::*;
use crate::text::Text;
use facts::ha::Armed;
use facts::journal::Daemon;
use facts::name::NodeName;
use facts::read_error::{ReadError, ReadErrorKind};
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::world::ha::{pmxcfs_failure, pmxcfs_hangs};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "pmxcfs-silent",
    page: include_str!("../../../../../docs/rules/pmxcfs-silent.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::ExpectedOnTarget,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeGoing,
        // A shutdown needs pmxcfs and the HA manager to stop or move the guests.
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::BlockIfCritical(When::Always),
    },
    acceptable: false,
    recovery: "pmxcfs answers again",
});

/// An upgrade restarts pmxcfs within this time.
const RESTARTS_WITHIN_MS: u64 = 8_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();

    let mut found = Vec::new();
    for node in &nodes {
        if let Some(error) = pmxcfs_failure(node) {
            found.push(pmxcfs_failure_finding(node, error, node.watchdog()));
        }
    }
    found
}

/// Builds the finding for a caller whose probe of pmxcfs just failed. The node may not have
/// reported the hang yet.
pub fn pmxcfs_hangs_on(node: &NodeName, error: &ReadError) -> Finding {
    crate::rule::with_rule_defaults(RULE, hang_finding(node, error))
}

/// Builds the finding for a caller that just probed the node and got no answer at all.
pub fn no_answer_from(node: &NodeName, why: &str) -> Finding {
    let text = Text::new(
        format!("{node} does not answer at this moment"),
        "it may just have gone down",
    );
    let found = Finding::new(Severity::Critical, Element::Node(node.clone()), text)
        .with_evidence(node, Family::Members, why)
        .remedy(format!(
            "Check if {node} is up; `quorate status` shows it within seconds."
        ));
    crate::rule::with_rule_defaults(RULE, found)
}

/// Builds the finding for a caller that just asked the node to read its guests, and waited in vain.
pub fn late_guests_on(node: &NodeName) -> Finding {
    let text = Text::new(
        format!("{node} could not check its guests in time"),
        "/etc/pve or a storage is slow, so a new change or a missing disk could go unnoticed",
    );
    let found = Finding::new(Severity::Warning, Element::Node(node.clone()), text)
        .with_evidence(node, Family::Guests, "read before the question")
        .remedy("Ask again in a few seconds.");
    crate::rule::with_rule_defaults(RULE, found)
}

fn hang_finding(name: &NodeName, error: &ReadError) -> Finding {
    // Seen on a real cluster: a node was rebooted while pmxcfs hung, and a minute later another
    // node reset itself.
    let text = Text::new(
        format!("pmxcfs on {name} hangs, so do not reboot any node"),
        "/etc/pve would block everywhere, and HA would fence every node where it is \
             active",
    );
    finding_with_restart_steps(name, error, Severity::Critical, text)
}

fn pmxcfs_failure_finding(node: &FreshNode<'_>, error: &ReadError, armed: Armed) -> Finding {
    let mut found = finding_by_watchdog(node, error, armed);
    found.text = found.text.and(&quote_exit_reason(node, Daemon::Pmxcfs));
    if rejoin::lacks_host_address(node) {
        let name = node.name();
        let step = format!(
            "First put the address of {name} into its /etc/hosts. pmxcfs does not start without it."
        );
        found.remedy.insert(0, step);
    }
    found
}

/// Picks the text and severity of a pmxcfs failure: critical if the HA watchdog is armed or pmxcfs
/// hangs, and otherwise a warning.
fn finding_by_watchdog(node: &FreshNode<'_>, error: &ReadError, armed: Armed) -> Finding {
    let name = node.name();
    if armed == Armed::Yes {
        let text = Text::new(
            format!("pmxcfs on {name} does not answer"),
            "the HA watchdog is armed",
        );
        let found = with_reset_countdown(
            finding_with_restart_steps(name, error, Severity::Critical, text),
            node,
            (node.node.past.lost_pmxcfs_unix_ms, 60),
            "pmxcfs does not answer, and the HA watchdog is armed",
        );
        return mark_as_fencing(found, node);
    }

    if pmxcfs_hangs(node) {
        return mark_as_fencing(hang_finding(name, error), node);
    }

    let text = Text::new(
        format!("pmxcfs on {name} does not answer"),
        "guests keep running, but nothing can be changed there",
    );
    finding_with_restart_steps(name, error, Severity::Warning, text)
}

fn finding_with_restart_steps(
    name: &NodeName,
    error: &ReadError,
    severity: Severity,
    text: Text,
) -> Finding {
    // Use one wording for all timeouts, whichever file the agent tried to read.
    let why = if error.kind == ReadErrorKind::Timeout {
        "/etc/pve does not answer"
    } else {
        &error.detail
    };

    Finding::new(severity, Element::Node(name.clone()), text)
        .delay(Delay::timer(RESTARTS_WITHIN_MS))
        .ends_with(Element::Pmxcfs(name.clone()))
        .with_evidence(name, Family::Members, why)
        .remedy_in_steps([
            format!("On {name}, run `systemctl restart pve-cluster` now. Guests and corosync keep running."),
            "If that takes more than 15 s, press Ctrl-C and run: `systemctl kill -s KILL pve-cluster; umount -l /etc/pve; systemctl start pve-cluster`".to_owned(),
            "Run `ls /etc/pve/nodes`. If it lists the nodes, the danger is over.".to_owned(),
            "If it hangs or fails, find the cause in `journalctl -u pve-cluster` (a full or failing disk?), and repeat the restart. Do not restart corosync or HA services.".to_owned(),
        ])
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::finding::Severity;
    use crate::rule::findings_of;
    use crate::testing::{ClusterFixture, finding_of, known, name};
    use expect_test::expect;
    use facts::power::{Power, PowerState};
    use facts::read_error::ReadError;
    use facts::reading::Reading;
    use health::cluster::ha_testing::with_ha;
    use health::element::Element;

    #[test]
    fn maintenance_does_not_hide_the_fencing_of_a_running_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            report.members = Reading::Failed(ReadError::timeout("no answer"));
        });
        let node = Element::Node(name("pve-02"));
        let plan = finding_of(
            crate::rule::faults::NODE_IN_MAINTENANCE,
            Severity::Info,
            node.clone(),
            "a plan",
        );
        let plan = plan.with_symptoms([]).impact([node]);
        let is_planned =
            |fixture: &ClusterFixture| plan.explains(&findings_of(RULE, &fixture.scene())[0]);
        assert!(!is_planned(&fixture));
        fixture.edit("pve-02", |report| {
            report.power = known(Power {
                state: PowerState::ShuttingDown,
                ..Power::default()
            });
        });
        assert!(is_planned(&fixture));
    }

    #[test]
    fn reports_dead_or_hung_pmxcfs_and_its_effect() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        let dies = |fixture: &mut ClusterFixture| {
            fixture.edit("pve-02", |report| {
                // Only the error kind distinguishes a dead pmxcfs from a hanging one, not the
                // detail.
                let error = ReadError::other("it did not answer");
                report.members = Reading::Failed(error.clone());
                report.ha = Reading::Failed(error);
            });
        };
        dies(&mut fixture);
        expect!["warning pve-02: pmxcfs on pve-02 does not answer: guests keep running, but nothing can be changed there"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-02", |report| {
            let error = ReadError::timeout("any wording");
            report.members = Reading::Failed(error);
        });
        expect!["critical pve-02: pmxcfs on pve-02 hangs, so do not reboot any node: /etc/pve would block everywhere, and HA would fence every node where it is active"].assert_eq(&fixture.sentences(RULE));
        with_ha(&mut fixture);
        dies(&mut fixture);
        expect!["critical pve-02: pve-02 resets itself at about 08:01:00 UTC: pmxcfs does not answer, and the HA watchdog is armed"].assert_eq(&fixture.sentences(RULE));
    }
}
