//! Tests of mutes over real TLS: permissions, results and log lines.

use facts::name::identity::Role;
use jiff::Timestamp;
use proto::role::ON_BEHALF_OF;
use proto::v1;
use proto::v1::OutcomeStatus::{Done, Refused};
use proto::v1::agent_message::Message;
use proto::v1::alerts_client::AlertsClient;
use proto::v1::query_client::QueryClient;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::fixture::{ClientCert, Fixture, VERSION};
use crate::fleet::{Line, hello};
use crate::wait::wait_until;

type Alerts = AlertsClient<Channel>;

const HOUR_MS: i64 = 3_600_000;

pub(crate) async fn alerts(fixture: &Fixture, cert: &ClientCert) -> Alerts {
    AlertsClient::new(fixture.connect(cert).await)
}

fn now() -> i64 {
    Timestamp::now().as_millisecond()
}

pub(crate) fn mute(problem: u64) -> v1::MuteRequest {
    v1::MuteRequest {
        problem,
        until_unix_ms: now() + HOUR_MS,
        reason: "new cables".to_owned(),
        ..v1::MuteRequest::default()
    }
}

fn unmute(problem: u64) -> v1::UnmuteRequest {
    v1::UnmuteRequest {
        problem,
        cluster: String::new(),
    }
}

fn as_root<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let root = "root".parse().unwrap();
    request.metadata_mut().insert(ON_BEHALF_OF, root);
    request
}

async fn mutes(alerts: &mut Alerts) -> v1::ListMutesResponse {
    let list = v1::ListMutesRequest::default();
    alerts.list_mutes(list).await.unwrap().into_inner()
}

#[track_caller]
fn check(
    response: Result<tonic::Response<v1::MuteResponse>, Status>,
    status: v1::OutcomeStatus,
) -> String {
    let outcome = response.unwrap().into_inner().outcome.unwrap();
    assert_eq!(outcome.status(), status, "{outcome}");
    outcome.summary
}

#[track_caller]
fn check_not_allowed<T: std::fmt::Debug>(asked: Result<T, Status>) {
    assert_eq!(asked.unwrap_err().code(), Code::PermissionDenied);
}

fn bond_with_one_port() -> v1::Fact {
    let json = r#"[{"name":"bond0","slaves":[
        {"name":"eno1","mii_status":"up"},
        {"name":"eno2","mii_status":"down"}]}]"#;
    v1::Fact {
        family: v1::Family::Bonds.into(),
        read_at_boottime_ms: 999,
        state: Some(v1::fact::State::Known(v1::Known {
            json: json.to_owned(),
            at_unix_ms: now(),
            problems: Vec::new(),
            format: 1,
        })),
    }
}

/// Waits for a `bond-degraded` problem that satisfies `is_so`.
async fn problem(
    fixture: &Fixture,
    cert: &ClientCert,
    line: &Line,
    is_so: fn(&v1::Problem) -> bool,
) -> v1::Problem {
    let mut query = QueryClient::new(fixture.connect(cert).await);
    let mut number = 0;
    wait_until("the problem", async || {
        number += 1;
        line.send(Message::Heartbeat(v1::Heartbeat {
            number,
            ..v1::Heartbeat::default()
        }))
        .await;
        let status = query.get_status(v1::GetStatusRequest::default()).await;
        let clusters = status.unwrap().into_inner().clusters.into_iter();
        let mut all = clusters.flat_map(|cluster| cluster.problems);
        let is_it = |one: &v1::Problem| one.rule == "bond-degraded" && is_so(one);
        all.find(is_it)
    })
    .await
}

/// Reports a degraded bond, and returns the number of its problem.
pub(crate) async fn open_problem(fixture: &Fixture, cert: &ClientCert, line: &Line) -> u64 {
    let facts = vec![bond_with_one_port()];
    line.send(Message::Report(v1::Report { facts })).await;
    problem(fixture, cert, line, |open| open.mute.is_none())
        .await
        .number
}

#[tokio::test]
async fn operator_can_mute_accept_and_unmute() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let line = Line::open(&fixture, &agent, hello("pve-01", VERSION))
        .await
        .unwrap();
    let number = open_problem(&fixture, &operator, &line).await;
    let mut anna = alerts(&fixture, &operator).await;

    let summary = check(anna.mute(mute(number)).await, Done);
    assert!(fixture.log.line(&summary).await.contains("audit="));
    let shown = problem(&fixture, &operator, &line, |open| open.mute.is_some())
        .await
        .mute
        .unwrap();
    assert_eq!(shown.by, "quorate://all/operator/anna");

    let mut root = alerts(&fixture, &agent).await;
    let list = root
        .list_mutes(as_root(v1::ListMutesRequest::default()))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(list.mutes, [shown]);

    let accepting = v1::MuteRequest {
        accept: true,
        reason: String::new(),
        ..mute(number)
    };
    check(anna.mute(accepting.clone()).await, Done);
    check(anna.mute(mute(number)).await, Done);
    assert!(!mutes(&mut anna).await.mutes[0].accepts);

    check(anna.mute(accepting).await, Done);
    let list = mutes(&mut anna).await;
    assert_eq!((list.mutes.len(), list.mutes[0].accepts), (1, true));

    check(anna.unmute(unmute(number)).await, Done);
    assert_eq!(mutes(&mut anna).await, v1::ListMutesResponse::default());
    check(anna.unmute(unmute(number)).await, Refused);
}

#[tokio::test]
async fn lookup_gives_the_problems_of_a_thing() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let other = fixture.agent("pve-02").await;
    let viewer = fixture.person(Role::Viewer, "grafana");
    let _other = Line::open(&fixture, &other, hello("pve-02", VERSION))
        .await
        .unwrap();
    let line = Line::open(&fixture, &agent, hello("pve-01", VERSION))
        .await
        .unwrap();
    let number = open_problem(&fixture, &viewer, &line).await;

    let names = vec!["pve-01".to_owned(), "pve-02".to_owned(), number.to_string()];
    let mut query = QueryClient::new(fixture.connect(&viewer).await);
    let found = query
        .find_things(v1::FindThingsRequest {
            names,
            ..v1::FindThingsRequest::default()
        })
        .await;
    let things = found.unwrap().into_inner().things;
    assert_eq!(
        Vec::from_iter(things.iter().map(|thing| thing.problems.contains(&number))),
        [true, false, true]
    );
}

#[tokio::test]
async fn only_operators_can_mute() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let viewer = fixture.person(Role::Viewer, "grafana");

    let mut grafana = alerts(&fixture, &viewer).await;
    let refused = grafana.mute(mute(1)).await;
    let words = refused.as_ref().unwrap_err().message();
    assert!(words.starts_with("a viewer can only read"), "{words}");
    check_not_allowed(refused);
    check_not_allowed(grafana.unmute(unmute(1)).await);
    fixture.log.not_allowed("Alerts/Mute", "viewer").await;

    let mut node = alerts(&fixture, &agent).await;
    check_not_allowed(node.mute(as_root(mute(1))).await);
    let accepting = v1::MuteRequest {
        accept: true,
        ..mute(1)
    };
    check_not_allowed(node.mute(as_root(accepting)).await);
    check_not_allowed(node.unmute(as_root(unmute(1))).await);
    fixture
        .log
        .not_allowed("Alerts/Unmute", "node-operator")
        .await;

    check_not_allowed(node.mute(mute(1)).await);
    check_not_allowed(node.list_mutes(v1::ListMutesRequest::default()).await);
    fixture.log.not_allowed("Alerts/ListMutes", "agent").await;
    assert_eq!(mutes(&mut grafana).await.mutes, []);
}

#[tokio::test]
async fn invalid_mutes_are_rejected() {
    let fixture = Fixture::whole().await;
    fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let mut anna = alerts(&fixture, &operator).await;

    for accept in [false, true] {
        check(
            anna.mute(v1::MuteRequest { accept, ..mute(7) }).await,
            Refused,
        );
    }
    for reason in ["x".repeat(501), "a\nb".to_owned()] {
        let error = anna
            .mute(v1::MuteRequest { reason, ..mute(7) })
            .await
            .unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument, "{error}");
    }

    let elsewhere = v1::ListMutesRequest {
        cluster: "elsewhere".to_owned(),
    };
    let error = anna.list_mutes(elsewhere).await.unwrap_err();
    assert_eq!(error.code(), Code::NotFound);
    assert_eq!(mutes(&mut anna).await.mutes, []);
}

#[tokio::test]
async fn status_lists_receivers_with_pending_alerts() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let _open = Line::open(&fixture, &agent, hello("pve-01", VERSION))
        .await
        .unwrap();
    let mut root = QueryClient::new(fixture.connect(&agent).await);
    let status = root
        .get_status(as_root(v1::GetStatusRequest::default()))
        .await;
    let list = status.unwrap().into_inner().clusters.remove(0);
    let listed: Vec<(&str, Option<u64>, &str)> = list
        .receivers
        .iter()
        .map(|one| (one.name.as_str(), one.pending, one.error()))
        .collect();
    assert_eq!(
        listed,
        [
            ("ops-mail", Some(0), ""),
            ("ops-slack", Some(0), "answered 403")
        ]
    );
    assert_eq!(list.undelivered_alerts, Some(0));
}

#[tokio::test]
async fn mute_is_accepted_while_another_collector_claims_the_cluster() {
    let fixture = Fixture::whole().await;
    let cert = fixture.agent("pve-01").await;
    let mut contesting = hello("pve-01", VERSION);
    contesting.authority = Some(v1::Authority {
        epoch: 7,
        ..fixture.identities.authority()
    });
    let line = Line::open(&fixture, &cert, contesting).await.unwrap();
    let operator = fixture.person(Role::Operator, "anna");
    let mut anna = alerts(&fixture, &operator).await;
    let number = open_problem(&fixture, &operator, &line).await;
    check(anna.mute(mute(number)).await, Done);

    // Only the collector that decides can change verdicts.
    let accepting = v1::MuteRequest {
        accept: true,
        ..mute(number)
    };
    check(anna.mute(accepting).await, v1::OutcomeStatus::Unknown);
    let list = anna.list_mutes(v1::ListMutesRequest::default()).await;
    assert_eq!(list.unwrap().into_inner().mutes.len(), 1);
}
