use std::collections::BTreeMap;

use facts::corosync::Corosync;
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::report::reading::Reading;
use facts::report::{Fact, Family};
use health::cluster::ConnectionState;
use health::cluster::HeldFact;
use health::element::{CollectorPart, Element};
use judge::maintenance::record::Maintenances;
use views::convert::IntoMessage as _;

use super::*;
use crate::access::permission::refusal::RefusalReason;
use crate::cluster::keeper::view::{ClusterView, NodeView};
use crate::cluster::keeper::{CollectorRole, Now};
use crate::cluster::rival::Claim;
use crate::store::ledger::decision::Revision;
use table::ALL;

pub(super) const NOW: Now = Now {
    mono_ms: 10_000_000,
    unix_ms: 1_800_000_000_000,
};

/// A node's state, its partition's quorum and votes, and the age of its last report.
type NodeSample = (ConnectionState, Option<(bool, u32)>, u64);

fn node((connection, votes, ago_ms): NodeSample) -> Arc<NodeView> {
    let corosync = votes.map(|(is_quorate, votes)| Corosync {
        quorate: Some(is_quorate),
        total_votes: Some(votes),
        quorum: Some(2),
        expected_votes: Some(3),
        ..Corosync::default()
    });
    let aged = |corosync| HeldFact {
        fact: Arc::new(Fact::Corosync(Reading::Known {
            value: corosync,
            at: Timestamp::UNIX_EPOCH,
            problems: Vec::new(),
        })),

        read_at_ms: (NOW.mono_ms - ago_ms).cast_signed(),
    };
    let facts = corosync.map(|corosync| (Family::Corosync, aged(corosync)));
    Arc::new(NodeView {
        connection,
        heard_at_ms: (connection != ConnectionState::NeverHeard).then_some(NOW.mono_ms - ago_ms),
        agent_version: String::new(),
        skew_ms: None,
        boot_id: String::new(),
        booted_at_ms: 0,
        facts: Arc::new(facts.into_iter().collect()),
        events_kept: 0,
        dropped: None,
    })
}

pub(super) fn view(name: &str, samples: &[NodeSample]) -> ClusterView {
    let nodes = (1..).zip(samples);
    let named = |(number, samples): (u32, &NodeSample)| {
        let name = NodeName::new(format!("pve-{number:02}")).unwrap();
        (name, node(*samples))
    };
    ClusterView {
        cluster: ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap(),
        name: name.to_owned(),
        own: CollectorRole {
            collector: String::new(),
            epoch: 1,
            member_epoch: None,
        },
        claim: Claim::Held,
        nodes: nodes.map(named).collect::<BTreeMap<_, _>>(),
        ledger_error: None,
        seen: Arc::default(),
        declared: Default::default(),
        found: Arc::default(),
        recovering: [].into(),
        unconfirmed: [].into(),
        problems: Arc::default(),
        maintenances: Some(Arc::new(Maintenances::default())),
        alerts: Arc::default(),
        alerts_kept: Arc::default(),
        are_alerts_kept: true,
        well_since_ms: None,
        steps_waiting: 0,
        revision: Revision(7),
        last_place: 42,
        too_large: Default::default(),
    }
}

const CONNECTED: NodeSample = (ConnectionState::Connected, Some((true, 3)), 1_500);

pub(super) fn picture(views: Vec<ClusterView>) -> MetricsSnapshot {
    let views = views.into_iter().map(Arc::new);
    MetricsSnapshot {
        version: "0.1.0",
        started_unix_s: 1_799_999_000,
        can_write: true,
        ledger_bytes: Some(4_096),
        connections: 3,
        refusals: vec![(RefusalReason::NoCertificate, 2)],
        given: [("GO", 1), ("WARN", 0), ("NO-GO", 2), ("UNKNOWN", 0)],
        receivers: vec![
            proto::v1::Receiver {
                name: "slack-ops".to_owned(),
                kind: "slack".to_owned(),
                ..proto::v1::Receiver::default()
            },
            proto::v1::Receiver {
                name: "mail-ops".to_owned(),
                kind: "mail".to_owned(),
                failing_since_unix_ms: Some(1_799_999_999_500),
                error: Some("550 secret".to_owned()),
                ..proto::v1::Receiver::default()
            },
        ],
        collector_problems: vec![proto::v1::Problem {
            rule: "collector-receiver".to_owned(),
            subject: Some(
                (&Element::Collector(CollectorPart::Receiver("mail-ops".to_owned())))
                    .into_message(),
            ),
            ..proto::v1::Problem::default()
        }],
        clusters: views.map(|view| ClusterMetrics::new(view, NOW)).collect(),
    }
}

fn written(view: ClusterView) -> String {
    render_snapshot(&picture(vec![view]))
}

/// Returns the samples whose name starts with `names`, without the cluster's labels.
fn values(text: &str, names: &str) -> Vec<String> {
    let cluster = "cluster=\"pve\",cluster_id=\"0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c\"";
    let lines = text.lines().filter(|line| line.starts_with(names));
    lines.map(|line| line.replace(cluster, "")).collect()
}

#[test]
fn rendered_metrics_match_the_expected_text() {
    let text = written(view(
        "pve",
        &[CONNECTED, (ConnectionState::Silent, None, 90_000)],
    ));
    let without_help: Vec<&str> = text
        .lines()
        .filter(|line| !line.starts_with("# HELP"))
        .collect();
    expect_test::expect_file!["two-nodes.txt"].assert_eq(&without_help.join("\n"));
}

#[test]
fn unknown_values_are_omitted() {
    let nobody = view("pve", &[(ConnectionState::Silent, Some((true, 3)), 90_000)]);
    let output = written(nobody);
    assert_eq!(values(&output, "quorate_cluster_votes"), [""; 0]);
    assert_eq!(values(&output, "quorate_cluster_quorate"), [""; 0]);
    let unread = ClusterView {
        maintenances: None,
        ..view("pve", &[CONNECTED, (ConnectionState::NeverHeard, None, 0)])
    };
    let output = written(unread);
    for name in ["problems", "maintenance", "events", "ledger", "alerts"] {
        assert_eq!(values(&output, &format!("quorate_cluster_{name}")), [""; 0]);
    }
    assert_eq!(
        values(&output, "quorate_node_last_heard"),
        ["quorate_node_last_heard_age_seconds{,node=\"pve-01\"} 1.5"]
    );
    let not_written = ClusterView {
        are_alerts_kept: false,
        ..view("pve", &[CONNECTED])
    };
    assert_eq!(
        values(&written(not_written), "quorate_cluster_problems"),
        [""; 0]
    );
    let no_size = MetricsSnapshot {
        ledger_bytes: None,
        ..picture(Vec::new())
    };
    let output = render_snapshot(&no_size);
    assert_eq!(values(&output, "quorate_ledger_size_bytes"), [""; 0]);
}

#[test]
fn collector_with_a_rival_exports_alert_metrics_but_no_maintenance_metric() {
    let mut contested = view("pve", &[CONNECTED]);
    contested.claim = Claim::Contested;
    let output = written(contested);
    assert_eq!(
        values(&output, "quorate_cluster_authority"),
        ["quorate_cluster_authority{} 0"]
    );
    assert_eq!(values(&output, "quorate_cluster_maintenance"), [""; 0]);
    assert_eq!(values(&output, "quorate_cluster_alerts").len(), 2);
}

#[track_caller]
fn check_votes(samples: &[NodeSample], expect: &[&str]) {
    let output = written(view("pve", samples));
    let names = ["quorate", "votes{", "votes_margin"];
    let found = names
        .iter()
        .flat_map(|name| values(&output, &format!("quorate_cluster_{name}")));
    let found: Vec<String> = found
        .map(|line| line.replace("quorate_cluster_", "").replace("{}", ""))
        .collect();
    assert_eq!(found, expect);
}

#[test]
fn vote_metrics_use_the_lowest_count_among_quorate_nodes() {
    let with = |votes| (ConnectionState::Connected, Some(votes), 1_000);
    let (whole, small) = (with((true, 3)), with((false, 1)));
    check_votes(
        &[whole, whole, small],
        &["quorate 1", "votes 3", "votes_margin 1"],
    );
    check_votes(
        &[whole, with((true, 2))],
        &["quorate 1", "votes 2", "votes_margin 0"],
    );
    check_votes(&[small, small], &["quorate 0", "votes 1"]);
    check_votes(
        &[(ConnectionState::Connected, Some((true, 3)), 3_600_000)],
        &[],
    );
}

#[test]
fn label_values_are_escaped() {
    let output = written(view("a \"b\"\\ c", &[CONNECTED]));
    assert!(
        output.contains("quorate_cluster_quorate{cluster=\"a \\\"b\\\"\\\\ c\",cluster_id="),
        "{output}"
    );
}

#[test]
fn receiver_errors_are_not_exposed() {
    let output = written(view("pve", &[CONNECTED]));
    assert!(!output.contains("secret"), "{output}");
}

#[test]
fn docs_list_every_metric_and_refusal_reason() {
    let page = include_str!("../../../../docs/reference/metrics.md");
    let (_, section) = page.split_once("## All metrics").unwrap();
    let shown: Vec<&str> = section
        .split('`')
        .filter(|word| word.starts_with("quorate_"))
        .collect();
    let names: Vec<&str> = ALL.iter().map(|family| family.name).collect();
    assert_eq!(shown, names);
    let reasons: Vec<String> = RefusalReason::ALL
        .iter()
        .map(|reason| format!("`{}`", reason.label()))
        .collect();
    let reasons = format!(": {}.", reasons.join(", "));
    assert!(page.replace('\n', " ").contains(&reasons), "{reasons}");
}

#[test]
fn dashboard_uses_only_existing_metrics() {
    let dashboard = include_str!("../../../../packaging/monitoring/grafana-dashboard.json");
    for word in dashboard.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_') {
        let exists = ALL.iter().any(|family| family.name == word);
        assert!(exists || !word.starts_with("quorate_"), "{word}");
    }
}

#[test]
fn metrics_for_a_thousand_clusters_render_within_seconds() {
    let of_eight = view("pve", &[CONNECTED; 8]);
    let views = (0..1_000).map(|number| ClusterView {
        cluster: ClusterId::new(format!("{number:08x}-6a36-4d0a-9f3c-0c6f7f1e2d3c")).unwrap(),
        ..of_eight.clone()
    });
    let picture = picture(views.collect());
    let begun = Instant::now();
    let text = render_snapshot(&picture);
    let took = begun.elapsed();
    assert_eq!(
        text.matches("\nquorate_node_last_heard_age_seconds{")
            .count(),
        8_000
    );
    // An unoptimised build takes half a second; a quadratic algorithm would take minutes.
    assert!(took.as_secs() < 20, "{took:?}");
}
