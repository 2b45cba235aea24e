//! The building blocks of a page.

use askama::Template;
use jiff::Timestamp;

use crate::html::links::Links;
use crate::text;

/// The request context that every page gets.
#[derive(Debug, Clone, Copy)]
pub struct PageContext<'a> {
    pub links: &'a Links,
    pub now: Timestamp,
    /// Whether the user is an operator. Viewers get no forms.
    pub can_act: bool,
}

/// A part of a page that is rendered and updated on its own. It contains nothing user-specific, so
/// all users with the same rights share one rendering.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Region {
    /// The id of the single root element of `html`.
    pub id: &'static str,
    pub html: String,
}

impl Region {
    pub(crate) fn new(id: &'static str, template: &impl Template) -> Self {
        let html = template.render().unwrap_or_else(|error| {
            let why = text::escape(&error.to_string());
            format!("<section id=\"{id}\"><p>This part cannot be shown: {why}</p></section>")
        });
        Self { id, html }
    }
}

/// An entry of the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tab {
    Cluster,
    Network,
    History,
    Maintenance,
    Settings,
}

/// The kind of frame around the regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// A frame with navigation, and the tab to highlight in it.
    Full(Option<Tab>),
    /// The frame for users who are not logged in.
    Plain,
}

/// The content of a page inside its frame.
#[derive(Debug, Clone)]
pub struct Content {
    /// A short title for the browser's tab.
    pub title: String,
    pub layout: Layout,
    /// The separately updated parts: always the same ones in the same order, even if empty.
    pub regions: Vec<Region>,
    /// The ids of the page's forms. The frame adds the user's CSRF token to each, because HTML that
    /// is shared between users cannot contain it.
    pub forms: &'static [&'static str],
}

pub trait Page {
    fn content(&self) -> Content;
}
