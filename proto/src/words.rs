//! Display texts for protobuf messages, shared by the terminal and the web page.

use std::fmt;

use facts::name::list::listed;
use facts::proxmox::guests::GuestKind;

use crate::v1::{
    Answer, ClusterStatus, Harm, HurtGuest, Maintenance, MaintenanceResponse, MaintenanceState,
    Outcome, OutcomeStatus, Problem, ProblemFinding, RolloutNodeState,
};

impl Answer {
    pub fn word(self) -> &'static str {
        match self {
            Self::Go => "GO",
            Self::Warn => "WARN",
            Self::NoGo => "NO-GO",
            Self::Unknown | Self::Unspecified => "UNKNOWN",
        }
    }
}

impl OutcomeStatus {
    pub fn word(self) -> &'static str {
        match self {
            Self::Done => "DONE",
            Self::Refused => "REFUSED",
            Self::Unknown | Self::Unspecified => "UNKNOWN",
        }
    }
}

/// Formats as the status and the summary: `DONE - the maintenance of pve-03 is over`.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} - {}", self.status().word(), self.summary)
    }
}

impl Maintenance {
    /// Whether the maintenance is still in force and so blocks other maintenance.
    pub fn is_held(&self) -> bool {
        !matches!(
            self.state(),
            MaintenanceState::Ended | MaintenanceState::Broken
        )
    }

    /// Names what the maintenance is for, such as `pve-01, pve-02` or `switch sw-a`.
    pub fn target(&self) -> String {
        match &self.switch {
            None => listed(&self.nodes),
            Some(switch) => format!("switch {switch}"),
        }
    }

    /// Describes the maintenance's state, with the owner's last note or the reason why it ended.
    pub fn progress(&self) -> String {
        let state = match self.state() {
            MaintenanceState::Granted => "It is still up",
            MaintenanceState::Withdrawn => "No longer safe, do not take it down",
            MaintenanceState::Departed => "It is down",
            MaintenanceState::Back => "It is back, but not healthy yet",
            MaintenanceState::Settled => "It is back and healthy",
            MaintenanceState::Ended | MaintenanceState::Broken => "Finished",
            MaintenanceState::Unspecified => "Its state is unknown",
        };
        match self.detail.as_str() {
            "" => state.to_owned(),
            detail => format!("{state}: {detail}"),
        }
    }
}

/// Formats the guest as a line of a list: `VM 402 "db" on pve-04: no network`.
impl fmt::Display for HurtGuest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} on {}: {}",
            self.label(),
            self.node,
            self.harm().words()
        )
    }
}

impl HurtGuest {
    /// Returns the guest's display name, such as `VM 402 "db"`.
    pub fn label(&self) -> String {
        guest_label(self.id, self.is_container, self.name.as_deref())
    }
}

/// Names a guest: `VM 402 "db"`.
pub(crate) fn guest_label(id: u32, is_container: bool, name: Option<&str>) -> String {
    match is_container {
        true => GuestKind::Container.label(id, name),
        false => GuestKind::Machine.label(id, name),
    }
}

impl Harm {
    /// Describes the harm to a guest in a few words, for display.
    pub fn words(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::StorageAndNetwork => "lost storage and network",
            Self::Storage => "lost storage",
            Self::NoNetwork => "no network",
            Self::OneNetwork => "lost a network",
            Self::MayBeOffline => "might be offline",
            Self::Unspecified => "affected",
        }
    }
}

impl Problem {
    /// Returns when the problem opened or last reopened.
    pub fn since_unix_ms(&self) -> i64 {
        let last = self.periods.last();
        last.map_or(self.opened_unix_ms, |period| period.opened_unix_ms)
    }

    /// Whether it is open, and fresh data no longer shows it.
    pub fn is_recovering(&self) -> bool {
        self.closed_unix_ms.is_none() && self.recovery.is_some()
    }

    /// The headline while it is open, and afterwards the news of its end: `switch sw-a is back`.
    pub fn title(&self) -> String {
        match (self.closed_unix_ms, &self.recovery) {
            (None, _) => self.headline.clone(),
            (Some(_), Some(recovery)) => recovery.clone(),
            (Some(_), None) => format!("ended: {}", self.headline),
        }
    }

    /// Explains why the problem is still open although its fault is not detected now. `None` if it
    /// is closed or the fault is detected.
    pub fn why_not_found(&self) -> Option<String> {
        if self.closed_unix_ms.is_some() || self.is_found {
            return None;
        }

        Some(match &self.unconfirmed {
            Some(why) => format!("Not found now, but not resolved: {why}."),
            None if self.is_recovering() => {
                "The fault is no longer seen. Wait: the problem closes once that is stable, usually after 30 s.".to_owned()
            }
            None => "No longer seen like this, but not yet closed. Look again in a minute.".to_owned(),
        })
    }

    /// Whether the problem has this number, or has taken over the one that had it.
    pub fn has_number(&self, number: u64) -> bool {
        self.number == number || self.former_numbers.contains(&number)
    }

    /// The evidence for its cause that is no single reading.
    pub fn remarks(&self) -> &[String] {
        self.findings.first().map_or(&[], |cause| &cause.remarks)
    }

    /// The findings besides the cause.
    pub fn effects(&self) -> &[ProblemFinding] {
        self.findings.get(1..).unwrap_or_default()
    }

    /// Whether one of its findings is of this rule.
    pub fn has_rule(&self, rule: &str) -> bool {
        self.rule == rule || self.findings.iter().any(|finding| finding.rule == rule)
    }

    /// Returns the rule and the subject's label of each finding that is not over.
    pub fn open_findings(&self) -> Vec<(&str, &str)> {
        let mut open = Vec::new();
        for finding in self.findings.iter().filter(|finding| !finding.is_over) {
            for subject in &finding.subjects {
                open.push((finding.rule.as_str(), subject.label.as_str()));
            }
        }
        open
    }
}

impl ClusterStatus {
    /// Returns the problem with this number, or else the one that it has become part of.
    pub fn problem(&self, number: u64) -> Option<&Problem> {
        let problems = &self.problems;
        let own = problems.iter().find(|problem| problem.number == number);
        own.or_else(|| problems.iter().find(|problem| problem.has_number(number)))
    }
}

impl Outcome {
    pub fn is_done(&self) -> bool {
        self.status() == OutcomeStatus::Done
    }
}

impl MaintenanceResponse {
    pub fn is_done(&self) -> bool {
        self.outcome.as_ref().is_some_and(Outcome::is_done)
    }
}

impl RolloutNodeState {
    pub fn word(self) -> &'static str {
        match self {
            Self::UpToDate => "left out",
            Self::Waiting => "waiting",
            Self::InMaintenance => "in maintenance",
            Self::Recovering => "recovering",
            Self::Empty => "empty",
            Self::Done => "done",
            Self::Skipped => "skipped",
            Self::Unspecified => "unknown",
        }
    }
}
