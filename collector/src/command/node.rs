//! `quorate-collector node list|revoke|rename-cluster`.

use facts::text::error_chain;
use jiff::Timestamp;
use judge::maintenance::record::Maintenance;

use super::table::table;
use super::{ConfigArg, ListArgs};
use crate::access::identity::node::{EnrolmentState, KnownNode};
use crate::command::exit::{print, print_json};
use crate::store::ledger::LedgerError;
use crate::store::ledger::current_maintenance::current_maintenance;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeCommand {
    /// Lists the nodes, and their state
    List(ListArgs),
    Revoke(RevokeNode),
    RenameCluster(RenameCluster),
}

/// Revokes a node at once; only `quorate install` or `token create --replace` lets it join again
#[derive(Debug, clap::Args)]
pub(crate) struct RevokeNode {
    #[command(flatten)]
    config_file: ConfigArg,
    name: String,
    /// The cluster's id or name; needed if several clusters have a node with this name
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
}

/// Renames a cluster; alert routes match the new name
#[derive(Debug, clap::Args)]
pub(crate) struct RenameCluster {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The cluster's id or current name
    cluster: String,
    /// The new name
    name: String,
}

pub(crate) fn run(command: &NodeCommand) -> anyhow::Result<()> {
    let now = Timestamp::now();
    match command {
        NodeCommand::List(args) => list_nodes(args),
        NodeCommand::Revoke(args) => {
            let (config, identities) = args.config_file.open()?;
            let cluster = identities.revoke_node(&args.name, args.cluster.as_deref(), now)?;
            print(format!(
                "revoked {} of the cluster {}; `quorate install` joins it again",
                args.name, cluster.name
            ))?;
            let store = identities.membership().map(|(_, store)| &**store);
            let maintenance = current_maintenance(&config.state_dir, store, &cluster.id);
            maintenance_warning(&args.name, maintenance).map_or(Ok(()), print)
        }
        NodeCommand::RenameCluster(args) => {
            let (_, identities) = args.config_file.open()?;
            let cluster = identities.rename_cluster(&args.cluster, &args.name)?;
            print(format!(
                "the cluster {} is called {} now",
                cluster.id, args.name
            ))
        }
    }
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

fn list_nodes(args: &ListArgs) -> anyhow::Result<()> {
    let (_, identities) = args.config_file.open()?;
    let nodes = identities.nodes()?;
    if args.output.json {
        return print_json(&nodes);
    }
    let rows: Vec<[String; 4]> = nodes.into_iter().map(table_row).collect();
    let heads = ["CLUSTER", "NODE", "STATE", "CLUSTER ID"];
    print(table(heads, &rows))
}

fn table_row(node: KnownNode) -> [String; 4] {
    let standing = match (node.standing, node.certificate) {
        (EnrolmentState::Enrolled, Some(_)) => "enrolled",
        (EnrolmentState::Enrolled, None) => "must join again",
        (EnrolmentState::Left, _) => "not in the nodelist any more",
        (EnrolmentState::Revoked, _) => "revoked",
        (EnrolmentState::Removed, _) => "revoked: it left the nodelist",
    };
    [
        node.cluster.name,
        node.name.as_str().to_owned(),
        standing.to_owned(),
        node.cluster.id.into(),
    ]
}
