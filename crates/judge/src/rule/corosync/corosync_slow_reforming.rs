//! Finds clusters that regroup slowly after a crash, from the running token and consensus timeouts.
//!
//! Nothing can be written to `/etc/pve` during that time, and two crashes in a row can outlast the
//! watchdogs.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-slow-reforming",
    page: include_str!("../../../../../docs/rules/corosync-slow-reforming.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync's timeouts are short enough",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let times = nodes.iter().filter_map(|node| {
        let cmap = node.cmap()?;
        let token = cmap.count("runtime.config.totem.token")?;
        let consensus = cmap.count("runtime.config.totem.consensus")?;
        Some((token.saturating_add(consensus), token, consensus, node))
    });
    let Some((sum, token, consensus, node)) = times.max_by_key(|(sum, ..)| *sum) else {
        return Vec::new();
    };

    let limit = scene.thresholds_for(node.name()).reforming_warning_ms();
    if sum <= u64::from(limit) {
        return Vec::new();
    }

    let text = Text::new(
        format!(
            "the cluster needs {}.{} s to regroup after a crash",
            sum / 1_000,
            sum % 1_000 / 100
        ),
        format!(
            "two crashes in a row can outlast the 60 s watchdog, and HA nodes then reset \
             despite quorum (token {token} ms, consensus {consensus} ms)"
        ),
    );
    let found = Finding::new(Severity::Warning, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        .with_evidence(node.name(), Family::Cmap, format!("runtime.config.totem.token = {token}, consensus = {consensus}"))
        .remedy(
            "Set `token_coefficient: 125` in the totem section of /etc/pve/corosync.conf, as new clusters have it, and \
             raise config_version; corosync applies it without a restart.",
        )
        .undo("Remove the line and raise config_version.");
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};

    fn runs_with(fixture: &mut ClusterFixture, token: u32, consensus: u32) {
        let keys = [("token", token), ("consensus", consensus)]
            .map(|(key, ms)| (format!("runtime.config.totem.{key}"), CmapValue::U32(ms)));
        fixture.edit("pve-01", |report| {
            report.cmap = known(Cmap::from_iter(keys))
        });
    }

    #[test]
    fn reports_large_cluster_with_the_old_token_coefficient() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        runs_with(&mut fixture, 6_900, 8_280);
        assert!(fixture.found(RULE).is_empty());
        runs_with(&mut fixture, 22_500, 27_000);
        expect!["warning the cluster: the cluster needs 49.5 s to regroup after a crash: two crashes in a row can outlast the 60 s watchdog, and HA nodes then reset despite quorum (token 22500 ms, consensus 27000 ms)"].assert_eq(&fixture.sentences(RULE));
    }
}
