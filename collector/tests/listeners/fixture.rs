//! The test fixture: an in-process collector, and clients that connect over real TLS.

use std::fmt::Write as _;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::{ClusterId, Identity, Role};
use jiff::Timestamp;
use proto::dial::dial;
use proto::token::JoinToken;
use proto::v1;
use proto::v1::checks_client::ChecksClient;
use proto::v1::enrolment_client::EnrolmentClient;
use proto::v1::fleet_client::FleetClient;
use proto::v1::fleet_server::{Fleet, FleetServer};
use quorate_collector::access::identity::Identities;
use quorate_collector::access::permission::peer::peer;
use quorate_collector::access::permission::refusal::{RefusalReason, Refusals};
use quorate_collector::api::alerts::AlertsService;
use quorate_collector::api::checks::ChecksService;
use quorate_collector::api::routes::routes;
use quorate_collector::api::serve::{Collector, ENROLMENT_OPEN_ON, LISTENING_ON, Listen};
use quorate_collector::cluster::keeper::CollectorRole;
use quorate_collector::cluster::registry::keepers::Keepers;
use quorate_collector::store::ledger::testing::Memory;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::tokio_stream::{Stream, StreamExt as _};
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use tracing::subscriber::NoSubscriber;

use crate::program::{Running, address, done, place_of};

pub(crate) const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
/// The collector's version, which determines the agent versions that it accepts.
pub(crate) const VERSION: &str = "1.4.0";
pub(crate) const OTHER: &str = "5d0f7a10-1111-4222-8333-0c6f7f1e2d3c";
/// The timeout for each wait in these tests, far longer than any should take.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The collector's log. Each test runs entirely on its own thread, so it has its own log.
#[derive(Debug, Clone, Default)]
pub(crate) struct Log {
    text: Arc<Mutex<String>>,
    news: Arc<Notify>,
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        write!(self.text.lock().unwrap(), "{text}").unwrap();
        self.news.notify_waiters();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn find(&self, parts: &[String]) -> Option<String> {
        let text = self.text.lock().unwrap();
        text.lines()
            .find(|line| parts.iter().all(|part| line.contains(part)))
            .map(str::to_owned)
    }

    pub(crate) fn text(&self) -> String {
        self.text.lock().unwrap().clone()
    }

    pub(crate) fn count(&self, what: &str) -> usize {
        let text = self.text.lock().unwrap();
        text.lines().filter(|line| line.contains(what)).count()
    }

    /// Waits for the first line that reports a refusal with this reason.
    #[track_caller]
    pub(crate) fn refused(&self, reason: RefusalReason) -> impl Future<Output = String> {
        self.line(reason.sentence())
    }

    /// Waits for the first line that contains `what`.
    #[track_caller]
    pub(crate) fn line(&self, what: &str) -> impl Future<Output = String> {
        self.line_with(vec![what.to_owned()])
    }

    /// Waits for the first line that denies this method to this role.
    pub(crate) fn not_allowed(&self, method: &str, role: &str) -> impl Future<Output = String> {
        let reason = RefusalReason::NotAllowed.sentence().to_owned();
        self.line_with(vec![
            reason,
            format!("quorate.v1.{method}"),
            format!(" {role}"),
        ])
    }

    fn line_with(&self, what: Vec<String>) -> impl Future<Output = String> {
        let log = self.clone();
        async move {
            let found = timeout(TIMEOUT, async {
                loop {
                    let news = log.news.notified();
                    if let Some(line) = log.find(&what) {
                        return line;
                    }
                    news.await;
                }
            });
            let text = || log.text.lock().unwrap().clone();
            found
                .await
                .unwrap_or_else(|_| panic!("{what:?} was never said:\n{}", text()))
        }
    }
}

pub(crate) struct Fixture {
    pub(crate) state: tempfile::TempDir,
    pub(crate) fleet: SocketAddr,
    pub(crate) enrolment: SocketAddr,
    /// A separate handle to the identities, as a CLI command opens while the collector runs.
    pub(crate) identities: Identities,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) log: Log,
    serving: JoinHandle<()>,
    _logging: tracing::subscriber::DefaultGuard,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// A client's credentials: certificate chain, key and trusted CAs.
#[derive(Debug, Clone)]
pub(crate) struct ClientCert {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: Vec<u8>,
    pub(crate) trust: Vec<CertificateDer<'static>>,
}

impl ClientCert {
    pub(crate) fn of(answer: v1::EnrolResponse, key: &rcgen::KeyPair) -> Self {
        let credentials = answer.credentials.unwrap();
        Self {
            chain: ders(credentials.chain),
            key: key.serialize_der(),
            trust: ders(credentials.trust),
        }
    }

    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(self.key.clone()));
        Arc::new(proto::tls::client(self.chain.clone(), key, &self.trust).unwrap())
    }
}

impl Fixture {
    /// Starts a collector with a stub Fleet service that answers heartbeats.
    pub(crate) async fn open() -> Self {
        Self::with_services(async |collector: &Collector| {
            let keepers = Arc::new(keepers(collector));
            let checks = ChecksService::new(
                collector.identities(),
                Arc::clone(&keepers),
                collector.refusals(),
            );
            let routes = Routes::new(FleetServer::new(Stub)).add_service(checks.service());
            (routes, keepers)
        })
        .await
    }

    /// Starts a collector with the real services.
    pub(crate) async fn whole() -> Self {
        Self::with_services(async |collector: &Collector| {
            let keepers = Arc::new(keepers(collector));
            let checks = ChecksService::new(
                collector.identities(),
                Arc::clone(&keepers),
                collector.refusals(),
            );
            let routes = routes(
                Arc::clone(&keepers),
                collector.fleet_addresses(),
                collector.refusals(),
                Arc::new(receivers),
            );
            let (routes, _health) = routes.await.unwrap();
            let alerts = AlertsService::service(Arc::clone(&checks));
            let routes = routes.add_service(checks.service()).add_service(alerts);
            (routes, keepers)
        })
        .await
    }

    async fn with_services(
        services: impl AsyncFnOnce(&Collector) -> (Routes, Arc<Keepers>),
    ) -> Self {
        let log = Log::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        let logging = tracing::subscriber::set_default(subscriber);
        let state = tempfile::tempdir().unwrap();
        let addresses = ["127.0.0.1".to_owned()];
        let now = Timestamp::now();
        let identities = Identities::init(state.path(), &addresses, now).unwrap();
        let listen = Listen {
            fleet: SocketAddr::from(([127, 0, 0, 1], 0)),
            enrolment: SocketAddr::from(([127, 0, 0, 1], 0)),
            addresses: Vec::new(),
        };
        let collector = Collector::bind(identities, &listen).await.unwrap();
        let (fleet, enrolment) = (collector.fleet(), collector.enrolment());
        let refusals = collector.refusals();
        let (routes, keepers) = services(&collector).await;
        let serving = tokio::spawn(async move {
            collector
                .serve(routes, keepers, std::future::pending())
                .await
                .unwrap();
        });
        Self {
            identities: Identities::open(state.path()).unwrap(),
            state,
            fleet,
            enrolment,
            refusals,
            log,
            serving,
            _logging: logging,
        }
    }

    /// Starts the real program, and returns it with the path of its configuration. `more` is
    /// appended to that file. The fixture's log and refusals stay empty.
    pub(crate) fn program(more: &str) -> (Self, Running, PathBuf) {
        let state = tempfile::tempdir().unwrap();
        let config = place_of(state.path(), state.path());
        std::fs::write(
            &config,
            std::fs::read_to_string(&config).unwrap() + "web.listen = ''\n" + more,
        )
        .unwrap();
        done(&config, &["init", "--address", "127.0.0.1"]);
        let mut running = Running::start(&config);
        let mut address_in = |line| address(&running.line(line)).parse().unwrap();
        let (fleet, enrolment) = (address_in(LISTENING_ON), address_in(ENROLMENT_OPEN_ON));
        let log = Log::default();
        // The token of `init` keeps the listener open, so `token` need not wait.
        log.text.lock().unwrap().push_str(ENROLMENT_OPEN_ON);
        let fixture = Self {
            identities: Identities::open(state.path()).unwrap(),
            state,
            fleet,
            enrolment,
            refusals: Arc::default(),
            log,
            serving: tokio::spawn(async {}),
            _logging: tracing::subscriber::set_default(NoSubscriber::new()),
        };
        (fixture, running, config)
    }

    /// Creates a token for [`CLUSTER`].
    pub(crate) async fn token(&self, uses: u32) -> JoinToken {
        self.token_for(Some(&cluster()), uses).await
    }

    /// Creates a token that replaces this node of [`CLUSTER`].
    pub(crate) fn replacement(&self, node: &str) -> JoinToken {
        let (node, lifetime) = (NodeName::new(node).unwrap(), Duration::from_hours(1));
        let new =
            self.identities
                .make_replacement_token(&cluster(), &node, lifetime, Timestamp::now());
        new.unwrap().token
    }

    /// Creates a token and waits until the enrolment listener is open.
    pub(crate) async fn token_for(&self, cluster: Option<&ClusterId>, uses: u32) -> JoinToken {
        let lifetime = Duration::from_secs(3_600);
        let new = self
            .identities
            .make_token(cluster, uses, lifetime, Timestamp::now())
            .unwrap();
        self.log.line(ENROLMENT_OPEN_ON).await;
        new.token
    }

    pub(crate) async fn enrol(&self, token: &JoinToken, node: &str) -> Result<ClientCert, Status> {
        let key = rcgen::KeyPair::generate().unwrap();
        let request = request(token, node, &key);
        let answer = self.ask_to_enrol(token, request).await?;
        Ok(ClientCert::of(answer, &key))
    }

    pub(crate) async fn ask_to_enrol(
        &self,
        token: &JoinToken,
        request: v1::EnrolRequest,
    ) -> Result<v1::EnrolResponse, Status> {
        let tls = Arc::new(proto::tls::unauthenticated_client(token.ca()).unwrap());
        let channel = dial(&self.enrolment.to_string(), tls)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut client = EnrolmentClient::new(channel);
        Ok(client.enrol(request).await?.into_inner())
    }

    /// Enrols a node and returns its credentials.
    pub(crate) async fn agent(&self, node: &str) -> ClientCert {
        let token = self.token(1).await;
        self.enrol(&token, node).await.unwrap()
    }

    pub(crate) fn person(&self, role: Role, name: &str) -> ClientCert {
        let identity = Identity::person(None, role, NodeName::new(name).unwrap()).unwrap();
        let (issued, key) = self
            .identities
            .add_person(&identity, Timestamp::now())
            .unwrap();
        ClientCert {
            chain: vec![CertificateDer::from(issued.der)],
            key: key.serialize_der(),
            trust: vec![self.identities.ca().clone()],
        }
    }

    /// Connects to the listener for agents and people. In TLS 1.3 a refusal can arrive before or
    /// during the first call; with the returned channel it is always the call that fails.
    pub(crate) async fn connect(&self, cert: &ClientCert) -> Channel {
        match dial(&self.fleet.to_string(), cert.config()).await {
            Err(proto::dial::DialError::Refused { .. }) => {
                Channel::from_static("http://127.0.0.1:0").connect_lazy()
            }
            dialled => dialled.unwrap(),
        }
    }

    pub(crate) async fn checks(&self, cert: &ClientCert) -> ChecksClient<Channel> {
        ChecksClient::new(self.connect(cert).await)
    }

    /// Opens a stream and waits for its first response.
    pub(crate) async fn stream(&self, cert: &ClientCert) -> Result<OpenStream, Status> {
        let mut client = FleetClient::new(self.connect(cert).await);
        let (sender, outgoing) = mpsc::channel(4);
        sender.send(heartbeat(1)).await.unwrap();
        let answer = client.stream(ReceiverStream::new(outgoing)).await?;
        let mut opened = OpenStream {
            sender,
            incoming: answer.into_inner(),
        };
        opened.incoming.message().await?;
        Ok(opened)
    }

    /// Asserts that this client can still open a stream and get answers.
    pub(crate) async fn assert_serves(&self, cert: &ClientCert) {
        let mut opened = timeout(TIMEOUT, self.stream(cert))
            .await
            .expect("a good client is kept waiting")
            .unwrap();
        opened.answers(2).await;
    }
}

/// Returns the status of the fixture's alert receivers. Delivery to the second one fails.
fn receivers() -> Vec<v1::Receiver> {
    let well = v1::Receiver {
        name: "ops-mail".to_owned(),
        kind: "mail".to_owned(),
        ..v1::Receiver::default()
    };
    let failing = v1::Receiver {
        name: "ops-slack".to_owned(),
        kind: "slack".to_owned(),
        failing_since_unix_ms: Some(1_800_000_000_000),
        error: Some("answered 403".to_owned()),
        ..v1::Receiver::default()
    };
    vec![well, failing]
}

fn keepers(collector: &Collector) -> Keepers {
    let identities = collector.identities();
    let own = CollectorRole {
        collector: identities.id().to_owned(),
        epoch: identities.epoch(),
        member_epoch: None,
    };
    Keepers::new(Arc::new(Memory::new()), VERSION, 7, own)
}

/// An agent's open gRPC stream to the collector.
pub(crate) struct OpenStream {
    pub(crate) sender: mpsc::Sender<v1::AgentMessage>,
    pub(crate) incoming: Streaming<v1::CollectorMessage>,
}

impl OpenStream {
    pub(crate) async fn answers(&mut self, number: u64) {
        self.sender.send(heartbeat(number)).await.unwrap();
        let answer = self.incoming.message().await.unwrap().unwrap();
        let expect =
            v1::collector_message::Message::HeartbeatAnswer(v1::HeartbeatAnswer { number });
        assert_eq!(answer.message, Some(expect));
    }

    /// Waits for the stream's end.
    pub(crate) async fn ended(&mut self) -> Option<Status> {
        timeout(TIMEOUT, async {
            loop {
                match self.incoming.message().await {
                    Ok(Some(_)) => {}
                    Ok(None) => return None,
                    Err(status) => return Some(status),
                }
            }
        })
        .await
        .expect("the stream is still open")
    }
}

fn heartbeat(number: u64) -> v1::AgentMessage {
    v1::AgentMessage {
        boottime_ms: 1,
        message: Some(v1::agent_message::Message::Heartbeat(v1::Heartbeat {
            number,
            ..v1::Heartbeat::default()
        })),
    }
}

pub(crate) fn cluster() -> ClusterId {
    ClusterId::new(CLUSTER).unwrap()
}

pub(crate) fn csr(key: &rcgen::KeyPair) -> Vec<u8> {
    let params = rcgen::CertificateParams::default();
    params.serialize_request(key).unwrap().der().to_vec()
}

pub(crate) fn request(token: &JoinToken, node: &str, key: &rcgen::KeyPair) -> v1::EnrolRequest {
    v1::EnrolRequest {
        token: token.to_text(),
        cluster: Some(v1::Cluster {
            id: CLUSTER.to_owned(),
            name: "pve".to_owned(),
        }),
        node: node.to_owned(),
        certificate_request: csr(key),
        nodelist: vec![
            "pve-01".to_owned(),
            "pve-02".to_owned(),
            "pve-03".to_owned(),
        ],
        agent: None,
        authority: None,
    }
}

fn ders(ders: Vec<Vec<u8>>) -> Vec<CertificateDer<'static>> {
    ders.into_iter().map(CertificateDer::from).collect()
}

struct Stub;

#[tonic::async_trait]
impl Fleet for Stub {
    type StreamStream =
        Pin<Box<dyn Stream<Item = Result<v1::CollectorMessage, Status>> + Send + 'static>>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::AgentMessage>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        peer(&request)?;
        let answers = request.into_inner().filter_map(|message| match message {
            Ok(v1::AgentMessage {
                message: Some(v1::agent_message::Message::Heartbeat(heartbeat)),
                ..
            }) => Some(Ok(v1::CollectorMessage {
                message: Some(v1::collector_message::Message::HeartbeatAnswer(
                    v1::HeartbeatAnswer {
                        number: heartbeat.number,
                    },
                )),
            })),
            Ok(_) => None,
            Err(status) => Some(Err(status)),
        });
        Ok(Response::new(Box::pin(answers)))
    }
}
