use super::*;
use crate::Symbol;
use crate::layout::item::Item;
use crate::layout::table::{Row, Table};
use proto::v1::{self, State};

fn attachment(number: usize) -> v1::Attachment {
    let port = |name: &str, switch: &str| v1::NetworkPort {
        name: name.to_owned(),
        state: State::Working.into(),
        is_standby: false,
        speed_mbps: Some(10_000),
        mtu_bytes: Some(9_000),
        switch: Some(switch.to_owned()),
        switch_port: Some(format!("Et{number}")),
        peer: None,
        errors: Vec::new(),
    };
    v1::Attachment {
        node: format!("pve-{number:02}"),
        state: State::Working.into(),
        address: Some(format!("10.40.0.{number}")),
        interfaces: vec![v1::AttachedInterface {
            name: "bond0".to_owned(),
            mtu_bytes: Some(9_000),
        }],
        mtu_bytes: Some(9_000),
        ports: vec![port("eno1", "sw-a"), port("eno2", "sw-b")],
        ..v1::Attachment::default()
    }
}

/// Builds a healthy answer with one network, and with the guest VLANs from 101 on.
fn healthy(nodes: usize, vlans: u32) -> v1::GetNetworkResponse {
    let attachments = Vec::from_iter((1..=nodes).map(attachment));
    let node = |it: &v1::Attachment| v1::NetworkNode {
        node: it.node.clone(),
        is_current: true,
        ..v1::NetworkNode::default()
    };
    let cell = |it: &v1::Attachment| v1::GuestVlanNode {
        node: it.node.clone(),
        state: State::Working.into(),
        guests: 1,
        ..v1::GuestVlanNode::default()
    };
    let vlan = |number: u32| v1::GuestVlan {
        bridge: "vmbr0".to_owned(),
        tag: Some(100 + number),
        cable_vlan: Some(100 + number),
        state: State::Working.into(),
        nodes: attachments.iter().map(cell).collect(),
    };
    v1::GetNetworkResponse {
        nodes: attachments.iter().map(node).collect(),
        guest_vlans: (1..=vlans).map(vlan).collect(),
        guest_vlans_omitted: 0,
        measured: Vec::new(),
        networks: vec![v1::Network {
            name: "storage nas".to_owned(),
            purposes: Vec::new(),
            state: State::Working.into(),
            attachments: attachments.clone(),
        }],
    }
}

/// Returns each row with `|` between its cells, `/` between their lines, and `*` after differences.
fn rows(table: &Table) -> Vec<String> {
    let line = |line: &Item| match line.differs {
        true => format!("{}*", line.text),
        false => line.text.clone(),
    };
    let row = |row: &Row| {
        assert_eq!(row.cells.len(), table.heads.len());
        let cells = row.cells.iter();
        let cells = cells.map(|cell| Vec::from_iter(cell.iter().map(line)).join("/"));
        Vec::from_iter(cells).join("|")
    };
    table.rows.iter().map(row).collect()
}

fn notes(table: &Table) -> Vec<&str> {
    table.notes.iter().map(|it| it.text.as_str()).collect()
}

#[test]
fn equal_nodes_share_a_row() {
    let response = healthy(8, 2);
    assert_eq!(
        rows(&networks(&response)[0]),
        ["pve-01..08|bond0|-|9000||eno1/eno2|10G/10G|sw-a Et1..8/sw-b Et1..8"]
    );
    let expected = Item::marked(
        "1 network working; 2 guest VLANs working",
        Some(Symbol::Good),
    );
    assert_eq!(summary(&response), expected);
}

#[test]
fn only_the_odd_values_are_marked() {
    let mut response = healthy(4, 0);
    let odd = &mut response.networks[0].attachments[3];
    odd.mtu_bytes = Some(1_500);
    odd.ports[1].speed_mbps = Some(2_500);
    assert_eq!(
        rows(&networks(&response)[0]),
        [
            "pve-01..03|bond0|-|9000||eno1/eno2|10G/10G|sw-a Et1..3/sw-b Et1..3",
            "pve-04|bond0|-|1500*||eno1/eno2|10G/2.5G*|sw-a Et4/sw-b Et4",
        ]
    );
}

#[test]
fn tie_marks_settings_but_not_names() {
    let mut response = healthy(2, 0);
    let other = &mut response.networks[0].attachments[1];
    other.mtu_bytes = Some(1_500);
    other.ports[0].name = "nic0".to_owned();
    assert_eq!(
        rows(&networks(&response)[0]),
        [
            "pve-01|bond0|-|9000*||eno1/eno2|10G/10G|sw-a Et1/sw-b Et1",
            "pve-02|bond0|-|1500*||nic0/eno2|10G/10G|sw-a Et2/sw-b Et2",
        ]
    );
}

#[test]
fn missing_port_is_marked() {
    let mut response = healthy(3, 0);
    response.networks[0].attachments[2].ports.pop();
    assert_eq!(
        rows(&networks(&response)[0])[1],
        "pve-03|bond0|-|9000||eno1/-*|10G/-*|sw-a Et3/-*"
    );
}

#[test]
fn dead_switch_is_one_row_and_one_note() {
    let mut response = healthy(8, 0);
    response.networks[0].set_state(State::Degraded);
    for it in &mut response.networks[0].attachments {
        it.set_state(State::Degraded);
        it.ports[1].set_state(State::Broken);
        it.ports[1].speed_mbps = None;
        it.problems.push("eno2 is down".to_owned());
    }
    let table = networks(&response).remove(0);
    assert_eq!(table.rows.len(), 1);
    assert!(!table.has_differences());
    assert_eq!(notes(&table), ["pve-01..08: eno2 is down"]);
}

#[test]
fn shared_fault_is_noted_once() {
    let mut response = healthy(2, 1);
    let problems = vec!["eno2 is down".to_owned()];
    response.networks[0].attachments[0]
        .problems
        .clone_from(&problems);
    response.guest_vlans[0].nodes[0]
        .problems
        .clone_from(&problems);
    response.networks.push(response.networks[0].clone());
    response.networks[1].attachments[1].problems = problems;

    let tables = networks(&response);
    assert_eq!(notes(&tables[0]), ["pve-01: eno2 is down"]);
    assert_eq!(notes(&tables[1]), ["pve-02: eno2 is down"]);
    assert_eq!(notes(&guest_vlans(&response).unwrap()), [""; 0]);
}

#[test]
fn assumed_vlans_are_named_but_no_bad_news() {
    let mut response = healthy(2, 3);
    for vlan in &mut response.guest_vlans[1..] {
        vlan.set_state(State::Assumed);
        vlan.nodes[0].set_state(State::Assumed);
        vlan.nodes[0].problems = vec!["no traffic was ever seen".to_owned()];
    }

    let words = "1 network working; 2 of 3 guest VLANs assumed, 1 working";
    assert_eq!(summary(&response), Item::marked(words, Some(Symbol::Good)));
    let grid = guest_vlans(&response).unwrap();
    assert_eq!(rows(&grid)[1], "vmbr0|102|2|assumed|working");
    assert_eq!(notes(&grid), ["pve-01: no traffic was ever seen"]);
}

#[test]
fn silent_node_is_no_good_news() {
    let mut response = healthy(3, 0);
    response.nodes[2].is_current = false;
    response.networks[0].attachments[2].set_state(State::Unspecified);
    assert_eq!(summary(&response).symbol, Some(Symbol::Unknown));
    assert!(rows(&networks(&response)[0])[1].starts_with("pve-03|unknown|"));
    let nothing = v1::GetNetworkResponse::default();
    assert_eq!(summary(&nothing).symbol, Some(Symbol::Unknown));
}

#[test]
fn large_grid_folds_around_the_missing_vlan() {
    let mut response = healthy(32, 21);
    let vlan = &mut response.guest_vlans[20];
    vlan.set_state(State::Broken);
    vlan.nodes[31].set_state(State::Broken);
    vlan.nodes[31].problems = vec!["bond0 does not carry VLAN 121".to_owned()];
    let grid = guest_vlans(&response).unwrap();
    assert_eq!(grid.heads[3..], ["pve-01..31", "pve-32"]);
    assert_eq!(
        rows(&grid),
        [
            "vmbr0|101..110/111..120|640|working|working",
            "vmbr0|121|32|working|broken"
        ]
    );
    assert_eq!(notes(&grid), ["pve-32: bond0 does not carry VLAN 121"]);
    assert_eq!(
        summary(&response).text,
        "1 of 21 guest VLANs broken; 1 network working"
    );
}

#[test]
fn path_leads_down_one_node_and_up_the_other() {
    let subject = |label: &str| v1::Subject {
        label: label.to_owned(),
        kind: None,
    };
    let tables = path_tables(&[v1::NetworkPath {
        state: State::Working.into(),
        source: Some(attachment(1)),
        via: vec![subject("switch sw-a")],
        destination: Some(attachment(2)),
        mtu_bytes: Some(9_000),
        narrowest: Some(subject("pve-01/bond0")),
        single_points: vec![subject("switch sw-a")],
        ..v1::NetworkPath::default()
    }]);
    let table = tables[0].clone();
    assert_eq!(
        rows(&table),
        [
            "pve-01|bond0|9000|10.40.0.1",
            "pve-01|eno1|9000|10G, to sw-a Et1",
            "pve-01|eno2|9000|10G, to sw-b Et1",
            "network|switch sw-a||",
            "pve-02|eno2|9000|10G, to sw-b Et2",
            "pve-02|eno1|9000|10G, to sw-a Et2",
            "pve-02|bond0|9000|10.40.0.2",
        ]
    );
    assert_eq!(
        notes(&table),
        [
            "smallest MTU: 9000 at pve-01/bond0",
            "not redundant: switch sw-a"
        ]
    );
}

#[test]
fn title_has_each_subnet() {
    let mut response = healthy(3, 0);
    assert_eq!(networks(&response)[0].title, "Storage nas");

    for (attachment, bits) in response.networks[0]
        .attachments
        .iter_mut()
        .zip([24, 24, 25])
    {
        attachment.subnet = Some(format!("10.40.0.0/{bits}"));
    }
    assert_eq!(
        networks(&response)[0].title,
        "Storage nas in 10.40.0.0/24, 10.40.0.0/25"
    );
}

#[test]
fn plain_card_is_its_own_interface() {
    let mut response = healthy(1, 0);
    let attachment = &mut response.networks[0].attachments[0];
    attachment.interfaces.clear();
    attachment.ports.pop();
    assert_eq!(networks(&response)[0].rows[0].cells[1][0].text, "eno1");
}

#[test]
fn only_ports_with_errors_are_listed_and_only_once() {
    let mut response = healthy(32, 0);
    assert_eq!(error_counters(&response), None);

    let counter = |name: &str, count| v1::ErrorCounter {
        name: name.to_owned(),
        count,
    };
    let attachments = &mut response.networks[0].attachments;
    attachments[0].ports[0].errors = vec![counter("tx_errors", 3)];
    attachments[1].ports[1].errors = vec![counter("rx_errors", 90)];
    response.networks.push(response.networks[0].clone());
    let table = error_counters(&response).unwrap();
    assert_eq!(table.heads, ["Port", "rx_errors", "tx_errors"]);
    assert_eq!(rows(&table), ["pve-02 eno2|90|", "pve-01 eno1||3"]);

    for attachment in &mut response.networks[1].attachments {
        attachment.ports[0].errors = vec![counter("tx_errors", 1)];
    }
    let table = error_counters(&response).unwrap();
    assert_eq!(rows(&table)[0], "pve-02 eno2|90|");
    assert!(notes(&table)[0].starts_with("25 more ports"));
}

#[test]
fn bridge_with_a_broken_vlan_is_not_working() {
    let mut response = healthy(3, 2);
    response.networks[0].purposes = vec![v1::Purpose {
        kind: Some(v1::purpose::Kind::Guests(v1::GuestNetwork {
            bridge: "vmbr0".to_owned(),
            vlan: None,
        })),
    }];
    response.guest_vlans[1].nodes[2].set_state(State::Broken);

    let table = networks(&response).remove(0);
    assert!(rows(&table)[1].starts_with("pve-03|VLAN 102 broken|"));
    assert_eq!(table.state.unwrap().text, "VLAN 102 broken on pve-03");

    response.guest_vlans[1].bridge = "vmbr1".to_owned();
    assert_eq!(networks(&response).remove(0).state.unwrap().text, "working");
}
