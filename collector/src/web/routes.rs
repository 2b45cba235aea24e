//! The page's routes and middleware.

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use tower_http::compression::CompressionLayer;

use super::browser_security::protect_browser;
use super::server::WebServer;
use super::settings::BASE;
use super::{api, forms, forward, live, login, oidc, reader, search, settings_page};

pub(super) fn routes(server: Arc<WebServer>) -> Router {
    let at = |path: &str| format!("{BASE}{path}");
    Router::new()
        .route(&at("/live"), get(live::stream_page_updates))
        .route(
            &at("/settings"),
            get(settings_page::show_settings).post(settings_page::test_receiver),
        )
        .route(&at("/api/v1/{name}"), get(api::serve_api))
        .route(&at("/maintenance/begin"), post(forms::begin_maintenance))
        .route(&at("/maintenance/end"), post(forms::end_maintenance))
        .route(&at("/problems/{number}/unmute"), post(forms::unmute))
        .route(&at("/problems/{number}/mute"), post(forms::mute))
        .route(&at("/search"), get(search::serve_search))
        .fallback(get(reader::serve_page))
        // The routes above are about a cluster. Every member serves those below by itself.
        .layer(from_fn_with_state(
            Arc::clone(&server),
            forward::forward_to_decider,
        ))
        .route(
            &at("/login"),
            get(login::show_login_page).post(login::log_in_with_password),
        )
        .route(
            &at("/settings/password"),
            get(settings_page::show_settings).post(settings_page::change_password),
        )
        .route(
            &at("/login/{link}"),
            get(login::show_link_page).post(login::log_in_with_link),
        )
        .route(&at("/oidc"), get(oidc::begin_login))
        .route(&at("/oidc/back"), get(oidc::finish_login))
        .route(&at("/logout"), post(login::log_out))
        .layer(DefaultBodyLimit::max(forms::MAX_BODY_BYTES))
        // The compression layer skips event streams, and what another member has compressed.
        .layer(CompressionLayer::new())
        // Anybody can ask for these large files. Uncompressed, they cost neither memory nor time.
        .route(&at("/assets/{name}"), get(reader::serve_asset))
        .route(&at("/api/v1/openapi.json"), get(api::serve_openapi))
        .layer(from_fn_with_state(Arc::clone(&server), protect_browser))
        .with_state(server)
}
