//! The members of a replicated collector (the machines that share one PostgreSQL database), and
//! their addresses.

use std::path::Path;
use std::sync::Arc;

use proto::hex::to_hex;
use rusqlite::params;

use super::audit::AuditActor;
use super::replica::{self, KEY_FILE, URL_FILE};
use super::{CA_DIR, Identities, IdentityError, ca, random};
use crate::addresses::AgentAddresses;
use crate::sql_backend::postgres::Postgres;
use crate::sql_backend::sql::{Sql, SqlResult};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectorMember {
    pub name: String,
    /// The addresses of its listener for agents and people.
    pub addresses: Vec<String>,
}

impl Identities {
    /// Returns this member's name and the shared store, or `None` for a standalone collector.
    pub(crate) fn membership(&self) -> Option<(&str, &Arc<Postgres>)> {
        let replica = self.replica.as_ref()?;
        Some((&replica.member, &replica.store))
    }

    /// Returns whether this machine is a member of a replicated collector, without opening
    /// identity.db.
    pub(crate) fn has_store(state_dir: &Path) -> bool {
        state_dir.join(CA_DIR).join(KEY_FILE).exists()
    }

    /// Applies the changes made by other members to the local identity.db.
    pub(crate) fn catch_up(&self) -> Result<(), IdentityError> {
        let Some(replica) = &self.replica else {
            return Ok(());
        };
        loop {
            let position = replica::last_change(&*self.reader())?;
            let Some(changes) = replica.fetch(&position)? else {
                // The list in PostgreSQL has lost changes. Any write repairs it.
                return self.write(|_| Ok(()));
            };
            if changes.is_empty() {
                return Ok(());
            }

            // A forged change must not roll back the true ones before it, such as a revocation.
            let forgery = self.write_local(|copy| match replica.apply(copy, &changes) {
                Err(error @ IdentityError::BrokenList { .. }) => Ok(Some(error)),
                applied => applied.map(|()| None),
            })?;
            if let Some(error) = forgery {
                return Err(error);
            }

            if changes.len() < replica::READ_AT_ONCE {
                return Ok(());
            }
        }
    }

    pub(crate) fn members(&self) -> Result<Vec<CollectorMember>, IdentityError> {
        let rows = self
            .reader()
            .query("SELECT name, addresses FROM member ORDER BY name", &[])?;

        let mut members = Vec::new();
        for row in rows {
            let addresses: String = row.get(1)?;
            members.push(CollectorMember {
                name: row.get(0)?,
                addresses: addresses.split_whitespace().map(str::to_owned).collect(),
            });
        }
        Ok(members)
    }

    /// Returns `own`, followed by the addresses of the other members.
    pub(crate) fn all_member_addresses(&self, own: &AgentAddresses) -> Vec<String> {
        let mut all = own.fleet.clone();
        let Some((own_name, _)) = self.membership() else {
            return all;
        };

        // If the members cannot be read, return only this member's own addresses.
        for member in self.members().unwrap_or_default() {
            if member.name != own_name {
                all.extend(member.addresses);
            }
        }
        all
    }

    /// Adds a member, or updates the addresses of an existing one.
    pub(crate) fn add_member(&self, member: &CollectorMember) -> Result<(), IdentityError> {
        self.write_audited(&AuditActor::terminal(), |changes| {
            upsert_member(&**changes, member)?;
            Ok(((), Some(format!("added the member {}", member.name))))
        })
    }

    /// Removes a member and returns whether it existed.
    pub(crate) fn remove_member(&self, name: &str) -> Result<bool, IdentityError> {
        self.write_audited(&AuditActor::terminal(), |changes| {
            let sql = "DELETE FROM member WHERE name = ?1 RETURNING 1";
            let existed = changes.count(sql, params![name])? == 1;
            let did = format!("removed the member {name}");
            Ok((existed, existed.then_some(did)))
        })
    }

    pub(crate) fn save_store_url(&self, url: &str) -> Result<(), IdentityError> {
        let path = self.state_dir().join(CA_DIR).join(URL_FILE);
        Ok(ca::write_synced(&path, url, 0o600)?)
    }

    /// Writes a new key for the replicated changes. Takes effect on the next `open`.
    pub(super) fn make_store_key(&self) -> Result<(), IdentityError> {
        let path = self.state_dir().join(CA_DIR).join(KEY_FILE);
        Ok(ca::write_synced(&path, &to_hex(&random::<32>()?), 0o600)?)
    }

    /// Turns this standalone collector into the first member of a replicated one, using the
    /// PostgreSQL URL saved earlier. Takes effect on the next `open`.
    pub(crate) fn become_first_member(self, member: &CollectorMember) -> Result<(), IdentityError> {
        self.make_store_key()?;
        self.write_audited(&AuditActor::terminal(), |changes| {
            upsert_member(&**changes, member)?;
            changes.query("INSERT INTO replica VALUES (?1)", params![member.name])?;
            let did = format!("moved to PostgreSQL, as the member {}", member.name);
            Ok(((), Some(did)))
        })
    }

    /// Makes this identity.db, copied from another member, belong to the member `name`. Takes
    /// effect on the next `open`.
    pub(crate) fn become_member(self, name: &str) -> Result<(), IdentityError> {
        self.catch_up()?;
        let member = self
            .members()?
            .into_iter()
            .find(|member| member.name == name);
        let member = member.ok_or_else(|| IdentityError::NoMember {
            name: name.to_owned(),
        })?;

        self.write_local(|copy| {
            copy.query("UPDATE replica SET member = ?1", params![name])?;
            copy.script("DELETE FROM address")?;
            for address in &member.addresses {
                copy.query("INSERT INTO address (text) VALUES (?1)", params![address])?;
            }
            Ok(())
        })
    }
}

fn upsert_member(changes: &dyn Sql, member: &CollectorMember) -> SqlResult<()> {
    changes.execute(
        "INSERT INTO member VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET addresses = ?2",
        params![member.name, member.addresses.join(" ")],
    )
}
