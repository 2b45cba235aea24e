//! Tests of stored trends: downsampling, retention, size and writes.

use facts::name::IfaceName;
use health::trend::{DAY, FINE_STEP, Metric, Minutes, Origin, Trends, unix_ms};

use super::*;
use crate::store::ledger::retention::Retention;
use crate::store::ledger::trends::TrendRow;

/// A midnight.
const START: Minutes = 20_000 * DAY;

/// Returns a row for nodes with two links and four ports, whose levels change in every step. Each
/// node retransmits one message per step.
fn row(nodes: u32, began: Minutes, length: Minutes) -> TrendRow {
    let mut random = fastrand::Rng::with_seed(began.into());
    let mut origins = vec![(Metric::Retransmits, Origin::Node, 1..2)];
    for link in [0, 1].map(Origin::Link) {
        origins.push((Metric::LatencyUs, link.clone(), 100..5_000));
        origins.push((Metric::LossPermille, link.clone(), 0..1));
        origins.push((Metric::LinkDrops, link, 0..1));
    }
    for port in ["eno1", "eno2", "eno3", "eno4"] {
        let port = Origin::Port(IfaceName::new(port).unwrap());
        origins.push((Metric::PortErrors, port.clone(), 0..1));
        origins.push((Metric::PortFlaps, port.clone(), 0..1));
        origins.push((Metric::ReceivedKbps, port.clone(), 0..10_000_000));
        origins.push((Metric::SentKbps, port, 0..10_000_000));
    }
    let mut trends = Trends::new(FINE_STEP);
    for node in 1..=nodes {
        let name = NodeName::new(format!("pve-{node:02}")).unwrap();
        let own = trends.nodes.entry(name).or_default();
        for start in (began..began + length).step_by(FINE_STEP as usize) {
            for (metric, origin, values) in &origins {
                own.add(*metric, origin, start, random.u32(values.clone()));
            }
        }
    }
    TrendRow::new(cluster(1).as_str(), unix_ms(began), &trends).unwrap()
}

/// Records whole days, and enforces the retention after each.
async fn record_days(ledger: &SqlLedger, nodes: u32, days: u32) {
    for day in 0..days {
        let midnight = START + day * DAY;
        let rows = (0..24).map(|hour| row(nodes, midnight + hour * 60, 60));
        ledger.save_trends(rows.collect()).await.unwrap();
        let retained = ledger.retain(Retention::default(), unix_ms(midnight + DAY));
        retained.await.unwrap();
    }
}

/// Returns the step and the retransmits of each row that overlaps a day.
async fn day(ledger: &SqlLedger, day: u32) -> Vec<(Minutes, u32)> {
    let period = START + day * DAY..START + (day + 1) * DAY;
    let rows = ledger.trends(&cluster(1), &period).await.unwrap();
    let summary = |trends: Trends| {
        let series = trends.nodes.values().flat_map(|node| &node.series);
        let series = series.filter(|it| it.metric == Metric::Retransmits);
        let sum: u32 = series.flat_map(|it| it.points.values()).sum();
        (trends.step, sum)
    };
    Vec::from_iter(rows.iter().map(|row| summary(row.decode().unwrap())))
}

#[tokio::test]
async fn trends_are_downsampled_after_three_days_and_deleted_after_thirty() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    record_days(&ledger, 1, 4).await;
    assert_eq!(day(&ledger, 0).await, [(60, 288)]);
    assert_eq!(day(&ledger, 1).await, [(5, 12); 24]);
    let others = ledger.trends(&cluster(2), &(0..Minutes::MAX)).await;
    assert!(others.unwrap().is_empty());

    let later = ledger.retain(Retention::default(), unix_ms(START + 31 * DAY));
    later.await.unwrap();
    assert!(day(&ledger, 0).await.is_empty());
    assert_eq!(day(&ledger, 1).await, [(60, 2 * 288)]);
}

#[tokio::test]
async fn trends_that_are_saved_again_replace_their_row() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    for length in [15, 30, 30] {
        let rows = vec![row(1, START, length)];
        ledger.save_trends(rows).await.unwrap();
    }
    assert_eq!(day(&ledger, 0).await, [(5, 6)]);
}

/// Needs a file, so it is not repeated on PostgreSQL.
fn sqlite_ledger(path: &Path) -> Option<SqlLedger> {
    let is_sqlite = std::env::var(STORE).is_err();
    is_sqlite.then(|| SqlLedger::open(path).unwrap())
}

#[tokio::test]
#[ignore = "long: records a month"]
async fn trends_of_eight_nodes_and_thirty_days_take_under_5_mb() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    let Some(ledger) = sqlite_ledger(&path) else {
        return;
    };
    record_days(&ledger, 8, 31).await;
    let pages = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
    let file = rusqlite::Connection::open(&path).unwrap();
    let bytes: i64 = file.query_row(pages, [], |row| row.get(0)).unwrap();
    println!("trends of eight nodes and 30 days: {bytes} bytes");
    assert!(bytes < 5_000_000, "{bytes}");
}

#[tokio::test]
async fn trends_of_three_nodes_write_under_5_mb_a_day() {
    let dir = tempfile::tempdir().unwrap();
    let Some(ledger) = sqlite_ledger(&dir.path().join("ledger.db")) else {
        return;
    };
    for hour in 0..24 {
        for length in [15, 30, 45, 60] {
            let rows = vec![row(3, START + hour * 60, length)];
            ledger.save_trends(rows).await.unwrap();
        }
    }
    // The log starts over at 4 MB. A checkpoint writes each of its pages once more at most.
    let logged = dir.path().join("ledger.db-wal").metadata().unwrap().len();
    println!("trends of three nodes write {} bytes a day", 2 * logged);
    assert!(2 * logged < 5_000_000, "{logged}");
}
