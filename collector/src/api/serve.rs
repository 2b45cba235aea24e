//! The running collector: its two gRPC listeners and the tasks that manage them.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use facts::text::error_chain;
use rustls::sign::SingleCertAndKey;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::service::Routes;
use tower::util::MapResponseLayer;

use crate::access::addresses::{AgentAddresses, HostAddress};
use crate::access::identity::Identities;
use crate::access::permission::auth_layer::AuthLayer;
use crate::access::permission::peer::UnauthenticatedClient;
use crate::access::permission::refusal::Refusals;
use crate::api::enrol::Enrol;
use crate::api::fleet::FleetAddresses;
use crate::cluster::registry::keepers::Keepers;
use crate::listen::connections::Connections;
use crate::listen::listener::{self, Connection, EnrolmentAdmission, PeerAdmission};
use crate::listen::members::{self, FleetAdmission};
use crate::listen::revocations::IdentityWatch;
use crate::listen::{for_unauthenticated, server, with_certificates};

// Log messages that are public because tests wait for them.
pub const LISTENING_ON: &str = "listening for agents and people on";
pub const ENROLMENT_OPEN_ON: &str = "enrolment is open on";
pub const ENROLMENT_CLOSED: &str = "enrolment is closed: there is no valid token";

/// The connection limits for agents and people, in total and per certificate.
const MAX_CONNECTIONS: usize = 60_000;
const MAX_PER_CERTIFICATE: usize = 16;
/// The most connections of members that wait for the web server.
const MAX_WAITING_MEMBERS: usize = 256;
/// The connection limits for enrolment, in total and per address.
const MAX_ENROLMENTS: usize = 256;
const MAX_ENROLMENTS_PER_ADDRESS: usize = 128;
const ENROLMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between attempts to open the enrolment listener. The previous listener may not be
/// closed yet, so an error is logged only after `ATTEMPTS` failures.
const PAUSE: Duration = Duration::from_millis(200);
const ATTEMPTS: u32 = 10;

/// The addresses to listen on, and the addresses to advertise to agents.
#[derive(Debug, Clone)]
pub struct Listen {
    pub fleet: SocketAddr,
    pub enrolment: SocketAddr,
    /// If empty, the addresses given to `init` are advertised.
    pub addresses: Vec<String>,
}

/// A collector that has bound its port but does not serve requests yet.
#[derive(Debug)]
pub struct Collector {
    identities: Arc<Identities>,
    refusals: Arc<Refusals>,
    connections: Arc<Connections>,
    own: Arc<SingleCertAndKey>,
    listener: TcpListener,
    fleet: SocketAddr,
    enrolment: SocketAddr,
    advertised: AgentAddresses,
    changes: watch::Sender<u64>,
    auth_layer: AuthLayer,
    to_page: OnceLock<mpsc::Sender<Connection<UnauthenticatedClient>>>,
}

impl Collector {
    /// Binds the ports, so that errors appear before any client is served.
    pub async fn bind(identities: Identities, listen: &Listen) -> Result<Self> {
        let (fleet, listener) = bind_port("listen", listen.fleet)?;
        // Bind and close again, to check that the port is available and to resolve port 0.
        let (enrolment, _) = bind_port("enrolment.listen", listen.enrolment)?;

        let texts = match listen.addresses.as_slice() {
            [] => identities.addresses()?,
            configured => configured.to_vec(),
        };
        let addresses = HostAddress::parse_all(&texts)
            .context("one of the collector's addresses is invalid")?;

        let identities = Arc::new(identities);
        let refusals = Arc::default();
        Ok(Self {
            own: Arc::new(identities.signer()?.server()?.into()),
            identities,
            auth_layer: AuthLayer::for_peers(Arc::clone(&refusals)),
            refusals,
            connections: Connections::new(MAX_CONNECTIONS, MAX_PER_CERTIFICATE),
            listener,
            advertised: AgentAddresses::new(&addresses, fleet.port(), enrolment.port()),
            fleet,
            enrolment,
            changes: watch::channel(0).0,
            to_page: OnceLock::new(),
        })
    }

    /// Subscribes to changes of the identities, made by any process.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub fn identities(&self) -> Arc<Identities> {
        Arc::clone(&self.identities)
    }

    pub fn refusals(&self) -> Arc<Refusals> {
        Arc::clone(&self.refusals)
    }

    /// Returns the authorization layer that authenticated requests pass before they reach a
    /// service.
    pub(crate) fn auth_layer(&self) -> AuthLayer {
        self.auth_layer.clone()
    }

    /// Returns the connections on which other members forward requests for the page. Only the
    /// first caller gets any.
    pub(crate) fn member_connections(&self) -> mpsc::Receiver<Connection<UnauthenticatedClient>> {
        let (sender, connections) = mpsc::channel(MAX_WAITING_MEMBERS);
        self.to_page.get_or_init(|| sender);
        connections
    }

    /// Returns the open connections of agents and people.
    pub fn connections(&self) -> Arc<Connections> {
        Arc::clone(&self.connections)
    }

    /// Returns a function that lists the current addresses of all members.
    pub fn fleet_addresses(&self) -> FleetAddresses {
        let (identities, own) = (self.identities(), self.advertised.clone());
        Arc::new(move || identities.all_member_addresses(&own))
    }

    /// Returns the address of the listener for agents and people.
    pub fn fleet(&self) -> SocketAddr {
        self.fleet
    }

    /// Returns the address of the enrolment listener, which is open only while a valid join token
    /// exists.
    pub fn enrolment(&self) -> SocketAddr {
        self.enrolment
    }

    /// Serves requests until `until` completes. `routes` are the services for agents and people.
    /// Each caller's permissions are checked before a service is called ([`crate::access::permission::role`]).
    pub async fn serve(
        self,
        routes: Routes,
        keepers: Arc<Keepers>,
        until: impl Future<Output = ()>,
    ) -> Result<()> {
        const NO_TLS: &str = "cannot set up the collector's TLS";
        let tls = with_certificates(&self.identities, Arc::clone(&self.own)).context(NO_TLS)?;
        let enrolment_tls = for_unauthenticated(Arc::clone(&self.own)).context(NO_TLS)?;
        let admission = PeerAdmission {
            identities: Arc::clone(&self.identities),
        };
        let (is_open, opened) = watch::channel(false);
        let watch = IdentityWatch {
            identities: Arc::clone(&self.identities),
            connections: Arc::clone(&self.connections),
            refusals: Arc::clone(&self.refusals),
            is_open,
            changes: self.changes,
        };
        tracing::info!(
            "quorate-collector {}, the collector {}",
            env!("CARGO_PKG_VERSION"),
            self.identities.id()
        );
        tracing::info!("{LISTENING_ON} {}", self.fleet);
        let incoming = listener::open(
            self.listener,
            tls,
            FleetAdmission(admission),
            self.connections,
            Arc::clone(&self.refusals),
        );
        let incoming = members::divert(incoming, self.to_page.into_inner());
        let fleet = server()
            .layer(self.auth_layer)
            .layer(MapResponseLayer::new(move |response| {
                add_members_header(response, &keepers)
            }))
            .serve_with_incoming(routes.prepare(), incoming);

        let enrolment = Enrolment {
            address: self.enrolment,
            tls: enrolment_tls,
            service: Enrol::service(self.identities, Arc::clone(&self.refusals), self.advertised),
            connections: Connections::new(MAX_ENROLMENTS, MAX_ENROLMENTS_PER_ADDRESS),
            refusals: self.refusals,
        };
        tokio::select! {
            ended = fleet => ended.context("the listener for agents failed")?,
            failed = watch.run() => failed?,
            () = enrolment.run(opened) => {}
            () = until => return Ok(()),
        }
        bail!("the listener stopped without an error; this is a bug, please report it")
    }
}

/// Returns the bound address and its listener. `key` is the address's key in the configuration.
pub(crate) fn bind_port(key: &str, address: SocketAddr) -> Result<(SocketAddr, TcpListener)> {
    let bound = listener::bind(address).and_then(|listener| Ok((listener.local_addr()?, listener)));
    bound.with_context(|| cannot_listen(key, address))
}

pub(crate) fn cannot_listen(key: &str, address: SocketAddr) -> String {
    format!("cannot listen on {address} (`{key}` in the configuration)")
}

/// Adds the members' addresses to a response, so that an operator's file can learn them.
fn add_members_header(mut response: Response<Body>, keepers: &Keepers) -> Response<Body> {
    let placement = keepers.placement().unwrap_or_default();
    let members = placement.members.values();
    let addresses = Vec::from_iter(members.map(|state| state.member.addresses.join(" ")));
    if !addresses.is_empty()
        && let Ok(value) = addresses.join(" ").parse()
    {
        response
            .headers_mut()
            .insert(proto::redirect::MEMBERS_HEADER, value);
    }
    response
}

/// The enrolment listener. It is open only while a valid token exists.
struct Enrolment {
    address: SocketAddr,
    tls: Arc<rustls::ServerConfig>,
    service: proto::v1::enrolment_server::EnrolmentServer<Enrol>,
    connections: Arc<Connections>,
    refusals: Arc<Refusals>,
}

impl Enrolment {
    /// Opens and closes the listener as `is_open` changes. Returns when the sender is dropped.
    async fn run(self, mut is_open: watch::Receiver<bool>) {
        let mut failed = 0;
        while is_open.wait_for(|is_open| *is_open).await.is_ok() {
            match listener::bind(self.address) {
                Ok(listener) => {
                    failed = 0;
                    tracing::info!("{ENROLMENT_OPEN_ON} {}", self.address);
                    tokio::select! {
                        () = self.serve_listener(listener) => {}
                        _ = is_open.wait_for(|is_open| !*is_open) => {}
                    }
                    tracing::info!("{ENROLMENT_CLOSED}");
                }
                Err(error) => {
                    failed += 1;
                    if failed == ATTEMPTS {
                        tracing::error!("cannot listen for enrolment on {}: {error}", self.address);
                    }
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn serve_listener(&self, listener: TcpListener) {
        let admission = EnrolmentAdmission {
            longest: Some(ENROLMENT_TIMEOUT),
        };
        let incoming = listener::open(
            listener,
            Arc::clone(&self.tls),
            admission,
            Arc::clone(&self.connections),
            Arc::clone(&self.refusals),
        );
        let answered = server()
            .layer(AuthLayer::for_unauthenticated(Arc::clone(&self.refusals)))
            .add_service(self.service.clone())
            .serve_with_incoming(incoming)
            .await;
        if let Err(error) = answered {
            tracing::error!("enrolment has ended: {}", error_chain(&error));
        }
    }
}
