//! `quorate-collector key add|list|revoke`: keys that give programs read access to the JSON API.

use anyhow::bail;
use facts::name::NodeName;
use facts::name::identity::{ClusterId, Identity, Role};
use jiff::Timestamp;
use serde::Serialize;

use super::operator::parse_name;
use super::table::table;
use super::{ConfigArg, ListArgs, ScopeArg};
use crate::access::identity::access_token::AccessTokenKind;
use crate::access::identity::audit::AuditActor;
use crate::access::identity::node::KnownCluster;
use crate::command::exit::{print, print_json};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum KeyCommand {
    Add(Add),
    /// Lists the keys
    List(ListArgs),
    Revoke(Revoke),
}

/// Creates a key with which a program reads all that a viewer sees; it is shown only once
#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    #[command(flatten)]
    config_file: ConfigArg,
    /// A name for the key: letters, digits, '-', '_' and '.'
    #[arg(value_parser = parse_name)]
    name: NodeName,
    #[command(flatten)]
    scope: ScopeArg,
}

/// Revokes all keys with this name, at once
#[derive(Debug, clap::Args)]
pub(crate) struct Revoke {
    #[command(flatten)]
    config_file: ConfigArg,
    #[arg(value_parser = parse_name)]
    name: NodeName,
}

pub(crate) fn run(command: &KeyCommand) -> anyhow::Result<()> {
    match command {
        KeyCommand::Add(args) => add_key(args),
        KeyCommand::List(args) => list_keys(args),
        KeyCommand::Revoke(args) => revoke_keys(args),
    }
}

fn revoke_keys(args: &Revoke) -> anyhow::Result<()> {
    let (_, identities) = args.config_file.open()?;
    let name = &args.name;
    if identities.end_access_keys(name.as_str())? == 0 {
        bail!("there is no key for {name}: see `quorate-collector key list`");
    }

    let did = format!("revoked the keys of {name}");
    AuditActor::terminal().log(&did);
    print(&did)
}

/// Creates an API key, and prints how to use it.
fn add_key(args: &Add) -> anyhow::Result<()> {
    let (config, identities) = args.config_file.open()?;
    let Some(page) = config.page(&identities)? else {
        bail!("keys need the page, which is off: set `web.listen` in the configuration");
    };

    let holder = Identity::person(args.scope.cluster.clone(), Role::Viewer, args.name.clone())?;
    let address = page.address();
    let mut clusters = identities.clusters()?;
    clusters.retain(|cluster| holder.belongs_to(&cluster.id));

    let key = identities.make_access_token(
        AccessTokenKind::Api,
        &holder.to_string(),
        Timestamp::now(),
    )?;
    let uses = examples_per_cluster(&clusters, |cluster| {
        format!("curl --header 'Authorization: Bearer {key}' '{address}/api/v1/status?{cluster}'")
    });

    let did = format!("made an API key for {holder}");
    AuditActor::terminal().log(&did);
    print(format!(
        "{uses}\n\nCopy this now: keys are shown only once."
    ))
}

/// Formats a key's usage examples once per cluster, by calling `uses` with `cluster=ID`. Each URL
/// names its cluster, so it stays correct when another cluster joins.
fn examples_per_cluster(clusters: &[KnownCluster], uses: impl Fn(&str) -> String) -> String {
    match clusters {
        [] => uses("cluster="),
        [only] => uses(&format!("cluster={}", only.id)),
        several => {
            let mut paragraphs = Vec::new();
            for cluster in several {
                let examples = uses(&format!("cluster={}", cluster.id));
                paragraphs.push(format!("The cluster {cluster}:\n{examples}"));
            }
            paragraphs.join("\n\n")
        }
    }
}

#[derive(Serialize)]
struct KeyRow {
    name: String,
    cluster: Option<ClusterId>,
    made: Timestamp,
}

fn list_keys(args: &ListArgs) -> anyhow::Result<()> {
    let (_, identities) = args.config_file.open()?;
    let mut listed = Vec::new();
    for key in identities.access_keys()? {
        let holder = Identity::parse(&key.holder)?;
        listed.push(KeyRow {
            name: holder.name().as_str().to_owned(),
            cluster: holder.cluster().cloned(),
            made: Timestamp::from_second(key.made_unix_s)?,
        });
    }

    if args.output.json {
        return print_json(&listed);
    }
    let row = |key: KeyRow| {
        let cluster = key.cluster.map_or("all".to_owned(), String::from);
        [key.name, format!("{:.0}", key.made), cluster]
    };
    let rows: Vec<[String; 3]> = listed.into_iter().map(row).collect();
    print(table(["NAME", "MADE", "CLUSTER"], &rows))
}
