//! `quorate-collector audit`: lists changes to identities, leases and silences.

use std::time::Duration;

use facts::text::escape_unprintable;
use jiff::Timestamp;
use serde::Serialize;

use super::{ConfigArg, lifetime};
use crate::exit::{print, print_json};
use crate::identity::audit::AuditEntry;

/// Lists who changed nodes, people, tokens, keys, the CA, maintenance and silences, and who logged in, oldest first
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    place: ConfigArg,
    /// Only entries of the last TIME, such as 12h or 7d
    #[arg(long, value_name = "TIME", value_parser = lifetime::parse)]
    since: Option<Duration>,
    /// Prints JSON
    #[arg(long)]
    json: bool,
    /// Only check the log: exit code 3 if an entry was changed or is missing
    #[arg(long, conflicts_with = "since")]
    verify: bool,
}

#[derive(Serialize)]
struct Verified<'a> {
    entries: usize,
    newest: Option<&'a AuditEntry>,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let (_, identities) = args.place.open()?;
    if args.verify {
        return verified(&identities.verified_audit_log()??, args.json);
    }
    let since = args.since.map(|ago| Timestamp::now().saturating_sub(ago));
    let since = since.transpose()?.unwrap_or(Timestamp::MIN);
    let entries = identities.audit_log(since)?;
    if args.json {
        return print_json(&entries);
    }
    // Entries are escaped when they are stored, but the file can have been changed by hand.
    let line = |entry: &AuditEntry| {
        escape_unprintable(&format!("{} {} {}", entry.at, entry.actor, entry.did))
    };
    print(entries.iter().map(line).collect::<Vec<_>>().join("\n"))
}

fn verified(entries: &[AuditEntry], is_json: bool) -> anyhow::Result<()> {
    let newest = entries.last();
    let count = entries.len();
    if is_json {
        let entries = count;
        return print_json(&Verified { entries, newest });
    }
    let newest = newest.map_or_else(String::new, |newest| {
        format!(
            ". The newest is {} of {}, with the hash {}",
            newest.number, newest.at, newest.hash
        )
    });
    print(format!("The audit log is intact: {count} entries{newest}"))
}
