//! A word with its symbol: the smallest part of the tables that page and terminal share.

use askama::filters::Safe;
use proto::v1::failure::Part;
use proto::v1::{GuestOverview, NodeInterface, State};

use crate::html::links::Links;
use crate::html::parts::{self, Html, Symbol};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Item {
    pub symbol: Option<Symbol>,
    pub text: String,
    /// Whether the value differs from that of the other nodes, which need not be a fault.
    pub differs: bool,
    /// More about it. The page shows this on hover.
    pub hint: String,
    pub(crate) target: Option<Target>,
}

/// The thing that a click on an item opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// Something whose failure can be simulated.
    Part(Part),
    Guest(u32),
}

impl Item {
    pub(crate) fn new(symbol: Symbol, text: impl Into<String>) -> Self {
        Self::marked(text, Some(symbol))
    }

    pub fn marked(text: impl Into<String>, symbol: Option<Symbol>) -> Self {
        Self {
            symbol,
            ..Self::plain(text)
        }
    }

    pub fn plain(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }

    /// Creates an item that names a state: `degraded`.
    pub(crate) fn state(symbol: Symbol) -> Self {
        Self::new(symbol, symbol.word())
    }

    /// Creates an item that says how a guest is: `running`, `no network`.
    pub(crate) fn guest_state(guest: &GuestOverview) -> Self {
        let symbol = Symbol::of_state(guest.state());
        match guest.state() {
            _ if guest.harm.is_some() => Self::new(Symbol::Bad, guest.harm().words()),
            _ if guest.is_stopped => Self::new(Symbol::Plain, "stopped"),
            State::Working | State::Assumed => Self::new(symbol, "running"),
            State::Broken => Self::new(symbol, "cut off"),
            _ => Self::state(symbol),
        }
    }

    pub(crate) fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    pub(crate) fn linked_to_part(mut self, part: Part) -> Self {
        self.target = Some(Target::Part(part));
        self
    }

    pub(crate) fn symbol_html(&self) -> Html {
        self.symbol.map_or(Safe(String::new()), parts::symbol_svg)
    }

    pub(crate) fn linked_to_guest(mut self, id: u32) -> Self {
        self.target = Some(Target::Guest(id));
        self
    }

    /// Returns the CSS class that gives the item the colour of its symbol.
    pub(crate) fn css_class(&self) -> &'static str {
        self.symbol.map_or("", Symbol::name)
    }

    /// Returns the URL of the page that shows the item.
    pub(crate) fn page_url(&self, links: &Links) -> Option<String> {
        Some(match self.target.as_ref()? {
            Target::Guest(id) => links.guest(*id),
            Target::Part(Part::Node(name)) => links.node(name),
            Target::Part(Part::Interface(port)) => format!("{}#ports", links.node(&port.node)),
            Target::Part(Part::Switch(id)) => links.switch(id),
            Target::Part(_) => links.network(),
        })
    }
}

pub(crate) fn interface_part(node: &str, name: &str) -> Part {
    Part::Interface(NodeInterface {
        node: node.to_owned(),
        name: name.to_owned(),
    })
}
