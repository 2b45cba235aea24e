//! `quorate-collector reset-ledger`: replaces a ledger that is lost with an empty one.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use jiff::Timestamp;

use super::ConfigArg;
use crate::exit::print;
use crate::identity::audit::AuditActor;
use crate::ledger::{LEDGER, LedgerError, sqlite_schema};

/// Replaces a damaged or missing ledger.db with an empty one. First make sure that no node is in maintenance
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let (config, identities) = args.config_file.open()?;
    ensure!(
        identities.membership().is_none(),
        "this collector's ledger is in PostgreSQL: restore that database instead"
    );

    let path = config.state_dir.join(LEDGER);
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
    let new = work.path().join(LEDGER);
    drop(sqlite_schema::open(&new)?);

    let old = format!("{LEDGER}.damaged-{}", now.as_second());
    replace_ledger_file(&config.state_dir, &new, &old)
        .with_context(|| format!("cannot replace {}", path.display()))?;
    AuditActor::terminal().log("reset the ledger");
    print(format!(
        "Created an empty ledger; a running collector uses it within seconds. Maintenance, mutes, accepted \
         warnings and history are forgotten. What was left of the old ledger is now {old}."
    ))
}

/// Renames the ledger and its auxiliary files to `old`, and puts `new` in its place.
fn replace_ledger_file(state_dir: &Path, new: &Path, old: &str) -> io::Result<()> {
    for suffix in ["", "-wal", "-shm"] {
        let [from, to] = [LEDGER, old].map(|name| state_dir.join(format!("{name}{suffix}")));
        match fs::rename(from, to) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    fs::rename(new, state_dir.join(LEDGER))?;
    File::open(state_dir)?.sync_all()
}
