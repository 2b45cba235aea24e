//! The cabling map: switches above, nodes with their ports below, each in a stable position.

mod artist;
mod grid;
mod lines;

use askama::Template;
use askama::filters::Safe;
use proto::v1::Failure;
use proto::v1::failure::Part;

use crate::cable_table;
use crate::cabling::Cabling;
use crate::parts::{self, Html, Symbol};
use crate::region::{Layout, Page, PageContext, Region, Tab};

use artist::Artist;

/// The maximum number of nodes for which cables are drawn as lines. Larger clusters get a grid,
/// because the lines would cross too often.
const MAX_NODES_WITH_LINES: usize = 12;
#[derive(Debug, Template)]
#[template(path = "map.html", blocks = ["picture", "list"])]
pub struct MapPage<'a> {
    pub context: PageContext<'a>,
    pub cabling: &'a Cabling,
}

impl Page for MapPage<'_> {
    fn title(&self) -> String {
        "Map".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Map))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("map", &self.as_picture()),
            Region::new("cables", &self.as_list()),
        ]
    }
}

impl MapPage<'_> {
    fn is_grid(&self) -> bool {
        self.cabling.nodes.len() > MAX_NODES_WITH_LINES
    }

    fn table(&self) -> Option<Html> {
        cable_table::render(self.cabling, self.context.links, |_, _| true)
    }

    fn drawing(&self) -> Html {
        let links = self.context.links;
        let marks = MapMarks::default();
        draw(self.cabling, &marks, &|failure| match &failure.part {
            Some(Part::Switch(id)) => links.switch(id),
            Some(Part::Node(name)) => links.node(name),
            Some(Part::Interface(port)) => links.node(&port.node),
            _ => links.what_if(&[failure]),
        })
    }
}

/// The simulated failures and their results, drawn over the map.
#[derive(Default)]
pub(crate) struct MapMarks<'a> {
    /// The simulated failures.
    pub(crate) down: &'a [Failure],
    /// The simulated result for each node.
    pub(crate) nodes: Vec<(String, Symbol)>,
    /// Whether a click updates the page instead of leaving it.
    pub(crate) stays: bool,
}

/// Draws the map. `address` gives the link target of each element.
pub(crate) fn draw(
    cabling: &Cabling,
    marks: &MapMarks<'_>,
    address: &dyn Fn(Failure) -> String,
) -> Html {
    let artist = Artist {
        cabling,
        marks,
        address,
    };
    let drawing = match cabling.nodes.len() {
        0..=MAX_NODES_WITH_LINES => artist.lines(),
        _ => artist.grid(),
    };
    Safe(drawing.render().unwrap_or_default())
}
