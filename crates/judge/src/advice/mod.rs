//! Compares a cluster with the recommendations in the manual of Proxmox VE.
//!
//! Advice is no finding, so it cannot reach an incident, an alert or a verdict. Where a rule already
//! reports the weakness, its row only adds the source, and the evidence for a pass.

mod checks;
#[cfg(test)]
mod tests;

use facts::report::Family;
use health::cluster::{FreshNode, witness};
use health::world::membership::names;

use crate::finding::Finding;
use crate::rule::RuleId;
use crate::rule::corosync::{
    corosync_even_votes, corosync_links_together, corosync_margin, corosync_over_bond,
    corosync_shared_path, corosync_single_link, corosync_slow_reforming,
};
use crate::rule::node::node_versions_differ;
use crate::scene::Scene;
use crate::text::Text;
use checks::Setup;
use health::world::input::Gap;

/// The address of the manual. Each node serves the same pages under `/pve-docs/`.
pub const MANUAL: &str = "https://pve.proxmox.com/pve-docs/";

struct Recommendation {
    /// The statement that is true of a cluster which follows it.
    title: &'static str,
    /// The page and the anchor in the manual.
    section: &'static str,
    /// The rule that reports a deviation. While it has a finding, `check` does not run.
    rule: Option<RuleId>,
    /// The readings that every node must have given completely for a pass.
    inputs: &'static [Family],
    /// Returns `None` if the facts do not tell.
    check: fn(&Setup<'_>) -> Option<Outcome>,
}

enum Outcome {
    Passed,
    /// The deviation, and its remedy.
    Failed(Text, &'static str),
    /// The recommendation does not apply, or another one names the same weakness.
    Skipped,
}

const CONF: &[Family] = &[Family::CorosyncConf];
const CEPH: &[Family] = &[Family::Ceph];
const PATHS: &[Family] = &[
    Family::CorosyncConf,
    Family::Links,
    Family::Bonds,
    Family::Ovs,
    Family::Routes,
    Family::Members,
    Family::Guests,
    Family::Storage,
    Family::Ha,
];

const REQUIREMENTS: &str = "chapter-pvecm.html#pvecm_cluster_requirements";
const REDUNDANCY: &str = "chapter-pvecm.html#pvecm_redundancy";
const BONDS: &str = "chapter-pvecm.html#pvecm_corosync_over_bonds";

const RECOMMENDATIONS: &[Recommendation] = &[
    Recommendation {
        title: "the cluster has at least three votes",
        section: REQUIREMENTS,
        rule: Some(corosync_margin::RULE),
        inputs: CONF,
        check: checks::has_three_votes,
    },
    Recommendation {
        title: "there is a QDevice only if the number of nodes is even",
        section: "chapter-pvecm.html#_corosync_external_vote_support",
        rule: None,
        inputs: CONF,
        check: checks::qdevice_only_with_even_nodes,
    },
    Recommendation {
        title: "a QDevice decides an even split",
        section: "chapter-pvecm.html#_corosync_external_vote_support",
        rule: Some(corosync_even_votes::RULE),
        inputs: CONF,
        check: checks::qdevice_breaks_ties,
    },
    Recommendation {
        title: "corosync uses the knet transport",
        section: "chapter-pvecm.html#pvecm_cluster_network_requirements",
        rule: None,
        inputs: CONF,
        check: checks::uses_knet_transport,
    },
    Recommendation {
        title: "corosync.conf names the nodes by address",
        section: "chapter-pvecm.html#pvecm_corosync_addresses",
        rule: None,
        inputs: CONF,
        check: checks::ring_addresses_are_ips,
    },
    Recommendation {
        title: "corosync has a second link",
        section: REDUNDANCY,
        rule: Some(corosync_single_link::RULE),
        inputs: CONF,
        check: checks::has_second_link,
    },
    Recommendation {
        title: "corosync's links use different ports",
        section: REQUIREMENTS,
        rule: Some(corosync_links_together::RULE),
        inputs: PATHS,
        check: checks::links_use_separate_ports,
    },
    Recommendation {
        title: "corosync has a link without guest or storage traffic",
        section: REQUIREMENTS,
        rule: Some(corosync_shared_path::RULE),
        inputs: PATHS,
        check: checks::has_dedicated_link,
    },
    Recommendation {
        title: "corosync prefers a link without guest or storage traffic",
        section: REDUNDANCY,
        rule: None,
        inputs: PATHS,
        check: checks::prefers_dedicated_link,
    },
    Recommendation {
        title: "migrations avoid the link that corosync prefers",
        section: "chapter-pvecm.html#pvecm_migration_network",
        rule: Some(corosync_shared_path::RULE),
        inputs: PATHS,
        check: checks::migration_avoids_preferred_link,
    },
    Recommendation {
        title: "corosync uses no bond in a balance mode or with slow LACP",
        section: BONDS,
        rule: Some(corosync_over_bond::RULE),
        inputs: PATHS,
        check: checks::switches_use_fast_lacp,
    },
    Recommendation {
        title: "corosync does not depend on active-backup bonds alone",
        section: BONDS,
        rule: None,
        inputs: PATHS,
        check: checks::has_link_without_active_backup,
    },
    Recommendation {
        title: "corosync regroups fast enough after a crash",
        section: "chapter-pvecm.html#_changing_the_token_coefficient",
        rule: Some(corosync_slow_reforming::RULE),
        inputs: &[Family::Cmap],
        check: checks::totem_timeouts_are_known,
    },
    Recommendation {
        title: "each node has a static address",
        section: "chapter-pvecm.html#_preparing_nodes",
        rule: None,
        inputs: &[Family::Members, Family::Interfaces],
        check: checks::node_addresses_are_static,
    },
    Recommendation {
        title: "each node can log in to the others with ssh",
        section: REQUIREMENTS,
        rule: None,
        inputs: &[Family::Logins],
        check: checks::ssh_logins_work,
    },
    Recommendation {
        title: "all nodes have the same version of Proxmox VE",
        section: REQUIREMENTS,
        rule: Some(node_versions_differ::RULE),
        inputs: &[Family::Packages],
        check: checks::pve_versions_match,
    },
    Recommendation {
        title: "Ceph has at least three monitors",
        section: "chapter-pveceph.html#pve_ceph_monitors",
        rule: None,
        inputs: CEPH,
        check: checks::has_three_ceph_monitors,
    },
    Recommendation {
        title: "Ceph's networks have ports of at least 10 Gbit/s",
        section: "chapter-pveceph.html#pve_ceph_recommendation_network",
        rule: None,
        inputs: &[Family::Ceph, Family::Links],
        check: checks::ceph_network_is_fast,
    },
    Recommendation {
        title: "Ceph's pools have a min_size above 1",
        section: "chapter-pveceph.html#pve_ceph_pools",
        rule: None,
        inputs: CEPH,
        check: checks::pool_min_size_is_safe,
    },
];

/// A recommendation that the cluster does not follow, and that no rule reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    pub text: Text,
    pub remedy: &'static str,
    /// The address of the manual's section.
    pub source: String,
}

/// The result of all recommendations. It is empty without a cluster of at least two nodes.
#[derive(Debug, Default)]
pub struct Review {
    pub advice: Vec<Advice>,
    /// The recommendations that the cluster is known to follow, each as a statement.
    pub passed: Vec<&'static str>,
    /// Those that could not be checked, as noun phrases.
    pub not_checked: Vec<String>,
}

impl Review {
    /// `found` are the current findings of the rules.
    pub fn new(scene: &Scene<'_>, found: &[Finding]) -> Self {
        let mut review = Self::default();
        let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
        let Some((_, conf)) = witness::nodelist(&nodes) else {
            return review;
        };
        if conf.nodes.len() < 2 {
            return review;
        }

        let graph = scene.cluster.graph(scene.now);
        let setup = Setup {
            nodes: &nodes,
            conf,
            graph: &graph,
        };
        let reporting = names(conf).filter(|(_, name)| scene.node(name).is_some());
        let has_all_nodes = reporting.count() == conf.nodes.len();

        for row in RECOMMENDATIONS {
            if found.iter().any(|finding| Some(finding.rule) == row.rule) {
                continue;
            }

            let is_read = nodes.iter().all(|node| row.has_inputs(node));
            match (row.check)(&setup) {
                Some(Outcome::Failed(text, remedy)) => review.advice.push(Advice {
                    text,
                    remedy,
                    source: row.manual_url(),
                }),
                _ if !has_all_nodes => {}
                Some(Outcome::Passed) if is_read => review.passed.push(row.title),
                Some(Outcome::Skipped) if is_read => {}
                _ => review.not_checked.push(format!("whether {}", row.title)),
            }
        }

        if !has_all_nodes {
            let rest = "some of Proxmox's recommendations (not all nodes were read)";
            review.not_checked.push(rest.to_owned());
        }
        review
    }
}

impl Recommendation {
    fn manual_url(&self) -> String {
        format!("{MANUAL}{}", self.section)
    }

    /// Whether the node has completely reported all facts that this recommendation needs.
    fn has_inputs(&self, node: &FreshNode<'_>) -> bool {
        let mut inputs = self.inputs.iter();
        inputs.all(|family| Gap::of(node, *family).is_none())
    }
}

/// Returns the address of the manual's section that a rule is based on.
pub fn source_of(rule: RuleId) -> Option<String> {
    let row = RECOMMENDATIONS.iter().find(|row| row.rule == Some(rule))?;
    Some(row.manual_url())
}
