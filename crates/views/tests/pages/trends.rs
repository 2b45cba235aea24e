//! The history section, for clusters whose corosync is slow during the nightly backup.

use std::fs;
use std::path::Path;

use proto::v1;
use proto::v1::trend_series::Origin;
use views::html::assets;
use views::html::frame::Frame;
use views::html::links::Links;
use views::page::trends::{TrendRange, region};
use views::{Content, Layout, PageContext};

use crate::{checks, sample};

const STEPS: u32 = 288;
const BACKUP: std::ops::Range<u32> = 140..160;

pub(crate) fn day(nodes: usize) -> v1::GetTrendsResponse {
    let at = |step: u32| sample::ago(i64::from(STEPS - step) * 300);
    let mark = |kind: v1::TrendMarkKind, from, to, label: &str| v1::TrendMark {
        kind: kind.into(),
        from_unix_ms: at(from),
        to_unix_ms: at(to),
        label: label.to_owned(),
        problem: (kind == v1::TrendMarkKind::Problem).then_some(7),
    };
    let mut trends = v1::GetTrendsResponse {
        from_unix_ms: at(0),
        step_length_s: 300,
        steps: STEPS,
        marks: vec![
            mark(
                v1::TrendMarkKind::Backup,
                BACKUP.start,
                BACKUP.end,
                "pve-01",
            ),
            mark(v1::TrendMarkKind::Problem, 141, 160, sample::MARKUP),
            mark(v1::TrendMarkKind::Maintenance, 240, 246, "pve-02"),
        ],
        changes: vec![v1::SettingChange {
            at_unix_ms: at(287),
            nodes: vec!["pve-02".to_owned()],
            subject: "bond0".to_owned(),
            setting: "MTU".to_owned(),
            before: "9000".to_owned(),
            after: "1500".to_owned(),
        }],
        ..v1::GetTrendsResponse::default()
    };
    let port = Origin::Port("eno1".to_owned());
    for (node, number) in sample::numbered(nodes).into_iter().zip(0_u32..) {
        for (metric, origin, usual, in_backup) in [
            (v1::Metric::LatencyUs, Origin::Link(0), 200, 4_000),
            (v1::Metric::LatencyUs, Origin::Link(1), 150, 150),
            (v1::Metric::LossPermille, Origin::Link(0), 0, 0),
            (v1::Metric::SentKbps, port.clone(), 90_000, 900_000),
        ] {
            let value = |step: u32| match BACKUP.contains(&step) {
                true => in_backup / (1 + number),
                false => usual + usual * ((step + number) % 7) / 20,
            };
            trends.series.push(v1::TrendSeries {
                metric: metric.into(),
                node: node.clone(),
                origin: Some(origin),
                steps: (0..STEPS).collect(),
                values: (0..STEPS).map(value).collect(),
            });
        }
    }
    trends
}

/// Renders and checks the section as a page, and writes it next to the other samples.
fn render(name: &str, trends: &v1::GetTrendsResponse) -> String {
    let links = Links {
        base: format!("/{name}"),
        cluster: "lab".to_owned(),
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
        operator: None,
        token: "",
        live: "",
    };
    let address = links.node("pve-01");
    let choice = Some((address.as_str(), TrendRange::from_word("")));
    let html = frame.render(&Content {
        title: "History".to_owned(),
        layout: Layout::Full(None),
        regions: vec![region(context, trends, choice)],
        forms: &[],
    });
    checks::check(name, &html, &links.base);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pages");
    let assets = folder.join(name).join("assets");
    fs::create_dir_all(&assets).unwrap();
    fs::write(assets.join(&assets::STYLE.name), assets::STYLE.bytes).unwrap();
    fs::write(assets.with_file_name("index.html"), &html).unwrap();
    html
}

#[test]
fn history_shows_slow_corosync_during_a_backup() {
    for nodes in [2, 8, 32] {
        let html = render(&format!("trends-{nodes}"), &day(nodes));
        assert!(html.len() < 40_000, "{}", html.len());
        assert!(html.contains(r#""backup"><rect x="48.61%" width="6.95%""#));
        assert!(
            html.contains("L140 4L141 4"),
            "the line is high in the band"
        );
        assert!(html.contains("/node/pve-01?cluster=lab&amp;range=7d"));
        let words = checks::words(&html);
        for expected in [
            "0 ms 1 ms 2 ms 3 ms 4 ms 5 ms",
            "link 0 up to 4 ms on pve-01",
            "pve-01 eno1 up to 900 Mbit/s",
            "pve-02 bond0 MTU 9000 → 1500",
            "No packet loss.",
            "No measurements: retransmits,",
        ] {
            assert!(words.contains(expected), "{expected}: {words}");
        }
    }
}

#[test]
fn unreadable_history_does_not_look_healthy() {
    let trends = v1::GetTrendsResponse {
        error: Some(sample::MARKUP.to_owned()),
        ..v1::GetTrendsResponse::default()
    };
    let words = checks::words(&render("trends-unreadable", &trends));
    assert!(words.contains("The history is incomplete"), "{words}");
    assert!(!words.contains("measure"), "{words}");
}

#[test]
fn first_measurement_is_visible() {
    let mut trends = day(2);
    for series in &mut trends.series {
        series.steps = vec![STEPS - 1];
        series.values.truncate(1);
    }

    let html = render("trends-young", &trends);
    assert!(html.contains(r#"data-first="284" data-steps="4""#));
    assert!(html.contains("M287 0.21m-.5 0h.5h.5"));
    assert!(!html.contains("is-backup"));
}
