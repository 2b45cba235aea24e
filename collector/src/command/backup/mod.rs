//! `quorate-collector backup FILE`, and `restore FILE`.

pub mod archive;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;

use super::ConfigArg;
use crate::access::identity::Identities;
use crate::command::exit::{note, print};
use archive::restore;

/// The interval between progress reports.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// Saves the CA, the identities and the ledger in one file, also while the collector runs. The file holds the CA's key:
/// keep it secret
#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The file to create; it must not exist
    file: PathBuf,
    /// Encrypt it for this key of `age` (age1…, from `age-keygen`)
    #[arg(long, value_name = "KEY")]
    recipient: Option<String>,
}

/// Restores a backup into an empty state directory
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The file from `quorate-collector backup`
    file: PathBuf,
    /// The key file from `age-keygen`, for an encrypted backup
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Become this member, with the file that `add member` wrote
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
}

pub(crate) fn backup(args: &Backup) -> anyhow::Result<()> {
    let config = args.config_file.read()?;
    let mut last_progress = Instant::now();
    let bytes = archive::write(
        &config.state_dir,
        &args.file,
        args.recipient.as_deref(),
        Timestamp::now(),
        |progress| {
            if last_progress.elapsed() >= PROGRESS_EVERY {
                last_progress = Instant::now();
                note(format!("{}: {} %", progress.file, progress.percent));
            }
        },
    )?;

    // The backup is valid even if its time cannot be recorded in the database, for example on a
    // failed disk.
    let recorded = args.config_file.open().and_then(|(_, identities)| {
        identities.record_backup(Timestamp::now())?;
        Ok(())
    });
    if let Err(error) = recorded {
        let why = error_chain(error.as_ref());
        note(format!("`quorate status` will not show this backup: {why}"));
    }
    if Identities::has_store(&config.state_dir) {
        note("Events, problems and maintenance are in PostgreSQL: back that up, too.");
    }

    let (secret, identity) = match args.recipient {
        None => ("It holds the CA's key: keep it secret.", ""),
        Some(_) => (
            "It is encrypted: you need the age key to restore it.",
            "--identity KEYFILE",
        ),
    };
    print(format!(
        "{} is a backup of {} ({bytes} bytes). {secret}\nTo restore it into an empty state directory: \
         `{}`",
        args.file.display(),
        config.state_dir.display(),
        shell!("quorate-collector restore {}", args.file.display()).words(identity)
    ))
}

pub(crate) fn restore(args: &Restore) -> anyhow::Result<()> {
    // Open the backup as the calling user, then write as the collector's user.
    let backup = restore::open(&args.file, args.identity.as_deref())?;
    let config = args.config_file.read_as_owner()?;
    let member = args.member.as_deref();
    restore::restore(backup, &config.state_dir, member, Timestamp::now())?;
    if Identities::has_store(&config.state_dir) {
        return print(
            "This machine is a member now. Start it with `systemctl start quorate-collector`.",
        );
    }
    print(format!(
        "Restored {} from {}. Make sure that the original collector is stopped, then run `systemctl start \
         quorate-collector`.\nAll that happened since the backup is lost. Keys that were revoked since then work \
         again: look at `quorate-collector list`, and remove them once more. Later \
         maintenances and mutes are forgotten: ask whether anybody is working on a node.\nNodes with a newer \
         certificate join again within minutes; if one does not, see `journalctl -u quorate-agent` there.",
        config.state_dir.display(),
        args.file.display()
    ))
}
