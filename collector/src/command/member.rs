//! `quorate-collector member add|list|remove`: manages the machines that form one collector.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use facts::name::NodeName;
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use serde::Serialize;

use super::table::table;
use super::{ConfigArg, ListArgs};
use crate::access::identity::Identities;
use crate::access::identity::member::CollectorMember;
use crate::cluster::registry::locks::{self, Locks};
use crate::command::backup::archive;
use crate::command::exit::{note, print, print_json};
use crate::store::sql::postgres::Postgres;
use crate::store::sql::transaction::SqlAccess;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum MemberCommand {
    Add(AddMemberArgs),
    /// Lists the members, whether they run, and for how many clusters they decide
    List(ListArgs),
    Remove(RemoveMemberArgs),
}

/// Adds a member, and writes the file that sets it up. The file holds the CA's key: keep it secret
#[derive(Debug, clap::Args)]
pub(crate) struct AddMemberArgs {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The new member's name, such as its host name
    #[arg(value_parser = |name: &str| NodeName::new(name))]
    name: NodeName,
    /// Where the nodes reach it: HOST or HOST:PORT; can be repeated
    #[arg(long = "address", value_name = "ADDRESS", required = true)]
    addresses: Vec<String>,
    /// The file to create; it must not exist
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Removes a member; the others take its clusters
#[derive(Debug, clap::Args)]
pub(crate) struct RemoveMemberArgs {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The member's name in `member list`
    name: String,
}

pub(crate) fn run(command: &MemberCommand) -> Result<()> {
    match command {
        MemberCommand::Add(args) => add_member(args),
        MemberCommand::List(args) => list_members(args),
        MemberCommand::Remove(args) => remove_member(args),
    }
}

/// Registers a new member, and writes the backup file from which its machine is set up.
fn add_member(args: &AddMemberArgs) -> Result<()> {
    let (config, now) = (args.config_file.read()?, Timestamp::now());
    let member = CollectorMember {
        name: args.name.to_string(),
        addresses: config.agent_addresses(&args.addresses)?.fleet,
    };
    ensure!(
        Identities::has_store(&config.state_dir),
        "members need PostgreSQL: stop this collector, and run `quorate-collector move --to postgres://…` first"
    );
    // Write the file before dropping root. The new member finds its own entry in the store.
    archive::write(&config.state_dir, &args.out, None, now, |_| {})?;
    args.config_file.open()?.1.add_member(&member)?;
    let (name, file) = (&member.name, args.out.display());
    print(format!(
        "{name} is a member. Copy {file} and collector.toml to it, and run there:\n\n    {}\n    \
         systemctl start quorate-collector\n\nThen delete {file} on both machines: it holds the CA's \
         key.",
        shell!("quorate-collector restore {} --member {}", file, name)
    ))
}

/// The last two fields are `None` if PostgreSQL does not answer.
#[derive(Serialize)]
struct MemberRow {
    name: String,
    addresses: Vec<String>,
    is_alive: Option<bool>,
    clusters: Option<usize>,
}

fn list_members(args: &ListArgs) -> Result<()> {
    let (_, identities) = args.config_file.open()?;
    let Some((_, store)) = identities.membership() else {
        anyhow::bail!(
            "this collector has no members: they need PostgreSQL, see `quorate-collector move --help`"
        );
    };

    let running = match running_members(&identities, store) {
        Ok(running) => Some(running),
        Err(error) => {
            note(format!("warning: {}", error_chain(error.as_ref())));
            None
        }
    };

    let mut listed = Vec::new();
    for member in identities.members()? {
        let mut row = MemberRow {
            name: member.name,
            addresses: member.addresses,
            is_alive: None,
            clusters: None,
        };
        if let Some(running) = &running {
            row.is_alive = Some(running.contains_key(&row.name));
            row.clusters = Some(running.get(&row.name).copied().unwrap_or_default());
        }
        listed.push(row);
    }

    if args.output.json {
        return print_json(&listed);
    }
    let rows = Vec::from_iter(listed.into_iter().map(table_row));
    print(table(["NAME", "STATE", "CLUSTERS", "ADDRESSES"], &rows))
}

fn table_row(member: MemberRow) -> [String; 4] {
    let state = match member.is_alive {
        Some(true) => "up",
        Some(false) => "DOWN",
        None => "unknown",
    };
    let clusters = member
        .clusters
        .map_or("unknown".to_owned(), |count| count.to_string());
    [
        member.name,
        state.to_owned(),
        clusters,
        member.addresses.join(", "),
    ]
}

/// Returns the members that run, each with the number of its clusters.
fn running_members(identities: &Identities, store: &Postgres) -> Result<BTreeMap<String, usize>> {
    let (locks, owners) = store.transaction(SqlAccess::Read, |sql| {
        Ok((Locks::read(sql)?, locks::owners(sql)?))
    })?;

    let mut running = BTreeMap::new();
    for member in identities.members()? {
        if locks.is_running(&member.name) {
            let clusters = owners
                .values()
                .filter(|owner| owner.member == member.name)
                .count();
            running.insert(member.name, clusters);
        }
    }
    Ok(running)
}

fn remove_member(args: &RemoveMemberArgs) -> Result<()> {
    let (name, (_, identities)) = (&args.name, args.config_file.open()?);
    let is_own = identities.membership().is_some_and(|(own, _)| own == name);
    ensure!(!is_own, "{name} is this member: remove it on another one");
    ensure!(
        identities.remove_member(name)?,
        "there is no member {name}: see `quorate-collector member list`"
    );
    print(format!(
        "{name} is removed. Stop it and delete its state directory: it still has the CA's key and the database's password."
    ))
}
