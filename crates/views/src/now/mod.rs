//! The start page: current problems, the effect of one more failure, and what is safe to take down.

mod day;
mod news;
mod next;
mod take_down;

use askama::Template;
use proto::v1::{ClusterStatus, Incident, Lease, ListRisksResponse, PartitionVotes};

use crate::cabling::Cabling;
use crate::causes::CauseList;
use crate::convert::HasText;
use crate::link_measures::LinkMeasures;
use crate::matrix::{self, LinkPicture};
use crate::parts::{self, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};

pub use take_down::{TakeDown, TakeDownAnswer, TakeDownTarget};

#[derive(Debug, Template)]
#[template(
    path = "now.html",
    blocks = ["news", "votes", "next", "take_downs", "links", "day", "weak_points"]
)]
pub struct NowPage<'a> {
    pub context: PageContext<'a>,
    /// The cluster's status, including closed incidents for the timeline of the last day.
    pub status: &'a ClusterStatus,
    /// The open incidents of the collector itself.
    pub collector_incidents: &'a [Incident],
    /// Whether each node and then each switch is safe to take down, in a stable order.
    pub take_downs: &'a [TakeDown],
    /// The simulated effect of every single failure. `None` if the current state is unknown.
    pub risks: Option<&'a ListRisksResponse>,
    pub cabling: &'a Cabling,
    pub measures: &'a LinkMeasures,
    pub leases: &'a [Lease],
    /// Whether to show the names of people. `false` on a wall display.
    pub shows_people: bool,
}

impl Page for NowPage<'_> {
    fn title(&self) -> String {
        "Now".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Now))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("news", &self.as_news()),
            Region::new("votes", &self.as_votes()),
            Region::new("next", &self.as_next()),
            Region::new("take-downs", &self.as_take_downs()),
            Region::new("links", &self.as_links()),
            Region::new("day", &self.as_day()),
            Region::new("weak-points", &self.as_weak_points()),
        ]
    }
}

/// The maximum number of votes that are drawn as squares. With more, none are drawn.
const MAX_VOTES: u32 = 64;

/// One vote as a square.
#[derive(Debug)]
struct VoteSquare {
    x: u32,
    kind: &'static str,
}

impl NowPage<'_> {
    fn pictures(&self) -> Vec<LinkPicture<'_>> {
        matrix::of_links(self.status.link_matrix.as_ref())
    }

    fn has_link_trouble(&self) -> bool {
        self.pictures().iter().any(|it| it.symbol() != Symbol::Good)
    }

    fn weak(&self) -> Vec<&Incident> {
        CauseList::of(self.status).weak_points
    }

    /// One square per vote: needed, spare or missing.
    fn squares(&self, word: &PartitionVotes) -> Vec<VoteSquare> {
        let (Some(votes), Some(needed)) = (word.votes, word.needed) else {
            return Vec::new();
        };
        let all = word.expected.unwrap_or(votes).max(votes).max(needed);
        if all > MAX_VOTES {
            return Vec::new();
        }
        let square = |index: u32| VoteSquare {
            x: index * SQUARE + if index < needed { 0 } else { GAP },
            kind: match index {
                _ if index >= votes => "missing",
                _ if !word.quorate => "lost",
                _ if index < needed => "needed",
                _ => "spare",
            },
        };
        (0..all).map(square).collect()
    }

    fn symbol_of(word: &PartitionVotes) -> Symbol {
        match (word.quorate, word.spare_votes) {
            (false, _) => Symbol::Bad,
            (true, Some(0)) => Symbol::Doubtful,
            (true, _) => Symbol::Good,
        }
    }
}

/// The distance from one square to the next.
const SQUARE: u32 = 20;
/// The gap between the needed and the spare votes.
const GAP: u32 = 12;
