//! Minimal event sinks with the collector's TLS. They acknowledge events at once, or after SQLite
//! has synced them.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use prost::Message as _;
use proto::v1::fleet_server::{Fleet, FleetServer};
use proto::v1::{self, agent_message, collector_message::Message};
use quorate_collector::access::identity::Identities;
use quorate_collector::listen::connections::Connections;
use quorate_collector::listen::listener::{self, PeerAdmission};
use quorate_collector::listen::{server, with_certificates};
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

type Answers = mpsc::UnboundedSender<Result<v1::CollectorMessage, Status>>;
/// The maximum number of messages stored in one SQLite commit.
const TOGETHER: usize = 256;

struct EventSink(Option<mpsc::Sender<(v1::Events, Answers)>>);

/// Starts a sink that stands in for the collector, with the certificates in `state_dir`. It runs
/// until the returned runtime is dropped.
pub(super) fn start(state_dir: &Path, syncs: bool) -> Result<tokio::runtime::Runtime> {
    let runtime = tokio::runtime::Runtime::new()?;
    let _inside = runtime.enter();
    let identities = Arc::new(Identities::open(state_dir)?);
    let tls = with_certificates(&identities, Arc::new(identities.signer()?.server()?.into()))?;
    let socket = listener::bind(([0; 4], 7460).into())?;
    let incoming = listener::open(
        socket,
        tls,
        PeerAdmission { identities },
        Connections::new(1_000, 16),
        Arc::default(),
    );
    let (writer, waiting) = mpsc::channel(TOGETHER);
    let database = rusqlite::Connection::open(state_dir.join("sink.db"))?;
    std::thread::spawn(move || write(database, waiting));
    let service = FleetServer::new(EventSink(syncs.then_some(writer)));
    runtime.spawn(server().add_service(service).serve_with_incoming(incoming));
    Ok(runtime)
}

fn write(
    mut database: rusqlite::Connection,
    mut waiting: mpsc::Receiver<(v1::Events, Answers)>,
) -> Result<()> {
    database.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
         CREATE TABLE IF NOT EXISTS event (spool BLOB, number INTEGER, body BLOB, PRIMARY KEY (spool, number))",
    )?;
    let mut together = Vec::new();
    while waiting.blocking_recv_many(&mut together, TOGETHER) > 0 {
        let transaction = database.transaction()?;
        for (events, _) in &together {
            let mut insert =
                transaction.prepare_cached("INSERT OR IGNORE INTO event VALUES (?1, ?2, ?3)")?;
            for event in &events.events {
                insert.execute((
                    &events.spool_id,
                    event.number.cast_signed(),
                    event.encode_to_vec(),
                ))?;
            }
        }
        transaction.commit()?;
        together
            .drain(..)
            .for_each(|(events, answers)| acknowledge(events, &answers));
    }
    Ok(())
}

fn acknowledge(events: v1::Events, answers: &Answers) {
    let up_to = events.events.last().map_or(0, |event| event.number);
    answer(
        answers,
        Message::EventsKept(v1::EventsKept {
            spool_id: events.spool_id,
            up_to,
        }),
    );
}

fn answer(answers: &Answers, message: Message) {
    drop(answers.send(Ok(v1::CollectorMessage {
        message: Some(message),
    })));
}

#[tonic::async_trait]
impl Fleet for EventSink {
    type StreamStream = UnboundedReceiverStream<Result<v1::CollectorMessage, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::AgentMessage>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let (mut messages, writer) = (request.into_inner(), self.0.clone());
        let (answers, stream) = mpsc::unbounded_channel();
        answer(&answers, Message::Welcome(v1::Welcome::default()));
        tokio::spawn(async move {
            while let Ok(Some(message)) = messages.message().await {
                let Some(agent_message::Message::Events(events)) = message.message else {
                    continue;
                };
                match &writer {
                    Some(writer) => drop(writer.send((events, answers.clone())).await),
                    None => acknowledge(events, &answers),
                }
            }
        });
        Ok(Response::new(stream.into()))
    }
}
