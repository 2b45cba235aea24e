//! `quorate-collector audit`: lists changes to identities, leases and mutes.

use std::time::Duration;

use facts::text::escape_unprintable;
use jiff::Timestamp;

use super::{ConfigArg, OutputArg, lifetime};
use crate::exit::{print, print_json};
use crate::identity::audit::AuditEntry;

/// Lists who changed nodes, people, tokens, keys, the CA, maintenance and mutes, and who logged in, oldest first
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// Only entries of the last TIME, such as 12h or 7d
    #[arg(long, value_name = "TIME", value_parser = lifetime::parse)]
    since: Option<Duration>,
    #[command(flatten)]
    output: OutputArg,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let (_, identities) = args.config_file.open()?;
    let since = match args.since {
        Some(ago) => Timestamp::now().saturating_sub(ago)?,
        None => Timestamp::MIN,
    };
    let entries = identities.audit_log(since)?;
    if args.output.json {
        return print_json(&entries);
    }

    // Entries are escaped when they are stored, but the file can have been changed by hand.
    let line = |entry: &AuditEntry| {
        escape_unprintable(&format!("{} {} {}", entry.at, entry.actor, entry.did))
    };
    print(entries.iter().map(line).collect::<Vec<_>>().join("\n"))
}
