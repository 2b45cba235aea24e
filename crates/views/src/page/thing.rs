//! The page of one node, guest or switch. It starts with its health.

use std::cmp::Reverse;
use std::net::IpAddr;

use askama::Template;
use facts::shell;
use facts::text::shell_command::ShellCommand;
use proto::v1::failure::Part;
use proto::v1::{Answer, ClusterStatus, GuestForecast, HistoryEntry, Problem};

use crate::convert::HasText;
use crate::html::parts::{self, Html, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region};
use crate::html::{failure, links};
use crate::layout::causes;
use crate::layout::details::Details;
use crate::layout::item::Item;
use crate::layout::node_table::{self, Clicks};
use crate::layout::take_down::{TakeDown, TakeDownAnswer, TakeDownTarget};

/// The limit of past problems on a page. Older ones are counted, with a link to History.
const MAX_PAST_PROBLEMS: usize = 10;

#[derive(Debug, Template)]
#[template(path = "thing.html", blocks = ["health", "answer", "lists", "past", "history"])]
pub struct ElementPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, with its overview and its closed problems.
    pub status: &'a ClusterStatus,
    pub details: Details<'a>,
    /// The problems that ever concerned it, from the same lookup as in `quorate why THING`.
    pub problem_numbers: Vec<u64>,
    /// A node that serves Proxmox VE's own interface.
    pub proxmox_host: Option<IpAddr>,
    /// Whether a node or switch is safe to take down. This includes Ceph's answer, which is fetched
    /// only when a person opens this page.
    pub take_down: Option<&'a TakeDown>,
    /// What happens to a guest if its node fails.
    pub forecast: Option<&'a GuestForecast>,
    /// A node's recent history, oldest first.
    pub history: &'a [HistoryEntry],
}

impl Page for ElementPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: self.details.name.clone(),
            layout: Layout::Full(None),
            regions: vec![
                Region::new("health", &self.as_health()),
                Region::new("answer", &self.as_answer()),
                Region::new("lists", &self.as_lists()),
                Region::new("past", &self.as_past()),
                Region::new("history", &self.as_history()),
            ],
            forms: &[],
        }
    }
}

impl ElementPage<'_> {
    fn item_html(&self, item: &Item) -> Html {
        Clicks::Open(self.context.links).item_html(item)
    }

    /// Returns the failures that are over, the last to end first.
    fn past_problems(&self) -> Vec<&Problem> {
        let mut past = Vec::from_iter(&self.status.problems);
        past.retain(|problem| {
            problem.closed_unix_ms.is_some()
                && causes::is_failure(problem)
                && self.problem_numbers.contains(&problem.number)
        });
        past.sort_by_key(|problem| Reverse(problem.closed_unix_ms));
        past
    }

    /// Whether a maintenance can begin without an override.
    fn can_begin_maintenance(take_down: &TakeDown) -> bool {
        matches!(take_down.answer.preview(), Some(Answer::Go | Answer::Warn))
    }

    /// Returns the URL of the simulation in which the thing fails, or the guest's node.
    fn what_if_url(&self) -> Option<String> {
        let part = match self.take_down.map(|take_down| &take_down.target) {
            Some(TakeDownTarget::Node(name)) => Part::Node(name.clone()),
            Some(TakeDownTarget::Switch { id, .. }) => {
                failure::switch_part(id, self.status.overview())
            }
            None => Part::Node(self.forecast?.node.clone()),
        };
        Some(self.context.links.what_if(&[part.into()]))
    }

    fn proxmox_url(&self) -> Option<String> {
        let resource = self.details.resource.as_ref()?;
        Some(links::proxmox(self.proxmox_host?, resource))
    }

    fn maintenance_url(&self, take_down: &TakeDown) -> String {
        let target = take_down.target.form_target();
        self.context.links.maintenance_of(&target)
    }

    fn check_command(&self, take_down: &TakeDown) -> ShellCommand {
        match &take_down.target {
            TakeDownTarget::Node(name) => shell!("quorate check {}", name),
            TakeDownTarget::Switch { id, .. } => {
                shell!(
                    "quorate check {}",
                    failure::switch_name_or_id(id, self.status.overview())
                )
            }
        }
    }
}
