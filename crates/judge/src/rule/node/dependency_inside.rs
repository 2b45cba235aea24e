//! Finds a qdevice or collector that runs on a node of the cluster it serves, and so fails with
//! that node.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::element::Element;
use health::topology::{ServicePlace, SharedService, place};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "dependency-inside",
    page: include_str!("../../../../../docs/rules/dependency-inside.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "the collector or qdevice moved off its node",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let has_device = scene.nodes().any(|node| {
        let conf = node.corosync_conf().and_then(|files| files.local.as_ref());
        conf.is_some_and(|conf| conf.quorum.device.is_some())
    });

    let mut found = Vec::new();
    if has_device && let Some(node) = hosting_node(scene, SharedService::Qdevice) {
        found.push(qdevice_inside_finding(&node));
    }
    if let Some(node) = hosting_node(scene, SharedService::Collector) {
        found.push(collector_inside_finding(&node));
    }
    found
}

/// Returns the node that runs the service. A node of another cluster counts as external.
fn hosting_node(scene: &Scene<'_>, service: SharedService) -> Option<NodeName> {
    match place(scene.cluster, scene.now, scene.site, service) {
        Some(ServicePlace::Node(node)) if scene.node(&node).is_some() => Some(node),
        _ => None,
    }
}

fn qdevice_inside_finding(node: &NodeName) -> Finding {
    let text = Text::new(
        format!("the qdevice runs inside the cluster, on {node}"),
        format!("if {node} fails, the qdevice's votes are lost too"),
    );

    Finding::new(Severity::Warning, Element::Qdevice, text)
        .with_evidence(node, Family::CorosyncConf, format!("the qdevice is on {node}"))
        .remedy("Move qnetd to a machine outside the cluster: `pvecm qdevice remove`, then `pvecm qdevice setup ADDRESS`.")
        .undo("`pvecm qdevice remove`, then `pvecm qdevice setup` with the former address.")
}

fn collector_inside_finding(node: &NodeName) -> Finding {
    let text = Text::new(
        format!("the collector runs on {node}, a node of this cluster"),
        format!("if {node} fails, monitoring stops"),
    );

    Finding::new(Severity::Info, Element::Service("collector".to_owned()), text)
        .with_evidence(node, Family::Links, format!("the collector is on {node}"))
        .remedy("Move the collector to a machine outside the cluster, by backup and restore. Or set `heartbeat_url` in collector.toml, so that a service outside notices when it stops.")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name, value};
    use expect_test::expect;
    use facts::corosync_conf::DeviceSection;
    use health::topology::{Dependency, ServicePlace, SharedService};

    fn fixture(host: &str) -> ClusterFixture {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| {
            let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
            conf.quorum.device = Some(DeviceSection {
                host: Some(host.to_owned()),
                ..DeviceSection::default()
            });
        });
        fixture
    }

    #[test]
    fn ignores_qdevice_at_external_or_unknown_location() {
        assert!(fixture("192.0.2.7").found(RULE).is_empty());
        assert!(ClusterFixture::healthy().found(RULE).is_empty());
    }

    #[test]
    fn reports_qdevice_and_collector_on_a_node() {
        let mut fixture = fixture("10.0.0.3");
        let on = ServicePlace::Node(name("pve-01"));
        fixture.site.dependencies = vec![Dependency {
            service: SharedService::Collector,
            on,
        }];
        expect![[r#"
            warning qdevice: the qdevice runs inside the cluster, on pve-03: if pve-03 fails, the qdevice's votes are lost too
            info collector: the collector runs on pve-01, a node of this cluster: if pve-01 fails, monitoring stops"#]].assert_eq(&fixture.sentences(RULE));
    }
}
