//! The process that has the kernel count the frames of guests. It alone needs raw sockets, and it
//! tells the agent nothing but numbers.
//!
//! Each number is the statistics of a packet socket that has a filter. Only the headers of ARP replies are
//! read, for the guest's own address. Such a socket cannot drop or change traffic. The process ends
//! with its connection to the agent, and the sockets with it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use facts::name::is_guest_interface;
use facts::network::guest_traffic::Counts;
use nix::ifaddrs::getifaddrs;
use nix::libc;
use nix::sys::socket::{LinkAddr, MsgFlags, bind, getsockopt, recv};
use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, Socket, Type};

use super::filter::{self, Mac, Op};
use crate::probe::network_test::socket::Statistics;
use crate::process::helper;

const SOCKET: &str = "/run/quorate/counter.sock";
/// Started under this name, the agent's program becomes the counter.
pub(crate) const PROCESS_NAME: &str = "quorate-counter";
const TIMEOUT: Duration = Duration::from_secs(20);

/// Each card takes six sockets.
const MAX_CARDS: usize = 1_000;
/// The number of IPv4 addresses that are remembered for one card.
const MAX_ADMITTED: usize = 8;
/// The time in each round for opening sockets. Each waits some milliseconds for the kernel.
const SETUP_TIME: Duration = Duration::from_secs(2);
/// A card with more frames in a round is busy. It is only sampled, so that it is not slowed.
const BUSY_FRAMES: u64 = 10_000;
const SAMPLE_TIME: Duration = Duration::from_millis(20);
const SAMPLES_PER_ROUND: usize = 4;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    /// By the name of their interface.
    pub(super) cards: BTreeMap<String, Card>,
    pub(super) addresses: Addresses,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Addresses {
    /// All addresses on the node: its own, and those of and inside its guests.
    pub(super) locals: Vec<Mac>,
    /// The further addresses behind each card, by its index: those of containers, or one that routers share.
    pub(super) inner: BTreeMap<u32, Vec<Mac>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Card {
    pub(super) index: u32,
    pub(super) mac: Mac,
}

/// The frames since the last request, by interface. A card is left out if it was not watched in this round.
pub(super) type Round = BTreeMap<String, Counts>;

/// The agent's end of the connection.
#[derive(Debug)]
pub(super) struct Connection(helper::Connection);

impl Connection {
    pub(super) fn open() -> io::Result<Self> {
        let socket = match UnixStream::connect(SOCKET) {
            // Without systemd, the counter is a child with the agent's privileges.
            Err(error) if error.kind() == io::ErrorKind::NotFound => start_child()?,
            socket => socket?,
        };
        helper::Connection::new(PROCESS_NAME, socket, TIMEOUT).map(Self)
    }

    pub(super) fn count(&mut self, request: &Request) -> io::Result<Round> {
        let answer: Result<Round, String> = self.0.ask(request)?;
        answer.map_err(io::Error::other)
    }
}

fn start_child() -> io::Result<UnixStream> {
    let (mut child, ours) = helper::start(PROCESS_NAME, &[])?;
    thread::Builder::new().spawn(move || child.wait())?;
    Ok(ours)
}

/// The counter's main function. Answers requests until the agent closes the socket.
pub(crate) fn serve() -> io::Result<()> {
    let permission = Socket::new(Domain::PACKET, Type::from(libc::SOCK_RAW), None).map(drop);

    let mut counter = Counter::default();
    helper::serve(PROCESS_NAME, |request| match &permission {
        Ok(()) => counter.count(request).map_err(|error| error.to_string()),
        Err(error) => Err(format!(
            "{PROCESS_NAME} cannot open a packet socket: {error}"
        )),
    })
}

#[derive(Default)]
pub(super) struct Counter {
    watched: BTreeMap<Card, Sockets>,
    known: Addresses,
    /// The frames that each interface had passed at the last round.
    totals: BTreeMap<String, u64>,
    /// The guests' interfaces by their index. No other one is ever watched.
    addresses: BTreeMap<usize, LinkAddr>,
    /// The addresses at which each card has lately got ARP replies, the newest first.
    admitted: BTreeMap<Mac, Vec<u32>>,
    samples_taken: usize,
}

impl Counter {
    pub(super) fn count(&mut self, request: Request) -> io::Result<Round> {
        let until = Instant::now() + SETUP_TIME;
        let before = std::mem::replace(&mut self.totals, total_frames()?);
        let mut unused = std::mem::take(&mut self.watched);
        let known = std::mem::replace(&mut self.known, request.addresses);
        // The kernel compiles each filter, so only those that change are attached again.
        let has_new_locals = known.locals != self.known.locals;
        unused.retain(|card, sockets| {
            let is_new =
                has_new_locals || known.inner.get(&card.index) != self.known.inner.get(&card.index);
            !is_new || sockets.attach(self.programs(*card)).is_ok()
        });
        let cards = BTreeSet::from_iter(request.cards.values().map(|card| card.mac));
        self.admitted.retain(|card, _| cards.contains(card));

        let (mut round, mut busy) = (Round::new(), Vec::new());
        for (name, card) in request.cards.into_iter().take(MAX_CARDS) {
            let Some(&total) = self.totals.get(&name) else {
                continue;
            };
            if before
                .get(&name)
                .is_some_and(|before| total > before + BUSY_FRAMES)
            {
                busy.push((name, card));
            } else if let Some(sockets) = unused.remove(&card) {
                round.insert(name, sockets.take_counts());
                self.learn_admitted(card, &sockets);
                self.watched.insert(card, sockets);
            } else if Instant::now() < until
                && let Ok(sockets) = self.open(card)
            {
                self.watched.insert(card, sockets);
            }
        }

        // Closing hundreds of sockets would hold up the answer.
        if !unused.is_empty() {
            thread::Builder::new().spawn(move || drop(unused))?;
        }
        self.sample(&busy, &mut round);
        Ok(round)
    }

    /// Counts the frames of the next few busy cards, each for a moment.
    fn sample(&mut self, busy: &[(String, Card)], round: &mut Round) {
        let first = self.samples_taken.checked_rem(busy.len()).unwrap_or(0);
        let in_turn = busy.iter().cycle().skip(first);
        for (name, card) in in_turn.take(busy.len().min(SAMPLES_PER_ROUND)) {
            self.samples_taken += 1;
            if let Ok(sockets) = self.open(*card) {
                thread::sleep(SAMPLE_TIME);
                round.insert(name.clone(), sockets.take_counts());
            }
        }
    }

    fn open(&mut self, card: Card) -> io::Result<Sockets> {
        let index = card.index as usize;
        if !self.addresses.contains_key(&index) {
            self.addresses = getifaddrs()?
                .filter(|interface| is_guest_interface(&interface.interface_name))
                .filter_map(|interface| interface.address?.as_link_addr().copied())
                .map(|address| (address.ifindex(), address))
                .collect();
        }

        let address = self.addresses.get(&index).ok_or(io::ErrorKind::NotFound)?;
        let mut sockets = Vec::new();
        for program in self.programs(card) {
            sockets.push(open_socket(address, &program)?);
        }
        Ok(Sockets(sockets))
    }

    fn learn_admitted(&mut self, card: Card, sockets: &Sockets) {
        // The bound keeps a flood of replies from holding up the round.
        for address in (0..MAX_ADMITTED).map_while(|_| sockets.next_replied_address()) {
            let admitted = self.admitted.entry(card.mac).or_default();
            if !admitted.contains(&address) {
                admitted.insert(0, address);
                admitted.truncate(MAX_ADMITTED);
                // If this fails, the old filters stay, and count no more than before.
                let _ = sockets.attach(self.programs(card));
                return;
            }
        }
    }

    /// Returns the filters of a card. Answers come first and are read last, so that none is missed whose
    /// question is counted.
    fn programs(&self, card: Card) -> [Vec<Op>; 6] {
        let Addresses { locals, inner } = &self.known;
        let mut own = vec![card.mac];
        own.extend(inner.get(&card.index).into_iter().flatten());
        let admitted = self.admitted.get(&card.mac).map_or(&[][..], Vec::as_slice);
        [
            filter::answers(&own, locals),
            filter::replies(&own, locals),
            filter::questions(&own, locals),
            filter::calls(card.mac, admitted),
            filter::broadcasts(locals),
            filter::forwarded(card.mac, admitted),
        ]
    }
}

/// Returns the number of frames that each interface has received and sent.
fn total_frames() -> io::Result<BTreeMap<String, u64>> {
    let mut totals = BTreeMap::new();
    for line in std::fs::read_to_string("/proc/thread-self/net/dev")?.lines() {
        if let Some((name, numbers)) = line.split_once(':') {
            // Each direction has eight columns, and the frames are its second.
            let frames = numbers.split_ascii_whitespace().skip(1).step_by(8);
            totals.insert(
                name.trim().to_owned(),
                frames.flat_map(str::parse::<u64>).sum(),
            );
        }
    }
    Ok(totals)
}

/// One socket for each of a card's [`Counter::programs`].
struct Sockets(Vec<Socket>);

impl Sockets {
    fn attach(&self, programs: [Vec<Op>; 6]) -> io::Result<()> {
        let mut pairs = self.0.iter().zip(programs);
        pairs.try_for_each(|(socket, program)| filter::attach(socket, &program))
    }

    /// Takes the next reply off its socket. `None` if there is none, or if it is not one to ARP.
    fn next_replied_address(&self) -> Option<u32> {
        let mut header = [0; filter::ARP_BYTES as usize];
        let replies = self.0.get(1)?.as_raw_fd();
        let length = recv(replies, &mut header, MsgFlags::MSG_DONTWAIT).ok()?;
        (length == header.len()).then_some(u32::from_be_bytes(*header.last_chunk()?))
    }

    fn take_counts(&self) -> Counts {
        let mut sockets = self.0.iter().rev();
        let mut next = || sockets.next().map_or(0, take_count);
        Counts {
            forwarded: next(),
            broadcasts: next(),
            calls: next(),
            questions: next(),
            replies: next(),
            answers: next(),
        }
    }
}

fn open_socket(address: &LinkAddr, program: &[Op]) -> io::Result<Socket> {
    // Only a socket for all protocols sees both directions of a bridge port.
    let all = Protocol::from(i32::from((libc::ETH_P_ALL as u16).to_be()));
    let socket = Socket::new(Domain::PACKET, Type::from(libc::SOCK_RAW), Some(all))?;
    // The smallest buffer is full after a few frames. From then on the kernel only counts.
    socket.set_recv_buffer_size(0)?;
    filter::attach(&socket, program)?;
    bind(socket.as_raw_fd(), address)?;

    // Discard, unread, what came before the filter was in place.
    for _ in 0..take_count(&socket) {
        if recv(socket.as_raw_fd(), &mut [], MsgFlags::MSG_DONTWAIT).is_err() {
            break;
        }
    }
    Ok(socket)
}

/// Returns the number of frames that have passed the filter since the last call.
fn take_count(socket: &Socket) -> u32 {
    getsockopt(socket, Statistics).map_or(0, |statistics| statistics.tp_packets)
}
