//! A fake collector for tests, with a CA and the two gRPC services that agents use (`Enrolment` and
//! `Fleet`). Tests can corrupt its answers.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use proto::tls::{ALPN, SERVER_NAME, provider, roots};
use proto::token::{JoinToken, fingerprint};
use proto::v1;
use proto::v1::enrolment_server::{Enrolment, EnrolmentServer};
use proto::v1::fleet_server::{Fleet, FleetServer};
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, IsCa, Issuer, KeyPair,
    SanType,
};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ServerConfig, version};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::codegen::tokio_stream::Stream;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status, Streaming};

pub(crate) const COLLECTOR: &str = "3f0e7a64-52a4-4c5c-8b8e-0d5a6a4b1c11";
pub(crate) const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";

/// Controls the fake collector's answers.
pub(crate) struct Answers {
    /// If set, enrolment requests fail with this status.
    pub(crate) refusal: Option<Status>,
    pub(crate) tamper: fn(&mut v1::EnrolResponse),
    pub(crate) collector: String,
}

/// The requests that the fake collector received.
#[derive(Debug, Default)]
pub(crate) struct Asked {
    pub(crate) enrol: Vec<v1::EnrolRequest>,
}

/// A stream opened by an agent: its messages, and the sender for replies.
pub(crate) type Opened = (
    Streaming<v1::AgentMessage>,
    mpsc::Sender<Result<v1::CollectorMessage, Status>>,
);

/// State shared by the fake collector's two gRPC services.
#[derive(Clone)]
struct Shared {
    opened: mpsc::Sender<Opened>,
    ca: Arc<(CertificateDer<'static>, Issuer<'static, KeyPair>)>,
    answers: Arc<Mutex<Answers>>,
    asked: Arc<Mutex<Asked>>,
    enrolment: SocketAddr,
    fleet: SocketAddr,
}

/// A collector that runs as long as the test's runtime.
pub(crate) struct FakeCollector {
    shared: Shared,
    streams: mpsc::Receiver<Opened>,
}

impl FakeCollector {
    pub(crate) async fn start() -> Self {
        let ca = Arc::new(authority());
        let enrolment = listener().await;
        let fleet = listener().await;
        let (opened, streams) = mpsc::channel(8);
        let shared = Shared {
            opened,
            ca,
            answers: Arc::new(Mutex::new(Answers {
                refusal: None,
                tamper: |_| {},
                collector: COLLECTOR.to_owned(),
            })),
            asked: Arc::default(),
            enrolment: enrolment.local_addr().unwrap(),
            fleet: fleet.local_addr().unwrap(),
        };
        let server = Server::builder()
            .add_service(EnrolmentServer::new(shared.clone()))
            .serve_with_incoming(incoming(enrolment, shared.server_tls(false)));
        tokio::spawn(server);
        let server = Server::builder()
            .add_service(FleetServer::new(shared.clone()))
            .serve_with_incoming(incoming(fleet, shared.server_tls(true)));
        tokio::spawn(server);
        Self { shared, streams }
    }

    /// Waits for the next stream that an agent opens.
    pub(crate) async fn stream(&mut self) -> Opened {
        self.streams.recv().await.unwrap()
    }

    pub(crate) fn token(&self) -> JoinToken {
        JoinToken::mint(fingerprint(&self.shared.ca.0)).unwrap()
    }

    /// Starts a collector on its own thread, for code that creates its own runtime.
    pub(crate) fn in_thread() -> Self {
        let (started, collector) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(async {
                started.send(Self::start().await).unwrap();
                std::future::pending::<()>().await;
            });
        });
        collector.recv().unwrap()
    }

    pub(crate) fn address(&self) -> String {
        self.shared.enrolment.to_string()
    }

    pub(crate) fn fleet_address(&self) -> String {
        self.shared.fleet.to_string()
    }

    pub(crate) fn answers(&self, change: impl FnOnce(&mut Answers)) {
        change(&mut self.shared.answers.lock().unwrap());
    }

    pub(crate) fn asked<T>(&self, inspect: impl FnOnce(&Asked) -> T) -> T {
        inspect(&self.shared.asked.lock().unwrap())
    }
}

impl Shared {
    fn server_tls(&self, mutual: bool) -> ServerConfig {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([SERVER_NAME.to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &self.ca.1).unwrap();
        let chain = vec![certificate.der().clone(), self.ca.0.clone()];
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let builder = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13])
            .unwrap();
        let trust = roots(std::slice::from_ref(&self.ca.0)).unwrap();
        let builder = if mutual {
            let verifier = WebPkiClientVerifier::builder_with_provider(trust, provider());
            builder.with_client_cert_verifier(verifier.build().unwrap())
        } else {
            builder.with_no_client_auth()
        };
        let mut config = builder.with_single_cert(chain, key).unwrap();
        config.alpn_protocols = vec![ALPN.to_vec()];
        config
    }

    fn credentials(&self, request: &[u8], name: &str) -> v1::Credentials {
        let request = CertificateSigningRequestDer::from(request.to_vec());
        let mut request = CertificateSigningRequestParams::from_der(&request).unwrap();
        let uri = Ia5String::try_from(name).unwrap();
        let params = &mut request.params;
        params.subject_alt_names = vec![SanType::URI(uri)];
        let certificate = request.signed_by(&self.ca.1).unwrap();
        v1::Credentials {
            chain: vec![certificate.der().to_vec()],
            trust: vec![self.ca.0.to_vec()],
        }
    }
}

#[tonic::async_trait]
impl Enrolment for Shared {
    async fn enrol(
        &self,
        request: Request<v1::EnrolRequest>,
    ) -> Result<Response<v1::EnrolResponse>, Status> {
        let request = request.into_inner();
        self.asked.lock().unwrap().enrol.push(request.clone());
        if let Some(refusal) = self.answers.lock().unwrap().refusal.clone() {
            return Err(refusal);
        }
        let cluster = request.cluster.unwrap().id;
        let name = format!("quorate://{cluster}/node/{}", request.node);
        let credentials = self.credentials(&request.certificate_request, &name);
        let answers = self.answers.lock().unwrap();
        let mut answer = v1::EnrolResponse {
            credentials: Some(credentials),
            addresses: vec![self.fleet.to_string()],
            authority: Some(v1::Authority {
                collector: answers.collector.clone(),
                epoch: 1,
            }),
        };
        (answers.tamper)(&mut answer);
        Ok(Response::new(answer))
    }
}

#[tonic::async_trait]
impl Fleet for Shared {
    type StreamStream = Pin<Box<dyn Stream<Item = Result<v1::CollectorMessage, Status>> + Send>>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::AgentMessage>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let (answer, answers) = mpsc::channel(8);
        let opened = (request.into_inner(), answer);
        // Refuse the stream once the queue is full, which happens in tests that never accept
        // streams.
        if self.opened.try_send(opened).is_err() {
            return Err(Status::unavailable("nobody takes streams here"));
        }
        Ok(Response::new(Box::pin(Incoming(answers))))
    }
}

/// Creates the files of a Proxmox VE node below `root`.
pub(crate) fn node(root: &Path, name: &str) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    let unit = rcgen::DnType::OrganizationalUnitName;
    params.distinguished_name.push(unit, CLUSTER);
    let ca = params.self_signed(&key).unwrap().pem();
    let conf =
        include_str!("../../../crates/facts/fixtures/corosync_conf/pve-8-nodes-2-links.conf");
    for (path, text) in [
        ("etc/pve/pve-root-ca.pem", ca.as_str()),
        ("etc/pve/corosync.conf", conf),
        ("etc/pve/priv/known_hosts", ""),
        ("proc/sys/kernel/hostname", name),
    ] {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
}

fn authority() -> (CertificateDer<'static>, Issuer<'static, KeyPair>) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    (certificate.der().clone(), Issuer::new(params, key))
}

async fn listener() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap()
}

fn incoming(listener: TcpListener, tls: ServerConfig) -> Incoming<io::Result<Tls>> {
    let (connected, incoming) = mpsc::channel(8);
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await
                && connected.send(Ok(Tls(stream))).await.is_err()
            {
                return;
            }
        }
    });
    Incoming(incoming)
}

struct Incoming<T>(mpsc::Receiver<T>);

impl<T> Stream for Incoming<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(cx)
    }
}

struct Tls(TlsStream<TcpStream>);

impl Connected for Tls {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Tls {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, room)
    }
}

impl AsyncWrite for Tls {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Returns `text` with placeholders for values that differ between runs: local addresses, times
/// and random ids.
pub(crate) fn masked(text: &str) -> String {
    let mask = |word: &str| {
        let value = word.trim_matches(|ch: char| !ch.is_ascii_alphanumeric());
        if value.parse::<SocketAddr>().is_ok() {
            word.replace(value, "ADDRESS")
        } else if value.parse::<jiff::Timestamp>().is_ok() {
            word.replace(value, "TIME")
        } else if facts::name::identity::ClusterId::new(value).is_ok() {
            word.replace(value, "ID")
        } else {
            word.to_owned()
        }
    };
    text.split_inclusive([' ', '\n']).map(mask).collect()
}
