//! Reads each source at its own interval, and early when a change notification wakes it or its last
//! reading showed trouble.
//!
//! Every read has its own thread, so a source that hangs or panics affects only its own data. A
//! hanging source fails at its deadline and is not read again until the call returns.

use std::time::Duration;

use facts::report::read_error::ReadError;
use facts::report::recheck::Recheck;
use facts::report::{Fact, Family, MISSING_EVERY_S};
use jiff::Timestamp;
use tokio::sync::mpsc;
use tokio::task;
use tokio::time::{self, timeout};

use crate::daemon::hub::HubEvent;
use crate::host::{Host, Timeouts};
use crate::process::clock::boottime_ms;
use crate::process::{cost, tick};
use crate::source::wakes::{Subscriber, Wakes};
use crate::source::{Source, Wake, due_in, next_turn};

/// Minimum idle time after a read, as a multiple of the read's CPU time. This limits each data
/// source to 5 % of a core.
const REST_PER_WORK: u32 = 20;
/// Upper limit for the enforced idle time between a read and the next triggered read.
const MAX_REST: Duration = Duration::from_secs(30);
/// Poll interval for a data source that has failed, or does not exist on this node.
const ABSENT_POLL_INTERVAL: Duration = Duration::from_secs(MISSING_EVERY_S);

/// State shared by the polling loops of all data sources.
#[derive(Debug, Clone)]
pub(crate) struct Sampler {
    timeouts: Timeouts,
    wakes: Wakes,
    events: mpsc::Sender<HubEvent>,
}

impl Sampler {
    pub(crate) fn new(timeouts: Timeouts, wakes: Wakes, events: mpsc::Sender<HubEvent>) -> Self {
        Self {
            timeouts,
            wakes,
            events,
        }
    }

    /// Starts reading this source, until the runtime stops.
    pub(crate) fn begin(&self, source: &'static Source) {
        let asked_by: &[Wake] = match source.woken_by.contains(&Wake::NextBoot) {
            true => &[Wake::NextBoot],
            false => &[],
        };
        let source_loop = SourceLoop {
            source,
            verdicts: self.wakes.listen(asked_by),
            wakes: self.wakes.listen(source.woken_by),
            sampler: self.clone(),
            recheck: Recheck::default(),
        };
        task::spawn(source_loop.run());
    }
}

/// The polling loop of one source.
struct SourceLoop {
    source: &'static Source,
    wakes: Subscriber,
    /// Those of the wakes that end the rest. The test of a new initrd earns a long one, just before
    /// somebody asks whether to reboot.
    verdicts: Subscriber,
    sampler: Sampler,
    recheck: Recheck,
}

/// Returns the minimum idle time after a read that took `cost` of CPU time.
fn rest_after(cost: Duration) -> Duration {
    (cost * REST_PER_WORK).min(MAX_REST)
}

impl SourceLoop {
    async fn run(mut self) {
        while let Some((pause, cost)) = self.sample().await {
            let rest = match self.source.family {
                // A verdict waits for these readings, and its questions have their own rate limit.
                Family::Ceph | Family::Rehearsal => Duration::ZERO,
                _ => rest_after(cost).min(pause),
            };
            self.wait(pause, rest).await;
        }
    }

    /// Reads the source once and sends the result to the main loop. Returns the time until the next
    /// read and the CPU time of this one, or `None` if that loop has ended.
    async fn sample(&mut self) -> Option<(Duration, Duration)> {
        let (source, timeouts) = (self.source, self.sampler.timeouts.clone());
        let began = boottime_ms();
        let mut read = task::spawn_blocking(move || {
            let before = cost::cpu_time_spent();
            let fact = source.read(&Host::live(&timeouts));
            (fact, cost::cpu_time_spent().saturating_sub(before))
        });

        let answer = timeout(source.deadline, &mut read).await;
        let is_late = answer.is_err();
        let (fact, cost) = match answer {
            Ok(Ok(answer)) => answer,
            // The blocking task itself panicked or was cancelled.
            Ok(Err(error)) => (
                source.family.failed(ReadError::other(error.to_string())),
                Duration::ZERO,
            ),
            Err(_) => (self.timed_out_fact(), Duration::ZERO),
        };

        let pause = self.pause_after(&fact, cost);
        self.send_to_hub(fact, began).await?;
        if is_late {
            // Wait for the timed-out read to return, and discard its stale result.
            let _ = read.await;
        }
        Some((pause, cost))
    }

    fn timed_out_fact(&self) -> Fact {
        let deadline = self.source.deadline.as_secs_f32();
        let why = format!("it did not answer within {deadline} s; still waiting");
        self.source.family.failed(ReadError::timeout(why))
    }

    async fn send_to_hub(&self, fact: Fact, began_boottime_ms: u64) -> Option<()> {
        let event = HubEvent {
            fact: Box::new(fact),
            began_boottime_ms,
            at: Timestamp::now(),
        };
        self.sampler.events.send(event).await.ok()
    }

    /// Returns the time until the next read. `cost` is the CPU time of this one.
    fn pause_after(&mut self, fact: &Fact, cost: Duration) -> Duration {
        let usual = match fact.read_state().known {
            true => self.source.every,
            false => self.source.every.max(ABSENT_POLL_INTERVAL),
        };
        let usual = next_turn(&Host::live(&self.sampler.timeouts), fact).unwrap_or(usual);
        let usual = due_in(fact).map_or(usual, |due| due.min(usual));

        match self.recheck.pause(fact, boottime_ms()) {
            Some(pause) => pause.max(rest_after(cost)).min(usual),
            None => usual,
        }
    }

    /// Waits until the next read is due: after `pause`, or earlier on a change notification. In
    /// that case it waits for further notifications to stop, and for at least `rest`.
    async fn wait(&mut self, pause: Duration, rest: Duration) {
        let idle_since = time::Instant::now();
        tokio::select! {
            () = time::sleep_until(tick::after(pause)) => {}
            () = self.wakes.woken() => {
                self.wait_until_wakes_stop().await;
                // Skip the sleep if it is not needed, because even an expired timer takes up to a
                // millisecond.
                if idle_since.elapsed() < rest {
                    let _ = time::timeout_at(idle_since + rest, self.verdicts.woken()).await;
                }
            }
        }
    }

    async fn wait_until_wakes_stop(&mut self) {
        let settle = self.source.settle;
        if settle > Duration::ZERO {
            while timeout(settle, self.wakes.woken()).await.is_ok() {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use expect_test::expect;
    use facts::report::reading::Reading;

    use super::*;

    fn sampler() -> (Sampler, Wakes, mpsc::Receiver<HubEvent>) {
        let (sender, news) = mpsc::channel(8);
        let wakes = Wakes::default();
        let timeouts = Timeouts::new(Timeouts::FOR_DAEMON);
        (Sampler::new(timeouts, wakes.clone(), sender), wakes, news)
    }

    fn hang_until(released: &AtomicBool) {
        while !released.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// A guard that unblocks a hanging test source on drop. Without it, a failed test would hang
    /// while the runtime waits for its threads.
    struct Release(&'static AtomicBool);

    impl Drop for Release {
        fn drop(&mut self) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    /// Returns the next reading of the given kind, skipping all others.
    async fn next(news: &mut mpsc::Receiver<HubEvent>, family: Family) -> Fact {
        loop {
            match news.recv().await {
                Some(HubEvent { fact, .. }) if fact.family() == family => return *fact,
                Some(_) => {}
                None => panic!("nobody tells anything any more"),
            }
        }
    }

    const fn source(family: Family, collect: fn(&Host) -> Fact) -> Source {
        Source {
            family,
            every: Duration::from_secs(3600),
            deadline: Duration::from_secs(3600),
            woken_by: &[Wake::Network],
            settle: Duration::ZERO,
            collect,
        }
    }

    #[tokio::test]
    async fn verdict_ends_the_rest_of_a_source() {
        let (sampler, wakes, _news) = sampler();
        static BOOT: Source = source(Family::Boot, |_| Family::Boot.absent());
        let mut resting = SourceLoop {
            source: &BOOT,
            wakes: wakes.listen(&[Wake::Boot, Wake::NextBoot]),
            verdicts: wakes.listen(&[Wake::NextBoot]),
            sampler,
            recheck: Recheck::default(),
        };

        let hour = Duration::from_secs(3600);
        for (wake, patience_ms, is_read) in
            [(Wake::Boot, 50, false), (Wake::NextBoot, 60_000, true)]
        {
            wakes.wake(wake);
            let due = timeout(Duration::from_millis(patience_ms), resting.wait(hour, hour));
            assert_eq!(due.await.is_ok(), is_read);
        }
    }

    #[tokio::test]
    async fn trouble_is_read_again_soon() {
        static ASKED: AtomicU32 = AtomicU32::new(0);
        static CLOCK: Source = source(Family::Time, |_| {
            let is_synchronised = ASKED.fetch_add(1, Ordering::SeqCst) > 0;
            let json = format!(r#"{{"synchronised":{is_synchronised}}}"#);
            let fact = Family::Time.known(&json, Timestamp::UNIX_EPOCH, Vec::new());
            fact.unwrap()
        });
        let (sampler, _wakes, mut news) = sampler();
        sampler.begin(&CLOCK);

        assert_eq!(next(&mut news, Family::Time).await.faults(), 1);
        let again = timeout(Duration::from_secs(600), next(&mut news, Family::Time));
        assert_eq!(again.await.unwrap().faults(), 0);
    }

    #[tokio::test]
    async fn hanging_source_times_out_and_is_retried() {
        static ASKED: AtomicU32 = AtomicU32::new(0);
        static MAY_COME_BACK: AtomicBool = AtomicBool::new(false);
        static HANGING: Source = Source {
            deadline: Duration::from_millis(20),
            ..source(Family::Ceph, |_| {
                if ASKED.fetch_add(1, Ordering::SeqCst) == 0 {
                    hang_until(&MAY_COME_BACK);
                    return Fact::Ceph(Reading::NeverHeard);
                }
                Fact::Ceph(Reading::Absent)
            })
        };
        let (sampler, _wakes, mut news) = sampler();
        let release = Release(&MAY_COME_BACK);
        sampler.begin(&HANGING);
        let first = next(&mut news, Family::Ceph).await;
        let error = first.read_state().failed.unwrap();
        assert_eq!(
            error.kind,
            facts::report::read_error::ReadErrorKind::Timeout
        );
        expect!["it did not answer within 0.02 s; still waiting"].assert_eq(&error.detail);
        assert_eq!(ASKED.load(Ordering::SeqCst), 1);
        drop(release);
        // The late answer is discarded, and the source is read again. On a busy machine, that can
        // time out too.
        let mut later = next(&mut news, Family::Ceph).await;
        while later.read_state().failed.is_some() {
            later = next(&mut news, Family::Ceph).await;
        }
        assert_eq!(later, Fact::Ceph(Reading::Absent));
    }

    #[tokio::test]
    async fn failing_sources_do_not_delay_others() {
        static MAY_COME_BACK: AtomicBool = AtomicBool::new(false);
        static PANICS: Source = source(Family::Lldp, |_| panic!("a panic in a source"));
        static HANGS: Source = source(Family::Ceph, |_| {
            hang_until(&MAY_COME_BACK);
            Fact::Ceph(Reading::Absent)
        });
        static WELL: Source = source(Family::Ovs, |_| Fact::Ovs(Reading::Absent));
        let (sampler, wakes, mut news) = sampler();
        let _release = Release(&MAY_COME_BACK);
        for source in [&HANGS, &PANICS, &WELL] {
            sampler.begin(source);
        }
        let panicked = next(&mut news, Family::Lldp).await;
        let why = panicked.read_state().failed.unwrap().to_string();
        expect!["the source panicked: a panic in a source; this is a bug in quorate-agent"]
            .assert_eq(&why);
        let well = Fact::Ovs(Reading::Absent);
        wakes.wake(Wake::Network);
        assert_eq!(next(&mut news, Family::Ovs).await, well);
        wakes.wake(Wake::Network);
        assert_eq!(next(&mut news, Family::Ovs).await, well);
    }
}
