//! The faults and harmless events that a site allows.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::description::{Card, Node, Port, Site, Storage};
use crate::unit_edit::UnitEdit;

/// User-mode Linux has one processor. More nodes need a longer token, as the site `rack` has it.
const MAX_USER_MODE_NODES: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    Port(PortFault, Port),
    /// The switch port no longer carries this VLAN.
    VlanOffTrunk(Port, u16),
    /// The cables of this card and of another one of its node change places.
    CablesSwapped(Port, String),
    /// A fault of the switch ports of this storage's server.
    Server(PortFault, String),
    Switch(SwitchFault, String),
    /// The cable between two switches is cut.
    SwitchLinkCut(String, String),
    Node(NodeFault, Node),
    /// One of the site's `mistakes`.
    Mistake(Node, String),
    /// Somebody changes a file that pmxcfs or corosync reads at its start.
    Edit(Edit, Node),
    Units(UnitEdit, Node),
    AllPoweredOff,
    CollectorCutOff,
    QnetdStops,
    /// The nodes' gateway stops answering.
    RouterDies,
    /// The server of this storage stops answering.
    StorageStops(String),
    /// The fault is there before the agents start, so they never see the site healthy.
    FromStart(Box<Event>),
    Harmless(Harmless),
    /// Somebody repairs all faults so far.
    Repair,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PortFault {
    CableCut,
    /// The port keeps its link and passes nothing.
    PortMute,
    /// The node can send but receives nothing.
    OneWay,
    /// The link renegotiates to 100 Mbit/s.
    SlowLink,
    /// 5 % of the packets to the node are lost.
    PacketLoss,
    /// 5 % of the packets are lost in each direction.
    #[serde(rename = "loss-5")]
    Loss5,
    /// 20 % of the packets are lost in each direction.
    #[serde(rename = "loss-20")]
    Loss20,
    /// Packets to the node take 40 ms.
    Delay,
    /// The switch port drops frames above the standard size.
    JumboDropped,
    /// The port passes nothing for 8 s in every 57.
    Stalls,
    /// The switch port sends at most 5 Mbit/s, and drops the rest.
    Policed,
    /// The card vanishes, and returns down and without its settings.
    CardResets,
    /// The node reboots, and the card has another name.
    CardRenamed,
}

impl PortFault {
    /// Whether the port loses packets at random.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::PacketLoss | Self::Loss5 | Self::Loss20)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SwitchFault {
    Dies,
    /// The switch keeps its links and passes nothing.
    Hangs,
    /// The switch is off for 75 s.
    Reboots,
    /// A cable connects two ports of the switch.
    Loop,
    /// All ports drop frames above the standard size.
    DropsJumbo,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeFault {
    PowerOff,
    CorosyncKilled,
    CorosyncFrozen,
    PmxcfsHangs,
    AgentKilled,
    OsdKilled,
    /// The gateway stops answering this node.
    GatewayLost,
    /// The gateway also takes the node's address.
    DuplicateAddress,
}

/// The first word of a name is the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    #[serde(rename = "corosync-conf typo")]
    Typo,
    #[serde(rename = "corosync-conf no-brace")]
    NoBrace,
    /// Only this node gets a further link.
    #[serde(rename = "corosync-conf half-link")]
    HalfLink,
    /// The node gets ring addresses that it does not have. The version stays.
    #[serde(rename = "corosync-conf other-addresses")]
    OtherAddresses,
    /// A typo in the local copy, which pmxcfs overwrites at boot.
    #[serde(rename = "corosync-conf local-typo")]
    LocalTypo,
    /// The same with a higher version, which pmxcfs keeps.
    #[serde(rename = "corosync-conf newer-local-typo")]
    NewerLocalTypo,
    #[serde(rename = "corosync-conf comment")]
    Comment,
    #[serde(rename = "corosync-conf log-file")]
    LogFile,
    #[serde(rename = "authkey removed")]
    KeyRemoved,
    #[serde(rename = "authkey emptied")]
    KeyEmptied,
    #[serde(rename = "authkey regenerated")]
    KeyRegenerated,
    /// The key is replaced by a copy that keeps its time.
    #[serde(rename = "authkey restored")]
    KeyRestored,
    #[serde(rename = "hosts no-own-name")]
    NoOwnName,
    #[serde(rename = "hosts loopback")]
    Loopback,
    #[serde(rename = "hosts no-ring-names")]
    NoRingNames,
    /// The ring names of the next node resolve to addresses that it does not have.
    #[serde(rename = "hosts other-ring-addresses")]
    OtherRingAddresses,
    /// The file gets another host, and loses the name of the next node.
    #[serde(rename = "hosts other-hosts")]
    OtherHosts,
}

impl Edit {
    fn all(site: &Site) -> Vec<Self> {
        let mut all = vec![
            Self::Typo,
            Self::NoBrace,
            Self::HalfLink,
            Self::OtherAddresses,
            Self::LocalTypo,
            Self::NewerLocalTypo,
            Self::Comment,
            Self::LogFile,
            Self::KeyRemoved,
            Self::KeyEmptied,
            Self::KeyRegenerated,
            Self::KeyRestored,
            Self::NoOwnName,
            Self::Loopback,
            Self::OtherHosts,
        ];
        if site.ring_names {
            all.extend([Self::NoRingNames, Self::OtherRingAddresses]);
        }
        all
    }

    fn is_harmless(self) -> bool {
        matches!(
            self,
            Self::Comment | Self::LogFile | Self::KeyRestored | Self::OtherHosts
        )
    }

    /// Whether it changes `/etc/pve/corosync.conf`, and so all nodes.
    pub fn is_cluster_wide(self) -> bool {
        matches!(
            self,
            Self::Typo
                | Self::NoBrace
                | Self::HalfLink
                | Self::OtherAddresses
                | Self::Comment
                | Self::LogFile
        )
    }
}

/// Ordinary life, which must raise no alarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Harmless {
    GuestStarts(usize),
    GuestStops(usize),
    /// The guest migrates to the next node.
    GuestMoves(usize),
    /// The backup server behind this storage goes to sleep.
    BackupSleeps(String),
    SpareCablePulled(Port),
    /// The node runs `ifreload -a` without a change.
    Ifreload(Node),
    /// The switch passes nothing for 5 s, while its standby controller takes over.
    SwitchFailover(String),
    /// Another operator begins a maintenance of the node.
    Maintenance(Node),
    /// The same, and the node shuts down. It stays off.
    MaintenanceOff(Node),
    RebootScheduled(Node),
    /// A machine at this switch keeps sending 70 small broadcasts a second.
    Broadcasts(String),
    /// For 100 s, a TCP stream like a migration fills the queue of this card's switch port.
    Transfer(Port),
    /// One of the site's `routines`.
    Routine(Node, String),
    /// Something that only a recording has, because no trial can play it.
    ByHand(String),
}

/// Returns the serialized name of a unit variant.
pub fn variant_name(variant: &impl Serialize) -> String {
    let value = serde_json::to_value(variant).unwrap_or_default();
    value.as_str().unwrap_or_default().to_owned()
}

/// Formats the event as the command line and cases.toml name it. The first word is its kind.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(fault, port) => write!(f, "{} {port}", variant_name(fault)),
            Self::VlanOffTrunk(port, vlan) => write!(f, "vlan-off-trunk {port} {vlan}"),
            Self::CablesSwapped(port, other) => write!(f, "cables-swapped {port} {other}"),
            Self::Server(fault, storage) => write!(f, "server-{} {storage}", variant_name(fault)),
            Self::FromStart(fault) => write!(f, "from-start {fault}"),
            Self::Switch(fault, switch) => write!(f, "switch-{} {switch}", variant_name(fault)),
            Self::SwitchLinkCut(one, other) => write!(f, "switch-link-cut {one} {other}"),
            Self::Node(fault, node) => write!(f, "{} {node}", variant_name(fault)),
            Self::Mistake(node, name) | Self::Harmless(Harmless::Routine(node, name)) => {
                write!(f, "{name} {node}")
            }
            Self::Edit(edit, node) => write!(f, "{} {node}", variant_name(edit)),
            Self::Units(edit, node) => {
                let kind = if edit.is_fault() { "broken" } else { "edited" };
                write!(f, "units-{kind} {} {node}", variant_name(edit))
            }
            Self::AllPoweredOff => f.write_str("all-powered-off"),
            Self::CollectorCutOff => f.write_str("collector-cut-off"),
            Self::QnetdStops => f.write_str("qnetd-stops"),
            Self::RouterDies => f.write_str("router-dies"),
            Self::Repair => f.write_str("repair"),
            Self::StorageStops(name) => write!(f, "storage-stops {name}"),
            Self::Harmless(Harmless::GuestStarts(id)) => write!(f, "guest-starts {id}"),
            Self::Harmless(Harmless::GuestStops(id)) => write!(f, "guest-stops {id}"),
            Self::Harmless(Harmless::GuestMoves(id)) => write!(f, "guest-moves {id}"),
            Self::Harmless(Harmless::BackupSleeps(name)) => write!(f, "backup-sleeps {name}"),
            Self::Harmless(Harmless::SpareCablePulled(port)) => {
                write!(f, "spare-cable-pulled {port}")
            }
            Self::Harmless(Harmless::Ifreload(node)) => write!(f, "ifreload {node}"),
            Self::Harmless(Harmless::SwitchFailover(name)) => write!(f, "switch-failover {name}"),
            Self::Harmless(Harmless::Maintenance(node)) => write!(f, "maintenance {node}"),
            Self::Harmless(Harmless::MaintenanceOff(node)) => write!(f, "maintenance-off {node}"),
            Self::Harmless(Harmless::RebootScheduled(node)) => write!(f, "reboot-scheduled {node}"),
            Self::Harmless(Harmless::Broadcasts(switch)) => write!(f, "broadcasts {switch}"),
            Self::Harmless(Harmless::Transfer(port)) => write!(f, "transfer {port}"),
            Self::Harmless(Harmless::ByHand(what)) => write!(f, "by-hand {what}"),
        }
    }
}

impl Event {
    /// Returns every event that can happen to the healthy site.
    pub fn all(site: &Site) -> Vec<Self> {
        let mut all = vec![Self::AllPoweredOff, Self::CollectorCutOff];
        for (port, card) in site.ports() {
            all.extend(of_port(site, &port, card));
        }
        for switch in site.switches() {
            all.extend(of_switch(site, switch));
        }
        let links = site.switch_links.iter().cloned();
        all.extend(links.map(|(one, other)| Self::SwitchLinkCut(one, other)));
        for node in site.nodes() {
            all.extend(of_node(site, node));
            all.extend(UnitEdit::ALL.map(|edit| Self::Units(edit, node)));
        }
        let is_outside = |address: &str| site.host_with(address).is_some();
        all.extend(
            site.qnetd
                .as_deref()
                .is_some_and(is_outside)
                .then_some(Self::QnetdStops),
        );
        if site.gateway.as_deref().is_some_and(is_outside) {
            all.push(Self::RouterDies);
        }
        for (name, storage) in site
            .storages
            .iter()
            .filter(|(_, it)| is_outside(&it.server))
        {
            all.extend(of_server(name, storage));
        }
        all.extend(of_guests(site).into_iter().map(Self::Harmless));
        if site.nodes > MAX_USER_MODE_NODES || site.nftables {
            all.retain(|event| !event.needs_user_mode());
        }

        for name in &site.from_start {
            if let Some(fault) = all.iter().find(|event| event.to_string() == *name) {
                all.push(Self::FromStart(Box::new(fault.clone())));
            }
        }
        all
    }

    /// Whether the event is a fault of a cable, a switch, a server's connection or a node's network.
    pub fn is_network_fault(&self) -> bool {
        match self {
            Self::Port(..)
            | Self::VlanOffTrunk(..)
            | Self::CablesSwapped(..)
            | Self::Server(..)
            | Self::Switch(..)
            | Self::SwitchLinkCut(..)
            | Self::Mistake(..)
            | Self::RouterDies
            | Self::StorageStops(_)
            | Self::Node(NodeFault::GatewayLost | NodeFault::DuplicateAddress, _) => true,
            Self::FromStart(fault) => fault.is_network_fault(),
            _ => false,
        }
    }

    pub fn is_fault(&self) -> bool {
        match self {
            Self::Edit(edit, _) => !edit.is_harmless(),
            Self::Units(edit, _) => edit.is_fault(),
            _ => !matches!(self, Self::Harmless(_) | Self::Repair),
        }
    }

    /// Whether chance decides what the fault does to a reboot of this node.
    pub fn is_gamble_for(&self, node: Node) -> bool {
        *self == Self::Units(UnitEdit::OrderingCycle, node)
    }

    /// Whether the fault is inside a switch or a firewall, where no node can read it.
    ///
    /// A port that drops traffic counts as readable if corosync or LACP keeps testing it. LACP does
    /// not notice a partial loss.
    pub fn is_hidden(&self, site: &Site) -> bool {
        let is_tested = |port: &Port| site.has_lacp(port) || is_tested_by_corosync(site, port);
        match self {
            Self::VlanOffTrunk(..)
            | Self::SwitchLinkCut(..)
            | Self::Server(..)
            | Self::Switch(SwitchFault::DropsJumbo, _)
            | Self::Port(PortFault::JumboDropped | PortFault::Stalls | PortFault::Policed, _) => {
                true
            }
            Self::Port(fault, port) if fault.is_loss() => !is_tested_by_corosync(site, port),
            Self::Mistake(_, name) => site
                .mistakes
                .get(name)
                .is_some_and(|mistake| mistake.hidden),
            Self::FromStart(fault) => fault.is_hidden(site),
            Self::Port(PortFault::PortMute | PortFault::OneWay, port) => !is_tested(port),
            Self::Switch(SwitchFault::Hangs, switch) => {
                !site.ports_of(switch).iter().any(is_tested)
            }
            _ => false,
        }
    }

    /// Whether injecting the event needs traffic control that the host's kernel may lack.
    pub fn needs_user_mode(&self) -> bool {
        matches!(
            self,
            Self::Port(PortFault::Delay, _) | Self::Switch(SwitchFault::Loop, _)
        )
    }

    /// Returns the node that the event happens on, if there is exactly one.
    pub fn node(&self, site: &Site) -> Option<Node> {
        match self {
            Self::Port(_, port)
            | Self::VlanOffTrunk(port, _)
            | Self::CablesSwapped(port, _)
            | Self::Harmless(Harmless::SpareCablePulled(port) | Harmless::Transfer(port)) => {
                Some(port.node)
            }
            Self::FromStart(fault) => fault.node(site),
            Self::Node(_, node)
            | Self::Harmless(Harmless::Ifreload(node) | Harmless::Routine(node, _))
            | Self::Mistake(node, _)
            | Self::Edit(_, node)
            | Self::Units(_, node)
            | Self::Harmless(Harmless::MaintenanceOff(node))
            | Self::Harmless(Harmless::Maintenance(node) | Harmless::RebootScheduled(node)) => {
                Some(*node)
            }
            Self::Harmless(
                Harmless::GuestStarts(id) | Harmless::GuestStops(id) | Harmless::GuestMoves(id),
            ) => {
                let guest = site.guests().into_iter().find(|guest| guest.id == *id);
                guest.map(|guest| guest.node)
            }
            _ => None,
        }
    }

    /// Returns the switches at which the event happens.
    pub fn switches<'a>(&'a self, site: &'a Site) -> Vec<&'a str> {
        match self {
            Self::Port(_, port) | Self::VlanOffTrunk(port, _) => {
                site.switch_of(port).into_iter().collect()
            }
            Self::Switch(_, switch) => vec![switch],
            Self::FromStart(fault) => fault.switches(site),
            Self::SwitchLinkCut(one, other) => vec![one, other],
            _ => Vec::new(),
        }
    }

    /// Whether the event can follow `first` and still have an effect of its own.
    pub fn can_follow(&self, first: &Self, site: &Site) -> bool {
        let ends_everything =
            |event: &Self| matches!(event, Self::AllPoweredOff | Self::CollectorCutOff);
        let same_node = self.node(site).is_some() && self.node(site) == first.node(site);
        let is_behind_switch = matches!(first, Self::Switch(..))
            && self
                .switches(site)
                .iter()
                .any(|switch| first.switches(site).contains(switch));
        let same_cable = matches!((self, first), (Self::Port(_, one), Self::Port(_, other)) if site.peer_of(one).as_ref() == Some(other));
        // A second bad file can join the problem of the first.
        let both_edit =
            matches!((self, first), (Self::Edit(..), Self::Edit(..))) && first.is_fault();
        let same_server = self.storage().is_some() && self.storage() == first.storage();
        // A harmless event can only come first: its target may be gone after another event.
        self.is_fault()
            && !matches!(self, Self::FromStart(_))
            && self != first
            && !ends_everything(first)
            && !same_node
            && !is_behind_switch
            && !same_cable
            && !both_edit
            && !same_server
    }

    /// Returns the storage whose server the fault hits.
    fn storage(&self) -> Option<&str> {
        match self {
            Self::Server(_, name) | Self::StorageStops(name) => Some(name),
            _ => None,
        }
    }
}

/// Behind a bond, corosync's packets might use the other card.
fn is_tested_by_corosync(site: &Site, port: &Port) -> bool {
    let card = site.cards.get(&port.card);
    card.is_some_and(|card| card.corosync && card.bond.is_none())
}

fn of_switch(site: &Site, switch: &str) -> Vec<Event> {
    use SwitchFault::{Dies, DropsJumbo, Hangs, Loop, Reboots};
    let mut cards = Vec::from_iter(site.cards.values());
    cards.retain(|card| card.switches.iter().any(|name| name == switch));

    let mut faults = vec![Dies, Hangs, Reboots, Loop];
    if cards.iter().any(|card| card.jumbo) {
        faults.push(DropsJumbo);
    }

    let mut events = vec![Event::Harmless(Harmless::Broadcasts(switch.to_owned()))];
    for fault in faults {
        events.push(Event::Switch(fault, switch.to_owned()));
    }
    // corosync would lose a link, which is worth a message.
    if !cards.iter().any(|card| card.corosync) {
        events.push(Event::Harmless(Harmless::SwitchFailover(switch.to_owned())));
    }
    events
}

fn of_server(name: &str, storage: &Storage) -> Vec<Event> {
    if storage.backup {
        return vec![Event::Harmless(Harmless::BackupSleeps(name.to_owned()))];
    }

    let mut faults = vec![PortFault::Loss5, PortFault::Loss20];
    faults.extend(storage.jumbo.then_some(PortFault::JumboDropped));

    let mut events = vec![Event::StorageStops(name.to_owned())];
    for fault in faults {
        events.push(Event::Server(fault, name.to_owned()));
    }
    events
}

fn of_port(site: &Site, port: &Port, card: &Card) -> Vec<Event> {
    use PortFault::{
        CableCut, CardRenamed, CardResets, Delay, JumboDropped, OneWay, PacketLoss, Policed,
        PortMute, SlowLink, Stalls,
    };
    if card.spare {
        return vec![Event::Harmless(Harmless::SpareCablePulled(port.clone()))];
    }
    let mut faults = vec![CableCut, SlowLink, PortFault::Loss5, PortFault::Loss20];
    let mut events = Vec::new();
    for (_, other) in site.swappable.iter().filter(|(one, _)| *one == port.card) {
        events.push(Event::CablesSwapped(port.clone(), other.clone()));
    }
    if site.switch_of(port).is_some() {
        faults.extend([PortMute, OneWay]);
        if is_tested_by_corosync(site, port) {
            faults.extend([PacketLoss, Delay]);
            // The stream would take the one processor of user-mode Linux.
            if !site.user_mode {
                events.push(Event::Harmless(Harmless::Transfer(port.clone())));
            }
        } else if card.bond.is_none() {
            faults.extend([Stalls, Policed, CardResets, CardRenamed]);
        }
        faults.extend(card.jumbo.then_some(JumboDropped));
        events.extend(
            card.vlans
                .iter()
                .map(|vlan| Event::VlanOffTrunk(port.clone(), *vlan)),
        );
    }
    events.extend(
        faults
            .into_iter()
            .map(|fault| Event::Port(fault, port.clone())),
    );
    events
}

fn of_node(site: &Site, node: Node) -> Vec<Event> {
    use NodeFault::{
        AgentKilled, CorosyncFrozen, CorosyncKilled, DuplicateAddress, GatewayLost, PmxcfsHangs,
        PowerOff,
    };
    let mut faults = vec![
        PowerOff,
        CorosyncKilled,
        CorosyncFrozen,
        PmxcfsHangs,
        AgentKilled,
    ];
    if site
        .gateway
        .as_deref()
        .and_then(|gateway| site.host_with(gateway))
        .is_some()
    {
        faults.extend([GatewayLost, DuplicateAddress]);
    }
    if site.ceph.is_some() {
        faults.push(NodeFault::OsdKilled);
    }
    let faults = faults.into_iter().map(|fault| Event::Node(fault, node));
    let mistakes = site
        .mistakes
        .keys()
        .map(|name| Event::Mistake(node, name.clone()));
    let harmless = [
        Harmless::Maintenance(node),
        Harmless::RebootScheduled(node),
        Harmless::Ifreload(node),
    ];
    let routines = site.routines.keys();
    let routines = routines.map(|name| Event::Harmless(Harmless::Routine(node, name.clone())));
    let edits = Edit::all(site).into_iter();
    faults
        .chain(mistakes)
        .chain(routines)
        .chain(edits.map(|edit| Event::Edit(edit, node)))
        .chain(harmless.map(Event::Harmless))
        .collect()
}

fn of_guests(site: &Site) -> Vec<Harmless> {
    let mut events = Vec::new();
    // Without a habit, a guest that exists only on some nodes serves the nodes, or uses a network that
    // only they have.
    for guest in site
        .guests()
        .iter()
        .filter(|guest| guest.group.nodes.is_empty() || guest.group.habit.is_some())
    {
        if guest.is_running {
            events.extend([
                Harmless::GuestStops(guest.id),
                Harmless::GuestMoves(guest.id),
            ]);
        } else {
            events.push(Harmless::GuestStarts(guest.id));
        }
    }
    events
}
