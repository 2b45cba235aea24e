//! The log lines that say who changed identities, maintenances and mutes. In the journal they have the
//! field `QUORATE_AUDIT=true`.

use std::fmt;
use std::net::SocketAddr;
use std::sync::LazyLock;

use nix::unistd::{User, getuid};

use super::store::Change;
use super::{Identities, IdentityError};
use crate::access::permission::peer::Peer;
use crate::store::sql::transaction::Sql;

/// The user who runs the command. Must be initialised before root switches to another user.
static TERMINAL_USER: LazyLock<String> = LazyLock::new(|| {
    let by_sudo = std::env::var("SUDO_USER").ok();
    by_sudo.unwrap_or_else(|| match User::from_uid(getuid()) {
        Ok(Some(user)) => user.name,
        _ => format!("user {}", getuid()),
    })
});

/// The author of an audited action.
#[derive(Debug)]
pub struct AuditActor {
    who: String,
    /// Where the action came from: a network address or the terminal. `None` if the collector
    /// itself acted.
    from: Option<String>,
}

impl fmt::Display for AuditActor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.from {
            Some(from) => write!(f, "{} at {from}", self.who),
            None => f.write_str(&self.who),
        }
    }
}

impl AuditActor {
    /// Returns the actor for a client that connected from `address`.
    pub fn remote(who: String, address: SocketAddr) -> Self {
        let from = Some(address.to_string());
        Self { who, from }
    }

    /// The user who runs a `quorate-collector` command.
    pub fn terminal() -> Self {
        Self {
            who: TERMINAL_USER.clone(),
            from: Some("the terminal".to_owned()),
        }
    }

    pub fn collector() -> Self {
        Self {
            who: "the collector".to_owned(),
            from: None,
        }
    }

    /// Logs an action of this actor, such as `made a backup`.
    pub fn log(&self, did: &str) {
        tracing::info!(audit = true, "{self} {did}");
    }
}

impl Peer {
    /// Returns this peer as an actor in the audit log.
    pub fn actor(&self) -> AuditActor {
        AuditActor::remote(self.identity.to_string(), self.address)
    }
}

impl Identities {
    /// Runs `work` in a transaction, and logs the action once it is committed.
    ///
    /// `work` returns its result and what it did, or `None` if it did nothing.
    pub(super) fn write_audited<T, E: From<IdentityError>>(
        &self,
        actor: &AuditActor,
        work: impl FnOnce(&dyn Sql) -> Result<(T, Option<String>), E>,
    ) -> Result<T, E> {
        self.write_as(Change::Ordinary, actor, work)
    }

    /// Like [`Self::write_audited`], for any kind of change.
    pub(super) fn write_as<T, E: From<IdentityError>>(
        &self,
        change: Change,
        actor: &AuditActor,
        work: impl FnOnce(&dyn Sql) -> Result<(T, Option<String>), E>,
    ) -> Result<T, E> {
        let ((done, did), cached) = self.store.write(change, work)?;
        if let Some(did) = did {
            actor.log(&did);
        }
        if change == Change::Revocation {
            cached.map_err(|error| IdentityError::RevocationNotCached(Box::new(error)))?;
        }
        Ok(done)
    }
}
