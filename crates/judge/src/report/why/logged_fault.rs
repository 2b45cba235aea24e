//! Finds the faults that a node logged. The agent's [`Digest`] decides which symptoms of a host count.

use facts::journal::past::{Boot, NodePast};
use facts::journal::{Certainty, Daemon, Digest, JournalEvent, Meaning, SymptomKind};
use facts::name::{IfaceName, NodeName};

use super::outage::PAUSE;
use super::timeline::{BOOTING, Moment, What};

/// More lines of one shape than this make no symptom more certain.
const MAX_REPLAYED: u64 = 64;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LoggedFault {
    Host(SymptomKind),
    CardHung(Option<IfaceName>),
    BondDown,
    DaemonFailed(Daemon),
    PmxcfsFailed,
    HaLoopSlow,
    WatchdogNear,
    TokenLost,
}

impl LoggedFault {
    /// Returns the fault that a single line proves.
    fn of_line(line: &JournalEvent, is_booting: bool) -> Option<Self> {
        Some(match line.meaning.as_ref()? {
            Meaning::CardHung => Self::CardHung(line.card.clone()),
            // A new bond has no port yet.
            Meaning::NoActivePort if !is_booting => Self::BondDown,
            Meaning::DaemonCrashed | Meaning::DaemonFailed => Self::DaemonFailed(line.daemon?),
            Meaning::PmxcfsFailed => Self::PmxcfsFailed,
            Meaning::HaLoopSlow => Self::HaLoopSlow,
            Meaning::WatchdogNear => Self::WatchdogNear,
            Meaning::TokenLost => Self::TokenLost,
            _ => return None,
        })
    }
}

/// The lines of one fault, without a long pause.
struct Series<'a> {
    moment: Moment,
    /// The last line, if the agent judges this fault.
    symptom_line: Option<&'a JournalEvent>,
    is_certain: bool,
}

/// Returns one moment for each series of lines that shows a fault.
pub(super) fn find_faults(name: &NodeName, node: &NodePast, boot: &Boot) -> Vec<Moment> {
    let mut digest = Digest::default();
    let mut all: Vec<Series<'_>> = Vec::new();
    for line in &boot.lines {
        let fold = node.fold_of(line);
        let copies = if line.is_fault() { fold.count } else { 1 };
        for _ in 0..copies.min(MAX_REPLAYED) {
            digest.add(line);
        }

        let at = line.time.unwrap_or(boot.first).as_millisecond();
        let is_booting = at < boot.first.as_millisecond() + BOOTING;
        let (fault, pause, is_certain, symptom_line) = match LoggedFault::of_line(line, is_booting)
        {
            Some(_) if digest.is_planned_work(line) => continue,
            Some(fault) => (fault, PAUSE, true, None),
            None if line.is_fault() => {
                let Some(symptom) = digest.symptom_of(line) else {
                    continue;
                };
                let expiry = symptom.until.map_or(0, |until| until.as_millisecond() - at);
                let is_certain = symptom.certainty == Certainty::Certain;
                (
                    LoggedFault::Host(symptom.kind),
                    expiry,
                    is_certain,
                    Some(line),
                )
            }
            None => continue,
        };

        let mut moment = Moment::new(at, name, What::LoggedFault(fault));
        moment.until += fold.span_ms;
        let mut earlier = all.iter_mut();
        match earlier.rfind(|series| series.moment.what == moment.what) {
            Some(series) if at - series.moment.until <= pause => {
                series.moment.until = series.moment.until.max(moment.until);
                series.is_certain |= is_certain;
                series.symptom_line = symptom_line;
            }
            _ => all.push(Series {
                moment,
                symptom_line,
                is_certain,
            }),
        }
    }

    // The agent withdraws the errors of a disk that turns out to be removable.
    all.retain(|series| {
        let line = series.symptom_line;
        series.is_certain && line.is_none_or(|line| digest.symptom_of(line).is_some())
    });
    all.into_iter().map(|series| series.moment).collect()
}
