//! The members of a collector (the machines that share one PostgreSQL database), and their
//! addresses.

use std::path::Path;
use std::sync::Arc;

use proto::hex::to_hex;

use super::audit::AuditActor;
use super::ca::CaError;
use super::member_key::MemberKey;
use super::{CA_DIR, DatabaseContext as _, Identities, IdentityError, ca, random, store};
use crate::access::addresses::AgentAddresses;
use crate::store::sql::parameter::params;
use crate::store::sql::postgres::Postgres;
use crate::store::sql::transaction::Sql;

// A member's files in the CA's directory. The one with its name is written last, and marks the
// machine as a member.
const NAME_FILE: &str = "store.member";
const URL_FILE: &str = "store.url";
const KEY_FILE: &str = "store.key";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectorMember {
    pub name: String,
    /// The addresses of its listener for agents and people.
    pub addresses: Vec<String>,
}

/// The settings that make this machine a member.
#[derive(Debug)]
pub(super) struct Membership {
    name: String,
    pub(super) server: Arc<Postgres>,
    pub(super) key: MemberKey,
}

impl Membership {
    /// Returns `None` for a standalone collector.
    pub(super) fn read(state_dir: &Path) -> Result<Option<Self>, IdentityError> {
        if !Identities::has_store(state_dir) {
            return Ok(None);
        }
        let read = |name| {
            let path = state_dir.join(CA_DIR).join(name);
            std::fs::read_to_string(&path).map_err(|source| CaError::Read { path, source })
        };

        Ok(Some(Self {
            name: read(NAME_FILE)?.trim().to_owned(),
            server: Arc::new(Postgres::new(read(URL_FILE)?.trim())?),
            key: MemberKey::derive(read(KEY_FILE)?.trim())?,
        }))
    }

    pub(super) fn check_not_removed(&self, sql: &dyn Sql) -> Result<(), IdentityError> {
        check_is_member(sql, &self.name)
    }
}

impl Identities {
    /// Returns this member's name and the shared store, or `None` for a standalone collector.
    pub(crate) fn membership(&self) -> Option<(&str, &Arc<Postgres>)> {
        let membership = self.store.membership.as_ref()?;
        Some((&membership.name, &membership.server))
    }

    /// Returns whether this machine is a member, without opening anything.
    pub(crate) fn has_store(state_dir: &Path) -> bool {
        state_dir.join(CA_DIR).join(NAME_FILE).exists()
    }

    pub(crate) fn members(&self) -> Result<Vec<CollectorMember>, IdentityError> {
        let rows = self.select(
            "SELECT name, addresses FROM member ORDER BY name",
            &[],
            "listing members",
        )?;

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
            upsert_member(changes, member)?;
            Ok(((), Some(format!("added the member {}", member.name))))
        })
    }

    /// Removes a member and returns whether it existed.
    pub(crate) fn remove_member(&self, name: &str) -> Result<bool, IdentityError> {
        self.write_audited(&AuditActor::terminal(), |changes| {
            let sql = "DELETE FROM member WHERE name = ?1 RETURNING name";
            let existed = changes
                .first_row(sql, params![name])
                .doing("removing a member")?
                .is_some();
            let did = format!("removed the member {name}");
            Ok((existed, existed.then_some(did)))
        })
    }

    /// Makes this state directory, copied from another member, that of the member `name`. Takes
    /// effect on the next `open`.
    pub(crate) fn become_member(self, name: &str) -> Result<(), IdentityError> {
        self.refresh()?;
        self.store.read(|sql| check_is_member(sql, name))?;
        write_file(self.state_dir(), NAME_FILE, name)
    }
}

/// Adds the first member to a database that a standalone collector was just copied into.
pub(crate) fn insert_first_member(
    sql: &dyn Sql,
    member: &CollectorMember,
) -> Result<(), IdentityError> {
    store::renew_stamp(sql)?;
    upsert_member(sql, member)
}

/// Makes a standalone collector use that database. Takes effect on the next `open`.
pub(crate) fn become_first_member(
    state_dir: &Path,
    url: &str,
    name: &str,
) -> Result<(), IdentityError> {
    save_store_url(state_dir, url)?;
    make_member_key(state_dir)?;
    write_file(state_dir, NAME_FILE, name)?;
    AuditActor::terminal().log(&format!("moved to PostgreSQL, as the member {name}"));
    Ok(())
}

pub(crate) fn save_store_url(state_dir: &Path, url: &str) -> Result<(), IdentityError> {
    write_file(state_dir, URL_FILE, url)
}

/// Writes a new secret by which members know each other. Takes effect on the next `open`.
pub(super) fn make_member_key(state_dir: &Path) -> Result<(), IdentityError> {
    write_file(state_dir, KEY_FILE, &to_hex(&random::<32>()?))
}

fn write_file(state_dir: &Path, name: &str, text: &str) -> Result<(), IdentityError> {
    Ok(ca::write_synced(
        &state_dir.join(CA_DIR).join(name),
        text,
        0o600,
    )?)
}

fn check_is_member(sql: &dyn Sql, name: &str) -> Result<(), IdentityError> {
    let found = sql.first_row("SELECT name FROM member WHERE name = ?1", params![name]);
    match found.doing("looking up a member")? {
        Some(_) => Ok(()),
        None => Err(IdentityError::NoMember {
            name: name.to_owned(),
        }),
    }
}

fn upsert_member(changes: &dyn Sql, member: &CollectorMember) -> Result<(), IdentityError> {
    changes
        .execute(
            "INSERT INTO member VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET addresses = ?2",
            params![member.name, member.addresses.join(" ")],
        )
        .doing("saving a member")
}
