//! corosync's configuration, as `pvecm` writes it.

use crate::site::{Node, Site};

/// Longer than the default of 3 s, because all nodes share few processors.
const TOKEN_MS: u32 = 5_000;
pub(super) const CLUSTER_NAME: &str = "trial";
pub(super) const LOCAL_CONFIG: &str = "/etc/corosync/corosync.conf";
pub(super) const QNETD: &str = "corosync-qnetd -f -s off -c off";

/// Returns the host name of a node's address on one link.
pub(super) fn ring_name(node: Node, link: usize) -> String {
    format!("{node}-ring{link}")
}

/// Returns a node's addresses, as corosync.conf has them.
pub(super) fn rings(site: &Site, node: Node) -> impl Iterator<Item = String> {
    site.rings.iter().enumerate().map(move |(link, address)| {
        if site.ring_names {
            ring_name(node, link)
        } else {
            site.fill(address, node)
        }
    })
}

/// Returns the `config_version` of a corosync.conf.
pub(super) fn version(config: &str) -> Option<u64> {
    let (_, rest) = config.split_once("config_version: ")?;
    rest.lines().next()?.parse().ok()
}

pub(super) fn config(site: &Site) -> String {
    let mut text = "logging {\n  debug: off\n  to_stderr: yes\n  to_syslog: no\n  timestamp: on\n}\n\nnodelist {\n".to_owned();
    for node in site.nodes() {
        text += &format!(
            "  node {{\n    name: {node}\n    nodeid: {}\n    quorum_votes: 1\n",
            node.0
        );
        for (link, address) in rings(site, node).enumerate() {
            text += &format!("    ring{link}_addr: {address}\n");
        }
        text += "  }\n";
    }
    text += "}\n\nquorum {\n  provider: corosync_votequorum\n";
    text.extend(
        site.quorum
            .iter()
            .map(|statement| format!("  {statement}\n")),
    );
    if let Some(host) = &site.qnetd {
        text += &format!(
            "  device {{\n    model: net\n    net {{\n      algorithm: ffsplit\n      host: {host}\n      tls: off\n    }}\n    votes: 1\n  }}\n"
        );
    }
    text += &format!("}}\n\ntotem {{\n  cluster_name: {CLUSTER_NAME}\n  config_version: 1\n");
    text.extend(
        (0..site.rings.len()).map(|link| format!("  interface {{\n    linknumber: {link}\n  }}\n")),
    );
    text += &format!(
        "  ip_version: ipv4-6\n  link_mode: passive\n  secauth: on\n  token: {TOKEN_MS}\n  token_coefficient: 125\n  version: 2\n}}\n"
    );
    // With real-time scheduling, a corosync that spins could starve the one that it waits for.
    text + "\nsystem {\n  allow_knet_handle_fallback: yes\n  sched_rr: no\n  priority: max\n}\n"
}
