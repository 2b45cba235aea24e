//! Finds nodes whose corosync.conf differs from the others. At its next restart, corosync on such a
//! node splits off or exits.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::rejoin;
use crate::rule_spec::*;
use crate::text::Text;
use facts::corosync_conf::CorosyncConf;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-config-drift",
    page: include_str!("../../../../../docs/rules/corosync-config-drift.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // Warn before a restart: corosync then reads the file, while its peers keep their running
    // configuration.
    gate: GateEffect::Counts {
        kind: ReasonKind::ConfigDiffers,
        on_target: GatePolicy::Warn(When::NodeRestarts),
        elsewhere: GatePolicy::Warn(When::NodeRestarts),
    },
    acceptable: false,
    recovery: "corosync.conf is the same as on the others again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let inputs = [Family::Corosync, Family::CorosyncConf];
    let cache = &scene.cluster.cache;
    let mut found = cache.search(RULE.name, &nodes, &inputs, (), || {
        find_drifted_nodes(&nodes)
    });
    if found.is_empty() {
        return found;
    }

    // A bad file is the reason why corosync did not reload it, and has its own finding.
    for outlook in rejoin::rejoin_risks(scene) {
        if outlook.is_certain {
            let subject = Element::Node(outlook.node.clone());
            found.retain(|finding| finding.subject != subject);
        }
    }
    found
}

fn find_drifted_nodes(nodes: &[FreshNode<'_>]) -> Vec<Finding> {
    let majority = if witness::are_unanimous(nodes, Family::CorosyncConf) {
        None
    } else {
        majority_conf(nodes)
    };
    Vec::from_iter(
        nodes
            .iter()
            .filter_map(|node| drift_finding(node, majority)),
    )
}

/// Returns the corosync.conf that more than half of the nodes, and at least three, have.
fn majority_conf<'a>(nodes: &'a [FreshNode<'_>]) -> Option<&'a CorosyncConf> {
    let copies: Vec<&CorosyncConf> = nodes
        .iter()
        .filter_map(|node| node.corosync_conf()?.local.as_ref())
        .collect();

    let mut alike: Vec<(&CorosyncConf, usize)> = Vec::new();
    for copy in &copies {
        match alike.iter_mut().find(|(known, _)| known == copy) {
            Some((_, count)) => *count += 1,
            None => alike.push((copy, 1)),
        }
    }

    let (commonest, count) = alike.into_iter().max_by_key(|(_, count)| *count)?;
    (count >= 3 && count * 2 > copies.len()).then_some(commonest)
}

/// Compares the node's corosync.conf with the cluster's copy, the majority's and the running
/// version.
fn drift_finding(node: &FreshNode<'_>, majority: Option<&CorosyncConf>) -> Option<Finding> {
    let name = node.name();
    let files = node.corosync_conf()?;
    let local = files.local.as_ref()?;

    let mut reasons = Vec::new();
    if let Some(cluster) = files.cluster.as_ref().filter(|cluster| *cluster != local) {
        reasons.push(format!(
            "the local copy differs from the cluster's ({})",
            describe_differences(local, cluster)
        ));
    }
    if let Some(majority) = majority.filter(|majority| *majority != local) {
        reasons.push(format!(
            "the local copy differs from most nodes' ({})",
            describe_differences(local, majority)
        ));
    }
    if let Some(runs) = node.corosync().and_then(|corosync| corosync.config_version)
        && let Some(file) = local.totem.config_version
        && runs != file
    {
        reasons.push(format!(
            "corosync runs with version {runs}, and the file has {file}"
        ));
    }
    if reasons.is_empty() {
        return None;
    }

    let text = Text::new(
        format!("corosync.conf of {name} has drifted"),
        reasons.join("; "),
    );
    let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        // A changed file reaches the nodes one after another, and corosync reloads it only then.
        .delay(Delay::LASTING)
        .with_evidence(name, Family::CorosyncConf, describe_version(local))
        .remedy(format!(
            "On {name}, run `diff /etc/pve/corosync.conf /etc/corosync/corosync.conf`; `journalctl -u corosync` says why a \
             reload failed. Write the right content to a copy, with a config_version above both. Test it with \
             `corosync -t -c COPY`, and copy it to /etc/pve/corosync.conf. Do not restart corosync."
        ))
        .undo("Keep a copy of both files before (`cp -a FILE FILE.before`), and put it back.");
    Some(found)
}

fn describe_version(conf: &CorosyncConf) -> String {
    conf.totem.config_version.map_or_else(
        || "no version".to_owned(),
        |version| format!("version {version}"),
    )
}

fn describe_differences(own: &CorosyncConf, other: &CorosyncConf) -> String {
    if own.totem.config_version != other.totem.config_version {
        return format!(
            "{} instead of {}",
            describe_version(own),
            describe_version(other)
        );
    }

    let sections = [
        ("nodelist", own.nodes != other.nodes),
        ("other sections", own.other != other.other),
        ("quorum", own.quorum != other.quorum),
        ("totem", own.totem != other.totem),
    ];
    let differing = sections
        .into_iter()
        .filter(|(_, differs)| *differs)
        .map(|(section, _)| section);
    format!("same version, different content: {}", listed(differing))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_differing_copy_with_its_differences() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-06", |report| {
            let local = value(&mut report.corosync_conf).local.as_mut().unwrap();
            local.nodes[2].addresses.insert(0, "10.0.0.99".to_owned());
        });
        expect!["warning pve-06: corosync.conf of pve-06 has drifted: the local copy differs from the cluster's (same version, different content: nodelist); the local copy differs from most nodes' (same version, different content: nodelist)"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_outdated_running_version() {
        let mut fixture = ClusterFixture::with_nodes(2);
        fixture.edit("pve-02", |report| {
            value(&mut report.corosync).config_version = Some(7)
        });
        expect!["warning pve-02: corosync.conf of pve-02 has drifted: corosync runs with version 7, and the file has 8"].assert_eq(&fixture.sentences(RULE));
    }
}
