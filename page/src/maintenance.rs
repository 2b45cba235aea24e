//! The cluster's one maintenance: who works on what, and the forms to begin and end it.

use askama::Template;
use proto::v1::{Lease, LeaseAnswer, ListLeasesResponse, Verdict};

use crate::now::{TakeDownTarget, symbol_of};
use crate::parts::{self, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::text;

#[derive(Debug, Template)]
#[template(path = "maintenance.html", blocks = ["answer", "held", "begin", "past"])]
pub struct MaintenancePage<'a> {
    pub context: PageContext<'a>,
    pub leases: &'a ListLeasesResponse,
    /// All that can be chosen.
    pub targets: &'a [TakeDownTarget],
    /// What was asked for, where the answer is no, or else what the form begins with.
    pub wanted: &'a Wanted,
    /// The answer to the form that was just sent.
    pub answer: Option<&'a LeaseAnswer>,
}

/// The fields of the form [`crate::links::Links::begin`] takes, by their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wanted {
    /// [`TakeDownTarget::word`]
    pub of: String,
    /// `reboot`, `shutdown`, `upgrade` or `network`, as at the terminal.
    pub action: String,
    pub minutes: String,
    pub reason: String,
}

impl Page for MaintenancePage<'_> {
    fn title(&self) -> String {
        "Maintenance".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Maintenance))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("answer", &self.as_answer()),
            Region::new("held", &self.as_held()),
            Region::new("begin", &self.as_begin()),
            Region::new("past", &self.as_past()),
        ]
    }

    fn forms(&self) -> &'static [&'static str] {
        match (self.context.can_act, self.held()) {
            (false, _) => &[],
            (true, Some(_)) => &["end-form"],
            (true, None) => &["begin-form"],
        }
    }
}

/// The value, and how a person calls it.
const ACTIONS: &[(&str, &str)] = &[
    ("reboot", "Reboot"),
    ("shutdown", "Shut down"),
    ("upgrade", "Upgrade packages"),
    ("network", "Change the network"),
];

impl MaintenancePage<'_> {
    fn held(&self) -> Option<&Lease> {
        self.leases.leases.iter().find(|lease| lease.is_held())
    }

    fn past(&self) -> Vec<&Lease> {
        let leases = self.leases.leases.iter();
        leases.filter(|lease| !lease.is_held()).collect()
    }

    fn verdict(&self) -> Option<&Verdict> {
        self.answer?.verdict.as_ref()
    }

    /// The node or switch has to be typed again to go on against this answer.
    fn can_override(&self) -> bool {
        let is_refused = self.answer.is_some_and(|answer| !answer.is_done);
        is_refused && !self.wanted.of.is_empty()
    }

    /// The value that ends it.
    fn word_of(lease: &Lease) -> String {
        match lease.switch.as_str() {
            "" => lease.nodes.first().cloned().unwrap_or_default(),
            switch => format!("switch:{switch}"),
        }
    }

    fn symbol(lease: &Lease) -> Symbol {
        match lease.state.as_str() {
            "withdrawn" => Symbol::Bad,
            _ if lease.is_overdue => Symbol::Doubtful,
            _ => Symbol::Good,
        }
    }
}
