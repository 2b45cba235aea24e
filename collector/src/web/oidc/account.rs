//! Finds the account for a user whom the provider has logged in.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use facts::identity::{BadIdentity, Identity, IdentityName, Role};
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;

use crate::authorization::peer::Peer;
use crate::authorization::refusal::RefusalReason;
use crate::identity::IdentityError;
use crate::identity::audit::AuditActor;
use crate::identity::login_binding::{BindingError, ProviderUser};
use crate::web::login::login_failed;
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
        command = shell!("quorate-collector operator add").exact_arg(.0.as_str()).words("--role viewer")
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
            return login_failed(server, StatusCode::SERVICE_UNAVAILABLE, why);
        }
        let more = format!("login by the provider: {self}");
        server
            .refusals
            .refuse(RefusalReason::NotAllowed, address, more);
        login_failed(server, StatusCode::FORBIDDEN, &self.to_string())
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
        let (server, name) = (Arc::clone(self), IdentityName::new(name)?);
        let find = move || {
            // Check first, so that a conflict creates no account.
            let is_bound = server.identities.is_bound(&name, &user)?;
            let person = || server.person(address, |known| *known.identity.name() == name);
            let newcomers = server
                .provider
                .as_ref()
                .and_then(|it| it.settings.newcomers);
            if let (None, Some(role)) = (person(), newcomers) {
                server.admit_newcomer(&name, role, address)?;
            }
            let person = person().ok_or_else(|| NoAccount::Unknown(name.clone()))?;
            if !is_bound {
                let now = Timestamp::now();
                server
                    .identities
                    .bind(&person.identity, &user, address, now)?;
            }
            Ok(person)
        };
        let found = tokio::task::spawn_blocking(find).await;
        found.map_err(|_| NoAccount::Aborted)?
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
