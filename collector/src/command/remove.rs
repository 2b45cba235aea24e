//! `quorate-collector remove KIND NAME`: undoes an `add`, or locks a node out.

use anyhow::{Result, ensure};
use facts::name::identity::IdentityName;
use facts::text::error_chain;
use jiff::Timestamp;
use judge::maintenance::record::Maintenance;

use super::{ConfigArg, receiver};
use crate::access::identity::Identities;
use crate::access::identity::audit::AuditActor;
use crate::command::exit::print;
use crate::store::ledger::LedgerError;
use crate::store::ledger::current_maintenance::current_maintenance;

/// Locks out a node, person, API key, token or member at once, or removes a receiver
///
/// Only `quorate install` or `add token --replace` lets a node join again.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    #[arg(value_enum)]
    kind: Kind,
    /// Its name in `list`, or for a receiver in `quorate alerts`
    #[arg(allow_hyphen_values = true)]
    name: String,
    /// A node's cluster, by name or id; needed if several clusters have a node with this name
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Node,
    Operator,
    Key,
    Token,
    Member,
    Receiver,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let name = args.name.as_str();
    ensure!(
        args.cluster.is_none() || args.kind == Kind::Node,
        "--cluster is only for a node: anything else is removed from all clusters"
    );

    let identities = || args.config_file.open().map(|(_, identities)| identities);
    match args.kind {
        Kind::Node => remove_node(args),
        Kind::Operator => {
            // Mail addresses are stored in lower case.
            let person = IdentityName::existing(name)?;
            let revoked = identities()?.revoke_person(person.as_str(), Timestamp::now())?;
            ensure!(
                revoked > 0,
                "{name} has no valid certificate: see `quorate-collector list operator`"
            );
            print(format!("revoked all certificates of {name}"))
        }
        Kind::Key => {
            ensure!(
                identities()?.end_access_keys(name)? > 0,
                "there is no key for {name}: see `quorate-collector list key`"
            );
            let did = format!("revoked the keys of {name}");
            AuditActor::terminal().log(&did);
            print(&did)
        }
        Kind::Token => {
            identities()?.revoke_token(name, Timestamp::now())?;
            print(format!("token {name} is revoked"))
        }
        Kind::Member => remove_member(&identities()?, name),
        Kind::Receiver => receiver::remove(&args.config_file, name),
    }
}

fn remove_node(args: &Args) -> Result<()> {
    let (config, identities) = args.config_file.open()?;
    let cluster = identities.revoke_node(&args.name, args.cluster.as_deref(), Timestamp::now())?;
    print(format!(
        "revoked {} of the cluster {}; `quorate install` joins it again",
        args.name, cluster.name
    ))?;

    let store = identities.membership().map(|(_, store)| &**store);
    let maintenance = current_maintenance(&config.state_dir, store, &cluster.id);
    maintenance_warning(&args.name, maintenance).map_or(Ok(()), print)
}

/// Returns a warning if a revoked node is in maintenance, or if that is unknown.
fn maintenance_warning(
    name: &str,
    maintenance: Result<Option<Maintenance>, LedgerError>,
) -> Option<String> {
    match maintenance {
        Ok(Some(maintenance))
            if maintenance
                .grant
                .nodes
                .iter()
                .any(|node| node.as_str() == name) =>
        {
            Some(format!(
                "Its maintenance still blocks all other maintenance: {}. {}",
                maintenance.sentence(),
                maintenance.break_advice()
            ))
        }
        Ok(_) => None,
        Err(error) => Some(format!(
            "Cannot tell if it is in maintenance ({}): check `quorate maintenance`",
            error_chain(&error)
        )),
    }
}

fn remove_member(identities: &Identities, name: &str) -> Result<()> {
    let is_own = identities.membership().is_some_and(|(own, _)| own == name);
    ensure!(!is_own, "{name} is this member: remove it on another one");
    ensure!(
        identities.remove_member(name)?,
        "there is no member {name}: see `quorate-collector list member`"
    );
    print(format!(
        "{name} is removed. Stop it and delete its state directory: it still has the CA's key and the database's password."
    ))
}
