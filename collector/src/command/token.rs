//! `quorate-collector token create|list|revoke`.

use std::time::Duration;

use facts::name::identity::ClusterId;
use jiff::Timestamp;
use serde::Serialize;

use super::init::{join_address, join_command};
use super::lifetime;
use super::table::table;
use super::{ConfigArg, ListArgs, OutputArg};
use crate::access::identity::Identities;
use crate::access::identity::token::{JOIN_LIFETIME, JOIN_USES, NewToken, Token, TokenState};
use crate::command::exit::{print, print_json};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum TokenCommand {
    Create(CreateToken),
    /// Lists the tokens, with expiry and remaining uses
    List(ListArgs),
    Revoke(RevokeToken),
}

/// Creates a token for `quorate-agent join`; it is shown only once
#[derive(Debug, clap::Args)]
pub(crate) struct CreateToken {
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

/// Revokes a token
#[derive(Debug, clap::Args)]
pub(crate) struct RevokeToken {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The token's id in `token list`
    id: String,
}

pub(crate) fn run(command: &TokenCommand) -> anyhow::Result<()> {
    match command {
        TokenCommand::Create(args) => create_and_print_token(args),
        TokenCommand::List(args) => list_tokens(args),
        TokenCommand::Revoke(args) => {
            let (_, identities) = args.config_file.open()?;
            identities.revoke_token(&args.id, Timestamp::now())?;
            print(format!("token {} is revoked", args.id))
        }
    }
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

fn create_and_print_token(args: &CreateToken) -> anyhow::Result<()> {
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
fn make_token(args: &CreateToken, identities: &Identities) -> anyhow::Result<(NewToken, String)> {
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

    // An id can also be that of a cluster which has not joined yet.
    let cluster = match ClusterId::new(text) {
        Ok(id) => id,
        Err(_) => identities.find_cluster(text)?.id,
    };
    let new = identities.make_token(Some(&cluster), args.uses, args.lifetime, now)?;
    Ok((new, format!("for {} new nodes of {text}", args.uses)))
}

#[derive(Serialize)]
struct TokenRow {
    #[serde(flatten)]
    token: Token,
    standing: TokenState,
}

fn list_tokens(args: &ListArgs) -> anyhow::Result<()> {
    let (_, identities) = args.config_file.open()?;
    let now = Timestamp::now();
    let tokens: Vec<TokenRow> = identities
        .tokens()?
        .into_iter()
        .map(|token| TokenRow {
            standing: token.state_at(now),
            token,
        })
        .collect();
    if args.output.json {
        return print_json(&tokens);
    }

    let rows: Vec<[String; 6]> = tokens.into_iter().map(table_row).collect();
    let heads = [
        "TOKEN",
        "REPLACES",
        "STATE",
        "UNTIL",
        "USES LEFT",
        "CLUSTER",
    ];
    print(table(heads, &rows))
}

fn table_row(TokenRow { token, standing }: TokenRow) -> [String; 6] {
    let standing = match standing {
        TokenState::Good => "good",
        TokenState::Expired => "expired",
        TokenState::UsedUp => "used up",
        TokenState::Revoked => "revoked",
    };
    [
        token.id,
        token
            .replaces
            .map_or("-".to_owned(), |node| node.to_string()),
        standing.to_owned(),
        format!("{:.0}", token.not_after),
        token.uses_left.to_string(),
        token.cluster.map_or("a new one".to_owned(), String::from),
    ]
}

const _: () = assert!(JOIN_LIFETIME.as_secs() == 24 * 3_600, "as --for says");
