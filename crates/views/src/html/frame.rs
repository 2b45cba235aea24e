//! The frame around each page: title, navigation, the logged-in user, and the live indicator.

use askama::Template;
use proto::v1::{Cluster, PendingReset};

use crate::Symbol;
use crate::html::assets::{ICON, MORPH, SCRIPT, STATE_ICONS, STYLE};
use crate::html::links::Links;
use crate::html::region::{Content, Layout, PageContext, Region, Tab};
use crate::html::{live, parts};

/// The reload interval in seconds for browsers without scripts.
const RELOAD_S: u32 = 4;

/// The data for the title and navigation around a page, for one user.
#[derive(Debug, Clone, Copy)]
pub struct Frame<'a> {
    pub context: PageContext<'a>,
    /// All clusters that the user can choose from.
    pub clusters: &'a [Cluster],
    /// The cluster that the page shows.
    pub cluster: Option<&'a Cluster>,
    /// The logged-in user.
    pub operator: Option<&'a str>,
    /// The CSRF token, which every form submits as `token`.
    pub token: &'a str,
    /// The URL of the page's event stream ([`live`]). Empty for a static page.
    pub live: &'a str,
}

#[derive(Template)]
#[template(path = "frame.html")]
struct FramedPage<'a> {
    frame: &'a Frame<'a>,
    links: &'a Links,
    page: &'a Content,
}

#[derive(Template)]
#[template(path = "reset.html")]
struct ResetBanner<'a> {
    reset: Option<&'a PendingReset>,
}

/// Returns the first region of every page of a cluster. It is hidden unless a reset is pending.
pub fn reset_banner(reset: Option<&PendingReset>) -> Region {
    Region::new("reset", &ResetBanner { reset })
}

impl Frame<'_> {
    /// Renders the whole page.
    pub fn render(&self, page: &Content) -> String {
        let framed = FramedPage {
            frame: self,
            links: self.context.links,
            page,
        };
        framed
            .render()
            .unwrap_or_else(|error| format!("This page cannot be shown: {error}"))
    }

    pub fn cluster_name(&self) -> &str {
        self.cluster.map_or("", |cluster| &cluster.name)
    }

    fn other_clusters(&self) -> impl Iterator<Item = &Cluster> {
        let clusters = self.clusters.iter();
        clusters.filter(|other| self.cluster.is_none_or(|shown| shown.id != other.id))
    }
}

impl FramedPage<'_> {
    /// Each tab's name and URL, and whether it is the current one.
    fn tabs(&self) -> Vec<(&'static str, String, bool)> {
        let links = self.links;
        let tabs = [
            (Tab::Cluster, "Cluster", links.cluster_page()),
            (Tab::Network, "Network", links.network()),
            (Tab::History, "History", links.history()),
            (Tab::Maintenance, "Maintenance", links.maintenance()),
            (Tab::Settings, "Settings", links.settings()),
        ];
        tabs.into_iter()
            .map(|(tab, name, address)| {
                (name, address, self.page.layout == Layout::Full(Some(tab)))
            })
            .collect()
    }

    fn has_navigation(&self) -> bool {
        matches!(self.page.layout, Layout::Full(_))
    }
}
