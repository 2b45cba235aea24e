//! Snapshots of the status without colours, on simulated sites.

use expect_test::{expect, expect_file};
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::cluster::network_testing::{disconnect, pull, set_inactive};
use judge::testing::{ClusterFixture, START_UNIX_MS, name};
use site::Site;
use views::convert::{cluster_health, node_health, overview};
use views::layout::details::Details;

use super::*;

fn demo(nodes: usize) -> ClusterFixture {
    ClusterFixture::of_site(&format!("extends = 'simulated/demo'\nnodes = {nodes}"))
}

fn status(fixture: &ClusterFixture) -> v1::ClusterStatus {
    let scene = fixture.scene();
    let health = scene.health();
    let nodes = fixture.cluster.nodes.keys();

    v1::ClusterStatus {
        id: "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c".to_owned(),
        name: "pve".to_owned(),
        is_authority: true,
        nodes: nodes.map(|node| node_health(health, node)).collect(),
        overview: Some(overview(&scene)),
        ..cluster_health(health)
    }
}

fn problem(number: u64, severity: v1::Severity, headline: &str) -> v1::Problem {
    v1::Problem {
        number,
        severity: severity.into(),
        headline: headline.to_owned(),
        is_found: true,
        ..v1::Problem::default()
    }
}

fn answer(clusters: Vec<v1::ClusterStatus>) -> v1::GetStatusResponse {
    v1::GetStatusResponse {
        address: Some("192.0.2.10:7460".to_owned()),
        clusters,
        ..v1::GetStatusResponse::default()
    }
}

#[track_caller]
fn plain(text: &str, width: usize) -> String {
    let text = anstream::adapter::strip_str(text).to_string();
    for line in text.lines() {
        assert!(line.chars().count() <= width, "{width}: {line}");
    }
    text
}

/// Renders the answer. pve-01 gets GO, pve-02 needs Ceph, and the others have no verdict.
#[track_caller]
fn render(answer: &v1::GetStatusResponse, width: usize) -> String {
    let previews = [("pve-01", Some(v1::Answer::Go.into())), ("pve-02", None)];
    let nodes = previews.map(|(node, answer)| v1::RebootPreview {
        node: node.to_owned(),
        answer,
    });

    let text = StatusText {
        answer,
        reboots: Some(v1::PreviewResponse {
            nodes: nodes.into(),
        }),
        now: Timestamp::from_millisecond(START_UNIX_MS).unwrap(),
        width,
    };
    plain(&text.render(), width)
}

#[track_caller]
fn show(status: v1::ClusterStatus) -> String {
    render(&answer(vec![status]), 80)
}

/// A one-way link, a pulled cable, a silent node and a node without an agent.
fn troubled(nodes: usize) -> v1::ClusterStatus {
    let mut fixture = demo(nodes);
    disconnect(&mut fixture, 1, |from, to| (from, to) == (2, 4));
    pull(&mut fixture, "pve-03", "eno2");
    fixture.connection("pve-05", ConnectionState::Silent);
    fixture.cluster.forget(&name("pve-08"));
    status(&fixture)
}

#[test]
fn every_healthy_layout_looks_healthy() {
    let mut all = String::new();
    for site in Site::load_all().unwrap() {
        let fixture = ClusterFixture::of_site(&format!("extends = '{}'", site.name));
        let text = show(status(&fixture));

        assert!(
            text.starts_with("pve: Nothing is wrong"),
            "{}: {text}",
            site.name
        );
        all += &format!("== {}\n{text}\n", site.name);
    }
    expect_file!["layouts.txt"].assert_eq(&all);
}

#[test]
fn faults_mark_their_nodes() {
    expect![[r#"
        pve: Some data is missing
          Quorum 8 of 8, can lose 3; HA ok; Alerts go nowhere: no receiver
          No agent on pve-08: run `quorate install` again

          NODE      sw-a  sw-b  COROSYNC    STORAGE     VLANS       GUESTS  REBOOT
          + pve-01  ++    ++    ++ 0.2 ms   + 25G 9000  + 3 of 3    4       GO
          ! pve-02  ++    ++    +! 0.2 ms   + 25G 9000  + 3 of 3    4       ask
          ! pve-03  ++    x+    ++ 0.2 ms   ! degraded  ! degraded  4       UNKNOWN
          ! pve-04  ++    ++    +! 0.2 ms   + 25G 9000  + 3 of 3    4       UNKNOWN
          ? pve-05  ??    ??    ?? no data  ? nas       ? 3         4       UNKNOWN
          + pve-06  ++    ++    ++ 0.2 ms   + 25G 9000  + 3 of 3    4       UNKNOWN
          + pve-07  ++    ++    ++ 0.2 ms   + 25G 9000  + 3 of 3    4       UNKNOWN
          ? pve-08              no data                                     UNKNOWN
          (+ working, ! degraded, ? unknown, x broken)

          Who hears whom on corosync link 1
                     12345678
           1 pve-01  .+++++++
           2 pve-02  +.+>++++
           3 pve-03  ++.+++++
           4 pve-04  +<+.++++
           5 pve-05  ????.???
           6 pve-06  +++++.++
           7 pve-07  ++++++.+
           8 pve-08  ???????.
          (+ connected, - not connected, < only receives, > only sends, ? unknown)
    "#]]
    .assert_eq(&show(troubled(8)));
}

#[test]
fn idle_storage_that_is_down_is_shown_without_alarm() {
    let mut fixture = demo(2);
    set_inactive(&mut fixture, "pve-02", "backup");

    expect![[r#"
        pve: Nothing is wrong
          Quorum 2 of 2, no vote to spare; HA ok; Alerts go nowhere: no receiver

          NODE      sw-a  sw-b  COROSYNC   STORAGE        VLANS     GUESTS  REBOOT
          + pve-01  ++    ++    ++ 0.2 ms  + 25G 9000     + 3 of 3  4       GO
          + pve-02  ++    ++    ++ 0.2 ms  . backup down  + 3 of 3  4       ask
          (+ working)
    "#]]
    .assert_eq(&show(status(&fixture)));
}

#[test]
fn unread_guests_are_no_good_news() {
    let mut fixture = demo(2);
    fixture.edit("pve-02", |report| report.guests = Reading::NeverHeard);

    let text = show(status(&fixture));
    assert!(text.starts_with("pve: Some data is missing"), "{text}");
    assert!(text.contains("? pve-02"), "{text}");
}

#[test]
fn no_line_is_wider_than_the_terminal() {
    let mut long = troubled(8);
    let overview = long.overview.as_mut().unwrap();
    overview.nodes[0].name = "n".repeat(63);
    overview.switches[0].name = "s".repeat(200);

    let answer = answer(vec![long, troubled(32)]);
    for width in 20..140 {
        render(&answer, width);
    }
}

#[test]
fn problems_are_sorted_by_the_attention_they_need() {
    let mut status = status(&demo(2));
    status.problems = vec![
        v1::Problem {
            rule: "corosync-single-link".to_owned(),
            ..problem(1, v1::Severity::Warning, "corosync has one link")
        },
        v1::Problem {
            mute: Some(v1::Mute::default()),
            ..problem(2, v1::Severity::Critical, "switch sw-d is down")
        },
        v1::Problem {
            is_found: false,
            recovery: Some("switch sw-c is back".to_owned()),
            ..problem(3, v1::Severity::Critical, "switch sw-c is down")
        },
        v1::Problem {
            is_found: false,
            ..problem(4, v1::Severity::Critical, "switch sw-b is down")
        },
        v1::Problem {
            step: "Look.".to_owned(),
            nodes: vec!["pve-02".to_owned()],
            periods: vec![v1::ProblemPeriod {
                opened_unix_ms: START_UNIX_MS - 5 * 3_600_000,
                closed_unix_ms: None,
            }],
            ..problem(5, v1::Severity::Critical, "switch sw-a is down")
        },
    ];
    expect![[r#"
        pve: 2 problems
          Quorum 2 of 2, no vote to spare; HA ok; Alerts go nowhere: no receiver

          #5 critical: switch sw-a is down
            Look.
          #4 critical, last known state: switch sw-b is down
            No longer seen like this, but not yet closed. Look again in a minute.
          #3 recovering: switch sw-c is back
            The fault is no longer seen. Wait: the problem closes once that is stable,
              usually after 30 s.
          #2 muted: switch sw-d is down
          Details: `quorate status problem:5`. To mute: `quorate mute 5 --for 2h`.

          NODE      sw-a  sw-b  COROSYNC   STORAGE     VLANS     GUESTS  REBOOT
          + pve-01  ++    ++    ++ 0.2 ms  + 25G 9000  + 3 of 3  4       GO
          + pve-02  ++    ++    ++ 0.2 ms  + 25G 9000  + 3 of 3  4       ask
          (+ working)

          #1 advice: corosync has one link
    "#]]
    .assert_eq(&show(status));
}

#[test]
fn pending_reset_is_the_first_line() {
    let healthy = status(&demo(2));
    let mut fenced = healthy.clone();
    fenced.id = format!("sha256-{}", "0f".repeat(32));
    fenced.pending_reset = Some(v1::PendingReset {
        nodes: vec!["pve-02".to_owned()],
        due_unix_ms: Some(61_000),
    });

    let text = render(&answer(vec![healthy, fenced]), 80);
    let first = "pve (0f0f0f0f): HA will reset pve-02 at about 00:01:01 UTC\npve (0b9d3a52): ";
    assert!(text.starts_with(first), "{text}");
}

#[test]
fn missing_data_is_no_all_clear() {
    let mut fixture = demo(2);
    fixture.connection("pve-01", ConnectionState::Silent);
    fixture.connection("pve-02", ConnectionState::Silent);

    let mut status = status(&fixture);
    status.is_authority = false;
    status.unsaved_problem_updates = 2;
    expect![[r#"
        pve: Some data is missing
          Quorum unknown; HA unknown, no node with quorum reports it; Alerts go nowhere:
          no receiver
          This collector gives no verdicts while another one also claims the cluster
          Newer changes are not shown: the collector has not saved them yet

          NODE      bond0  Ports  COROSYNC    STORAGE  VLANS  GUESTS  REBOOT
          ? pve-01  ??     ??     ?? no data  ? nas    ? 3    4       GO
          ? pve-02  ??     ??     ?? no data  ? nas    ? 3    4       ask
          (? unknown)
    "#]]
    .assert_eq(&show(status));
}

#[test]
fn collector_is_described_without_a_cluster() {
    let headline = "the collector cannot use its store\x1b[2J";
    let answer = v1::GetStatusResponse {
        collector_problems: vec![problem(0, v1::Severity::Critical, headline)],
        newest_backup_unix_s: Some(START_UNIX_MS / 1_000 - 3 * 86_400),
        ..answer(Vec::new())
    };
    expect![[r#"
        no cluster has joined the collector at 192.0.2.10:7460; `quorate-collector add
            token` there shows how

        Quorate itself:
          critical: the collector cannot use its store\u{1b}[2J
        newest backup of the collector: 3 d ago
    "#]]
    .assert_eq(&render(&answer, 80));
}

#[test]
fn node_guest_and_switch_start_with_their_health() {
    let mut status = troubled(8);
    status.nodes[2].last_seen_ago_ms = Some(400);
    status.nodes[2].skew_ms = Some(2_400);
    status.nodes[2].dropped = Some(v1::Dropped {
        events: 12,
        announcements: 0,
    });

    let mut text = String::new();
    for details in [
        Details::of_node(&status, "pve-03").unwrap(),
        Details::of_guest(&status, 302).unwrap(),
        Details::of_switch(&status, "sw-b").unwrap(),
    ] {
        text += &node_table::render_details_heading(&details, 80);
        text.extend(
            details
                .lists
                .iter()
                .map(|list| crate::render::table::render_table(list, Some(80))),
        );
    }
    expect_file!["details.txt"].assert_eq(&plain(&text, 80));
}

#[test]
fn newer_version_is_said_once() {
    let mut cluster = status(&demo(2));
    cluster.newer_version = Some("Proxmox VE is newer".to_owned());
    assert_eq!(show(cluster).matches("Proxmox VE is newer").count(), 1);
}
