//! `quorate-collector key add|list|revoke`: keys that give screens and programs read access without
//! a login.

use anyhow::bail;
use facts::identity::{ClusterId, Identity, Role};
use facts::name::NodeName;
use jiff::Timestamp;
use serde::Serialize;

use super::ConfigArg;
use super::operator::name;
use super::table::table;
use super::token::cluster;
use crate::exit::{print, print_json};
use crate::identity::access_token::AccessTokenKind;
use crate::identity::audit::AuditActor;
use crate::identity::node::KnownCluster;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum KeyCommand {
    Add(Add),
    List(List),
    Revoke(Revoke),
}

/// Creates a key for a wall screen, badges or a program; it is shown only once
#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    #[command(flatten)]
    place: ConfigArg,
    /// A name for the key: letters, digits, '-', '_' and '.'
    #[arg(value_parser = name)]
    name: NodeName,
    /// Allow reading all that a viewer sees, including people's names. Default: only wall, badges and glance
    #[arg(long)]
    api: bool,
    /// Limit it to the cluster with this id. Default: all clusters
    #[arg(long, value_name = "ID", value_parser = cluster)]
    cluster: Option<ClusterId>,
}

/// Lists the keys
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    place: ConfigArg,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// Revokes all keys with this name, at once
#[derive(Debug, clap::Args)]
pub(crate) struct Revoke {
    #[command(flatten)]
    place: ConfigArg,
    #[arg(value_parser = name)]
    name: NodeName,
}

pub(crate) fn run(command: &KeyCommand) -> anyhow::Result<()> {
    match command {
        KeyCommand::Add(args) => add(args),
        KeyCommand::List(args) => list(args),
        KeyCommand::Revoke(args) => {
            let (_, identities) = args.place.open()?;
            match identities.end_access_keys(args.name.as_str())? {
                0 => bail!(
                    "there is no key for {}: see `quorate-collector key list`",
                    args.name
                ),
                _ => {
                    let did = format!("revoked the keys of {}", args.name);
                    print(&did)?;
                    Ok(identities.record(&AuditActor::terminal(), &did, Timestamp::now())?)
                }
            }
        }
    }
}

fn add(args: &Add) -> anyhow::Result<()> {
    let (config, identities) = args.place.open()?;
    let Some(page) = config.page(&identities)? else {
        bail!("keys need the page, which is off: set `web.listen` in the configuration");
    };
    let holder = Identity::person(args.cluster.clone(), Role::Viewer, args.name.clone())?;
    let make = |kind| identities.make_access_token(kind, &holder.to_string(), Timestamp::now());
    let address = page.address();
    let mut clusters = identities.clusters()?;
    clusters.retain(|cluster| holder.belongs_to(&cluster.id));
    let uses = if args.api {
        let key = make(AccessTokenKind::Api)?;
        of_each(&clusters, |cluster| {
            format!(
                "curl --header 'Authorization: Bearer {key}' '{address}/api/v1/status?{cluster}'"
            )
        })
    } else {
        let (wall, badge) = (make(AccessTokenKind::Wall)?, make(AccessTokenKind::Badge)?);
        of_each(&clusters, |cluster| {
            format!(
                "For a screen:              {address}/wall/{wall}?{cluster}\n\
                 For Proxmox VE's notes:    ![pve-01]({address}/badge/{badge}/pve-01.svg?{cluster})\n\
                 For dashboards, scripts:   {address}/api/v1/glance?key={wall}&{cluster}"
            )
        })
    };
    let kind = if args.api { "an API key" } else { "a wall key" };
    let did = format!("made {kind} for {holder}");
    identities.record(&AuditActor::terminal(), &did, Timestamp::now())?;
    print(format!(
        "{uses}\n\nCopy this now: keys are shown only once."
    ))
}

/// Formats a key's usage examples once per cluster, by calling `uses` with `cluster=ID`. Each URL
/// names its cluster, so it stays correct when another cluster joins.
fn of_each(clusters: &[KnownCluster], uses: impl Fn(&str) -> String) -> String {
    match clusters {
        [] => uses("cluster="),
        [one] => uses(&format!("cluster={}", one.id)),
        several => {
            let of_one = |one: &KnownCluster| {
                let uses = uses(&format!("cluster={}", one.id));
                format!("The cluster {one}:\n{uses}")
            };
            let all: Vec<String> = several.iter().map(of_one).collect();
            all.join("\n\n")
        }
    }
}

#[derive(Serialize)]
struct KeyRow {
    name: String,
    opens: String,
    cluster: Option<ClusterId>,
    made: Timestamp,
}

fn list(args: &List) -> anyhow::Result<()> {
    let (_, identities) = args.place.open()?;
    let mut listed = Vec::new();
    for key in identities.access_keys()? {
        let holder = Identity::parse(&key.holder)?;
        listed.push(KeyRow {
            name: holder.name().as_str().to_owned(),
            opens: key.kind,
            cluster: holder.cluster().cloned(),
            made: Timestamp::from_second(key.made_unix_s)?,
        });
    }
    if args.json {
        return print_json(&listed);
    }
    let row = |key: KeyRow| {
        let cluster = key.cluster.map_or("all".to_owned(), String::from);
        [key.name, key.opens, format!("{:.0}", key.made), cluster]
    };
    let rows: Vec<[String; 4]> = listed.into_iter().map(row).collect();
    print(table(["NAME", "OPENS", "MADE", "CLUSTER"], &rows))
}
