//! The members of a replicated collector (the machines that share one PostgreSQL database), and
//! their addresses.

use std::path::Path;
use std::sync::Arc;

use jiff::Timestamp;
use proto::hex::to_hex;
use rusqlite::params;

use super::audit::AuditActor;
use super::replica::{self, KEY_FILE, URL_FILE};
use super::{CA_DIR, Identities, IdentityError, ca, random};
use crate::addresses::AgentAddresses;
use crate::sql_backend::postgres::Postgres;
use crate::sql_backend::sql::{Sql, SqlResult, SqlRow};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectorMember {
    pub name: String,
    pub addresses: AgentAddresses,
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
            let position = replica::position(&*self.reader())?;
            let Some(changes) = replica.fetch(&position)? else {
                return self.write(|_| Ok(()));
            };
            if changes.is_empty() {
                return Ok(());
            }
            self.write_here(|copy| replica.apply(copy, &changes))?;
            self.forget_keys()?;
            if changes.len() < replica::READ_AT_ONCE {
                return Ok(());
            }
        }
    }

    pub(crate) fn members(&self) -> Result<Vec<CollectorMember>, IdentityError> {
        let rows = self.reader().query(
            "SELECT name, fleet, enrolment FROM member ORDER BY name",
            &[],
        )?;
        let list = |text: String| text.split_whitespace().map(str::to_owned).collect();
        let member = |row: &SqlRow| {
            let addresses = AgentAddresses {
                fleet: list(row.get(1)?),
                enrolment: list(row.get(2)?),
            };
            Ok(CollectorMember {
                name: row.get(0)?,
                addresses,
            })
        };
        rows.iter().map(member).collect()
    }

    /// Returns `own`, followed by the addresses of the other members.
    pub(crate) fn with_other_members(&self, own: &AgentAddresses) -> AgentAddresses {
        let mut all = own.clone();
        let Some((own, _)) = self.membership() else {
            return all;
        };
        // If the members cannot be read, return only this member's own addresses.
        let members = self.members().unwrap_or_default().into_iter();
        for other in members.filter(|member| member.name != own) {
            all.fleet.extend(other.addresses.fleet);
            all.enrolment.extend(other.addresses.enrolment);
        }
        all
    }

    /// Adds a member, or updates the addresses of an existing one.
    pub(crate) fn add_member(
        &self,
        member: &CollectorMember,
        now: Timestamp,
    ) -> Result<(), IdentityError> {
        self.act(&AuditActor::terminal(), now, |changes| {
            insert(&**changes, member)?;
            Ok(((), Some(format!("added the member {}", member.name))))
        })
    }

    /// Removes a member and returns whether it existed.
    pub(crate) fn remove_member(&self, name: &str, now: Timestamp) -> Result<bool, IdentityError> {
        self.act(&AuditActor::terminal(), now, |changes| {
            let was_there = changes.count(
                "DELETE FROM member WHERE name = ?1 RETURNING 1",
                params![name],
            )? == 1;
            Ok((
                was_there,
                was_there.then(|| format!("removed the member {name}")),
            ))
        })
    }

    pub(crate) fn keep_store_url(&self, url: &str) -> Result<(), IdentityError> {
        Ok(ca::write(
            &self.state_dir().join(CA_DIR).join(URL_FILE),
            url,
            0o600,
        )?)
    }

    /// Turns this standalone collector into the first member of a replicated one, using the
    /// PostgreSQL URL saved earlier. Takes effect on the next `open`.
    pub(crate) fn become_first_member(
        self,
        member: &CollectorMember,
        now: Timestamp,
    ) -> Result<(), IdentityError> {
        ca::write(
            &self.state_dir().join(CA_DIR).join(KEY_FILE),
            &to_hex(&random::<32>()?),
            0o600,
        )?;
        self.act(&AuditActor::terminal(), now, |changes| {
            insert(&**changes, member)?;
            changes.query("INSERT INTO replica VALUES (?1)", params![member.name])?;
            Ok((
                (),
                Some(format!(
                    "moved to PostgreSQL, as the member {}",
                    member.name
                )),
            ))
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
        self.write_here(|copy| {
            copy.query("UPDATE replica SET member = ?1", params![name])?;
            copy.script("DELETE FROM address")?;
            for address in &member.addresses.fleet {
                copy.query("INSERT INTO address (text) VALUES (?1)", params![address])?;
            }
            Ok(())
        })
    }

    /// Returns the sequence number of the newest CA whose key is on this machine.
    pub(crate) fn newest_ca_key(&self) -> Result<u32, IdentityError> {
        let known = self.cas()?.into_iter();
        let here =
            known.filter(|one| ca::Ca::read(self.state_dir(), one.number, one.der.clone()).is_ok());
        Ok(here.map(|one| one.number).max().unwrap_or_default())
    }
}

fn insert(changes: &dyn Sql, member: &CollectorMember) -> SqlResult<()> {
    let AgentAddresses { fleet, enrolment } = &member.addresses;
    changes.execute(
        "INSERT INTO member VALUES (?1, ?2, ?3) ON CONFLICT (name) DO UPDATE SET fleet = ?2, enrolment = ?3",
        params![member.name, fleet.join(" "), enrolment.join(" ")],
    )
}
