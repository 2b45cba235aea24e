//! Finds corosync links that share ports with storage, backup or migration traffic. Corosync needs
//! little bandwidth, but low latency.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::Scene;
use super::membership::counted;
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use crate::topology::{Stack, stacks_of_addresses, stacks_of_links};
use facts::link::{Address, Link};
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use facts::storage::{StorageConfig, StorageKind};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-shared-path",
    page: include_str!("../../../../docs/rules/corosync-shared-path.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync has dedicated ports",
});

/// For each link, the traffic that shares it (`storage nas1`, `migrations`) and on which nodes.
type Sharing = BTreeMap<LinkNumber, BTreeMap<String, BTreeSet<NodeName>>>;

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let (mut sharing, mut links, mut nodes) = (Sharing::new(), BTreeSet::new(), BTreeSet::new());
    for node in scene.nodes() {
        for (link, with) in of_node(&node, &mut links) {
            nodes.insert(node.name().clone());
            let who = sharing.entry(link).or_default();
            with.into_iter().for_each(|what| {
                who.entry(what).or_default().insert(node.name().clone());
            });
        }
    }
    if sharing.is_empty() {
        return Vec::new();
    }
    let is_free = links.iter().any(|link| !sharing.contains_key(link));
    vec![finding(&sharing, &nodes, is_free)]
}

/// Returns the node's corosync links that share ports with other traffic, and the kinds of that
/// traffic. Also adds all of the node's link numbers to `links`.
fn of_node(
    node: &FreshNode<'_>,
    links: &mut BTreeSet<LinkNumber>,
) -> BTreeMap<LinkNumber, BTreeSet<String>> {
    let mut shared: BTreeMap<LinkNumber, BTreeSet<String>> = BTreeMap::new();
    let numbers = node.corosync().and_then(|corosync| corosync.links.as_ref());
    let Some((numbers, stacks)) = numbers.zip(stacks_of_links(node)) else {
        return shared;
    };
    links.extend(numbers.iter().map(|link| link.link));
    let loads = loads(node);
    if loads.is_empty() {
        return shared;
    }
    let all = stacks_of_addresses(node);
    for (what, way) in &loads {
        let Some(loaded) = way.iter().find_map(|address| {
            all.iter()
                .find(|stack| stack.address == address.to_string())
        }) else {
            continue;
        };
        let touches = |stack: &&(LinkNumber, &Stack)| {
            let has = |port: &IfaceName| loaded.ports.contains(port);
            stack.1.ports.iter().any(has)
        };
        let of_links = numbers.iter().map(|link| link.link).zip(&stacks);
        let pairs: Vec<(LinkNumber, &Stack)> = of_links.collect();
        for (link, _) in pairs.iter().filter(touches) {
            shared.entry(*link).or_default().insert(what.clone());
        }
    }
    shared
}

/// Returns the traffic that can saturate a port, with the node's addresses in its network. Servers
/// behind a router are not covered.
fn loads(node: &FreshNode<'_>) -> Vec<(String, Vec<IpAddr>)> {
    let configured = node
        .storage()
        .and_then(|storage| storage.configured.as_ref());
    let mine = configured
        .into_iter()
        .flatten()
        .filter(|one| one.is_for(node.name()));
    let storages = mine.filter_map(|storage| {
        let server: IpAddr = storage.server.as_ref()?.parse().ok()?;
        Some((
            called(storage),
            own_addresses(node, |own| contains(own, server)),
        ))
    });
    let datacenter = node.ha().and_then(|ha| ha.config.datacenter.as_ref());
    let network = datacenter.and_then(|datacenter| datacenter.migration_network.as_deref());
    let migrations = network.and_then(cidr).map(|(network, prefix)| {
        let inside = |own: &Address| shares_network(own.address, network, prefix);
        ("migrations".to_owned(), own_addresses(node, inside))
    });
    storages
        .chain(migrations)
        .filter(|(_, own)| !own.is_empty())
        .collect()
}

fn called(storage: &StorageConfig) -> String {
    let what = if storage.kind == StorageKind::BackupServer {
        "backups to"
    } else {
        "storage"
    };
    format!("{what} {}", storage.id)
}

fn own_addresses(node: &FreshNode<'_>, is_in: impl Fn(&Address) -> bool) -> Vec<IpAddr> {
    let links = node.links().map_or(&[][..], Vec::as_slice);
    let addresses = links
        .iter()
        .flat_map(|link: &Link| link.addresses.iter().flatten());
    addresses
        .filter(|own| is_in(own))
        .map(|own| own.address)
        .collect()
}

fn contains(own: &Address, other: IpAddr) -> bool {
    own.prefix_len
        .is_some_and(|prefix| shares_network(own.address, other, prefix))
}

fn cidr(text: &str) -> Option<(IpAddr, u8)> {
    let (address, prefix) = text.split_once('/')?;
    Some((address.parse().ok()?, prefix.parse().ok()?))
}

/// Returns whether both addresses are in one network. A prefix length of zero never matches.
fn shares_network(one: IpAddr, other: IpAddr, prefix: u8) -> bool {
    prefix > 0 && IpNet::new(one, prefix).is_ok_and(|network| network.contains(&other))
}

fn finding(sharing: &Sharing, nodes: &BTreeSet<NodeName>, is_free: bool) -> Finding {
    let of_link = |(link, with): (&LinkNumber, &BTreeMap<String, BTreeSet<NodeName>>)| {
        let with: Vec<String> = with
            .iter()
            .map(|(what, nodes)| format!("{what} on {}", counted(nodes.len() as u64, "node")))
            .collect();
        format!(
            "corosync link {link} shares its ports with {}",
            with.join(", ")
        )
    };
    let mut clauses: Vec<String> = sharing.iter().map(of_link).collect();
    let (severity, end) = if is_free {
        (Severity::Info, "another link has dedicated ports")
    } else {
        (Severity::Warning, "no corosync link has dedicated ports")
    };
    clauses.push(end.to_owned());
    let sentence = Text::new(
        "corosync shares ports with other traffic",
        clauses.join("; "),
    );
    let found = Finding::new(severity, Thing::Cluster, sentence).remedy(
        "Give corosync a network of its own, or at least one of its links. Until then limit what can fill the ports \
         (`bwlimit` in datacenter.cfg, a migration network of its own).",
    );
    let seen = |found: Finding, node: &NodeName| {
        found.seen_in(node, Family::Links, "the same ports under both addresses")
    };
    nodes
        .iter()
        .fold(found, seen)
        .undo("Put the former addresses or limits back.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::storage::Storage;

    fn give_storage(fixture: &mut ClusterFixture, server: &str) {
        let storage = StorageConfig {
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
        expect!["info the cluster: corosync shares ports with other traffic: corosync link 0 shares its ports with storage nas1 on 8 nodes; another link has dedicated ports"].assert_eq(&fixture.sentences(RULE));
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

    #[test]
    fn networks_are_compared_by_their_prefix() {
        let is = |one: &str, other: &str, prefix| {
            shares_network(one.parse().unwrap(), other.parse().unwrap(), prefix)
        };
        assert!(is("10.0.0.1", "10.0.0.200", 24));
        assert!(!is("10.0.1.1", "10.0.0.200", 24));
        assert!(is("fd00::1", "fd00::2:1", 64));
        assert!(!is("10.0.0.1", "fd00::1", 8));
        assert!(!is("10.0.0.1", "10.0.0.1", 0));
    }
}
