//! The list of open and closed incidents.

use askama::Template;
use facts::identity::short_name;
use proto::v1::{ClusterStatus, Incident};

use crate::causes::{self, CauseList};
use crate::convert::HasText;
use crate::parts::{self, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::text::count;

#[derive(Debug, Template)]
#[template(path = "incidents.html", blocks = ["open", "over"])]
pub struct IncidentsPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, including its closed incidents.
    pub status: &'a ClusterStatus,
}

impl Page for IncidentsPage<'_> {
    fn title(&self) -> String {
        "Incidents".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Incidents))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("open", &self.as_open()),
            Region::new("over", &self.as_over()),
        ]
    }
}

impl IncidentsPage<'_> {
    /// The open incidents, with weaknesses of the setup last.
    fn causes(&self) -> Vec<&Incident> {
        let causes = CauseList::of(self.status);
        let all = causes.found.into_iter().chain(causes.not_found);
        all.chain(causes.weak_points).collect()
    }

    /// The closed incidents, newest first.
    fn past(&self) -> Vec<&Incident> {
        let all = self.status.incidents.iter();
        let mut past: Vec<&Incident> = all.filter(|one| one.closed_unix_ms.is_some()).collect();
        past.sort_by_key(|one| std::cmp::Reverse(one.closed_unix_ms));
        past
    }

    fn symbol(one: &Incident) -> Symbol {
        match one.closed_unix_ms {
            Some(_) => Symbol::Good,
            None => Symbol::of_severity(one.severity()),
        }
    }

    /// A closed incident leads with its end, so that it does not read as a current fault.
    fn sentence(one: &Incident) -> String {
        match one.closed_unix_ms {
            Some(_) => one.title(),
            None => one.text().attributed(),
        }
    }

    /// Returns short notes on an incident, such as
    /// `2 effects, came back 3 times, acknowledged by anna`.
    fn remarks(&self, one: &Incident) -> String {
        let mut remarks = Vec::new();
        if one.closed_unix_ms.is_some() && one.recovery.is_some() {
            remarks.push(format!("was: {}", one.headline));
        }
        let effects = one.effects().len();
        if effects > 0 {
            remarks.push(count(effects, "effect"));
        }
        match one.recurrences {
            0 => {}
            1 => remarks.push("came back once".to_owned()),
            many => remarks.push(format!("came back {many} times")),
        }
        if !one.cost.is_empty() {
            remarks.push(one.cost.clone());
        }
        if causes::is_weak_point(one) {
            remarks.push("weak point".to_owned());
        } else if one.closed_unix_ms.is_none() && !one.is_found {
            remarks.push(
                if one.is_recovering() {
                    "no longer seen"
                } else {
                    "unconfirmed"
                }
                .to_owned(),
            );
        }
        if let Some(known) = &one.acknowledgement {
            remarks.push(format!("acknowledged by {}", short_name(&known.by)));
        }
        if one.silence.is_some() {
            remarks.push("silenced".to_owned());
        }
        remarks.join(", ")
    }
}
