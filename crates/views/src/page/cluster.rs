//! The first screen: the problems with their guests, and the node table.

use std::collections::{BTreeSet, HashSet};

use askama::Template;
use facts::name::identity::short_name;
use proto::v1::failure::Part;
use proto::v1::purpose::Kind;
use proto::v1::{
    Absent, ClusterStatus, Failure, GuestEffect, ListRisksResponse, Maintenance, Problem, Rank,
    WhatIfResponse,
};

use crate::convert::HasText;
use crate::html::failure;
use crate::html::parts::{self, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region, Tab};
use crate::layout::item::Item;
use crate::layout::matrix::{self, LinkPicture};
use crate::layout::node_table::{Clicks, NodeTable, Simulation, TableHtml};
use crate::layout::risks::{self, RiskRow};
use crate::layout::summary::Summary;
use crate::layout::take_down::{self, TakeDown, TakeDownTarget};
use crate::text::count;

const MAX_RISKS: usize = 20;

#[derive(Debug, Template)]
#[template(
    path = "cluster.html",
    blocks = ["news", "nodes", "outcome", "links", "next", "advice"]
)]
pub struct ClusterPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, with its overview and its closed problems.
    pub status: &'a ClusterStatus,
    /// The open problems of the collector itself.
    pub collector_problems: &'a [Problem],
    /// Whether each node is safe to reboot. Empty until that has been worked out.
    pub take_downs: &'a [TakeDown],
    /// The simulated effect of every single failure. `None` if that is not known, or not yet.
    pub risks: Option<&'a ListRisksResponse>,
    pub maintenances: &'a [Maintenance],
    pub mode: Mode<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Mode<'a> {
    Live,
    /// The simulator, before a failure is chosen.
    Choosing,
    /// The chosen failures, with their outcome or the reason why they cannot be simulated.
    Simulating(&'a [Failure], Result<&'a WhatIfResponse, &'a str>),
}

impl Page for ClusterPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: match self.mode {
                Mode::Live => "Cluster".to_owned(),
                Mode::Choosing => "Simulation".to_owned(),
                Mode::Simulating(..) => format!("Simulation without {}", self.failure_names()),
            },
            layout: Layout::Full(Some(Tab::Cluster)),
            regions: vec![
                Region::new("news", &self.as_news()),
                Region::new("nodes", &self.as_nodes()),
                Region::new("outcome", &self.as_outcome()),
                Region::new("links", &self.as_links()),
                Region::new("next", &self.as_next()),
                Region::new("advice", &self.as_advice()),
            ],
            forms: &[],
        }
    }
}

impl ClusterPage<'_> {
    fn summary(&self) -> Summary<'_> {
        Summary::new(self.status, self.collector_problems)
    }

    /// Returns the summary's headline, unless that is an all-clear which the verdicts contradict.
    fn headline(&self) -> Item {
        let headline = self.summary().headline();
        match take_down::urgent_fault(self.take_downs) {
            Some(fault) if headline.symbol == Some(Symbol::Good) => {
                Item::new(Symbol::Unknown, &fault.headline)
            }
            _ => headline,
        }
    }

    /// Returns the status mark for the browser's tab.
    fn tab_mark(&self) -> String {
        let mark = self.headline().symbol.map_or("", Symbol::mark);
        match self.summary().problem_count() {
            0 => mark.to_owned(),
            count => format!("{mark} {count}"),
        }
    }

    /// Says who holds the current maintenance and why: `anna works on pve-03: new kernel`.
    fn maintenance_sentence(&self) -> Option<String> {
        let held = self.maintenances.iter().find(|it| it.is_held())?;
        let (owner, target) = (short_name(&held.owner), held.target());
        Some(format!("{owner} works on {target}: {}", held.reason))
    }

    /// Returns the address of the section in Proxmox's manual that a problem's rule is based on.
    fn manual_url(problem: &Problem) -> Option<String> {
        judge::advice::source_of(judge::rule::named(&problem.rule)?)
    }

    fn is_simulator(&self) -> bool {
        matches!(self.mode, Mode::Choosing | Mode::Simulating(..))
    }

    fn simulated_failures(&self) -> &[Failure] {
        match self.mode {
            Mode::Simulating(failures, _) => failures,
            _ => &[],
        }
    }

    fn simulation_outcome(&self) -> Option<&WhatIfResponse> {
        match self.mode {
            Mode::Simulating(_, outcome) => outcome.ok(),
            _ => None,
        }
    }

    fn click_behaviour(&self) -> Clicks<'_> {
        match self.mode {
            Mode::Live => Clicks::Open(self.context.links),
            _ => Clicks::Toggle(self.context.links, self.simulated_failures()),
        }
    }

    fn simulation(&self) -> Simulation<'_> {
        Simulation {
            overview: self.status.overview(),
            failures: self.simulated_failures(),
            outcome: self.simulation_outcome(),
        }
    }

    fn node_table_html(&self) -> TableHtml<'_> {
        let overview = self.status.overview();

        // Without an outcome, a grey part among green ones would pass for a harmless failure.
        let mut table = match self.simulation_outcome() {
            None => NodeTable::new(overview),
            Some(_) => NodeTable::simulated(&self.simulation()),
        };

        // History and verdicts are about the real cluster.
        if !self.is_simulator() {
            table.add_day_column(&self.status.problems, self.context.now);
            table.add_reboot_column(|node| self.reboot_verdict(node));
        }

        TableHtml {
            table,
            clicks: self.click_behaviour(),
        }
    }

    fn reboot_verdict(&self, node: &str) -> Item {
        if self.take_downs.is_empty() {
            return Item::new(Symbol::Plain, "checking");
        }
        TakeDown::find(self.take_downs, TakeDownTarget::Node(node.to_owned())).verdict_item()
    }

    /// Returns the switches, storages, corosync links and QDevice that a user can fail in the
    /// simulator. The chosen ones are marked as off.
    fn failure_choices(&self) -> Vec<Item> {
        let overview = self.status.overview();

        let mut parts = Vec::new();
        for switch in &overview.switches {
            parts.push(failure::switch_part(&switch.id, overview));
        }
        for need in overview.nodes.iter().flat_map(|node| &node.needs) {
            parts.push(match need.kind() {
                Some(Kind::Storage(id)) => Part::Storage(id.clone()),
                Some(Kind::CorosyncLink(link)) => Part::Network(*link),
                Some(Kind::Qdevice(_)) => Part::Qdevice(Absent {}),
                _ => continue,
            });
        }
        let chosen = Vec::from_iter(
            self.simulated_failures()
                .iter()
                .flat_map(|failure| &failure.part),
        );
        parts.extend(chosen.iter().copied().cloned());

        let mut seen = BTreeSet::new();
        let mut choices = Vec::new();
        for part in parts {
            let failure = Failure::from(part.clone());
            if seen.insert(failure::to_url_value(&failure)) {
                let mut item = Item::plain(failure::display_name(&failure, overview));
                item.symbol = chosen.contains(&&part).then_some(Symbol::Off);
                choices.push(item.linked_to_part(part));
            }
        }
        choices
    }

    fn failure_names(&self) -> String {
        failure::display_names(self.simulated_failures(), self.status.overview())
    }

    fn outcome_label(outcome: &WhatIfResponse) -> String {
        match outcome.worst() {
            Rank::Nothing => "nothing is lost".to_owned(),
            worst => outcome.rank().label_with_worst(worst),
        }
    }

    /// Counts the guests that the failures affect: `8 guests affected, of which HA restarts 4`.
    fn guests_affected(outcome: &WhatIfResponse) -> String {
        let guests = outcome.guests.iter();
        let restarted = guests.filter(|guest| guest.effect() == GuestEffect::Restarts);

        match (outcome.guests.len(), restarted.count()) {
            (0, _) => String::new(),
            (all, 0) => format!("{} affected", count(all, "guest")),
            (all, restarted) => format!(
                "{} affected, of which HA restarts {restarted}",
                count(all, "guest")
            ),
        }
    }

    /// Whether to rank the single failures: only if none is being simulated and the cluster has
    /// quorum.
    fn shows_ranking(&self) -> bool {
        self.simulated_failures().is_empty() && self.status.votes.iter().any(|votes| votes.quorate)
    }

    fn what_if_command(&self) -> String {
        failure::what_if_command(self.simulated_failures(), self.status.overview())
    }

    /// Returns the worst single failures. Outside the simulator, that is one of each kind.
    fn worst_risks(&self, risks: &ListRisksResponse) -> Vec<RiskRow> {
        let mut rows = risks::risk_rows(&risks.risks, self.status.overview(), self.context.links);
        if !self.is_simulator() {
            let mut kinds = HashSet::new();
            rows.retain(|row| kinds.insert(row.kind));
        }

        rows.truncate(MAX_RISKS);
        rows
    }

    fn link_pictures(&self) -> Vec<LinkPicture> {
        if self.is_simulator() {
            return Vec::new();
        }
        matrix::unexplained_links(self.status.link_matrix.as_ref())
    }
}
