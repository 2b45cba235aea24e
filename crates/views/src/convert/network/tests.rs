use super::*;
use crate::convert::FromModel as _;
use facts::network::active_tests::Delivery::{Lost, Passed, SmallOnly};
use facts::network::active_tests::Echo;
use facts::network::link::Statistics;
use facts::proxmox::ceph::{Ceph, CephNetworks};
use facts::proxmox::storage::StorageKind;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::cluster::tested_testing::{bad_port, test_echoes, test_frames};
use health::element::Element;
use health::element::purpose::Purpose;
use judge::testing::network::*;
use judge::testing::{add_guest, name};
use proto::v1::State::{self, Absent, Assumed, Broken, Degraded, Unspecified as Unknown, Working};
use proto::v1::{
    self, Attachment, GetNetworkResponse as Overview, GuestVlan, Network, NetworkPath, Subject,
};

const RING: &str = "
auto vmbr1
iface vmbr1 inet static
 address 10.15.0.{n}/24
 bridge-ports nic1 nic2
 bridge-stp on
";
const ROUTED: &str = "
auto nic1
iface nic1 inet static
 address 10.15.0.{n}/24
 up ip route add 10.15.0.{next}/32 dev nic1
auto nic2
iface nic2 inet static
 address 10.15.0.{n}/24
 up ip route add 10.15.0.{previous}/32 dev nic2
";

fn overview(fixture: &ClusterFixture) -> Overview {
    networks(&fixture.scene())
}

fn trace(fixture: &ClusterFixture, from: &str, to: Option<&str>) -> v1::GetPathResponse {
    super::trace(&fixture.scene(), from, to).unwrap()
}

fn nas() -> Purpose {
    Purpose::Storage("nas".to_owned())
}

fn network<'a>(overview: &'a Overview, purpose: &Purpose) -> &'a Network {
    let purpose = v1::Purpose::from_model(purpose);
    let mut networks = overview.networks.iter();
    networks.find(|it| it.purposes.contains(&purpose)).unwrap()
}

fn attachment(fixture: &ClusterFixture, purpose: &Purpose, node: &str) -> Attachment {
    let overview = overview(fixture);
    let mut attachments = network(&overview, purpose).attachments.iter();
    attachments.find(|it| it.node == node).unwrap().clone()
}

/// Returns the state of a guest VLAN on each node.
fn grid_row(overview: &Overview, bridge: &str, tag: Option<u16>) -> Vec<State> {
    let cells = guest_vlan(overview, bridge, tag).nodes.iter();
    cells.map(v1::GuestVlanNode::state).collect()
}

fn guest_vlan<'a>(overview: &'a Overview, bridge: &str, tag: Option<u16>) -> &'a GuestVlan {
    let mut rows = overview.guest_vlans.iter();
    rows.find(|row| row.bridge == bridge && row.tag == tag.map(u32::from))
        .unwrap()
}

fn link_0(fixture: &ClusterFixture, from: &str, to: &str) -> NetworkPath {
    let purpose = v1::Purpose::from_model(&Purpose::Corosync(0));
    let mut paths = trace(fixture, from, Some(to)).paths.into_iter();
    paths.find(|it| it.purposes.contains(&purpose)).unwrap()
}

fn labels(subjects: &[Subject]) -> String {
    Vec::from_iter(subjects.iter().map(|it| it.label.as_str())).join(", ")
}

fn is_no_fault(state: State) -> bool {
    matches!(state, Absent | Working | Assumed)
}

#[test]
fn healthy_layouts_work_everywhere() {
    for fixture in [stock(2), separate(), trunk(LACP), trunk(ACTIVE_BACKUP)] {
        let overview = overview(&fixture);
        assert!(!overview.networks.is_empty() && !overview.guest_vlans.is_empty());
        for network in &overview.networks {
            assert_eq!(network.state(), Working, "{network:#?}");
        }
        for vlan in &overview.guest_vlans {
            assert_eq!(vlan.state(), Working, "{vlan:#?}");
        }
    }
}

#[test]
fn purposes_with_the_same_way_are_one_network() {
    let overview = overview(&separate());
    let names = Vec::from_iter(overview.networks.iter().map(|it| it.name.as_str()));
    let expected = [
        "corosync link 0",
        "corosync link 1, management (vmbr0) and storage pbs",
        "storage nas",
        "guest network vmbr0",
        "guest network vmbr1",
    ];
    assert_eq!(names, expected);
}

#[test]
fn attachment_has_bond_speed_mtu_vlan_and_switch_port() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-02", |report| {
        value(&mut report.lldp)[0].port = Some("Ethernet2".to_owned());
    });
    let it = attachment(&fixture, &nas(), "pve-02");
    assert_eq!(it.address.as_deref(), Some("10.40.0.2"));
    assert_eq!(it.vlans, [40]);
    assert_eq!(it.mtu_bytes, Some(9_000));
    let path = trace(&fixture, "pve-02", Some("nas")).paths.remove(0);
    assert_eq!(path.narrowest.unwrap().label, "pve-02/bond0.40");
    let bond = it.bond.unwrap();
    assert_eq!(bond.mode.as_deref(), Some("802.3ad"));
    assert_eq!(bond.has_lacp_partner, Some(true));
    let port = &it.ports[0];
    assert_eq!(port.speed_mbps, Some(10_000));
    assert_eq!(port.switch.as_deref(), Some("sw-a"));
    assert_eq!(port.switch_port.as_deref(), Some("Ethernet2"));
}

#[test]
fn standby_and_unused_ports_are_no_faults() {
    let fixture = trunk(ACTIVE_BACKUP);
    let ports = attachment(&fixture, &nas(), "pve-01").ports;
    assert!(ports.iter().all(|port| is_no_fault(port.state())));
    assert_eq!((ports[0].is_standby, ports[1].is_standby), (false, true));
    let overview = overview(&fixture);
    let unused = overview.nodes[0].unused_ports.iter();
    let unused = Vec::from_iter(unused.map(|port| port.name.as_str()));
    assert_eq!(unused, ["nic2", "nic3"]);
}

#[test]
fn spare_card_without_a_cable_is_not_broken() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    pull(&mut fixture, "pve-01", "nic3");
    assert_eq!(overview(&fixture).nodes[0].unused_ports[1].state(), Absent);
}

fn hang(fixture: &mut ClusterFixture, node: &str, card: &str) {
    let message = format!("e1000e 0000:00:1f.6 {card}: Detected Hardware Unit Hang:");
    fixture.log(node, "kernel", &message);
}

#[test]
fn hung_card_is_broken_and_no_redundancy() {
    let mut fixture = separate();
    hang(&mut fixture, "pve-01", "nic2");
    let shown = attachment(&fixture, &nas(), "pve-01");
    assert_eq!((shown.state(), shown.ports[0].state()), (Broken, Broken));
    assert_eq!(shown.problems, ["nic2 hangs"]);

    let mut fixture = trunk(LACP);
    hang(&mut fixture, "pve-03", "nic1");
    let route = link_0(&fixture, "pve-01", "pve-03");
    assert_eq!(labels(&route.single_points), "pve-03/nic0, switch sw-a");
}

#[test]
fn pulled_cable_degrades_a_bond_and_breaks_a_single_port() {
    let mut fixture = trunk(LACP);
    pull(&mut fixture, "pve-03", "nic1");
    let it = attachment(&fixture, &nas(), "pve-03");
    assert_eq!((it.state(), it.ports[1].speed_mbps), (Degraded, None));
    assert_eq!(it.problems, ["nic1 is down"]);
    assert_eq!(attachment(&fixture, &nas(), "pve-02").state(), Working);

    let mut fixture = separate();
    pull(&mut fixture, "pve-03", "nic2");
    assert_eq!(network(&overview(&fixture), &nas()).state(), Broken);
}

#[test]
fn port_outside_the_aggregator_is_named() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-01", |report| {
        value(&mut report.bonds)[0].slaves[1].aggregator_id = Some(2);
    });
    let it = attachment(&fixture, &Purpose::Corosync(0), "pve-01");
    assert_eq!(it.state(), Degraded);
    assert_eq!(it.ports[1].state(), Degraded);
    assert_eq!(it.problems, ["bond0 does not aggregate eno2"]);
}

#[test]
fn failure_beyond_the_node_is_not_shown_as_working() {
    let mut fixture = separate();
    set_inactive(&mut fixture, "pve-01", "nas");
    fixture.edit("pve-02", |report| {
        let mut entries = value(&mut report.routes).neighbours.iter_mut();
        let gateway = entries.find(|entry| entry.address == ip(GATEWAY));
        gateway.unwrap().has_failed = true;
    });
    disconnect(&mut fixture, 0, |one, other| one == 3 || other == 3);
    let cases = [
        (nas(), "pve-01"),
        (Purpose::Gateway, "pve-02"),
        (Purpose::Corosync(0), "pve-03"),
    ];
    for (purpose, node) in cases {
        let it = attachment(&fixture, &purpose, node);
        assert_eq!((it.state(), it.problems.len()), (Broken, 1), "{it:#?}");
    }
}

#[test]
fn silent_node_keeps_its_ports_but_not_its_state() {
    let mut fixture = trunk(LACP);
    let read_unix_ms = fixture.now.unix_ms;
    fixture
        .connection("pve-02", ConnectionState::Silent)
        .advance_s(600);
    let it = attachment(&fixture, &nas(), "pve-02");
    assert_eq!((it.state(), it.ports.len()), (Unknown, 2));
    assert_eq!(it.ports[0].switch.as_deref(), Some("sw-a"));
    let overview = overview(&fixture);
    let times = Vec::from_iter(overview.nodes.iter().map(|it| it.last_read_unix_ms));
    assert_eq!(times, [None, Some(read_unix_ms), None]);
    assert_eq!(grid_row(&overview, "vmbr0", Some(30))[1], Unknown);
}

#[test]
fn grid_shows_where_a_stopped_guest_could_run() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-01", |report| {
        add_guest(report, "vmbr0", Some(31), false);
        add_guest(report, "dmz", None, false);
    });
    fixture.edit("pve-02", |report| {
        let vlans = value(&mut report.bridges)[0].ports[0].vlans.as_mut();
        vlans.unwrap().last_mut().unwrap().last = vlan(30);
    });
    let overview = overview(&fixture);
    let row = |bridge, tag| grid_row(&overview, bridge, tag);
    assert_eq!(row("vmbr0", Some(30)), [Working; 3]);
    assert_eq!(row("vmbr0", Some(31)), [Assumed, Broken, Assumed]);
    assert_eq!(guest_vlan(&overview, "dmz", None).state(), Absent);
}

#[test]
fn unread_vlan_table_is_unknown() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-02", |report| report.bridges = Reading::NeverHeard);
    let row = grid_row(&overview(&fixture), "vmbr0", Some(30));
    assert_eq!(row, [Working, Unknown, Working]);
}

#[test]
fn fault_of_one_vlan_leaves_the_others_alone() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-01", |report| card(report).vlan = Some(vlan(31)));
    fixture.edit_all(|node, report| {
        for neighbour in value(&mut report.lldp) {
            neighbour.vlans = Vec::from([20, 30, 31, 40].map(vlan));
            neighbour
                .vlans
                .retain(|id| *id != vlan(31) || node.as_str() != "pve-02");
        }
    });

    let overview = overview(&fixture);
    for (tag, expected) in [(31, [0, 1, 0]), (30, [0; 3])] {
        let cells = guest_vlan(&overview, "vmbr0", Some(tag)).nodes.iter();
        let degraded = cells.map(|cell| usize::from(cell.state() == Degraded));
        assert_eq!(Vec::from_iter(degraded), expected);
    }
    let mut storage = network(&overview, &nas()).attachments.iter();
    assert!(storage.all(|attachment| is_no_fault(attachment.state())));
}

#[test]
fn failed_test_breaks_a_vlan_only_at_the_active_port() {
    // The guests of VLAN 31 are stopped, so it has no finding.
    for (tag, other) in [(30, 31), (31, 30)] {
        for (card, state) in [(0, Broken), (1, Degraded)] {
            let mut fixture = trunk(ACTIVE_BACKUP);
            fixture.edit("pve-01", |it| add_guest(it, "vmbr0", Some(31), false));
            let fault = bad_port((2, card), Some(u64::from(tag)), Lost);
            test_frames(&mut fixture, None, fault);
            let overview = overview(&fixture);
            let row = |tag: u16| grid_row(&overview, "vmbr0", Some(tag));
            assert_eq!(row(tag), [Working, state, Working], "{tag} {card}");
            assert_eq!(row(other), [Working; 3]);
            assert_eq!(network(&overview, &nas()).state(), Working);
        }
    }
}

#[test]
fn jumbo_frames_lost_at_standby_ports_degrade_only_the_storage() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, |from, to, tag| {
        match tag == 40 && from.1 + to.1 > 0 {
            true => SmallOnly,
            false => Passed,
        }
    });
    let it = attachment(&fixture, &nas(), "pve-02");
    assert_eq!(it.state(), Degraded);
    assert_eq!(
        it.problems,
        ["test packets of 9000 bytes in VLAN 40 are lost at nic1"]
    );
    assert_eq!(
        grid_row(&overview(&fixture), "vmbr0", Some(30)),
        [Working; 3]
    );
}

#[test]
fn vlan_lost_at_a_bond_or_between_switches_is_shown() {
    let row = |fixture: &ClusterFixture| grid_row(&overview(fixture), "vmbr0", Some(30));
    let delivery = |is_lost: bool| if is_lost { Lost } else { Passed };
    let mut fixture = trunk(LACP);
    test_frames(&mut fixture, Some("bond0"), |from, to, tag| {
        delivery(tag == 30 && [from.0, to.0].contains(&2))
    });
    assert_eq!(row(&fixture), [Working, Broken, Working]);

    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, |from, to, tag| {
        delivery(tag == 30 && from.1 != to.1)
    });
    assert_eq!(row(&fixture), [Degraded; 3]);
}

#[test]
fn one_node_is_shown_with_the_vlans_of_all_guests() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-01", |report| card(report).vlan = Some(vlan(31)));
    let of_node = |name| networks_of_node(&fixture.scene(), name);
    let overview = of_node("pve-03").unwrap();
    assert_eq!(grid_row(&overview, "vmbr0", Some(31)), [Assumed]);
    assert_eq!(
        of_node("pve-3").unwrap_err().to_string(),
        "cannot find node pve-3; did you mean pve-03?"
    );
}

#[test]
fn bond_over_two_switches_is_redundant_until_a_cable_is_pulled() {
    let mut fixture = trunk(LACP);
    let route = link_0(&fixture, "pve-01", "pve-03");
    assert_eq!((route.state(), route.single_points.len()), (Working, 0));
    assert_eq!(labels(&route.via), "switch sw-a, switch sw-b");
    assert_eq!(route.redundant.len(), 6);

    pull(&mut fixture, "pve-03", "nic1");
    let route = link_0(&fixture, "pve-01", "pve-03");
    assert_eq!(route.state(), Degraded);
    assert_eq!(labels(&route.single_points), "pve-03/nic0, switch sw-a");

    pull(&mut fixture, "pve-03", "nic0");
    let route = link_0(&fixture, "pve-01", "pve-03");
    assert_eq!((route.state(), route.redundant.len()), (Broken, 0));
}

#[test]
fn unidentified_switches_are_not_called_redundant() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit_all(|_, report| value(&mut report.lldp).clear());
    let route = link_0(&fixture, "pve-01", "pve-02");
    assert_eq!(route.redundant, route.unknown_switches);
    assert_eq!((route.redundant.len(), route.single_points.len()), (4, 0));
}

#[test]
fn smallest_mtu_can_be_at_the_far_end() {
    let mut fixture = separate();
    fixture.edit("pve-03", |report| {
        link(report, "nic1").mtu_bytes = Some(1_400);
    });
    let route = link_0(&fixture, "pve-01", "pve-03");
    let port = Element::Iface(name("pve-03"), iface("nic1"));
    assert_eq!(route.narrowest, Some(Subject::from_model(&port)));
    assert_eq!(route.mtu_bytes, Some(1_400));
}

#[test]
fn corosync_overrules_a_path_that_looks_whole() {
    let mut fixture = separate();
    disconnect(&mut fixture, 0, |one, other| (one, other) == (3, 1));
    let route = link_0(&fixture, "pve-01", "pve-03");
    assert_eq!(route.state(), Broken);
    assert_eq!(
        route.problems,
        ["link 0 from pve-03 to pve-01 is disconnected"]
    );
    assert_ne!(link_0(&fixture, "pve-01", "pve-02").state(), Broken);
}

#[test]
fn cut_ring_leads_through_the_third_node() {
    let mut fixture = layout(3, &format!("{STOCK}{RING}"), &["10.15.0"], &["sw-m"]);
    let route = link_0(&fixture, "pve-01", "pve-02");
    assert!(route.via.is_empty() && route.single_points.is_empty());
    pull(&mut fixture, "pve-01", "nic1");
    pull(&mut fixture, "pve-02", "nic2");
    let route = link_0(&fixture, "pve-01", "pve-02");
    assert_eq!(labels(&route.via), "pve-03");
    assert_eq!(
        labels(&route.single_points),
        "pve-01/nic2, pve-02/nic1, pve-03"
    );
}

#[test]
fn guest_is_traced_to_its_storage() {
    let fixture = separate();
    let traced = trace(&fixture, "vm:102", None);
    assert_eq!(
        traced.title,
        "vm:102 on pve-02 to its storages and networks"
    );
    assert_eq!(traced.paths[..1], trace(&fixture, "102", Some("nas")).paths);
    let route = &traced.paths[0];
    assert_eq!(
        (route.state(), &route.servers),
        (Working, &vec![ip(NAS).to_string()])
    );
    assert_eq!(labels(&route.single_points), "pve-02/nic2, switch sw-s");
}

#[test]
fn path_from_a_silent_node_is_unknown() {
    let mut fixture = separate();
    fixture.connection("pve-02", ConnectionState::Silent);
    let to_storage = trace(&fixture, "102", None).paths.remove(0);
    for route in [to_storage, link_0(&fixture, "pve-01", "pve-02")] {
        assert_eq!((route.state(), route.redundant.len()), (Unknown, 0));
    }
}

#[test]
fn unknown_ends_are_errors() {
    let fixture = separate();
    let error = |from, to| {
        let traced = super::trace(&fixture.scene(), from, Some(to));
        traced.unwrap_err().to_string()
    };
    assert_eq!(
        error("pve-1", "nas"),
        "cannot find node pve-1; did you mean pve-01?"
    );
    assert_eq!(error("vm:999", "nas"), "cannot find guest vm:999");
    assert_eq!(
        error("102", "nsa"),
        "cannot find destination nsa; did you mean nas?"
    );
}

#[test]
fn cut_cable_of_a_routed_mesh_breaks_one_pair() {
    let mut fixture = layout(3, &format!("{STOCK}{ROUTED}"), &["10.15.0"], &["sw-m"]);
    pull(&mut fixture, "pve-01", "nic1");
    pull(&mut fixture, "pve-02", "nic2");
    assert_eq!(link_0(&fixture, "pve-01", "pve-02").state(), Broken);
    let whole = link_0(&fixture, "pve-01", "pve-03");
    assert_eq!(labels(&whole.single_points), "pve-01/nic2, pve-03/nic1");
}

#[test]
fn open_vswitch_is_traced_to_its_ports() {
    let it = attachment(&open_vswitch(), &Purpose::Corosync(0), "pve-01");
    assert_eq!(it.vlans, [20]);
    let has_bond = it.interfaces.iter().any(|above| above.name == "bond0");
    assert!(has_bond && it.ports.len() == 2, "{it:#?}");
}

/// Turns the storage `nas` into one without a server.
fn without_server(kind: &StorageKind) -> ClusterFixture {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        let storage = storage_config(report, "nas");
        (storage.kind, storage.server) = (kind.clone(), None);
    });
    fixture
}

#[test]
fn local_storage_needs_no_path() {
    let traced = trace(&without_server(&StorageKind::Zfs), "102", None);
    let route = &traced.paths[0];
    assert_eq!(route.state(), Working);
    assert_eq!((&route.source, &route.destination), (&None, &None));
}

#[test]
fn path_to_ceph_has_the_smallest_mtu_of_all_nodes() {
    let mut fixture = without_server(&StorageKind::Rbd);
    fixture.edit_all(|_, report| {
        report.ceph = known(Ceph {
            networks: Some(CephNetworks {
                public: vec!["10.40.0.0/24".parse().unwrap()],
                cluster: Vec::new(),
            }),
            ..Ceph::default()
        });
    });
    fixture.edit("pve-03", |report| {
        link(report, "nic2").mtu_bytes = Some(1_500);
    });
    let route = trace(&fixture, "102", None).paths.remove(0);
    assert_eq!(labels(&route.single_points), "pve-02/nic2, switch sw-s");
    let port = Element::Iface(name("pve-03"), iface("nic2"));
    assert_eq!(route.narrowest, Some(Subject::from_model(&port)));
    assert_eq!(route.mtu_bytes, Some(1_500));
}

#[test]
fn guest_is_traced_into_its_own_network() {
    let mut fixture = trunk(LACP);
    let route = trace(&fixture, "102", None).paths.remove(1);
    assert_eq!(route.name, "guest VLAN 30 on vmbr0");
    assert_eq!(route.state(), Working);
    assert_eq!(route.source.unwrap().vlans, [30]);
    assert_eq!(labels(&route.via), "switch sw-a, switch sw-b");

    pull(&mut fixture, "pve-02", "nic1");
    let route = trace(&fixture, "102", None).paths.remove(1);
    assert_eq!(route.state(), Degraded);
    assert_eq!(labels(&route.single_points), "pve-02/nic0, switch sw-a");

    fixture.edit("pve-02", |report| card(report).is_unplugged = true);
    assert_eq!(trace(&fixture, "102", None).paths.len(), 1);
}

#[test]
fn stopped_guest_shows_the_vlan_that_it_would_lack() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-02", |report| {
        card(report).vlan = Some(vlan(99));
        value(&mut report.guests).here[0].running = Some(false);
    });

    let route = trace(&fixture, "102", None).paths.remove(1);
    assert_eq!(route.state(), Broken, "{route:#?}");
}

/// Returns a cluster whose only echo tests are those between the nodes in the storage network.
fn with_storage_echoes() -> ClusterFixture {
    let mut fixture = separate();
    test_echoes(&mut fixture, |_, _| Some(Passed));
    fixture
}

#[test]
fn echoes_are_grouped_by_subnet_and_overlay() {
    let mut fixture = with_storage_echoes();
    fixture.edit("pve-01", |report| {
        let peer = Some(name("pve-02"));
        value(&mut report.tests).echoes.extend([
            Echo::new(None, ip("10.40.0.1"), ip(NAS), 9_000),
            Echo::new(None, ip("10.10.0.1"), ip("192.0.2.7"), 1_500),
            Echo::new(peer.clone(), ip("10.99.0.1"), ip("10.99.0.2"), 1_500),
            Echo {
                bridge: Some(iface("vnet1")),
                ..Echo::new(peer, ip("fe80::1"), ip("fe80::2"), 1_450)
            },
        ]);
    });

    let mut shown = Vec::new();
    for network in overview(&fixture).measured {
        let (name, subnet) = (network.name, network.subnet);
        shown.push(format!("{name} {subnet:?} {}", network.paths.len()));
    }
    assert_eq!(
        shown,
        [
            "corosync link 1, management and storage pbs Some(\"10.10.0.0/24\") 1",
            "storage nas Some(\"10.40.0.0/24\") 7",
            "guest network vnet1 None 1",
            "other addresses None 1",
        ]
    );
}

#[test]
fn one_node_has_the_echoes_from_and_to_it() {
    let fixture = with_storage_echoes();
    let overview = networks_of_node(&fixture.scene(), "pve-03").unwrap();
    assert_eq!(overview.measured[0].paths.len(), 4);
}

#[test]
fn silent_node_has_no_figures() {
    let mut fixture = with_storage_echoes();
    fixture.connection("pve-02", ConnectionState::Silent);

    let echoes = overview(&fixture).measured.remove(0).paths;
    assert_eq!(echoes.len(), 4);
    assert!(echoes.iter().all(|echo| echo.node != "pve-02"));
}

#[test]
fn attachment_has_its_subnet_and_error_counters() {
    let mut fixture = separate();
    fixture.edit("pve-01", |report| {
        link(report, "nic2").statistics = Some(Statistics {
            rx_crc_errors: Some(7),
            tx_errors: Some(0),
            carrier_changes: Some(2),
            ..Statistics::default()
        });
    });

    let shown = attachment(&fixture, &nas(), "pve-01");
    assert_eq!(shown.subnet.as_deref(), Some("10.40.0.0/24"));
    let errors = shown.ports[0].errors.iter();
    let errors = Vec::from_iter(errors.map(|it| (it.name.as_str(), it.count)));
    assert_eq!(errors, [("rx_crc_errors", 7)]);
}

#[test]
fn missed_frames_are_an_error_counter() {
    let mut fixture = separate();
    add_traffic(&mut fixture, "pve-01", "nic2", 1_000, 70);
    add_traffic(&mut fixture, "pve-02", "nic2", 1_000, 0);

    let scene = fixture.scene();
    let mut response = networks(&scene);
    add_missed_frames(&mut response, &scene);

    let table = crate::layout::network::error_counters(&response).unwrap();
    let cells = table.rows.iter().flat_map(|row| &row.cells).flatten();
    assert_eq!(table.heads, ["Port", "rx_missed"]);
    assert_eq!(
        Vec::from_iter(cells.map(|line| &line.text)),
        ["pve-01 nic2", "70"]
    );
}

#[test]
fn ha_guests_trunk_is_no_need_on_a_bridge_that_ignores_it() {
    let mut fixture = stock(3);
    migrate_by_ha(&mut fixture);
    fixture.edit("pve-01", |report| {
        card(report).trunks = vec![std::ops::RangeInclusive::new(31, 31)]
    });

    let grid = overview(&fixture).guest_vlans;
    assert!(grid.iter().all(|row| row.tag != Some(31)));
}

#[test]
fn missing_vlan_of_a_guests_trunk_is_broken() {
    let mut fixture = trunk(LACP);
    fixture.edit("pve-03", |report| {
        (card(report).vlan, card(report).trunks) = (None, vec![30..=30, 99..=99]);
    });

    let grid = overview(&fixture).guest_vlans;
    let row = grid.iter().find(|row| row.tag == Some(99)).unwrap();
    assert_eq!(row.state(), Broken);
}

#[test]
fn trace_calls_a_switch_redundant_only_if_the_server_can_spare_it() {
    let route = |fixture: &ClusterFixture| trace(fixture, "pve-01", Some("nas")).paths.remove(0);
    let switch = |name: &str| Subject::from_model(&Element::Switch(name.to_owned()));

    let mut fixture = trunk(LACP);
    let unknown = route(&fixture);
    assert!(!unknown.redundant.contains(&switch("sw-a")));
    assert_eq!(
        unknown.unknown_switches,
        [Subject::from_model(&Element::Storage("nas".into()))]
    );

    declare_servers(&mut fixture, "sw-a", &["nas"]);
    let known = route(&fixture);
    assert_eq!(known.single_points, [switch("sw-a")]);
    assert!(known.redundant.contains(&switch("sw-b")));
}
