//! Serves read-only pages: authenticates the reader, and wraps the page content that all readers
//! share in a layout with the reader's own login details.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use facts::name::NodeName;
use facts::name::identity::Identity;
use jiff::Timestamp;
use tokio::time::timeout;
use views::html::frame::Frame;
use views::html::live::SILENT_MS;
use views::html::region::PageContext;

use super::clusters::redirect_to_first_cluster;
use super::live::{PageKey, RenderedPage};
use super::server::WebServer;
use super::settings::BASE;
use super::target::Target;
use super::visitor::Visitor;
use crate::access::permission::peer::Peer;
use crate::access::permission::quota::QuotaPermit;
use crate::access::permission::refusal::RefusalReason;

/// The user name for shared renderings, in the log and in the services' quotas.
const SHARED: &str = "page";
pub(super) const LOCAL_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

const MAX_PAGE_AGE: Duration = Duration::from_millis(SILENT_MS);
const TIMEOUT: Duration = Duration::from_secs(10);

/// A client that is allowed to read a page.
pub(super) struct Reader {
    /// The placeholder identity for which the page is rendered. Readers with the same access rights
    /// share it.
    pub(super) rights: String,
    pub(super) visitor: Visitor,
}

impl WebServer {
    /// Authenticates the reader of a page, or returns `None` if access is denied.
    pub(super) fn authenticate_reader(&self, parts: &Parts) -> Option<Reader> {
        let visitor = self.authenticate_visitor(parts)?;
        let identity = &visitor.peer.identity;
        let (cluster, role) = (identity.cluster().cloned(), identity.role());
        let shared = Identity::person(cluster, role, NodeName::new(SHARED).ok()?).ok()?;
        Some(Reader {
            rights: shared.to_string(),
            visitor,
        })
    }

    /// Takes a quota permit, to be held while the request is served. The error is the response for
    /// a client that is over its quota.
    pub(super) fn page_permit(&self, reader: &Reader) -> Result<QuotaPermit, (StatusCode, String)> {
        let peer = &reader.visitor.peer;
        self.page_quota.acquire(&peer.identity).map_err(|status| {
            self.refusals
                .refuse_request(RefusalReason::TooManyQuestions, peer, &status);
            let why = format!("{}\n", status.message());
            (StatusCode::TOO_MANY_REQUESTS, why)
        })
    }

    /// Builds the response: the shared page content inside this visitor's layout. `live` is the URL
    /// of the page's live updates, or empty for none.
    pub(super) fn page_response(
        &self,
        page: &RenderedPage,
        visitor: &Visitor,
        live: &str,
    ) -> Response {
        let frame = Frame {
            context: PageContext {
                links: &page.links,
                now: Timestamp::now(),
                can_act: page.can_act,
            },
            clusters: &page.clusters,
            cluster: page.cluster.as_ref(),
            operator: Some(visitor.peer.identity.name().as_str()),
            token: &visitor.form_token,
            live,
        };
        (page.code, Html(frame.render(&page.content))).into_response()
    }
}

/// Returns the placeholder client in whose name a page is rendered for all readers with these
/// `rights`.
pub(super) fn shared_reader(rights: &str) -> Option<Peer> {
    Some(Peer {
        identity: Identity::parse(rights).ok()?,
        serial: String::new(),
        address: LOCAL_ADDRESS,
    })
}

/// Handles all read-only pages.
pub(super) async fn serve_page(
    State(server): State<Arc<WebServer>>,
    uri: Uri,
    parts: Parts,
) -> Response {
    let path = uri.path().strip_prefix(BASE).unwrap_or_default();
    if path.is_empty() {
        // Redirect to the base path, so that the bare host name works too.
        return Redirect::to(&format!("{BASE}/")).into_response();
    }

    let query = uri.query().unwrap_or_default();
    let Some(target) = Target::parse(path, query) else {
        return StatusCode::NOT_FOUND.into_response();
    };

    let Some(reader) = server.authenticate_reader(&parts) else {
        return super::login::login_page_before(&server, path, query, &parts);
    };
    let _permit = match server.page_permit(&reader) {
        Ok(permit) => permit,
        Err(refused) => return refused.into_response(),
    };

    let mut page = server.subscribe_to_page(&PageKey {
        rights: reader.rights.clone(),
        target: target.clone(),
    });
    // Require a recent rendering. If rendering stalls, an old page would look current.
    let is_recent = |page: &Option<Arc<RenderedPage>>| {
        page.as_ref()
            .is_some_and(|page| page.rendered_at.elapsed() < MAX_PAGE_AGE)
    };
    let newest = timeout(TIMEOUT, page.wait_for(is_recent)).await;
    let Some(page) = newest.ok().and_then(|page| page.ok()?.clone()) else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };

    if let Some(redirect) = redirect_to_first_cluster(&page, &target) {
        return redirect.into_response();
    }

    let live = form_urlencoded::Serializer::new(format!("{BASE}/live?"))
        .append_pair("page", &format!("{path}?{query}"))
        .finish();
    server.page_response(&page, &reader.visitor, &live)
}

/// Serves a static file. Its name changes with its content, so it can be cached forever.
pub(super) async fn serve_asset(Path(name): Path<String>) -> Response {
    let Some(asset) = views::html::assets::all().find(|asset| asset.name == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers = [
        (CONTENT_TYPE, asset.content_type),
        (CACHE_CONTROL, "public, max-age=31536000, immutable"),
    ];
    (headers, asset.bytes).into_response()
}
