//! Watches each running guest at its own interface: is it attached to its bridge, and does it get
//! answers from beyond the node?

mod attachment;
pub(crate) mod counter;
mod filter;
mod history;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use facts::name::IfaceName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::guest_ports::{Answers, Attachment, GuestPort, GuestPorts};
use facts::network::link::BridgePortState;
use facts::network::stack::is_nic;
use facts::parse::firewall;
use facts::proxmox::guests::{Guest, GuestKind, GuestNet};
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Fact, Facts as _, Family};
use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use self::attachment::Wiring;
use self::counter::{Card, Connection, Request, Round};
use self::filter::Mac;
use self::history::History;
use crate::config::Config;
use crate::host::netlink::NetlinkError;
use crate::host::{Host, Timeouts};
use crate::probe::network_test::Snapshot;
use crate::process::lock::locked;
use crate::source::Wake;
use crate::source::latest_facts::LatestFacts;
use crate::source::wakes::{Subscriber, Wakes};

const ROUND: Duration = Duration::from_secs(5);
/// Once a minute the ports are reported without a reason, and a failed counter is tried again.
const ROUNDS_PER_MINUTE: u64 = 12;
/// The kernel announces each change of the wiring. It is read this seldom without one.
const ROUNDS_PER_READING: u64 = 5 * ROUNDS_PER_MINUTE;
/// The wait after a change. A guest's interfaces come and go in several steps.
const SETTLE: Duration = Duration::from_secs(1);
/// The number of the node's and its guests' addresses that fit into a filter.
const MAX_LOCALS: usize = 2_000;

#[derive(Debug)]
pub(crate) struct GuestPortWatcher {
    state: Arc<Mutex<State>>,
    changes: Subscriber,
    next_round: Instant,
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
            locals: Vec::new(),
            link_changes: (0, 0),
            reported: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            changes: wakes.listen(&[Wake::GuestPorts, Wake::Network, Wake::Ovs]),
            next_round: Instant::now(),
        }
    }

    /// Watches until there is something to report.
    pub(crate) async fn next(&mut self) -> Fact {
        loop {
            let has_changed = timeout_at(self.next_round, self.changes.woken())
                .await
                .is_ok();
            if has_changed {
                sleep(SETTLE).await;
            }
            let is_round = Instant::now() >= self.next_round;
            if is_round {
                self.next_round = Instant::now() + ROUND;
            }

            let state = Arc::clone(&self.state);
            let why = match spawn_blocking(move || locked(&state).step(has_changed, is_round)).await
            {
                Ok(Ok(None)) => continue,
                Ok(Ok(Some(value))) => {
                    return Fact::GuestPorts(Reading::Known {
                        value,
                        at: Timestamp::now(),
                        problems: Vec::new(),
                    });
                }
                Ok(Err(error)) => error.to_string(),
                Err(panic) => panic.to_string(),
            };
            locked(&self.state).reported = None;
            return Family::GuestPorts.failed(ReadError::other(why));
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
    locals: Vec<Mac>,
    /// How often the node's own cards have lost or got a link, and the round of the last time.
    link_changes: (u64, u64),
    reported: Option<GuestPorts>,
}

#[derive(Debug)]
struct Watched {
    port: GuestPort,
    /// `None` if its frames are not to be counted.
    card: Option<Card>,
    history: History,
}

impl State {
    /// Returns the ports if they are to be reported.
    fn step(
        &mut self,
        has_changed: bool,
        is_round: bool,
    ) -> Result<Option<GuestPorts>, NetlinkError> {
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
        if is_old || has_changed || is_reconfigured || is_suspect {
            self.follow_wiring(&facts)?;
        }
        if is_round {
            self.count_frames(is_due);
        }

        let report = Some(self.report());
        if !is_due && report == self.reported {
            return Ok(None);
        }
        self.reported.clone_from(&report);
        Ok(report)
    }

    /// Takes over what the other sources have read. Returns whether the guests' cards have changed.
    fn follow_facts(&mut self, facts: &Snapshot) -> bool {
        let cards = facts.known_links().iter().filter(|link| is_nic(link));
        let changes = cards
            .filter_map(|link| link.statistics.as_ref()?.carrier_changes)
            .sum();
        if changes != self.link_changes.0 {
            self.link_changes = (changes, self.round);
        }

        let Some(guests) = facts.guests() else {
            return false;
        };
        let mut locals = BTreeSet::from_iter(facts.known_links().iter().flat_map(|link| &link.mac));
        let mut configured = Vec::new();
        for guest in &guests.here {
            locals.extend(guest.hardware_addresses());
            if guest.running == Some(true) {
                configured.extend(
                    guest
                        .plugged_cards()
                        .filter_map(|card| port_of(guest, card)),
                );
            }
        }

        self.locals = locals
            .into_iter()
            .filter_map(bytes_of)
            .take(MAX_LOCALS)
            .collect();
        std::mem::replace(&mut self.configured, configured) != self.configured
    }

    fn follow_wiring(&mut self, facts: &Snapshot) -> Result<(), NetlinkError> {
        if self.configured.is_empty() {
            self.ports.clear();
            return Ok(());
        }

        let wiring = Wiring::read()?;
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
            let history = same.map(|before| before.history).unwrap_or_default();
            self.ports.insert(
                port.name.clone(),
                Watched {
                    port,
                    card,
                    history,
                },
            );
        }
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

        let counts = match self.ask_counter() {
            Ok(counts) => counts,
            Err(_) if has_failed => return,
            Err(error) => {
                return tracing::warn!(
                    "cannot count the frames of guests: {error}; see `systemctl status quorate-counter.socket`"
                );
            }
        };

        let host = Host::live(&self.timeouts);
        for (name, Watched { port, history, .. }) in &mut self.ports {
            if let Some(counts) = counts.get(name.as_str()) {
                history.record(self.round, *counts, || has_firewall(&host, port.guest));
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
            locals: self.locals.clone(),
        })?;
        self.counting = match self.ports.is_empty() {
            true => Counting::Resting,
            false => Counting::Running(connection),
        };
        Ok(counts)
    }

    fn report(&self) -> GuestPorts {
        // An answer speaks for a network only if it came after a neighbour there began to miss its own.
        let mut doubted = BTreeMap::new();
        for Watched { port, history, .. } in self.ports.values() {
            let round = doubted
                .entry((&port.bridge, port.vlan))
                .or_insert(self.link_changes.1);
            *round = history.unanswered_since().unwrap_or(0).max(*round);
        }

        let is_counted = !matches!(self.counting, Counting::Off | Counting::Failed);
        let mut ports = Vec::new();
        for Watched { port, history, .. } in self.ports.values() {
            let answers = match doubted.get(&(&port.bridge, port.vlan)) {
                Some(doubted_round) if is_counted => history.answers(self.round, *doubted_round),
                _ => Answers::Idle,
            };
            ports.push(GuestPort {
                answers,
                ..port.clone()
            });
        }
        GuestPorts { is_counted, ports }
    }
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

/// Whether the guest's own firewall is on, or may be.
fn has_firewall(host: &Host, guest: u32) -> bool {
    match host.read(&format!("etc/pve/firewall/{guest}.fw")) {
        Ok(file) => file.is_some_and(|file| firewall::is_on(&file.text, "enable")),
        Err(_) => true,
    }
}
