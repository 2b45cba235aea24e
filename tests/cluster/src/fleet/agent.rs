//! One simulated agent: its stream, and reconnecting after losing it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use facts::network::active_tests::StepAnswer;
use facts::report::read_error::ReadError;
use nix::time::{ClockId, clock_gettime};
use proto::dial::dial;
use proto::hex::to_hex;
use proto::v1;
use proto::v1::agent_message::Message as Said;
use proto::v1::collector_message::Message as Answer;
use proto::v1::fleet_client::FleetClient;
use proto::v1::probe::Question;
use proto::v1::probe_answer::Answer as ProbeAnswer;
use rustls::ClientConfig;
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior, interval_at};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::enrol::{Enrolled, software};
use super::report;
use super::site::{DemoNode, NodeFacts};
use super::spool::Spool;
use super::tally::{Counted, Tally};

const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
const HEARTBEAT: Duration = Duration::from_secs(2);
/// As in a real agent, every nth heartbeat reports that all facts were read again.
const AGES_EVERY: u64 = 5;
/// The capacity, in messages, of the channel between the agent and its connection.
const UNDER_WAY: usize = 16;
/// The most messages queued for the outgoing channel. Further link flaps are dropped, because a
/// real agent would miss them too.
const MAX_WAITING: usize = 50;
const FLAP_TICK: Duration = Duration::from_millis(10);
const FLAPS_A_TICK: usize = 100;
const EVENT_TICK: Duration = Duration::from_millis(250);
const SITE_TICK: Duration = Duration::from_millis(50);
const CABLE_TICK: Duration = Duration::from_millis(500);
/// On average, a cable is pulled or plugged in once in this many ticks.
const CABLE_CHANGES: u8 = 6;
/// The maximum number of unanswered heartbeats to track.
const MAX_HEARTBEATS: usize = 64;

/// The behaviour that an agent simulates.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) events_per_second: f64,
    pub(super) flaps: bool,
    pub(super) is_lifelike: bool,
    /// While this flag is set, about one agent in a hundred reports a change each second.
    pub(super) is_changing: Arc<AtomicBool>,
    /// How long the link keeps going up and down, counted from the first stream. `None` means
    /// forever.
    pub(super) flaps_for: Option<Duration>,
    /// Whether the cable of its bond is pulled and plugged in again and again.
    pub(super) pulls_cables: bool,
    /// Overrides the addresses that the collector gave at enrolment.
    pub(super) address: Option<String>,
    pub(super) version: String,
    /// Overrides the node name in the certificate.
    pub(super) claims_node: Option<String>,
    /// The node of the demo's site, which replaces the facts of the start.
    pub(super) site: Option<DemoNode>,
}

#[derive(Debug)]
pub(super) struct Agent {
    enrolled: Enrolled,
    addresses: Vec<String>,
    /// The collector address from the latest redirect, if there was one.
    decider: Option<String>,
    tls: Arc<ClientConfig>,
    facts: Arc<[v1::Fact]>,
    boot_id: String,
    part: Part,
    tally: Arc<Tally>,
    spool: Spool,
    instance: Vec<u8>,
    /// A per-agent offset in the heartbeat count, so that agents do not all send their periodic
    /// measurements at once.
    phase: u64,
    authority: Option<v1::Authority>,
    /// The number of events due to be generated. Fractions carry over.
    pending: f64,
    counted: Counted,
    flaps_until: Option<Instant>,
    /// The number of link flaps dropped since the start. Reported in heartbeats, as a real agent
    /// does.
    left_out: u64,
}

/// The state of one stream.
#[derive(Debug, Default)]
struct Course {
    waiting: VecDeque<v1::AgentMessage>,
    has_reported: bool,
    heartbeats: u64,
    sent: VecDeque<(u64, Instant)>,
    round_trip: Duration,
    answered: bool,
    carrier: bool,
    is_pulled: bool,
}

impl Agent {
    pub(super) fn new(
        enrolled: Enrolled,
        node: NodeFacts,
        part: Part,
        tally: &Arc<Tally>,
    ) -> Result<Self> {
        let tls = enrolled.tls()?;
        let address = part.address.clone();
        let addresses = address.map_or_else(|| enrolled.addresses.clone(), |one| vec![one]);
        Ok(Self {
            enrolled,
            addresses,
            decider: None,
            tls,
            facts: node.facts,
            boot_id: node.boot_id,
            part,
            tally: Arc::clone(tally),
            spool: Spool::new(),
            instance: std::iter::repeat_with(|| fastrand::u8(..))
                .take(16)
                .collect(),
            phase: fastrand::u16(..).into(),
            authority: None,
            pending: 0.0,
            counted: Counted::default(),
            flaps_until: None,
            left_out: 0,
        })
    }

    /// Runs forever, and reopens a lost stream with exponential backoff.
    pub(super) async fn live(mut self) {
        let mut pause = FIRST_PAUSE;
        loop {
            let mut course = Course::default();
            match self.stream(&mut course).await {
                Ok(never) => match never {},
                Err(error) => {
                    self.decider = error
                        .downcast_ref()
                        .map(proto::redirect::addresses)
                        .unwrap_or_default()
                        .into_iter()
                        .next();
                    if self.decider.is_some() {
                        pause = FIRST_PAUSE;
                    } else {
                        self.tally.error(format!("{error:#}"));
                    }
                }
            }
            if course.has_reported {
                self.tally.lost(course.answered);
                pause = FIRST_PAUSE;
            }
            // Add jitter, so that the agents do not reconnect all at once.
            tokio::time::sleep(pause.mul_f64(0.5 + fastrand::f64() / 2.0)).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    async fn stream(&mut self, course: &mut Course) -> Result<std::convert::Infallible> {
        self.boot().await?;
        let (sender, mut answers) = self.open().await?;
        self.welcome(course, &mut answers).await?;
        let begun = tokio::time::Instant::now();
        let first = HEARTBEAT.mul_f64(fastrand::f64());
        let mut heartbeats = every(begun + first, HEARTBEAT);
        let mut events = every(begun + EVENT_TICK.mul_f64(fastrand::f64()), EVENT_TICK);
        let mut flaps = every(begun, FLAP_TICK);
        let mut cables = every(begun + CABLE_TICK.mul_f64(fastrand::f64()), CABLE_TICK);
        let mut site = every(begun, SITE_TICK);
        let flaps_until = self.part.flaps_for.map(|time| Instant::now() + time);
        self.flaps_until = self.flaps_until.or(flaps_until);
        let sends_events = self.part.events_per_second > 0.0;
        loop {
            tokio::select! {
                answer = answers.message() => {
                    let answer = answer?.context("the collector ended the stream")?;
                    self.take(course, answer)?;
                }
                room = sender.reserve(), if !course.waiting.is_empty() => {
                    let room = room.context("the connection ended")?;
                    if let Some(message) = course.waiting.pop_front() {
                        room.send(message);
                    }
                }
                _ = heartbeats.tick() => self.heartbeat(course)?,
                _ = events.tick(), if sends_events => self.send_event(course)?,
                _ = flaps.tick(), if self.part.flaps => self.flap(course)?,
                _ = cables.tick(), if self.part.pulls_cables => self.pull_or_plug(course)?,
                _ = site.tick(), if self.part.site.is_some() => self.follow_site(course)?,
            }
        }
    }

    /// Waits until a node of the demo's site reaches the collector, and reads its facts.
    async fn boot(&mut self) -> Result<()> {
        let Some(site) = &mut self.part.site else {
            return Ok(());
        };
        while !site.is_connected()? {
            tokio::time::sleep(SITE_TICK).await;
        }
        if let Some(update) = site.update()? {
            (self.facts, self.boot_id) = (update.all.facts, update.all.boot_id);
        }
        Ok(())
    }

    /// Reports what has changed in the demo's site. Ends the stream if the node is off or cut off.
    fn follow_site(&mut self, course: &mut Course) -> Result<()> {
        let Some(site) = &mut self.part.site else {
            return Ok(());
        };
        ensure!(site.is_connected()?, "the node is off or cut off");
        let Some(update) = site.update()? else {
            return Ok(());
        };

        self.facts = update.all.facts;
        let boot_id = std::mem::replace(&mut self.boot_id, update.all.boot_id);
        ensure!(boot_id == self.boot_id, "the node has rebooted");
        for event in update.events {
            self.spool.add(v1::event::Event::ChangeJson(event));
        }
        self.send_change(course, report::sent(&update.changed, boottime_ms()?), false)?;
        self.send_events(course)
    }

    async fn open(
        &self,
    ) -> Result<(
        mpsc::Sender<v1::AgentMessage>,
        Streaming<v1::CollectorMessage>,
    )> {
        let address = self
            .decider
            .as_ref()
            .or(fastrand::choice(&self.addresses))
            .context("no address is known")?;
        let channel = dial(address, Arc::clone(&self.tls)).await?;
        let (sender, receiver) = mpsc::channel(UNDER_WAY);
        let node = self.part.claims_node.as_ref();
        let node = node.unwrap_or(&self.enrolled.node);
        let hello = v1::Hello {
            cluster: Some(v1::Cluster {
                id: self.enrolled.cluster.clone(),
                name: self.enrolled.cluster_name.clone(),
            }),
            node: node.clone(),
            agent: Some(software(&self.part.version)),
            boot_id: self.boot_id.clone(),
            spool_id: self.spool.id.clone(),
            spool_first: self.spool.first(),
            spool_next: self.spool.next(),
            authority: self.authority.clone(),
            instance: self.instance.clone(),
        };
        sender.send(message(Said::Hello(hello))?).await?;
        let mut client = FleetClient::new(channel);
        let pack = if self.part.is_lifelike {
            report::pack
        } else {
            std::convert::identity
        };
        let answers = client
            .stream(ReceiverStream::new(receiver).map(pack))
            .await?;
        Ok((sender, answers.into_inner()))
    }

    /// Waits for `Welcome`, then sends a report, a heartbeat and the pending events.
    async fn welcome(
        &mut self,
        course: &mut Course,
        answers: &mut Streaming<v1::CollectorMessage>,
    ) -> Result<()> {
        let first = answers
            .message()
            .await?
            .context("the collector sent nothing")?;
        let Some(Answer::Welcome(welcome)) = first.message else {
            bail!("the collector did not begin with Welcome");
        };
        self.authority = welcome.authority;
        self.tally.welcomed();
        self.keep(welcome.events_kept_up_to);
        self.spool.rewind();
        self.report(course)?;
        self.heartbeat(course)?;
        self.send_events(course)
    }

    fn take(&mut self, course: &mut Course, answer: v1::CollectorMessage) -> Result<()> {
        match answer.message {
            Some(Answer::HeartbeatAnswer(answer)) => self.heartbeat_answered(course, answer.number),
            Some(Answer::EventsKept(kept)) if kept.spool_id == self.spool.id => {
                self.keep(kept.up_to);
                self.send_events(course)?;
            }
            Some(Answer::Probe(probe)) => {
                let answer = v1::ProbeAnswer {
                    id: probe.id,
                    answer: Some(answer_probe(probe.question.as_ref())?),
                };
                course
                    .waiting
                    .push_back(message(Said::ProbeAnswer(answer))?);
            }
            // A newer collector can send unknown messages.
            Some(Answer::Welcome(_) | Answer::EventsKept(_)) | None => {}
        }
        Ok(())
    }

    fn heartbeat_answered(&self, course: &mut Course, number: u64) {
        while let Some((sent, at)) = course.sent.pop_front() {
            if sent > number {
                course.sent.push_front((sent, at));
                break;
            }
            if sent == number {
                course.round_trip = at.elapsed();
                self.tally.round_trip(course.round_trip);
            }
        }
        // Heartbeats are sent after the report, so the first reply shows that the report has
        // arrived.
        if !course.answered {
            course.answered = true;
            self.tally.answered();
        }
    }

    fn keep(&mut self, up_to: u64) {
        let events = self.spool.kept(up_to);
        if events > 0 {
            let Enrolled { cluster, node, .. } = &self.enrolled;
            self.tally
                .kept(cluster, node, &to_hex(&self.spool.id), up_to, events);
        }
    }

    fn report(&self, course: &mut Course) -> Result<()> {
        course.has_reported = true;
        let report = v1::Report {
            facts: report::sent(&self.facts, boottime_ms()?),
        };
        course.waiting.push_back(message(Said::Report(report))?);
        Ok(())
    }

    fn heartbeat(&mut self, course: &mut Course) -> Result<()> {
        if self.part.is_changing.load(Ordering::Relaxed)
            && fastrand::u64(..100) < HEARTBEAT.as_secs()
        {
            self.pending += 1.0;
            self.send_event(course)?;
            self.move_cable(course)?;
        }
        self.tally.add(&mut self.counted);
        course.heartbeats += 1;
        if self.part.is_lifelike
            && course.heartbeats >= 30
            && let Some(measures) =
                report::measures(&self.facts, course.heartbeats + self.phase, boottime_ms()?)
        {
            self.send_change(course, Some(measures), true)?;
        }
        if course.sent.len() < MAX_HEARTBEATS {
            course.sent.push_back((course.heartbeats, Instant::now()));
        }
        let has_ages = course.heartbeats.is_multiple_of(AGES_EVERY);
        let aged = self
            .facts
            .iter()
            .filter(|_| has_ages)
            .map(|fact| (fact.family, 1));
        let (aged, age_s) = aged.unzip();
        let heartbeat = v1::Heartbeat {
            aged,
            age_s,
            number: course.heartbeats,
            unix_ms: unix_ms()?,
            round_trip_us: u32::try_from(course.round_trip.as_micros()).unwrap_or(u32::MAX),
            dropped: (self.left_out > 0).then_some(v1::Dropped {
                events: 0,
                announcements: self.left_out,
            }),
            ..Default::default()
        };
        course
            .waiting
            .push_back(message(Said::Heartbeat(heartbeat))?);
        Ok(())
    }

    fn send_event(&mut self, course: &mut Course) -> Result<()> {
        self.pending += self.part.events_per_second * EVENT_TICK.as_secs_f64();
        while self.pending >= 1.0 {
            self.pending -= 1.0;
            if self.spool.add_event() {
                self.counted.events_made += 1;
            } else {
                self.counted.events_not_made += 1;
            }
        }
        self.send_events(course)
    }

    fn send_events(&mut self, course: &mut Course) -> Result<()> {
        while course.waiting.len() < UNDER_WAY {
            let Some(events) = self.spool.batch() else {
                break;
            };
            course.waiting.push_back(message(Said::Events(events))?);
        }
        Ok(())
    }

    fn flap(&mut self, course: &mut Course) -> Result<()> {
        if self.flaps_until.is_some_and(|end| end <= Instant::now()) {
            self.part.flaps = false;
            self.send_carrier(course)?;
            self.tally.flapped(&self.enrolled.node, course.carrier);
            return Ok(());
        }
        for _ in 0..FLAPS_A_TICK {
            course.carrier = !course.carrier;
            if course.waiting.len() >= MAX_WAITING {
                self.counted.deltas_left_out += 1;
                self.left_out += 1;
                continue;
            }
            self.send_carrier(course)?;
        }
        Ok(())
    }

    fn pull_or_plug(&mut self, course: &mut Course) -> Result<()> {
        if fastrand::u8(0..CABLE_CHANGES) > 0 {
            return Ok(());
        }
        self.move_cable(course)
    }

    fn move_cable(&mut self, course: &mut Course) -> Result<()> {
        course.is_pulled = !course.is_pulled;
        let change = report::cable(&self.facts, !course.is_pulled, boottime_ms()?, unix_ms()?);
        self.send_change(course, change, false)
    }

    fn send_carrier(&mut self, course: &mut Course) -> Result<()> {
        let change = report::flap(&self.facts, course.carrier, boottime_ms()?, unix_ms()?);
        self.send_change(course, change, false)
    }

    fn send_change(
        &mut self,
        course: &mut Course,
        change: impl IntoIterator<Item = v1::Fact>,
        only_measures: bool,
    ) -> Result<()> {
        let delta = v1::Delta {
            facts: change.into_iter().collect(),
            only_measures,
        };
        self.counted.deltas += 1;
        course.waiting.push_back(message(Said::Delta(delta))?);
        Ok(())
    }
}

/// Answers that `/etc/pve` works and that the tests have run. The facts already have their results.
fn answer_probe(question: Option<&Question>) -> Result<ProbeAnswer> {
    Ok(match question {
        Some(Question::EtcPve(_) | Question::CheckGuests(_) | Question::Rehearse(_)) => {
            ProbeAnswer::Json("true".to_owned())
        }
        Some(Question::NetworkTest(_)) => {
            ProbeAnswer::Json(serde_json::to_string(&StepAnswer::default())?)
        }
        _ => ProbeAnswer::Failed(ReadError::other("a simulated agent runs no programs").into()),
    })
}

fn every(from: tokio::time::Instant, period: Duration) -> Interval {
    let mut ticks = interval_at(from, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

pub(super) fn message(content: Said) -> Result<v1::AgentMessage> {
    Ok(v1::AgentMessage {
        boottime_ms: boottime_ms()?,
        message: Some(content),
    })
}

fn boottime_ms() -> Result<u64> {
    let now = Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME)?);
    Ok(u64::try_from(now.as_millis())?)
}

fn unix_ms() -> Result<i64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(i64::try_from(now.as_millis())?)
}
