//! `cargo xtask demo`: runs a local cluster with agents and a collector, and shows one incident
//! from start to finish.

/// Run a demo with an eight-node cluster on this machine (Ctrl-C stops it)
#[derive(Debug, clap::Args)]
pub struct Demo {
    /// Seconds between two steps
    #[arg(long, default_value_t = 4, value_name = "SECONDS")]
    pub pause: u64,
    /// Replay recorded nodes instead of starting real ones; does not need root
    #[arg(long)]
    pub recorded: bool,
}

/// The programs that real nodes need, with their Debian packages.
pub const PROGRAMS: &[(&str, &str)] = &[
    ("corosync", "corosync"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("systemctl", "systemd"),
];
