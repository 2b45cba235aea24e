//! `quorate-collector member add|remove`: manages the machines that form one collector.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use facts::name::NodeName;
use jiff::Timestamp;

use super::ConfigArg;
use crate::backup;
use crate::exit::print;
use crate::failover::tables;
use crate::identity::member::CollectorMember;
use crate::identity::{CA_DIR, Identities};
use crate::sql_backend::sql::SqlAccess;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum MemberCommand {
    Add(AddMemberArgs),
    Remove(RemoveMemberArgs),
}

/// Adds a member, and writes the file that sets it up. The file holds the CA's key: keep it secret
#[derive(Debug, clap::Args)]
pub(crate) struct AddMemberArgs {
    #[command(flatten)]
    place: ConfigArg,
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
    place: ConfigArg,
    /// The member's name in `quorate status`
    name: String,
}

pub(crate) fn run(command: &MemberCommand) -> Result<()> {
    match command {
        MemberCommand::Add(args) => add(args),
        MemberCommand::Remove(args) => remove(args),
    }
}

fn add(args: &AddMemberArgs) -> Result<()> {
    let (config, now) = (args.place.read()?, Timestamp::now());
    let member = CollectorMember {
        name: args.name.to_string(),
        addresses: config.with_ports(&args.addresses)?,
    };
    ensure!(
        Identities::has_store(&config.state_dir),
        "members need PostgreSQL: stop this collector, and run `quorate-collector move --to postgres://…` first"
    );
    // Write the file before dropping root. The new member finds its own entry in the store.
    backup::write(&config.state_dir, &args.out, None, now, |_| {})?;
    args.place.open()?.1.add_member(&member, now)?;
    let (name, file) = (&member.name, args.out.display());
    print(format!(
        "{name} is a member. Copy {file} and collector.toml to it, and run there:\n\n    \
         quorate-collector restore {file} --member {name}\n    systemctl start quorate-collector\n\n\
         Then delete {file} on both machines: it holds the CA's key."
    ))
}

fn remove(args: &RemoveMemberArgs) -> Result<()> {
    let (name, (_, identities)) = (&args.name, args.place.open()?);
    let is_own = identities.membership().is_some_and(|(own, _)| own == name);
    ensure!(!is_own, "{name} is this member: remove it on another one");
    ensure!(
        identities.remove_member(name, Timestamp::now())?,
        "there is no member {name}: `quorate status` shows all"
    );
    print(format!(
        "{name} is removed. Stop it and delete its state directory: it still has the CA's key and the database's password."
    ))
}

/// Checks that all members have the newest CA's key. A person must copy it: it never passes through
/// the database.
pub(super) fn check_ca_keys(identities: &Identities) -> Result<()> {
    let Some((own, store)) = identities.membership() else {
        return Ok(());
    };
    let (newest, keys) = (
        identities.newest_ca_key()?,
        store.transaction(SqlAccess::Read, tables::ca_keys)?,
    );
    let names = identities.members()?.into_iter().map(|member| member.name);
    let lacking =
        Vec::from_iter(names.filter(|name| name != own && keys.get(name) != Some(&newest.into())));
    ensure!(
        lacking.is_empty(),
        "the new CA's key is missing on {}: copy {CA_DIR}/key-{newest}.pem into the state directory there, with the same owner and mode",
        lacking.join(", ")
    );
    Ok(())
}
