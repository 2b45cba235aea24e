//! The Fleet service: the network side of the agents' streams.
//!
//! Each stream has a task here that reads and decodes messages and applies patches. All decisions
//! are made by the task that owns the cluster (the keeper).

use std::sync::Arc;
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use prost::Message as _;
use proto::broken::ConnectionLost;
use proto::codec::MAX_MESSAGE_BYTES;
use proto::v1;
use proto::v1::fleet_server::{Fleet, FleetServer};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;
use tonic::codegen::tokio_stream::StreamExt as _;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::access::permission::concurrency_limit::ConcurrencyLimit;
use crate::access::permission::peer::{Peer, peer};
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::cluster::keeper::decoder::StreamDecoder;
use crate::cluster::keeper::handle::{Keeper, ToAgent, agent_channel};
use crate::cluster::keeper::hello::{self, Greeting};
use crate::cluster::keeper::mailbox::MailboxSender;
use crate::cluster::keeper::refusal::StreamRefusal;
use crate::cluster::registry::keepers::Keepers;

/// How long a stream may be open without a Hello.
const HELLO_WITHIN: Duration = Duration::from_secs(10);
/// The most streams per node that have not sent a Hello. Each can buffer a whole message, and an
/// agent needs only one.
const MAX_WITHOUT_HELLO: usize = 4;

/// Returns the addresses at which agents reach this collector.
pub type FleetAddresses = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// The implementation of the Fleet service.
pub struct FleetService {
    keepers: Arc<Keepers>,
    addresses: FleetAddresses,
    refusals: Arc<Refusals>,
    without_hello: ConcurrencyLimit,
}

impl std::fmt::Debug for FleetService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FleetService").finish_non_exhaustive()
    }
}

impl FleetService {
    pub fn service(
        keepers: Arc<Keepers>,
        addresses: FleetAddresses,
        refusals: Arc<Refusals>,
    ) -> FleetServer<Self> {
        FleetServer::new(Self {
            keepers,
            addresses,
            refusals,
            without_hello: ConcurrencyLimit::new(MAX_WITHOUT_HELLO),
        })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Fleet for FleetService {
    type StreamStream = tonic::codegen::BoxStream<v1::CollectorMessage>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::AgentMessage>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let peer = peer(&request)?;
        let (cluster, node) = agent_identity(&peer)?;
        let without_hello = self
            .without_hello
            .try_acquire(&peer.identity)
            .ok_or_else(|| {
                let why =
                    format!("{MAX_WITHOUT_HELLO} streams of {node} wait for their Hello already");
                let more = format!("{}: {why}", peer.identity);
                self.refusals
                    .refuse(RefusalReason::TooManyConnections, peer.address, more);
                Status::resource_exhausted(why)
            })?;

        let (to_agent, from_here) = agent_channel();
        let stream = AgentStream {
            cluster,
            node,
            peer,
            addresses: Arc::clone(&self.addresses),
            keepers: Arc::clone(&self.keepers),
            refusals: Arc::clone(&self.refusals),
            messages: request.into_inner(),
        };
        // Respond before the Hello arrives: some clients send nothing until they get a response.
        tokio::spawn(Box::new(stream).run(to_agent, without_hello));
        let messages = ReceiverStream::new(from_here).map(|sent| sent.map(|boxed| *boxed));
        Ok(Response::new(Box::pin(messages)))
    }
}

/// The state of one agent's stream.
struct AgentStream {
    cluster: ClusterId,
    node: NodeName,
    peer: Peer,
    addresses: FleetAddresses,
    keepers: Arc<Keepers>,
    refusals: Arc<Refusals>,
    messages: Streaming<v1::AgentMessage>,
}

/// The reason for rejecting or ending a stream.
enum StreamStop {
    /// The collector refuses the agent or one of its messages.
    Refused(StreamRefusal),
    /// A transport error, or another gRPC status.
    Status(Status),
}

impl From<StreamRefusal> for StreamStop {
    fn from(refusal: StreamRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Status> for StreamStop {
    fn from(status: Status) -> Self {
        Self::Status(status)
    }
}

impl AgentStream {
    /// Validates the agent's Hello, then passes its messages to the cluster's keeper until the
    /// stream ends.
    async fn run(
        mut self: Box<Self>,
        to_agent: mpsc::Sender<ToAgent>,
        without_hello: OwnedSemaphorePermit,
    ) {
        let members = self.keepers.wait_for_member_change();
        // Boxed, so that the task does not hold this future's memory for the life of the stream.
        let greeted = Box::pin(self.read_hello()).await;
        drop(without_hello);
        match greeted {
            Ok((keeper, greeting)) => {
                let decoder = StreamDecoder::new(greeting.version.clone(), greeting.spool);
                // Do not keep a copy of `to_agent`: it would hold the stream open after the
                // cluster's task ends it.
                if let Some(mailbox) = Box::pin(keeper.open(greeting, to_agent)).await {
                    tokio::select! {
                        () = self.forward_messages(decoder, &keeper, &mailbox) => {}
                        // The set of collectors changed. Make the agent reconnect, so that it gets
                        // their new addresses.
                        () = members => mailbox.end(Status::unavailable("the collector's members changed")).await,
                    }
                }
            }
            Err(why) => {
                let why = self.log_stream_end(why);
                // Ignore the error: the agent may have disconnected.
                let _ = to_agent.try_send(Err(why));
            }
        }
    }

    /// Waits for the agent's first message, validates it, and finds the keeper of its cluster.
    async fn read_hello(&mut self) -> Result<(Keeper, Greeting), StreamStop> {
        let first = timeout(HELLO_WITHIN, self.messages.message()).await;
        let first = first.map_err(|_| StreamRefusal::NoHello)??;
        let first = first.ok_or(StreamRefusal::NoHello)?;

        let mut greeting = hello::check(first, &self.cluster, &self.node)?;
        let keeper = self
            .keepers
            .keeper_or_live_decider(&self.cluster, &self.node)
            .await
            .map_err(Status::from)?;

        greeting.addresses = (self.addresses)();
        Ok((keeper, greeting))
    }

    /// Decodes the agent's messages and queues them for the keeper, until either side ends the
    /// stream.
    async fn forward_messages(
        &mut self,
        mut decoder: StreamDecoder,
        keeper: &Keeper,
        mailbox: &MailboxSender,
    ) {
        loop {
            let message = tokio::select! {
                message = self.messages.message() => message,
                () = mailbox.closed() => return,
            };
            let message = match message {
                Ok(Some(message)) => message,
                Ok(None) => return,
                Err(status) => return mailbox.end(self.log_stream_end(status.into())).await,
            };

            let bytes = message.encoded_len();
            let arrived = match decoder.take(message, keeper.now()) {
                Ok(arrived) => arrived,
                Err(refusal) => return mailbox.end(self.log_stream_end(refusal.into())).await,
            };
            if !mailbox.send(arrived, bytes).await {
                return;
            }
        }
    }

    /// Logs why the stream ends and returns the status for the agent.
    fn log_stream_end(&self, why: StreamStop) -> Status {
        let (cluster, node) = (&self.cluster, self.node.as_str());
        let (reason, status) = match why {
            StreamStop::Refused(refusal) => (refusal_category(&refusal), Status::from(&refusal)),
            StreamStop::Status(status) if status.code() == Code::OutOfRange => {
                (Some(RefusalReason::TooLarge), status)
            }
            StreamStop::Status(status) if !proto::redirect::addresses(&status).is_empty() => {
                return status;
            }
            StreamStop::Status(status) => {
                match ConnectionLost::from_status(&status) {
                    Some(broken) => {
                        tracing::info!(%cluster, node, "stream ended: {broken}");
                    }
                    None => {
                        tracing::warn!(%cluster, node, "stream ended: {}", status.message());
                    }
                }
                return status;
            }
        };

        match reason {
            Some(reason) => self.refusals.refuse_request(reason, &self.peer, &status),
            None => tracing::warn!(%cluster, node, "stream ended: {}", status.message()),
        }
        status
    }
}

/// Returns the category under which a refusal is counted and logged, or `None` if the stream ends
/// for another reason.
fn refusal_category(refusal: &StreamRefusal) -> Option<RefusalReason> {
    match refusal {
        StreamRefusal::NoHello
        | StreamRefusal::SecondHello
        | StreamRefusal::Field { .. }
        | StreamRefusal::Gap { .. } => Some(RefusalReason::BadRequest),
        StreamRefusal::OtherNode { .. } => Some(RefusalReason::OtherNode),
        StreamRefusal::OtherCluster { .. } => Some(RefusalReason::OtherCluster),
        StreamRefusal::Revoked { .. } => Some(RefusalReason::Revoked),
        StreamRefusal::Left { .. } => Some(RefusalReason::NotListed),
        StreamRefusal::Newer { .. }
        | StreamRefusal::Silent { .. }
        | StreamRefusal::DoesNotRead
        | StreamRefusal::EventsNotTaken
        | StreamRefusal::Ends => None,
    }
}

/// Returns the cluster and node of the peer's certificate. Fails unless the peer is a node.
fn agent_identity(peer: &Peer) -> Result<(ClusterId, NodeName), Status> {
    match (peer.identity.cluster(), peer.identity.node_name()) {
        (Some(cluster), Some(node)) => Ok((cluster.clone(), node)),
        _ => Err(Status::permission_denied(format!(
            "only agents can call this, and the certificate is {}",
            peer.identity
        ))),
    }
}
