//! Tests of silencing and acknowledging alerts over real TLS: permissions, results and log lines.

use facts::identity::Role;
use jiff::Timestamp;
use proto::role::ON_BEHALF_OF;
use proto::v1;
use proto::v1::agent_message::Message;
use proto::v1::alerts_client::AlertsClient;
use proto::v1::query_client::QueryClient;
use serde_json::Value;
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

pub(crate) fn silence(rule: &str, subject: &str) -> v1::SilenceRequest {
    v1::SilenceRequest {
        rule: rule.to_owned(),
        subject: subject.to_owned(),
        until_unix_ms: now() + HOUR_MS,
        reason: "new cables".to_owned(),
        ..v1::SilenceRequest::default()
    }
}

fn acknowledge(incident: u64) -> v1::AcknowledgeRequest {
    v1::AcknowledgeRequest {
        incident,
        reason: "the new switch comes tomorrow".to_owned(),
        ..v1::AcknowledgeRequest::default()
    }
}

fn as_root<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let root = "root".parse().unwrap();
    request.metadata_mut().insert(ON_BEHALF_OF, root);
    request
}

async fn silences(alerts: &mut Alerts) -> v1::ListSilencesResponse {
    let list = v1::ListSilencesRequest::default();
    alerts.list_silences(list).await.unwrap().into_inner()
}

fn outcome(response: &v1::AlertResponse) -> v1::Outcome {
    response.outcome.clone().unwrap()
}

#[track_caller]
fn check_not_allowed<T: std::fmt::Debug>(asked: Result<T, Status>) {
    assert_eq!(asked.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test]
async fn operator_can_create_list_and_end_a_silence() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let viewer = fixture.person(Role::Viewer, "grafana");
    let mut anna = alerts(&fixture, &operator).await;

    let asked = anna.silence(silence("bond-*", "pve-0[1-3]")).await;
    let answer = asked.unwrap().into_inner();
    assert_eq!(
        outcome(&answer).status(),
        v1::OutcomeStatus::Done,
        "{answer:?}"
    );
    let made = answer.silence.clone().unwrap();
    assert_eq!((made.id, made.is_active, made.rule()), (1, true, "bond-*"));
    assert_eq!(made.by, "quorate://all/operator/anna");
    assert_eq!(outcome(&answer).summary, made.sentence);
    for part in ["bond-*", "pve-0[1-3]", "anna", "new cables"] {
        assert!(
            outcome(&answer).summary.contains(part),
            "{}",
            outcome(&answer).summary
        );
    }
    let json = serde_json::to_value(&answer).unwrap();
    assert_eq!(json["outcome"]["status"], "done");
    assert_eq!(json["silence"]["id"], 1);
    assert_eq!(json["acknowledgement"], Value::Null);
    let line = fixture.log.line(&outcome(&answer).summary).await;
    for part in ["audit=", "quorate://all/operator/anna", "127.0.0.1:"] {
        assert!(line.contains(part), "{line}");
    }

    let mut grafana = alerts(&fixture, &viewer).await;
    assert_eq!(silences(&mut grafana).await.silences, [made]);
    let mut root = alerts(&fixture, &agent).await;
    let list = as_root(v1::ListSilencesRequest::default());
    let list = root.list_silences(list).await.unwrap().into_inner();
    assert_eq!(list.silences.len(), 1);

    let expire = |id| v1::ExpireRequest {
        id,
        ..v1::ExpireRequest::default()
    };
    let ended = anna.expire(expire(1)).await.unwrap().into_inner();
    assert_eq!(
        outcome(&ended).status(),
        v1::OutcomeStatus::Done,
        "{ended:?}"
    );
    let over = ended.silence.unwrap();
    assert!(!over.is_active);
    assert_eq!(over.ended_by(), "quorate://all/operator/anna");
    let list = silences(&mut grafana).await;
    assert!(!list.silences[0].is_active, "{list:?}");
    let json = serde_json::to_value(&list).unwrap();
    assert_eq!(json["silences"][0]["is_active"], false);
    let again = anna.expire(expire(1)).await.unwrap().into_inner();
    assert_eq!(outcome(&again).status(), v1::OutcomeStatus::Refused);
    fixture.log.line(&outcome(&again).summary).await;
}

fn bond_with_one_port() -> v1::Fact {
    let json = r#"[{"name":"bond0","slaves":[
        {"name":"eno1","mii_status":"up","speed_unknown":false},
        {"name":"eno2","mii_status":"down","speed_unknown":false}]}]"#;
    v1::Fact {
        family: v1::Family::Bonds.into(),
        read_at_boottime_ms: 999,
        state: Some(v1::fact::State::Known(v1::Known {
            json: json.to_owned(),
            at_unix_ms: now(),
            problems: Vec::new(),
        })),
    }
}

/// Waits for a `bond-degraded` incident that satisfies `is_so`.
async fn incident(
    fixture: &Fixture,
    cert: &ClientCert,
    line: &Line,
    is_so: fn(&v1::Incident) -> bool,
) -> v1::Incident {
    let mut query = QueryClient::new(fixture.connect(cert).await);
    let mut number = 0;
    wait_until("the incident", async || {
        number += 1;
        line.send(Message::Heartbeat(v1::Heartbeat {
            number,
            revision: 1,
            ..v1::Heartbeat::default()
        }))
        .await;
        let status = query.get_status(v1::GetStatusRequest::default()).await;
        let clusters = status.unwrap().into_inner().clusters.into_iter();
        let mut all = clusters.flat_map(|cluster| cluster.incidents);
        let is_it = |one: &v1::Incident| one.rule == "bond-degraded" && is_so(one);
        all.find(is_it)
    })
    .await
}

#[tokio::test]
async fn incident_shows_its_acknowledgement_and_silence() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let line = Line::open(&fixture, &agent, hello("pve-01", VERSION)).await;
    let line = line.unwrap();
    let facts = vec![bond_with_one_port()];
    line.send(Message::Report(v1::Report { revision: 1, facts }))
        .await;
    let open = incident(&fixture, &operator, &line, |_| true).await;
    assert_eq!((open.acknowledgement, open.silence), (None, None));

    let mut anna = alerts(&fixture, &operator).await;
    let answer = anna.acknowledge(acknowledge(open.number)).await;
    let answer = answer.unwrap().into_inner();
    assert_eq!(
        outcome(&answer).status(),
        v1::OutcomeStatus::Done,
        "{answer:?}"
    );
    let known = answer.acknowledgement.clone().unwrap();
    assert_eq!(known.incident, open.number);
    // A silence for a node's name matches the incidents of everything on that node.
    for (rule, subject) in [("", "pve-01"), ("vlan-*", "")] {
        let made = anna.silence(silence(rule, subject)).await.unwrap();
        assert_eq!(
            outcome(&made.into_inner()).status(),
            v1::OutcomeStatus::Done
        );
    }
    let silenced = incident(&fixture, &operator, &line, |one| one.silence.is_some()).await;
    assert_eq!(silenced.acknowledgement.as_ref(), Some(&known));
    assert_eq!(silenced.silence.unwrap().subject(), "pve-01");
    let list = silences(&mut anna).await;
    assert_eq!(list.acknowledgements, [known]);
    assert_eq!(list.silences.len(), 2);
    fixture.log.line(&outcome(&answer).summary).await;
}

#[tokio::test]
async fn only_operators_can_manage_silences_or_acknowledge_incidents() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let viewer = fixture.person(Role::Viewer, "grafana");
    let expire = v1::ExpireRequest::default;

    let mut grafana = alerts(&fixture, &viewer).await;
    check_not_allowed(grafana.silence(silence("bond-*", "")).await);
    check_not_allowed(grafana.expire(expire()).await);
    check_not_allowed(grafana.acknowledge(acknowledge(1)).await);
    fixture.log.not_allowed("Alerts/Silence", "viewer").await;

    let mut node = alerts(&fixture, &agent).await;
    check_not_allowed(node.silence(as_root(silence("bond-*", ""))).await);
    check_not_allowed(node.expire(as_root(expire())).await);
    check_not_allowed(node.acknowledge(as_root(acknowledge(1))).await);
    fixture
        .log
        .not_allowed("Alerts/Expire", "node-operator")
        .await;

    check_not_allowed(node.silence(silence("bond-*", "")).await);
    let list = v1::ListSilencesRequest::default();
    check_not_allowed(node.list_silences(list).await);
    fixture
        .log
        .not_allowed("Alerts/ListSilences", "agent")
        .await;
    assert_eq!(silences(&mut grafana).await.silences, []);
}

#[tokio::test]
async fn invalid_silences_and_acknowledgements_are_rejected() {
    let fixture = Fixture::whole().await;
    fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let mut anna = alerts(&fixture, &operator).await;

    let unknown = anna.acknowledge(acknowledge(7)).await.unwrap().into_inner();
    assert_eq!(outcome(&unknown).status(), v1::OutcomeStatus::Refused);
    let past = v1::SilenceRequest {
        until_unix_ms: now() - HOUR_MS,
        ..silence("bond-*", "")
    };
    let far = v1::SilenceRequest {
        until_unix_ms: i64::MAX,
        ..silence("bond-*", "")
    };
    let of_one = v1::SilenceRequest {
        incident: Some(7),
        ..silence("", "")
    };
    for refused in [silence("", " "), past, far, of_one] {
        let answer = anna.silence(refused.clone()).await.unwrap().into_inner();
        assert_eq!(
            outcome(&answer).status(),
            v1::OutcomeStatus::Refused,
            "{refused:?}"
        );
        assert_eq!(answer.silence, None);
    }

    let nameless = v1::SilenceRequest {
        reason: " ".to_owned(),
        ..silence("bond-*", "")
    };
    let long = v1::SilenceRequest {
        reason: "x".repeat(501),
        ..silence("bond-*", "")
    };
    for bad in [silence("bond-[", ""), silence("", "a\nb"), nameless, long] {
        let error = anna.silence(bad.clone()).await.unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument, "{bad:?}: {error}");
    }
    let elsewhere = v1::ListSilencesRequest {
        cluster: "elsewhere".to_owned(),
    };
    let error = anna.list_silences(elsewhere).await.unwrap_err();
    assert_eq!(error.code(), Code::NotFound);
    assert_eq!(silences(&mut anna).await.silences, []);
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
async fn silence_is_accepted_while_another_collector_claims_the_cluster() {
    let fixture = Fixture::whole().await;
    let cert = fixture.agent("pve-01").await;
    let mut contesting = hello("pve-01", VERSION);
    contesting.authority = Some(v1::Authority {
        epoch: 7,
        ..fixture.identities.authority()
    });
    let _open = Line::open(&fixture, &cert, contesting).await.unwrap();
    let operator = fixture.person(Role::Operator, "anna");
    let mut anna = alerts(&fixture, &operator).await;
    let answer = anna.silence(silence("bond-*", "")).await.unwrap();
    assert_eq!(
        outcome(&answer.into_inner()).status(),
        v1::OutcomeStatus::Done
    );
    let list = anna.list_silences(v1::ListSilencesRequest::default()).await;
    assert_eq!(list.unwrap().into_inner().silences.len(), 1);
}
