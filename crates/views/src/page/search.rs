//! The results of a search.

use askama::Template;
use proto::v1::{FindThingsResponse, Thing, ThingKind};

use crate::html::links::Links;
use crate::html::region::{Content, Layout, Page, PageContext, Region};

#[derive(Debug, Template)]
#[template(path = "search.html")]
pub struct SearchPage<'a> {
    pub context: PageContext<'a>,
    pub typed: &'a str,
    pub found: &'a FindThingsResponse,
}

impl Page for SearchPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: "Search".to_owned(),
            layout: Layout::Full(None),
            regions: vec![Region::new("matches", self)],
            forms: &[],
        }
    }
}

/// Returns the address of the page that shows a search result.
pub fn address(found: &Thing, links: &Links) -> String {
    let id = found.id.as_str();
    match found.kind() {
        ThingKind::Node => links.node(id),
        ThingKind::Port => links.node(id.split_once('/').map_or(id, |(node, _)| node)),
        ThingKind::Switch => links.switch(id),
        ThingKind::Guest => links.guest(id.parse().unwrap_or_default()),
        ThingKind::Problem => links.problem(id.parse().unwrap_or_default()),
        ThingKind::Storage | ThingKind::Vlan | ThingKind::Link | ThingKind::SwitchLink => {
            links.network()
        }
        ThingKind::Qdevice | ThingKind::Unspecified => links.cluster_page(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_are_linked_and_escaped() {
        let links = Links {
            base: "/q".to_owned(),
            cluster: String::new(),
        };
        let context = PageContext {
            links: &links,
            now: jiff::Timestamp::UNIX_EPOCH,
            can_act: false,
        };

        for (kind, id, path) in [
            (ThingKind::Guest, "102", "/q/guest/102"),
            (ThingKind::Port, "pve-01/eno1", "/q/node/pve-01"),
            (ThingKind::Vlan, "102", "/q/network"),
        ] {
            let thing = Thing {
                kind: kind.into(),
                id: id.to_owned(),
                label: "<b>".to_owned(),
                ..Thing::default()
            };
            let found = &FindThingsResponse {
                things: vec![thing],
                omitted: 0,
            };
            let html = SearchPage {
                context,
                typed: "<b>",
                found,
            }
            .render()
            .unwrap();
            assert!(html.contains(&format!("href=\"{path}\"")), "{html}");
            assert!(!html.contains("<b>"), "{html}");
        }
    }
}
