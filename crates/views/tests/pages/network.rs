//! The network page for a captured cluster, repeated to 2, 8 and 32 nodes. The pages are written
//! next to those of the sample `healthy`, whose styles they use.

use std::fs;
use std::path::Path;

use judge::scene::Scene;
use proto::v1::{self, State};
use views::html::frame::Frame;
use views::html::links::Links;
use views::page::network::NetworkPage;
use views::{Page as _, PageContext};

use crate::{checks, sample};

const BASE: &str = "/healthy";

fn captured() -> v1::GetNetworkResponse {
    let file = "../judge/testdata/verdicts/healthy-without-boot-facts.jsonl";
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
    let basis = judge::testing::recorded::basis(&text).unwrap();
    let scene = Scene::new(&basis.cluster, basis.now, &basis.thresholds, &basis.site);
    views::convert::networks(&scene)
}

/// Returns the captured networks with this many copies of the first node, and three guest VLANs.
fn with_nodes(count: usize) -> v1::GetNetworkResponse {
    let (mut response, names) = (captured(), sample::numbered(count));
    let node = |name: &String| v1::NetworkNode {
        node: name.clone(),
        is_current: true,
        ..v1::NetworkNode::default()
    };
    response.nodes = names.iter().map(node).collect();
    for network in &mut response.networks {
        let first = network.attachments[0].clone();
        let copy = |name: &String| v1::Attachment {
            node: name.clone(),
            ..first.clone()
        };
        network.attachments = names.iter().map(copy).collect();
    }
    let cell = |name: &String| v1::GuestVlanNode {
        node: name.clone(),
        state: State::Working.into(),
        guests: 2,
        ..v1::GuestVlanNode::default()
    };
    let vlan = |tag: u32| v1::GuestVlan {
        bridge: "vmbr0".to_owned(),
        tag: Some(tag),
        cable_vlan: Some(tag),
        state: State::Working.into(),
        nodes: names.iter().map(cell).collect(),
    };
    response.guest_vlans = [20, 30, 40].map(vlan).into();
    response
}

/// Gives the first node another MTU and takes a VLAN from it. The second node stops reporting.
fn break_nodes(response: &mut v1::GetNetworkResponse) {
    response.networks[0].attachments[0].mtu_bytes = Some(1_280);
    let vlan = &mut response.guest_vlans[1];
    vlan.set_state(State::Broken);
    vlan.nodes[0].set_state(State::Broken);
    vlan.nodes[0].problems = vec!["bond0 does not carry VLAN 30".to_owned()];
    response.nodes[1].is_current = false;
    response.nodes[1].last_read_unix_ms = Some(sample::ago(300));
    for network in &mut response.networks {
        network.attachments[1].set_state(State::Unspecified);
    }
    for vlan in &mut response.guest_vlans {
        vlan.nodes[1].set_state(State::Unspecified);
    }
}

fn render(name: &str, network: &v1::GetNetworkResponse) -> String {
    let links = Links {
        base: BASE.to_owned(),
        cluster: String::new(),
    };
    let context = PageContext {
        links: &links,
        now: sample::now(),
        can_act: false,
    };
    let frame = Frame {
        context,
        clusters: &[],
        cluster: None,
        operator: Some("anna"),
        token: "0123",
        live: "",
    };
    let html = frame.render(&NetworkPage { context, network }.content());
    checks::check(name, &html, BASE);
    let folder = format!("{}/pages{BASE}/network-{name}", env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(&folder).unwrap();
    fs::write(format!("{folder}/index.html"), &html).unwrap();
    html
}

#[test]
fn equal_nodes_take_the_same_room_at_any_size() {
    let rows = [2, 8, 32].map(|count| {
        let html = render(&format!("healthy-{count}"), &with_nodes(count));
        assert!(!html.contains("<mark>"), "{html}");
        html.matches("<tr>").count()
    });
    assert!(rows[0] > 0 && rows == [rows[0]; 3], "{rows:?}");
}

#[test]
fn differences_and_faults_stand_out() {
    for count in [2, 8, 32] {
        let mut response = with_nodes(count);
        break_nodes(&mut response);
        let html = render(&format!("broken-{count}"), &response);
        for part in [
            "headline bad",
            "<mark>1280<",
            "pve-01: bond0 does not carry VLAN 30",
            "does not report its network; its rows are from <time",
            "href=\"/healthy/node/pve-01\"",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }
}

#[test]
fn text_from_a_switch_is_escaped() {
    let mut response = with_nodes(3);
    let it = &mut response.networks[0].attachments[0];
    it.ports[0].switch = Some("<script>\u{202e}".to_owned());
    it.problems.push("<b>".to_owned());
    assert!(render("foreign", &response).contains("&lt;script&gt;"));
}

#[test]
fn page_without_reports_claims_nothing() {
    let html = render("empty", &v1::GetNetworkResponse::default());
    assert!(html.contains("headline unknown"), "{html}");
}

#[test]
fn loss_opens_the_matrix() {
    let mut response = with_nodes(3);
    response.measured = vec![v1::MeasuredNetwork {
        name: "storage nas".to_owned(),
        paths: vec![v1::EchoPath {
            node: "pve-01".to_owned(),
            destination: "10.40.0.200".to_owned(),
            result: v1::EchoResult::Passed.into(),
            loss_permille: Some(0),
            latency_us: Some(120),
            largest_bytes: Some(9_000),
            ..v1::EchoPath::default()
        }],
        ..v1::MeasuredNetwork::default()
    }];
    let html = render("measured", &response);
    assert!(html.contains("0.12 ms") && !html.contains("10.40.0.200"));

    let path = &mut response.measured[0].paths[0];
    path.set_result(v1::EchoResult::Lossy);
    path.loss_permille = Some(320);
    assert!(render("lossy", &response).contains("32% lost"));
}
