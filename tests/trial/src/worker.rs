//! Runs one trial inside its sandbox: listens, asks, acts and measures.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail};
use site::Event;

use crate::ceph_cost;
use crate::plan::Trial;
use crate::record::{Followed, Need, Phase, Record, Step, Truth};
use crate::replay::Replay;
use crate::rig::{Quorate, Rig, limits, rollout};
use crate::sandbox::{OUTPUT, RECORD_FILE, RECORDING_FILE, TRIAL_FILE, Task};

/// How long Quorate has to report a fault, and how long a healthy site must stay quiet.
const LISTEN: Duration = Duration::from_secs(120);
/// The same in a trial with a repair, for the fault and again for its end.
const LISTEN_WITH_REPAIR: Duration = Duration::from_secs(240);
/// The time between two events that overlap.
const SOON: Duration = Duration::from_secs(5);
/// How long Quorate sees the healthy site before the first event.
const LEAD_IN: Duration = Duration::from_secs(30);
/// How long a saved network change exists before the question.
const PREPARATION: Duration = Duration::from_secs(5);
/// The time in which corosync notices a loss: its token and consensus timeouts, and a margin.
const DETECTION: Duration = Duration::from_secs(25);
/// An outage of this length is harm. A bond fails over in about a second, corosync regroups in 15 s,
/// and HA fences after 60 s.
const MAX_OUTAGE: Duration = Duration::from_secs(30);
/// How long all needs must keep working, so that one which comes and goes does not pass.
const STABLE: Duration = Duration::from_secs(20);
/// The time that a node gets to rejoin after its services have started.
const REJOIN: Duration = Duration::from_secs(90);
/// The pause between two measurements.
const PAUSE: Duration = Duration::from_secs(3);

pub(crate) fn run() -> Result<()> {
    let output = Path::new(OUTPUT);
    let (trial, task) = serde_json::from_slice(&fs::read(output.join(TRIAL_FILE))?)?;
    let record = match task {
        Task::Conduct { version } => serde_json::to_vec(&conduct(trial, version)?)?,
        Task::Follow => serde_json::to_vec(&follow(&trial)?)?,
        Task::MeasureCeph => serde_json::to_vec(&ceph_cost::measure(&trial)?)?,
        Task::MeasureTestSafety => serde_json::to_vec(&limits::measure_safety(&trial.site)?)?,
        Task::MeasureTestCost => serde_json::to_vec(&limits::measure_cost(&trial.site)?)?,
        Task::Rollout(trouble) => serde_json::to_vec(&rollout::conduct(&trial.site, trouble)?)?,
    };
    Ok(fs::write(output.join(RECORD_FILE), record)?)
}

fn conduct(trial: Trial, version: String) -> Result<Record> {
    let started = Instant::now();
    let progress = |step: &str| println!("{:>4} s  {step}", started.elapsed().as_secs());
    let rig = &mut Rig::build(&trial.site)?;
    progress("the site is healthy");
    let mut before_fault = None;
    if let Some(event @ Event::FromStart(_)) = trial.events.first() {
        before_fault = Some(rig.measure()?);
        rig.inject(event)?;
    }
    let installation = Instant::now();
    let quorate = &Quorate::install(rig, &trial.events)?;
    let setup_s = started.elapsed().as_secs();
    progress("Quorate is running");

    let quiet = if trial.events.is_empty() {
        LISTEN
    } else {
        LEAD_IN
    };
    let mut phases = Vec::new();
    let healthy = match before_fault {
        Some(truth) => {
            let window = installation.elapsed() + LISTEN;
            phases.push(listen(rig, quorate, installation, window)?);
            Phase {
                truth,
                ..Phase::default()
            }
        }
        None => listen(rig, quorate, started, started.elapsed() + quiet)?,
    };
    play_remaining(rig, quorate, &trial, &healthy, &mut phases, progress)?;

    let action = &trial.action;
    rig.prepare(action)?;
    rig.idle(PREPARATION)?;
    let forecast = quorate.forecast_action(rig, action)?;
    let verdict = quorate.check(rig, action)?;
    progress(&verdict.sentence);
    rig.ensure_on_time()?;
    let before = &phases.last().unwrap_or(&healthy).truth;
    rig.perform(action)?;
    let during = settle(rig, before, DETECTION + STABLE, |_| MAX_OUTAGE)?;
    progress(&action.to_string());
    let mut after = None;
    if let Some(node) = action.rebooted() {
        rig.boot(node)?;
        let limit = |need: &Need| match during.working.contains(need) {
            true => MAX_OUTAGE,
            false => REJOIN,
        };
        after = Some(settle(rig, before, STABLE, limit)?);
        progress("the node has started again");
    }
    quorate.export(rig)?;
    Ok(Record {
        trial,
        version,
        setup_s,
        healthy,
        phases,
        verdict,
        forecast,
        during,
        after,
    })
}

fn follow(trial: &Trial) -> Result<Followed> {
    let rig = &mut Rig::build(&trial.site)?;
    let quorate = &Quorate::install(rig, &trial.events)?;
    rig.idle(LEAD_IN)?;

    let mut before = rig.measure()?;
    for event in &trial.events {
        let start = Instant::now();
        rig.inject(event)?;
        quorate.test_frames(rig)?;
        // The slowest alerts take nearly all of the usual time.
        let phase = listen(rig, quorate, start, LISTEN + LEAD_IN)?;

        // Receivers get only the sentence, so the step's type comes from a replay.
        quorate.export(rig)?;
        let recording = Path::new(OUTPUT).join(RECORDING_FILE);
        let replay = Replay::of_file(Path::new("quorate-collector"), &recording)?;
        for sent in replay.news_in(&phase) {
            if let Some(step) = sent.news.step.as_ref().filter(|step| step.node().is_some()) {
                println!("{}", sent.text);
                return try_step(rig, quorate, (step, sent.problem), &before, &phase.truth);
            }
        }
        before = phase.truth;
    }
    bail!("no alert had a command or an edit")
}

fn try_step(
    rig: &mut Rig,
    quorate: &Quorate,
    (step, problem): (&Step, u64),
    healthy: &Truth,
    faulty: &Truth,
) -> Result<Followed> {
    rig.follow(step)?;
    let repairs = !matches!(step, Step::Read { .. });
    let wanted = if repairs { healthy } else { faulty };
    let after = settle(rig, wanted, STABLE, |_| REJOIN)?;

    let mut is_repaired = repairs && after.harmed_since(healthy).next().is_none();
    if is_repaired && faulty.harmed_since(healthy).next().is_none() {
        let deadline = Instant::now() + LISTEN_WITH_REPAIR;
        is_repaired = false;
        while !is_repaired && Instant::now() < deadline {
            rig.idle(PAUSE)?;
            let mut problems = quorate.problems(rig)?.into_iter();
            is_repaired = problems.any(|it| it.has_number(problem) && it.closed.is_some());
        }
    }

    Ok(Followed {
        step: step.clone(),
        is_repaired,
        harmed: after.harmed_since(faulty).map(Need::to_string).collect(),
    })
}

/// Plays the events that have no phase yet, and adds one for each.
fn play_remaining(
    rig: &mut Rig,
    quorate: &Quorate,
    trial: &Trial,
    healthy: &Phase,
    phases: &mut Vec<Phase>,
    progress: impl Fn(&str),
) -> Result<()> {
    let mut overlap_began = None;
    for (index, event) in trial.events.iter().enumerate().skip(phases.len()) {
        progress(&event.to_string());
        if trial.soon.contains(&(index + 1)) {
            overlap_began.get_or_insert_with(Instant::now);
            phases.push(play_briefly(rig, event, phases.last().unwrap_or(healthy))?);
        } else {
            let began = overlap_began.take();
            phases.push(play(rig, quorate, trial, event, began, &healthy.truth)?);
        }
    }
    Ok(())
}

/// Injects an event that the next one overlaps. Nothing is measured, and its messages count for that one.
fn play_briefly(rig: &mut Rig, event: &Event, previous: &Phase) -> Result<Phase> {
    let now_unix_ms = unix_ms(SystemTime::now())?;
    rig.inject(event)?;
    rig.idle(SOON)?;
    Ok(Phase {
        began_unix_ms: now_unix_ms,
        ended_unix_ms: now_unix_ms,
        problems: previous.problems.clone(),
        truth: previous.truth.clone(),
        ..Phase::default()
    })
}

/// Asks for a forecast of the event, injects it, and listens.
fn play(
    rig: &mut Rig,
    quorate: &Quorate,
    trial: &Trial,
    event: &Event,
    overlap_began: Option<Instant>,
    healthy: &Truth,
) -> Result<Phase> {
    // Nobody asks for a forecast in the seconds after a fault.
    let forecast = match overlap_began {
        Some(_) => None,
        None => quorate.forecast_event(rig, event)?,
    };
    let start = overlap_began.unwrap_or_else(Instant::now);
    let overlap = start.elapsed();
    rig.inject(event)?;

    // A fault that only frames show is known once they have run.
    let test_began = Instant::now();
    quorate.test_frames(rig)?;
    let window = match trial.events.contains(&Event::Repair) {
        true => LISTEN_WITH_REPAIR,
        false => LISTEN,
    };
    let phase = listen(rig, quorate, start, overlap + window + test_began.elapsed())?;

    if *event == Event::Repair
        && let Some(need) = phase.truth.harmed_since(healthy).next()
    {
        bail!("the repair did not restore this: {need}");
    }
    Ok(Phase { forecast, ..phase })
}

/// Collects the messages until `window` after `start`, and measures the site at the end.
fn listen(rig: &mut Rig, quorate: &Quorate, start: Instant, window: Duration) -> Result<Phase> {
    rig.idle(window.saturating_sub(start.elapsed()))?;
    Ok(Phase {
        forecast: None,
        messages: quorate.messages(start, window)?,
        problems: quorate.problems(rig)?,
        began_unix_ms: unix_ms(SystemTime::now() - start.elapsed())?,
        window_ms: window.as_millis().try_into()?,
        ended_unix_ms: unix_ms(SystemTime::now())?,
        truth: rig.measure()?,
    })
}

fn unix_ms(time: SystemTime) -> Result<i64> {
    Ok(time.duration_since(UNIX_EPOCH)?.as_millis().try_into()?)
}

/// Measures for at least `duration`, and until everything that worked `before` has been working for
/// [`STABLE`]. If an outage reaches its `limit`, that measurement is the result.
fn settle(
    rig: &mut Rig,
    before: &Truth,
    duration: Duration,
    limit: impl Fn(&Need) -> Duration,
) -> Result<Truth> {
    let start = Instant::now();
    let mut outages = Outages::default();
    loop {
        let now = start.elapsed();
        let truth = rig.measure()?;
        outages.update(truth.harmed_since(before), now);
        if outages.reaches(&limit) || (outages.0.is_empty() && now >= duration) {
            return Ok(truth);
        }
        rig.idle(PAUSE)?;
    }
}

/// When each need was first and last seen harmed. An outage ends after [`STABLE`] without harm.
#[derive(Default)]
struct Outages(BTreeMap<Need, (Duration, Duration)>);

impl Outages {
    fn update<'a>(&mut self, harmed: impl IntoIterator<Item = &'a Need>, now: Duration) {
        for need in harmed {
            let (_, last) = self.0.entry(need.clone()).or_insert((now, now));
            *last = now;
        }
        self.0.retain(|_, (_, last)| now < *last + STABLE);
    }

    fn reaches(&self, limit: impl Fn(&Need) -> Duration) -> bool {
        let mut outages = self.0.iter();
        outages.any(|(need, (first, last))| *last >= *first + limit(need))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures every 5 s, and finds a guest cut off at these times.
    fn is_harm(broken_at_s: &[u64]) -> bool {
        let mut outages = Outages::default();
        (0..100).step_by(5).any(|now_s| {
            let harmed = broken_at_s.contains(&now_s).then_some(&Need::Guest(101));
            outages.update(harmed, Duration::from_secs(now_s));
            outages.reaches(|_| MAX_OUTAGE)
        })
    }

    #[test]
    fn only_lasting_outages_are_harm() {
        assert!(!is_harm(&[0, 5, 10, 15, 20, 25]));
        assert!(is_harm(&[0, 5, 10, 15, 20, 25, 30]));
        assert!(is_harm(&[10, 25, 40]), "it comes and goes");
        assert!(!is_harm(&[0, 35]), "two short ones");
    }
}
