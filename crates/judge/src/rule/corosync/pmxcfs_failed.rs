//! Finds a pmxcfs that has given up, usually after a database error. It still answers reads and its
//! node still votes, so only the journal shows this.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::Meaning;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "pmxcfs-failed",
    page: include_str!("../../../../../docs/rules/pmxcfs-failed.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        // A shutdown needs pmxcfs to stop or move the guests.
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::Block(When::Always),
    },
    acceptable: false,
    recovery: "pmxcfs was restarted",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let journal = node.journal();
    let Some(line) = journal.and_then(|journal| journal.failure(&Meaning::PmxcfsFailed)) else {
        return Vec::new();
    };

    let name = node.name();
    let text = Text::new(
        format!("pmxcfs on {name} has failed, and accepts no changes"),
        &line.message,
    );
    let found = Finding::new(Severity::Critical, Element::Node(name.clone()), text)
        .ends_with(Element::Pmxcfs(name.clone()))
        .with_evidence(name, Family::Journal, &line.message)
        .remedy_in_steps([
            format!("On {name}, check the disk: `df /var/lib/pve-cluster` and `journalctl -k -p err`. Free space if it is full."),
            "Run `systemctl restart pve-cluster`. Guests and corosync keep running.".to_owned(),
        ]);
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;

    #[test]
    fn reports_the_first_error_until_pmxcfs_restarts() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for line in [
            "[database] crit: commit transaction failed: disk I/O error",
            "[dcdb] crit: serious internal error - stop cluster connection",
            "[status] notice: all data is up to date",
        ] {
            fixture.log("pve-02", "pmxcfs", line);
        }
        expect!["critical pve-02: pmxcfs on pve-02 has failed, and accepts no changes: [database] crit: commit transaction failed: disk I/O error"].assert_eq(&fixture.sentences(RULE));
        fixture.log("pve-02", "pmxcfs", "[main] notice: teardown filesystem");
        assert!(fixture.found(RULE).is_empty());
    }
}
