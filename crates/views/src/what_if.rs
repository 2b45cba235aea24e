//! The what-if page. The URL lists the simulated failures, and each part is a link that toggles its
//! own failure. Without any, it ranks all single failures.

use askama::Template;
use proto::v1::failure::Part;
use proto::v1::{
    Absent, ClusterStatus, Failure, ListRisksResponse, Partition, Rank, WhatIfResponse,
};

use crate::cabling::Cabling;
use crate::map::MapMarks;
use crate::parts::{self, Html, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::risks::{self, RiskRow};
use crate::{failure, map};

/// The number of ranked failures that are shown without a click.
const MAX_OPEN_RISKS: usize = 8;

#[derive(Debug, Template)]
#[template(path = "what_if.html", blocks = ["picture", "outcome", "one_more", "ranking"])]
pub struct WhatIfPage<'a> {
    pub context: PageContext<'a>,
    pub status: &'a ClusterStatus,
    pub cabling: &'a Cabling,
    /// The simultaneous failures, parsed from the URL by [`failure::from_words`]. If empty, the
    /// page shows the current state.
    pub failures: &'a [Failure],
    /// The result, or a sentence on why the failures cannot be simulated.
    pub played: Result<&'a WhatIfResponse, &'a str>,
    /// The effect of each additional failure, worst first. Can be empty.
    pub one_more: &'a [OneMore],
    /// The effect of every single failure on the current state. `None` if that is unknown.
    pub risks: Option<&'a ListRisksResponse>,
}

/// One more failure on top of the simulated ones.
#[derive(Debug, Clone, PartialEq)]
pub struct OneMore {
    pub failure: Failure,
    pub worst: Rank,
    /// The effects of the failure, such as `quorum is lost everywhere: 1 of 8 votes, 5 needed`.
    pub consequences: Vec<String>,
}

impl Page for WhatIfPage<'_> {
    fn title(&self) -> String {
        match self.failures {
            [] => "What if".to_owned(),
            _ => format!("What if {}", self.chosen()),
        }
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::WhatIf))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("picture", &self.as_picture()),
            Region::new("outcome", &self.as_outcome()),
            Region::new("one-more", &self.as_one_more()),
            Region::new("ranking", &self.as_ranking()),
        ]
    }
}

fn symbol_of(partition: &Partition) -> Symbol {
    match partition.quorate {
        Some(true) => Symbol::Good,
        Some(false) => Symbol::Bad,
        None => Symbol::Unknown,
    }
}

/// All single failures, worst first.
struct Ranking {
    /// How many failures it takes to lose quorum.
    margin: String,
    worst: Html,
    /// The rows that are shown on request.
    milder: Option<Html>,
    /// The limits of the simulation.
    scope: String,
}

impl WhatIfPage<'_> {
    fn chosen(&self) -> String {
        failure::names(self.failures, self.cabling)
    }

    /// Returns the ranking, unless a failure is chosen.
    fn ranked(&self) -> Option<Ranking> {
        let found = self.risks.filter(|_| self.failures.is_empty())?;
        let margin = found.margin.as_ref()?;
        let not_checked = match found.not_checked.as_slice() {
            [] => String::new(),
            things => format!(" Not checked: {}.", things.join("; ")),
        };
        let rows = risks::rows(&found.risks, self.cabling, self.context.links, |_| true);
        let (worst, milder) = rows.split_at(rows.len().min(MAX_OPEN_RISKS));
        Some(Ranking {
            margin: margin.summary.clone(),
            worst: risks::table(worst, true),
            milder: (!milder.is_empty()).then(|| risks::table(milder, true)),
            scope: format!("{} failures were simulated.{not_checked}", found.simulated),
        })
    }

    /// Returns the headline of the simulation's result, such as `Quorum lost everywhere`.
    fn news(response: &WhatIfResponse) -> String {
        match response.worst() {
            Rank::Nothing => "Nothing is lost".to_owned(),
            worst => response.rank().label_with_worst(worst),
        }
    }

    fn drawing(&self) -> Html {
        let marks = MapMarks {
            down: self.failures,
            nodes: self.tones(),
            stays: true,
        };
        map::draw(self.cabling, &marks, &|failure| self.toggled(&failure))
    }

    /// The URL with this failure added or removed.
    fn toggled(&self, failure: &Failure) -> String {
        let is_other = |other: &&Failure| other.part != failure.part;
        let mut failures: Vec<Failure> = self.failures.iter().filter(is_other).cloned().collect();
        if failures.len() == self.failures.len() {
            failures.push(failure.clone());
        }
        self.context.links.what_if(&failures)
    }

    /// The components that are not on the map, as (name, toggle URL, whether its failure is
    /// simulated).
    fn others(&self) -> Vec<(String, String, bool)> {
        let links = self
            .status
            .link_matrix
            .iter()
            .flat_map(|matrix| &matrix.links);
        let links = links.map(|link| Part::Network(link.link));
        let has_qdevice = self.status.subsystems.iter().any(|it| it.name == "QDevice");
        let parts = links.chain(has_qdevice.then_some(Part::Qdevice(Absent {})));
        let other = |part: Part| {
            let is_down = self
                .failures
                .iter()
                .any(|it| it.part.as_ref() == Some(&part));
            let failure = Failure {
                part: Some(part),
                is_mute: false,
            };
            (
                failure::name(&failure, self.cabling),
                self.toggled(&failure),
                is_down,
            )
        };
        parts.map(other).collect()
    }

    /// The result for each node, for the map.
    fn tones(&self) -> Vec<(String, Symbol)> {
        let parts = self.played.iter().flat_map(|response| &response.partitions);
        let tones = parts.flat_map(|part| {
            let symbol = symbol_of(part);
            part.nodes.iter().map(move |node| (node.clone(), symbol))
        });
        tones.collect()
    }

    fn command(&self) -> String {
        failure::command(self.failures, self.cabling)
    }

    /// The failures that would make it worse. Each links to the page with it added.
    fn worse(&self) -> Html {
        let rows = self.one_more.iter().map(|more| {
            let all = self.failures.iter().chain([&more.failure]).cloned();
            RiskRow {
                symbol: Symbol::of_rank(more.worst),
                what: failure::name(&more.failure, self.cabling),
                address: self.context.links.what_if(&Vec::from_iter(all)),
                rank: more.worst.label().to_owned(),
                consequences: &more.consequences,
            }
        });
        risks::table(&Vec::from_iter(rows), true)
    }
}
