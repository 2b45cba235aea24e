//! Tests that the role table in the code matches the docs and is enforced by the listener.

use expect_test::expect;
use facts::name::identity::Role;
use proto::role::ON_BEHALF_OF;
use proto::v1;
use proto::v1::query_client::QueryClient;
use quorate_collector::access::permission::refusal::RefusalReason;
use quorate_collector::access::permission::role::{Caller, MATRIX};
use tonic::{Code, Request};

use crate::fixture::Fixture;

const SECURITY: &str = include_str!("../../../docs/reference/security.md");

#[test]
fn role_table_matches_the_docs() {
    let head = format!(
        "| methods | {} |",
        Caller::ALL.map(Caller::as_str).join(" | ")
    );
    let lines = SECURITY.lines().skip_while(|line| *line != head);

    // Methods with the same rights share a row.
    let mut rows = Vec::new();
    for line in lines.skip(2).take_while(|line| line.starts_with('|')) {
        let (methods, cells) = line.trim_start_matches("| ").split_once(" | ").unwrap();
        let methods = methods.split(", ");
        rows.extend(methods.map(|method| format!("| {method} | {cells}")));
    }
    let mut expect: Vec<String> = MATRIX
        .iter()
        .map(|(method, scopes)| {
            let cells = scopes.map(|scope| scope.as_str()).join(" | ");
            format!("| `{method}` | {cells} |")
        })
        .collect();
    rows.sort_unstable();
    expect.sort_unstable();
    assert_eq!(rows, expect, "docs/reference/security.md, below {head}");
}

/// A method that is missing from the permission table is denied to everybody, which could go
/// unnoticed for long.
#[test]
fn every_grpc_method_is_in_the_permission_table() {
    let files = [
        include_str!("../../../proto/proto/quorate/v1/alerts.proto"),
        include_str!("../../../proto/proto/quorate/v1/fleet.proto"),
        include_str!("../../../proto/proto/quorate/v1/checks.proto"),
        include_str!("../../../proto/proto/quorate/v1/page.proto"),
        include_str!("../../../proto/proto/quorate/v1/query.proto"),
    ];
    let mut methods = Vec::new();
    let mut service = "";
    for line in files.iter().flat_map(|text| text.lines()) {
        match Vec::from_iter(line.trim().split([' ', '(']))[..] {
            ["service", name, ..] => service = name,
            ["rpc", name, ..] => methods.push(format!("quorate.v1.{service}/{name}")),
            _ => {}
        }
    }
    let rows = MATRIX.iter().map(|(method, _)| *method);
    let rows: Vec<&str> = rows.filter(|method| method.contains('/')).collect();
    methods.sort_unstable();
    let mut sorted = rows.clone();
    sorted.sort_unstable();
    assert_eq!(sorted, methods);
}

pub(crate) fn as_root<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let root = "root".parse().unwrap();
    request.metadata_mut().insert(ON_BEHALF_OF, root);
    request
}

fn check(nodes: &[&str]) -> v1::CheckRequest {
    v1::CheckRequest {
        nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
        action: v1::Action::Reboot.into(),
        ..v1::CheckRequest::default()
    }
}

pub(crate) fn begin(nodes: &[&str]) -> v1::BeginRequest {
    v1::BeginRequest {
        check: Some(check(nodes)),
        reason: "kernel".to_owned(),
        ..v1::BeginRequest::default()
    }
}

#[tokio::test]
async fn root_on_a_node_can_check_any_node_but_begin_maintenance_only_on_its_own() {
    let fixture = Fixture::open().await;
    let cert = fixture.agent("pve-01").await;
    let mut checks = fixture.checks(&cert).await;

    let verdict = checks.check(as_root(check(&["pve-02"]))).await.unwrap();
    let verdict = verdict.into_inner();
    assert_eq!(verdict.answer(), v1::Answer::Unknown);
    assert!(verdict.sentence.starts_with("UNKNOWN - "));
    let own = checks.begin(as_root(begin(&["pve-01"]))).await.unwrap();
    let own = own.into_inner();
    assert_eq!(own.verdict.unwrap().answer(), v1::Answer::Unknown);
    assert_eq!(own.maintenance, None);
    fixture.log.line("root@pve-01 at ").await;

    let mut why = String::new();
    for nodes in [&["pve-02"][..], &["pve-01", "pve-02"]] {
        let refused = checks.begin(as_root(begin(nodes))).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
        refused.message().clone_into(&mut why);
    }
    expect!["pve-01 can do this only for itself, not for pve-02"].assert_eq(&why);
    fixture.log.line(&format!("root@pve-01: {why}")).await;
    let end = v1::EndRequest {
        node: "pve-02".to_owned(),
        ..v1::EndRequest::default()
    };
    let refused = checks.end(as_root(end)).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let refused = checks.r#break(as_root(v1::BreakRequest::default())).await;
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    fixture
        .log
        .not_allowed("Checks/Break", "node-operator")
        .await;
    fixture.assert_serves(&cert).await;
}

#[tokio::test]
async fn agent_cannot_ask_for_a_check() {
    let fixture = Fixture::open().await;
    let cert = fixture.agent("pve-01").await;
    let mut checks = fixture.checks(&cert).await;
    let refused = checks.check(check(&["pve-01"])).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let mut other = Request::new(check(&["pve-01"]));
    let somebody = "somebody".parse().unwrap();
    other.metadata_mut().insert(ON_BEHALF_OF, somebody);
    let refused = checks.check(other).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    fixture.log.not_allowed("Checks/Check", "agent").await;
}

#[tokio::test]
async fn viewer_is_read_only() {
    let fixture = Fixture::open().await;
    let cert = fixture.agent("pve-01").await;
    let viewer = fixture.person(Role::Viewer, "grafana");
    let mut checks = fixture.checks(&viewer).await;
    checks.check(check(&["pve-01"])).await.unwrap();
    let maintenances = v1::ListMaintenancesRequest::default();
    checks.list_maintenances(maintenances).await.unwrap();
    let refused = checks.begin(begin(&["pve-01"])).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let line = fixture.log.not_allowed("Checks/Begin", "viewer").await;
    assert!(line.contains("quorate://all/viewer/grafana"), "{line}");
    let refused = checks.check(as_root(check(&["pve-01"]))).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let refused = fixture.stream(&viewer).await.err().unwrap();
    assert_eq!(refused.code(), Code::PermissionDenied);
    fixture.assert_serves(&cert).await;
}

#[tokio::test]
async fn operator_can_break_a_maintenance_but_cannot_open_an_agent_stream() {
    let fixture = Fixture::open().await;
    let cert = fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let mut checks = fixture.checks(&operator).await;
    let asked = v1::BreakRequest {
        node: "pve-01".to_owned(),
        reason: "gone for good".to_owned(),
        ..v1::BreakRequest::default()
    };
    let answer = checks.r#break(asked).await.unwrap().into_inner();
    // There is no verdict, because the node has not reported yet.
    assert_eq!(answer.verdict, None);
    expect!["UNKNOWN - the collector knows no node pve-01 in this cluster"]
        .assert_eq(&answer.outcome.unwrap().to_string());
    fixture.log.line("quorate://all/operator/anna at ").await;
    let refused = fixture.stream(&operator).await.err().unwrap();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let unknown = v1::CheckRequest {
        cluster: "elsewhere".to_owned(),
        ..check(&["pve-01"])
    };
    let refused = checks.check(unknown).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotFound);
    let nobody = checks.check(check(&[])).await.unwrap_err();
    assert_eq!(nobody.code(), Code::InvalidArgument);
    fixture.assert_serves(&cert).await;
}

#[tokio::test]
#[ignore = "long: makes 6,000 calls"]
async fn quota_limits_only_the_busy_viewer() {
    let fixture = Fixture::whole().await;
    let (viewer, other) = (
        fixture.person(Role::Viewer, "grafana"),
        fixture.person(Role::Viewer, "anna"),
    );
    let busy = fixture.connect(&viewer).await;
    let is_over_quota = async |channel| {
        let answer = QueryClient::new(channel)
            .list_risks(v1::ListRisksRequest::default())
            .await;
        answer.unwrap_err().code() == Code::ResourceExhausted
    };
    for _ in 0..6_000 {
        assert!(!is_over_quota(busy.clone()).await);
    }
    assert!(is_over_quota(busy).await);

    // The limit covers other methods and connections too.
    let refused = fixture
        .checks(&viewer)
        .await
        .check(check(&["pve-01"]))
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::ResourceExhausted);
    assert!(!is_over_quota(fixture.connect(&other).await).await);
    fixture.log.refused(RefusalReason::TooManyQuestions).await;
}
