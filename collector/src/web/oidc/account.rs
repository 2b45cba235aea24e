//! Finds the account for a user whom the provider has logged in.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use facts::name::identity::{BadIdentity, Identity, IdentityName, Role};
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;

use crate::access::identity::IdentityError;
use crate::access::identity::audit::AuditActor;
use crate::access::identity::login_binding::{BindingError, ProviderUser};
use crate::access::permission::peer::Peer;
use crate::access::permission::refusal::RefusalReason;
use crate::web::login::login_error_page;
use crate::web::server::WebServer;

/// The reason why a user gets no session. The login page shows these messages.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAccount {
    #[error(
        "The provider has not verified the mail address {0:?}. Verify it there, or ask an administrator to choose \
         another claim for `oidc.user`."
    )]
    UnverifiedMail(String),
    #[error("{0}. Ask an administrator to choose another claim for `oidc.user`.")]
    BadName(#[from] BadIdentity),
    #[error(
        "Quorate has no user {0}. Ask an administrator to run `{command}`, \
         or the same with the role operator.",
        command = shell!("quorate-collector add operator").exact_arg(.0.as_str()).words("--role viewer")
    )]
    Unknown(IdentityName),
    #[error(transparent)]
    Binding(BindingError),
    #[error("cannot look up or store the account")]
    Store(#[from] IdentityError),
    #[error("the login was aborted")]
    Aborted,
}

impl From<BindingError> for NoAccount {
    fn from(error: BindingError) -> Self {
        match error {
            BindingError::Identity(error) => Self::Store(error),
            conflict => Self::Binding(conflict),
        }
    }
}

impl NoAccount {
    /// Logs the reason, and returns the login page with it.
    pub(super) fn respond(&self, server: &WebServer, address: SocketAddr) -> Response {
        if matches!(self, Self::Store(_) | Self::Aborted) {
            tracing::error!("a login by the provider failed: {}", error_chain(self));
            let why = "The login failed. The collector's log says why.";
            return login_error_page(server, StatusCode::SERVICE_UNAVAILABLE, why);
        }

        let more = format!("login by the provider: {self}");
        server
            .refusals
            .refuse(RefusalReason::NotAllowed, address, more);
        login_error_page(server, StatusCode::FORBIDDEN, &self.to_string())
    }
}

impl WebServer {
    /// Returns the account with this name. Its first login binds it to `user`.
    pub(super) async fn account_of(
        self: &Arc<Self>,
        user: ProviderUser,
        name: &str,
        address: SocketAddr,
    ) -> Result<Peer, NoAccount> {
        let name = IdentityName::new(name)?;
        let server = Arc::clone(self);
        let found =
            tokio::task::spawn_blocking(move || server.find_and_bind(&user, &name, address));
        found.await.map_err(|_| NoAccount::Aborted)?
    }

    /// The blocking part of [`Self::account_of`].
    fn find_and_bind(
        &self,
        user: &ProviderUser,
        name: &IdentityName,
        address: SocketAddr,
    ) -> Result<Peer, NoAccount> {
        // Check first, so that a conflict creates no account.
        let is_bound = self.identities.is_bound(name, user)?;

        if self.person_named(name, address).is_none()
            && let Some(provider) = &self.provider
            && let Some(role) = provider.settings.newcomers
        {
            self.admit_newcomer(name, role, address)?;
        }
        let Some(person) = self.person_named(name, address) else {
            return Err(NoAccount::Unknown(name.clone()));
        };

        if !is_bound {
            self.identities.bind(&person.identity, user, address)?;
        }
        Ok(person)
    }

    /// Creates a certificate for a new user, or replaces an expired one. A revoked user gets none.
    fn admit_newcomer(
        &self,
        name: &IdentityName,
        role: Role,
        address: SocketAddr,
    ) -> Result<(), NoAccount> {
        let mut namesakes = self.identities.people()?;
        namesakes.retain(|known| known.identity.name() == name);
        let identity = match namesakes.iter().rfind(|known| known.revoked.is_none()) {
            Some(expired) => expired.identity.clone(),
            None if namesakes.is_empty() => Identity::person(None, role, name.clone())?,
            None => return Ok(()),
        };

        let actor = AuditActor::remote("the login by the provider".to_owned(), address);
        self.identities
            .add_person_as(&actor, &identity, Timestamp::now())?;
        Ok(())
    }
}
