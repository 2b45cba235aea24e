use std::time::Duration;

use super::*;

const LINK: PeerLink = (2, 0);

/// One link that counts as knet does, with one ping a second.
struct Knet {
    tracker: Pings,
    sample: Sample,
    retries: u64,
    sent: Keys,
}

impl Knet {
    /// Creates a link that has been healthy for so many seconds.
    fn healthy_for(seconds: u64) -> Self {
        let sample = Sample {
            at: Instant::now(),
            average_us: 0,
            averaged: 0,
            pings: 0,
            pongs: 0,
            is_connected: true,
            downs: 0,
            joins: Some(1),
        };
        let mut knet = Self {
            tracker: Pings::default(),
            sample,
            retries: 0,
            sent: Keys::new(),
        };
        knet.run(seconds, |_| Some(300));
        knet
    }

    fn pong(&mut self, us: u64) {
        let it = &mut self.sample;
        it.pongs += 1;
        it.averaged = (it.averaged + 1).min(2_048);
        it.average_us = (it.average_us * (it.averaged - 1) + us) / it.averaged;
    }

    /// Pings and reads at the agent's pace. `answer` gives the latency of each second's ping.
    /// Returns whether a loss was reported meanwhile.
    fn run(&mut self, seconds: u64, answer: impl Fn(u64) -> Option<u64>) -> bool {
        let mut has_reported = false;
        for second in 0..seconds {
            self.sample.at += Duration::from_secs(1);
            self.sample.pings += 1;
            if let Some(us) = answer(second) {
                self.pong(us);
            }
            let every = if self.tracker.has_losses() { 10 } else { 30 };
            if self.sample.pings.is_multiple_of(every) {
                self.read();
                has_reported |= self.get(RECENT_LOSS).is_some();
            }
        }
        has_reported
    }

    fn read(&mut self) {
        let it = self.sample;
        let fields = [
            ("latency_ave", it.average_us),
            ("latency_samples", it.averaged),
            ("tx_ping_retries", self.retries),
            ("tx_ping_packets", it.pings + self.retries),
            ("rx_pong_packets", it.pongs),
            ("connected", it.is_connected.into()),
            ("down_count", it.downs),
        ];
        self.sent = Keys::from(
            fields.map(|(field, count)| (link_stats_key(LINK, field), CmapValue::U64(count))),
        );
        let status = if it.joins.is_some() { "joined" } else { "left" };
        let member = [
            ("status", CmapValue::Str(status.to_owned().into())),
            ("join_count", CmapValue::U64(it.joins.unwrap_or(1))),
        ];
        self.sent
            .extend(member.map(|(field, value)| (format!("runtime.members.2.{field}"), value)));
        self.tracker.update(&mut self.sent, &[LINK], it.at);
    }

    fn get(&self, field: &str) -> Option<u64> {
        self.sent.get(&link_stats_key(LINK, field))?.as_count()
    }
}

#[test]
fn latency_follows_a_delay_within_a_minute() {
    // The average is still growing, reaches its limit during the delay, or has long reached it.
    for age_s in [120, 2_010, 9_000] {
        let mut knet = Knet::healthy_for(age_s);
        assert_eq!(knet.get(RECENT_LATENCY), Some(300));
        for seconds in [60, 3_600] {
            knet.run(seconds, |_| Some(40_000));
            let us = knet.get(RECENT_LATENCY).unwrap();
            assert!((37_900..=40_000).contains(&us), "{age_s}: {us}");
        }
        for _ in 0..400 {
            knet.run(30, |_| Some(300));
            assert_eq!(knet.get(RECENT_LATENCY), Some(300), "{age_s}");
        }
    }
}

#[test]
fn agent_that_starts_after_a_delay_ignores_the_high_average() {
    let mut knet = Knet::healthy_for(3_000);
    knet.run(3_000, |_| Some(40_000));
    knet.tracker = Pings::default();
    for _ in 0..400 {
        knet.run(30, |_| Some(300));
        assert!(knet.get(RECENT_LATENCY) <= Some(1_024));
    }
}

#[test]
fn late_pongs_do_not_count() {
    let mut knet = Knet::healthy_for(3_000);
    knet.run(30, |second| Some(if second == 7 { 900_000 } else { 300 }));
    assert_eq!(knet.get(RECENT_LATENCY), Some(300));
    // A link that reconnects in every interval has no usable one.
    for expected in [Some(300), Some(300), None] {
        knet.sample.downs += 1;
        knet.run(30, |second| Some(if second < 3 { 1_500_000 } else { 300 }));
        assert_eq!(knet.get(RECENT_LATENCY), expected);
    }
    knet.run(60, |_| Some(300));
    assert_eq!(knet.get(RECENT_LATENCY), Some(300));
}

#[test]
fn cleared_statistics_change_nothing() {
    let mut knet = Knet::healthy_for(3_000);
    let it = &mut knet.sample;
    (it.average_us, it.averaged, it.pings, it.pongs) = (0, 0, 0, 0);
    for _ in 0..4 {
        assert!(!knet.run(30, |_| Some(300)));
        assert_eq!(knet.get(RECENT_LATENCY), Some(300));
    }
}

#[test]
fn retries_of_a_ping_are_no_loss_and_hide_none() {
    for is_lossy in [false, true] {
        let mut knet = Knet::healthy_for(120);
        for _ in 0..30 {
            knet.retries += 4;
            knet.run(10, |second| (!is_lossy || second > 0).then_some(300));
        }
        assert_eq!(knet.get(RECENT_LOSS).is_some(), is_lossy);
    }
}

#[test]
fn ping_counters_are_not_sent() {
    let knet = Knet::healthy_for(120);
    assert_eq!(CONSUMED.map(|field| knet.get(field)), [None; 5]);
    assert!(!knet.tracker.has_losses());
}

#[test]
fn sustained_loss_is_reported_until_it_ends() {
    let mut knet = Knet::healthy_for(3_000);
    assert!(knet.run(90, |second| (second % 20 != 10).then_some(300)));
    assert_eq!(knet.get(RECENT_LOSS), Some(33));
    knet.run(180, |_| Some(300));
    assert_eq!(knet.get(RECENT_LOSS), None);
    assert!(!knet.tracker.has_losses());
}

#[test]
fn outage_is_no_loss() {
    for (start, length) in
        (0..30).flat_map(|start| [1, 3, 8, 25, 200].map(|length| (start, length)))
    {
        let is_out = |second| (start..start + length).contains(&second);
        let mut knet = Knet::healthy_for(120);
        assert!(
            !knet.run(400, |second| (!is_out(second)).then_some(300)),
            "{start} {length}"
        );
    }
}

#[test]
fn restarts_of_the_peer_are_no_loss() {
    let mut knet = Knet::healthy_for(120);
    for joins in 2..10 {
        assert!(!knet.run(2, |_| None));
        knet.sample.joins = Some(joins);
        assert!(!knet.run(38, |_| Some(300)));
    }
}

#[test]
fn pauses_of_the_peer_are_no_loss() {
    let mut knet = Knet::healthy_for(120);
    for _ in 0..10 {
        assert!(!knet.run(30, |second| (second < 28).then_some(300)));
        knet.pong(2_000_000);
        knet.pong(1_000_000);
    }
}

#[test]
fn captured_corosync_shows_the_injected_faults() {
    let lines = include_str!("captured.txt")
        .lines()
        .filter(|line| !line.starts_with('#'));
    let rows: Vec<Vec<u64>> = lines
        .map(|line| line.split(' ').map(|word| word.parse().unwrap()).collect())
        .collect();
    let (mut slow, mut lossy) = (Vec::new(), Vec::new());
    for link in [0, 1] {
        let mut knet = Knet::healthy_for(0);
        for row in rows.iter().filter(|row| row[0] == link) {
            let it = &mut knet.sample;
            it.at += Duration::from_secs(30);
            (it.is_connected, it.downs) = (row[2] == 1, row[3]);
            (it.average_us, it.averaged, it.pings, it.pongs) = (row[4], row[5], row[6], row[7]);
            knet.read();
            let us = knet.get(RECENT_LATENCY).filter(|us| *us >= 5_000);
            slow.extend(us.map(|us| (link, row[1], us / 1_000)));
            lossy.extend(
                knet.get(RECENT_LOSS)
                    .map(|permille| (link, row[1], permille)),
            );
        }
    }
    assert_eq!(
        slow,
        [(0, 510, 41), (0, 540, 40), (1, 510, 40), (1, 540, 40)]
    );
    // At this pace of reading, only link 1 has enough pings.
    assert_eq!(lossy.first(), Some(&(1, 720, 33)));
}
