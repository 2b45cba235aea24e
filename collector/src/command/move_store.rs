//! `quorate-collector move --to URL`: moves the database from SQLite to
//! PostgreSQL, so that more machines can join this collector as members.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::ConfigArg;
use crate::access::identity::member::{self, CollectorMember};
use crate::access::identity::{Identities, IdentityError};
use crate::command::exit::{note, print};
use crate::config::Config;
use crate::process::machine::host_name;
use crate::store::ledger::sqlite_schema;
use crate::store::sql::DATABASE;
use crate::store::sql::postgres::{Postgres, synchronous_standbys};
use crate::store::sql::schema::{self, MIGRATIONS};
use crate::store::sql::transaction::{Sql, SqlAccess, SqlResult};

const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Moves this collector to PostgreSQL, so that it can have several members. Stop it first. On a member: changes the URL
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// An empty database, `postgres://USER:PASSWORD@HOST1,HOST2/DATABASE`; `-` reads it from standard input, which keeps the password out of `ps`
    #[arg(long, value_name = "URL")]
    to: String,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let config = args.config_file.read_as_owner()?;
    let identities = Identities::open(&config.state_dir).map_err(super::add_permission_hint)?;
    let store = TargetStore::connect(&args.to)?;
    if identities.membership().is_some() {
        ensure!(
            store.owner.as_deref() == Some(identities.id()),
            "this database does not hold this collector: copy it there with pg_dump first"
        );
        member::save_store_url(&config.state_dir, &store.url)?;
        return print(
            "This member uses the new URL after a restart. Do the same on the other members.",
        );
    }

    store.migrate_from_sqlite(&config, identities)?;
    print(format!(
        "This collector is on PostgreSQL now. Start it, and add members with `quorate-collector add member`.\n\
         You can delete {DATABASE}.moved in {}.",
        config.state_dir.display()
    ))
}

/// A reachable PostgreSQL database to move to.
struct TargetStore {
    url: String,
    server: Postgres,
    owner: Option<String>,
}

impl TargetStore {
    /// Connects to `url`, or to the URL on standard input if it is `-`, and warns about unsafe
    /// settings.
    fn connect(url: &str) -> Result<Self> {
        let url = match url {
            "-" => std::io::read_to_string(std::io::stdin())?.trim().to_owned(),
            url => url.to_owned(),
        };
        let server = Postgres::new(&url)
            .context("cannot use this URL; its form is postgres://USER:PASSWORD@HOST/DATABASE")?;

        let asked = server.transaction(SqlAccess::Write, |sql| {
            Ok((owning_collector(sql)?, synchronous_standbys(sql)?))
        });
        let (owner, standbys) = asked?;
        if server.is_unverified() {
            note("warning: PostgreSQL's certificate is not checked: use sslmode=verify-full");
        }
        if standbys.is_empty() {
            note(
                "warning: PostgreSQL has no synchronous_standby_names: a failover can lose a maintenance or a revocation",
            );
        }
        Ok(Self { url, server, owner })
    }

    /// Copies the SQLite file into this empty database, and makes the collector its first member.
    fn migrate_from_sqlite(&self, config: &Config, identities: Identities) -> Result<()> {
        ensure!(
            self.owner.as_deref() != Some(identities.id()),
            "an earlier move was interrupted: drop this database, create it again, and repeat. Nothing is lost"
        );
        ensure!(
            self.owner.is_none(),
            "this database holds a collector already: use an empty one, or run `quorate-collector add member` on that collector"
        );
        ensure!(
            self.server
                .transaction(SqlAccess::Write, can_create_tables)?,
            "this user cannot create tables in the database: run `ALTER DATABASE quorate OWNER TO quorate` in PostgreSQL, with your names"
        );

        let member = CollectorMember {
            name: host_name().context("this machine has no valid host name")?,
            addresses: config.own_addresses(&identities)?.fleet,
        };
        drop(identities);
        let path = config.state_dir.join(DATABASE);
        sqlite_schema::existing(&path)?;
        let file = sqlite_schema::open(&path)?;
        // Lock the SQLite file. This fails while another program has it open, and keeps others out
        // from now on.
        file.execute_batch("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT")
            .context(
                "the collector runs: stop it first, with `systemctl stop quorate-collector`",
            )?;

        let mut last_progress = Instant::now();
        let progress = |rows| {
            if last_progress.elapsed() >= PROGRESS_EVERY {
                last_progress = Instant::now();
                note(format!("{rows} rows copied"));
            }
        };
        let copied = self.server.try_transaction(SqlAccess::Write, |sql| {
            schema::migrate(sql, MIGRATIONS)?;
            schema::copy_rows(&file, sql, progress)?;
            member::insert_first_member(sql, &member)
        });
        let copied = copied.map_err(IdentityError::from).flatten();
        copied.context("cannot copy the database; this collector stays as it was")?;

        member::become_first_member(&config.state_dir, &self.url, &member.name)?;
        drop(file);
        std::fs::rename(&path, path.with_added_extension("moved"))?;
        Ok(Identities::open(&config.state_dir)?.refresh()?)
    }
}

/// Returns the id of the collector that the database holds.
fn owning_collector(sql: &dyn Sql) -> SqlResult<Option<String>> {
    if sql.format()? == 0 {
        return Ok(None);
    }
    let row = sql.first_row("SELECT id FROM collector", &[])?;
    row.map(|row| row.get(0)).transpose()
}

/// Whether the user can create tables. Since PostgreSQL 15, `GRANT ALL` on the database is not enough.
fn can_create_tables(sql: &dyn Sql) -> SqlResult<bool> {
    let select = "SELECT count(*) WHERE has_schema_privilege(current_schema(), 'CREATE')";
    Ok(sql.count(select, &[])? == 1)
}
