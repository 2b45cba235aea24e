//! Generates corosync's configuration for test nodes, and parses the output of its tools.

use std::fmt::Write as _;

use crate::plan::Plan;

/// The result of `corosync-quorumtool -s` on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// How many nodes this node sees, itself included.
    pub nodes: usize,
    /// The members' ids, sorted.
    pub members: Vec<u32>,
    /// The ring id, which is the same on all nodes of one membership.
    pub ring: String,
    pub quorate: bool,
}

impl Membership {
    /// Returns `None` if corosync did not answer.
    pub fn parse(text: &str) -> Option<Self> {
        let value = |key: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(key)?.trim_start().strip_prefix(':'))
                .map(str::trim)
        };
        let table = text
            .lines()
            .skip_while(|line| !line.trim_start().starts_with("Nodeid"));
        let ids = table.filter_map(|row| row.split_whitespace().next()?.parse().ok());
        // The qdevice is listed with id 0.
        let mut members: Vec<u32> = ids.filter(|id| *id != 0).collect();
        members.sort_unstable();
        Some(Self {
            members,
            nodes: value("Nodes")?.parse().ok()?,
            ring: value("Ring ID")?.to_owned(),
            quorate: value("Quorate")? == "Yes",
        })
    }
}

pub(crate) fn node_name(number: usize) -> String {
    format!("pve-{number:02}")
}

/// Returns a node's IP address on a link. Each link has its own subnet, and a node has the same
/// host part in all of them.
pub(crate) fn address(number: usize, link: usize) -> String {
    format!("10.{}.0.{}", 20 + link, 10 + number)
}

/// Returns corosync.conf, which is the same on all nodes, as in Proxmox VE. corosync reads only one
/// statement per line.
pub(crate) fn conf(plan: &Plan) -> String {
    let (nodes, links) = (plan.nodes, plan.links);
    let mut text = String::from(
        "logging {\n  debug: off\n  to_logfile: yes\n  to_syslog: no\n  \
         logfile: /var/log/corosync/corosync.log\n  timestamp: hires\n}\n\nnodelist {\n",
    );
    for number in 1..=nodes {
        // Writing to a String cannot fail.
        let _ = write!(
            text,
            "  node {{\n    name: {}\n    nodeid: {number}\n    quorum_votes: 1\n",
            node_name(number)
        );
        for link in 0..links {
            let _ = writeln!(text, "    ring{link}_addr: {}", address(number, link));
        }
        text.push_str("  }\n");
    }
    text.push_str("}\n\nquorum {\n  provider: corosync_votequorum\n");
    for statement in &plan.quorum {
        let _ = writeln!(text, "  {statement}");
    }
    text.push_str("}\n\ntotem {\n  cluster_name: rack\n  config_version: 1\n");
    if let Some(ms) = plan.token_ms {
        let _ = write!(text, "  token: {ms}\n  token_coefficient: 0\n");
    }
    for link in 0..links {
        let _ = write!(text, "  interface {{\n    linknumber: {link}\n  }}\n");
    }
    text.push_str("  ip_version: ipv4-6\n  link_mode: passive\n  secauth: off\n  version: 2\n}\n");
    // Without this setting, corosync's transport (knet) does not start if memory cannot be locked.
    text.push_str("\nsystem {\n  allow_knet_handle_fallback: yes\n");
    // Turn off real-time scheduling. Many corosync processes share few cores here, and those that
    // spin while a membership forms could starve the one that they wait for.
    text.push_str("  sched_rr: no\n  priority: max\n}\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn membership_is_parsed_from_quorumtool_output() {
        let text = "Quorum information\n------------------\nNodes:            3\nNode ID:          1\n\
                    Ring ID:          1.19\nQuorate:          Yes\n\n\
                    Membership information\n----------------------\n    Nodeid      Votes    Qdevice Name\n         \
                    1          1    A,V,NMW pve-01 (local)\n         3          1    A,V,NMW pve-03\n         \
                    0          1            Qdevice\n";
        let expected = Membership {
            nodes: 3,
            members: vec![1, 3],
            ring: "1.19".to_owned(),
            quorate: true,
        };
        assert_eq!(Membership::parse(text), Some(expected));
        assert_eq!(
            Membership::parse("Cannot initialize QUORUM service\n"),
            None
        );
    }

    #[test]
    fn config_has_one_statement_per_line() {
        let plan = Plan::new(8, 2).token_ms(1_000).quorum("wait_for_all: 1");
        for line in conf(&plan).lines() {
            let statements = line.matches(": ").count();
            assert!(
                statements <= 1 && !(statements == 1 && line.contains('{')),
                "{line}"
            );
        }
    }
}
