//! Gives a cluster of `network_testing::trunk` the results of active tests.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]

use super::network_testing::{ClusterFixture, iface, ip, known, mac, number_of, vlan};
use super::testing::node_name;
use facts::network::active_tests::{Arrival, Delivery, Echo, Flow, FrameTests, TestPort};

/// The VLANs of the trunk with their MTUs. 0 is untagged, and no guest runs in 31.
const VLANS: [(u64, u32); 5] = [
    (0, 1_500),
    (20, 1_500),
    (30, 1_500),
    (31, 1_500),
    (40, 9_000),
];

/// A node's number and the number of one of its cards.
pub type Card = (u32, u32);

/// Runs frame tests between all ports of different nodes. `delivery` gets sender, receiver and VLAN.
/// The echoes of the healthy site would contradict lost frames, so they go. [`test_echoes`] adds new ones.
pub fn test_frames(
    fixture: &mut ClusterFixture,
    aggregate: Option<&str>,
    delivery: impl Fn(Card, Card, u64) -> Delivery,
) {
    let id = |(node, card): Card| (node_name(node), iface(&format!("nic{card}")));
    let cards = || (1..=3).flat_map(|node| [(node, 0), (node, 1)]);
    fixture.edit_all(|node, report| {
        let mut frames = FrameTests::default();
        for to in cards().filter(|it| it.0 == number_of(node)) {
            frames.ports.push(TestPort {
                name: id(to).1,
                mac: mac("0e:71:00:00:00:01"),
                aggregate: aggregate.map(iface),
                is_named: false,
                has_received: false,
            });
            for from in cards().filter(|it| it.0 != to.0) {
                frames.arrivals.extend(VLANS.map(|(tag, bytes)| Arrival {
                    flow: Flow {
                        from: id(from),
                        to: id(to),
                        bytes,
                        vlans: vec![(tag > 0).then(|| vlan(tag))],
                    },
                    delivery: delivery(from, to, tag),
                    loss_permille: match delivery(from, to, tag) {
                        Delivery::Lost => None,
                        Delivery::Lossy => Some(300),
                        Delivery::SmallOnly | Delivery::Passed => Some(0),
                    },
                    is_recent: true,
                }));
            }
        }
        let mut tests = report.tests.known().cloned().unwrap_or_default();
        tests.frames = Some(frames);
        tests.echoes.clear();
        report.tests = known(tests);
    });
}

/// Returns the results of frame tests in which one port fails in one VLAN, or in all.
pub fn bad_port(
    bad: Card,
    in_vlan: Option<u64>,
    failure: Delivery,
) -> impl Fn(Card, Card, u64) -> Delivery {
    move |from, to, tag| match [from, to].contains(&bad) && in_vlan.is_none_or(|it| it == tag) {
        true => failure,
        false => Delivery::Passed,
    }
}

/// Runs echo tests of 9000 bytes in the storage network. `delivery` gets the nodes' numbers.
pub fn test_echoes(fixture: &mut ClusterFixture, delivery: impl Fn(u32, u32) -> Option<Delivery>) {
    fixture.edit_all(|node, report| {
        let own = number_of(node);
        let address = |node: u32| ip(&format!("10.40.0.{node}"));
        let echo = |peer: u32| Echo {
            delivery: delivery(own, peer),
            is_filtered: delivery(own, peer).is_none(),
            ..Echo::new(Some(node_name(peer)), address(own), address(peer), 9_000)
        };
        let mut tests = report.tests.known().cloned().unwrap_or_default();
        tests.echoes = (1..=3).filter(|peer| *peer != own).map(echo).collect();
        report.tests = known(tests);
    });
}

/// The number that [`set_echoes`] gives to a server.
pub const SERVER: u32 = 0;

/// Replaces the results of the site's own echo tests in a subnet, such as `10.40.0`. `delivery` gets
/// the numbers of both ends. Paths lose 30 % or pass 1500 bytes, if they fail in that way.
pub fn set_echoes(
    fixture: &mut ClusterFixture,
    subnet: &str,
    delivery: impl Fn(u32, u32) -> Delivery,
) {
    fixture.edit_all(|node, report| {
        let mut tests = report.tests.known().cloned().unwrap();
        for echo in &mut tests.echoes {
            if !echo.destination.to_string().starts_with(subnet) {
                continue;
            }

            let result = delivery(
                number_of(node),
                echo.peer.as_ref().map_or(SERVER, number_of),
            );
            echo.delivery = Some(result);
            (echo.largest_bytes, echo.loss_permille) = match result {
                Delivery::Lost => (None, None),
                Delivery::SmallOnly => (Some(1_500), Some(0)),
                Delivery::Lossy => (Some(echo.bytes), Some(300)),
                Delivery::Passed => (Some(echo.bytes), Some(0)),
            };
        }
        report.tests = known(tests);
    });
}

/// Returns the results of echo tests in which one node or the server fails with everybody.
pub fn bad_end(bad: u32, failure: Delivery) -> impl Fn(u32, u32) -> Delivery {
    move |from, to| match from == bad || to == bad {
        true => failure,
        false => Delivery::Passed,
    }
}
