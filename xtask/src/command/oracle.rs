//! `cargo xtask oracle`: compares the quorum crate with corosync's votequorum.

/// Compare the quorum crate with corosync-vqsim on random scenarios (needs root)
#[derive(Debug, Clone, clap::Args)]
pub struct Oracle {
    /// Number of random clusters
    #[arg(long, default_value_t = 500)]
    pub cases: u64,
    /// Seed for the clusters and scenarios
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Number of simulators to run in parallel; they are mostly idle
    #[arg(long, default_value_t = 16)]
    pub jobs: usize,
    /// Run only the case with this number, and print every step
    #[arg(long)]
    pub only: Option<u64>,
}
