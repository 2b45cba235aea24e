//! The cases of the sweep: their defects, how they are played, and how their messages are graded.

use std::collections::BTreeMap;
use std::fmt;

use alerts::alert::MessageKind;
use site::{Defect, Part, Site};

use crate::lab::{Lab, Notification};
use crate::promises::{Trial, Work};
use crate::truth::{Relation, Truth};

/// The time from the last defect to the repair.
const BROKEN_MS: u64 = 300_000;
/// The shortest and the longest time for which a case goes on after the repair.
const MIN_REPAIRED_MS: u64 = 180_000;
const MAX_REPAIRED_MS: u64 = 1_200_000;

#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) site: String,
    pub(crate) defects: Vec<(Part, Defect)>,
    /// The time between two defects.
    pub(crate) gap_ms: u64,
}

/// The grade of a case. If several apply, it gets the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Grade {
    /// No need in use is touched, and no alert names only healthy elements.
    Harmless,
    /// Each defect has at most one alert, is named, and is resolved once.
    Exact,
    /// The same, but an alert names only [`Relation::Nearest`] elements.
    Nearest,
    /// A RESOLVED is missing, doubled, or comes before the repair.
    BadEnd,
    Several,
    /// No alert names the broken part.
    Vague,
    Silent,
    /// An alert names only healthy elements.
    Wrong,
}

impl Grade {
    pub(crate) fn is_miss(self) -> bool {
        self > Self::Nearest
    }
}

pub(crate) struct Outcome {
    pub(crate) case: Case,
    pub(crate) touches_need: bool,
    pub(crate) grade: Grade,
    pub(crate) repaired_ms: u64,
    pub(crate) trials: Vec<Trial>,
    pub(crate) notifications: Vec<Notification>,
}

/// Returns each defect of each part of a site.
pub(crate) fn defects_of(site: &Site) -> Vec<(Part, Defect)> {
    let has_jumbo = |switch: &str| {
        let ports = site.ports_of(switch);
        ports.iter().any(|port| site.cards[&port.card].jumbo)
    };

    let mut parts = Vec::new();
    for (port, card) in site.ports() {
        if site.switch_of(&port).is_some() {
            parts.push((Part::Cable(port.clone()), card.jumbo));
            parts.push((Part::Port(port), card.jumbo));
        } else if card.next.is_some() {
            parts.push((Part::Cable(port), card.jumbo));
        }
    }
    for switch in site.switches() {
        parts.push((Part::Switch(switch.to_owned()), has_jumbo(switch)));
    }
    for (one, other) in &site.switch_links {
        parts.push((Part::SwitchLink(one.clone(), other.clone()), has_jumbo(one)));
    }
    for storage in site.storages.values().filter(|storage| !storage.backup) {
        let host = site.host_with(&storage.server);
        parts.extend(host.map(|host| (Part::Host(host.to_owned()), storage.jumbo)));
    }

    let mut defects = Vec::new();
    for (part, is_jumbo) in parts {
        let too_small = Defect::TooSmall(if is_jumbo { 1_500 } else { 1_400 });
        // A dead port looks like a dead cable. Without a card at either end, dead looks like mute.
        let of_part = match part {
            Part::Cable(_) | Part::Switch(_) => {
                vec![Defect::Dead, Defect::Mute, Defect::Lossy(5), too_small]
            }
            Part::Port(_) => vec![Defect::Mute, Defect::Lossy(20), too_small],
            Part::SwitchLink(..) | Part::Host(_) => vec![Defect::Dead, Defect::Lossy(5), too_small],
        };
        defects.extend(of_part.into_iter().map(|defect| (part.clone(), defect)));
    }
    defects
}

impl Case {
    /// Returns the healthy site, and each of its defects alone.
    pub(crate) fn singles(site: &Site) -> Vec<Self> {
        let singles = defects_of(site).into_iter().map(|defect| vec![defect]);
        let cases = [Vec::new()].into_iter().chain(singles).map(|defects| Self {
            site: site.name.clone(),
            defects,
            gap_ms: 0,
        });
        cases.collect()
    }

    /// Draws two defects that are not on the same cable, so that neither hides the other.
    pub(crate) fn random_pair(site: &Site, random: &mut fastrand::Rng) -> Self {
        let all = defects_of(site);
        loop {
            let (first, second) = (random.choice(&all).unwrap(), random.choice(&all).unwrap());
            let ports = first.0.ports(site);
            if first.0 != second.0 && !second.0.ports(site).iter().any(|port| ports.contains(port))
            {
                return Self {
                    site: site.name.clone(),
                    defects: vec![first.clone(), second.clone()],
                    gap_ms: if random.bool() { 120_000 } else { 0 },
                };
            }
        }
    }

    /// Plays the case on a copy of the healthy site.
    pub(crate) fn play(&self, healthy: &Lab) -> Outcome {
        let mut lab = healthy.clone();
        // The case without a defect answers for the messages while the collector started.
        if !self.defects.is_empty() {
            lab.begin_case(self.seed());
        }

        let mut truths = Vec::new();
        for (part, defect) in &self.defects {
            let mut truth = Truth::new(&healthy.simulator, part, *defect);
            if !truths.is_empty() {
                // The first defect can move traffic to the second.
                lab.advance(self.gap_ms);
                truth
                    .needs
                    .extend(lab.simulator.needs_touched_by(part, *defect).unwrap());
            }
            truths.push(truth);
            lab.play(&format!("{part} {defect}"));
        }
        lab.advance(BROKEN_MS);
        let trials = Vec::from_iter(
            Work::choose(&lab, self.seed())
                .iter()
                .map(|work| work.try_on(&lab)),
        );

        let repaired_ms = lab.elapsed_ms();
        for (part, _) in &self.defects {
            lab.play(&format!("{part} is repaired"));
        }
        lab.advance(MIN_REPAIRED_MS);
        while !lab.is_quiet() && lab.elapsed_ms() < repaired_ms + MAX_REPAIRED_MS {
            lab.advance(30_000);
        }

        Outcome {
            case: self.clone(),
            touches_need: truths.iter().any(|truth| !truth.needs.is_empty()),
            grade: grade(&truths, &lab, repaired_ms),
            repaired_ms,
            trials,
            notifications: lab.notifications,
        }
    }

    /// Derives a seed from the name, so that a case plays alone as it does among others.
    fn seed(&self) -> u64 {
        let name = self.to_string();
        name.bytes().fold(0, |seed, byte| {
            seed.wrapping_mul(31).wrapping_add(byte.into())
        })
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let defects = self.defects.iter();
        let events = Vec::from_iter(defects.map(|(part, defect)| format!("{part} {defect}")));
        match (events.is_empty(), self.gap_ms) {
            (true, _) => write!(f, "{}: no defect", self.site),
            (false, 0) => write!(f, "{}: {}", self.site, events.join(" and ")),
            (false, _) => write!(f, "{}: {}", self.site, events.join(" and then ")),
        }
    }
}

pub(crate) fn grade(truths: &[Truth<'_>], lab: &Lab, repaired_ms: u64) -> Grade {
    let mut alerts = Vec::from_iter(&lab.notifications);
    alerts.retain(|notification| !notification.kind.is_end());
    for alert in &alerts {
        let mut relations = truths
            .iter()
            .map(|truth| truth.relation(alert, &lab.troubled));
        if relations.all(|relation| relation == Relation::Healthy) {
            return Grade::Wrong;
        }
    }

    let mut grade = Grade::Harmless;
    for truth in truths.iter().filter(|truth| !truth.needs.is_empty()) {
        let relations = alerts
            .iter()
            .map(|alert| truth.relation(alert, &lab.troubled));
        grade = grade.max(match relations.max() {
            Some(Relation::Exact) => Grade::Exact,
            Some(Relation::Nearest) => Grade::Nearest,
            Some(Relation::Affected | Relation::Healthy) => Grade::Vague,
            None => Grade::Silent,
        });
    }

    if grade == Grade::Harmless {
        grade
    } else if alerts.len() > truths.len() {
        grade.max(Grade::Several)
    } else if !ends_well(&lab.notifications, repaired_ms) {
        grade.max(Grade::BadEnd)
    } else {
        grade
    }
}

/// Whether each thread has exactly one end: a RESOLVED after the repair.
fn ends_well(notifications: &[Notification], repaired_ms: u64) -> bool {
    let mut ends: BTreeMap<_, Vec<&Notification>> = BTreeMap::new();
    for notification in notifications {
        let of_thread = ends.entry(notification.thread).or_default();
        of_thread.extend(notification.kind.is_end().then_some(notification));
    }

    ends.values().all(|ends| match ends.as_slice() {
        [end] => end.kind == MessageKind::Over && end.at_ms > repaired_ms,
        _ => false,
    })
}
