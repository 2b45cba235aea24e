//! Tests of the real Fleet service over TLS: an agent can act only for the node in its certificate.

use proto::v1;
use proto::v1::agent_message::Message;
use proto::v1::fleet_client::FleetClient;
use proto::v1::query_client::QueryClient;
use quorate_collector::access::permission::refusal::RefusalReason;
use quorate_collector::cluster::keeper::refusal::StreamRefusal;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::fixture::{CLUSTER, ClientCert, Fixture, OTHER, VERSION};

pub(crate) fn hello(node: &str, version: &str) -> v1::Hello {
    v1::Hello {
        cluster: Some(v1::Cluster {
            id: CLUSTER.to_owned(),
            name: "pve".to_owned(),
        }),
        node: node.to_owned(),
        agent: Some(v1::Software {
            version: version.to_owned(),
        }),
        boot_id: OTHER.to_owned(),
        spool_id: vec![9; 16],
        spool_first: 1,
        spool_next: 100,
        authority: None,
        instance: vec![1],
    }
}

/// An open agent stream, with a sender and a receiver for its messages.
pub(crate) struct Line {
    sender: mpsc::Sender<v1::AgentMessage>,
    pub(crate) incoming: Streaming<v1::CollectorMessage>,
}

impl Line {
    pub(crate) async fn open(
        fixture: &Fixture,
        cert: &ClientCert,
        hello: v1::Hello,
    ) -> Result<Self, Status> {
        let (sender, outgoing) = mpsc::channel(8);
        let mut line = Self {
            incoming: FleetClient::new(fixture.connect(cert).await)
                .stream(ReceiverStream::new(outgoing))
                .await?
                .into_inner(),
            sender,
        };
        line.send(Message::Hello(hello)).await;
        line.incoming.message().await?;
        Ok(line)
    }

    pub(crate) async fn send(&self, message: Message) {
        let message = v1::AgentMessage {
            boottime_ms: 1_000,
            message: Some(message),
        };
        self.sender.send(message).await.unwrap();
    }

    async fn ended(&mut self) -> Status {
        loop {
            match self.incoming.message().await {
                Ok(message) => assert!(message.is_some(), "it ended without a word"),
                Err(why) => return why,
            }
        }
    }
}

/// Asserts that an agent's opening `Hello` message is refused with this code, and that the refusal
/// is counted and logged.
async fn refused(
    fixture: &Fixture,
    cert: &ClientCert,
    hello: v1::Hello,
    code: Code,
    reason: RefusalReason,
) {
    let before = fixture.refusals.count(reason);
    let why = Line::open(fixture, cert, hello).await.err().unwrap();
    assert_eq!(why.code(), code, "{why:?}");
    let line = fixture.log.line(why.message()).await;
    let begin = format!("{}: quorate://{CLUSTER}/node/", reason.sentence());
    assert!(
        line.contains(&begin) && line.contains("127.0.0.1:"),
        "{line}"
    );
    assert_eq!(fixture.refusals.count(reason), before + 1);
}

#[tokio::test]
async fn impersonating_a_node_or_cluster_is_refused() {
    let fixture = Fixture::whole().await;
    let good = fixture.agent("pve-01").await;
    let bad = fixture.agent("pve-02").await;
    let mut open = Line::open(&fixture, &good, hello("pve-01", VERSION))
        .await
        .unwrap();
    let hello_as = hello("pve-01", VERSION);
    refused(
        &fixture,
        &bad,
        hello_as,
        Code::PermissionDenied,
        RefusalReason::OtherNode,
    )
    .await;
    let mut elsewhere = hello("pve-02", VERSION);
    elsewhere.cluster.as_mut().unwrap().id = OTHER.to_owned();
    refused(
        &fixture,
        &bad,
        elsewhere,
        Code::PermissionDenied,
        RefusalReason::OtherCluster,
    )
    .await;
    // The impersonated node is not affected.
    open.send(Message::Heartbeat(v1::Heartbeat {
        number: 1,
        ..v1::Heartbeat::default()
    }))
    .await;
    open.incoming.message().await.unwrap().unwrap();
}

#[tokio::test]
async fn agents_of_any_version_are_accepted() {
    let fixture = Fixture::whole().await;
    let cert = fixture.agent("pve-01").await;
    for version in ["0.1.0", "1.3.9", "1.4.0", "1.6.0", "2.0.0"] {
        let open = Line::open(&fixture, &cert, hello("pve-01", version)).await;
        assert!(open.is_ok(), "{version}: {:?}", open.err());
    }
    let (code, reason) = (Code::InvalidArgument, RefusalReason::BadRequest);
    refused(&fixture, &cert, hello("pve-01", "newest"), code, reason).await;
}

#[tokio::test]
async fn invalid_or_oversized_message_ends_the_stream() {
    let fixture = Fixture::whole().await;
    let cert = fixture.agent("pve-01").await;
    let mut line = Line::open(&fixture, &cert, hello("pve-01", VERSION))
        .await
        .unwrap();
    line.send(Message::Hello(hello("pve-01", VERSION))).await;
    assert_eq!(line.ended().await.code(), Code::InvalidArgument);
    fixture
        .log
        .line(&StreamRefusal::SecondHello.to_string())
        .await;
    assert_eq!(fixture.refusals.count(RefusalReason::BadRequest), 1);

    let mut line = Line::open(&fixture, &cert, hello("pve-01", VERSION))
        .await
        .unwrap();
    line.send(Message::Events(v1::Events {
        spool_id: vec![0; 17 << 20],
        events: Vec::new(),
    }))
    .await;
    assert_eq!(line.ended().await.code(), Code::OutOfRange);
    let logged = fixture.log.refused(RefusalReason::TooLarge).await;
    assert!(logged.contains("/node/pve-01"), "{logged}");
    assert_eq!(fixture.refusals.count(RefusalReason::TooLarge), 1);
}

#[tokio::test]
async fn enrolment_at_a_second_collector_is_refused() {
    let fixture = Fixture::whole().await;
    let token = fixture.token(1).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let mut request = crate::fixture::request(&token, "pve-01", &key);
    request.authority = Some(v1::Authority {
        collector: OTHER.to_owned(),
        epoch: 1,
    });
    let why = fixture
        .ask_to_enrol(&token, request.clone())
        .await
        .unwrap_err();
    assert_eq!(why.code(), Code::FailedPrecondition);
    let logged = fixture.log.line(RefusalReason::Authority.sentence()).await;
    for text in [why.message(), &logged] {
        for word in [OTHER, fixture.identities.id(), "quorate-agent leave"] {
            assert!(text.contains(word), "{word:?} is not in: {text}");
        }
    }
    // The token was not used up: it works once the request names no other collector.
    request.authority = None;
    fixture.ask_to_enrol(&token, request).await.unwrap();
}

#[tokio::test]
async fn check_answers_unknown_while_an_agent_reports_another_collector() {
    use facts::name::identity::Role;

    let fixture = Fixture::whole().await;
    let cert = fixture.agent("pve-01").await;
    let operator = fixture.person(Role::Operator, "anna");
    let mut checks = fixture.checks(&operator).await;
    let check = || v1::CheckRequest {
        nodes: vec!["pve-01".to_owned()],
        ..v1::CheckRequest::default()
    };
    let mut message = hello("pve-01", VERSION);
    message.authority = Some(v1::Authority {
        collector: OTHER.to_owned(),
        epoch: 7,
    });
    let _open = Line::open(&fixture, &cert, message).await.unwrap();
    let verdict = checks.check(check()).await.unwrap().into_inner();
    assert_eq!(verdict.answer(), v1::Answer::Unknown);
    assert_eq!(verdict.reasons[0].kind, "authority");
    let _again = Line::open(&fixture, &cert, hello("pve-01", VERSION))
        .await
        .unwrap();
    let verdict = checks.check(check()).await.unwrap().into_inner();
    assert!(
        verdict
            .reasons
            .iter()
            .all(|reason| reason.kind != "authority"),
        "{}",
        verdict.sentence
    );
}

/// Root on a node can query its whole cluster through the agent. The agent itself cannot query
/// anything.
#[tokio::test]
async fn root_on_a_node_can_query_but_its_agent_cannot() {
    let fixture = Fixture::whole().await;
    let cert = fixture.agent("pve-01").await;
    let mut query = QueryClient::new(fixture.connect(&cert).await);
    let asked = v1::GetStatusRequest::default;
    let refused = query.get_status(asked()).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    fixture.log.not_allowed("Query/GetStatus", "agent").await;
    let mut as_root = tonic::Request::new(asked());
    let root = "root".parse().unwrap();
    let header = proto::role::ON_BEHALF_OF;
    as_root.metadata_mut().insert(header, root);
    query.get_status(as_root).await.unwrap();
}
