//! Draws the node table as HTML.

use askama::Template;
use askama::filters::Safe;
use proto::v1::Failure;

use super::{Cell, ColumnKind, NodeTable};
use crate::html::links::Links;
use crate::html::parts::{self, Html};
use crate::layout::item::{Item, Target};
use crate::text::escape;

/// What a click on an item does.
#[derive(Clone, Copy)]
pub(crate) enum Clicks<'a> {
    Nothing,
    Open(&'a Links),
    /// It adds the item to these failures, or takes it out again.
    Toggle(&'a Links, &'a [Failure]),
}

#[derive(Template)]
#[template(path = "node_table.html")]
pub(crate) struct TableHtml<'a> {
    pub(crate) table: NodeTable,
    pub(crate) clicks: Clicks<'a>,
}

impl Clicks<'_> {
    /// Renders an item with its symbol and hint, as a link if it can be clicked.
    pub(crate) fn item_html(self, item: &Item) -> Html {
        let mut attributes = format!("class=\"item {}\"", item.css_class());
        if !item.hint.is_empty() {
            attributes += &format!(" title=\"{}\"", escape(&item.hint));
        }

        let shape = item
            .symbol
            .map(parts::labelled_symbol_svg)
            .unwrap_or_default();
        let content = format!("{shape}{}", escape(&item.text));
        Safe(match self.link_attributes(item) {
            Some(link) => format!("<a {attributes} {link}>{content}</a>"),
            None => format!("<span {attributes}>{content}</span>"),
        })
    }

    /// Returns the attributes of the item's link.
    fn link_attributes(self, item: &Item) -> Option<String> {
        match (self, item.target.as_ref()?) {
            (Self::Nothing, _) => None,
            (Self::Toggle(links, chosen), Target::Part(part)) => {
                let mut failures = chosen.to_vec();
                failures.retain(|failure| failure.part.as_ref() != Some(part));
                if failures.len() == chosen.len() {
                    failures.push(part.clone().into());
                }

                let address = escape(&links.what_if(&failures));
                Some(format!("href=\"{address}\" data-stay"))
            }
            (Self::Open(links) | Self::Toggle(links, _), _) => {
                Some(format!("href=\"{}\"", escape(&item.page_url(links)?)))
            }
        }
    }
}

impl TableHtml<'_> {
    fn links(&self) -> Option<&Links> {
        match self.clicks {
            Clicks::Nothing => None,
            Clicks::Open(links) | Clicks::Toggle(links, _) => Some(links),
        }
    }

    /// Describes the strip of hours for those who cannot see it.
    fn day_label(cell: &Cell) -> String {
        let hours = cell.parts.iter().filter(|hour| hour.symbol.is_some());
        format!("problems in {} of the last 24 hours", hours.count())
    }
}

impl ColumnKind {
    /// Explains the column's short forms, for the legend.
    fn legend_text(self) -> Option<&'static str> {
        match self {
            Self::Corosync => Some("Corosync: each link, and the latency"),
            Self::Storage => Some("Storage link: speed and MTU"),
            Self::Reboot => Some("Safe to reboot: only quorate check also tries ssh logins"),
            _ => None,
        }
    }

    fn css_class(self) -> &'static str {
        match self {
            Self::Ports => "ports",
            Self::Corosync => "corosync",
            Self::Storage => "storage",
            Self::Vlans => "vlans",
            Self::Guests => "guests",
            Self::Day => "hours",
            Self::Reboot => "reboot",
        }
    }
}
