//! Creates login links for people who have a certificate, and implements the Page service that
//! returns them. [`super::login`] handles the login itself.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use facts::text::error_chain;
use jiff::Timestamp;
use proto::v1;
use proto::v1::page_server::Page;
use tonic::{Request, Response, Status};

use super::settings::PageSettings;
use crate::access::identity::Identities;
use crate::access::identity::access_token::{AccessTokenKind, LINK_LIFETIME};
use crate::access::permission::role::authorized_caller;
use crate::api::query::run_blocking;

impl PageSettings {
    /// Creates a login link for the person whose certificate has this serial.
    pub(crate) fn login_link(
        &self,
        state_dir: &Path,
        identities: &Identities,
        serial: &str,
        now: Timestamp,
    ) -> anyhow::Result<v1::LoginLink> {
        let files = self.certificate_files(state_dir)?;
        let fingerprint = match files {
            Some(files) => files.fingerprint()?,
            None => None,
        };

        let secret = identities
            .make_access_token(AccessTokenKind::Link, serial, now)
            .context("cannot create a login")?;
        Ok(v1::LoginLink {
            url: format!("{}/login/{secret}", self.address()),
            valid_s: u32::try_from(LINK_LIFETIME.as_secs()).unwrap_or(u32::MAX),
            fingerprint: fingerprint.unwrap_or_default(),
            other_hosts: self.other_hosts(),
        })
    }
}

/// The gRPC `Page` service, which returns login links for the web UI.
#[derive(Debug)]
pub(crate) struct LoginService {
    pub(super) page: PageSettings,
    pub(super) identities: Arc<Identities>,
    pub(super) state_dir: PathBuf,
}

#[tonic::async_trait]
impl Page for LoginService {
    async fn create_login(
        &self,
        request: Request<v1::CreateLoginRequest>,
    ) -> Result<Response<v1::LoginLink>, Status> {
        let caller = authorized_caller(&request)?;
        let (name, serial) = (caller.name(), caller.peer.serial);
        let (page, state_dir) = (self.page.clone(), self.state_dir.clone());
        let identities = Arc::clone(&self.identities);

        // Creating a link blocks on the disk.
        let link = run_blocking(move || {
            let link = page.login_link(&state_dir, &identities, &serial, Timestamp::now());
            let link = link.map_err(|error| {
                tracing::error!(
                    "cannot create a login link for {name}: {}",
                    error_chain(error.as_ref())
                );
                Status::unavailable("the collector cannot make a login link now; its log says why")
            })?;
            tracing::info!("{name} got a login link for the page");
            Ok(link)
        });
        link.await.map(Response::new)
    }
}
