//! Tests of failure simulations, on ordinary and unusual clusters.

use expect_test::expect;

use super::*;
use crate::cluster::ConnectionState;
use crate::cluster::testing::{
    ClusterFixture, declared, iface, known, name, node_name, token, value, with_qdevice,
};
use crate::topology::{Dependency, Site};
use facts::network::bond::{BondMode, LacpRate};
use facts::proxmox::ha::{Armed, Ha, LrmMode, LrmState, LrmStatus};
use facts::report::reading::Reading;

mod properties;

pub(crate) fn what_if(fixture: &ClusterFixture, site: &Site) -> WhatIf {
    let health = Health::of(&fixture.cluster, fixture.now, &fixture.thresholds, site);
    WhatIf::of(&health).unwrap()
}

fn simulate(fixture: &ClusterFixture, failures: impl IntoIterator<Item = Failure>) -> Outcome {
    simulate_at(fixture, &Site::default(), failures)
}

fn simulate_at(
    fixture: &ClusterFixture,
    site: &Site,
    failures: impl IntoIterator<Item = Failure>,
) -> Outcome {
    let failures = failures.into_iter().collect();
    what_if(fixture, site)
        .simulate(&FailureSet { failures })
        .unwrap()
}

pub(crate) fn node(name: &str) -> Element {
    Element::Node(crate::cluster::testing::name(name))
}

pub(crate) fn switch(name: &str) -> Element {
    Element::Switch(name.to_owned())
}

fn port(node: &str, port: &str) -> Element {
    Element::Iface(name(node), iface(port))
}

fn qdevice_on(place: ServicePlace) -> Site {
    Site {
        dependencies: vec![Dependency {
            service: SharedService::Qdevice,
            on: place,
        }],
        ..Site::default()
    }
}

/// Removes the HA manager from all nodes.
pub(crate) fn without_ha(fixture: &mut ClusterFixture) {
    fixture.edit_all(|_, report| report.ha = Reading::Absent);
}

fn armed(fixture: &mut ClusterFixture, nodes: u32) {
    let lrm = |id: u32| {
        let status = LrmStatus {
            mode: Some(LrmMode::Active),
            state: Some(if id <= nodes {
                LrmState::Active
            } else {
                LrmState::WaitForAgentLock
            }),
            timestamp: Some(jiff::Timestamp::UNIX_EPOCH),
            ..LrmStatus::default()
        };
        (node_name(id), status)
    };
    let ha = Ha {
        lrm: (1..=8).map(lrm).collect(),
        ..Ha::default()
    };
    fixture.edit_all(|_, report| report.ha = known(ha.clone()));
}

pub(crate) fn corosync_only_over_link_0(fixture: &mut ClusterFixture) {
    fixture.edit_all(|_, report| {
        let links = &mut value(&mut report.corosync).links;
        links.as_mut().unwrap().truncate(1);
        let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
        for node in &mut conf.nodes {
            node.addresses.remove(&1);
        }
    });
}

/// Disconnects two nodes from each other on one link.
fn cut(fixture: &mut ClusterFixture, one: u32, other: u32, link: usize) {
    for (from, to) in [(one, other), (other, one)] {
        fixture.edit(&format!("pve-{from:02}"), |report| {
            let Reading::Known { value, .. } = &mut report.corosync else {
                return;
            };
            let link = value.links.as_mut().and_then(|links| links.get_mut(link));
            let peers = link
                .and_then(|link| link.peers.as_mut())
                .into_iter()
                .flatten();
            for peer in peers.filter(|peer| peer.node_id == to) {
                peer.connected = Some(false);
            }
        });
    }
}

#[test]
fn simulating_no_failure_gives_the_current_state() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let outcome = simulate(&fixture, []);
    expect!["Now quorum is OK: 8 of 8 votes, 5 needed."].assert_eq(&outcome.sentence());
    assert_eq!(
        (outcome.rank, outcome.worst),
        (Rank::Nothing, Rank::Nothing)
    );
    assert_eq!(outcome.partitions.len(), 1);
}

#[test]
fn losing_one_mlag_switch_cuts_only_unbonded_links() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let outcome = simulate(&fixture, [Failure::down(switch("sw-a"))]);
    expect!["If switch sw-a dies, quorum is kept: 8 of 8 votes, 5 needed."]
        .assert_eq(&outcome.sentence());
    assert_eq!(outcome.rank, Rank::RedundancyLost);
    let outcome = simulate(&fixture, [Failure::down(switch("sw-b"))]);
    expect!["If switch sw-b dies, all eight nodes lose corosync link 1; quorum is kept: 8 of 8 votes, 5 needed."].assert_eq(&outcome.sentence());
    expect!["Switch sw-b carries pve-01/eno2 and 15 ports more."].assert_eq(&outcome.trace[0]);
}

#[test]
fn losing_both_switches_fences_nodes_with_an_active_watchdog() {
    let mut fixture = ClusterFixture::healthy();
    armed(&mut fixture, 6);
    let both = [Failure::down(switch("sw-a")), Failure::down(switch("sw-b"))];
    let outcome = simulate(&fixture, both);
    expect!["If switch sw-a dies and switch sw-b dies, all eight nodes lose corosync links 0 and 1, the management network and the collector; quorum is lost everywhere: every node is isolated; pve-01..06 reset themselves (HA fencing) 44 s or more after corosync reports the loss; pve-07 and pve-08 will keep running with a read-only /etc/pve (only nodes with active HA are fenced)."].assert_eq(&outcome.sentence());
    assert_eq!(outcome.rank, Rank::QuorumLostEverywhere);
    assert_eq!(outcome.fencing.len(), 6);
    assert!(
        outcome
            .fencing
            .iter()
            .all(|it| it.is_certain && it.after_s == 44)
    );
}

#[test]
fn node_failures_reduce_votes_until_quorum_is_lost() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let of = |many: u32| (1..=many).map(|id| Failure::down(Element::Node(node_name(id))));
    expect!["If node pve-01 fails, quorum is kept: 7 of 8 votes, 5 needed."]
        .assert_eq(&simulate(&fixture, of(1)).sentence());
    assert_eq!(simulate(&fixture, of(2)).rank, Rank::RedundancyLost);
    assert_eq!(simulate(&fixture, of(3)).rank, Rank::NoMargin);
    assert_eq!(simulate(&fixture, of(4)).rank, Rank::QuorumLostEverywhere);
    assert_eq!(simulate(&fixture, of(8)).is_quorum_kept(), Certainty::No);
}

#[test]
fn losing_half_the_nodes_to_a_switch_costs_quorum() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    corosync_only_over_link_0(&mut fixture);
    let site = declared(&[
        ("left", &["pve-0[1-4]/eno[12]"]),
        ("right", &["pve-0[5-8]/eno[12]"]),
    ]);
    let outcome = simulate_at(&fixture, &site, [Failure::down(switch("left"))]);
    expect!["If switch left dies, pve-01..04 lose corosync link 0, the management network and the collector; quorum is lost everywhere: the largest of 5 parts has 4 of 8 votes, 5 needed; all eight nodes will keep running with a read-only /etc/pve."].assert_eq(&outcome.sentence());
    assert_eq!(outcome.rank, Rank::QuorumLostEverywhere);
}

#[test]
fn losing_a_switch_that_carries_both_links_costs_quorum() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let site = declared(&[("core", &["*/*"])]);
    let outcome = simulate_at(&fixture, &site, [Failure::down(switch("core"))]);
    assert_eq!(outcome.rank, Rank::QuorumLostEverywhere);
    assert_eq!(outcome.networks.len(), 2);
}

#[test]
fn partial_connectivity_is_unknown_unless_votes_are_too_few() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    cut(&mut fixture, 1, 3, 0);
    let outcome = simulate(&fixture, [Failure::down(Element::Network(1))]);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Unknown);
    expect!["If corosync network 1 is gone, all eight nodes lose corosync link 1; quorum is uncertain: some connections between all eight nodes are missing, so it is unknown which of them stay together."].assert_eq(&outcome.sentence());
    let few = (5..=8).map(|id| Failure::down(Element::Node(node_name(id))));
    let outcome = simulate(&fixture, few.chain([Failure::down(Element::Network(1))]));
    assert_eq!(outcome.is_quorum_kept(), Certainty::No);
    let outcome = simulate(&fixture, [Failure::down(Element::Network(0))]);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
}

#[test]
fn two_node_option_keeps_quorum_with_one_node() {
    let mut fixture = ClusterFixture::with_nodes(2);
    without_ha(&mut fixture);
    fixture.edit_all(|_, report| {
        value(&mut report.corosync).quorum = Some(1);
        let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
        conf.quorum.two_node = Some(true);
    });
    let outcome = simulate(&fixture, [Failure::down(node("pve-01"))]);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
    expect!["If node pve-01 fails, quorum is kept: 1 of 2 votes, two_node lets one be enough while at most two are there."].assert_eq(&outcome.sentence());
    let both = [Element::Network(0), Element::Network(1)].map(Failure::down);
    let outcome = simulate(&fixture, both);
    assert_eq!(outcome.partitions.len(), 2);
    assert!(
        outcome
            .partitions
            .iter()
            .all(|partition| partition.quorate == Certainty::Yes)
    );
}

#[test]
fn qdevice_fails_with_its_host() {
    let mut fixture = ClusterFixture::with_nodes(4);
    without_ha(&mut fixture);
    with_qdevice(&mut fixture);
    let two = |one: &str, other: &str| [one, other].map(|name| Failure::down(node(name)));
    let inside = qdevice_on(ServicePlace::Node(name("pve-01")));
    let outcome = simulate_at(&fixture, &inside, two("pve-01", "pve-02"));
    assert_eq!(outcome.is_quorum_kept(), Certainty::No);
    expect!["The qdevice runs on pve-01: its votes are lost too."]
        .assert_eq(outcome.trace.last().unwrap());
    let outcome = simulate_at(&fixture, &inside, two("pve-03", "pve-04"));
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
    let external = qdevice_on(ServicePlace::External);
    let outcome = simulate_at(&fixture, &external, two("pve-01", "pve-02"));
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
}

#[test]
fn unlocated_qdevice_is_not_relied_on() {
    let mut fixture = ClusterFixture::with_nodes(4);
    without_ha(&mut fixture);
    with_qdevice(&mut fixture);
    assert_eq!(simulate(&fixture, []).is_quorum_kept(), Certainty::Yes);
    let outcome = simulate(&fixture, [Failure::down(node("pve-01"))]);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
    let two = ["pve-01", "pve-02"].map(|name| Failure::down(node(name)));
    let outcome = simulate(&fixture, two);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Unknown);
    expect![[r#"The qdevice runs at an unknown place, so its votes do not count: declare it as [[dependency]] in collector.toml, with the node or the guest that it runs on, or "external"."#]].assert_eq(&outcome.unknown[0]);
}

#[test]
fn outcome_is_unknown_for_a_switch_known_only_by_lacp() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    corosync_only_over_link_0(&mut fixture);
    fixture.edit_all(|_, report| value(&mut report.lldp).clear());
    let system = site::MLAG_SYSTEM;
    let outcome = simulate(&fixture, [Failure::down(switch(system))]);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Unknown);
    expect!["The switch of 16 ports (pve-01/eno1, …) is unknown. LACP alone does not tell the two switches of a pair apart. Install lldpd on the nodes, or declare the ports as [[switch]] in collector.toml."].assert_eq(&outcome.unknown[0]);
    let outcome = simulate(
        &fixture,
        [Failure::down(Element::LacpSystem(system.to_owned()))],
    );
    assert_eq!(outcome.is_quorum_kept(), Certainty::No);
}

#[test]
fn only_the_node_without_lldp_is_uncertain() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    fixture.edit("pve-08", |report| value(&mut report.lldp).clear());
    let both = || {
        [
            Failure::down(port("pve-01", "eno1")),
            Failure::down(switch("sw-b")),
        ]
    };
    let outcome = simulate(&fixture, both());
    let mut partitions = outcome.partitions.iter();
    assert!(
        partitions
            .any(|partition| partition.nodes == [name("pve-01")]
                && partition.quorate == Certainty::No)
    );
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
    let doubtful = outcome
        .partitions
        .iter()
        .find(|partition| partition.quorate == Certainty::Unknown);
    assert_eq!(doubtful.unwrap().nodes, [name("pve-08")]);
    corosync_only_over_link_0(&mut fixture);
    let outcome = simulate(&fixture, both());
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
}

#[test]
fn only_lacp_detects_a_port_with_carrier_but_no_traffic() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    corosync_only_over_link_0(&mut fixture);
    token(&mut fixture, 7_000, 8_400);
    let mute = || [Failure::mute(port("pve-01", "eno1"))];
    let partitions = |fixture: &ClusterFixture| simulate(fixture, mute()).partitions.len();
    assert_eq!(partitions(&fixture), 1);
    fixture.edit_all(|_, report| {
        value(&mut report.bonds)[0].lacp.as_mut().unwrap().rate = Some(LacpRate::Slow);
    });
    let outcome = simulate(&fixture, mute());
    assert_eq!(outcome.partitions[1].nodes, [name("pve-01")]);
    assert_eq!(outcome.partitions[1].quorate, Certainty::Unknown);
    fixture.edit_all(|_, report| {
        let bond = &mut value(&mut report.bonds)[0];
        bond.mode = Some(BondMode::ActiveBackup);
        bond.active_slave = Some(iface("eno1"));
    });
    let outcome = simulate(&fixture, mute());
    assert_eq!(outcome.partitions[0].nodes, [name("pve-01")]);
    assert_eq!(outcome.partitions[0].quorate, Certainty::No);
    let other = simulate(&fixture, [Failure::mute(port("pve-01", "eno2"))]);
    assert_eq!(other.partitions.len(), 1);
}

/// Corosync reports a lost link seconds after the kernel does.
#[test]
fn link_without_carrier_is_not_relied_on() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let other_network = || [Failure::down(Element::Network(0))];
    assert_eq!(
        simulate(&fixture, other_network()).is_quorum_kept(),
        Certainty::Yes
    );
    fixture.edit_all(|_, report| value(&mut report.links)[2].carrier = Some(false));
    assert_eq!(
        simulate(&fixture, other_network()).is_quorum_kept(),
        Certainty::Unknown
    );
    assert_eq!(
        simulate(&fixture, [Failure::down(node("pve-03"))]).is_quorum_kept(),
        Certainty::Yes
    );
    for (one, other) in (1..=8).flat_map(|one| (1..=8).map(move |other| (one, other))) {
        if one != other {
            cut(&mut fixture, one, other, 1);
        }
    }
    assert_eq!(
        simulate(&fixture, other_network()).is_quorum_kept(),
        Certainty::No
    );
}

#[test]
fn slow_regrouping_may_fence_despite_quorum() {
    let mut fixture = ClusterFixture::healthy();
    armed(&mut fixture, 8);
    token(&mut fixture, 22_500, 27_000);
    let outcome = simulate(&fixture, [Failure::down(node("pve-01"))]);
    expect!["If node pve-01 fails, quorum is kept: 7 of 8 votes, 5 needed; regrouping takes 49.5 s, so HA might reset pve-02..08 although quorum is kept."].assert_eq(&outcome.sentence());
    assert_eq!(
        (outcome.rank, outcome.worst),
        (Rank::RedundancyLost, Rank::Fencing)
    );
    assert!(outcome.regrouping.unwrap().twice_outlasts_the_watchdog);
}

#[test]
fn silent_node_is_not_fenced_in_a_cluster_without_ha() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    fixture.connection("pve-03", ConnectionState::Silent);
    let both = [0, 1].map(|link| Failure::down(Element::Network(link)));
    assert_eq!(simulate(&fixture, both.clone()).fencing, []);

    fixture.edit("pve-01", |report| report.ha = Reading::NeverHeard);
    let fencing = simulate(&fixture, both).fencing;
    assert!(fencing.iter().any(|it| it.node == name("pve-03")));
}

#[test]
fn node_that_is_down_is_not_ranked() {
    let mut fixture = ClusterFixture::healthy();
    fixture
        .leave(5)
        .connection("pve-05", ConnectionState::Silent);
    let parts = Vec::from_iter(what_if(&fixture, &Site::default()).parts().cloned());
    assert!(parts.contains(&node("pve-04")) && !parts.contains(&node("pve-05")));
    assert_eq!(simulate(&fixture, [Failure::down(node("pve-05"))]).gone, []);
}

#[test]
fn watchdog_in_unknown_state_counts_as_active() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit_all(|_, report| report.ha = Reading::NeverHeard);
    corosync_only_over_link_0(&mut fixture);
    let outcome = simulate(&fixture, [Failure::down(port("pve-01", "bond0"))]);
    let fencing = &outcome.fencing[0];
    assert_eq!((fencing.armed, fencing.is_certain), (Armed::Unknown, false));
    expect!["If bond0 of pve-01 fails, pve-01 loses corosync link 0, the management network and the collector; quorum is kept: 7 of 8 votes, 5 needed; pve-01 is cut off without quorum: 1 of 8 votes, 5 needed; pve-01 might reset itself (HA fencing) 44 s or more after corosync reports the loss."].assert_eq(&outcome.sentence());
}

#[test]
fn silent_member_keeps_its_vote() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    fixture.connection("pve-08", ConnectionState::Silent);
    let outcome = simulate(&fixture, [Failure::down(node("pve-01"))]);
    expect!["If node pve-01 fails, quorum is kept: 7 of 8 votes, 5 needed."]
        .assert_eq(&outcome.sentence());
    let outcome = simulate(&fixture, [Failure::down(switch("sw-b"))]);
    assert_eq!(outcome.is_quorum_kept(), Certainty::Yes);
    assert!(outcome.unknown.iter().any(|it| it.starts_with("pve-08 ")));
}

#[test]
fn failing_a_node_that_is_already_down_changes_nothing() {
    let mut fixture = ClusterFixture::with_nodes(4);
    without_ha(&mut fixture);
    fixture.connection("pve-04", ConnectionState::Silent);
    fixture.edit_all(|_, report| {
        let corosync = value(&mut report.corosync);
        corosync.members.as_mut().unwrap().truncate(3);
        corosync.total_votes = Some(3);
    });
    let now = simulate(&fixture, []);
    expect!["Now quorum is OK: 3 of 4 votes, 3 needed."].assert_eq(&now.sentence());
    let again = simulate(&fixture, [Failure::down(node("pve-04"))]);
    assert_eq!(
        (&again.partitions, again.rank),
        (&now.partitions, Rank::Nothing)
    );
    let next = simulate(
        &fixture,
        [Failure::down(node("pve-03")), Failure::down(node("pve-03"))],
    );
    expect!["If node pve-03 fails, quorum is lost everywhere: 2 of 4 votes, 3 needed; pve-01 and pve-02 will keep running with a read-only /etc/pve."]
        .assert_eq(&next.sentence());
}

#[test]
fn unknown_part_is_rejected_with_suggestions() {
    let fixture = ClusterFixture::healthy();
    let mut what_if = what_if(&fixture, &Site::default());
    let mut refused = |part: Element| {
        what_if
            .simulate(&FailureSet::down([part]))
            .unwrap_err()
            .to_string()
    };
    expect!["cannot find switch sw-c; did you mean sw-a or sw-b?"]
        .assert_eq(&refused(switch("sw-c")));
    expect![[
        "cannot find interface pve-03/eno9; did you mean pve-03/eno1, pve-03/eno2 or pve-03/eno3?"
    ]]
    .assert_eq(&refused(port("pve-03", "eno9")));
    expect!["cannot find qdevice"].assert_eq(&refused(Element::Qdevice));
}
