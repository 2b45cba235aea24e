//! Decides which lines of the present boot say that the node is failing.
//!
//! Healthy machines log errors too: firmware at each boot, a disk that spins up, a USB stick that
//! is pulled. A container can even choose the text of some kernel lines. So each kind of line needs
//! its own count before it is certain, and most expire unless they come again.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Daemon, JournalEvent, Meaning, RECENT_MINUTES, Repeat, Tally};
use crate::name::IfaceName;

/// The maximum number of symptoms in a report.
const MAX_SYMPTOMS: usize = 12;
/// The maximum number of cards, and of removable disks, that are remembered.
const MAX_DEVICES: usize = 64;
/// Firmware and drivers complain while they probe. What keeps coming counts afterwards.
const BOOT_NOISE_MS: u64 = 120_000;
/// A card's error is new if the journal was without it for this long. It keeps coming if it appears
/// in [`RECENT_MINUTES`] minutes of such a span.
const BASELINE: SignedDuration = SignedDuration::from_mins(30);
/// A disk whose errors begin this close to the removal of a USB device was that device.
const UNPLUGGING: SignedDuration = SignedDuration::from_secs(15);
/// An unknown card warning is worth showing from this count on.
const CARD_WARNINGS: u64 = 10;

/// The daemons whose absence no other fact shows.
const UNWATCHED: [Daemon; 7] = [
    Daemon::Pvestatd,
    Daemon::Pvedaemon,
    Daemon::Pveproxy,
    Daemon::Pvescheduler,
    Daemon::Firewall,
    Daemon::WatchdogMux,
    Daemon::HaCrm,
];

/// The kinds of symptoms, the likeliest cause of the others first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SymptomKind {
    MachineCheck,
    StorageFailure,
    StorageErrors,
    KernelFault,
    CorrectedErrors,
    OutOfMemory,
    HungTasks,
    DaemonDead,
    DaemonCrash,
    ProcessCrashes,
    CardErrors,
    OtherErrors,
}

impl SymptomKind {
    /// Classifies a journal line. Returns `None` if it shows no fault of the node, or has a rule of
    /// its own.
    fn from_line(line: &JournalEvent) -> Option<Self> {
        let Some(meaning) = &line.meaning else {
            if line.card.is_some() {
                return Some(Self::CardErrors);
            }
            return (line.is_from_kernel() && line.is_error()).then_some(Self::OtherErrors);
        };

        Some(match meaning {
            Meaning::MachineCheck => Self::MachineCheck,
            Meaning::StorageFailure => Self::StorageFailure,
            Meaning::StorageError => Self::StorageErrors,
            Meaning::KernelFault => Self::KernelFault,
            Meaning::CorrectedError => Self::CorrectedErrors,
            Meaning::OutOfMemory => Self::OutOfMemory,
            Meaning::HungTask => Self::HungTasks,
            Meaning::DaemonCrashed if !line.is_about_quorum_daemon() => Self::DaemonCrash,
            Meaning::ProcessCrashed => Self::ProcessCrashes,
            Meaning::CardError => Self::CardErrors,
            _ => return None,
        })
    }

    /// Returns how many lines make the symptom certain. `None` if lines of this kind can be harmless
    /// in any number.
    fn lines_needed(self) -> Option<u32> {
        match self {
            Self::CardErrors | Self::OtherErrors => None,
            // The kernel repeats its line for a task that still hangs.
            Self::HungTasks => Some(2),
            // A disk can time out once while it spins up.
            Self::StorageErrors | Self::ProcessCrashes => Some(3),
            // One corrected error can take eight lines.
            Self::CorrectedErrors => Some(50),
            _ => Some(1),
        }
    }

    /// Returns how long a symptom stays active after its last line. It is longer for hardware
    /// faults, which come in bursts.
    fn expiry(self) -> SignedDuration {
        SignedDuration::from_hours(if self <= Self::CorrectedErrors { 6 } else { 1 })
    }

    /// Whether such lines are normal during a boot: firmware repeats old hardware errors, and disks
    /// can time out while they spin up.
    fn is_usual_at_boot(self) -> bool {
        matches!(
            self,
            Self::MachineCheck | Self::CorrectedErrors | Self::StorageErrors
        )
    }

    fn is_storage(self) -> bool {
        matches!(self, Self::StorageFailure | Self::StorageErrors)
    }
}

/// How much a symptom proves, the most first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Certainty {
    Certain,
    /// It would be certain, but a user or a container can cause the same lines.
    Unconfirmed,
    /// Healthy machines log as much now and then.
    Isolated,
}

/// Lines of one shape that speak against the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Symptom {
    pub kind: SymptomKind,
    pub certainty: Certainty,
    /// The newest line, with its count.
    pub quote: String,
    /// When it is over, unless the line comes again. `None` if only another line ends it.
    pub until: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub daemon: Option<Daemon>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<IfaceName>,
}

/// Collects the symptoms of one boot, within fixed limits.
#[derive(Debug, Default)]
pub(super) struct Symptoms {
    tally: Tally,
    first_line: Option<Timestamp>,
    boot_noise_until: Option<Timestamp>,
    usb_removed: Option<Timestamp>,
    /// The disks that can be empty, or were unplugged.
    removable: Vec<String>,
    /// The port of each bus address.
    cards: BTreeMap<String, IfaceName>,
    /// The first line about the failure of each daemon that has not started since.
    dead: BTreeMap<Daemon, String>,
}

impl Symptoms {
    /// Counts a journal line as a symptom, unless it is boot noise or about a removable disk.
    pub(super) fn add(&mut self, line: &JournalEvent) {
        self.first_line = self.first_line.or(line.time);
        let is_boot_noise = line.uptime_ms.is_some_and(|ms| ms < BOOT_NOISE_MS);
        if is_boot_noise {
            self.boot_noise_until = line.time;
        }
        self.track_devices(line);
        self.track_daemons(line);

        let Some(kind) = SymptomKind::from_line(line) else {
            return;
        };
        if kind.is_storage() && self.is_removable(line) {
            return;
        }
        if !(is_boot_noise && kind.is_usual_at_boot()) {
            self.tally.add(line);
        }
    }

    /// Marks a daemon as dead when it fails, and clears the mark when it starts.
    fn track_daemons(&mut self, line: &JournalEvent) {
        let Some(daemon) = line.daemon.filter(|daemon| UNWATCHED.contains(daemon)) else {
            return;
        };

        if line.means(&Meaning::DaemonStarted) {
            self.dead.remove(&daemon);
        } else if line.is_daemon_failure() {
            self.dead
                .entry(daemon)
                .or_insert_with(|| line.message.clone());
        }
    }

    /// Learns the bus addresses of network cards, and which disks are removable or were unplugged.
    fn track_devices(&mut self, line: &JournalEvent) {
        if let (Some(address), Some(port)) = (&line.device, &line.card)
            && self.cards.len() < MAX_DEVICES
        {
            self.cards.insert(address.clone(), port.clone());
        }

        match line.meaning {
            Some(Meaning::RemovableDisk) => self.mark_disk_removable(line.device.clone()),
            Some(Meaning::UsbRemoved) => {
                self.usb_removed = line.time;
                let repeats = self.tally.repeats().iter();
                let unplugged: Vec<_> = repeats
                    .filter(|repeat| self.was_unplugged(&repeat.line, repeat.first))
                    .map(|repeat| repeat.line.device.clone())
                    .collect();
                for disk in unplugged {
                    self.mark_disk_removable(disk);
                }
            }
            _ if self.was_unplugged(line, line.time) => {
                self.mark_disk_removable(line.device.clone())
            }
            _ => {}
        }
    }

    /// Whether the line is an error of a disk that can be on USB, and its errors began when a USB
    /// device left.
    fn was_unplugged(&self, line: &JournalEvent, began: Option<Timestamp>) -> bool {
        let (Some(disk), Some(began), Some(removed)) = (&line.device, began, self.usb_removed)
        else {
            return false;
        };

        let mut repeats = self.tally.repeats().iter();
        let failed_before = repeats.any(|repeat| {
            repeat.line.device == line.device
                && repeat
                    .first
                    .is_some_and(|first| removed.duration_since(first) > UNPLUGGING)
        });
        SymptomKind::from_line(line).is_some_and(SymptomKind::is_storage)
            && disk.starts_with("sd")
            && began.duration_since(removed).abs() <= UNPLUGGING
            && !failed_before
    }

    /// Discards a disk's errors so far, and remembers to ignore later ones.
    fn mark_disk_removable(&mut self, disk: Option<String>) {
        let Some(disk) = disk.filter(|disk| !self.removable.contains(disk)) else {
            return;
        };

        self.tally
            .retain(|repeat| repeat.line.device.as_ref() != Some(&disk));
        if self.removable.len() >= MAX_DEVICES {
            self.removable.remove(0);
        }
        self.removable.push(disk);
    }

    fn is_removable(&self, line: &JournalEvent) -> bool {
        let disk = line.device.as_ref();
        disk.is_some_and(|disk| self.removable.contains(disk))
    }

    /// Returns the symptoms, the most certain first. Some may have expired by now.
    pub(super) fn list(&self) -> Vec<Symptom> {
        let repeats = self.tally.repeats();
        let mut symptoms: Vec<Symptom> = repeats
            .iter()
            .filter_map(|repeat| self.symptom_from_repeat(repeat))
            .collect();

        // Old symptoms must not displace new ones.
        let newest = repeats.iter().filter_map(|repeat| repeat.line.time).max();
        symptoms.retain(|symptom| symptom.until >= newest);

        for (daemon, quote) in &self.dead {
            symptoms.push(Symptom {
                kind: SymptomKind::DaemonDead,
                certainty: Certainty::Certain,
                quote: quote.clone(),
                until: None,
                daemon: Some(*daemon),
                card: None,
            });
        }
        symptoms.sort_by_key(|symptom| (symptom.certainty, symptom.kind));
        symptoms.truncate(MAX_SYMPTOMS);
        symptoms
    }

    /// Returns the symptom that lines of this shape are, as far as they were added.
    pub(super) fn find(&self, line: &JournalEvent) -> Option<Symptom> {
        let mut repeats = self.tally.repeats().iter();
        self.symptom_from_repeat(repeats.find(|repeat| repeat.line.is_like(line))?)
    }

    /// Converts a group of similar lines to a symptom, with its certainty and expiry.
    fn symptom_from_repeat(&self, repeat: &Repeat) -> Option<Symptom> {
        let line = &repeat.line;
        let kind = SymptomKind::from_line(line)?;
        let certainty = match kind.lines_needed() {
            None => self.certainty_of_unknown(repeat)?,
            Some(needed) if self.count_lines_near(kind, line.time?) < needed => Certainty::Isolated,
            Some(_) if kind == SymptomKind::ProcessCrashes => Certainty::Unconfirmed,
            Some(_) => Certainty::Certain,
        };

        let by_address = line
            .device
            .as_ref()
            .and_then(|address| self.cards.get(address));
        Some(Symptom {
            kind,
            certainty,
            quote: repeat.quote(),
            until: Some(line.time?.checked_add(kind.expiry()).ok()?),
            daemon: line.daemon,
            card: line.card.as_ref().or(by_address).cloned(),
        })
    }

    /// Counts the lines of a kind, in any shape, that are close to `time`.
    fn count_lines_near(&self, kind: SymptomKind, time: Timestamp) -> u32 {
        let mut lines: u32 = 0;
        for repeat in self.tally.repeats() {
            if SymptomKind::from_line(&repeat.line) != Some(kind) {
                continue;
            }
            for (began, count) in &repeat.minutes {
                if began.duration_since(time).abs() <= kind.expiry() {
                    lines = lines.saturating_add(*count);
                }
            }
        }
        lines
    }

    /// Rates a kernel message without a known meaning: it is certain only if it is a new error of a
    /// card, and keeps recurring. Returns `None` for boot noise and rare warnings.
    fn certainty_of_unknown(&self, repeat: &Repeat) -> Option<Certainty> {
        let (first, last) = (repeat.first?, repeat.line.time?);
        if Some(first) <= self.boot_noise_until {
            return None;
        }
        if !repeat.line.is_error() {
            return (repeat.count >= CARD_WARNINGS).then_some(Certainty::Isolated);
        }
        // A container can cause other errors, with a text of its choice.
        if !repeat.line.means(&Meaning::CardError) {
            return Some(Certainty::Isolated);
        }

        let is_new = first.duration_since(self.first_line?) >= BASELINE;
        let (oldest, _) = repeat.minutes.first()?;
        let keeps_coming =
            repeat.minutes.len() >= RECENT_MINUTES && last.duration_since(*oldest) <= BASELINE;
        Some(if is_new && keeps_coming {
            Certainty::Certain
        } else {
            Certainty::Isolated
        })
    }
}
