//! Limits the memory and the time that unfinished HTTP exchanges can take.
//!
//! Even without a login, a client can send requests and never read the responses. hyper has no
//! write timeout, and it consumes a response body long before the client does. So everything that
//! waits reserves bytes from a memory budget: a request until its handler returns, each chunk of a
//! response until its bytes are freed, and a connection while a write is blocked. An idle event
//! stream reserves nothing.
//!
//! A connection is closed when one of its reservations is too old. When the listener is over its
//! budget, the address that has reserved the most loses the connection with the oldest reservation,
//! so a flood does not lock out other visitors.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::Request;
use axum::response::Response;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::service::{Service, service_fn};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tower::ServiceExt as _;

use crate::access::permission::peer::UnauthenticatedClient;
use crate::access::permission::refusal::RefusalReason;
use crate::listen::handshakes::source;

/// The memory budget for unfinished requests and responses on all connections of one listener.
const MAX_BYTES: usize = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The estimated memory that the libraries hold for the head and the handler of a request.
const REQUEST_BYTES: usize = 32 << 10;
/// The bytes reserved for each response chunk on top of its length: the estimated memory of its
/// HTTP stream.
const CHUNK_OVERHEAD_BYTES: usize = 8 << 10;
/// The estimated memory of the buffers and response heads queued behind a blocked write.
const BLOCKED_WRITE_BYTES: usize = 512 << 10;

/// Tracks the memory that the connections of one listener have reserved for unfinished requests and
/// responses.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<BacklogTable>);

#[derive(Debug, Default)]
struct BacklogTable {
    /// The last id assigned. Connections and reservations share this counter, so a lower id is
    /// older.
    last_id: u64,
    bytes: usize,
    connections: BTreeMap<u64, ConnectionUsage>,
}

#[derive(Debug)]
struct ConnectionUsage {
    source: IpAddr,
    bytes: usize,
    reserved_at: BTreeMap<u64, Instant>,
    evicted: Arc<Notify>,
}

impl Backlog {
    /// Registers a connection. It stays registered until the returned value is dropped.
    pub(crate) fn register(self: &Arc<Self>, address: SocketAddr) -> BacklogConnection {
        let evicted = Arc::new(Notify::new());
        let usage = ConnectionUsage {
            source: source(address),
            bytes: 0,
            reserved_at: BTreeMap::new(),
            evicted: Arc::clone(&evicted),
        };
        let mut table = self.lock_table();
        let id = table.next_id();
        table.connections.insert(id, usage);
        let backlog = Arc::clone(self);
        BacklogConnection {
            account: BacklogAccount { backlog, id },
            address,
            evicted,
        }
    }

    fn lock_table(&self) -> MutexGuard<'_, BacklogTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BacklogTable {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn remove(&mut self, connection: u64) -> Option<ConnectionUsage> {
        let usage = self.connections.remove(&connection)?;
        self.bytes -= usage.bytes;
        Some(usage)
    }

    /// Evicts connections until the reserved memory fits the budget. Spares the last connection
    /// with a reservation, because one large response is not a flood.
    fn evict_until_within_budget(&mut self) {
        while self.bytes > MAX_BYTES
            && let Some((victim, bytes)) = self.connection_to_evict()
            && bytes < self.bytes
            && let Some(usage) = self.remove(victim)
        {
            usage.evicted.notify_one();
        }
    }

    /// Returns the id and the bytes of the connection to evict: of the address that has reserved the
    /// most, the one with the oldest reservation.
    fn connection_to_evict(&self) -> Option<(u64, usize)> {
        let mut by_source = BTreeMap::<IpAddr, usize>::new();
        for usage in self.connections.values() {
            *by_source.entry(usage.source).or_default() += usage.bytes;
        }
        let (largest, _) = by_source.into_iter().max_by_key(|(_, bytes)| *bytes)?;

        let (_, id, bytes) = self
            .connections
            .iter()
            .filter(|(_, usage)| usage.source == largest)
            .filter_map(|(id, usage)| Some((usage.reserved_at.keys().next()?, *id, usage.bytes)))
            .min()?;
        Some((id, bytes))
    }
}

/// One connection in a [`Backlog`].
#[derive(Debug)]
pub(crate) struct BacklogConnection {
    account: BacklogAccount,
    address: SocketAddr,
    evicted: Arc<Notify>,
}

impl BacklogConnection {
    /// Wraps the socket, so that blocked writes count against the memory budget.
    pub(crate) fn io<T>(&self, io: T) -> MeteredIo<T> {
        MeteredIo {
            io,
            account: self.account.clone(),
            blocked: None,
        }
    }

    /// Wraps the router, so that requests and responses count against the memory budget. Also adds
    /// the client's address to each request, as a [`UnauthenticatedClient`].
    pub(crate) fn service(
        &self,
        router: Router,
    ) -> impl Service<
        Request<Incoming>,
        Response = Response,
        Error = std::convert::Infallible,
        Future: Send + 'static,
    > + Send
    + use<> {
        let (account, address) = (self.account.clone(), self.address);
        service_fn(move |mut request: Request<Incoming>| {
            request
                .extensions_mut()
                .insert(UnauthenticatedClient { address });
            let reservation = account.reserve(REQUEST_BYTES);
            let (router, account) = (router.clone(), account.clone());
            async move {
                let response = router.oneshot(request).await?;
                drop(reservation);
                Ok(response.map(|body| Body::new(MeteredBody { body, account })))
            }
        })
    }

    /// Resolves when the connection must be closed.
    pub(crate) async fn over_limit(&self) -> RefusalReason {
        loop {
            let deadline = self.oldest_reservation().unwrap_or_else(Instant::now) + TIMEOUT;
            if deadline <= Instant::now() {
                return RefusalReason::Unfinished;
            }
            tokio::select! {
                () = self.evicted.notified() => return RefusalReason::Backlog,
                () = sleep_until(deadline) => {}
            }
        }
    }

    fn oldest_reservation(&self) -> Option<Instant> {
        let table = self.account.backlog.lock_table();
        let usage = table.connections.get(&self.account.id)?;
        usage.reserved_at.values().next().copied()
    }
}

impl Drop for BacklogConnection {
    fn drop(&mut self) {
        self.account.backlog.lock_table().remove(self.account.id);
    }
}

/// The handle through which one connection reserves memory. It has no effect once the connection is
/// evicted or closed.
#[derive(Debug, Clone)]
struct BacklogAccount {
    backlog: Arc<Backlog>,
    id: u64,
}

impl BacklogAccount {
    /// Charges `bytes` to this connection until the result is dropped. This can evict connections.
    fn reserve(&self, bytes: usize) -> BacklogReservation {
        let mut table = self.backlog.lock_table();
        let id = table.next_id();
        if let Some(usage) = table.connections.get_mut(&self.id) {
            usage.reserved_at.insert(id, Instant::now());
            usage.bytes += bytes;
            table.bytes += bytes;
            table.evict_until_within_budget();
        }
        let account = self.clone();
        BacklogReservation { account, id, bytes }
    }
}

#[derive(Debug)]
struct BacklogReservation {
    account: BacklogAccount,
    id: u64,
    bytes: usize,
}

impl Drop for BacklogReservation {
    fn drop(&mut self) {
        let mut table = self.account.backlog.lock_table();
        if let Some(usage) = table.connections.get_mut(&self.account.id) {
            usage.reserved_at.remove(&self.id);
            usage.bytes -= self.bytes;
            table.bytes -= self.bytes;
        }
    }
}

/// A response body whose chunks count against the memory budget until they are dropped.
struct MeteredBody {
    body: Body,
    account: BacklogAccount,
}

struct MeteredChunk {
    bytes: Bytes,
    _reservation: BacklogReservation,
}

impl AsRef<[u8]> for MeteredChunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl hyper::body::Body for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        frame.map_ok(|frame| {
            frame.map_data(|bytes| {
                Bytes::from_owner(MeteredChunk {
                    _reservation: self.account.reserve(bytes.len() + CHUNK_OVERHEAD_BYTES),
                    bytes,
                })
            })
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A socket that counts against the memory budget while a write is blocked.
#[derive(Debug)]
pub(crate) struct MeteredIo<T> {
    io: T,
    account: BacklogAccount,
    blocked: Option<BacklogReservation>,
}

impl<T> MeteredIo<T> {
    /// Holds a memory reservation for as long as writes to the socket are pending, and passes
    /// `poll` through.
    fn reserve_while_blocked<R>(&mut self, poll: Poll<R>) -> Poll<R> {
        if poll.is_ready() {
            self.blocked = None;
        } else if self.blocked.is_none() {
            self.blocked = Some(self.account.reserve(BLOCKED_WRITE_BYTES));
        }
        poll
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for MeteredIo<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for MeteredIo<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.reserve_while_blocked(poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.io).poll_write_vectored(cx, slices);
        self.reserve_while_blocked(poll)
    }

    /// Always true: hyper's HTTP/1.1 would otherwise copy each chunk into a buffer of its own, and so end its reservation early.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.io).poll_flush(cx);
        self.reserve_while_blocked(poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.io).poll_shutdown(cx);
        self.reserve_while_blocked(poll)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    fn connect(backlog: &Arc<Backlog>, host: u8) -> BacklogConnection {
        backlog.register(SocketAddr::from(([192, 0, 2, host], 1)))
    }

    async fn is_evicted(connection: &BacklogConnection) -> bool {
        timeout(TIMEOUT / 100, connection.over_limit()).await == Ok(RefusalReason::Backlog)
    }

    #[tokio::test(start_paused = true)]
    async fn address_using_most_memory_loses_its_oldest_connection() {
        let backlog = Arc::default();
        let [visitor, idle, old, new] = [1, 2, 2, 2].map(|host| connect(&backlog, host));
        let _held = [&visitor, &old, &new].map(|one| one.account.reserve(MAX_BYTES * 2 / 5));
        assert!(is_evicted(&old).await);
        for spared in [&visitor, &idle, &new] {
            assert!(!is_evicted(spared).await);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn single_response_over_budget_does_not_evict_its_connection() {
        let backlog = Arc::default();
        let connection = connect(&backlog, 1);
        let reservation = connection.account.reserve(MAX_BYTES * 2);
        assert!(!is_evicted(&connection).await);
        drop(reservation);
        assert_eq!(backlog.lock_table().bytes, 0);
    }
}
