//! The documentation of the rules, from `docs/rules`.

use askama::Template;
use askama::filters::Safe;
use judge::rule::{self, Rule, RuleId};
use pulldown_cmark::{Event, Parser, html};

use crate::parts::Html;
use crate::region::{Layout, Page, PageContext, Region};

#[derive(Debug, Template)]
#[template(path = "rules.html", blocks = ["rules"])]
pub struct RulesPage<'a> {
    pub context: PageContext<'a>,
    /// The rule to show, from [`rule::named`]. `None` lists all rules.
    pub rule: Option<RuleId>,
}

impl Page for RulesPage<'_> {
    fn title(&self) -> String {
        self.rule.map_or("Rules", |rule| rule.name).to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(None)
    }

    fn regions(&self) -> Vec<Region> {
        vec![Region::new("rules", &self.as_rules())]
    }
}

impl RulesPage<'_> {
    fn all(&self) -> Vec<RuleId> {
        rule::all().collect()
    }

    /// Renders a rule's Markdown page as HTML, without any raw HTML that it contains.
    fn documentation_html(rule: &Rule) -> Html {
        let markdown = rule.documentation();
        let events = Parser::new(&markdown)
            .filter(|event| !matches!(event, Event::Html(_) | Event::InlineHtml(_)));

        let mut text = String::new();
        html::push_html(&mut text, events);
        Safe(text)
    }
}
