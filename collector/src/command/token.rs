//! `quorate-collector add token`: lets nodes join.

use std::time::Duration;

use jiff::Timestamp;
use serde::Serialize;

use super::init::{join_address, join_command};
use super::{ConfigArg, OutputArg, find_cluster_id, lifetime};
use crate::access::identity::Identities;
use crate::access::identity::token::{JOIN_LIFETIME, JOIN_USES, NewToken};
use crate::command::exit::{print, print_json};

/// Creates a token for `quorate-agent join`; it is shown only once
#[derive(Debug, clap::Args)]
pub(crate) struct AddToken {
    #[command(flatten)]
    config_file: ConfigArg,
    /// How long it is valid
    #[arg(long = "for", value_name = "TIME", default_value = "24h", value_parser = lifetime::parse)]
    lifetime: Duration,
    /// How many nodes can enrol with it
    #[arg(long, value_name = "N", default_value_t = JOIN_USES, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    uses: u32,
    /// Add nodes to the cluster with this id or name. Without it, the token adds one new cluster
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Let one machine take the name of this enrolled or revoked node. That revokes the old certificate
    #[arg(long, value_name = "NODE", conflicts_with = "uses")]
    replace: Option<String>,
    #[command(flatten)]
    output: OutputArg,
}

#[derive(Serialize)]
struct NewTokenJson {
    id: String,
    token: String,
    address: String,
    command: String,
    not_after: Timestamp,
    uses: u32,
}

pub(super) fn add(args: &AddToken) -> anyhow::Result<()> {
    let (config, identities) = args.config_file.open()?;
    let (new, purpose) = make_token(args, &identities)?;
    let mut command = join_command(&config, &identities, &new)?;
    if args.replace.is_some() {
        command.push_str(" --replace");
    }

    if args.output.json {
        return print_json(&NewTokenJson {
            id: new.id,
            token: new.token.to_text(),
            address: join_address(&config, &identities)?,
            command,
            not_after: new.not_after,
            uses: if args.replace.is_some() { 1 } else { args.uses },
        });
    }
    print(format!(
        "{command}\n\nThe token {} is valid until {:.0}, {purpose}. It is not shown again.",
        new.id, new.not_after
    ))
}

/// Makes the token, and describes what it is for.
fn make_token(args: &AddToken, identities: &Identities) -> anyhow::Result<(NewToken, String)> {
    let now = Timestamp::now();
    if let Some(name) = &args.replace {
        let node = identities.find_node(name, args.cluster.as_deref())?;
        let new =
            identities.make_replacement_token(&node.cluster.id, &node.name, args.lifetime, now)?;
        return Ok((new, format!("to replace {name} once")));
    }

    let Some(text) = &args.cluster else {
        let new = identities.make_token(None, args.uses, args.lifetime, now)?;
        return Ok((
            new,
            format!(
                "for {} nodes of a new cluster (a known one needs --cluster)",
                args.uses
            ),
        ));
    };

    let cluster = find_cluster_id(identities, text)?;
    let new = identities.make_token(Some(&cluster), args.uses, args.lifetime, now)?;
    Ok((new, format!("for {} new nodes of {text}", args.uses)))
}

const _: () = assert!(JOIN_LIFETIME.as_secs() == 24 * 3_600, "as --for says");
