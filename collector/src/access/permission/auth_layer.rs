//! Middleware that checks each request against the table in [`crate::access::permission::role`].
//!
//! It also inspects the response to log oversized messages, which tonic rejects silently.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::{Code, Status};
use tower::{Layer, Service};

use crate::access::permission::peer::{Peer, UnauthenticatedClient};
use crate::access::permission::quota::{PER_CERTIFICATE, Quota, QuotaPermit};
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::access::permission::role;

/// The tower layer that authorizes the requests to all services of a listener.
#[derive(Debug, Clone)]
pub(crate) struct AuthLayer {
    refusals: Arc<Refusals>,
    /// `None` if the clients are unauthenticated, so that they have neither a role nor a quota.
    quota: Option<Arc<Quota>>,
}

impl AuthLayer {
    /// Creates the layer for clients with a certificate.
    pub(crate) fn for_peers(refusals: Arc<Refusals>) -> Self {
        let quota = Some(Arc::new(Quota::new(PER_CERTIFICATE)));
        Self { refusals, quota }
    }

    /// Creates the layer for unauthenticated clients. Their listener serves only enrolment.
    pub(crate) fn for_unauthenticated(refusals: Arc<Refusals>) -> Self {
        Self {
            refusals,
            quota: None,
        }
    }

    /// Attaches the caller's identity and quota permit to the request, or rejects it.
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        let Some(quota) = &self.quota else {
            return Ok(());
        };

        let peer = request.extensions().get::<Peer>();
        let peer = peer.ok_or_else(|| Status::unauthenticated("cannot identify the caller"))?;

        let caller = role::authorize(peer, request.uri().path(), request.headers()).inspect_err(
            |status| {
                self.refusals
                    .refuse_request(RefusalReason::NotAllowed, peer, status)
            },
        )?;
        let permit = quota.acquire(&peer.identity).inspect_err(|status| {
            self.refusals
                .refuse_request(RefusalReason::TooManyQuestions, peer, status);
        })?;

        request.extensions_mut().insert(caller);
        request.extensions_mut().insert(permit);
        Ok(())
    }
}

impl<S> Layer<S> for AuthLayer {
    type Service = AuthService<S>;

    fn layer(&self, inner: S) -> AuthService<S> {
        AuthService {
            inner,
            auth: self.clone(),
        }
    }
}

/// A service wrapped by an [`AuthLayer`].
#[derive(Debug, Clone)]
pub(crate) struct AuthService<S> {
    inner: S,
    auth: AuthLayer,
}

impl<S> Service<Request<Body>> for AuthService<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Err(status) = self.auth.admit(&mut request) {
            return Box::pin(async move { Ok(status.into_http()) });
        }

        let refusals = Arc::clone(&self.auth.refusals);
        let extensions = request.extensions();
        let address = match extensions.get::<Peer>() {
            Some(peer) => Some(peer.address),
            None => extensions
                .get::<UnauthenticatedClient>()
                .map(|client| client.address),
        };
        let path = request.uri().path().to_owned();
        let permit = extensions.get::<QuotaPermit>().cloned();

        let answer = self.inner.call(request);
        Box::pin(async move {
            let _permit = permit;
            let response = answer.await?;
            if let Some(address) = address
                && is_oversized_message_error(&response)
            {
                refusals.refuse(RefusalReason::TooLarge, address, path);
            }
            Ok(response)
        })
    }
}

/// Returns whether this is tonic's response to an oversized message. None of our services returns
/// the same status code.
fn is_oversized_message_error(response: &Response<Body>) -> bool {
    let status = Status::from_header_map(response.headers());
    status.is_some_and(|status| {
        status.code() == Code::OutOfRange && status.message().contains("too large")
    })
}
