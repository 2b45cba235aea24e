//! Snapshots of the status table without colours.

use expect_test::{Expect, expect};

use super::*;

const ID: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";

fn node(name: &str) -> v1::NodeStatus {
    v1::NodeStatus {
        node: name.to_owned(),
        agent_state: v1::AgentState::Connected.into(),
        last_seen_ago_ms: Some(1_200),
        agent_version: Some("0.1.0".to_owned()),
        skew_ms: Some(-3),
        corosync_age_ms: Some(900),
        quorate: Some(true),
        membership: v1::State::Working.into(),
        dropped: Some(v1::Dropped::default()),
        bonds: Some(v1::BondsStatus {
            unknown_reason: None,
            bonds: vec![bond(&[])],
        }),
        ..v1::NodeStatus::default()
    }
}

/// Builds the status of a two-port bond with these port problems, in the collector's wording.
fn bond(wrong: &[&str]) -> v1::BondStatus {
    let up = 2 - u32::try_from(wrong.len()).unwrap();
    let (state, words) = match wrong {
        [] => (v1::State::Working, ""),
        _ => (v1::State::Degraded, " degraded: "),
    };
    v1::BondStatus {
        name: "bond0".to_owned(),
        mode: Some("802.3ad".to_owned()),
        ports: 2,
        ports_up: up,
        ports_unknown: 0,
        problems: wrong.iter().map(|what| (*what).to_owned()).collect(),
        sentence: format!("bond0 {up}/2 802.3ad{words}{}", wrong.join(", ")),
        state: state.into(),
    }
}

fn names(count: usize) -> Vec<String> {
    (1..=count)
        .map(|number| format!("pve-{number:02}"))
        .collect()
}

/// A healthy cluster with two links.
fn cluster(names: &[String]) -> v1::ClusterStatus {
    let count = names.len();
    let way = |is_same: bool| match is_same {
        true => i32::from(v1::State::Absent),
        false => i32::from(v1::State::Working),
    };
    let row = |from| v1::LinkRow {
        states: (0..count).map(|to| way(from == to)).collect(),
    };
    let link = |link| v1::LinkRows {
        link,
        rows: (0..count).map(row).collect(),
    };
    let votes = v1::PartitionVotes {
        sentence: format!("OK, {count} of {count} votes, {} needed", count / 2 + 1),
        quorate: true,
        reported_by: match count {
            1 => "pve-01 says so".to_owned(),
            _ => format!("all {count} nodes agree"),
        },
        ..v1::PartitionVotes::default()
    };
    v1::ClusterStatus {
        id: ID.to_owned(),
        name: "pve".to_owned(),
        is_authority: true,
        votes: vec![votes],
        link_matrix: Some(v1::LinkMatrix {
            nodes: names.to_vec(),
            links: if count == 0 {
                vec![]
            } else {
                vec![link(0), link(1)]
            },
        }),
        nodes: names.iter().map(|name| node(name)).collect(),
        ..v1::ClusterStatus::default()
    }
}

fn set(status: &mut v1::ClusterStatus, link: usize, from: usize, to: usize, way: v1::State) {
    let matrix = status.link_matrix.as_mut().unwrap();
    matrix.links[link].rows[from].states[to] = way.into();
}

fn incident(number: u64, severity: v1::Severity, sentence: &str) -> v1::Incident {
    v1::Incident {
        number,
        severity: severity.into(),
        headline: sentence.to_owned(),
        is_found: true,
        ..v1::Incident::default()
    }
}

#[track_caller]
#[allow(
    clippy::needless_pass_by_value,
    reason = "expect! returns an owned value"
)]
fn check(clusters: Vec<v1::ClusterStatus>, width: usize, expected: Expect) {
    let text = plain(clusters, width);
    expected.assert_eq(&text);
}

#[track_caller]
fn plain(clusters: Vec<v1::ClusterStatus>, width: usize) -> String {
    let answered = v1::GetStatusResponse {
        address: Some("192.0.2.10:7460".to_owned()),
        clusters,
        ..v1::GetStatusResponse::default()
    };
    let text = render_status(&answered, width);
    let text = anstream::adapter::strip_str(&text).to_string();
    for line in text.lines() {
        assert!(line.chars().count() <= width, "{width}: {line}");
    }
    text
}

#[test]
fn remedy_is_shown_until_recovery() {
    let found = v1::Incident {
        remedy: vec!["Look.".to_owned(), "Repair.".to_owned()],
        ..incident(4, v1::Severity::Critical, "switch sw-a is down")
    };
    let recovering = v1::Incident {
        is_found: false,
        recovery: Some("switch sw-b is back".to_owned()),
        ..incident(5, v1::Severity::Critical, "switch sw-b is down")
    };
    let cluster = v1::ClusterStatus {
        name: "pve".to_owned(),
        is_authority: true,
        incidents: vec![recovering, found],
        ..v1::ClusterStatus::default()
    };
    check(
        vec![cluster],
        80,
        expect![[r#"
            pve: votes unknown
              2 open incidents; details: `quorate incidents`
              #4 critical: switch sw-a is down
                What to do:
                  1. Look.
                  2. Repair.
              #5 recovering: switch sw-b is back
                The fault is no longer seen. Wait: the incident closes once that is stable,
                usually after 30 s.

              no node has joined
        "#]],
    );
}

#[test]
fn acknowledged_and_silenced_incidents_are_marked() {
    let known = v1::Incident {
        acknowledgement: Some(v1::Acknowledgement::default()),
        ..incident(4, v1::Severity::Critical, "switch sw-a is gone")
    };
    let silenced = v1::Incident {
        silence: Some(v1::Silence::default()),
        is_found: false,
        ..incident(5, v1::Severity::Critical, "switch sw-b is gone")
    };
    let cluster = v1::ClusterStatus {
        incidents: vec![known, silenced],
        ..cluster(&names(1))
    };
    let text = plain(vec![cluster], 80);
    expect![[r#"
        pve: quorum OK, 1 of 1 votes, 1 needed (pve-01 says so)
          2 open incidents; details: `quorate incidents`
          #4 critical: switch sw-a is gone (acknowledged)
          #5 critical, last known state: switch sw-b is gone (silenced)
            Not confirmed now: the fault is changing. Look again in a minute.

          NODE    REPORTED  QUORATE  BONDS
          pve-01  1 s ago   yes      bond0 2/2 802.3ad
    "#]]
    .assert_eq(&text);
}

#[test]
fn setup_weaknesses_are_listed_separately_from_incidents() {
    let weak_point = v1::Incident {
        rule: "corosync-single-link".to_owned(),
        ..incident(6, v1::Severity::Warning, "corosync has one link")
    };
    let cluster = v1::ClusterStatus {
        incidents: vec![weak_point],
        ..cluster(&names(1))
    };
    let text = plain(vec![cluster], 80);
    expect![[r#"
        pve: quorum OK, 1 of 1 votes, 1 needed (pve-01 says so)
          no open incident
          weak points (not urgent):
          - corosync has one link (#6)

          NODE    REPORTED  QUORATE  BONDS
          pve-01  1 s ago   yes      bond0 2/2 802.3ad
    "#]]
    .assert_eq(&text);
}

#[test]
fn eight_healthy_nodes_fit_on_eighty_columns() {
    check(
        vec![cluster(&names(8))],
        80,
        expect![[r#"
            pve: quorum OK, 8 of 8 votes, 5 needed (all 8 nodes agree)
              no open incident

                                         LINK 0           LINK 1
              NODE    REPORTED  QUORATE  1 2 3 4 5 6 7 8  1 2 3 4 5 6 7 8  BONDS
              pve-01  1 s ago   yes      . + + + + + + +  . + + + + + + +  bond0 2/2 802.3ad
              pve-02  1 s ago   yes      + . + + + + + +  + . + + + + + +  bond0 2/2 802.3ad
              pve-03  1 s ago   yes      + + . + + + + +  + + . + + + + +  bond0 2/2 802.3ad
              pve-04  1 s ago   yes      + + + . + + + +  + + + . + + + +  bond0 2/2 802.3ad
              pve-05  1 s ago   yes      + + + + . + + +  + + + + . + + +  bond0 2/2 802.3ad
              pve-06  1 s ago   yes      + + + + + . + +  + + + + + . + +  bond0 2/2 802.3ad
              pve-07  1 s ago   yes      + + + + + + . +  + + + + + + . +  bond0 2/2 802.3ad
              pve-08  1 s ago   yes      + + + + + + + .  + + + + + + + .  bond0 2/2 802.3ad
              (column 1 is pve-01; + connected, . itself)
              corosync link 0: OK
              corosync link 1: OK
        "#]],
    );
}

/// Builds a cluster with four faults: a one-way link, a node that stopped reporting, a bond with
/// one working port, and a second partition.
fn troubled() -> v1::ClusterStatus {
    let names = names(8);
    let mut status = cluster(&names);
    status.is_authority = false;
    status.votes.push(v1::PartitionVotes {
        sentence: "lost, 1 of 8 votes, 5 needed, 4 too few".to_owned(),
        reported_by: "pve-08 says so".to_owned(),
        ..v1::PartitionVotes::default()
    });
    set(&mut status, 1, 1, 3, v1::State::Broken);
    for other in 0..7 {
        for link in 0..2 {
            set(&mut status, link, other, 7, v1::State::Broken);
            set(&mut status, link, 7, other, v1::State::Broken);
        }
    }
    for to in (0..8).filter(|to| *to != 4) {
        for link in 0..2 {
            set(&mut status, link, 4, to, v1::State::Unspecified);
        }
    }
    let [one, _, three, four, silent, _, _, alone] = status.nodes.as_mut_slice() else {
        panic!("not eight");
    };
    one.skew_ms = Some(2_400);
    one.dropped = Some(v1::Dropped {
        events: 12,
        announcements: 0,
    });
    three.bonds.as_mut().unwrap().bonds = vec![bond(&["eno2 is down"])];
    four.bonds = Some(v1::BondsStatus {
        unknown_reason: Some("permission denied".to_owned()),
        bonds: vec![],
    });
    silent.agent_state = v1::AgentState::Silent.into();
    silent.last_seen_ago_ms = Some(190_000);
    silent.bonds = Some(v1::BondsStatus {
        unknown_reason: Some("pve-05 does not report".to_owned()),
        bonds: vec![],
    });
    silent.set_membership(v1::State::Unspecified);
    alone.set_membership(v1::State::Broken);
    status.incidents = vec![
        incident(
            3,
            v1::Severity::Warning,
            "bond0 of pve-03 runs on 1 of 2 ports: eno2 is down",
        ),
        incident(
            4,
            v1::Severity::Critical,
            "pve-08 is not in the membership of 6 of 6 peers",
        ),
    ];
    status
}

#[test]
fn wide_table_shows_all_faults() {
    check(
        vec![troubled()],
        120,
        expect![[r#"
            pve: quorum OK, 8 of 8 votes, 5 needed (all 8 nodes agree)
              quorum lost, 1 of 8 votes, 5 needed, 4 too few (pve-08 says so)
              this collector gives no verdicts while another one also claims the cluster
              2 open incidents; details: `quorate incidents`
              #4 critical: pve-08 is not in the membership of 6 of 6 peers
              #3 warning: bond0 of pve-03 runs on 1 of 2 ports: eno2 is down

                                                 LINK 0           LINK 1
              NODE    REPORTED          QUORATE  1 2 3 4 5 6 7 8  1 2 3 4 5 6 7 8  CLOCK          DROPPED    BONDS
              pve-01  1 s ago           yes      . + + + + + + -  . + + + + + + -  2400 ms ahead  12 events  bond0 2/2 802.3ad
              pve-02  1 s ago           yes      + . + + + + + -  + . + > + + + -  within 100 ms  nothing    bond0 2/2 802.3ad
              pve-03  1 s ago           yes      + + . + + + + -  + + . + + + + -  within 100 ms  nothing    bond0 1/2 802.3ad
                                                                                                             degraded: eno2 is down
              pve-04  1 s ago           yes      + + + . + + + -  + < + . + + + -  within 100 ms  nothing    unknown: permission
                                                                                                             denied
              pve-05  silent for 3 min  unknown  ? ? ? ? . ? ? ?  ? ? ? ? . ? ? ?  within 100 ms  nothing    unknown: pve-05 does
                                                                                                             not report
              pve-06  1 s ago           yes      + + + + + . + -  + + + + + . + -  within 100 ms  nothing    bond0 2/2 802.3ad
              pve-07  1 s ago           yes      + + + + + + . -  + + + + + + . -  within 100 ms  nothing    bond0 2/2 802.3ad
              pve-08  1 s ago           no       - - - - - - - .  - - - - - - - .  within 100 ms  nothing    bond0 2/2 802.3ad
              (column 1 is pve-01; + connected, - not connected, < only receives, > only sends, ? unknown, . itself)
              corosync link 0: broken between pve-08 and pve-01..07
              corosync link 1: broken between 8 pairs of nodes
        "#]],
    );
}

#[test]
fn narrow_table_separates_links_from_nodes() {
    check(
        vec![troubled()],
        80,
        expect![[r#"
            pve: quorum OK, 8 of 8 votes, 5 needed (all 8 nodes agree)
              quorum lost, 1 of 8 votes, 5 needed, 4 too few (pve-08 says so)
              this collector gives no verdicts while another one also claims the cluster
              2 open incidents; details: `quorate incidents`
              #4 critical: pve-08 is not in the membership of 6 of 6 peers
              #3 warning: bond0 of pve-03 runs on 1 of 2 ports: eno2 is down

                      LINK 0    LINK 1
              NODE    12345678  12345678
              pve-01  .++++++-  .++++++-
              pve-02  +.+++++-  +.+>+++-
              pve-03  ++.++++-  ++.++++-
              pve-04  +++.+++-  +<+.+++-
              pve-05  ????.???  ????.???
              pve-06  +++++.+-  +++++.+-
              pve-07  ++++++.-  ++++++.-
              pve-08  -------.  -------.
              (column 1 is pve-01; + connected, - not connected, < only receives, > only
                sends, ? unknown, . itself)
              corosync link 0: broken between pve-08 and pve-01..07
              corosync link 1: broken between 8 pairs of nodes
              pve-01: its clock is 2400 ms ahead; lost 12 events
              pve-03: bond0 1/2 802.3ad degraded: eno2 is down
              pve-04: bonds unknown: permission denied
              pve-05: silent for 3 min; quorum unknown; bonds unknown: pve-05 does not
                report
              pve-08: not quorate
              the other 3 nodes are reporting and quorate, all 6 ports of their bonds are up
        "#]],
    );
}

#[test]
fn thirty_two_nodes_fit_on_eighty_columns() {
    let mut status = cluster(&names(32));
    set(&mut status, 1, 30, 2, v1::State::Broken);
    set(&mut status, 0, 0, 31, v1::State::Unspecified);
    status.nodes[6].bonds.as_mut().unwrap().bonds = vec![bond(&["eno2 is down"])];
    check(
        vec![status],
        80,
        expect![[r#"
            pve: quorum OK, 32 of 32 votes, 17 needed (all 32 nodes agree)
              no open incident

                      LINK 0                            LINK 1
                      00000000011111111112222222222333  00000000011111111112222222222333
              NODE    12345678901234567890123456789012  12345678901234567890123456789012
              pve-01  .++++++++++++++++++++++++++++++?  .+++++++++++++++++++++++++++++++
              pve-02  +.++++++++++++++++++++++++++++++  +.++++++++++++++++++++++++++++++
              pve-03  ++.+++++++++++++++++++++++++++++  ++.+++++++++++++++++++++++++++<+
              pve-04  +++.++++++++++++++++++++++++++++  +++.++++++++++++++++++++++++++++
              pve-05  ++++.+++++++++++++++++++++++++++  ++++.+++++++++++++++++++++++++++
              pve-06  +++++.++++++++++++++++++++++++++  +++++.++++++++++++++++++++++++++
              pve-07  ++++++.+++++++++++++++++++++++++  ++++++.+++++++++++++++++++++++++
              pve-08  +++++++.++++++++++++++++++++++++  +++++++.++++++++++++++++++++++++
              pve-09  ++++++++.+++++++++++++++++++++++  ++++++++.+++++++++++++++++++++++
              pve-10  +++++++++.++++++++++++++++++++++  +++++++++.++++++++++++++++++++++
              pve-11  ++++++++++.+++++++++++++++++++++  ++++++++++.+++++++++++++++++++++
              pve-12  +++++++++++.++++++++++++++++++++  +++++++++++.++++++++++++++++++++
              pve-13  ++++++++++++.+++++++++++++++++++  ++++++++++++.+++++++++++++++++++
              pve-14  +++++++++++++.++++++++++++++++++  +++++++++++++.++++++++++++++++++
              pve-15  ++++++++++++++.+++++++++++++++++  ++++++++++++++.+++++++++++++++++
              pve-16  +++++++++++++++.++++++++++++++++  +++++++++++++++.++++++++++++++++
              pve-17  ++++++++++++++++.+++++++++++++++  ++++++++++++++++.+++++++++++++++
              pve-18  +++++++++++++++++.++++++++++++++  +++++++++++++++++.++++++++++++++
              pve-19  ++++++++++++++++++.+++++++++++++  ++++++++++++++++++.+++++++++++++
              pve-20  +++++++++++++++++++.++++++++++++  +++++++++++++++++++.++++++++++++
              pve-21  ++++++++++++++++++++.+++++++++++  ++++++++++++++++++++.+++++++++++
              pve-22  +++++++++++++++++++++.++++++++++  +++++++++++++++++++++.++++++++++
              pve-23  ++++++++++++++++++++++.+++++++++  ++++++++++++++++++++++.+++++++++
              pve-24  +++++++++++++++++++++++.++++++++  +++++++++++++++++++++++.++++++++
              pve-25  ++++++++++++++++++++++++.+++++++  ++++++++++++++++++++++++.+++++++
              pve-26  +++++++++++++++++++++++++.++++++  +++++++++++++++++++++++++.++++++
              pve-27  ++++++++++++++++++++++++++.+++++  ++++++++++++++++++++++++++.+++++
              pve-28  +++++++++++++++++++++++++++.++++  +++++++++++++++++++++++++++.++++
              pve-29  ++++++++++++++++++++++++++++.+++  ++++++++++++++++++++++++++++.+++
              pve-30  +++++++++++++++++++++++++++++.++  +++++++++++++++++++++++++++++.++
              pve-31  ++++++++++++++++++++++++++++++.+  ++>+++++++++++++++++++++++++++.+
              pve-32  +++++++++++++++++++++++++++++++.  +++++++++++++++++++++++++++++++.
              (column 01 is pve-01; + connected, < only receives, > only sends, ? unknown, .
                itself)
              corosync link 0: partly unknown
              corosync link 1: one-way, pve-31 receives nothing from pve-03
              pve-07: bond0 1/2 802.3ad degraded: eno2 is down
              the other 31 nodes are reporting and quorate, all 62 ports of their bonds are
                up
        "#]],
    );
}

#[test]
fn no_line_is_wider_than_the_terminal() {
    for width in 20..140 {
        plain(vec![troubled()], width);
        plain(vec![cluster(&names(32))], width);
    }
}

#[test]
fn very_narrow_terminal_stacks_the_links() {
    let mut status = cluster(&names(3));
    set(&mut status, 1, 0, 1, v1::State::Broken);
    set(&mut status, 0, 2, 1, v1::State::Unspecified);
    check(
        vec![status],
        16,
        expect![[r#"
            pve: quorum OK,
              3 of 3 votes,
              2 needed
              (all 3 nodes
              agree)
              no open
                incident

                      LINK 0
              NODE    123
              pve-01  .++
              pve-02  +.+
              pve-03  +?.
                      LINK 1
              NODE    123
              pve-01  .>+
              pve-02  <.+
              pve-03  ++.
              (column 1 is
                pve-01; +
                connected, <
                only
                receives, >
                only sends,
                ? unknown, .
                itself)
              corosync link
                0: partly
                unknown
              corosync link
                1: one-way,
                pve-01
                receives
                nothing from
                pve-02
              all 3 nodes
                are
                reporting
                and quorate,
                all 6 ports
                of their
                bonds are up
        "#]],
    );
}

#[test]
fn dissimilar_names_get_numbered_columns() {
    let names = ["alpha", "beta", "gamma"].map(str::to_owned);
    let mut status = cluster(&names);
    set(&mut status, 0, 0, 2, v1::State::Absent);
    set(&mut status, 0, 2, 0, v1::State::Absent);
    check(
        vec![status],
        80,
        expect![[r#"
            pve: quorum OK, 3 of 3 votes, 2 needed (all 3 nodes agree)
              no open incident

                                           LINK 0  LINK 1
              NODE      REPORTED  QUORATE  1 2 3   1 2 3   BONDS
               1 alpha  1 s ago   yes      . +     . + +   bond0 2/2 802.3ad
               2 beta   1 s ago   yes      + . +   + . +   bond0 2/2 802.3ad
               3 gamma  1 s ago   yes        + .   + + .   bond0 2/2 802.3ad
              (column 1 is alpha; + connected, blank: no such link, . itself)
              corosync link 0: OK
              corosync link 1: OK
        "#]],
    );
}

#[test]
fn node_without_an_agent_has_a_row() {
    let mut status = cluster(&names(3));
    status.nodes.remove(1);
    for to in [0, 2] {
        for link in 0..2 {
            set(&mut status, link, 1, to, v1::State::Unspecified);
        }
    }
    check(
        vec![status],
        80,
        expect![[r#"
            pve: quorum OK, 3 of 3 votes, 2 needed (all 3 nodes agree)
              no open incident

                                         LINK 0  LINK 1
              NODE    REPORTED  QUORATE  1 2 3   1 2 3   BONDS
              pve-01  1 s ago   yes      . + +   . + +   bond0 2/2 802.3ad
              pve-02  no agent  unknown  ? . ?   ? . ?   unknown
              pve-03  1 s ago   yes      + + .   + + .   bond0 2/2 802.3ad
              (column 1 is pve-01; + connected, ? unknown, . itself)
              corosync link 0: partly unknown
              corosync link 1: partly unknown
              to add the missing agents, run `quorate install` again
        "#]],
    );
}

#[test]
fn unknown_membership_is_not_shown_as_quorate() {
    let mut status = cluster(&names(2));
    status.votes.clear();
    for node in &mut status.nodes {
        node.set_membership(v1::State::Unspecified);
    }
    for link in 0..2 {
        set(&mut status, link, 0, 1, v1::State::Unspecified);
        set(&mut status, link, 1, 0, v1::State::Unspecified);
    }
    check(
        vec![status],
        80,
        expect![[r#"
            pve: votes unknown: no node reports them
              no open incident

                                         LINK 0  LINK 1
              NODE    REPORTED  QUORATE  1 2     1 2     BONDS
              pve-01  1 s ago   unknown  . ?     . ?     bond0 2/2 802.3ad
              pve-02  1 s ago   unknown  ? .     ? .     bond0 2/2 802.3ad
              (column 1 is pve-01; ? unknown, . itself)
              corosync link 0: unknown
              corosync link 1: unknown
        "#]],
    );
}

#[test]
fn contested_authority_and_unsaved_changes_are_shown() {
    let mut status = cluster(&names(1));
    status.is_authority = false;
    status.unsaved_incident_updates = 2;
    check(
        vec![status],
        100,
        expect![[r#"
            pve: quorum OK, 1 of 1 votes, 1 needed (pve-01 says so)
              this collector gives no verdicts while another one also claims the cluster
              no open incident
              ! newer changes are not shown: the collector has not saved them yet

              NODE    REPORTED  QUORATE  BONDS
              pve-01  1 s ago   yes      bond0 2/2 802.3ad
        "#]],
    );
}

#[test]
fn same_named_clusters_show_ids_and_empty_list_shows_a_hint() {
    let mut digest = cluster(&[]);
    digest.votes.clear();
    digest.id = format!("sha256-{}", "0f".repeat(32));
    check(
        vec![cluster(&names(2)), digest],
        100,
        expect![[r#"
            pve (0b9d3a52): quorum OK, 2 of 2 votes, 2 needed (all 2 nodes agree)
              no open incident

                                         LINK 0  LINK 1
              NODE    REPORTED  QUORATE  1 2     1 2     BONDS
              pve-01  1 s ago   yes      . +     . +     bond0 2/2 802.3ad
              pve-02  1 s ago   yes      + .     + .     bond0 2/2 802.3ad
              (column 1 is pve-01; + connected, . itself)
              corosync link 0: OK
              corosync link 1: OK

            pve (0f0f0f0f): votes unknown
              no open incident

              no node has joined
        "#]],
    );
    check(
        Vec::new(),
        60,
        expect![[r#"
        no cluster has joined the collector at 192.0.2.10:7460;
          `quorate-collector token create` there shows how
    "#]],
    );
}

#[test]
fn newest_backup_is_shown_on_the_last_line() {
    let three_days_ago = Timestamp::now().as_second() - 3 * 86_400;
    let answered = v1::GetStatusResponse {
        address: Some(String::new()),
        clusters: vec![cluster(&names(1))],
        newest_backup_unix_s: Some(three_days_ago),
        ..v1::GetStatusResponse::default()
    };
    let text = render_status(&answered, 80);
    expect!["newest backup of the collector: 3 d ago"].assert_eq(text.lines().last().unwrap());
}

#[test]
fn subsystems_get_a_line_each_below_the_votes() {
    let line = |name: &str, sentence: &str| v1::Subsystem {
        name: name.to_owned(),
        state: v1::State::Working.into(),
        sentence: sentence.to_owned(),
    };
    let mut status = cluster(&["pve-01".to_owned()]);
    status.subsystems = vec![line("HA", "working, 1 guest"), line("Ceph", "working")];
    let mut text = String::new();
    render_cluster(&status, 80, &mut text);
    assert!(
        text.starts_with("  HA working, 1 guest\n  Ceph working\n"),
        "{text:?}"
    );
}

#[test]
fn collector_incident_is_shown_without_a_cluster() {
    let headline = "the collector cannot use its store\x1b[2J";
    let answered = v1::GetStatusResponse {
        collector_incidents: vec![incident(0, v1::Severity::Critical, headline)],
        ..v1::GetStatusResponse::default()
    };

    let text = render_status(&answered, 100);
    assert!(
        text.contains("critical: the collector cannot use its store\\u{1b}[2J"),
        "{text}"
    );
    assert!(!text.contains('#'), "{text}");
}
