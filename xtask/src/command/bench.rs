//! `cargo xtask bench`: measures Quorate's resource usage and speed.

/// Benchmark Quorate against similar tools from Debian (needs root and an idle machine)
#[derive(Debug, clap::Args)]
pub struct Bench {
    /// Run only these benchmarks
    pub parts: Vec<BenchPart>,
    /// Measure the programs of a release, which take longer to build, and write the results to docs
    #[arg(long)]
    pub record: bool,
    /// footprint: the duration of the measurement
    #[arg(long, default_value_t = 240)]
    pub seconds: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum BenchPart {
    /// Time from a switch failure to the webhook, compared with Prometheus and Alertmanager (6 min)
    Detect,
    /// Resource usage of an agent, compared with node_exporter, netdata, zabbix-agent2 and collectd
    /// (6 min)
    Footprint,
    /// Resource usage of an agent with a flapping port, or with hundreds of guests (8 min)
    Busy,
    /// Events written to disk per second, compared with two other sinks (5 min)
    Ingest,
    /// Memory and CPU usage of a collector with 808 agents; fails above its limits (6 min)
    Fleet,
    /// Time to serve the first screen of 32 nodes with 3,000 guests; fails above 200 ms (3 min)
    Page,
    /// Disk writes of a collector with three quiet nodes (64 min)
    Writes,
    /// Time from a command to its answer, with 32 nodes and 3,000 guests; a check fails above 100 ms (2 min)
    Answers,
    /// Time of the rules and simulations alone; fails if they can hold up an alert for 50 ms
    Model,
}
