//! Finds nodes whose journal says that their hardware, kernel or daemons are failing.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::{Certainty, Symptom, SymptomKind};
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::host;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-failing",
    page: include_str!("../../../../../docs/rules/node-failing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::NodeIsNeeded),
    },
    acceptable: true,
    recovery: "the node's journal no longer shows the errors",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in scene.nodes() {
        let first = node.symptoms().next();
        if let Some(symptom) = first.filter(|symptom| symptom.certainty == Certainty::Certain) {
            // systemd restarts a daemon, and the line about an unplugged disk can follow its errors.
            found.push(symptom_finding(&node, symptom, Severity::Warning).delay(Delay::LASTING));
        }
    }
    found
}

/// Returns a finding that names the most telling symptom, and quotes the others.
pub(super) fn symptom_finding(
    node: &FreshNode<'_>,
    first: &Symptom,
    severity: Severity,
) -> Finding {
    let name = node.name();
    let text = Text::new(host::describe(name, first), first.quote.as_str());
    let mut finding = Finding::new(severity, Element::Node(name.clone()), text)
        .identified_by([first.kind as u32])
        .remedy(format!("On {name}, {}", symptom_remedy(first)));

    for symptom in node.symptoms() {
        // A container can choose the text of these lines, so they stay out of messages.
        let is_foreign = matches!(
            symptom.kind,
            SymptomKind::OtherErrors | SymptomKind::ProcessCrashes
        );
        if !is_foreign || symptom.kind == first.kind || severity == Severity::Info {
            finding = finding.with_evidence(name, Family::Journal, &symptom.quote);
        }
    }
    finding
}

fn symptom_remedy(symptom: &Symptom) -> String {
    let advice = match (symptom.kind, symptom.daemon) {
        (SymptomKind::DaemonDead, Some(daemon)) => {
            let unit = daemon.unit();
            return format!("read `journalctl -b -u {unit}`, then run `systemctl start {unit}`.");
        }
        (SymptomKind::DaemonCrash | SymptomKind::ProcessCrashes, _) => {
            return "check the packages with `dpkg --verify`, and test the memory.".to_owned();
        }
        (SymptomKind::StorageFailure | SymptomKind::StorageErrors, _) => {
            "Check the disk with `smartctl -a`, and its cable. Move the guests and check their backups."
        }
        (SymptomKind::MachineCheck | SymptomKind::CorrectedErrors, _) => {
            "Move the guests away, and check memory, CPU and cooling."
        }
        (SymptomKind::KernelFault, _) => "Move the guests away, and reboot the node.",
        (SymptomKind::OutOfMemory, _) => "Check which guest was killed, and free some memory.",
        (SymptomKind::HungTasks, _) => "Look for a disk or a file server that does not answer.",
        _ => "The lines name the driver or the device.",
    };
    format!("read `journalctl -k -p warning`. {advice}")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name};
    use expect_test::expect;
    use health::element::Element;
    use health::state::State;

    pub(crate) fn disk_errors(fixture: &mut ClusterFixture, node: &str, times: u32) {
        for _ in 0..times {
            fixture.log(node, "kernel", "I/O error, dev sda, sector 2048");
        }
    }

    fn state(fixture: &ClusterFixture) -> State {
        let node = Element::Node(name("pve-02"));
        fixture.scene().health().state(&node)
    }

    #[test]
    fn alert_quotes_no_unknown_error() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.log("pve-02", "kernel", "tmpfs: Unknown parameter 'call me'");
        disk_errors(&mut fixture, "pve-02", 3);

        let found = format!("{:?}", crate::rule::findings_of(RULE, &fixture.scene()));
        assert!(found.contains("I/O error") && !found.contains("call me"));
    }

    #[test]
    fn repeated_disk_errors_degrade_the_node_for_hours() {
        let mut fixture = ClusterFixture::with_nodes(3);
        disk_errors(&mut fixture, "pve-02", 2);
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(state(&fixture), State::Working);

        disk_errors(&mut fixture, "pve-02", 1);
        fixture.advance_s(5 * 3_600);
        expect![
            "warning pve-02: pve-02 has disk errors: I/O error, dev sda, sector 2048 (3 times)"
        ]
        .assert_eq(&fixture.sentences(RULE));
        assert_eq!(state(&fixture), State::Degraded);

        assert!(fixture.advance_s(3_601).found(RULE).is_empty());
        assert_eq!(state(&fixture), State::Working);
    }

    #[test]
    fn dead_daemon_counts_until_it_starts() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.log(
            "pve-02",
            "systemd",
            "pvestatd.service: Failed with result 'signal'.",
        );
        fixture.advance_s(86_400);
        expect!["warning pve-02: pvestatd is dead on pve-02: pvestatd.service: Failed with result 'signal'."].assert_eq(&fixture.sentences(RULE));

        fixture.log(
            "pve-02",
            "systemd",
            "Started pvestatd.service - PVE Status Daemon.",
        );
        assert!(fixture.found(RULE).is_empty());
    }
}
