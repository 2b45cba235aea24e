//! Finds nodes with different major versions of Proxmox VE: an upgrade is in progress or
//! unfinished.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::packages::Packages;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-versions-differ",
    page: include_str!("../../../../../docs/rules/node-versions-differ.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::Fault),
    acceptable: false,
    recovery: "the versions match again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();

    let mut majors: BTreeMap<u32, Vec<&NodeName>> = BTreeMap::new();
    for node in &nodes {
        if let Some(major) = node.packages().and_then(Packages::major_version) {
            majors.entry(major).or_default().push(node.name());
        }
    }
    if majors.len() < 2 {
        return Vec::new();
    }

    let mut clauses = Vec::new();
    for (major, names) in majors {
        clauses.push(format!("{major} on {}", listed(names)));
    }
    let text = Text::new("major versions of Proxmox VE differ", clauses.join("; "));

    let mut found = Finding::new(Severity::Info, Element::Cluster, text)
        .remedy("Finish the upgrade, one node after the other. Guests move from the older to the newer version only.");
    for node in &nodes {
        if let Some(packages) = node.packages()
            && let Some(version) = &packages.manager_version
        {
            let words = format!("pve-manager {version}");
            found = found.with_evidence(node.name(), Family::Packages, words);
        }
    }
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::packages::Packages;

    #[test]
    fn reports_major_but_not_minor_differences() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let runs = |fixture: &mut ClusterFixture, node: &str, version: &str| {
            let manager_version = Some(version.to_owned());
            fixture.edit(node, |report| {
                report.packages = known(Packages {
                    manager_version,
                    ..Packages::default()
                })
            });
        };
        runs(&mut fixture, "pve-01", "9.1.4");
        runs(&mut fixture, "pve-02", "9.0.1");
        assert!(fixture.found(RULE).is_empty());
        runs(&mut fixture, "pve-03", "8.4.1");
        expect!["info the cluster: major versions of Proxmox VE differ: 8 on pve-03; 9 on pve-01, pve-02"].assert_eq(&fixture.sentences(RULE));
    }
}
