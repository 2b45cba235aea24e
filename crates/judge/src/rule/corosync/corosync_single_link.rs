//! Finds clusters with only one corosync network. Its failure breaks up the cluster.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-single-link",
    page: include_str!("../../../../../docs/rules/corosync-single-link.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync has a second link",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some((node, conf)) = nodelist(&nodes) else {
        return Vec::new();
    };
    let max_links = conf.nodes.iter().map(|entry| entry.addresses.len()).max();
    if conf.nodes.len() < 2 || max_links != Some(1) {
        return Vec::new();
    }

    let text = Text::new(
        "corosync has one link only",
        format!(
            "if its network fails, all {} nodes lose each other",
            conf.nodes.len()
        ),
    );
    let found = Finding::new(Severity::Warning, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        .with_evidence(node, Family::CorosyncConf, "only ring0_addr in the nodelist")
        .remedy(
            "Add `ring1_addr` on another network (another switch, no bond of the first) to every node in \
             a copy of /etc/pve/corosync.conf, and raise config_version. Test it with `corosync -t -c COPY`, and copy it \
             back; `corosync-cfgtool -s` shows both links then.",
        )
        .undo("Take the ring1_addr lines out again and raise config_version.");
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_nodelist_with_one_address_per_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| {
            for node in &mut value(&mut report.corosync_conf)
                .local
                .as_mut()
                .unwrap()
                .nodes
            {
                node.addresses.remove(&1);
            }
        });
        expect!["warning the cluster: corosync has one link only: if its network fails, all 3 nodes lose each other"].assert_eq(&fixture.sentences(RULE));
    }
}
