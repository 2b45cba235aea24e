//! `quorate-collector reset-ledger`: replaces a database that is lost with one that has the cached
//! identities and an empty ledger.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use jiff::Timestamp;

use super::ConfigArg;
use crate::access::identity::CACHE;
use crate::access::identity::audit::AuditActor;
use crate::command::exit::print;
use crate::store::ledger::{LedgerError, sqlite_schema};
use crate::store::sql::DATABASE;

pub(crate) fn run(config_file: &ConfigArg) -> anyhow::Result<()> {
    let (config, identities) = config_file.open()?;
    ensure!(
        identities.membership().is_none(),
        "this collector's ledger is in PostgreSQL: restore that database instead"
    );
    drop(identities);

    let path = config.state_dir.join(DATABASE);
    match sqlite_schema::existing(&path).and_then(|_| sqlite_schema::open(&path)) {
        Ok(_) => bail!(
            "the ledger {} is in order; nothing was changed",
            path.display()
        ),
        Err(LedgerError::Damaged { .. } | LedgerError::Missing { .. }) => {}
        Err(error) => return Err(error.into()),
    }

    let now = Timestamp::now();
    // Use another name at first, so that a running collector never opens half a ledger.
    let work = tempfile::tempdir_in(&config.state_dir)?;
    let new = work.path().join(DATABASE);
    fs::copy(config.state_dir.join(CACHE), &new)
        .context("cannot copy the cached identities: restore a backup")?;
    drop(sqlite_schema::open(&new)?);

    let old = format!("{DATABASE}.damaged-{}", now.as_second());
    replace_ledger_file(&config.state_dir, &new, &old)
        .with_context(|| format!("cannot replace {}", path.display()))?;
    AuditActor::terminal().log("reset the ledger");
    print(format!(
        "Created an empty ledger; a running collector uses it within seconds. Nodes and people are kept. Maintenance, mutes, accepted \
         warnings and history are forgotten. What was left of the old ledger is now {old}."
    ))
}

/// Renames the ledger and its auxiliary files to `old`, and puts `new` in its place.
fn replace_ledger_file(state_dir: &Path, new: &Path, old: &str) -> io::Result<()> {
    for suffix in ["", "-wal", "-shm"] {
        let [from, to] = [DATABASE, old].map(|name| state_dir.join(format!("{name}{suffix}")));
        match fs::rename(from, to) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    fs::rename(new, state_dir.join(DATABASE))?;
    File::open(state_dir)?.sync_all()
}
