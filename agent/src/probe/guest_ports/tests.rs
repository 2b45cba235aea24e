//! Counts frames with the real kernel, in a network namespace of the test's own.

use std::os::fd::AsRawFd as _;
use std::process::Command;

use facts::network::guest_traffic::Counts;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::if_nametoindex;
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::bind;
use socket2::{Domain, Socket, Type};

use super::counter::{Addresses, Card, Counter, Request};
use super::filter::Mac;
use super::{Guest, GuestKind, Heard, IfaceName, fnv1a, stopped_addresses};

const GUEST: Mac = [2, 0, 0, 1, 0, 0];
const ROUTER: Mac = [2, 0, 0, 2, 0, 0];
/// The first and the last of 300 neighbours on the node.
const NEIGHBOURS: [Mac; 2] = [[2, 0, 0, 0, 0, 0], [2, 0, 0, 0, 1, 43]];
/// A container in the guest, and an address that differs from the guest's only at its start.
const INNER: Mac = [2, 0, 0, 3, 0, 0];
const FORGED: Mac = [6, 0, 0, 1, 0, 0];
const EVERYBODY: Mac = [0xff; 6];

struct Lab {
    counter: Counter,
    inside: Socket,
    outside: Socket,
}

impl Lab {
    fn new() -> Self {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let script = "ip link add veth1i0 up type veth peer name eth0; ip link set eth0 up
            for end in eth0 veth1i0; do until ip link show $end | grep -q 'state UP'; do sleep 0.1; done; done";
        assert!(
            Command::new("sh")
                .args(["-ec", script])
                .status()
                .unwrap()
                .success()
        );

        let [inside, outside] = ["eth0", "veth1i0"].map(|name| {
            let mut all = getifaddrs().unwrap();
            let link = all.find(|link| link.interface_name == name).unwrap();
            let socket = Socket::new(Domain::PACKET, Type::RAW, None).unwrap();
            bind(
                socket.as_raw_fd(),
                link.address.unwrap().as_link_addr().unwrap(),
            )
            .unwrap();
            socket
        });
        let mut lab = Self {
            counter: Counter::default(),
            inside,
            outside,
        };
        while lab.count("veth1i0").is_none() {}
        lab
    }

    fn count(&mut self, name: &str) -> Option<Counts> {
        let card = Card {
            index: if_nametoindex(name).unwrap(),
            mac: GUEST,
        };
        let locals = (0..300_u16)
            .map(u16::to_be_bytes)
            .map(|[high, low]| [2, 0, 0, 0, high, low]);
        let request = Request {
            cards: [(name.to_owned(), card)].into(),
            addresses: Addresses {
                locals: locals.collect(),
                inner: [(card.index, vec![INNER])].into(),
            },
        };
        self.counter.count(request).unwrap().remove(name)
    }

    fn send(&self, from: Mac, to: Mac, payload: &[u8], times: usize) {
        let socket = if [GUEST, INNER, FORGED].contains(&from) {
            &self.inside
        } else {
            &self.outside
        };
        let frame = [&to, &from, payload, &[0; 40]].concat();
        for _ in 0..times {
            socket.send(&frame).unwrap();
        }
    }
}

fn ipv4(protocol: u8, rest: &[u8]) -> Vec<u8> {
    [&[8, 0, 0x45][..], &[0; 8], &[protocol], &[0; 10], rest].concat()
}

fn ipv6(source: u8, protocol: u8, rest: &[u8]) -> Vec<u8> {
    [
        &[0x86, 0xdd, 0x60, 0, 0, 0, 0, 0, protocol, 255, source][..],
        &[0; 31],
        rest,
    ]
    .concat()
}

fn arp(operation: u8, sender: u8, target: u8) -> Vec<u8> {
    [
        &[8, 6, 0, 1, 8, 0, 6, 4, 0, operation][..],
        &GUEST,
        &[0, 0, 0, sender],
        &[0; 9],
        &[target],
    ]
    .concat()
}

/// Sends each frame, and checks that it is counted as the named kind, or not at all.
fn assert_counted(frames: &[(&str, Mac, Mac, Vec<u8>, &str)]) {
    let mut lab = Lab::new();
    for (what, from, to, payload, kind) in frames {
        lab.send(*from, *to, payload, 50);
        let count = |wanted: &str| if kind.contains(wanted) { 50 } else { 0 };
        let expected = Counts {
            questions: count("question"),
            answers: count("answer"),
            calls: count("call"),
            broadcasts: count("broadcast"),
            replies: count("reply"),
            forwarded: count("forwarded"),
        };
        assert_eq!(lab.count("veth1i0"), Some(expected), "{what}");
    }
}

#[test]
#[ignore = "needs root"]
fn kernel_counts_questions_and_answers() {
    let tcp = |flags: u8| ipv4(6, &[flags; 14]);
    assert_counted(&[
        ("TCP", GUEST, ROUTER, tcp(2), "question"),
        (
            "tagged",
            GUEST,
            ROUTER,
            [vec![0x81, 0, 0, 30], tcp(2)].concat(),
            "question",
        ),
        ("ping", GUEST, ROUTER, ipv4(1, &[8]), "question"),
        (
            "DNS",
            GUEST,
            ROUTER,
            ipv6(0xfe, 17, &[0, 0, 0, 53]),
            "question",
        ),
        ("syslog", GUEST, ROUTER, ipv4(17, &[0, 0, 2, 2]), ""),
        ("broadcast", GUEST, EVERYBODY, ipv4(1, &[8]), ""),
        ("to a neighbour", GUEST, NEIGHBOURS[0], tcp(2), ""),
        ("from a neighbour", NEIGHBOURS[1], GUEST, tcp(0x10), ""),
        ("to itself", GUEST, GUEST, ipv4(1, &[0]), ""),
        ("acknowledged", ROUTER, GUEST, tcp(0x12), "answer"),
        ("pong", ROUTER, GUEST, ipv6(0xfe, 58, &[129]), "answer"),
        ("flooded", ROUTER, NEIGHBOURS[0], tcp(0x10), ""),
        ("called", ROUTER, GUEST, tcp(2), ""),
        ("pinged", ROUTER, GUEST, ipv4(1, &[8]), ""),
        ("refused", GUEST, ROUTER, tcp(0x14), ""),
        ("from a container", INNER, ROUTER, tcp(2), "question"),
        ("to a container", ROUTER, INNER, tcp(0x12), "answer"),
    ]);
}

#[test]
#[ignore = "needs root"]
fn kernel_counts_arp_and_neighbour_discovery() {
    assert_counted(&[
        ("ARP", GUEST, EVERYBODY, arp(1, 5, 1), "call"),
        ("forged ARP", FORGED, EVERYBODY, arp(1, 5, 1), ""),
        (
            "tagged ARP",
            GUEST,
            EVERYBODY,
            [vec![0x81, 0, 0, 30], arp(1, 5, 1)].concat(),
            "",
        ),
        (
            "large ARP",
            GUEST,
            EVERYBODY,
            [arp(1, 5, 1), vec![0; 200]].concat(),
            "",
        ),
        ("others' ARP", ROUTER, EVERYBODY, arp(1, 1, 9), "broadcast"),
        (
            "a neighbour's ARP",
            NEIGHBOURS[0],
            EVERYBODY,
            arp(1, 1, 9),
            "",
        ),
        (
            "a neighbour's reply",
            NEIGHBOURS[0],
            GUEST,
            arp(2, 1, 5),
            "",
        ),
        ("announcement", GUEST, EVERYBODY, arp(1, 5, 5), ""),
        ("ARP probe", GUEST, EVERYBODY, arp(1, 0, 5), ""),
        ("ARP check", GUEST, ROUTER, arp(1, 5, 1), "question"),
        ("solicitation", GUEST, EVERYBODY, ipv6(0xfe, 58, &[135]), ""),
        (
            "IPv6 check",
            GUEST,
            ROUTER,
            ipv6(0xfe, 58, &[135]),
            "question",
        ),
        ("IPv6 probe", GUEST, EVERYBODY, ipv6(0, 58, &[135]), ""),
        ("ARP reply", ROUTER, GUEST, arp(2, 1, 5), "reply"),
        ("admitted address", GUEST, EVERYBODY, arp(1, 5, 1), "call"),
        ("other address", GUEST, EVERYBODY, arp(1, 6, 1), ""),
        (
            "advertisement",
            ROUTER,
            GUEST,
            ipv6(0xfe, 58, &[136]),
            "reply",
        ),
    ]);
}

#[test]
#[ignore = "needs root"]
fn kernel_counts_what_a_router_passes_on() {
    let syslog = |sender: u8| {
        let mut packet = ipv4(17, &[0, 0, 2, 2]);
        packet[17] = sender;
        packet
    };
    assert_counted(&[
        ("own address unknown", GUEST, ROUTER, syslog(9), ""),
        ("ARP reply", ROUTER, GUEST, arp(2, 1, 5), "reply"),
        ("own packet", GUEST, ROUTER, syslog(5), ""),
        ("DHCP", GUEST, EVERYBODY, syslog(0), ""),
        ("from a container", INNER, ROUTER, syslog(9), ""),
        ("outwards", GUEST, ROUTER, syslog(9), "forwarded"),
        ("inwards", GUEST, NEIGHBOURS[0], syslog(9), "forwarded"),
    ]);
}

#[test]
#[ignore = "needs root"]
fn busy_card_is_left_alone_between_samples() {
    let mut lab = Lab::new();
    lab.send(ROUTER, GUEST, &ipv4(1, &[0]), 20_000);
    assert_eq!(lab.count("veth1i0"), Some(Counts::default()));
    lab.send(ROUTER, GUEST, &ipv4(1, &[0]), 5);
    assert_eq!(lab.count("veth1i0"), None);
}

#[test]
#[ignore = "needs root"]
fn watches_only_guests() {
    let mut lab = Lab::new();
    assert_eq!([lab.count("eth0"), lab.count("eth0")], [None, None]);
}

#[test]
fn stopped_guest_is_local_unless_it_may_run_elsewhere() {
    let kind = GuestKind::Machine;
    let config =
        facts::parse::guests::config::parse(&kind, "net0: virtio=02:00:00:01:00:00,bridge=vmbr0\n");
    let guests = [Guest {
        id: 1,
        kind,
        running: Some(false),
        config: Some(config.value),
    }];

    for (bridge, station, expected) in [
        ("vmbr0", ROUTER, &[GUEST][..]),
        ("vmbr0", GUEST, &[]),
        ("vmbr1", ROUTER, &[]),
    ] {
        let heard = Heard {
            earlier: [fnv1a(&station)].into(),
            ..Heard::default()
        };
        let heard = [(IfaceName::new(bridge).unwrap(), vec![heard])].into();
        assert_eq!(
            Vec::from_iter(stopped_addresses(guests.iter(), &heard)),
            expected
        );
    }
}
