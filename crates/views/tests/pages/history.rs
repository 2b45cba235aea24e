//! The History page, and what the page of a problem takes from the trends.

use std::collections::BTreeSet;

use health::element::Element;
use judge::testing::{ClusterFixture, name};
use proto::v1;
use views::convert::IntoMessage as _;
use views::html::links::Links;
use views::page::history::HistoryPage;
use views::page::trends::{TrendRange, narrow_to_problem};
use views::{Page as _, PageContext};

use crate::trends::day;
use crate::{pages, sample};

const HOUR_S: i64 = 3_600;

fn problem(number: u64, opened_s: i64, closed_s: Option<i64>) -> v1::Problem {
    let (opened_unix_ms, closed_unix_ms) = (sample::ago(opened_s), closed_s.map(sample::ago));
    v1::Problem {
        number,
        headline: format!("fault {number}"),
        opened_unix_ms,
        closed_unix_ms,
        periods: vec![v1::ProblemPeriod {
            opened_unix_ms,
            closed_unix_ms,
        }],
        lasted_ms: 420_000,
        guests: vec![v1::HurtGuest {
            id: 402,
            name: Some("db".to_owned()),
            ..v1::HurtGuest::default()
        }],
        ..v1::Problem::default()
    }
}

fn history(problems: &[v1::Problem], trends: &v1::GetTrendsResponse, range: &str) -> String {
    let page = HistoryPage {
        context: PageContext {
            links: &Links::default(),
            now: sample::now(),
            can_act: false,
        },
        status: &v1::ClusterStatus {
            problems: problems.to_vec(),
            ..v1::ClusterStatus::default()
        },
        trends,
        range: TrendRange::from_word(range),
    };
    page.content()
        .regions
        .into_iter()
        .map(|region| region.html)
        .collect()
}

#[track_caller]
fn assert_in_order(mut html: &str, parts: &[&str]) {
    for part in parts {
        assert!(html.contains(part), "{part}: {html}");
        html = html.split_once(part).unwrap().1;
    }
}

#[test]
fn one_list_has_everything_in_the_range() {
    let problems = [
        problem(1, 900 * HOUR_S, None),
        problem(2, 50 * HOUR_S, Some(49 * HOUR_S)),
        problem(3, 9 * HOUR_S, Some(8 * HOUR_S)),
    ];

    let html = history(&problems, &day(2), "");
    let parts = [
        "2 problems in the last 24 hours, 1 still open",
        "/problems/3",
        "id=\"entries\"",
        "MTU 9000",
        "maintenance",
        "30 min",
        "fault 3",
        "/guest/402",
        "7 min",
        "fault 1",
        "open for",
    ];
    assert_in_order(&html, &parts);
    assert!(!html.contains("fault 2"));
    assert!(history(&problems, &day(2), "7d").contains("fault 2"));
}

#[test]
fn missing_history_does_not_look_healthy() {
    let watched = "<rect class=\"is-watched\"";
    let whole = history(&[], &day(2), "");
    assert!(whole.contains(watched) && !whole.contains("notice"));

    let trends = v1::GetTrendsResponse {
        error: Some("no ledger".to_owned()),
        marks_cut_unix_ms: Some(sample::ago(HOUR_S)),
        truncated_nodes: vec!["pve-02".to_owned()],
        ..v1::GetTrendsResponse::default()
    };
    let html = history(&[], &trends, "");
    assert_in_order(
        &html,
        &["no ledger", "only the newest", "pve-02 may be missing"],
    );
    assert!(!html.contains(watched));
}

#[test]
fn problem_shows_guests_then_change_then_fix() {
    let mut sample = sample::healthy("changed", &sample::numbered(2));
    sample.status.problems = vec![problem(1, 310, None), problem(2, HOUR_S, None)];
    let pages = std::collections::BTreeMap::from_iter(pages(&sample, &Links::default()));

    let parts = [
        "/guest/402",
        "MTU 9000",
        "id=\"fix\"",
        "<details id=\"events\">",
    ];
    assert_in_order(&pages["/problems/1"], &parts);
    assert!(!pages["/problems/2"].contains("MTU 9000"));
}

#[test]
fn plots_follow_the_elements_of_a_problem() {
    let fixture = ClusterFixture::of_site("extends = \"simulated/demo\"\nnodes = 3");
    let topology = std::sync::Arc::clone(fixture.scene().world().topology());
    let (node, bridge) = (
        name("pve-02"),
        facts::name::IfaceName::new("vmbr0").unwrap(),
    );
    let other_port = facts::name::IfaceName::new("eno3").unwrap();
    let (switch, _) = topology
        .switches
        .iter()
        .find(|(_, switch)| switch.label == "sw-a")
        .unwrap();
    let knet = Element::Knet {
        from: node.clone(),
        to: name("pve-03"),
        link: 1,
    };

    for (element, expected) in [
        (Element::Vlan(node.clone(), bridge, 102), "pve-02 SentKbps"),
        (Element::Iface(node, other_port), ""),
        (knet, "pve-02 LatencyUs"),
        (
            Element::Storage("nas".to_owned()),
            "pve-01 SentKbps, pve-02 SentKbps",
        ),
        (
            Element::Switch(switch.0.clone()),
            "pve-01 SentKbps, pve-02 SentKbps",
        ),
        (Element::Ha, ""),
    ] {
        let problem = v1::Problem {
            subject: Some((&element).into_message()),
            ..v1::Problem::default()
        };
        let mut trends = day(2);
        narrow_to_problem(&mut trends, &problem, &topology);

        let mut left = BTreeSet::new();
        for series in &trends.series {
            left.insert(format!("{} {:?}", series.node, series.metric()));
        }
        assert_eq!(Vec::from_iter(left).join(", "), expected, "{element}");
    }
}
