//! Starts and runs the web page. If it cannot be served, the collector logs that and keeps
//! monitoring.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;

use proto::v1::page_server::PageServer;
use rustls::ServerConfig;
use tonic::service::Routes;

use super::certificate::PageCertificate;
use super::forecast::Forecasts;
use super::forward;
use super::listener::{WebListener, serve_members};
use super::login_links::LoginService;
use super::oidc::Provider;
use super::plain_http::BrowserAdmission;
use super::routes::routes;
use super::server::WebServer;
use super::services::LocalServices;
use super::settings::PageSettings;
use crate::api::checks::ChecksService;
use crate::api::serve::Collector;
use crate::notify::Transport;
use crate::process::runtime::run_if_some;

/// A web server that has bound its port but does not serve requests yet.
pub(crate) struct Web {
    settings: PageSettings,
    state_dir: PathBuf,
    /// The HTTP client for the OpenID provider.
    transport: Transport,
    listener: WebListener,
    tls: Option<Arc<ServerConfig>>,
    /// The future that reloads the certificate when its files change.
    certificate_reload: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Web {
    /// Returns the URL of the start page. It is empty without a page, or if only a proxy can reach it.
    pub(crate) fn reachable_address(page: Option<&Self>) -> String {
        match page {
            Some(page) if !page.settings.listen.ip().is_loopback() => page.settings.address(),
            _ => String::new(),
        }
    }

    pub(crate) fn open(
        mut settings: PageSettings,
        state_dir: &Path,
        transport: Transport,
    ) -> anyhow::Result<Self> {
        let listener = WebListener::bind(settings.listen)?;
        settings.listen = listener.address();

        let files = settings.certificate_files(state_dir)?;
        let opened = files.map(PageCertificate::open).transpose()?;
        let (tls, reload) = opened.unzip();

        Ok(Self {
            settings,
            state_dir: state_dir.to_owned(),
            transport,
            listener,
            tls,
            certificate_reload: Box::pin(run_if_some(reload)),
        })
    }

    pub(crate) fn login_service(&self, collector: &Collector) -> PageServer<LoginService> {
        PageServer::new(LoginService {
            page: self.settings.clone(),
            identities: collector.identities(),
            state_dir: self.state_dir.clone(),
        })
    }

    /// Serves requests until the future is dropped.
    pub(crate) fn serve(
        self,
        collector: &Collector,
        services: Routes,
        checks: Arc<ChecksService>,
    ) -> impl Future<Output = ()> + use<> {
        let services = LocalServices::new(&collector.auth_layer(), services);
        tracing::info!("the page is at {}/", self.settings.address());
        let admission = BrowserAdmission(self.settings.clone());
        let oidc = self.settings.oidc.clone();
        let server = Arc::new(WebServer::new(
            self.settings,
            oidc.map(|settings| Provider::new(settings, self.transport)),
            collector,
            services,
            Forecasts::new(checks),
        ));

        let (router, refusals) = (routes(server), collector.refusals());
        let members = collector.member_connections();
        let forwarded = forward::accept_forwarded(router.clone());
        async move {
            tokio::spawn(serve_members(members, forwarded, Arc::clone(&refusals)));
            tokio::select! {
                () = self.listener.serve(self.tls, admission, router, refusals) => {}
                () = self.certificate_reload => {}
            }
        }
    }
}
