//! `quorate-collector backup FILE`, and `restore FILE`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use jiff::Timestamp;

use super::ConfigArg;
use crate::backup::{self, restore};
use crate::exit::{chain, note, print};
use crate::identity::Identities;

/// How often it is said how far it is.
const SAY_EVERY: Duration = Duration::from_secs(1);

/// Copies all that must not be lost into one file: the CA, the identities and the ledger; also while the collector runs.
/// The file holds the CA's key: keep it secret
#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    place: ConfigArg,
    /// The file to write, which must not be there yet
    file: PathBuf,
    /// Encrypt it for this key of `age` (age1…, from `age-keygen`)
    #[arg(long, value_name = "KEY")]
    recipient: Option<String>,
}

/// Puts a backup into the state directory, which must hold no collector
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    place: ConfigArg,
    /// What `quorate-collector backup` wrote
    file: PathBuf,
    /// Of an encrypted one: the file with its key, as `age-keygen` made it
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Become this member, with the file that `member add` wrote
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
}

pub(crate) fn backup(args: &Backup) -> anyhow::Result<()> {
    let config = args.place.read()?;
    let mut said = Instant::now();
    let bytes = backup::write(
        &config.state_dir,
        &args.file,
        args.recipient.as_deref(),
        Timestamp::now(),
        |progress| {
            if said.elapsed() >= SAY_EVERY {
                said = Instant::now();
                note(format!("{}: {} %", progress.file, progress.percent));
            }
        },
    )?;
    // It is good all the same: of a collector on a disk that failed, too.
    let kept = args.place.open().and_then(|(_, identities)| {
        identities.backed_up(Timestamp::now())?;
        Ok(())
    });
    if let Err(error) = kept {
        let why = chain(error.as_ref());
        note(format!(
            "`quorate status` does not know of this backup: {why}"
        ));
    }
    if Identities::has_store(&config.state_dir) {
        note("Events, incidents and maintenance are in PostgreSQL: back that up, too.");
    }
    let (secret, identity) = match args.recipient {
        None => ("It holds the CA's key: keep it secret.", ""),
        Some(_) => (
            "Only the key that it is encrypted for opens it.",
            " --identity KEYFILE",
        ),
    };
    print(format!(
        "{} has all that {} must not lose ({bytes} bytes). {secret}\n\
         `quorate-collector restore {}{identity}` puts it into a state directory that holds no collector.",
        args.file.display(),
        config.state_dir.display(),
        args.file.display()
    ))
}

pub(crate) fn restore(args: &Restore) -> anyhow::Result<()> {
    // Whoever asks can read the backup; what is written is the collector's.
    let backup = restore::open(&args.file, args.identity.as_deref())?;
    let config = args.place.read_as_owner()?;
    restore::restore(
        backup.for_member(args.member.clone()),
        &config.state_dir,
        Timestamp::now(),
    )?;
    if Identities::has_store(&config.state_dir) {
        return print(
            "This machine is a member now. Start it with `systemctl start quorate-collector`.",
        );
    }
    print(format!(
        "{} holds the collector of {} again. Start it with `systemctl start quorate-collector`; see that the one it was copied from does \
         not run any more.\n\
         What was acknowledged or decided since the backup is not in it. Nodes whose certificate was made since join again by \
         themselves within minutes, or `journalctl -u quorate-agent` there says what to do.",
        config.state_dir.display(),
        args.file.display()
    ))
}
