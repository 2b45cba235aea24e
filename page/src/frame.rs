//! What stands around each page: title, navigation, who is logged in, and whether the page is live.

use askama::Template;
use proto::v1::Cluster;

use crate::assets::{ICON, MORPH, SCRIPT, STATE_ICONS, STYLE};
use crate::links::Links;
use crate::region::{Layout, Page, PageContext, Region, Tab};
use crate::{live, parts};

/// Seconds after which a browser without script loads the page again.
const RELOAD_S: u32 = 4;

/// Of one reader.
#[derive(Debug, Clone, Copy)]
pub struct Frame<'a> {
    pub context: PageContext<'a>,
    /// All that he may look at, to choose from.
    pub clusters: &'a [Cluster],
    /// The one that the page is of.
    pub cluster: Option<&'a Cluster>,
    /// Who is logged in.
    pub operator: Option<&'a str>,
    /// Goes with every form as `token`.
    pub token: &'a str,
    /// Where the page's stream of events is ([`live`]); empty for a page that does not change.
    pub live: &'a str,
}

#[derive(Template)]
#[template(path = "frame.html")]
struct Around<'a> {
    frame: &'a Frame<'a>,
    links: &'a Links,
    title: String,
    layout: Layout,
    regions: Vec<Region>,
    forms: &'static [&'static str],
}

impl Frame<'_> {
    /// The whole page.
    pub fn render(&self, page: &dyn Page) -> String {
        let around = Around {
            frame: self,
            links: self.context.links,
            title: page.title(),
            layout: page.layout(),
            regions: page.regions(),
            forms: page.forms(),
        };
        around
            .render()
            .unwrap_or_else(|error| format!("This page cannot be shown: {error}"))
    }

    pub fn cluster_name(&self) -> &str {
        self.cluster.map_or("", |cluster| &cluster.name)
    }

    fn others(&self) -> impl Iterator<Item = &Cluster> {
        let is_other = |other: &&Cluster| self.cluster.is_none_or(|own| own.id != other.id);
        self.clusters.iter().filter(is_other)
    }
}

impl Around<'_> {
    /// Name, address, and whether it is the one that is shown.
    fn tabs(&self) -> Vec<(&'static str, String, bool)> {
        let links = self.links;
        let tabs = [
            (Tab::Now, "Now", links.now()),
            (Tab::Links, "Links", links.matrix()),
            (Tab::Map, "Map", links.map()),
            (Tab::WhatIf, "What if", links.what_if(&[])),
            (Tab::Risks, "Risks", links.risks()),
            (Tab::Incidents, "Incidents", links.incidents()),
            (Tab::Maintenance, "Maintenance", links.maintenance()),
        ];
        tabs.into_iter()
            .map(|(tab, name, address)| (name, address, self.layout == Layout::Full(Some(tab))))
            .collect()
    }

    fn is_full(&self) -> bool {
        matches!(self.layout, Layout::Full(_))
    }

    fn layout_name(&self) -> &'static str {
        match self.layout {
            Layout::Full(_) => "full",
            Layout::Wall => "wall",
            Layout::Plain => "plain",
        }
    }
}
