//! `quorate-collector rename-cluster`.

use super::ConfigArg;
use crate::command::exit::print;

/// Renames a cluster; alert routes match the new name
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The cluster's id or current name
    cluster: String,
    /// The new name
    name: String,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let (_, identities) = args.config_file.open()?;
    let cluster = identities.rename_cluster(&args.cluster, &args.name)?;
    print(format!(
        "the cluster {} is called {} now",
        cluster.id, args.name
    ))
}
