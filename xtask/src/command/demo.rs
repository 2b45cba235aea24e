//! `cargo xtask demo`: runs a local cluster with agents and a collector, and shows one incident
//! from start to finish.

/// Shows Quorate on a cluster of eight nodes on this machine, while you look on; Ctrl-C ends it at any time
#[derive(Debug, clap::Args)]
pub struct Demo {
    /// Seconds between two steps
    #[arg(long, default_value_t = 4, value_name = "SECONDS")]
    pub pause: u64,
    /// Plays recorded nodes instead of real ones; so it is without root
    #[arg(long)]
    pub recorded: bool,
}

/// The programs that real nodes need, with their Debian packages.
pub(crate) const PROGRAMS: &[(&str, &str)] = &[
    ("corosync", "corosync"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("systemctl", "systemd"),
];
