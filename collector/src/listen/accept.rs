//! Accepts the TCP connections of all listeners, with or without TLS.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::connections::{Connections, source};
use crate::access::permission::refusal::{RefusalReason, Refusals};

/// The pause after an `accept` error that affects all connections, such as a lack of file
/// descriptors or memory.
const PAUSE: Duration = Duration::from_millis(50);

/// Waits for a connection. After an error that affects all connections, calls `make_room` and
/// tries again.
pub(super) async fn next_connection(
    listener: &TcpListener,
    make_room: impl Fn(),
) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                tracing::error!("cannot accept a connection: {error}");
                make_room();
                sleep(PAUSE).await;
            }
        }
    }
}

/// Serves each connection without TLS in its own task, until it ends or must give way to a newer
/// one.
pub(crate) async fn serve_plain<F: Future<Output = ()> + Send + 'static>(
    listener: &TcpListener,
    connections: &Arc<Connections>,
    refusals: &Refusals,
    serve: impl Fn(TcpStream, SocketAddr) -> F,
) {
    loop {
        let (tcp, address) = next_connection(listener, || {}).await;
        let (entry, closed, evicted) =
            connections.enter(source(address).to_string(), address, None);
        if let Some(evicted) = evicted {
            refusals.refuse(RefusalReason::TooManyConnections, evicted, "");
        }

        // If this fails, responses only have more latency.
        let _ = tcp.set_nodelay(true);
        let serving = serve(tcp, address);
        tokio::spawn(async move {
            let _entry = entry;
            tokio::select! {
                () = serving => {}
                _ = closed => {}
            }
        });
    }
}

/// Whether an accept(2) error concerns only the new connection and not the listener.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}
