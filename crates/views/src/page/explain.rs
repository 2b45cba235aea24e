//! The pages of `quorate explain`, from `docs/problems`.

use askama::Template;
use askama::filters::Safe;
use judge::rule::{self, HelpPage};
use pulldown_cmark::{Event, Parser, html};

use crate::html::parts::Html;
use crate::html::region::{Content, Layout, Page, PageContext, Region};

#[derive(Debug, Template)]
#[template(path = "rules.html", blocks = ["rules"])]
pub struct RulesPage<'a> {
    pub context: PageContext<'a>,
    /// The page to show, from [`rule::help_page`]. `None` lists all pages.
    pub help: Option<HelpPage>,
}

impl Page for RulesPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: self.help.map_or("Help", HelpPage::title).to_owned(),
            layout: Layout::Full(None),
            regions: vec![Region::new("rules", &self.as_rules())],
            forms: &[],
        }
    }
}

impl RulesPage<'_> {
    /// Renders the page's Markdown as HTML, without any raw HTML that it contains.
    fn documentation_html(&self) -> Html {
        let markdown = self.help.map(rule::documentation).unwrap_or_default();
        let events = Parser::new(&markdown)
            .filter(|event| !matches!(event, Event::Html(_) | Event::InlineHtml(_)));

        let mut text = String::new();
        html::push_html(&mut text, events);
        Safe(text)
    }
}
