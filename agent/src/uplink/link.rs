//! The link to the collector: dials, drives a [`Session`] over `Fleet.Stream` until it ends, and
//! reconnects.
//!
//! Messages are not queued. The transport accepts one at a time, and the next is built only when it
//! has room.

use std::sync::Arc;
use std::time::Duration;

use proto::broken::ConnectionLost;
use proto::dial::{DialError, dial_with_peer, tls_error};
use proto::redirect::AddressQueue;
use proto::v1;
use proto::v1::fleet_client::FleetClient;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::codegen::tokio_stream::StreamExt as _;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::backoff::Backoff;
use super::context::UplinkContext;
use super::session::{Effect, ProtocolError, Session};
use crate::identity::enrolled::{EnrolledError, NodeEnrolment};
use crate::process::clock::ClockReading;
use crate::process::exit::panic_message;
use crate::source::network::routes;
use crate::spool::{SpoolError, SpoolItem};

/// The time that the collector has to accept the stream.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Minimum time between two reads of the on-disk event queue, because one read can scan a whole
/// file.
const BETWEEN_READS: Duration = Duration::from_millis(50);

/// The reason why a stream ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamEnd {
    #[error("cannot use the enrolment")]
    Enrolled(#[from] EnrolledError),
    #[error("loading the key and certificates panicked: {0}; this is a bug in quorate-agent")]
    TlsPanic(String),
    #[error(transparent)]
    Dial(DialError),
    #[error(
        "this node must join again if it was revoked, or if the CA was replaced (run `quorate install`)"
    )]
    LockedOut(#[source] DialError),
    #[error("the collector did not accept the stream within {} s", TIMEOUT.as_secs())]
    NotTaken,
    #[error("the collector refused the stream: {}", .0.message())]
    Refused(Status),
    #[error("the collector aborted the stream: {}", .0.message())]
    BrokenOff(Status),
    #[error(transparent)]
    Connection(ConnectionLost),
    #[error("the collector ended the stream")]
    ByCollector,
    #[error("the collector sent nothing for {} s", .0.as_secs())]
    Silent(Duration),
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
    /// The certificate or an address changed. A new stream is opened at once.
    #[error("the enrolment changed")]
    Changed,
}

impl From<DialError> for StreamEnd {
    fn from(error: DialError) -> Self {
        let is_other_ca = matches!(
            tls_error(&error),
            Some(rustls::Error::InvalidCertificate(_))
        );
        if is_other_ca || matches!(error, DialError::Refused { .. }) {
            return Self::LockedOut(error);
        }
        Self::Dial(error)
    }
}

impl StreamEnd {
    /// Converts a gRPC status to the reason why the stream ended. Uses `wrap` if the collector sent
    /// the status, and `Connection` if the connection broke.
    fn from_status(status: Status, wrap: fn(Status) -> Self) -> Self {
        ConnectionLost::from_status(&status).map_or_else(|| wrap(status), Self::Connection)
    }

    /// Converts the failure of the task that loads the TLS configuration.
    fn from_tls_task(error: JoinError) -> Self {
        Self::TlsPanic(match error.try_into_panic() {
            Ok(panic) => panic_message(&*panic).to_owned(),
            Err(cancelled) => cancelled.to_string(),
        })
    }
}

/// The connection to the collector. Reconnects until its task is aborted.
pub(super) struct CollectorLink {
    pub(super) shared: UplinkContext,
    pub(super) enrolled: watch::Receiver<Arc<NodeEnrolment>>,
    /// Number of events that were found to be lost on earlier streams.
    pub(super) missed: u64,
}

impl CollectorLink {
    pub(super) async fn run(mut self) {
        let mut backoff = Backoff::default();
        // An address whose connection broke is tried last.
        let mut broken = None;
        loop {
            let lived = self.try_addresses(&mut broken).await;
            let pause = backoff.pause(lived, self.shared.random());
            tokio::select! {
                () = sleep(pause) => {}
                // The enrolment changed, so reconnect at once: a user is probably waiting for it.
                _ = self.enrolled.changed() => {}
            }
        }
    }

    /// Tries the addresses in turn until one accepts a stream, and returns how long that lasted.
    /// Sets `broken` to the address if its connection broke.
    async fn try_addresses(&mut self, broken: &mut Option<String>) -> Option<Duration> {
        let mut addresses = AddressQueue::new(
            &self.enrolled.borrow_and_update().about.addresses,
            broken.as_ref(),
        );
        while let Some(address) = addresses.next() {
            let (ended, welcomed_at) = self.run_stream(&address).await;
            if let StreamEnd::BrokenOff(status) = &ended
                && welcomed_at.is_none()
                && addresses.follow(status)
            {
                continue;
            }

            self.shared.note_disconnected();
            if matches!(ended, StreamEnd::Changed) {
                return Some(Duration::MAX);
            }
            if matches!(
                ended,
                StreamEnd::Protocol(ProtocolError::KeptBeyondSpool { .. })
            ) {
                self.shared.replace_spool().await;
                return None;
            }
            self.shared.note_error(&ended);

            if let Some(welcomed_at) = welcomed_at {
                if matches!(ended, StreamEnd::Connection(_) | StreamEnd::Silent(_)) {
                    *broken = Some(address);
                }
                return Some(welcomed_at.elapsed());
            }
        }
        None
    }

    /// Runs one stream from dialling to its end. Also returns when the collector accepted the
    /// stream, if it did.
    async fn run_stream(&mut self, address: &str) -> (StreamEnd, Option<Instant>) {
        let mut stream = match self.open_stream(address).await {
            Ok(stream) => stream,
            Err(ended) => return (ended, None),
        };

        let ended = self.drive(&mut stream, address).await;
        self.missed = stream.session.dropped().events;
        (ended, stream.welcomed)
    }

    /// Connects to the collector at `address`, opens the gRPC stream and sends `Hello`.
    async fn open_stream(&mut self, address: &str) -> Result<CollectorStream, StreamEnd> {
        let enrolled = Arc::clone(&self.enrolled.borrow_and_update());
        let for_tls = Arc::clone(&enrolled);
        let tls = spawn_blocking(move || for_tls.tls()).await;
        let tls = tls.map_err(StreamEnd::from_tls_task)??;

        if let Some(first) = enrolled.about.addresses.first() {
            routes::note_collector(first);
        }
        let (channel, peer) = dial_with_peer(address, tls).await?;
        if let Some(peer) = peer {
            routes::note_connection(peer);
        }

        let since = Instant::now();
        let now = ClockReading::read(since);
        let spool = *self.shared.spool_range.borrow();
        let mut session = Session::new(self.shared.hello(&enrolled, spool), now);
        if !self.shared.has_been_welcomed() {
            session.nothing_sent_from(spool.first_own);
        }
        session.missed_before(self.missed);
        let (outgoing, messages) = mpsc::channel(1);
        if let Some(hello) = session.next(now) {
            // This cannot fail: the channel is still empty, because `Hello` is the first message.
            let _ = outgoing.try_send(hello);
        }

        let mut client = FleetClient::new(channel);
        let messages = ReceiverStream::new(messages).map(proto::codec::pack);
        let answered = timeout(TIMEOUT, client.stream(messages)).await;
        let incoming = answered.map_err(|_| StreamEnd::NotTaken)?;
        let incoming =
            incoming.map_err(|status| StreamEnd::from_status(status, StreamEnd::Refused))?;

        Ok(CollectorStream {
            session,
            since,
            outgoing,
            incoming: incoming.into_inner(),
            enrolled,
            welcomed: None,
            seen: 0,
            handed: 0,
            reading: None,
            last_read: since,
            probes: JoinSet::new(),
        })
    }

    /// Drives the stream until it ends.
    async fn drive(&mut self, stream: &mut CollectorStream, address: &str) -> StreamEnd {
        let mut latest_facts = self.shared.latest_facts.listen();
        let mut spool = self.shared.spool_range.clone();
        // Records can have been written since the `Hello`.
        spool.mark_changed();
        let outgoing = stream.outgoing.clone();

        loop {
            stream.fetch_new_facts(&self.shared);
            let now = stream.now();
            if let Some(silent) = stream.session.silent_for(now) {
                return StreamEnd::Silent(silent);
            }
            if stream.reading.is_none()
                && let Some(from) = stream.session.wants_events(now)
            {
                let not_before = stream.last_read + BETWEEN_READS;
                stream.reading = Some(self.shared.spawn_spool_read(from, not_before));
            }

            let has_message = stream.session.has_message(now) || stream.has_facts_not_marked_sent();
            tokio::select! {
                permit = outgoing.reserve(), if has_message => match permit {
                    Ok(permit) => {
                        let now = stream.now();
                        match stream.session.next(now) {
                            Some(message) => permit.send(message),
                            // The channel has room again, so the transport took all earlier
                            // messages.
                            None => self.note_facts_sent(stream),
                        }
                    }
                    // The stream is closed. Read the collector's last message to learn why.
                    Err(_) => return read_until_end(&mut stream.incoming).await,
                },
                received = stream.incoming.message() => {
                    if let Err(ended) = self.handle_message(received, stream, address) {
                        return ended;
                    }
                }
                found = spool_read_result(&mut stream.reading) => {
                    (stream.reading, stream.last_read) = (None, Instant::now());
                    match found {
                        Some(items) => stream.session.add_items(items),
                        None => stream.session.spool_read_failed(stream.now()),
                    }
                },
                Some(answered) = stream.probes.join_next() => {
                    if let Ok(answer) = answered {
                        stream.session.answer(answer);
                    }
                }
                _ = latest_facts.changed() => {},
                Ok(()) = spool.changed() => stream.session.spool_grew(spool.borrow_and_update().next),
                _ = self.enrolled.changed() => return StreamEnd::Changed,
                () = sleep_until(stream.since + stream.session.wakes_at()) => {},
            }
        }
    }

    fn note_facts_sent(&self, stream: &mut CollectorStream) {
        stream.handed = stream.seen;
        self.shared.note_facts_sent(stream.handed);
    }

    /// Passes a message from the collector to the session, and performs the resulting effect. Fails
    /// if the stream has ended. Disk writes run on blocking threads.
    fn handle_message(
        &self,
        received: Result<Option<v1::CollectorMessage>, Status>,
        stream: &mut CollectorStream,
        address: &str,
    ) -> Result<(), StreamEnd> {
        let received =
            received.map_err(|status| StreamEnd::from_status(status, StreamEnd::BrokenOff))?;
        let received = received.ok_or(StreamEnd::ByCollector)?;
        match stream.session.take(received, stream.now())? {
            None => {}
            Some(Effect::Probe(probe)) => {
                let prober = self.shared.prober.clone();
                stream
                    .probes
                    .spawn(async move { prober.answer(probe).await });
            }
            Some(Effect::Welcomed(welcome)) => {
                stream.welcomed = Some(Instant::now());
                self.shared.note_welcome(address, stream.session.dropped());
                if welcome.events_kept_up_to > 0 {
                    self.shared.acknowledge(welcome.events_kept_up_to);
                }

                let enrolled = Arc::clone(&stream.enrolled);
                let shared = self.shared.clone();
                let address = address.to_owned();
                spawn_blocking(move || {
                    match enrolled.store_addresses(welcome.addresses, address) {
                        Ok(true) => shared.recheck.notify_one(),
                        Ok(false) => {}
                        Err(error) => shared.note_error(&error),
                    }

                    let epoch = welcome.authority.map_or(0, |authority| authority.epoch);
                    shared.note_failure(enrolled.store_epoch(epoch).err());
                });
            }
            Some(Effect::Kept { up_to }) => {
                self.shared.note_dropped(stream.session.dropped());
                self.shared.acknowledge(up_to);
            }
        }
        Ok(())
    }
}

type SpoolRead = JoinHandle<Result<Vec<SpoolItem>, SpoolError>>;

/// An open gRPC stream to the collector, with its protocol state.
struct CollectorStream {
    session: Session,
    since: Instant,
    outgoing: mpsc::Sender<v1::AgentMessage>,
    incoming: Streaming<v1::CollectorMessage>,
    enrolled: Arc<NodeEnrolment>,
    welcomed: Option<Instant>,
    /// The value of the `LatestFacts` update counter when readings were last fetched from it.
    seen: u64,
    /// The value of the `LatestFacts` update counter up to which all due readings were passed to
    /// the transport.
    handed: u64,
    reading: Option<SpoolRead>,
    last_read: Instant,
    /// The tasks that answer probes. They end with the stream.
    probes: JoinSet<v1::ProbeAnswer>,
}

impl CollectorStream {
    fn now(&self) -> ClockReading {
        ClockReading::read(self.since)
    }

    /// Returns whether the session has received readings that are not yet recorded as passed to the
    /// transport.
    fn has_facts_not_marked_sent(&self) -> bool {
        self.welcomed.is_some() && self.handed < self.seen
    }

    fn fetch_new_facts(&mut self, shared: &UplinkContext) {
        let (facts, count) = shared.latest_facts.since(self.seen);
        for fact in facts {
            self.session.update_fact(fact);
        }
        self.seen = count;

        let dropped = shared.latest_facts.dropped_announcements();
        self.session.announcements_dropped(dropped);
    }
}

/// Waits for the running read of the on-disk queue. Never completes if no read is running.
async fn spool_read_result(reading: &mut Option<SpoolRead>) -> Option<Vec<SpoolItem>> {
    match reading {
        Some(reading) => reading.await.ok()?.ok(),
        None => std::future::pending().await,
    }
}

/// Discards the collector's remaining messages, and returns why the stream ended.
async fn read_until_end(incoming: &mut Streaming<v1::CollectorMessage>) -> StreamEnd {
    loop {
        match timeout(TIMEOUT, incoming.message()).await {
            Ok(Ok(Some(_))) => {}
            Ok(Err(status)) => return StreamEnd::from_status(status, StreamEnd::BrokenOff),
            Ok(Ok(None)) | Err(_) => return StreamEnd::ByCollector,
        }
    }
}
