//! Runs one test case in corosync's simulator and in the model, and compares every node after every
//! action.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use facts::parse::corosync_conf;
use quorum::cluster::Voters;
use quorum::config::QuorumConfig;
use quorum::event::{Event, QdeviceState};

use super::draw::{Act, DrawnCase};
use super::explain::{Explanation, PlayRecord, explain};
use super::table::{PAUSE, SimulatorState, ids};
use super::vqsim::{FormerAnswers, Vqsim};

/// The wait for the last-man-standing timer to expire. Generated cases set it to 100 ms.
const PAUSE_LAST_MAN: Duration = Duration::from_millis(600);

/// A simulator command that makes all nodes recount their votes.
///
/// corosync does its final count after a barrier, when every node has received all messages. The
/// simulator has no barrier: a node counts as soon as it has sent its own. Re-forming the same
/// memberships compensates for that, and a qdevice command for no node does exactly this.
const SYNC_ALL: &str = "qdevice off";

pub(crate) enum PlayOutcome {
    Agreed {
        acts: usize,
        answers: usize,
        /// The likeliest message order did not match, so others were searched.
        other_order: bool,
    },
    RefusedByBoth,
    Disagreed(Disagreement),
}

/// The point at which simulator and model differ.
#[derive(Debug, Clone)]
pub(crate) struct Disagreement {
    pub(crate) case: DrawnCase,
    /// The number of scenario actions run so far; 0 is the initial state.
    after: usize,
    what: String,
}

/// Runs the case in the simulator and in the model.
pub(crate) fn play(case: &DrawnCase) -> Result<PlayOutcome> {
    let text = case.corosync_conf();
    let conf = corosync_conf::parse(&text).context("the drawn corosync.conf cannot be read")?;
    if let Some(bad) = conf.bad_lines.first() {
        bail!("the drawn corosync.conf cannot be read: {bad}");
    }
    let disagreed = |after, what| {
        Ok(PlayOutcome::Disagreed(Disagreement {
            case: case.clone(),
            after,
            what,
        }))
    };
    let config = QuorumConfig::new(&conf.value);
    let pause = match &config {
        Ok(config) if config.last_man_standing => PAUSE_LAST_MAN,
        _ => PAUSE,
    };
    let mut vqsim = Vqsim::start(&text)?;
    let begun = vqsim.settled(case.nodes.len(), &FormerAnswers::default(), pause);
    let config = match (config, &vqsim.refused) {
        (Err(_), Some(_)) => return Ok(PlayOutcome::RefusedByBoth),
        (Err(refusal), None) => {
            return disagreed(
                0,
                format!("the model refuses ({refusal}), corosync does not"),
            );
        }
        (Ok(_), Some(refused)) => {
            return disagreed(
                0,
                format!("corosync refuses ({refused}), the model does not"),
            );
        }
        (Ok(config), None) => config,
    };
    begun?;
    let records = record(case, &mut vqsim, pause)?;
    let answers = records.iter().map(|record| record.answers.len()).sum();
    // The simulator starts without a qdevice.
    let start = Voters::started(config, QdeviceState::Away);
    let agreed = |other_order| PlayOutcome::Agreed {
        acts: case.acts.len(),
        answers,
        other_order,
    };
    match explain(&start, &records) {
        Explanation::Plain => Ok(agreed(false)),
        Explanation::OtherOrder => Ok(agreed(true)),
        Explanation::None { after, what } => disagreed(after, what),
    }
}

/// Runs the case's actions in the simulator and records every node's answers.
fn record(case: &DrawnCase, vqsim: &mut Vqsim, pause: Duration) -> Result<Vec<PlayRecord>> {
    let mut table = SimulatorState::new(case);
    vqsim.command(SYNC_ALL)?;
    let mut last = vqsim.settled(table.running.len(), &FormerAnswers::default(), pause)?;
    let mut records = vec![PlayRecord {
        after: 0,
        qdevice: None,
        events: table.all_form(),
        answers: last.clone(),
    }];
    for (index, act) in case.acts.iter().enumerate() {
        for step in table.steps(act) {
            vqsim.command(&step.command)?;
            let unchanged = FormerAnswers::new(&last, &step.new_ring);
            vqsim.settled(table.running.len(), &unchanged, step.pause.max(pause))?;
            vqsim.command(SYNC_ALL)?;
            last = vqsim.settled(table.running.len(), &FormerAnswers::default(), pause)?;
            records.push(PlayRecord {
                after: index + 1,
                qdevice: step.qdevice,
                events: step.events.into_iter().chain(table.all_form()).collect(),
                answers: last.clone(),
            });
        }
    }
    Ok(records)
}

/// Minimizes a failing case by removing actions while simulator and model still disagree. A case
/// that agrees on a rerun is kept whole: one of the two had not settled.
pub(crate) fn shrink(found: &Disagreement) -> Disagreement {
    let mut smallest = found.clone();
    smallest.case.acts.truncate(found.after);
    let mut index = 0;
    while index < smallest.case.acts.len() {
        let mut smaller = smallest.case.clone();
        smaller.acts.remove(index);
        match play(&smaller) {
            Ok(PlayOutcome::Disagreed(disagreement)) => smallest = disagreement,
            _ => index += 1,
        }
    }
    smallest
}

impl DrawnCase {
    /// Formats the case for crates/quorum/testdata. `UPDATE_EXPECT=1` fills in the model's answers.
    pub(crate) fn as_scenario(&self) -> String {
        let conf = self.corosync_conf();
        let mut text = format!("conf\n{conf}----\n\nstart without qdevice\n----\n");
        for act in &self.acts {
            text.push_str(&format!("\n{act}\n----\n"));
        }
        text
    }
}

impl Disagreement {
    pub(crate) fn as_scenario(&self) -> String {
        format!("# {self}\n\n{}", self.case.as_scenario())
    }
}

impl fmt::Display for Act {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down(id) => write!(f, "down {id}"),
            Self::Up(id) => write!(f, "up {id}"),
            Self::Split(groups) => {
                let groups = groups
                    .iter()
                    .map(|group| ids(group.iter().copied()))
                    .collect();
                Event::Split(groups).fmt(f)
            }
            Self::Join => f.write_str("join"),
            Self::Qdevice(on) => write!(f, "qdevice {}", if *on { "on" } else { "off" }),
        }
    }
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self
            .after
            .checked_sub(1)
            .and_then(|last| self.case.acts.get(last))
        {
            None => write!(f, "at the start: {}", self.what),
            Some(act) => write!(f, "after act {} ({act}): {}", self.after, self.what),
        }
    }
}

impl fmt::Display for PlayOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agreed {
                acts,
                answers,
                other_order,
            } => {
                let order = if *other_order {
                    ", not in the likeliest order"
                } else {
                    ""
                };
                write!(
                    f,
                    "agrees: {acts} acts, {answers} answers of nodes compared{order}"
                )
            }
            Self::RefusedByBoth => f.write_str("agrees: both refuse the configuration"),
            Self::Disagreed(disagreement) => disagreement.fmt(f),
        }
    }
}
