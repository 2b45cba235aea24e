//! The client for a collector.
//!
//! The operator's file holds the collector's addresses, the trusted CA and the operator's identity.
//! `quorate-collector add operator` writes it. It contains a key, so it is rejected if others can
//! read it. Root on a node needs no file: the node's agent forwards the requests. Nor does root on
//! the collector's machine.

mod check;
pub(crate) mod collector_root;
mod history;
mod member_addresses;
mod members;
pub(crate) mod own_node;
mod server;
mod things;

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use facts::report::Fact;
use facts::shell;
use facts::text::error_chain;
use proto::dial::{DialError, is_host_and_port};
use proto::fact::ReadFact;
use proto::tls::{self, TlsError};
use proto::v1;
use rustls::ClientConfig;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tonic::{Code, Response, Status};

use crate::render::terminal;
use server::{GrpcChannel, Server, Service};

pub(crate) use proto::v1::alerts_client::AlertsClient;
pub(crate) use proto::v1::checks_client::ChecksClient;
pub(crate) use proto::v1::delivery_client::DeliveryClient;
pub(crate) use proto::v1::page_client::PageClient;
pub(crate) use proto::v1::query_client::QueryClient;

/// The environment variable with the path of the operator's identity file. `--identity` overrides
/// it.
const IDENTITY_VARIABLE: &str = "QUORATE_IDENTITY";
/// The path of the user's identity file, relative to the home directory.
const USER_IDENTITY: &str = ".config/quorate/identity.json";
const SYSTEM_IDENTITY: &str = "/etc/quorate/identity.json";
/// The socket of this node's agent.
pub(crate) const SOCKET: &str = "/run/quorate/agent.sock";
/// The permission bits for group and others.
const OTHERS: u32 = 0o077;
const MAX_BYTES: u64 = 1 << 20;
/// The timeout for the collector's response, counted after the connection is made.
const DEADLINE: Duration = Duration::from_secs(10);
/// The same for an export, which can anonymise hours of a large cluster.
const EXPORT_DEADLINE: Duration = Duration::from_secs(300);

/// Options that select the collector and the operator's identity.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ClientArgs {
    /// The operator's file [default: $QUORATE_IDENTITY, ~/.config/quorate/identity.json, /etc/quorate/identity.json]. On a
    /// node or the collector, root needs none
    #[arg(long, value_name = "FILE", global = true)]
    identity: Option<PathBuf>,
    /// Another address than those in the file
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_port, global = true)]
    collector: Option<String>,
}

/// The option that selects the cluster of a command that acts on exactly one.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ClusterArg {
    /// The cluster, by name or id, if the collector has several
    #[arg(
        id = "cluster",
        long = "cluster",
        value_name = "CLUSTER",
        default_value = "",
        hide_default_value = true,
        global = true
    )]
    pub(crate) name: String,
}

fn parse_host_port(text: &str) -> Result<String, &'static str> {
    if is_host_and_port(text) {
        Ok(text.to_owned())
    } else {
        Err("an address is HOST:PORT, as in 192.0.2.10:7460")
    }
}

/// An error from a request to the collector, or from loading the identity needed for it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    #[error(
        "cannot ask a collector: no agent runs here, and there is no operator's file. On a node, run `systemctl \
         start quorate-agent`. Elsewhere, run `quorate-collector add operator NAME --out FILE` on the collector, \
         and copy FILE here with mode 0600; looked for {}",
        join_missing_paths(tried)
    )]
    NoIdentity { tried: Vec<PathBuf> },
    #[error(
        "there is no {}: create it on the collector with `quorate-collector add operator NAME --out FILE`, then \
         pass it with --identity",
        path.display()
    )]
    NotThere { path: PathBuf },
    #[error("{} cannot be read", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(
        "others can read {} (mode {mode:04o}), and it holds a key: run `{}`; if somebody could have read it, make a new one",
        path.display(),
        shell!("chmod 600 {}", path.display())
    )]
    OthersMayRead { path: PathBuf, mode: u32 },
    #[error("{} is not an operator's file", path.display())]
    NoOperatorsFile {
        path: PathBuf,
        source: serde_json::Error,
    },
    #[error("{} has more than {MAX_BYTES} bytes: it is not an operator's file", path.display())]
    TooLong { path: PathBuf },
    #[error("{}: {field} cannot be used", path.display())]
    Pem {
        path: PathBuf,
        field: &'static str,
        source: pem::Error,
    },
    #[error("{} cannot be used", path.display())]
    Tls { path: PathBuf, source: TlsError },
    #[error(
        "there is no {}, and only root can ask the agent at {SOCKET}",
        join_missing_paths(tried)
    )]
    NotRoot { tried: Vec<PathBuf> },
    #[error(
        "--collector needs an operator's file, and there is no {}",
        join_missing_paths(tried)
    )]
    NoIdentityFor { tried: Vec<PathBuf> },
    #[error("cannot get root's key from the collector on this machine: {why}")]
    NoRootKey { why: String },
    #[error("{} names no collector: name one with --collector HOST:PORT", path.display())]
    NoAddress { path: PathBuf },
    #[error("this machine cannot open connections")]
    Runtime(#[source] io::Error),
    #[error("{}", describe_unreachable(tried))]
    Unreachable { tried: Vec<AddressError> },
    #[error("the collector at {address} says: {}", terminal::escape(status.message()))]
    Refused { address: String, status: Status },
    /// A name in the request matches nothing. The message says which.
    #[error("{}", terminal::escape(message))]
    NotFound { message: String },
    #[error("the collector at {address} knows no cluster {cluster:?}; `quorate status` shows all")]
    NoSuchCluster { address: String, cluster: String },
    #[error(
        "no member of the collector answers for the cluster {cluster:?}; try again in a few seconds"
    )]
    NoMember { cluster: String },
}

impl ClientError {
    /// Converts a gRPC error status from the collector at `address`.
    fn from_status(address: String, status: Status) -> Self {
        match status.code() {
            Code::NotFound => Self::NotFound {
                message: status.message().to_owned(),
            },
            _ => Self::Refused { address, status },
        }
    }

    /// Whether the request might have arrived although the answer was lost.
    fn may_have_arrived(&self) -> bool {
        matches!(self, Self::Unreachable { tried } if tried.iter().any(AddressError::is_after_connect))
    }
}

/// An error from trying one of the collector's addresses.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{address} did not answer within {} s", deadline.as_secs())]
    Late { address: String, deadline: Duration },
    #[error("the connection to {address} broke")]
    Broken { address: String, source: Status },
    #[error("{address} closed the stream")]
    Ended { address: String },
    #[error("the agent of this node ({SOCKET}) cannot forward the request: {0}")]
    Agent(String),
}

impl AddressError {
    /// Whether the error came after a connection was made.
    fn is_after_connect(&self) -> bool {
        matches!(
            self,
            Self::Late { .. } | Self::Broken { .. } | Self::Ended { .. }
        )
    }
}

/// Joins paths so that they complete "there is no ...": `A and no B`.
fn join_missing_paths(paths: &[PathBuf]) -> String {
    let paths: Vec<String> = paths
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    paths.join(" and no ")
}

/// Joins the errors of all addresses that were tried into one line.
fn describe_attempts(tried: &[AddressError]) -> String {
    let each: Vec<String> = tried
        .iter()
        .map(|error| terminal::escape(&error_chain(error)))
        .collect();
    each.join("; ")
}

fn describe_unreachable(tried: &[AddressError]) -> String {
    let attempts = describe_attempts(tried);
    let is_refusal =
        |error: &AddressError| matches!(error, AddressError::Dial(DialError::Refused { .. }));
    if tried.iter().any(is_refusal) {
        return format!(
            "{attempts}. Your access was removed or has expired: ask for a new operator's file"
        );
    }
    format!(
        "cannot reach the quorate-collector service: {attempts}. Check the address, and run `systemctl status quorate-collector` on that machine"
    )
}

/// The contents of an operator's identity file. Unknown JSON fields are ignored, because a newer
/// collector may write more.
#[derive(serde::Deserialize)]
struct OperatorsFile {
    /// The collector's id.
    #[serde(default)]
    collector: String,
    addresses: Vec<String>,
    /// The addresses of other members, learned from the collector.
    #[serde(default)]
    members: Vec<String>,
    certificate_pem: String,
    key_pem: String,
    trust_pem: String,
}

/// A client for the collector's API. Tries its servers in order until one answers.
#[derive(Debug)]
pub(crate) struct Client {
    servers: Vec<Server>,
    /// The operator's file, if the servers come from it.
    file: Option<PathBuf>,
    deadline: Duration,
    /// The cluster that requests are about, by name or id. Empty if none was named.
    pub(crate) cluster: String,
}

impl Client {
    pub(crate) fn new(client_args: &ClientArgs) -> Result<Self, ClientError> {
        let (path, file, is_saved) = match find_operators_file(client_args.identity.as_deref()) {
            Ok((path, file)) => (path, file, true),
            Err(ClientError::NoIdentity { tried }) => match collector_root::credentials()? {
                Some((program, file)) => (program, file, false),
                None => return fall_back_to_agent(client_args, tried),
            },
            Err(error) => return Err(error),
        };

        let tls = Arc::new(file.tls_config(&path)?);
        let addresses = match &client_args.collector {
            Some(address) => vec![address.clone()],
            None => [file.addresses, file.members].concat(),
        };
        if addresses.is_empty() {
            return Err(ClientError::NoAddress { path });
        }

        let mut servers = Vec::new();
        for address in addresses {
            let tls = Arc::clone(&tls);
            servers.push(Server::Collector { address, tls });
        }
        let file = (is_saved && client_args.collector.is_none()).then_some(path);
        Ok(Self {
            servers,
            file,
            deadline: DEADLINE,
            cluster: String::new(),
        })
    }

    pub(crate) fn for_cluster(
        client_args: &ClientArgs,
        cluster: &str,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            cluster: cluster.to_owned(),
            ..Self::new(client_args)?
        })
    }

    /// Creates a client that sends its requests through this node's agent.
    pub(crate) fn through_agent() -> Self {
        Self {
            servers: vec![Server::Agent],
            file: None,
            deadline: DEADLINE,
            cluster: String::new(),
        }
    }

    /// Fetches the status of one cluster, or of all if the request names none.
    pub(crate) fn get_status(
        &self,
        request: &v1::GetStatusRequest,
    ) -> Result<v1::GetStatusResponse, ClientError> {
        self.query_all_members(|member| {
            let (address, answer) = member.call_with_address(&async |channel| {
                QueryClient::over(channel).get_status(request.clone()).await
            })?;
            status_or_error(address, &request.cluster, answer)
        })
    }

    /// Like [`Self::get_status`], but fails if no member answers for one of the clusters.
    pub(crate) fn complete_status(
        &self,
        request: &v1::GetStatusRequest,
    ) -> Result<v1::GetStatusResponse, ClientError> {
        let all = self.get_status(request)?;
        let store = all.store.as_ref();
        match store.and_then(|store| store.remote_clusters.first()) {
            Some(cluster) => Err(ClientError::NoMember {
                cluster: cluster.name.clone(),
            }),
            None => Ok(all),
        }
    }

    /// Whether requests go through this node's agent, for lack of an operator's file.
    pub(crate) fn is_via_agent(&self) -> bool {
        matches!(self.servers.first(), Some(Server::Agent))
    }

    /// Fetches the latest facts of a node, without those that this version cannot read.
    pub(crate) fn facts_of(&self, node: &str) -> Result<Vec<Arc<Fact>>, ClientError> {
        let request = v1::GetReportRequest {
            cluster: self.cluster.clone(),
            node: node.to_owned(),
        };
        let report = self.call(QueryClient::get_report, &request)?;
        let facts = report.facts.into_iter();
        let readable = facts.filter_map(|aged| ReadFact::try_from(aged.fact?).ok());
        Ok(readable.map(|read| read.fact).collect())
    }

    pub(crate) fn export(
        mut self,
        request: &v1::ExportRequest,
    ) -> Result<v1::ExportResponse, ClientError> {
        self.deadline = EXPORT_DEADLINE;
        self.call(QueryClient::export, request)
    }

    /// Sends a request to a method such as `QueryClient::what_if`, and returns the first response. A gRPC
    /// error status becomes a `ClientError`.
    pub(crate) fn call<S: Service, Q: Clone, T>(
        &self,
        method: impl AsyncFn(&mut S, Q) -> Result<Response<T>, Status>,
        request: &Q,
    ) -> Result<T, ClientError> {
        let question = async move |channel| method(&mut S::over(channel), request.clone()).await;
        let (address, answer) = self.call_with_address(&question)?;
        answer.map_err(|status| ClientError::from_status(address, status))
    }

    /// Tries the collectors in turn until one answers or refuses. Returns its address and the
    /// result.
    fn call_with_address<T>(
        &self,
        question: &impl AsyncFn(GrpcChannel) -> Result<Response<T>, Status>,
    ) -> Result<(String, Result<T, Status>), ClientError> {
        let runtime = crate::new_runtime().map_err(ClientError::Runtime)?;
        runtime
            .block_on(self.first_answer(question))
            .map_err(|tried| ClientError::Unreachable { tried })
    }
}

/// Creates a client that uses this node's agent, after no identity file was found at `tried`.
fn fall_back_to_agent(
    client_args: &ClientArgs,
    tried: Vec<PathBuf>,
) -> Result<Client, ClientError> {
    if !Path::new(SOCKET).exists() {
        return Err(ClientError::NoIdentity { tried });
    }
    if client_args.collector.is_some() {
        return Err(ClientError::NoIdentityFor { tried });
    }
    if let Err(error) = std::os::unix::net::UnixStream::connect(SOCKET)
        && error.kind() == io::ErrorKind::PermissionDenied
    {
        return Err(ClientError::NotRoot { tried });
    }
    Ok(Client::through_agent())
}

/// Asks one server, and returns its address and result. Fails only if another server is worth
/// trying.
async fn call_server<T>(
    server: &Server,
    deadline: Duration,
    question: &impl AsyncFn(GrpcChannel) -> Result<Response<T>, Status>,
) -> Result<(String, Result<T, Status>), AddressError> {
    let (address, channel) = server.connect().await?;
    match tokio::time::timeout(deadline, question(channel)).await {
        Err(_) => Err(AddressError::Late { address, deadline }),
        Ok(Ok(answer)) => Ok((address, Ok(answer.into_inner()))),
        Ok(Err(source)) if is_transport_error(&source) => {
            Err(AddressError::Broken { address, source })
        }
        Ok(Err(refused)) => Ok((address, Err(refused))),
    }
}

/// Whether this gRPC error comes from a failed connection rather than from the request. That
/// includes a rejected client certificate, which ends the connection after the handshake.
fn is_transport_error(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded
    ) || std::error::Error::source(status).is_some()
}

/// Adds the collector's address to a status response. An unknown cluster or a refusal becomes an
/// error.
fn status_or_error(
    address: String,
    cluster: &str,
    answer: Result<v1::GetStatusResponse, Status>,
) -> Result<v1::GetStatusResponse, ClientError> {
    let is_unknown = match &answer {
        Ok(status) => status.clusters.is_empty() && status.store.is_none(),
        Err(status) => status.code() == Code::NotFound,
    };
    if is_unknown && !cluster.is_empty() {
        let cluster = cluster.to_owned();
        return Err(ClientError::NoSuchCluster { address, cluster });
    }

    match answer {
        Ok(status) => Ok(v1::GetStatusResponse {
            address: Some(address),
            ..status
        }),
        Err(status) => Err(ClientError::Refused { address, status }),
    }
}

/// Reads the operator's identity file. An explicitly given file must exist; without one, the first
/// default path that exists is used.
fn find_operators_file(named: Option<&Path>) -> Result<(PathBuf, OperatorsFile), ClientError> {
    let from_variable = std::env::var_os(IDENTITY_VARIABLE).filter(|value| !value.is_empty());
    let explicit = named
        .map(Path::to_owned)
        .or(from_variable.map(PathBuf::from));
    if let Some(path) = explicit {
        return match read_operators_file(&path) {
            Err(ClientError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Err(ClientError::NotThere { path })
            }
            read => read.map(|file| (path, file)),
        };
    }

    let mut places = Vec::from_iter(std::env::home_dir().map(|home| home.join(USER_IDENTITY)));
    places.push(PathBuf::from(SYSTEM_IDENTITY));
    for path in &places {
        match read_operators_file(path) {
            Err(ClientError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(file) => return Ok((path.clone(), file)),
        }
    }
    Err(ClientError::NoIdentity { tried: places })
}

fn read_operators_file(path: &Path) -> Result<OperatorsFile, ClientError> {
    use io::Read as _;
    let path = path.to_owned();
    let opened = std::fs::File::open(&path).and_then(|file| Ok((file.metadata()?, file)));
    let (metadata, file) = match opened {
        Ok(opened) => opened,
        Err(source) => return Err(ClientError::Read { path, source }),
    };

    let mode = metadata.permissions().mode() & 0o7777;
    if mode & OTHERS != 0 {
        return Err(ClientError::OthersMayRead { path, mode });
    }
    if metadata.len() > MAX_BYTES {
        return Err(ClientError::TooLong { path });
    }

    let mut text = Vec::new();
    if let Err(source) = file.take(MAX_BYTES).read_to_end(&mut text) {
        return Err(ClientError::Read { path, source });
    }
    serde_json::from_slice(&text).map_err(|source| ClientError::NoOperatorsFile { path, source })
}

impl OperatorsFile {
    /// Builds the TLS configuration from the file's certificates and key. `path` is used in errors.
    fn tls_config(&self, path: &Path) -> Result<ClientConfig, ClientError> {
        let bad = |field| {
            move |source| ClientError::Pem {
                path: path.to_owned(),
                field,
                source,
            }
        };
        let chain = parse_certificates(&self.certificate_pem).map_err(bad("certificate_pem"))?;
        let trust = parse_certificates(&self.trust_pem).map_err(bad("trust_pem"))?;
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).map_err(bad("key_pem"))?;
        tls::client(chain, key, &trust).map_err(|source| ClientError::Tls {
            path: path.to_owned(),
            source,
        })
    }
}

fn parse_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    let certificates: Vec<_> =
        CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?;
    if certificates.is_empty() {
        return Err(pem::Error::NoItemsFound);
    }
    Ok(certificates)
}
