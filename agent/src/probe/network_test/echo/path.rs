//! The sockets and the result of the tests with one target.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::time::{Duration, Instant};

use facts::network::active_tests::{Delivery, Echo};

use super::history::{History, MtuBottleneck, Packet};
use super::target::{RESPONDER_PORT, SENDER_PORTS, Target};
use crate::probe::network_test::socket::{self, TcpAnswer, TcpAttempt};
use crate::source::network::routes::{Resolution, resolution};

/// A packet begins with its id. The rest is padding.
pub(super) const ID_BYTES: usize = 8;
/// The size of a small packet, with the headers of IPv4 or IPv6.
const SMALL_BYTES: u32 = 64;
/// Every network passes this size. A smaller limit comes from a far end that limits its answers.
const MIN_LIMIT_BYTES: u32 = 576;
/// The port of the discard service. Nothing listens there, and nothing is harmed if something does.
const DISCARD_PORT: u16 = 9;
/// The port of pveproxy.
const NODE_PORT: u16 = 8006;
/// The number of rounds without any answer after which a path is lost.
const SILENT_ROUNDS: usize = 2;
/// The number of steps in which one round searches for the largest size, between nodes.
const SEARCH_STEPS: usize = 3;
/// The time after which a server's TCP is asked again, if it has accepted a connection and if not.
const ACCEPTED_AGE: Duration = Duration::from_secs(600);
const UNACCEPTED_AGE: Duration = Duration::from_secs(60);
/// The length of the TCP options that a segment size leaves out.
const TCP_OPTION_BYTES: u32 = 12;
/// The maximum number of packets that are read from one socket at once.
const MAX_READS: usize = 64;

#[derive(Debug)]
pub(super) struct Path {
    pub(super) target: Target,
    /// The addresses and the MTU. `None` until the kernel has had a route.
    route: Option<Echo>,
    /// To a node, the socket of each flow.
    flows: Vec<UdpSocket>,
    /// To a server, the socket of each unanswered packet. An ICMP error does not tell the packet's id.
    pending: Vec<(u64, UdpSocket)>,
    history: History,
    next_id: u64,
    /// Whether silence is a fault: the target has answered, and no firewall explains the change.
    expects_answers: bool,
    /// Whether this round has met a firewall, or a node whose agent does not answer.
    is_refused: bool,
    is_narrow: bool,
    neighbour: Resolution,
    /// A connection to the target's own service. It gets the time until the next round.
    attempt: Option<TcpAttempt>,
    /// The largest packet that a server's TCP accepts. `None` unless it has accepted a connection.
    tcp_bytes: Option<u32>,
    /// When a server was last asked for that.
    asked_at: Option<Instant>,
}

impl Path {
    pub(super) fn new(target: Target) -> Self {
        Self {
            history: History::new(matches!(target, Target::Server(_))),
            next_id: RandomState::new().hash_one(0),
            target,
            route: None,
            flows: Vec::new(),
            pending: Vec::new(),
            expects_answers: false,
            is_refused: false,
            is_narrow: false,
            neighbour: Resolution::Unknown,
            attempt: None,
            tcp_bytes: None,
            asked_at: None,
        }
    }

    pub(super) fn source(&self) -> Option<IpAddr> {
        Some(self.route.as_ref()?.source)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.history.is_waiting()
    }

    pub(super) fn has_recent_loss(&self) -> bool {
        !self.is_gateway() && self.history.has_recent_loss()
    }

    /// Whether the latest round got any answer.
    pub(super) fn is_answered(&self) -> bool {
        self.history.latency().is_some()
    }

    /// A server can limit its answers, so only a node's silence is an outage.
    pub(super) fn had_outage(&self) -> bool {
        matches!(self.target, Target::Node(_)) && self.history.had_outage()
    }

    pub(super) fn has_just_fallen_silent(&self) -> bool {
        self.history.silent_rounds() == SILENT_ROUNDS
    }

    /// Returns whether the path needs further rounds before its result is certain.
    pub(super) fn is_undecided(&self) -> bool {
        if self.route.is_none() {
            return false;
        }

        // The last of these rounds also shows whether the target still answers ARP.
        match self.history.silent_rounds() {
            0 if self.is_gateway() => false,
            0 => {
                self.history.loss().is_undecided()
                    || (self.is_narrow && self.attempt.is_some())
                    || self.is_searching_size_limit()
            }
            rounds => rounds <= SILENT_ROUNDS,
        }
    }

    pub(super) fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let pending = self.pending.iter().map(|(_, socket)| socket);
        self.flows.iter().chain(pending).map(UdpSocket::as_fd)
    }

    /// Starts a round: collects late answers, and looks up the route again.
    pub(super) fn begin(&mut self) {
        self.receive();
        self.pending.clear();
        self.is_refused = false;

        if let Err(error) = self.update_route_and_sockets() {
            tracing::debug!("no echo test with {}: {error}", self.address(0).ip());
        }
        if let Some(route) = &self.route {
            self.history.begin_round(route.bytes);
        }
    }

    /// Looks up whether a silent target answers ARP or neighbour discovery.
    fn resolution(&self) -> Resolution {
        if self.history.silent_rounds() == 0 {
            return Resolution::Unknown;
        }

        let address = self.address(0);
        let scope = match address {
            SocketAddr::V6(address) if address.scope_id() != 0 => Some(address.scope_id()),
            _ => None,
        };
        resolution(address.ip(), scope).unwrap_or(Resolution::Unknown)
    }

    /// Looks up the source address and the MTU again, and opens the missing sockets to a node.
    fn update_route_and_sockets(&mut self) -> io::Result<()> {
        let destination = self.address(DISCARD_PORT);
        let (source, mtu) = socket::route_to(destination)?;
        let mut route = Echo::new(None, source, destination.ip(), mtu.min(u16::MAX.into()));

        if let Target::Node(pair) = &self.target {
            route.peer = Some(pair.peer.clone());
            route.bridge = pair.bridge.as_ref().map(|(bridge, _)| bridge.clone());
            route.source = pair.own;

            let other = pair.socket_address(pair.other, RESPONDER_PORT);
            for port in SENDER_PORTS.into_iter().skip(self.flows.len()) {
                let own = pair.socket_address(pair.own, port);
                self.flows.push(socket::connect_udp(Some(own), other)?);
            }
        }

        self.route = Some(route);
        Ok(())
    }

    fn address(&self, port: u16) -> SocketAddr {
        match &self.target {
            Target::Node(pair) => pair.socket_address(pair.other, port),
            Target::Server(server) => SocketAddr::new(server.address, port),
        }
    }

    /// Returns the port of the service that the node uses on the target.
    fn service_port(&self) -> Option<u16> {
        match &self.target {
            Target::Node(_) => Some(NODE_PORT),
            Target::Server(server) => server.port,
        }
    }

    /// Returns whether the target is a router. Routers limit their answers and have their own MTU.
    /// So they get no further packets after trouble, and their largest size is never a fault.
    fn is_gateway(&self) -> bool {
        self.service_port().is_none()
    }

    fn is_searching_size_limit(&self) -> bool {
        let narrow = self.history.mtu_bottleneck();
        narrow.is_some_and(|narrow| narrow.limit_bytes().is_none())
    }

    /// Sends the packets of one step. A path that stays silent gets as few as possible.
    pub(super) fn send_packets(&mut self) {
        let (full, small) = (self.history.full_bytes, SMALL_BYTES);
        let is_dormant = self.history.silent_rounds() > SILENT_ROUNDS + 1;
        // Linux answers six packets at once, and then one each second.
        let (flows, sizes): (usize, &[u32]) = match (&self.target, is_dormant) {
            (Target::Node(_), false) => (self.flows.len(), &[full, small, small]),
            (Target::Node(_), true) => (self.flows.len(), &[small]),
            (Target::Server(_), false) => (1, &[full, full, small, small, small]),
            (Target::Server(_), true) => (1, &[small]),
        };

        for bytes in sizes {
            for flow in 0..flows {
                self.send(flow, *bytes, *bytes == small || !self.is_narrow);
            }
        }
    }

    /// Sends the packets of a further step, and returns whether there are any.
    pub(super) fn send_more(&mut self, step: usize, is_suspect: bool) -> bool {
        if self.route.is_none() || self.history.silent_rounds() > 0 {
            return false;
        }

        let is_node = matches!(self.target, Target::Node(_));
        let mut has_sent = false;
        if is_node && is_suspect {
            self.send_packets();
            has_sent = true;
        }

        // The first step also confirms a limit that is already known.
        if let Some(narrow) = self.history.mtu_bottleneck()
            && (step == 1 || (is_node && step <= SEARCH_STEPS && narrow.limit_bytes().is_none()))
        {
            for bytes in narrow.next_sizes() {
                self.send(narrow.flow, bytes, false);
            }
            has_sent = true;
        }
        has_sent
    }

    /// Sends one test packet with an IP size of `bytes`, and records it in the history.
    fn send(&mut self, flow: usize, bytes: u32, shows_loss: bool) {
        if self.route.is_none() {
            return;
        }

        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        let headers = socket::ip_header_bytes(self.address(0).ip()) + socket::UDP_HEADER_BYTES;
        let mut payload = id.to_be_bytes().to_vec();
        payload.resize(bytes.saturating_sub(headers) as usize, 0);

        let sent_at = Instant::now();
        match self.transmit(flow, id, &payload) {
            Ok(()) => self.history.add(Packet {
                id,
                flow,
                bytes,
                sent_at,
                round_trip: None,
                shows_loss,
            }),
            Err(error) => self.note_error(&error),
        }
    }

    /// Sends a payload to a node on the flow's socket, or to a server on a new socket of its own.
    fn transmit(&mut self, flow: usize, id: u64, payload: &[u8]) -> io::Result<()> {
        if let Some(socket) = self.flows.get(flow) {
            return socket.send(payload).map(drop);
        }

        let socket = socket::connect_udp(None, self.address(DISCARD_PORT))?;
        socket.send(payload)?;
        self.pending.push((id, socket));
        Ok(())
    }

    /// Records whether a socket error means that a firewall or the target refuses the packets.
    fn note_error(&mut self, error: &io::Error) {
        let kind = error.kind();
        self.is_refused |= matches!(
            kind,
            ErrorKind::PermissionDenied | ErrorKind::ConnectionRefused
        );
    }

    /// Records the answers that have arrived: echoes from a node, or ICMP "port unreachable" from a
    /// server.
    pub(super) fn receive(&mut self) {
        let mut errors = Vec::new();
        for socket in &self.flows {
            for _ in 0..MAX_READS {
                let mut id = [0; ID_BYTES];
                match socket.recv(&mut id) {
                    Ok(ID_BYTES) => self
                        .history
                        .record_answer(u64::from_be_bytes(id), Instant::now()),
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(error) => errors.push(error),
                }
            }
        }
        for error in errors {
            self.note_error(&error);
        }

        self.pending.retain(|(id, socket)| {
            let kind = socket.recv(&mut [0]).err().map(|error| error.kind());
            if kind == Some(ErrorKind::ConnectionRefused) {
                self.history.record_answer(*id, Instant::now());
            }
            kind == Some(ErrorKind::WouldBlock)
        });
    }

    /// Ends a round. If its result could have a harmless reason, asks the target's own service.
    pub(super) fn finish(&mut self) {
        self.history.end_round();
        self.neighbour = self.resolution();
        let answer = self.attempt.take().map(TcpAttempt::answer);

        let needs_attempt = if self.history.silent_rounds() > 0 {
            let is_filtered = self.is_refused || answer.flatten().is_some();
            self.expects_answers &= !is_filtered;
            self.expects_answers
        } else if let Target::Server(_) = self.target {
            self.update_server_state(answer)
        } else {
            self.expects_answers = true;
            false
        };
        self.is_narrow = self.history.mtu_bottleneck().is_some();

        if let Some(port) = self.service_port().filter(|_| needs_attempt) {
            self.attempt = TcpAttempt::start(self.address(port)).ok();
        }
    }

    /// Learns from the last connection to a server that answers, and returns whether to make another.
    fn update_server_state(&mut self, attempt: Option<Option<TcpAnswer>>) -> bool {
        if let Some(answer) = attempt {
            self.tcp_bytes = answer.and_then(|answer| answer.bytes);
            self.asked_at = Some(Instant::now());
        }
        // The port is only the usual one. Unless it is open, TCP cannot tell a fault from a firewall.
        self.expects_answers = self.tcp_bytes.is_some();

        let is_narrow = self.history.mtu_bottleneck().is_some();
        if is_narrow && !self.is_narrow {
            // The server may have just got a smaller MTU.
            (self.tcp_bytes, self.asked_at) = (None, None);
        }

        let age = self.asked_at.map_or(Duration::MAX, |at| at.elapsed());
        match self.tcp_bytes {
            Some(_) => is_narrow && age >= ACCEPTED_AGE,
            None => age >= UNACCEPTED_AGE,
        }
    }

    /// Returns what the recent rounds show, or `None` if there has never been a route.
    pub(super) fn result(&self) -> Option<Echo> {
        let mut route = self.route.clone()?;
        route.rounds = self.history.counts(Instant::now());

        match self.history.largest_answered() {
            Some(largest) if self.history.silent_rounds() < SILENT_ROUNDS => {
                Some(self.result_with_answers(route, largest))
            }
            _ => Some(self.result_without_answers(route)),
        }
    }

    /// Completes the result for a target that does not answer: lost, lossy, filtered or unresolved.
    fn result_without_answers(&self, mut echo: Echo) -> Echo {
        let is_silent = self.history.silent_rounds() >= SILENT_ROUNDS;
        let is_lost = self.expects_answers && is_silent;
        echo.delivery = is_lost.then_some(Delivery::Lost);

        // A connection can get through heavy loss, so that it looks like a firewall.
        let loss = self.history.loss();
        if !is_lost && loss.is_lasting() && self.neighbour != Resolution::Unanswered {
            echo.bytes = SMALL_BYTES;
            echo.delivery = Some(Delivery::Lossy);
            echo.loss_permille = loss.permille;
            return echo;
        }

        echo.is_filtered = self.neighbour == Resolution::Answered;
        echo.is_unresolved = self.neighbour == Resolution::Unanswered && is_silent;
        echo
    }

    /// Completes the result for a target that answers. `largest` is the largest size that was
    /// answered recently.
    fn result_with_answers(&self, mut echo: Echo, largest: u32) -> Echo {
        let loss = self.history.loss();
        let bottleneck = self.history.mtu_bottleneck();
        let latency = self.history.latency();
        echo.latency_us = latency.and_then(|time| u32::try_from(time.as_micros()).ok());
        echo.loss_permille = loss.permille;
        echo.largest_bytes = match bottleneck {
            Some(bottleneck) => bottleneck
                .limit_bytes()
                .filter(|bytes| *bytes >= MIN_LIMIT_BYTES),
            None if largest == echo.bytes => Some(largest),
            None => None,
        };

        if let Some(bottleneck) = bottleneck {
            if self.is_bottleneck_a_fault(bottleneck) {
                echo.delivery = Some(Delivery::SmallOnly);
                return echo;
            }
            // A pass proves only the size that was answered, and only if TCP is known to stay below it.
            if self.tcp_bytes.is_none() && !self.is_gateway() {
                echo.largest_bytes = None;
            }
        }

        echo.bytes = echo.largest_bytes.unwrap_or(SMALL_BYTES);
        echo.delivery = Some(match loss.is_lasting() {
            true => Delivery::Lossy,
            false => Delivery::Passed,
        });
        echo
    }

    /// Returns whether real traffic would exceed the size that passes. A server with a smaller MTU
    /// drops large test packets too, but its TCP then asks for small ones.
    fn is_bottleneck_a_fault(&self, narrow: MtuBottleneck) -> bool {
        if matches!(self.target, Target::Node(_)) {
            return true;
        }
        let Some(tcp_bytes) = self.tcp_bytes else {
            return false;
        };

        match narrow.limit_bytes() {
            Some(limit) => limit >= MIN_LIMIT_BYTES && tcp_bytes > limit,
            None => tcp_bytes + TCP_OPTION_BYTES >= self.history.full_bytes,
        }
    }
}
