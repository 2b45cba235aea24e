//! One route to a collector: directly with an operator's identity, or through this node's agent as
//! root. The agent forwards bytes with the node's certificate, and the collector decides what such
//! a caller is allowed to do.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use proto::dial::{channel_over, dial};
use proto::role::{ON_BEHALF_OF, ROOT};
use rustls::ClientConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::{
    AddressError, AlertsClient, ChecksClient, DeliveryClient, PageClient, QueryClient, SOCKET,
};

/// The timeout for the local agent's response. It includes the time that the agent needs to connect
/// to a collector.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The limit for the agent's one-line answer. The bytes after it come from the collector.
const MAX_LINE_BYTES: usize = 4 << 10;
/// The size limit for a response. The status of 2,000 nodes takes about 1 MiB.
const MAX_ANSWER_BYTES: usize = 64 << 20;

#[derive(Debug)]
pub(super) enum Server {
    Collector {
        address: String,
        tls: Arc<ClientConfig>,
    },
    /// This node's agent, at [`SOCKET`].
    Agent,
}

/// The channel that requests are sent over.
pub(crate) type GrpcChannel = InterceptedService<Channel, AgentHeaders>;

/// The generated client of one of the collector's gRPC services.
pub(crate) trait Service {
    fn over(channel: GrpcChannel) -> Self;
}

impl Service for QueryClient<GrpcChannel> {
    fn over(channel: GrpcChannel) -> Self {
        Self::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
    }
}

impl Service for AlertsClient<GrpcChannel> {
    fn over(channel: GrpcChannel) -> Self {
        Self::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
    }
}

impl Service for ChecksClient<GrpcChannel> {
    fn over(channel: GrpcChannel) -> Self {
        Self::new(channel)
    }
}

impl Service for DeliveryClient<GrpcChannel> {
    fn over(channel: GrpcChannel) -> Self {
        Self::new(channel)
    }
}

impl Service for PageClient<GrpcChannel> {
    fn over(channel: GrpcChannel) -> Self {
        Self::new(channel)
    }
}

/// A gRPC interceptor that marks requests sent through the local agent as coming from root.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AgentHeaders {
    is_root: bool,
}

impl Interceptor for AgentHeaders {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if self.is_root {
            let root = MetadataValue::from_static(ROOT);
            request.metadata_mut().insert(ON_BEHALF_OF, root);
        }
        Ok(request)
    }
}

impl Server {
    /// Returns the address of the collector, and a channel to it.
    pub(super) async fn connect(&self) -> Result<(String, GrpcChannel), AddressError> {
        let (address, channel, is_root) = match self {
            Self::Collector { address, tls } => {
                let channel = dial(address, Arc::clone(tls)).await?;
                (address.clone(), channel, false)
            }
            Self::Agent => {
                let (address, stream) = connect_via_agent().await.map_err(AddressError::Agent)?;
                let channel = channel_over(&address, stream).await?;
                (address, channel, true)
            }
        };
        let channel = InterceptedService::new(channel, AgentHeaders { is_root });
        Ok((address, channel))
    }
}

/// The local agent's response to the `collector` command, which asks it to connect to a collector.
#[derive(serde::Deserialize)]
struct ConnectAnswer {
    connected_to: Option<String>,
    error: Option<String>,
}

/// Returns the collector's address and a stream to it, or the reason why the agent gives none.
async fn connect_via_agent() -> Result<(String, UnixStream), String> {
    let (line, stream) = match timeout(TIMEOUT, request_forwarding()).await {
        Ok(Ok(answered)) => answered,
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => return Err(format!("it did not answer within {} s", TIMEOUT.as_secs())),
    };

    let Ok(answer) = serde_json::from_slice::<ConnectAnswer>(&line) else {
        return Err("its answer is not valid".to_owned());
    };
    match answer.connected_to {
        Some(address) => Ok((address, stream)),
        None => Err(answer.error.unwrap_or_default()),
    }
}

/// Asks the agent to connect this socket to a collector. Returns its one-line answer and the
/// stream.
async fn request_forwarding() -> io::Result<(Vec<u8>, UnixStream)> {
    let mut stream = UnixStream::connect(SOCKET).await?;
    stream.write_all(b"collector\n").await?;
    let line = read_line(&mut stream).await?;
    Ok((line, stream))
}

/// Reads one line, byte by byte, so that none of the collector's bytes are consumed.
async fn read_line(stream: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    while line.len() < MAX_LINE_BYTES {
        match stream.read_u8().await? {
            b'\n' => return Ok(line),
            byte => line.push(byte),
        }
    }
    Err(io::Error::other("its answer is too long"))
}
