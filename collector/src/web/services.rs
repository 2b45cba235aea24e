//! In-process clients for the collector's services.
//!
//! Calls pass the same routes and role checks as calls over the network, so the page gets the same
//! answers.

use std::convert::Infallible;

use proto::v1::alerts_client::AlertsClient;
use proto::v1::checks_client::ChecksClient;
use proto::v1::delivery_client::DeliveryClient;
use proto::v1::query_client::QueryClient;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;
use tower::util::BoxCloneSyncService;
use tower::{Layer as _, ServiceExt as _};

use crate::access::permission::auth_layer::AuthLayer;
use crate::access::permission::peer::Peer;

/// The response size limit. The status of 2,000 nodes is about 1 MiB.
const MAX_ANSWER_BYTES: usize = 64 << 20;

type LocalChannel = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// An in-process channel to all gRPC services, for callers that are already authenticated.
#[derive(Clone)]
pub(crate) struct LocalServices(LocalChannel);

impl LocalServices {
    pub(crate) fn new(auth_layer: &AuthLayer, routes: Routes) -> Self {
        Self(BoxCloneSyncService::new(auth_layer.layer(routes.prepare())))
    }

    /// Returns clients that make their calls as `peer`.
    pub(super) fn for_peer(&self, peer: &Peer) -> PersonalServices {
        let peer = peer.clone();
        let named = self
            .0
            .clone()
            .map_request(move |mut request: Request<Body>| {
                request.extensions_mut().insert(peer.clone());
                request
            });
        PersonalServices(BoxCloneSyncService::new(named))
    }
}

/// Service clients that act as one person.
#[derive(Clone)]
pub(super) struct PersonalServices(LocalChannel);

impl PersonalServices {
    pub(super) fn query(&self) -> QueryClient<LocalChannel> {
        QueryClient::new(self.0.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub(super) fn delivery(&self) -> DeliveryClient<LocalChannel> {
        DeliveryClient::new(self.0.clone())
    }

    pub(super) fn checks(&self) -> ChecksClient<LocalChannel> {
        ChecksClient::new(self.0.clone())
    }

    pub(super) fn alerts(&self) -> AlertsClient<LocalChannel> {
        AlertsClient::new(self.0.clone())
    }
}
