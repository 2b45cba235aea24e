//! How much a quiet collector writes to its disk, which limits the life of an SD card. It counts
//! the sectors that reach the device, so the file system's own journal is included.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use quorate_tests::{Agent, CLUSTER_ID, Collector, Rack, give_cluster_id};

use super::Table;

const NODES: usize = 3;
const LINKS: usize = 2;
const DISK_MIB: u32 = 256;
const LIMIT_MB: f64 = 100.0;
/// The wait before measuring, so that the enrolment and the first problems are on the disk.
const SETTLE: Duration = Duration::from_mins(3);
/// The longest interval of the collector's periodic writes.
const MEASURE: Duration = Duration::from_hours(1);

pub(super) fn run() -> Result<Table> {
    let mut rack = Rack::new(NODES, LINKS)?;
    give_cluster_id(&rack, CLUSTER_ID)?;
    let (mut collector, disk) = Collector::start_on_disk(&mut rack, LINKS, DISK_MIB)?;
    // As root, SQLite would set the owner of its log each time, which the packaged service never does.
    collector.restart_unprivileged(&rack)?;
    let _agents = Agent::on_every_node(&rack, &collector)?;
    collector.wait_for_agents(&rack, NODES)?;
    sleep(SETTLE);

    let log = &collector.program()?.stderr;
    drop(log.rest());
    let events = collector.events(&rack, CLUSTER_ID)?.len();
    let before = disk.written_bytes(&rack)?;
    sleep(MEASURE);
    let bytes = disk.written_bytes(&rack)? - before;
    let log_lines = log.rest().lines().count();
    let events = collector.events(&rack, CLUSTER_ID)?.len() - events;
    // A collector without agents would write little, too.
    collector.wait_for_agents(&rack, NODES)?;

    let mb_a_day = bytes as f64 / 1e6 * 86_400.0 / MEASURE.as_secs_f64();
    let line = format!(
        "A collector with {NODES} quiet nodes writes {mb_a_day:.1} MB a day (limit {LIMIT_MB} MB). \
         In the measured hour it stored {events} events and logged {log_lines} lines."
    );
    Ok(Table {
        lines: vec![line],
        is_within_limits: mb_a_day < LIMIT_MB,
    })
}
