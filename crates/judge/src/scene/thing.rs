//! Finds the thing that a person means by a name: a part of the cluster, or a problem.
//!
//! Every thing has a spelling `kind:id` that means nothing else, whatever guests and switches are called.

use std::collections::BTreeMap;
use std::fmt;

use facts::name::{VlanId, is_guest_interface};
use facts::report::Facts as _;
use health::cluster::Node;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::Guest;
use health::topology::{Need, SwitchBasis, Topology};
use health::world::unknown_name::UnknownName;

use crate::scene::Scene;
use crate::scene::lookup::node_names;

/// The most things that the error for an ambiguous name lists.
const MAX_CHOICES: usize = 10;

/// The kinds of things, in the order of search results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Node,
    Switch,
    Guest,
    Storage,
    Vlan,
    Link,
    Qdevice,
    Problem,
    Port,
    SwitchLink,
}

impl Kind {
    fn prefix(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Switch => "switch",
            Self::Guest => "guest",
            Self::Storage => "storage",
            Self::Vlan => "vlan",
            Self::Link => "link",
            Self::Qdevice => "device",
            Self::Problem => "problem",
            Self::Port => "port",
            Self::SwitchLink => "between",
        }
    }

    /// Removes this kind's prefix from a name, if it has one.
    pub fn strip(self, typed: &str) -> &str {
        match typed.split_once(':') {
            Some((prefix, name)) if prefix == self.prefix() => name,
            _ => typed,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedItem {
    pub kind: Kind,
    /// Unique within the kind.
    pub id: String,
    pub name: String,
    /// For people: `VM 102 "db" on pve-03`.
    pub label: String,
    /// The thing itself, then the elements whose faults also concern it. Empty for a problem.
    pub elements: Vec<Element>,
    aliases: Vec<String>,
    /// Further names, which count less: the addresses of a port, and the switch's name for it.
    keywords: Vec<String>,
}

/// How well a name fits a thing, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Spelling,
    Exact,
    OtherCase,
    Partial,
}

impl NamedItem {
    fn new(kind: Kind, id: &(impl ToString + ?Sized), element: Element) -> Self {
        Self {
            kind,
            id: id.to_string(),
            name: id.to_string(),
            label: element.to_string(),
            elements: vec![element],
            aliases: Vec::new(),
            keywords: Vec::new(),
        }
    }

    /// Returns the name that can mean nothing else.
    pub fn spelling(&self) -> String {
        format!("{}:{}", self.kind.prefix(), self.id)
    }

    /// Whether a fault of this element concerns the thing.
    pub fn includes(&self, other: &Element) -> bool {
        self.elements.iter().any(|own| match (own, other) {
            (Element::Node(node), _) => other.nodes().contains(&node),
            (Element::SiteVlan(vlan), Element::Vlan(_, _, id)) => vlan.get() == *id,
            _ => own.holds(other),
        })
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        // `quorate check 1` must not say GO for a corosync link to somebody who means a node.
        let id = (self.kind != Kind::Link).then_some(&self.id);
        id.into_iter().chain([&self.name]).chain(&self.aliases)
    }

    fn fit(&self, typed: &str) -> Option<Fit> {
        self.exact_match(typed)
            .or_else(|| self.loose_match(&typed.to_lowercase()))
    }

    /// Matches the typed name against `kind:id`, and then against the item's names.
    fn exact_match(&self, typed: &str) -> Option<Fit> {
        let bare = self.kind.strip(typed);
        if bare != typed && bare == self.id {
            return Some(Fit::Spelling);
        }
        (!bare.is_empty() && self.names().any(|name| name == bare)).then_some(Fit::Exact)
    }

    /// Matches a lowercase name regardless of case, or else as a part of a name.
    fn loose_match(&self, lowercase: &str) -> Option<Fit> {
        // People write `VLAN 20` and `VM 102`.
        if self.exact_match(&lowercase.replacen(' ', ":", 1)).is_some()
            || self
                .names()
                .chain(&self.keywords)
                .any(|name| name.eq_ignore_ascii_case(lowercase))
        {
            return Some(Fit::OtherCase);
        }

        // The label of a guest also names its node.
        let is_in_label = self.kind != Kind::Guest && self.label.to_lowercase().contains(lowercase);
        let is_in_name = self
            .names()
            .any(|name| name.to_lowercase().contains(lowercase));
        (is_in_name || is_in_label).then_some(Fit::Partial)
    }
}

/// The reason why a name does not mean exactly one thing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LookupError {
    Unknown(UnknownName),
    /// The thing with this label exists, but the command cannot use its kind.
    WrongKind {
        label: String,
    },
    Ambiguous {
        typed: String,
        choices: Vec<NamedItem>,
    },
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(unknown) => unknown.fmt(f),
            Self::WrongKind { label } => write!(
                f,
                "this command does not take {label}; its --help says what it takes"
            ),
            Self::Ambiguous { typed, choices } => {
                write!(f, "{typed} can mean {} things; write", choices.len())?;
                for (index, item) in choices.iter().take(MAX_CHOICES).enumerate() {
                    let joint = if index == 0 { "" } else { ", or" };
                    write!(f, "{joint} `{}` for {}", item.spelling(), item.label)?;
                }
                Ok(())
            }
        }
    }
}

/// All things of a cluster. Those of a silent node come from its last report.
#[derive(Debug, Default)]
pub struct NameIndex(BTreeMap<(Kind, String), NamedItem>);

impl NameIndex {
    pub fn of(scene: &Scene<'_>) -> Self {
        let mut index = Self::default();
        let topology = scene.world().topology();
        index.add_switches(topology);

        // A maintenance can be ended even if its node or switch is gone.
        let mut nodes = node_names(scene);
        if let Some(maintenance) = scene.current_maintenance() {
            nodes.extend(maintenance.grant.nodes.iter().cloned());
            if let Some(switch) = &maintenance.grant.switch {
                index.add_switch(&switch.id, &switch.name);
            }
        }
        for name in nodes {
            let item = index.get_or_add(Kind::Node, &name, Element::Node(name.clone()));
            item.label = format!("node {name}");
        }

        // The guests of a silent node can run elsewhere by now, so reporting nodes have the last word.
        let mut nodes = Vec::from_iter(scene.cluster.nodes.values());
        nodes.sort_by_cached_key(|node| scene.node(&node.name).is_some());
        for node in nodes {
            index.add_ports(scene, node);
            index.add_storages(node);
            index.add_guests(node);
        }

        if let Some(conf) = scene.world().nodelist()
            && conf.quorum.device.is_some()
        {
            index.get_or_add(Kind::Qdevice, "qdevice", Element::Qdevice);
        }
        for (name, node) in &topology.graph.nodes {
            for need in node.needs.iter() {
                index.add_need(need, &need.on(name));
            }
        }
        index
    }

    /// Adds a problem. `former` are the numbers of those that became part of it.
    pub fn add_problem(&mut self, number: u64, former: &[u64], headline: &str) {
        let item = self.get_or_add(Kind::Problem, &number, Element::Cluster);
        item.elements.clear();
        item.label = format!("problem #{number} ({headline})");
        for number in former.iter().chain([&number]) {
            item.aliases
                .extend([number.to_string(), format!("#{number}")]);
        }
    }

    /// Returns the only thing of a wanted kind that has this name. It knows the same names as
    /// [`Self::search`], but a part is not enough: `check pve-1` must not say GO for pve-10.
    pub fn find(
        &self,
        typed: &str,
        is_wanted: &dyn Fn(Kind) -> bool,
    ) -> Result<NamedItem, LookupError> {
        let mut choices =
            self.best_matches(|item| item.fit(typed).filter(|fit| *fit < Fit::Partial));
        if choices.is_empty() {
            choices.extend(self.parse_switch_link(typed));
        }
        let Some(label) = choices.first().map(|item| item.label.clone()) else {
            return Err(LookupError::Unknown(
                self.unknown_name_error(typed, is_wanted),
            ));
        };

        choices.retain(|item| is_wanted(item.kind));
        if choices.len() > 1 {
            let typed = typed.to_owned();
            return Err(LookupError::Ambiguous { typed, choices });
        }
        choices.pop().ok_or(LookupError::WrongKind { label })
    }

    /// Returns the things with this name. If there is none, case does not count, and then a part is enough.
    pub fn search(&self, typed: &str) -> Vec<NamedItem> {
        self.best_matches(|item| item.fit(typed.trim()))
    }

    /// Returns the items that share the best rating from `fit_of`.
    fn best_matches(&self, fit_of: impl Fn(&NamedItem) -> Option<Fit>) -> Vec<NamedItem> {
        let mut by_fit: BTreeMap<Fit, Vec<&NamedItem>> = BTreeMap::new();
        for item in self.0.values() {
            if let Some(fit) = fit_of(item) {
                by_fit.entry(fit).or_default().push(item);
            }
        }
        by_fit.into_values().take(1).flatten().cloned().collect()
    }

    /// Reads `sw-a/sw-b`. No node sees how switches are linked, so any pair can be meant.
    fn parse_switch_link(&self, typed: &str) -> Option<NamedItem> {
        let pair = Kind::SwitchLink.strip(typed);
        let (first, second) = pair.split_once('/')?;
        for name in [first, second] {
            let switches = self
                .best_matches(|item| item.exact_match(name).filter(|_| item.kind == Kind::Switch));
            if switches.len() != 1 {
                return None;
            }
        }

        let element = Element::SwitchLink(first.to_owned(), second.to_owned());
        Some(NamedItem::new(Kind::SwitchLink, pair, element))
    }

    /// Builds the error for a name that matches nothing, with the names to suggest.
    fn unknown_name_error(&self, typed: &str, is_wanted: &dyn Fn(Kind) -> bool) -> UnknownName {
        let node = Kind::Port
            .strip(typed)
            .split_once('/')
            .map(|(node, _)| node);

        // Suggest only from short lists.
        let mut containing = self.search(typed);
        containing.retain(|item| is_wanted(item.kind) && item.kind != Kind::Port);
        if (1..=MAX_CHOICES).contains(&containing.len()) {
            let names = containing.iter().map(|item| &item.name);
            return UnknownName::new("anything named", typed, names);
        }

        let mut known = Vec::new();
        for item in self.0.values().filter(|item| is_wanted(item.kind)) {
            let is_suggested = match item.kind {
                Kind::Port => item.id.split('/').next() == node,
                Kind::Guest | Kind::Vlan | Kind::Problem => item.name.eq_ignore_ascii_case(typed),
                _ => true,
            };
            if is_suggested {
                known.push(&item.name);
            }
        }
        UnknownName::new(
            "anything named",
            if typed.is_empty() { "\"\"" } else { typed },
            known,
        )
    }

    fn get_or_add(
        &mut self,
        kind: Kind,
        id: &(impl ToString + ?Sized),
        element: Element,
    ) -> &mut NamedItem {
        let entry = self.0.entry((kind, id.to_string()));
        entry.or_insert_with(|| NamedItem::new(kind, id, element))
    }

    fn add_switch(&mut self, id: &str, name: &str) -> &mut NamedItem {
        let item = self.get_or_add(Kind::Switch, id, Element::Switch(id.to_owned()));
        item.aliases
            .push(std::mem::replace(&mut item.name, name.to_owned()));
        item.label = format!("switch {name}");
        item
    }

    fn add_switches(&mut self, topology: &Topology) {
        for (id, switch) in &topology.switches {
            let item = self.add_switch(&id.0, &switch.label);
            item.elements.push(Element::Switch(switch.label.clone()));
            for (node, port) in &switch.ports {
                item.elements
                    .push(Element::Iface(node.clone(), port.clone()));
            }
            if switch.basis == SwitchBasis::Lacp {
                item.aliases.push(format!("lacp:{}", id.0));
                item.elements.push(Element::LacpSystem(id.0.clone()));
            }
        }
    }

    fn add_ports(&mut self, scene: &Scene<'_>, node: &Node) {
        for link in node.seen.known_links() {
            if is_guest_interface(link.name.as_str()) {
                continue;
            }
            let port = Element::Iface(node.name.clone(), link.name.clone());
            let item = self.get_or_add(Kind::Port, &port, port.clone());
            for address in link.addresses.iter().flatten() {
                item.keywords.push(address.address.to_string());
            }
            let cabled = scene
                .world()
                .cabled_port(&(node.name.clone(), link.name.clone()));
            // Several switches have an Ethernet5.
            if let (Some(switch), Some(switch_port)) = (&cabled.switch, &cabled.switch_port) {
                item.label = format!("{port} ({switch} {switch_port})");
                item.keywords.push(format!("{switch}/{switch_port}"));
                item.keywords.push(format!("{switch} {switch_port}"));
            }
            item.keywords.extend(cabled.switch_port);

            if let Some(vlan) = link.vlan {
                self.add_vlan(vlan).elements.push(port);
            }
        }
    }

    fn add_storages(&mut self, node: &Node) {
        for storage in node.seen.known_storages() {
            let id = &storage.id;
            let need = Element::Need(node.name.clone(), Purpose::Storage(id.clone()));
            let item = self.get_or_add(Kind::Storage, id, Element::Storage(id.clone()));
            item.elements.push(need);
        }
    }

    fn add_guests(&mut self, node: &Node) {
        for reported in node.seen.known_guests() {
            let guest = Guest::new(&node.name, reported);
            let item = self.get_or_add(Kind::Guest, &guest.id, Element::Guest(guest.id));
            item.label = format!("{guest} on {}", node.name);
            item.name = guest.name.unwrap_or_else(|| guest.id.to_string());
            item.elements.push(Element::Service(reported.service_id()));

            // The displayed name is shortened.
            item.aliases = vec![reported.service_id()];
            if let Some(config) = &reported.config {
                item.aliases.extend(config.name.clone());
            }
        }
    }

    fn add_vlan(&mut self, vlan: VlanId) -> &mut NamedItem {
        self.get_or_add(Kind::Vlan, &vlan, Element::SiteVlan(vlan))
    }

    fn add_link(&mut self, link: u8) -> &mut NamedItem {
        let item = self.get_or_add(Kind::Link, &link, Element::Network(link));
        item.name = format!("link{link}");
        item.label = format!("corosync link {link}");
        item
    }

    /// Attaches a node's need to the VLANs, corosync link or qdevice that it uses, so that its
    /// faults concern them.
    fn add_need(&mut self, need: &Need, element: &Element) {
        for vlan in need.stacks().flat_map(|stack| &stack.vlans) {
            self.add_vlan(*vlan).elements.push(element.clone());
        }

        let item = match &need.purpose {
            Purpose::Corosync(link) => self.add_link(*link),
            Purpose::Qdevice => self.get_or_add(Kind::Qdevice, "qdevice", Element::Qdevice),
            Purpose::Guests {
                vlan: Some(tag), ..
            } => match VlanId::new((*tag).into()) {
                Ok(vlan) => self.add_vlan(vlan),
                Err(_) => return,
            },
            _ => return,
        };
        item.elements.push(element.clone());
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::maintenance::testing::take;
    use crate::testing::{ClusterFixture, name};

    /// A healthy cluster with names that collide.
    fn index() -> NameIndex {
        let mut index = NameIndex::of(&ClusterFixture::healthy().scene());
        index
            .get_or_add(Kind::Guest, &777, Element::Guest(777))
            .name = "pve-02".to_owned();
        index.add_vlan(VlanId::new(777).unwrap());
        index.add_problem(777, &[776], "Cable is cut");
        index.add_switch("evil", "node:pve-01");
        index
    }

    #[test]
    fn every_spelling_is_unambiguous() {
        let index = index();
        for item in index.0.values() {
            assert_eq!(index.find(&item.spelling(), &|_| true).as_ref(), Ok(item));
        }
    }

    #[test]
    fn finds_all_that_can_be_simulated() {
        let fixture = ClusterFixture::healthy();
        let index = NameIndex::of(&fixture.scene());
        for part in fixture.scene().what_if().unwrap().parts() {
            let is_known = index.0.values().any(|item| item.elements.contains(part));
            assert!(
                is_known || matches!(part, Element::SwitchLink(..) | Element::UnknownSwitches),
                "{part}"
            );
        }
    }

    #[test]
    fn names_are_never_guessed() {
        let index = index();
        let mut lines = Vec::new();
        for typed in [
            "pve-03",
            "sw-a",
            "sw-a/sw-b",
            "pve-03/bond0",
            "link1",
            "#776",
            "777",
            "pve-02",
            "PVE-03",
            "Ethernet3",
            "pve-0",
            "pve-03/bnd0",
        ] {
            lines.push(match index.find(typed, &|_| true) {
                Ok(item) => item.label,
                Err(error) => error.to_string(),
            });
        }
        expect![[r#"
            node pve-03
            switch sw-a
            switch link sw-a/sw-b
            pve-03/bond0
            corosync link 1
            problem #777 (Cable is cut)
            777 can mean 3 things; write `guest:777` for guest 777, or `vlan:777` for VLAN 777, or `problem:777` for problem #777 (Cable is cut)
            pve-02 can mean 2 things; write `node:pve-02` for node pve-02, or `guest:777` for guest 777
            node pve-03
            Ethernet3 can mean 2 things; write `port:pve-02/eno2` for pve-02/eno2 (sw-b Ethernet3), or `port:pve-03/eno1` for pve-03/eno1 (sw-a Ethernet3)
            cannot find anything named pve-0; choose from pve-01..08
            cannot find anything named pve-03/bnd0; did you mean pve-03/bond0?"#]].assert_eq(&lines.join("\n"));

        for typed in [
            "",
            " ",
            "1",
            "node:",
            "pve",
            "pve-03 ",
            "sw-a/pve-01",
            "switch:pve-03",
        ] {
            assert!(
                index.find(typed, &|kind| kind != Kind::Vlan).is_err(),
                "{typed}"
            );
        }
    }

    #[test]
    fn wanted_kind_settles_a_name() {
        let index = index();
        let node = index.find("pve-02", &|kind| kind == Kind::Node);
        assert_eq!(node.unwrap().spelling(), "node:pve-02");

        let guest = index.find("guest:pve-02", &|kind| kind == Kind::Node);
        assert!(matches!(guest, Err(LookupError::WrongKind { .. })));
    }

    #[test]
    fn search_prefers_whole_names() {
        let index = index();
        for (typed, count) in [
            (" PVE-03 ", 1),
            ("VLAN 777", 1),
            ("777", 3),
            ("cable", 1),
            ("/BOND0", 8),
            ("zzz", 0),
        ] {
            let mut found = index.search(typed);
            found.retain(|item| !item.id.contains('.'));
            assert_eq!(found.len(), count, "{typed}");
        }
    }

    #[test]
    fn search_finds_addresses_and_switch_ports() {
        let fixture = ClusterFixture::healthy();
        let index = NameIndex::of(&fixture.scene());
        let labels =
            |typed: &str| Vec::from_iter(index.search(typed).into_iter().map(|it| it.label));
        assert_eq!(
            labels("ethernet3"),
            [
                "pve-02/eno2 (sw-b Ethernet3)",
                "pve-03/eno1 (sw-a Ethernet3)"
            ]
        );

        assert_eq!(labels("sw-a/Ethernet3"), ["pve-03/eno1 (sw-a Ethernet3)"]);

        let links = fixture.cluster.nodes[&name("pve-03")].seen.known_links();
        let (link, address) = links
            .iter()
            .find_map(|link| Some((link, link.addresses.as_ref()?.first()?.address)))
            .unwrap();
        assert_eq!(
            labels(&address.to_string()),
            ["pve-03/eno3 (sw-b Ethernet6)"]
        );
        let found = index.find(&address.to_string(), &|_| true).unwrap();
        assert_eq!(found.id, format!("pve-03/{}", link.name));
    }

    #[test]
    fn silent_and_reserved_nodes_are_found() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        fixture.cluster.nodes.remove(&name("pve-02"));
        fixture.now.mono_ms += 86_400_000;

        let index = NameIndex::of(&fixture.scene());
        for typed in ["pve-01", "pve-02", "pve-01/bond0"] {
            assert!(index.find(typed, &|_| true).is_ok(), "{typed}");
        }
    }

    #[test]
    fn link_includes_only_its_connections() {
        let link = index().find("link:1", &|_| true).unwrap();
        assert!(link.includes(&Element::knet(&name("pve-01"), &name("pve-02"), 1)));
        assert!(!link.includes(&Element::knet(&name("pve-01"), &name("pve-02"), 0)));
    }
}
