//! Records the trends of all clusters.
//!
//! The current hour of a cluster is in memory, and is saved as one row every 15 minutes. That keeps
//! writes rare, and is all that a crash loses. Nothing else waits for trends or depends on them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use facts::name::identity::ClusterId;
use facts::text::error_chain;
use health::cluster::{Cluster, Now};
use health::trend::{FINE_STEP, Minutes, Sampler, Trends, Window, minutes};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::store::ledger::store::LedgerStore;
use crate::store::ledger::trends::TrendRow;

/// The interval between samples. Agents read most measurements as often.
pub(crate) const SAMPLE_EVERY: Duration = Duration::from_secs(30);
/// The wait for the first sample. Until then there are no plots, and no change is noticed.
pub(crate) const FIRST_SAMPLE_AFTER: Duration = Duration::from_secs(5);
const SAVE_EVERY_MS: u64 = 15 * 60_000;
/// The age at which a saved row is complete.
const ROW_MS: u64 = 60 * 60_000;
/// The most clusters in one transaction. The others wait for the next sample, which spreads the
/// work of a large fleet.
const MAX_SAVED_AT_ONCE: usize = 64;
/// How much is kept in memory while saving fails.
const MAX_UNSAVED: Minutes = 3 * 60;
/// How long a save can delay the next sample.
const SAVE_TIMEOUT: Duration = Duration::from_secs(10);
const NO_ANSWER: &str = "the ledger does not answer";

/// The trends of all clusters. The default has no store, and forgets them after a while.
#[derive(Debug, Default)]
pub(crate) struct TrendRecorder {
    store: Option<Arc<LedgerStore>>,
    clusters: Mutex<BTreeMap<ClusterId, Recording>>,
}

#[derive(Debug)]
struct Recording {
    sampler: Sampler,
    /// The key of the row that `trends` is saved as.
    began_unix_ms: i64,
    trends: Trends,
    /// The time of the last attempt to save.
    tried_unix_ms: i64,
    /// Whether there was a sample since then. Otherwise the cluster has moved to another member.
    is_active: bool,
}

impl TrendRecorder {
    pub(crate) fn new(store: Arc<LedgerStore>) -> Self {
        Self {
            store: Some(store),
            clusters: Mutex::default(),
        }
    }

    /// Samples one cluster. Must not be called while a save is under way.
    pub(crate) fn sample(&self, id: &ClusterId, cluster: &Cluster, now: Now) {
        let mut clusters = self.lock_clusters();
        let recording = clusters.entry(id.clone()).or_insert_with(|| Recording {
            sampler: Sampler::default(),
            began_unix_ms: now.unix_ms,
            trends: Trends::new(FINE_STEP),
            tried_unix_ms: now.unix_ms,
            is_active: true,
        });
        recording.is_active = true;
        let trends = &mut recording.trends;
        recording.sampler.sample(cluster, now, trends);
    }

    /// Saves some of the clusters that are due.
    pub(crate) async fn save_due(&self, now_unix_ms: i64) {
        self.save(now_unix_ms, SAVE_EVERY_MS).await;
    }

    pub(crate) async fn save_all(&self, now_unix_ms: i64) {
        while self.save(now_unix_ms, 1).await > 0 {}
    }

    /// Saves the clusters that have waited longest, and at least `wait_ms`. Returns their number.
    async fn save(&self, now_unix_ms: i64, wait_ms: u64) -> usize {
        let due = self.due_for_saving(now_unix_ms, wait_ms);
        if due.is_empty() {
            return 0;
        }

        let ids = Vec::from_iter(due.iter().map(|(id, ..)| id.clone()));
        let written = self.write(due).await;
        if let Err(why) = &written {
            tracing::warn!("cannot save trends, retrying later: {why}");
        }
        let mut clusters = self.lock_clusters();
        for id in &ids {
            if let Some(recording) = clusters.get_mut(id)
                && !recording.finish_save(now_unix_ms, written.is_ok())
            {
                clusters.remove(id);
            }
        }
        ids.len()
    }

    /// Returns copies of the trends whose last save attempt is at least `wait_ms` old, each with
    /// its cluster and row key. The oldest come first, and their number is limited.
    fn due_for_saving(&self, now_unix_ms: i64, wait_ms: u64) -> Vec<(ClusterId, i64, Trends)> {
        let clusters = self.lock_clusters();
        let mut waiting = Vec::from_iter(clusters.iter());
        // The absolute difference also ends the wait if the clock was set back.
        waiting.retain(|(_, recording)| now_unix_ms.abs_diff(recording.tried_unix_ms) >= wait_ms);
        waiting.sort_by_key(|(_, recording)| recording.tried_unix_ms);

        let mut due = Vec::new();
        for (id, recording) in waiting.into_iter().take(MAX_SAVED_AT_ONCE) {
            due.push((
                id.clone(),
                recording.began_unix_ms,
                recording.trends.clone(),
            ));
        }
        due
    }

    async fn write(&self, due: Vec<(ClusterId, i64, Trends)>) -> Result<(), String> {
        let Some(store) = &self.store else {
            return Ok(());
        };
        let rows = spawn_blocking(move || {
            let mut rows: Vec<TrendRow> = Vec::new();
            for (id, began_unix_ms, trends) in &due {
                rows.extend(TrendRow::new(id.as_str(), *began_unix_ms, trends));
            }
            rows
        });
        let rows = rows.await.map_err(|error| error.to_string())?;

        let saved = timeout(SAVE_TIMEOUT, store.save_trends(rows)).await;
        let saved = saved.map_err(|_| NO_ANSWER.to_owned())?;
        saved.map_err(|error| error_chain(&error))
    }

    /// Returns a cluster's trends in a window, and the reason if some could not be read. Waits
    /// for the store for `time_limit` at most.
    pub(crate) async fn read(
        &self,
        id: &ClusterId,
        window: &Window,
        time_limit: Duration,
    ) -> (Trends, Option<String>) {
        // Copy the memory first. If its row is completed meanwhile, this copy still stands for it.
        let mut trends = Trends::new(window.step);
        let began_unix_ms = self.lock_clusters().get(id).map(|recording| {
            trends.merge(&recording.trends, &window.period);
            recording.began_unix_ms
        });
        let Some(store) = &self.store else {
            return (trends, None);
        };

        let mut rows = match timeout(time_limit, store.trends(id, &window.period)).await {
            Ok(Ok(rows)) => rows,
            Ok(Err(error)) => return (trends, Some(error_chain(&error))),
            Err(_) => return (trends, Some(NO_ANSWER.to_owned())),
        };
        rows.retain(|row| Some(row.began_unix_ms) != began_unix_ms);

        let period = window.period.clone();
        let merged = spawn_blocking(move || {
            let mut why = None;
            for row in &rows {
                match row.decode() {
                    Ok(stored) => trends.merge(&stored, &period),
                    Err(error) => why = Some(error_chain(&error)),
                }
            }
            (trends, why)
        });
        let merged = merged.await;
        merged.unwrap_or_else(|error| (Trends::new(window.step), Some(error.to_string())))
    }

    fn lock_clusters(&self) -> MutexGuard<'_, BTreeMap<ClusterId, Recording>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Recording {
    /// Records an attempt to save, and returns whether the recording is still needed.
    fn finish_save(&mut self, now_unix_ms: i64, is_saved: bool) -> bool {
        self.tried_unix_ms = now_unix_ms;
        if !is_saved {
            // The key stays, because the row may have been stored after all.
            let all = std::mem::replace(&mut self.trends, Trends::new(FINE_STEP));
            let oldest = minutes(now_unix_ms).saturating_sub(MAX_UNSAVED);
            self.trends.merge(&all, &(oldest..Minutes::MAX));
        } else if now_unix_ms.abs_diff(self.began_unix_ms) >= ROW_MS {
            self.began_unix_ms = now_unix_ms;
            self.trends = Trends::new(FINE_STEP);
        }
        std::mem::take(&mut self.is_active) || !is_saved
    }
}

#[cfg(test)]
mod tests {
    use facts::corosync::cmap::{Cmap, CmapValue};
    use facts::name::NodeName;
    use facts::report::NodeReport;
    use facts::report::reading::Reading;
    use health::trend::DAY;
    use jiff::Timestamp;

    use super::*;
    use crate::store::ledger::sqlite_schema;

    const START_MS: i64 = 1_800_000_000_000;

    fn id() -> ClusterId {
        ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap()
    }

    fn at(minute: u32) -> i64 {
        START_MS + i64::from(minute) * 60_000
    }

    /// Samples a node that retransmits one message a minute.
    async fn record(recorder: &TrendRecorder, period: std::ops::Range<u32>) {
        for minute in period {
            let now = Now {
                mono_ms: 0,
                unix_ms: at(minute),
            };
            let mut report = NodeReport::never_heard();
            report.cmap = Reading::Known {
                value: Cmap::from_iter([("stats.srp.mcast_retx", CmapValue::U64(minute.into()))]),
                at: Timestamp::from_millisecond(now.unix_ms).unwrap(),
                problems: Vec::new(),
            };
            let cluster = Cluster::of_one(&NodeName::new("pve-01").unwrap(), &report, now);
            recorder.sample(&id(), &cluster, now);
            recorder.save_due(now.unix_ms).await;
        }
    }

    /// Returns the retransmits of the first day, and whether all trends were readable.
    async fn total(recorder: &TrendRecorder) -> (u32, bool) {
        let end = minutes(START_MS) + DAY;
        let window = Window::new(minutes(START_MS), end, end);
        let (trends, error) = recorder
            .read(&id(), &window, Duration::from_secs(600))
            .await;
        let series = trends.nodes.values().flat_map(|node| &node.series);
        let values = series.flat_map(|it| it.points.values());
        (values.sum(), error.is_none())
    }

    async fn recorder(path: &std::path::Path) -> TrendRecorder {
        TrendRecorder::new(Arc::new(LedgerStore::open(path).await))
    }

    #[tokio::test]
    async fn each_sample_counts_once_and_a_crash_loses_only_the_unsaved() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.db");
        drop(sqlite_schema::open(&path).unwrap());
        let (first, second) = (recorder(&path).await, recorder(&path).await);
        record(&first, 0..101).await;
        assert_eq!(total(&first).await, (100, true));
        assert_eq!(total(&second).await, (90, true));
        first.save_all(at(101)).await;
        assert_eq!(total(&second).await, (100, true));

        // The cluster has moved to the second recorder.
        record(&second, 102..108).await;
        first.save_due(at(120)).await;
        assert!(first.lock_clusters().is_empty());
        assert_eq!(total(&second).await, (105, true));
    }

    #[tokio::test]
    async fn without_a_ledger_the_last_hours_stay_and_the_error_is_shown() {
        let dir = tempfile::tempdir().unwrap();
        let recorder = recorder(&dir.path().join("missing.db")).await;
        record(&recorder, 0..301).await;
        assert_eq!(total(&recorder).await, (MAX_UNSAVED + 1, false));
    }
}
