//! The network page: each network with the ports of all nodes, and where each guest VLAN works.

use crate::layout::network::{self, Line, Table, Tone};
use askama::Template;
use askama::filters::Safe;
use proto::v1::{GetNetworkResponse, NetworkNode};

use crate::html::parts::{self, Html, Symbol};
use crate::html::region::{Layout, Page, PageContext, Region, Tab};
use crate::text;

#[derive(Debug, Template)]
#[template(path = "network.html", blocks = ["summary", "networks", "vlans", "figures"])]
pub struct NetworkPage<'a> {
    pub context: PageContext<'a>,
    pub network: &'a GetNetworkResponse,
}

impl Page for NetworkPage<'_> {
    fn title(&self) -> String {
        "Network".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(Some(Tab::Network))
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("network-summary", &self.as_summary()),
            Region::new("networks", &self.as_networks()),
            Region::new("guest-vlans", &self.as_vlans()),
            Region::new("figures", &self.as_figures()),
        ]
    }
}

impl NetworkPage<'_> {
    fn headline(&self) -> Line {
        network::summary(self.network)
    }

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

    fn network_tables(&self) -> Vec<Table> {
        network::networks(self.network)
    }

    fn measurement_tables(&self) -> Vec<Table> {
        let is_one_node = self.network.nodes.len() == 1;
        let mut tables = network::echo_test_tables(&self.network.measured, is_one_node);
        tables.extend(network::error_counters(self.network));
        tables
    }

    fn guest_vlan_table(&self) -> Option<Table> {
        network::guest_vlans(self.network)
    }

    fn symbol(line: &Line) -> Symbol {
        match line.tone {
            Tone::Plain => Symbol::Plain,
            Tone::Good => Symbol::Good,
            Tone::Differs | Tone::Doubtful => Symbol::Doubtful,
            Tone::Unknown => Symbol::Unknown,
            Tone::Bad => Symbol::Bad,
        }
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
    fn line_html(line: &Line) -> Html {
        let words = text::escape(&line.text);
        match line.tone {
            Tone::Plain => Safe(words),
            Tone::Differs => Safe(format!(
                "<mark>{words}<span class=\"unseen\"> (differs)</span></mark>"
            )),
            Tone::Good => Safe(format!(
                "<span class=\"verdict good\" data-verdict=\"unknown\">{}<b>{words}</b></span>",
                parts::symbol_svg(Symbol::Good).0
            )),
            Tone::Unknown | Tone::Doubtful | Tone::Bad => {
                parts::state_html(Self::symbol(line), &line.text)
            }
        }
    }
}
