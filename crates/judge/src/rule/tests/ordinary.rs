//! Ordinary clusters, and unusual but valid ones, for which no rule may raise a false alarm.

use crate::finding::Severity;
use crate::testing::{ClusterFixture, iface, known, value};
use facts::network::bond::{BondMode, BondPort};
use facts::network::bridge::{Bridge, BridgePort};
use facts::network::interfaces::Interfaces;
use facts::network::link::{Link, Statistics};
use facts::report::NodeReport;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use health::cluster::NodePast;

/// Name prefixes of the network rules. In these tests they must find nothing, not even at info
/// severity.
const FAMILIES: &[&str] = &["bond-", "link-", "mtu-", "vlan-", "bridge-"];

#[track_caller]
fn check(fixture: &mut ClusterFixture) {
    for wait_s in [0, 120, 3_600] {
        fixture.advance_s(wait_s);
        let findings = crate::rule::findings(&fixture.scene()).into_iter();
        let is_reported = |found: &crate::finding::Finding| {
            found.severity > Severity::Info
                || FAMILIES
                    .iter()
                    .any(|family| found.rule.name.starts_with(family))
        };
        let reported: Vec<String> = findings
            .filter(is_reported)
            .map(|found| format!("{}: {}", found.rule.name, found.news))
            .collect();
        assert!(reported.is_empty(), "{reported:#?}");
    }
}

/// Clears the history as a collector restart does, so that earlier edits do not count as changes.
fn clear_history(fixture: &mut ClusterFixture) {
    fixture
        .cluster
        .nodes
        .values_mut()
        .for_each(|node| std::sync::Arc::make_mut(node).past = NodePast::default().into());
}

pub(super) fn conf(report: &mut NodeReport, slaves: &[&str]) {
    let mut address =
        |place: usize| value(&mut report.links)[place].addresses.as_ref().unwrap()[0].address;
    let text = format!(
        "auto bond0\niface bond0\n bond-slaves {}\n bond-mode 802.3ad\n\
         auto vmbr0\niface vmbr0\n bridge-ports bond0\n address {}/24\n\
         auto eno3\niface eno3\n address {}/24\n",
        slaves.join(" "),
        address(4),
        address(2),
    );
    report.interfaces = known(Interfaces {
        current: Some(
            facts::parse::interfaces::parse("interfaces", &text)
                .unwrap()
                .value,
        ),
        pending: None,
    });
}

fn port(report: &mut NodeReport, place: usize) -> (&mut BondPort, &mut Link) {
    let port = &mut value(&mut report.bonds)[0].slaves[place];
    (port, &mut value(&mut report.links)[place])
}

#[test]
fn healthy_clusters_raise_no_alarm() {
    check(&mut ClusterFixture::healthy());
    let mut fixture = ClusterFixture::healthy();
    fixture.edit_all(|_, report| conf(report, &["eno1", "eno2"]));
    check(&mut fixture);
    for nodes in 1..=4 {
        check(&mut ClusterFixture::with_nodes(nodes));
    }
}

#[test]
fn unusual_bonds_raise_no_alarm() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-01", |report| {
        // A lab of virtual machines: a virtio card reports no speed.
        value(&mut report.bonds)[0].mode = Some(BondMode::ActiveBackup);
        for place in 0..2 {
            let (port, link) = port(report, place);
            (port.speed_mbps, port.duplex) = (None, None);
            (port.partner_mac, port.aggregator_id) = (None, None);
            link.speed_mbps = None;
            link.driver = Some("virtio_net".to_owned());
        }
    });
    fixture.edit("pve-02", |report| {
        conf(report, &["eno1"]);
        value(&mut report.bonds)[0].slaves.pop();
        value(&mut report.links)[1].master = None;
    });
    fixture.edit("pve-03", |report| {
        let bond = &mut value(&mut report.bonds)[0];
        bond.mode = Some(BondMode::ActiveBackup);
        bond.lacp = None;
        bond.partner_mac = None;
        for port in &mut bond.slaves {
            (port.partner_mac, port.aggregator_id) = (None, None);
        }
        let (port, link) = port(report, 1);
        (port.speed_mbps, link.speed_mbps) = (Some(1_000), Some(1_000));
        link.driver = Some("igb".to_owned());
    });
    clear_history(&mut fixture);
    check(&mut fixture);
}

#[test]
fn different_hardware_and_agents_raise_no_alarm() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-04", |report| {
        let link = &mut value(&mut report.links)[2];
        link.speed_mbps = Some(1_000);
        link.driver = Some("tg3".to_owned());
    });
    // No lldpd, no permission to read LACP partners, and no VLAN table.
    fixture.edit("pve-05", |report| {
        report.lldp = Reading::Absent;
        for port in &mut value(&mut report.bonds)[0].slaves {
            (port.partner_mac, port.aggregator_id) = (None, None);
        }
        value(&mut report.bridges)[0].ports[0].vlans = None;
    });
    fixture.edit("pve-06", |report| {
        value(&mut report.links)[0].statistics = Some(Statistics {
            rx_crc_errors: Some(12),
            carrier_changes: Some(9),
            ..Statistics::default()
        });
    });
    clear_history(&mut fixture);
    check(&mut fixture);
}

#[test]
fn internal_bridges_and_jumbo_vlans_raise_no_alarm() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit_all(|name, report| {
        let links = value(&mut report.links);
        for link in &mut links[..4] {
            if link.name.as_str() != "eno3" {
                link.mtu_bytes = Some(9_000);
            }
        }
        let of_kind = |name: &str, kind: &str, mtu| Link {
            kind: Some(kind.to_owned()),
            mtu_bytes: Some(mtu),
            admin_up: Some(true),
            ..Link::named(iface(name))
        };
        links.push(of_kind("vmbr1", "bridge", 1_500));
        links.push(Link {
            link: Some(iface("bond0")),
            ..of_kind("bond0.40", "vlan", 9_000)
        });
        if name.as_str() == "pve-02" {
            links.push(Link {
                master: Some(iface("vmbr0")),
                carrier: Some(false),
                ..of_kind("tap100i0", "tun", 1_400)
            });
            links.push(of_kind("fwbr100i0", "bridge", 1_500));
        }
        let mut internal: Bridge = value(&mut report.bridges)[0].clone();
        internal.name = Some(iface("vmbr1"));
        internal.ports.clear();
        value(&mut report.bridges).push(internal);
        if name.as_str() == "pve-02" {
            value(&mut report.bridges)[0].ports.push(BridgePort {
                name: iface("tap100i0"),
                state: None,
                vlans: None,
            });
        }
    });
    clear_history(&mut fixture);
    check(&mut fixture);
}

#[test]
fn missing_readings_raise_no_network_alarm() {
    let mut fixture = ClusterFixture::healthy();
    let why = || "not allowed".to_owned();
    fixture.edit("pve-01", |report| {
        report.bonds = Reading::Failed(ReadError::other(why()))
    });
    fixture.edit("pve-02", |report| {
        report.links = Reading::Failed(ReadError::other(why()))
    });
    fixture.edit("pve-03", |report| report.bridges = Reading::NeverHeard);
    fixture.edit("pve-04", |report| {
        report.interfaces = Reading::Failed(ReadError::other(why()))
    });
    let findings = crate::rule::findings(&fixture.scene());
    let reported = findings.iter().filter(|found| {
        FAMILIES
            .iter()
            .any(|family| found.rule.name.starts_with(family))
    });
    assert_eq!(reported.count(), 0);
}
