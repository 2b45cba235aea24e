//! Binds an account to one user of the OpenID provider at its first login.
//!
//! Users can often change their name at the provider, but never their subject. The binding is one
//! to one, so a known user cannot rename itself into an account that has not logged in yet.

use std::net::SocketAddr;

use facts::name::identity::{Identity, IdentityName};
use facts::shell;

use super::audit::AuditActor;
use super::{DatabaseContext, Identities, IdentityError};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::Sql;

/// A user of an OpenID provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProviderUser {
    pub(crate) issuer: String,
    pub(crate) subject: String,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BindingError {
    #[error(
        "The account {0} belongs to another user of the provider. If it is yours, ask an administrator to run \
         `{command}`.",
        command = shell!("quorate-collector unbind").exact_arg(.0.as_str())
    )]
    OtherUser(IdentityName),
    #[error(
        "You logged in as {0} before. If your name has changed, ask an administrator to run \
         `{command}`.",
        command = shell!("quorate-collector unbind").exact_arg(.0.as_str())
    )]
    OtherAccount(IdentityName),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl Identities {
    /// Returns whether the account is bound to this user. Fails if either is bound elsewhere.
    pub(crate) fn is_bound(
        &self,
        name: &IdentityName,
        user: &ProviderUser,
    ) -> Result<bool, BindingError> {
        is_bound(self.store.read(|sql| find_binding(sql, name, user))?, name)
    }

    /// Binds the account to this user. Fails if either is bound elsewhere.
    pub(crate) fn bind(
        &self,
        account: &Identity,
        user: &ProviderUser,
        from: SocketAddr,
    ) -> Result<(), BindingError> {
        let name = account.name();
        let ProviderUser { issuer, subject } = user;
        let actor = AuditActor::remote(account.to_string(), from);
        self.write_audited(&actor, |changes| {
            if is_bound(find_binding(changes, name, user)?, name)? {
                return Ok(((), None));
            }

            let sql = "INSERT INTO login_binding (name, issuer, subject) VALUES (?1, ?2, ?3)";
            changes
                .execute(sql, params![name.as_str(), issuer, subject])
                .doing("binding an account")?;
            let did = format!("bound the account {name} to the subject {subject:?} of {issuer}");
            Ok(((), Some(did)))
        })
    }

    /// Removes an account's binding, and returns whether it had one.
    pub(crate) fn unbind(&self, name: &IdentityName) -> Result<bool, IdentityError> {
        self.write_audited(&AuditActor::terminal(), |changes| {
            let sql = "DELETE FROM login_binding WHERE name = ?1 RETURNING name";
            let removed = changes.first_row(sql, params![name.as_str()]);
            let was_bound = removed.doing("unbinding an account")?.is_some();
            let did = format!("unbound the account {name} from its subject");
            Ok((was_bound, was_bound.then_some(did)))
        })
    }
}

/// Looks for a binding of the account or of the user. Returns its account, and whether it is this
/// user's.
fn find_binding(
    connection: &dyn Sql,
    name: &IdentityName,
    user: &ProviderUser,
) -> Result<Option<(String, bool)>, IdentityError> {
    // A conflict about the requested account comes first.
    let sql = "SELECT name, CAST(CASE WHEN issuer = ?2 AND subject = ?3 THEN 1 ELSE 0 END AS BIGINT) FROM login_binding
               WHERE name = ?1 OR issuer = ?2 AND subject = ?3 ORDER BY name = ?1 DESC LIMIT 1";
    let found = connection.first_row(sql, params![name.as_str(), user.issuer, user.subject]);
    match found.doing("looking up the binding of an account")? {
        Some(row) => Ok(Some((row.get(0)?, row.get(1)?))),
        None => Ok(None),
    }
}

/// Returns whether the account is bound to this OpenID user. Fails if either is bound elsewhere.
fn is_bound(found: Option<(String, bool)>, name: &IdentityName) -> Result<bool, BindingError> {
    match found {
        None => Ok(false),
        Some((_, false)) => Err(BindingError::OtherUser(name.clone())),
        Some((bound, true)) if bound == name.as_str() => Ok(true),
        Some((text, true)) => {
            let bound = IdentityName::new(&text);
            let bound = bound.map_err(|_| IdentityError::damaged("user name", text))?;
            Err(BindingError::OtherAccount(bound))
        }
    }
}
