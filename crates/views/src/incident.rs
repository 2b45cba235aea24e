//! The page of one incident: its evidence, its remedy, and a timeline of events on all nodes.

use askama::Template;
use proto::v1::{AlertDelivery, ClusterStatus, HistoryEntry, Incident};

use crate::convert::HasText;
use crate::parts::{self, Html, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::text;
use crate::time_axis::{self, AxisMoment, delta};

#[derive(Debug, Template)]
#[template(path = "incident.html", blocks = ["incident", "axis", "lines", "act"])]
pub struct IncidentPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, including its closed incidents.
    pub status: &'a ClusterStatus,
    pub incident: &'a Incident,
    /// The node events and incident updates, starting 30 s before the incident opened, oldest first
    /// (`Query.ListHistory`).
    pub history: &'a [HistoryEntry],
}

impl Page for IncidentPage<'_> {
    fn title(&self) -> String {
        format!("Incident {}", self.incident.number)
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Incidents))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("incident", &self.as_incident()),
            Region::new("axis", &self.as_axis()),
            Region::new("lines", &self.as_lines()),
            Region::new("act", &self.as_act()),
        ]
    }

    fn forms(&self) -> &'static [&'static str] {
        match self.can_act() {
            true => &["acknowledge", "silence"],
            false => &[],
        }
    }
}

/// The maximum number of history lines shown.
const MAX_LINES: usize = 400;

impl IncidentPage<'_> {
    fn can_act(&self) -> bool {
        self.context.can_act && self.incident.closed_unix_ms.is_none()
    }

    fn symbol(&self) -> Symbol {
        match self.incident.closed_unix_ms {
            Some(_) => Symbol::Good,
            None => Symbol::of_severity(self.incident.severity()),
        }
    }

    /// The deliveries grouped by receiver, in the order of each receiver's first message.
    fn deliveries_by_receiver(&self) -> Vec<(&str, Vec<&AlertDelivery>)> {
        let mut receivers: Vec<(&str, Vec<&AlertDelivery>)> = Vec::new();
        for one in &self.incident.deliveries {
            match receivers.iter_mut().find(|(name, _)| *name == one.receiver) {
                Some((_, messages)) => messages.push(one),
                None => receivers.push((&one.receiver, vec![one])),
            }
        }
        receivers
    }

    /// Returns the timeline. Omits updates of other incidents.
    fn moments(&self) -> Vec<AxisMoment<'_>> {
        let those = self.history.iter().filter(|entry| {
            let number = entry.incident;
            number.is_none_or(|number| self.incident.has_number(number))
        });
        let mut moments = time_axis::moments(those);
        moments.truncate(MAX_LINES);
        moments
    }

    /// The spread of the nodes' clocks, which limits how reliable the order of the lines is.
    fn clocks_apart_ms(&self) -> i64 {
        let skews = self.status.nodes.iter().filter_map(|node| node.skew_ms);
        let (min, max) = (skews.clone().min(), skews.max());
        max.unwrap_or_default() - min.unwrap_or_default()
    }

    fn drawing(&self) -> Html {
        time_axis::draw(&self.moments())
    }
}
