//! Watches each running guest at its own interface: is it attached to its bridge, and what does it
//! send to and get from beyond the node? It also lists what the bridges hear.

mod attachment;
pub(crate) mod counter;
mod filter;
mod listing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use facts::name::IfaceName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::bridge::fnv1a;
use facts::network::guest_ports::{Answers, Attachment, GuestPort, GuestPorts};
use facts::network::guest_traffic::{
    CardTraffic, GuestFirewall, GuestTraffic, Heard, MAX_ROUNDS, ROUND_MS,
};
use facts::network::link::BridgePortState;
use facts::parse::firewall;
use facts::proxmox::guests::{Guest, GuestKind, GuestNet};
use facts::report::read_error::ReadError;
use facts::report::{Fact, Facts as _, Family};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use self::attachment::Wiring;
pub(crate) use self::attachment::note_changed;
use self::counter::{Addresses, Card, Connection, Request, Round};
use self::filter::Mac;
use crate::config::Config;
use crate::host::netlink::NetlinkError;
use crate::host::{Host, Timeouts};
use crate::probe::network_test::Snapshot;
use crate::process::cost::cpu_time_spent;
use crate::process::lock::locked;
use crate::process::tick;
use crate::source::latest_facts::LatestFacts;
use crate::source::wakes::{Subscriber, Wakes};
use crate::source::{Wake, known_now};

const ROUND: Duration = Duration::from_millis(ROUND_MS);
/// The counts are reported, and the bridges listed, once in this many rounds.
const ROUNDS_PER_LISTING: u64 = 3;
/// A listing is followed by at least this many times its duration without one, up to a minute.
const REST_PER_LISTING: u32 = 1_000;
/// A steady talker that has had no answer for so many rounds has the filters read. A filter is seen
/// dropping only if it is read more than once.
const SUSPICIOUS_ROUNDS: std::ops::Range<usize> = 3..12;
/// Once a minute the ports are reported without a reason, and a failed counter is tried again.
const ROUNDS_PER_MINUTE: u64 = 12;
/// The kernel announces each change of the wiring. It is read this seldom without one.
const ROUNDS_PER_READING: u64 = 5 * ROUNDS_PER_MINUTE;
/// The wait after a change. A guest's interfaces come and go in several steps.
const SETTLE: Duration = Duration::from_secs(1);
/// The number of the node's and its guests' addresses that fit into a filter.
const MAX_LOCALS: usize = 2_000;
/// So many of them may be those of stopped guests. Each makes the filters longer.
const MAX_STOPPED: usize = 100;

#[derive(Debug)]
pub(crate) struct GuestPortWatcher {
    state: Arc<Mutex<State>>,
    changes: Subscriber,
    next_round: Instant,
    next_step: Instant,
}

impl GuestPortWatcher {
    pub(crate) fn new(
        config: &Config,
        timeouts: &Timeouts,
        latest_facts: &LatestFacts,
        wakes: &Wakes,
    ) -> Self {
        let state = State {
            timeouts: timeouts.clone(),
            latest_facts: latest_facts.clone(),
            wakes: wakes.clone(),
            counting: if config.guests.count_frames {
                Counting::Untried
            } else {
                Counting::Off
            },
            round: 0,
            ports: BTreeMap::new(),
            configured: Vec::new(),
            wiring: None,
            addresses: Addresses::default(),
            next_card: 0,
            next_listing: 0,
            heard: BTreeMap::new(),
            not_forwarding: BTreeSet::new(),
            reported: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            changes: wakes.listen(&[Wake::GuestPorts, Wake::Network, Wake::Ovs]),
            next_round: Instant::now(),
            next_step: Instant::now(),
        }
    }

    /// Watches until there is something to report.
    pub(crate) async fn next(&mut self) -> Vec<Fact> {
        loop {
            let has_changed = timeout_at(self.next_step, self.changes.woken())
                .await
                .is_ok();
            if has_changed {
                // The reading below covers the changes meanwhile, so they need no second one.
                let settled = Instant::now() + SETTLE;
                while timeout_at(settled, self.changes.woken()).await.is_ok() {}
            }
            let is_round = Instant::now() >= self.next_round;
            if is_round {
                self.next_round = tick::after(ROUND);
            }
            // A guest counts as running only a moment after its interfaces have appeared.
            self.next_step = match has_changed {
                true => self.next_round.min(Instant::now() + SETTLE),
                false => self.next_round,
            };

            let state = Arc::clone(&self.state);
            let why = match spawn_blocking(move || locked(&state).step(has_changed, is_round)).await
            {
                Ok(Ok(facts)) if facts.is_empty() => continue,
                Ok(Ok(facts)) => return facts,
                Ok(Err(error)) => error.to_string(),
                Err(panic) => panic.to_string(),
            };
            locked(&self.state).reported = None;
            return vec![Family::GuestPorts.failed(ReadError::other(why))];
        }
    }
}

#[derive(Debug)]
enum Counting {
    Off,
    Untried,
    /// The counter works, but does not run while the node has no guests.
    Resting,
    Running(Connection),
    Failed,
}

#[derive(Debug)]
struct State {
    timeouts: Timeouts,
    latest_facts: LatestFacts,
    wakes: Wakes,
    counting: Counting,
    round: u64,
    ports: BTreeMap<IfaceName, Watched>,
    /// The cards of the running guests. They are kept while `/etc/pve` cannot be read.
    configured: Vec<(GuestPort, Option<Mac>)>,
    wiring: Option<Wiring>,
    addresses: Addresses,
    /// The index of the card whose inner addresses are listed next, and the round of the next listing.
    next_card: u32,
    next_listing: u64,
    heard: BTreeMap<IfaceName, Vec<Heard>>,
    not_forwarding: BTreeSet<IfaceName>,
    reported: Option<GuestPorts>,
}

#[derive(Debug)]
struct Watched {
    port: GuestPort,
    /// `None` if its frames are not to be counted.
    card: Option<Card>,
    traffic: CardTraffic,
}

impl State {
    /// Returns the facts that are to be reported.
    fn step(&mut self, has_changed: bool, is_round: bool) -> Result<Vec<Fact>, NetlinkError> {
        let facts = Snapshot::of(
            &self.latest_facts,
            &[Family::Guests, Family::Links, Family::Ovs],
        );
        self.round += u64::from(is_round);
        let is_due =
            self.reported.is_none() || (is_round && self.round.is_multiple_of(ROUNDS_PER_MINUTE));

        let is_reconfigured = self.follow_facts(&facts);
        let mut ports = self.ports.values();
        let is_suspect = ports.any(|watched| watched.port.attachment != Attachment::Attached);
        let is_old =
            self.reported.is_none() || (is_round && self.round.is_multiple_of(ROUNDS_PER_READING));
        if is_old || is_suspect {
            self.wiring = None;
        }
        if is_old || has_changed || is_reconfigured || is_suspect {
            self.follow_wiring(&facts)?;
        }
        if is_round || is_due {
            self.follow_addresses(&facts, is_due);
        }
        if is_round {
            self.count_frames(is_due);
        }

        let (mut news, report) = (Vec::new(), self.report());
        if is_due || self.reported.as_ref() != Some(&report) {
            self.reported = Some(report.clone());
            news.push(Fact::GuestPorts(known_now(report)));
        }
        if is_round && self.round >= self.next_listing {
            news.push(Fact::GuestTraffic(known_now(self.list(&facts))));
        }
        Ok(news)
    }

    /// Takes over the running guests. Returns whether their cards have changed.
    fn follow_facts(&mut self, facts: &Snapshot) -> bool {
        let Some(guests) = facts.guests() else {
            return false;
        };

        let mut configured = Vec::new();
        for guest in guests.here.iter().filter(|it| it.running == Some(true)) {
            let cards = guest.plugged_cards();
            configured.extend(cards.filter_map(|card| port_of(guest, card)));
        }
        std::mem::replace(&mut self.configured, configured) != self.configured
    }

    /// Finds the addresses that are not beyond the node. Those inside guests are listed only if
    /// `is_due`: each change costs new filters for all cards, and a tenant can cause one at will.
    fn follow_addresses(&mut self, facts: &Snapshot, is_due: bool) {
        if is_due && !matches!(self.counting, Counting::Off) {
            let cards = self.ports.values().filter_map(|watched| watched.card);
            let cards = cards.map(|card| (card.index, card.mac)).collect();
            self.next_card =
                listing::update_inner(&mut self.addresses.inner, &cards, self.next_card);
        }

        // A card is on the node also before its bridge has learnt it, and under Open vSwitch.
        let own = facts.known_links().iter().flat_map(|link| &link.mac);
        let mut locals = BTreeSet::from_iter(own.filter_map(bytes_of));
        locals.extend(self.configured.iter().filter_map(|(_, mac)| *mac));
        locals.extend(stopped_addresses(facts.known_guests(), &self.heard).take(MAX_STOPPED));
        let inner = self.addresses.inner.values().flatten().copied();
        self.addresses.locals = locals.into_iter().chain(inner).take(MAX_LOCALS).collect();
    }

    fn follow_wiring(&mut self, facts: &Snapshot) -> Result<(), NetlinkError> {
        if self.configured.is_empty() {
            self.ports.clear();
            return Ok(());
        }

        let wiring = Wiring::read(self.wiring.take())?;
        let mut known = std::mem::take(&mut self.ports);
        for (mut port, mac) in self.configured.clone() {
            let before = known.remove(&port.name);
            port.attachment = wiring.attachment(&port, facts.ovs());
            match &before {
                _ if port.attachment != Attachment::Gone => {}
                // The guest is starting, or has yet to restart with a new card.
                None => continue,
                // Nothing else shows at once that a guest has shut itself down.
                Some(before) if before.port != port => self.wakes.wake(Wake::Guests),
                Some(_) => {}
            }

            // Spanning tree holds a new port back for half a minute.
            let link = wiring.links.get(port.name.as_str());
            let link = link.filter(|link| {
                matches!(link.bridge_port, None | Some(BridgePortState::Forwarding))
            });
            let card = match (link.and_then(|link| link.ifindex), mac) {
                (Some(index), Some(mac)) if port.attachment == Attachment::Attached => {
                    Some(Card { index, mac })
                }
                _ => None,
            };

            let same = before.filter(|before| before.card == card && before.port == port);
            let mut traffic = same.map(|before| before.traffic).unwrap_or_default();
            traffic.station = mac.map(|mac| fnv1a(&mac));
            traffic.has_firewall_bridge = wiring.has_firewall_bridge(&port);
            self.ports.insert(
                port.name.clone(),
                Watched {
                    port,
                    card,
                    traffic,
                },
            );
        }
        self.wiring = Some(wiring);
        Ok(())
    }

    fn count_frames(&mut self, may_retry: bool) {
        let has_failed = matches!(self.counting, Counting::Failed);
        match self.counting {
            Counting::Off => return,
            Counting::Failed if !may_retry => return,
            Counting::Resting if self.ports.is_empty() => return,
            _ => {}
        }

        let counts = self.ask_counter().inspect_err(|error| {
            if !has_failed {
                tracing::warn!(
                    "cannot count the frames of guests: {error}; see `systemctl status quorate-counter.socket`"
                );
            }
        });

        let host = Host::live(&self.timeouts);
        for (name, Watched { port, traffic, .. }) in &mut self.ports {
            let Ok(counts) = &counts else {
                traffic.rounds.clear();
                continue;
            };

            // A busy card is left out between its samples, and has not fallen silent for that.
            let Some(counts) = counts.get(name.as_str()).or(traffic.rounds.first()) else {
                continue;
            };
            let before = traffic.answers();
            traffic.rounds.insert(0, *counts);
            traffic.rounds.truncate(MAX_ROUNDS);
            if traffic.answers() == Answers::Missing && before != Answers::Missing {
                traffic.firewall = firewall_of(&host, port.guest);
            }
        }
    }

    fn ask_counter(&mut self) -> io::Result<Round> {
        let mut connection = match std::mem::replace(&mut self.counting, Counting::Failed) {
            Counting::Running(connection) => connection,
            _ => Connection::open()?,
        };

        let ports = self.ports.iter();
        let counts = connection.count(&Request {
            cards: ports
                .filter_map(|(name, watched)| Some((name.to_string(), watched.card?)))
                .collect(),
            addresses: self.addresses.clone(),
        })?;
        self.counting = match self.ports.is_empty() {
            true => Counting::Resting,
            false => Counting::Running(connection),
        };
        Ok(counts)
    }

    fn report(&self) -> GuestPorts {
        let mut ports = Vec::new();
        for Watched { port, traffic, .. } in self.ports.values() {
            ports.push(GuestPort {
                answers: traffic.answers(),
                ..port.clone()
            });
        }

        let is_counted = !matches!(self.counting, Counting::Off | Counting::Failed);
        GuestPorts { is_counted, ports }
    }

    fn list(&mut self, facts: &Snapshot) -> GuestTraffic {
        let mut all = GuestTraffic::default();
        for (name, Watched { traffic, .. }) in &self.ports {
            all.cards.insert(name.clone(), traffic.clone());
            let quiet = traffic.quiet_rounds().unwrap_or(0);
            if SUSPICIOUS_ROUNDS.contains(&quiet) && traffic.was_steady() {
                self.wakes.wake(Wake::Filters);
            }
        }

        let before = cpu_time_spent();
        listing::add_bridges(&mut all, &Host::live(&self.timeouts), facts.known_links());
        let rest = cpu_time_spent().saturating_sub(before) * REST_PER_LISTING;
        self.heard.clone_from(&all.heard);

        // Somebody who turns forwarding off on purpose has removed the NAT rule too.
        if all.not_forwarding != self.not_forwarding {
            self.not_forwarding.clone_from(&all.not_forwarding);
            self.wakes.wake(Wake::Filters);
        }

        let rounds = rest.as_secs() / ROUND.as_secs();
        self.next_listing = self.round + rounds.clamp(ROUNDS_PER_LISTING, ROUNDS_PER_MINUTE);
        all
    }
}

/// Returns the addresses of stopped guests that can count as local ahead of their start. A new local
/// address makes the kernel compile the filters of all cards again, which takes 0.3 s for 300.
///
/// A restored copy has the address of a guest that runs on another node, and whose answers must count.
/// So the card's bridge must have been listed, and none may have heard the address.
fn stopped_addresses<'a>(
    guests: impl Iterator<Item = &'a Guest>,
    heard: &BTreeMap<IfaceName, Vec<Heard>>,
) -> impl Iterator<Item = Mac> {
    guests
        .filter(|guest| guest.running != Some(true))
        .flat_map(|guest| {
            guest
                .plugged_cards()
                .filter_map(|card| port_of(guest, card))
        })
        .filter_map(|(port, mac)| mac.filter(|_| heard.contains_key(&port.bridge)))
        .filter(|mac| !heard.values().flatten().any(|it| it.contains(fnv1a(mac))))
}

/// Returns the port that a card should have, and the card's address.
fn port_of(guest: &Guest, card: &GuestNet) -> Option<(GuestPort, Option<Mac>)> {
    let prefix = match guest.kind {
        GuestKind::Machine => "tap",
        GuestKind::Container => "veth",
        GuestKind::Other(_) => return None,
    };
    let number = card.slot.strip_prefix("net")?;

    let port = GuestPort {
        guest: guest.id,
        name: IfaceName::new(format!("{prefix}{}i{number}", guest.id)).ok()?,
        bridge: IfaceName::new(card.bridge.clone()?).ok()?,
        vlan: card.vlan,
        attachment: Attachment::Attached,
        answers: Answers::Idle,
    };
    Some((port, card.hardware_address.as_ref().and_then(bytes_of)))
}

fn bytes_of(address: &HardwareAddress) -> Option<Mac> {
    address.as_bytes().try_into().ok()
}

fn firewall_of(host: &Host, guest: u32) -> GuestFirewall {
    match host.read(&format!("etc/pve/firewall/{guest}.fw")) {
        Ok(Some(file)) if !firewall::is_on(&file.text, "enable") => GuestFirewall::Nothing,
        // The filter is an option, or a set with a name such as `ipfilter-net0`.
        Ok(Some(file)) if file.text.contains("ipfilter") => GuestFirewall::Anything,
        Ok(Some(_)) => GuestFirewall::AllButArp,
        Ok(None) => GuestFirewall::Nothing,
        Err(_) => GuestFirewall::Anything,
    }
}
