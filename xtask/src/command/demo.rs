//! `cargo xtask demo`: runs a local cluster with agents and a collector, and shows one problem
//! from start to finish.

/// Run a demo with an eight-node cluster on this machine (Ctrl-C stops it)
#[derive(Debug, clap::Args)]
pub struct Demo {
    /// Seconds between two steps
    #[arg(long, default_value_t = 4, value_name = "SECONDS")]
    pub pause: u64,
    /// Start real corosyncs and agents instead of simulated nodes; no bonds or guests (needs root)
    #[arg(long)]
    pub real: bool,
    /// Only take the documents' pictures again, with Chromium, into docs/pictures
    #[arg(long, conflicts_with = "real")]
    pub pictures: bool,
}

/// The programs that real nodes need, with their Debian packages.
pub const PROGRAMS: &[(&str, &str)] = &[
    ("corosync", "corosync"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("systemctl", "systemd"),
];
