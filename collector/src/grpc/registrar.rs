//! Implements the identity operations of the Fleet service. They write to disk, so they run on
//! blocking threads.

use std::sync::Arc;

use facts::text::error_chain;
use jiff::Timestamp;
use proto::token::Fingerprint;
use proto::v1;
use tonic::Status;

use crate::addresses::AgentAddresses;
use crate::authorization::peer::Peer;
use crate::grpc::fleet;
use crate::grpc::renew;
use crate::identity::{Identities, IdentityError};

/// Issues new certificates to nodes, and tokens for their clusters.
#[derive(Debug)]
pub struct Registrar {
    pub identities: Arc<Identities>,
    pub advertised: AgentAddresses,
}

#[tonic::async_trait]
impl fleet::IdentityService for Registrar {
    async fn renew(
        &self,
        peer: &Peer,
        request: v1::RenewRequest,
    ) -> Result<v1::RenewResponse, Status> {
        let (identities, peer) = (Arc::clone(&self.identities), peer.clone());
        waiting(move || renew::renew(&identities, &peer, &request, Timestamp::now())).await
    }

    async fn cluster_token(
        &self,
        peer: &Peer,
        request: v1::ClusterTokenRequest,
    ) -> Result<v1::ClusterTokenResponse, Status> {
        let (identities, peer) = (Arc::clone(&self.identities), peer.clone());
        let advertised = self.identities.with_other_members(&self.advertised);
        let now = Timestamp::now();
        waiting(move || renew::cluster_token(&identities, &advertised, &peer, request, now)).await
    }

    fn addresses(&self) -> Vec<String> {
        self.identities.with_other_members(&self.advertised).fleet
    }

    async fn spoke(&self, peer: &Peer, trust: Vec<Fingerprint>) {
        self.note(peer, move |identities, peer| {
            identities.spoke(peer, &trust, Timestamp::now())
        })
        .await;
    }

    async fn keeps_trust(&self, peer: &Peer, trust: Vec<Fingerprint>) {
        self.note(peer, move |identities, peer| {
            identities.keeps_trust(peer, &trust, Timestamp::now())
        })
        .await;
    }
}

impl Registrar {
    /// Stores which CAs an agent trusts. A failure does not reject the stream, because the next
    /// stream reports them again. Until then the agent counts as not trusting a new CA.
    async fn note(
        &self,
        peer: &Peer,
        note: impl FnOnce(&Identities, &Peer) -> Result<(), IdentityError> + Send + 'static,
    ) {
        let (identities, of) = (Arc::clone(&self.identities), peer.clone());
        let noted = tokio::task::spawn_blocking(move || note(&identities, &of));
        if let Ok(Err(error)) = noted.await {
            let why = error_chain(&error);
            tracing::warn!("cannot save which CAs {} trusts: {why}", peer.identity);
        }
    }
}

async fn waiting<T: Send + 'static>(
    ask: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let asked = tokio::task::spawn_blocking(ask).await;
    asked.unwrap_or_else(|_| {
        Err(Status::internal(
            "internal error in the collector; its log says why",
        ))
    })
}
