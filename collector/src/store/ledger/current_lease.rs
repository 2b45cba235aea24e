//! Reads a cluster's lease for a command, without disturbing a running collector.

use std::path::Path;

use facts::identity::ClusterId;
use judge::lease::Lease;
use rusqlite::{Connection, OpenFlags};

use super::{LedgerError, leases};
use crate::store::sql::DATABASE;
use crate::store::sql::postgres::Postgres;
use crate::store::sql::transaction::{Sql, SqlAccess};

/// Returns the lease that is held now. `store` is the database of a member.
pub(crate) fn current_lease(
    state_dir: &Path,
    store: Option<&Postgres>,
    cluster: &ClusterId,
) -> Result<Option<Lease>, LedgerError> {
    let leases = |sql: &dyn Sql| leases::read(sql, cluster.as_str());
    let leases = match store {
        Some(store) => store.transaction(SqlAccess::Read, leases),
        None => {
            let path = state_dir.join(DATABASE);
            let file = Connection::open_with_flags(&path, OpenFlags::SQLITE_OPEN_READ_ONLY);
            leases(&file.map_err(|source| LedgerError::Open { path, source })?)
        }
    };
    let leases = leases.map_err(|source| LedgerError::Read { source })?;
    Ok(leases.current().cloned())
}
