//! One incident: what it rests on, what to do, and all that happened around it on one axis over all nodes.

use askama::Template;
use proto::v1::{AlertDelivery, ClusterStatus, HistoryEntry, Incident};

use crate::causes;
use crate::parts::{self, Html, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::text;
use crate::time_axis::{self, AxisMoment, delta};

#[derive(Debug, Template)]
#[template(path = "incident.html", blocks = ["incident", "axis", "lines", "act"])]
pub struct IncidentPage<'a> {
    pub context: PageContext<'a>,
    /// With the incidents that are over.
    pub status: &'a ClusterStatus,
    pub incident: &'a Incident,
    /// `Query.ListHistory` from 30 s before it opened, the oldest first: events of nodes and steps of incidents.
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

/// More lines than this are not shown.
const MOST_LINES: usize = 400;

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

    fn cause(&self) -> Option<&Incident> {
        let mut all = self.status.incidents.iter();
        all.find(|other| Some(other.number) == self.incident.cause)
    }

    fn effects(&self) -> Vec<&Incident> {
        causes::effects(self.status, self.incident).collect()
    }

    /// Each receiver with the messages to it, who was told first first.
    fn told(&self) -> Vec<(&str, Vec<&AlertDelivery>)> {
        let mut receivers: Vec<(&str, Vec<&AlertDelivery>)> = Vec::new();
        for one in &self.incident.deliveries {
            match receivers.iter_mut().find(|(name, _)| *name == one.receiver) {
                Some((_, messages)) => messages.push(one),
                None => receivers.push((&one.receiver, vec![one])),
            }
        }
        receivers
    }

    /// An effect does not count: the message is about its cause.
    fn is_told_to_nobody(&self) -> bool {
        self.incident.deliveries.is_empty() && self.incident.cause.is_none()
    }

    /// Steps of other incidents are left out, but for those that this one hides.
    fn moments(&self) -> Vec<AxisMoment<'_>> {
        let effects = causes::effects(self.status, self.incident);
        let mut own: Vec<u64> = effects.map(|effect| effect.number).collect();
        own.push(self.incident.number);
        let is_own = |number| own.contains(&number);
        let those = self.history.iter();
        let those = those.filter(|entry| entry.incident.is_none_or(is_own));
        let mut moments = time_axis::moments(those);
        moments.truncate(MOST_LINES);
        moments
    }

    /// What the order of the lines is worth.
    fn clocks_apart_ms(&self) -> i64 {
        let skews = self.status.nodes.iter().filter_map(|node| node.skew_ms);
        let (least, most) = (skews.clone().min(), skews.max());
        most.unwrap_or_default() - least.unwrap_or_default()
    }

    fn drawing(&self) -> Html {
        time_axis::draw(&self.moments())
    }
}
