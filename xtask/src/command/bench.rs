//! `cargo xtask bench`: measures Quorate's resource usage and speed.

use std::path::PathBuf;

/// Measures Quorate beside its peers from Debian. Needs root, and a machine with nothing else to do
#[derive(Debug, clap::Args)]
pub struct Bench {
    /// Only these parts
    pub parts: Vec<BenchPart>,
    /// Writes the results into docs
    #[arg(long)]
    pub record: bool,
    /// fleet: the numbers of agents, rising
    #[arg(long, value_delimiter = ',', default_value = "8,808,9200,10000")]
    pub agents: Vec<usize>,
    /// footprint: how long it is measured
    #[arg(long, default_value_t = 240)]
    pub seconds: u64,
    /// footprint: another agent than one of this tree, built as it is shipped
    #[arg(long, value_name = "PATH")]
    pub agent: Option<PathBuf>,
    /// commands: how often each is run
    #[arg(long, default_value_t = 50)]
    pub runs: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum BenchPart {
    /// From a dead switch to the webhook, beside Prometheus with Alertmanager (6 min)
    Detect,
    /// One agent beside node_exporter, netdata, zabbix-agent2 and collectd (6 min)
    Footprint,
    /// Durable events a second, beside two sinks (3 min)
    Ingest,
    /// Memory and processor of a collector with 8 to 10,000 agents (18 min)
    Fleet,
    /// The commands and rules that people wait for
    Commands,
}
