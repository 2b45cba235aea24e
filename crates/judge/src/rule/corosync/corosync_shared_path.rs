//! Finds corosync links that share ports with storage, backup or migration traffic. Corosync needs
//! little bandwidth, but low latency.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::corosync_conf::CorosyncConf;
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use facts::storage::StorageKind;
use facts::text::counted;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::{GraphNode, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-shared-path",
    page: include_str!("../../../../../docs/rules/corosync-shared-path.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync has dedicated ports",
});

/// For each link, the traffic that shares it (`storage nas1`, `migrations`) and on which nodes.
type Sharing = BTreeMap<LinkNumber, BTreeMap<String, BTreeSet<NodeName>>>;

/// Returns one finding if corosync shares ports with heavy traffic, unless its preferred link has
/// dedicated ports.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);

    let mut sharing = Sharing::new();
    let mut links = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    for node in scene.nodes() {
        let Some(traced) = graph.nodes.get(node.name()) else {
            continue;
        };
        for (link, kinds) in shared_links(&node, traced, &mut links) {
            nodes.insert(node.name().clone());
            let by_traffic = sharing.entry(link).or_default();
            for traffic in kinds {
                by_traffic
                    .entry(traffic)
                    .or_default()
                    .insert(node.name().clone());
            }
        }
    }
    if sharing.is_empty() {
        return Vec::new();
    }

    // A shared link is fine as a fallback.
    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();
    let preferred = nodelist(&reporting).and_then(|(_, conf)| preferred_link(conf));
    if preferred.is_some_and(|link| links.contains(&link) && !sharing.contains_key(&link)) {
        return Vec::new();
    }

    let is_free = links.iter().any(|link| !sharing.contains_key(link));
    vec![shared_ports_finding(&sharing, &nodes, is_free)]
}

/// Returns the node's corosync links that share ports with other traffic, and the kinds of that
/// traffic. Also adds all of the node's link numbers to `links`.
fn shared_links(
    node: &FreshNode<'_>,
    traced: &GraphNode,
    links: &mut BTreeSet<LinkNumber>,
) -> BTreeMap<LinkNumber, BTreeSet<String>> {
    let mut shared: BTreeMap<LinkNumber, BTreeSet<String>> = BTreeMap::new();
    for need in &traced.needs {
        let Purpose::Corosync(link) = need.purpose else {
            continue;
        };
        links.insert(link);

        for other in &traced.needs {
            if is_heavy_traffic(&other.purpose) && share_a_port(need, other) {
                shared
                    .entry(link)
                    .or_default()
                    .insert(traffic_name(node, &other.purpose));
            }
        }
    }
    shared
}

fn share_a_port(need: &Need, other: &Need) -> bool {
    need.stacks()
        .any(|own| other.stacks().any(|stack| own.shares_a_port_with(stack)))
}

/// Whether this traffic can saturate a port.
fn is_heavy_traffic(purpose: &Purpose) -> bool {
    matches!(
        purpose,
        Purpose::Storage(_) | Purpose::CephPublic | Purpose::CephCluster | Purpose::Migration
    )
}

fn is_backup_server(node: &FreshNode<'_>, id: &str) -> bool {
    node.storage()
        .into_iter()
        .flat_map(|storages| storages.configured.iter().flatten())
        .any(|storage| storage.id == id && storage.kind == StorageKind::BackupServer)
}

fn traffic_name(node: &FreshNode<'_>, purpose: &Purpose) -> String {
    match purpose {
        Purpose::Storage(id) if is_backup_server(node, id) => format!("backups to {id}"),
        Purpose::Migration => "migrations".to_owned(),
        Purpose::CephPublic | Purpose::CephCluster => "Ceph".to_owned(),
        other => other.to_string(),
    }
}

/// Lists the traffic that shares each corosync link. `is_free` is whether a link has dedicated
/// ports.
fn shared_ports_finding(sharing: &Sharing, nodes: &BTreeSet<NodeName>, is_free: bool) -> Finding {
    let mut clauses = Vec::new();
    for (link, by_traffic) in sharing {
        let uses: Vec<String> = by_traffic
            .iter()
            .map(|(traffic, nodes)| format!("{traffic} on {}", counted(nodes.len(), "node")))
            .collect();
        clauses.push(format!(
            "corosync link {link} shares its ports with {}",
            uses.join(", ")
        ));
    }

    let (severity, end) = if is_free {
        (Severity::Info, "another link does not")
    } else {
        (Severity::Warning, "no corosync link has dedicated ports")
    };
    clauses.push(end.to_owned());
    let sentence = Text::new(
        "corosync shares ports with other traffic",
        clauses.join("; "),
    );

    let mut found = Finding::new(severity, Element::Cluster, sentence).remedy(
        "Give corosync a network of its own, or at least one of its links. Until then limit what can fill the ports \
         (`bwlimit` in datacenter.cfg, a migration network of its own).",
    );
    for node in nodes {
        found = found.with_evidence(node, Family::Links, "the same ports under both addresses");
    }
    found.undo("Put the former addresses or limits back.")
}

/// Returns the link that carries corosync's traffic while all links work: the one with the highest
/// priority, and among those the lowest number. `None` in a mode that uses all links at once.
pub(crate) fn preferred_link(conf: &CorosyncConf) -> Option<LinkNumber> {
    if conf.totem.link_mode.as_deref().unwrap_or("passive") != "passive" {
        return None;
    }

    let links = conf.nodes.first()?.addresses.keys().copied();
    links.min_by_key(|link| std::cmp::Reverse(link_priority(conf, *link)))
}

fn link_priority(conf: &CorosyncConf, link: LinkNumber) -> u32 {
    const DEFAULT: u32 = 1;

    let sections = conf.totem.interfaces.iter().rev();
    let mut own = sections.filter(|section| section.link.unwrap_or(0) == link);
    own.find_map(|section| section.priority).unwrap_or(DEFAULT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::storage::{Storage, StorageConfig};

    fn give_storage(fixture: &mut ClusterFixture, server: &str) {
        let storage = StorageConfig {
            base: None,
            content_dirs: Vec::new(),
            content: Vec::new(),
            pool: None,
            id: "nas1".to_owned(),
            kind: StorageKind::Nfs,
            nodes: None,
            disabled: false,
            shared: None,
            server: Some(server.to_owned()),
            path: None,
        };
        fixture.edit_all(|_, report| {
            report.storage = known(Storage {
                configured: Some(vec![storage.clone()]),
                ..Storage::default()
            });
        });
    }

    #[test]
    fn storage_traffic_on_one_link_has_info_severity() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        give_storage(&mut fixture, "10.0.0.200");
        expect!["info the cluster: corosync shares ports with other traffic: corosync link 0 shares its ports with storage nas1 on 8 nodes; another link does not"].assert_eq(&fixture.sentences(RULE));
        give_storage(&mut fixture, "192.0.2.1");
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn no_dedicated_link_is_a_warning() {
        let mut fixture = ClusterFixture::with_nodes(3);
        give_storage(&mut fixture, "10.0.0.200");
        fixture.edit_all(|_, report| {
            let corosync = value(&mut report.corosync);
            corosync.links.as_mut().unwrap().truncate(1);
        });
        expect!["warning the cluster: corosync shares ports with other traffic: corosync link 0 shares its ports with storage nas1 on 3 nodes; no corosync link has dedicated ports"].assert_eq(&fixture.sentences(RULE));
    }
}
