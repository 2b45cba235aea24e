//! The node table as map and simulator, on simulated sites.

use expect_test::expect;
use health::whatif::FailureSet;
use health::whatif::risks::{self, Depth};
use judge::forecast::Forecaster;
use judge::testing::ClusterFixture;
use views::convert::{IntoMessage as _, overview};
use views::html::failure;
use views::html::links::Links;
use views::layout::node_table::NodeTable;
use views::page::cluster::Mode;
use views::{Page as _, PageContext};

use crate::{checks, first_screen, sample};

const DEMO: &str = "extends = 'simulated/demo'\nnodes = 3";

/// Simulates failures on a site. Returns the items of each row that do not work, without details.
fn marks(site: &str, down: &[&str]) -> String {
    let fixture = ClusterFixture::of_site(site);
    let scene = fixture.scene();
    let nodes = Vec::from_iter(scene.nodes());

    let chosen = failure::from_words(down);
    let failures = chosen
        .iter()
        .map(|part| views::convert::parse_failure(part).unwrap())
        .collect();
    let outcome = scene.what_if().unwrap().simulate(&FailureSet { failures });
    let outcome = Forecaster::new(&scene, &nodes)
        .forecast(outcome.unwrap())
        .into_message();

    let mut sample = sample::healthy("simulated", &sample::numbered(3));
    sample.status.overview = Some(overview(&scene));
    let context = PageContext {
        links: &Links::default(),
        now: sample::now(),
        can_act: false,
    };
    let regions = first_screen(&sample, context, Mode::Simulating(&chosen, Ok(&outcome)))
        .content()
        .regions;

    let mut text = String::new();
    for row in regions[1].html.split("data-node=").skip(1) {
        let mut items = Vec::new();
        for item in row.split("<a class=\"item ").skip(1) {
            let (class, _) = item.split_once('"').unwrap();
            let (_, words) = item.split_once("</a>").unwrap().0.rsplit_once('>').unwrap();
            if items.is_empty() || !["", "good", "assumed"].contains(&class) {
                items.push(format!("{words} {class}"));
            }
        }
        text += &(items.join(", ") + "\n");
    }
    text
}

#[test]
fn one_switch_costs_redundancy() {
    expect![[r#"
        pve-01 warn, eno1 off, eno3 off, L0 bad, degraded warn
        pve-02 warn, eno1 off, eno3 off, L0 bad, degraded warn
        pve-03 warn, eno1 off, eno3 off, L0 bad, degraded warn
    "#]]
    .assert_eq(&marks(DEMO, &["switch:sw-a"]));
}

#[test]
fn second_cable_of_a_bond_cuts_off_guests() {
    expect![[r#"
        pve-01 good
        pve-02 bad, eno1 off, eno2 off, nas lost bad, shop bad, shop-db bad, vpn bad, staging bad
        pve-03 good
    "#]]
    .assert_eq(&marks(DEMO, &["port:pve-02/eno1", "port:pve-02/eno2"]));
}

#[test]
fn dead_node_shows_the_fate_of_each_guest() {
    expect![[r#"
        pve-01 good
        pve-02 good
        pve-03 off, eno1 off, eno3 off, eno2 off, eno4 off, L0 off, L1 off, nas off, ci-runner bad, wiki warn, redis warn, mail warn
    "#]].assert_eq(&marks(DEMO, &["pve-03"]));
}

#[test]
fn lost_storage_hits_all_its_guests() {
    expect![[r#"
        pve-01 bad, nas off, proxy bad, ldap bad, dns bad, jumphost bad
        pve-02 bad, nas off, shop bad, shop-db bad, vpn bad, staging bad
        pve-03 bad, nas off, wiki bad, redis bad, mail bad, ci-runner bad
    "#]]
    .assert_eq(&marks(DEMO, &["storage:nas"]));
}

#[test]
fn mesh_shows_its_peers() {
    expect![[r#"
        pve-01 warn, pve-02 off, L0 warn
        pve-02 off, nic0 off, pve-03 off, pve-01 off, L0 off, local-lvm off, web-2 bad
        pve-03 warn, pve-02 off, L0 warn
    "#]]
    .assert_eq(&marks("extends = 'mesh-routed'", &["pve-02"]));
}

#[test]
fn many_switches_share_one_column() {
    let mut overview = sample::healthy("racks", &sample::numbered(8))
        .status
        .overview
        .unwrap();
    for node in &mut overview.nodes {
        let mut switch = overview.switches[0].clone();
        switch.id = format!("above-{}", node.name);
        node.ports[0].switch_id = Some(switch.id.clone());
        node.ports[0].port.as_mut().unwrap().switch = Some(switch.id.clone());
        overview.switches.push(switch);
    }

    let table = NodeTable::new(&overview);
    let ports = table.rows[2].cells[0].parts.iter();
    assert_eq!(table.columns[0].head.text, "Ports");
    assert_eq!(
        Vec::from_iter(ports.map(|port| &port.text)),
        ["above-pve-03", "sw-b"]
    );
}

/// Returns the worst single failures of a site, as the first screen lists them.
fn ranking(site: &str) -> String {
    let fixture = ClusterFixture::of_site(site);
    let scene = fixture.scene();
    let nodes = Vec::from_iter(scene.nodes());
    let outcomes = risks::risks(&mut scene.what_if().unwrap(), Depth::Singles).risks;

    let mut sample = sample::healthy("simulated", &sample::numbered(nodes.len()));
    sample.status.overview = Some(overview(&scene));
    sample.risks.risks = views::convert::risks(&Forecaster::new(&scene, &nodes).ranked(outcomes));
    let context = PageContext {
        links: &Links::default(),
        now: sample::now(),
        can_act: false,
    };
    let regions = first_screen(&sample, context, Mode::Live).content().regions;
    checks::words(&format!("<main>{}", regions[4].html))
}

#[test]
fn ranking_counts_guests_and_explains_fencing() {
    expect![[r#"

        Worst single failures
        If storage nas fails hurts 12 guests all three nodes lose storage nas (affects VM 101 &quot;proxy&quot;, VM 102 &quot;ldap&quot;, VM 103 &quot;dns&quot; and 9 more)
        If pve-01 fails guests stay down VM 104 &quot;jumphost&quot; stays down (not managed by HA)
        If switch sw-a fails quorum holds, less redundancy all three nodes lose corosync link 0
        If eno1 or eno2 of any node fails quorum holds, less redundancy quorum is kept: 3 of 3 votes, 2 needed
    "#]].assert_eq(&ranking(DEMO));
    expect![[r#"

        Worst single failures
        If pve-01 fails all nodes lose quorum HA fences pve-02: no quorum (1 of 2 votes, 2 needed)
        VM 101 &quot;proxy&quot;, VM 102 &quot;ldap&quot;, VM 103 &quot;dns&quot; and 3 more stay down (HA needs quorum)
        If storage nas fails hurts 8 guests pve-01 and pve-02 lose storage nas (affects VM 101 &quot;proxy&quot;, VM 102 &quot;ldap&quot;, VM 103 &quot;dns&quot; and 5 more)
        If switch sw-a hangs might hurt 8 guests pve-01 and pve-02 might lose storage backup, storage nas, guest VLANs 101..103 on vmbr0 and 3 more (affects VM 101 &quot;proxy&quot;, VM 102 &quot;ldap&quot;, VM 103 &quot;dns&quot; and 5 more)
        If eno1 or eno2 of pve-01 hangs might hurt 4 guests pve-01 might lose storage backup, storage nas, guest VLANs 101..103 on vmbr0 and 3 more (affects VM 101 &quot;proxy&quot;, VM 102 &quot;ldap&quot;, VM 103 &quot;dns&quot; and 1 more)
    "#]].assert_eq(&ranking("extends = 'simulated/demo'\nnodes = 2"));
}
