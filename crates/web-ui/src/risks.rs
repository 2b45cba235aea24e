//! The risks page: all simulated failures, worst first, each linked to its what-if.

use askama::Template;
use proto::v1::{Failure, ListRisksResponse, Rank, Risk};

use crate::parts::{self, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::text;

#[derive(Debug, Template)]
#[template(path = "risks.html", blocks = ["edge", "risks"])]
pub struct RisksPage<'a> {
    pub context: PageContext<'a>,
    /// The risks, or a sentence on why they cannot be simulated.
    pub found: Result<&'a ListRisksResponse, &'a str>,
}

impl Page for RisksPage<'_> {
    fn title(&self) -> String {
        "Risks".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Risks))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("edge", &self.as_edge()),
            Region::new("risks", &self.as_risks()),
        ]
    }
}

/// A group of simulated failures with the same severity rank.
struct RiskGroup<'a> {
    rank: Rank,
    worst: Rank,
    risks: Vec<&'a Risk>,
}

impl RisksPage<'_> {
    fn groups(&self) -> Vec<RiskGroup<'_>> {
        let risks = self.found.map_or(&[][..], |found| &found.risks);
        let groups = risks.chunk_by(|one, next| (one.rank, one.worst) == (next.rank, next.worst));
        let group = |risks: &'_ [Risk]| {
            let first = risks.first()?;
            Some((first.rank(), first.worst()))
        };
        groups
            .filter_map(|risks| {
                let (rank, worst) = group(risks)?;
                Some(RiskGroup {
                    rank,
                    worst,
                    risks: risks.iter().collect(),
                })
            })
            .collect()
    }

    /// Joins the names of the failed components: `node pve-01, switch sw-a`.
    fn names(failures: &[Failure]) -> String {
        let names: Vec<String> = failures.iter().map(Failure::to_string).collect();
        names.join(", ")
    }
}
