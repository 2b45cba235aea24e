//! The web server's shared state.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use super::forecast::Forecasts;
use super::live::{PageKey, RenderedPage};
use super::oidc::Provider;
use super::password::PasswordLimits;
use super::services::LocalServices;
use super::settings::PageSettings;
use super::shared::SharedValues;
use crate::access::identity::Identities;
use crate::access::permission::quota::{Limits, Quota};
use crate::access::permission::rate_limit::RateLimit;
use crate::access::permission::refusal::Refusals;
use crate::api::serve::Collector;

/// The most failed logins per address and minute.
const MAX_FAILED_LOGINS: u32 = 20;

/// The quota per person: concurrent requests, and requests per minute. A page open
/// in a browser counts as one running request.
const PAGES: Limits = ("the page", 32, 300);
/// The same for forwarding to another member. Each request costs a TLS handshake.
const FORWARDED: Limits = ("forwarding to another member", 64, 3_000);

/// The state that all requests share.
pub(crate) struct WebServer {
    pub(super) settings: PageSettings,
    pub(super) identities: Arc<Identities>,
    pub(super) services: LocalServices,
    pub(super) refusals: Arc<Refusals>,
    pub(super) forecasts: Forecasts,
    pub(super) live_pages: SharedValues<PageKey, RenderedPage>,
    pub(super) page_quota: Quota,
    pub(super) forward_quota: Quota,
    pub(super) failed_logins: Mutex<RateLimit<IpAddr>>,
    pub(super) password_limits: PasswordLimits,
    /// Increases when a certificate is issued or revoked.
    pub(super) identity_changes: watch::Receiver<u64>,
    /// The OpenID provider, if one is configured.
    pub(super) provider: Option<Provider>,
}

impl WebServer {
    pub(super) fn new(
        settings: PageSettings,
        provider: Option<Provider>,
        collector: &Collector,
        services: LocalServices,
        forecasts: Forecasts,
    ) -> Self {
        Self {
            settings,
            identities: collector.identities(),
            services,
            refusals: collector.refusals(),
            forecasts,
            live_pages: SharedValues::lingering(Duration::ZERO),
            page_quota: Quota::new(PAGES),
            forward_quota: Quota::new(FORWARDED),
            failed_logins: Mutex::new(RateLimit::new(MAX_FAILED_LOGINS)),
            password_limits: PasswordLimits::new(),
            identity_changes: collector.changes(),
            provider,
        }
    }
}
