//! Reads a cluster's maintenance for a command, without disturbing a running collector.

use std::path::Path;

use facts::name::identity::ClusterId;
use judge::maintenance::record::Maintenance;
use rusqlite::{Connection, OpenFlags};

use super::{LedgerError, maintenances};
use crate::store::sql::DATABASE;
use crate::store::sql::postgres::Postgres;
use crate::store::sql::transaction::{Sql, SqlAccess};

/// Returns the maintenance that is held now. `store` is the database of a member.
pub(crate) fn current_maintenance(
    state_dir: &Path,
    store: Option<&Postgres>,
    cluster: &ClusterId,
) -> Result<Option<Maintenance>, LedgerError> {
    let maintenances = |sql: &dyn Sql| maintenances::read(sql, cluster.as_str());
    let maintenances = match store {
        Some(store) => store.transaction(SqlAccess::Read, maintenances),
        None => {
            let path = state_dir.join(DATABASE);
            let file = Connection::open_with_flags(&path, OpenFlags::SQLITE_OPEN_READ_ONLY);
            maintenances(&file.map_err(|source| LedgerError::Open { path, source })?)
        }
    };
    let maintenances = maintenances.map_err(|source| LedgerError::Read { source })?;
    Ok(maintenances.current().cloned())
}
