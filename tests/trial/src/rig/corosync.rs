//! corosync's configuration, as `pvecm` writes it.

use site::Site;

/// Longer than the default of 3 s, because all nodes share few processors.
const TOKEN_MS: u32 = 5_000;
pub(super) const CLUSTER_NAME: &str = "trial";
pub(super) const LOCAL_CONFIG: &str = "/etc/corosync/corosync.conf";
pub(super) const QNETD: &str = "corosync-qnetd -f -s off -c off";

/// Returns the `config_version` of a corosync.conf.
pub(super) fn version(config: &str) -> Option<u64> {
    let (_, rest) = config.split_once("config_version: ")?;
    rest.lines().next()?.parse().ok()
}

pub(super) fn config(site: &Site) -> String {
    let logging =
        "logging {\n  debug: off\n  to_stderr: yes\n  to_syslog: no\n  timestamp: on\n}\n";
    let token = match site.token_ms {
        Some(ms) => format!("  token: {ms}\n  token_coefficient: 0\n"),
        None => format!("  token: {TOKEN_MS}\n  token_coefficient: 125\n"),
    };
    let cluster = site.corosync_conf(CLUSTER_NAME, 1, &token);

    // With real-time scheduling, a corosync that spins could starve the one that it waits for.
    let priority = site.corosync_nice.unwrap_or(-20);
    let system = format!(
        "system {{\n  allow_knet_handle_fallback: yes\n  sched_rr: no\n  priority: {priority}\n}}\n"
    );
    format!("{logging}\n{cluster}\n{system}")
}
