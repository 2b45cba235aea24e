//! The frames of a test: who sends what to whom, and how the receiver recognises it. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, NodeName, VlanId};
use facts::network::PortId;
use facts::network::active_tests::{Arrival, Delivery, Flow};
use facts::proof::endpoints::Endpoint;
use ring::{digest, hmac};

use super::profile::PARTNERS;
use super::setting::Key;
use super::socket::{ETHER_TYPE, HEADER_BYTES};

/// The start of every test address: unicast and locally administered.
const MAC_PREFIX: [u8; 2] = [0x0e, 0x71];
const ADDRESSES_BYTES: usize = 12;
const ETHERNET_BYTES: usize = 14;
const TAG_TYPE: u16 = 0x8100;
/// The payload of a small frame. It is long enough that no card pads it.
pub(super) const SMALL_BYTES: u32 = 64;
/// The maximum number of one peer's ports that get frames in one VLAN.
const MAX_PORTS: usize = 4;
/// The maximum number of VLANs in all flows to one node.
const MAX_PATHS: usize = 4_096;
/// The loss of a flow is measured with this many bursts of small frames.
pub(super) const BURSTS: usize = 4;
const BURST_FRAMES: usize = 25;
/// Loss is a fault if it hits this many bursts. A port that is full for a moment hits fewer (test
/// `loss_is_a_fault_only_if_it_lasts`).
const LOSSY_BURSTS: usize = 3;

/// Returns the port's test address. It depends only on names, so it never changes, and it is never
/// that of a bond or a bridge.
pub(super) fn test_mac(cluster: &str, node: &NodeName, port: &str) -> Vec<u8> {
    let names = format!("{cluster}/{node}/{port}");
    let hash = digest::digest(&digest::SHA256, names.as_bytes());
    let bytes = MAC_PREFIX.iter().chain(hash.as_ref());
    bytes.copied().take(ADDRESSES_BYTES / 2).collect()
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    /// Destination, source, EtherType, VLAN field and token.
    header: [u8; HEADER_BYTES],
    vlan: Option<VlanId>,
    pub(super) bytes: u32,
}

impl Frame {
    /// Returns the frame as it is sent. Zeros follow the token.
    pub(super) fn to_wire(&self) -> Vec<u8> {
        let (addresses, rest) = self.header.split_at(ADDRESSES_BYTES);
        let mut wire = addresses.to_vec();
        if let Some(vlan) = self.vlan {
            wire.extend(TAG_TYPE.to_be_bytes());
            wire.extend(vlan.get().to_be_bytes());
        }
        let length = wire.len() - ADDRESSES_BYTES + self.as_received().1;
        wire.extend_from_slice(rest);
        wire.resize(length, 0);
        wire
    }

    /// Returns the start and the length that the receiver's socket reports.
    pub(super) fn as_received(&self) -> ([u8; HEADER_BYTES], usize) {
        (self.header, ETHERNET_BYTES + self.bytes as usize)
    }
}

/// The frames that were lost in the bursts of one flow.
#[derive(Debug, Default)]
struct BurstLoss {
    sent: u32,
    lost: u32,
    lossy_bursts: usize,
}

impl BurstLoss {
    fn permille(&self) -> Option<u32> {
        (self.lost * 1_000).checked_div(self.sent)
    }
}

/// Makes the frames to one node in one run.
pub(super) struct FrameMaker<'a> {
    cluster: &'a str,
    key: hmac::Key,
    run: u64,
}

impl<'a> FrameMaker<'a> {
    pub(super) fn new(cluster: &'a str, receiver_key: &Key, run: u64) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, receiver_key);
        Self { cluster, key, run }
    }

    /// Builds a test frame from one port to another. The token covers the run, both addresses, the
    /// VLAN and the size. So a guest that sees one frame cannot make another.
    pub(super) fn frame(
        &self,
        [from, to]: [(&NodeName, &str); 2],
        vlan: Option<VlanId>,
        bytes: u32,
    ) -> Frame {
        let mut start = test_mac(self.cluster, to.0, to.1);
        start.extend(test_mac(self.cluster, from.0, from.1));
        start.extend(ETHER_TYPE.to_be_bytes());
        start.extend(vlan.map_or(0, VlanId::get).to_be_bytes());

        let mut token = hmac::Context::with_key(&self.key);
        token.update(&start);
        token.update(&self.run.to_be_bytes());
        token.update(&bytes.to_be_bytes());
        start.extend_from_slice(token.sign().as_ref());

        let mut header = [0; HEADER_BYTES];
        for (place, byte) in header.iter_mut().zip(start) {
            *place = byte;
        }
        Frame {
            header,
            vlan,
            bytes,
        }
    }

    /// Returns the small and the full-size frame of a flow in one VLAN.
    pub(super) fn small_and_full_frames(&self, flow: &Flow, vlan: Option<VlanId>) -> [Frame; 2] {
        [SMALL_BYTES, flow.bytes].map(|bytes| self.frame(ports_of(flow), vlan, bytes))
    }

    /// Returns one of the flow's [`BURSTS`]. The frames take the VLANs in turn. Each has its own
    /// size and therefore its own token, so a copy of one cannot stand in for another.
    pub(super) fn burst(&self, flow: &Flow, number: usize) -> Vec<Frame> {
        let sizes = SMALL_BYTES + 1..flow.bytes;
        sizes
            .zip(flow.vlans.iter().cycle())
            .skip(number * BURST_FRAMES)
            .take(BURST_FRAMES)
            .map(|(bytes, vlan)| self.frame(ports_of(flow), *vlan, bytes))
            .collect()
    }

    /// Sorts the VLANs of each flow by what became of their frames.
    pub(super) fn arrivals(
        &self,
        flows: &[&Flow],
        has_arrived: impl Fn(&IfaceName, &Frame) -> bool,
    ) -> Vec<Arrival> {
        let (mut arrivals, mut room) = (Vec::new(), MAX_PATHS);
        for flow in flows {
            let mut sorted: BTreeMap<Delivery, Vec<Option<VlanId>>> = BTreeMap::new();
            for vlan in flow.vlans.iter().take(room) {
                let pair = self.small_and_full_frames(flow, *vlan);
                let delivery = match pair.map(|frame| has_arrived(&flow.to.1, &frame)) {
                    [_, true] => Delivery::Passed,
                    [true, false] => Delivery::SmallOnly,
                    [false, false] => Delivery::Lost,
                };
                sorted.entry(delivery).or_default().push(*vlan);
            }
            room = room.saturating_sub(flow.vlans.len());

            for (mut delivery, vlans) in sorted {
                let loss = self.burst_loss(flow, &vlans, &has_arrived);
                if loss.lossy_bursts >= LOSSY_BURSTS {
                    delivery = delivery.min(Delivery::Lossy);
                }

                arrivals.push(Arrival {
                    flow: Flow {
                        vlans,
                        ..Flow::clone(flow)
                    },
                    delivery,
                    loss_permille: loss.permille(),
                    is_recent: true,
                });
            }
        }
        arrivals
    }

    /// Counts the frames of the flow's bursts in these VLANs, and those that did not arrive.
    fn burst_loss(
        &self,
        flow: &Flow,
        vlans: &[Option<VlanId>],
        has_arrived: impl Fn(&IfaceName, &Frame) -> bool,
    ) -> BurstLoss {
        let mut loss = BurstLoss::default();
        for number in 0..BURSTS {
            let lost_before = loss.lost;
            for frame in self.burst(flow, number) {
                if vlans.contains(&frame.vlan) {
                    loss.sent += 1;
                    loss.lost += u32::from(!has_arrived(&flow.to.1, &frame));
                }
            }
            loss.lossy_bursts += usize::from(loss.lost > lost_before);
        }
        loss
    }
}

fn ports_of(flow: &Flow) -> [(&NodeName, &str); 2] {
    [&flow.from, &flow.to].map(|(node, port)| (node, port.as_str()))
}

/// Keeps a flow lossy until it has a run without any loss. A small loss reaches [`LOSSY_BURSTS`] only
/// in some runs.
pub(super) fn keep_lasting_losses(arrivals: &mut [Arrival], earlier: &[Arrival]) {
    for old in earlier.iter().filter(|old| old.delivery == Delivery::Lossy) {
        for new in arrivals.iter_mut() {
            if ports_of(&new.flow) == ports_of(&old.flow) && new.loss_permille > Some(0) {
                new.delivery = new.delivery.min(Delivery::Lossy);
            }
        }
    }
}

/// Adds to a run's results the earlier ones that `was_missed` selects, so that skipping a port does not
/// clear its fault. An earlier result must not outvote a port that has just done worse with everyone.
pub(super) fn merge_earlier_arrivals(
    mut arrivals: Vec<Arrival>,
    earlier: &[Arrival],
    was_missed: impl Fn(&Flow) -> bool,
) -> Vec<Arrival> {
    let mut best: BTreeMap<(&PortId, Option<VlanId>), Delivery> = BTreeMap::new();
    for arrival in &arrivals {
        for vlan in &arrival.flow.vlans {
            let delivery = best.entry((&arrival.flow.to, *vlan));
            let delivery = delivery.or_insert(arrival.delivery);
            *delivery = arrival.delivery.max(*delivery);
        }
    }

    let repeated = BTreeSet::from_iter(
        arrivals
            .iter()
            .map(|arrival| (&arrival.flow.from, &arrival.flow.to)),
    );
    let (mut kept, mut room) = (Vec::new(), MAX_PATHS);
    for old in earlier {
        let Flow { from, to, .. } = &old.flow;
        if !was_missed(&old.flow) || repeated.contains(&(from, to)) {
            continue;
        }

        let mut arrival = old.clone();
        let vlans = &mut arrival.flow.vlans;
        vlans.retain(|vlan| {
            best.get(&(to, *vlan))
                .is_none_or(|now| *now >= old.delivery)
        });
        vlans.truncate(room);
        room -= vlans.len();
        if !vlans.is_empty() {
            kept.push(arrival);
        }
    }
    arrivals.extend(kept);
    arrivals
}

/// Pairs each of the node's endpoints with those of the next peers in the same network. The full size
/// is the smaller MTU of the two.
pub(super) fn flows(
    own: &NodeName,
    endpoints: &[&Endpoint],
    peers: &[(&NodeName, &[Endpoint])],
    listening: &BTreeSet<PortId>,
) -> Vec<Flow> {
    let mut flows: BTreeMap<(PortId, PortId, u32), Vec<Option<VlanId>>> = BTreeMap::new();
    for endpoint in endpoints {
        for (to, mtu_bytes) in partner_ports(endpoint, peers, listening) {
            let from = (own.clone(), endpoint.port.clone());
            let bytes = endpoint.mtu_bytes.min(mtu_bytes).max(SMALL_BYTES);
            flows
                .entry((from, to, bytes))
                .or_default()
                .push(endpoint.vlan);
        }
    }

    let flow = |((from, to, bytes), vlans)| Flow {
        from,
        to,
        bytes,
        vlans,
    };
    flows.into_iter().map(flow).collect()
}

/// Returns the listening ports that `endpoint` should reach, with their MTUs, on the first
/// [`PARTNERS`] peers that have any.
fn partner_ports(
    endpoint: &Endpoint,
    peers: &[(&NodeName, &[Endpoint])],
    listening: &BTreeSet<PortId>,
) -> Vec<(PortId, u32)> {
    let mut found = Vec::new();
    let mut partners = 0;
    for &(peer, theirs) in peers {
        let ports: Vec<(PortId, u32)> = theirs
            .iter()
            .filter(|other| endpoint.should_reach(other))
            .map(|other| ((peer.clone(), other.port.clone()), other.mtu_bytes))
            .filter(|(port, _)| listening.contains(port))
            .take(MAX_PORTS)
            .collect();
        if ports.is_empty() {
            continue;
        }

        found.extend(ports);
        partners += 1;
        if partners == PARTNERS {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use facts::proof::endpoints::NetworkName;

    use super::*;

    fn id(node: &str, port: &str) -> PortId {
        (NodeName::new(node).unwrap(), IfaceName::new(port).unwrap())
    }

    fn vlan(id: u64) -> Option<VlanId> {
        VlanId::new(id).ok()
    }

    fn flow(vlans: &[u64]) -> Flow {
        Flow {
            from: id("a", "nic1"),
            to: id("b", "nic0"),
            bytes: 9_000,
            vlans: vlans.iter().map(|id| vlan(*id)).collect(),
        }
    }

    #[test]
    fn frames_are_tagged_unicasts_from_the_ports_own_address() {
        let maker = FrameMaker::new("lab", &[1; 32], 7);
        let [small, large] = maker
            .small_and_full_frames(&flow(&[]), vlan(30))
            .map(|it| it.to_wire());
        assert_eq!((small.len(), large.len()), (18 + 64, 18 + 9_000));
        assert_eq!(small[6..12], test_mac("lab", &id("a", "nic1").0, "nic1"));
        assert_ne!(small[..6], small[6..12]);
        assert_eq!([small[0] & 3, small[6] & 3], [2, 2]);
        assert_eq!(small[12..20], [0x81, 0, 0, 30, 0x88, 0xb5, 0, 30]);
        let [untagged, _] = maker.small_and_full_frames(&flow(&[]), None);
        assert_eq!(untagged.to_wire().len(), untagged.as_received().1);
    }

    #[test]
    fn guest_cannot_make_a_passed_test_from_frames_that_it_has_seen() {
        let maker = FrameMaker::new("lab", &[1; 32], 7);
        let flow = flow(&[30, 31, 32]);
        let [small, _] = maker.small_and_full_frames(&flow, vlan(31));
        let mut seen = BTreeSet::from(
            maker
                .small_and_full_frames(&flow, vlan(30))
                .map(|it| it.as_received()),
        );
        for number in 0..BURSTS {
            seen.extend(maker.burst(&flow, number).iter().map(Frame::as_received));
        }
        // A small frame, the same one padded, and frames of another run and with another key.
        seen.extend([small.as_received(), (small.header, 9_014)]);
        for (key, run) in [([1; 32], 6), ([2; 32], 7)] {
            let forged = FrameMaker::new("lab", &key, run).small_and_full_frames(&flow, vlan(32));
            seen.extend(forged.map(|it| it.as_received()));
        }
        let arrivals = maker.arrivals(&[&flow], |_, it| seen.contains(&it.as_received()));
        let results = Vec::from_iter(arrivals.iter().map(|it| (it.flow.vlans[0], it.delivery)));
        let expected = [
            (vlan(32), Delivery::Lost),
            (vlan(31), Delivery::SmallOnly),
            (vlan(30), Delivery::Passed),
        ];
        assert_eq!(results, expected);
    }

    /// Returns the results of a flow in VLANs 30 and 31, the worst first.
    fn results(is_lost: impl Fn(&Frame) -> bool) -> Vec<(Delivery, Option<u32>)> {
        FrameMaker::new("lab", &[1; 32], 7)
            .arrivals(&[&flow(&[30, 31])], |_, frame| !is_lost(frame))
            .iter()
            .map(|arrival| (arrival.delivery, arrival.loss_permille))
            .collect()
    }

    #[test]
    fn loss_is_a_fault_only_if_it_lasts() {
        assert_eq!(results(|_| false), [(Delivery::Passed, Some(0))]);

        let every_twentieth = results(|frame| frame.bytes % 20 == 1);
        assert_eq!(every_twentieth, [(Delivery::Lossy, Some(50))]);

        let twenty_in_a_row = results(|frame| (80..100).contains(&frame.bytes));
        assert_eq!(twenty_in_a_row, [(Delivery::Passed, Some(200))]);
    }

    #[test]
    fn loss_ends_only_with_a_run_that_loses_nothing() {
        let maker = FrameMaker::new("lab", &[1; 32], 7);
        let flow = flow(&[30]);
        let lossy = maker.arrivals(&[&flow], |_, frame| frame.bytes % 20 != 1);

        for (lost_size, expected) in [(Some(70), Delivery::Lossy), (None, Delivery::Passed)] {
            let mut next = maker.arrivals(&[&flow], |_, frame| Some(frame.bytes) != lost_size);
            keep_lasting_losses(&mut next, &lossy);
            assert_eq!(next[0].delivery, expected);
        }
    }

    #[test]
    fn missing_vlan_is_no_loss_in_the_others() {
        assert_eq!(
            results(|frame| frame.vlan == vlan(31)),
            [(Delivery::Lost, Some(1_000)), (Delivery::Passed, Some(0))]
        );
    }

    #[test]
    fn missed_flow_keeps_its_fault_but_hides_no_new_one() {
        let arrival = |from: &str, vlans: &[u64], delivery| Arrival {
            flow: Flow {
                from: id(from, "nic1"),
                ..flow(vlans)
            },
            delivery,
            loss_permille: None,
            is_recent: true,
        };
        let earlier = [
            arrival("a", &[30, 31], Delivery::Passed),
            arrival("c", &[30, 31], Delivery::Passed),
            arrival("c", &[32], Delivery::Lost),
            arrival("d", &[32], Delivery::Lost),
        ];
        let fresh = arrival("a", &[30], Delivery::Lost);
        let all = merge_earlier_arrivals(vec![fresh.clone()], &earlier, |it| {
            it.from.0.as_str() != "d"
        });
        let expected = [
            fresh,
            arrival("c", &[31], Delivery::Passed),
            arrival("c", &[32], Delivery::Lost),
        ];
        assert_eq!(all, expected);
    }

    #[test]
    fn collector_cannot_add_a_target() {
        let endpoint = |bridge: &str, mtu_bytes| Endpoint {
            port: IfaceName::new("nic0").unwrap(),
            vlan: vlan(30),
            mtu_bytes,
            aggregate: None,
            networks: [NetworkName::Bridge(IfaceName::new(bridge).unwrap())].into(),
        };
        let names = ["a", "b", "c", "d", "e", "f"].map(|it| NodeName::new(it).unwrap());
        let (same, other) = ([endpoint("vmbr0", 1_500)], [endpoint("vmbr1", 1_500)]);
        let mut peers = vec![(&names[1], other.as_slice())];
        peers.extend(names[2..].iter().map(|name| (name, same.as_slice())));
        let mut listening =
            BTreeSet::from(["b", "d", "e", "f", "outside"].map(|it| id(it, "nic0")));
        listening.insert(id("c", "nic9"));
        let found = flows(&names[0], &[&endpoint("vmbr0", 9_000)], &peers, &listening);
        let targets = Vec::from_iter(found.iter().map(|it| (it.to.0.as_str(), it.bytes)));
        assert_eq!(targets, [("d", 1_500), ("e", 1_500)]);
    }
}
