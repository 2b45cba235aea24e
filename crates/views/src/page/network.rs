//! The network page: each network with the ports of all nodes, and where each guest VLAN works.

use crate::layout::item::Item;
use crate::layout::network;
use crate::layout::table::Table;
use askama::Template;
use askama::filters::Safe;
use proto::v1::{GetNetworkResponse, NetworkNode};

use crate::html::parts::{self, Html, Symbol};
use crate::html::region::{Content, Layout, Page, PageContext, Region, Tab};
use crate::text;

#[derive(Debug, Template)]
#[template(path = "network.html", blocks = ["summary", "networks", "vlans", "figures"])]
pub struct NetworkPage<'a> {
    pub context: PageContext<'a>,
    pub network: &'a GetNetworkResponse,
}

impl Page for NetworkPage<'_> {
    fn content(&self) -> Content {
        Content {
            title: "Network".to_owned(),
            layout: Layout::Full(Some(Tab::Network)),
            regions: vec![
                Region::new("network-summary", &self.as_summary()),
                Region::new("networks", &self.as_networks()),
                Region::new("guest-vlans", &self.as_vlans()),
                Region::new("figures", &self.as_figures()),
            ],
            forms: &[],
        }
    }
}

impl NetworkPage<'_> {
    fn silent_nodes(&self) -> Vec<&NetworkNode> {
        let nodes = self.network.nodes.iter();
        nodes.filter(|node| !node.is_current).collect()
    }

    /// Says how old a silent node's rows are, as the end of a sentence.
    fn last_read_suffix(&self, node: &NetworkNode) -> Html {
        let Some(unix_ms) = node.last_read_unix_ms else {
            return Safe(String::new());
        };
        let moment = parts::time_to_minute(unix_ms, self.context.now);
        Safe(format!("; its rows are from {}", moment.0))
    }

    fn measurement_tables(&self) -> Vec<Table> {
        let is_one_node = self.network.nodes.len() == 1;
        let mut tables = network::echo_test_tables(&self.network.measured, is_one_node);
        tables.extend(network::error_counters(self.network));
        tables
    }

    fn symbol(line: &Item) -> Symbol {
        line.symbol.unwrap_or(Symbol::Plain)
    }

    /// Renders a list of names so that a line does not end at a hyphen inside one.
    fn unbreakable_names_html(names: &str) -> Html {
        let mut spans = Vec::new();
        for word in names.split(' ') {
            spans.push(format!("<span>{}</span>", text::escape(word)));
        }
        Safe(spans.join(" "))
    }

    /// Renders a value or a state. The page's script withdraws good news when live updates stop.
    fn line_html(line: &Item) -> Html {
        let words = text::escape(&line.text);
        match line.symbol {
            None if line.differs => Safe(format!(
                "<mark>{words}<span class=\"unseen\"> (differs)</span></mark>"
            )),
            None => Safe(words),
            Some(Symbol::Good) => Safe(format!(
                "<span class=\"verdict good\" data-verdict=\"unknown\">{}<b>{words}</b></span>",
                parts::symbol_svg(Symbol::Good).0
            )),
            Some(symbol) => parts::state_html(symbol, &line.text),
        }
    }
}
