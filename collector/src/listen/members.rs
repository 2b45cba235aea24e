//! Connections from other members, on the port for agents and people. They carry forwarded
//! requests for the web page.

use std::io;
use std::net::SocketAddr;

use rustls::pki_types::CertificateDer;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::{Stream, StreamExt as _};
use tonic::transport::server::Connected as _;

use super::listener::{Admission, AdmittedClient, Connection, Incoming, PeerAdmission, Refusal};
use crate::access::permission::peer::{Peer, UnauthenticatedClient};

/// Starts a member's key in the connection table. All other keys there are serial numbers.
pub(crate) const OWNER_PREFIX: &str = "member ";

#[derive(Debug, Clone)]
pub(crate) enum FleetClient {
    Peer(Peer),
    Member(UnauthenticatedClient),
}

/// Admits members, besides agents and people.
#[derive(Debug)]
pub(crate) struct FleetAdmission(pub(crate) PeerAdmission);

impl Admission for FleetAdmission {
    type Client = FleetClient;

    fn admit(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
        address: SocketAddr,
    ) -> Result<AdmittedClient<FleetClient>, Refusal> {
        let shown = certificates.and_then(<[_]>::first);
        if shown.is_some_and(|shown| self.0.identities.is_member_certificate(shown)) {
            return Ok(AdmittedClient {
                client: FleetClient::Member(UnauthenticatedClient { address }),
                // Each open page has its own connection, so the limit per owner must not apply.
                owner: format!("{OWNER_PREFIX}{address}"),
                not_after: None,
            });
        }
        let peer = self.0.admit(certificates, address)?;
        Ok(AdmittedClient {
            client: FleetClient::Peer(peer.client),
            owner: peer.owner,
            not_after: peer.not_after,
        })
    }
}

/// Returns the connections of agents and people, and sends those of members to `page`.
pub(crate) fn divert(
    incoming: Incoming<FleetClient>,
    page: Option<mpsc::Sender<Connection<UnauthenticatedClient>>>,
) -> impl Stream<Item = io::Result<Connection<Peer>>> {
    incoming.filter_map(move |next| {
        let connection = match next {
            Ok(connection) => connection,
            Err(error) => return Some(Err(error)),
        };
        match connection.connect_info() {
            FleetClient::Peer(peer) => Some(Ok(connection.with_client(peer))),
            FleetClient::Member(member) => {
                // If the page is disabled or busy, the connection closes and the member retries.
                drop(page.as_ref()?.try_send(connection.with_client(member)));
                None
            }
        }
    })
}
