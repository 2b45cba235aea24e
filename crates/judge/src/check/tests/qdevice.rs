//! Verdicts that depend on where qnetd runs, and on who gets its vote.

use super::*;
use crate::testing::network::*;
use facts::corosync::Qdevice;

const GUEST: &str = "bc:24:11:00:00:01";
const FAR: &str = "192.0.2.7";

/// Adds a qnetd at `host`. The nodes know the hardware address of `next_hop`.
pub(super) fn with_qnetd(
    mut fixture: ClusterFixture,
    host: &str,
    next_hop: &str,
) -> ClusterFixture {
    crate::testing::with_qdevice(&mut fixture);
    fixture.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        let conf = files.local.as_mut().unwrap();
        conf.quorum.device.as_mut().unwrap().host = Some(host.to_owned());
        files.cluster = Some(conf.clone());
        value(&mut report.routes).neighbours = vec![neighbour(next_hop, "vmbr0", OUTSIDE)];
    });
    fixture
}

/// Takes the qdevice's vote from the nodes with these ids, as corosync reports it.
pub(super) fn no_vote_for(fixture: &mut ClusterFixture, ids: &[u32]) {
    let flags = |id| {
        Some(
            if ids.contains(&id) {
                "A,NV,NMW"
            } else {
                "A,V,NMW"
            }
            .to_owned(),
        )
    };
    fixture.edit_all(|node, report| {
        let (id, corosync) = (number_of(node), value(&mut report.corosync));
        let votes = u32::from(!ids.contains(&id));
        let members = corosync.members.as_mut().unwrap();
        members
            .iter_mut()
            .for_each(|it| it.qdevice_flags = flags(it.node_id));
        corosync.total_votes = Some(u32::try_from(members.len()).unwrap() + votes);
        corosync.qdevice = Some(Qdevice {
            votes: Some(votes),
            votes_if_cast: (votes == 0).then_some(1),
            flags: flags(id),
        });
    });
}

pub(super) fn on_link(nodes: u32) -> ClusterFixture {
    with_qnetd(stock(nodes), "10.10.0.250", "10.10.0.250")
}

fn answers(fixture: &ClusterFixture) -> [Answer; 2] {
    ["pve-01", "pve-02"].map(|node| reboot(fixture, node).answer)
}

#[test]
fn qnetd_behind_an_outside_router_needs_no_declaration() {
    assert_eq!(
        answers(&with_qnetd(stock(2), FAR, GATEWAY)),
        [Answer::Go; 2]
    );
}

#[test]
fn ipv6_qnetd_is_located_on_link_and_behind_a_link_local_router() {
    let text =
        format!("{STOCK}iface vmbr0 inet6 static\n address fd00::{{n}}/64\n gateway fe80::1\n");
    for (host, next_hop) in [("fd00::250", "fd00::250"), ("2001:db8::7", "fe80::1")] {
        let mut fixture = with_qnetd(layout(2, &text, &["10.10.0"], &[]), host, next_hop);
        assert_eq!(answers(&fixture), [Answer::Go; 2], "{host}");
        fixture.edit("pve-01", |report| {
            card(report).hardware_address = Some(mac(OUTSIDE))
        });
        expect(
            &reboot(&fixture, "pve-01"),
            Answer::NoGo,
            ReasonKind::VotesShort,
        );
    }
}

#[test]
fn routed_qnetd_can_be_a_guest_in_another_vlan() {
    let mut fixture = with_qnetd(stock(2), FAR, GATEWAY);
    fixture.edit("pve-01", |report| card(report).vlan = Some(vlan(30)));
    let verdict = reboot(&fixture, "pve-01");
    expect(&verdict, Answer::Warn, ReasonKind::QdevicePlaceUnknown);
    expect!["WARN - risky to reboot pve-01: the cluster could lose quorum: the qdevice might go down with pve-01"].assert_eq(&verdict.sentence());

    let mut declared = fixture.clone();
    declared.site.dependencies = vec![Dependency {
        service: SharedService::Qdevice,
        on: ServicePlace::External,
    }];
    assert_eq!(answers(&declared), [Answer::Go; 2]);

    fixture.edit("pve-01", |report| card(report).addresses = vec![ip(FAR)]);
    assert_eq!(answers(&fixture), [Answer::NoGo, Answer::Go]);
}

#[test]
fn routed_qnetd_can_be_a_guest_on_the_nodes_own_bridge() {
    let mut fixture = with_qnetd(stock(2), FAR, GATEWAY);
    assert!(super::usual_gaps(&reboot(&fixture, "pve-01")).contains("router to qnetd"));

    let mut named = fixture.clone();
    named.edit("pve-01", |report| {
        let guest = &mut value(&mut report.guests).here[0];
        guest.config.as_mut().unwrap().name = Some("QDevice-1".to_owned());
    });
    assert_eq!(answers(&named), [Answer::Warn; 2]);

    for (address, answer) in [("10.10.0.77", Answer::Go), ("192.0.2.8", Answer::Warn)] {
        fixture.edit("pve-01", |report| {
            card(report).addresses = vec![ip(address)]
        });
        assert_eq!(answers(&fixture), [answer; 2], "{address}");
    }
}

#[test]
fn router_that_is_a_guest_or_a_node_proves_nothing() {
    let mut fixture = with_qnetd(stock(2), FAR, GATEWAY);
    let entry = neighbour(GATEWAY, "vmbr0", GUEST);
    fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
    let mut of_node = fixture.clone();
    of_node.edit("pve-01", |report| {
        link(report, "vmbr0").mac = Some(mac(GUEST))
    });
    assert_eq!(answers(&of_node), [Answer::Warn; 2]);
    fixture.edit("pve-01", |report| {
        card(report).hardware_address = Some(mac(GUEST))
    });
    assert_eq!(answers(&fixture), [Answer::NoGo, Answer::Warn]);
}

#[test]
fn unknown_place_matters_only_if_the_vote_is_needed() {
    // Sharing the collector's address proves nothing.
    let unplaced = |nodes| with_qnetd(stock(nodes), "10.10.0.253", GATEWAY);
    assert_eq!(answers(&unplaced(4)), [Answer::Go; 2]);
    let mut fixture = unplaced(2);
    assert_eq!(answers(&fixture), [Answer::Warn; 2]);
    fixture.edit("pve-02", |report| report.routes = Reading::NeverHeard);
    assert_eq!(answers(&fixture), [Answer::Unknown; 2]);
}

#[test]
fn survivor_that_lacks_the_needed_vote_is_refused() {
    for mut fixture in [on_link(2), with_qnetd(stock(2), "10.10.0.250", GATEWAY)] {
        no_vote_for(&mut fixture, &[2]);
        expect(
            &reboot(&fixture, "pve-01"),
            Answer::NoGo,
            ReasonKind::VotesShort,
        );
        assert_eq!(reboot(&fixture, "pve-02").answer, Answer::Warn);
    }
    let mut fixture = on_link(4);
    no_vote_for(&mut fixture, &[4]);
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Warn);
    let two = judged(&fixture, &["pve-01", "pve-02"], Action::Reboot);
    expect(&two, Answer::NoGo, ReasonKind::VotesShort);
}

#[test]
fn node_cannot_claim_a_vote_that_its_peer_denies() {
    let mut fixture = on_link(2);
    no_vote_for(&mut fixture, &[1, 2]);
    let mut healthy = on_link(2);
    no_vote_for(&mut healthy, &[]);
    healthy.edit("pve-02", |lie| {
        fixture.edit("pve-02", |report| *report = lie.clone());
    });
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::NoGo);
}

#[test]
fn survivor_is_not_blamed_when_corosync_is_dead_on_the_target() {
    use facts::report::read_error::{ReadError, ReadErrorKind};

    let mut fixture = on_link(2);
    fixture.leave(1).edit("pve-01", |report| {
        report.corosync = Reading::Failed(ReadError::new(ReadErrorKind::Stopped, "not running"));
    });
    fixture.edit("pve-02", |report| {
        let corosync = value(&mut report.corosync);
        corosync.total_votes = Some(2);
        let links = corosync.links.iter_mut().flatten();
        let peers = links.flat_map(|link| link.peers.iter_mut().flatten());
        for peer in peers.filter(|peer| peer.node_id == 1) {
            peer.connected = Some(false);
        }
    });
    let verdict = reboot(&fixture, "pve-01");
    let blames = |it: &Reason| matches!(it.kind, ReasonKind::NodeGoing | ReasonKind::NodeDown);
    assert!(
        !verdict.reasons.iter().any(blames),
        "{:#?}",
        verdict.reasons
    );
}

#[test]
fn votes_follow_the_running_corosync_if_its_file_is_broken() {
    use facts::corosync::cmap::CmapValue;

    let mut fixture = on_link(2);
    fixture.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        files.local.as_mut().unwrap().quorum = facts::corosync::conf::QuorumSection::default();
        files.cluster.clone_from(&files.local);
        files.start.as_mut().unwrap().rejection = Some("Missing opening brace".to_owned());
        // At first, nothing says what corosync runs with.
        report.cmap = Reading::NeverHeard;
    });
    let has = |fixture: &ClusterFixture, kind: ReasonKind| {
        let verdict = reboot(fixture, "pve-02");
        verdict.reasons.iter().any(|it| it.kind == kind)
    };
    let is_predicted = |fixture: &ClusterFixture| fixture.scene().what_if().is_ok();
    assert!(!is_predicted(&fixture) && !has(&fixture, ReasonKind::VotesShort));
    let text = |text: &str| CmapValue::Str(text.to_owned().into());
    let keys = [
        ("nodelist.node.0.name", text("pve-01")),
        ("nodelist.node.0.nodeid", CmapValue::U64(1)),
        ("nodelist.node.1.name", text("pve-02")),
        ("nodelist.node.1.nodeid", CmapValue::U64(2)),
        ("quorum.provider", text("corosync_votequorum")),
        ("quorum.device.model", text("net")),
        ("quorum.device.votes", CmapValue::U64(1)),
        ("quorum.device.net.algorithm", text("ffsplit")),
        ("quorum.device.net.host", text("10.10.0.250")),
    ];
    fixture.edit_all(|_, report| report.cmap = known(keys.iter().cloned().collect()));
    assert!(is_predicted(&fixture) && !has(&fixture, ReasonKind::VotesShort));
    assert!(has(&fixture, ReasonKind::WouldNotRejoin));
}
