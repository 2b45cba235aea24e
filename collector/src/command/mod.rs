//! The subcommands of `quorate-collector`, one file each.

pub(crate) mod add;
pub mod backup;
pub(crate) mod check_config;
pub(crate) mod exit;
pub(crate) mod init;
pub(crate) mod key;
pub(crate) mod lifetime;
pub(crate) mod list;
pub(crate) mod member;
pub(crate) mod move_store;
pub(crate) mod operator;
pub(crate) mod receiver;
pub(crate) mod remove;
pub(crate) mod rename_cluster;
pub(crate) mod replace_ca;
pub(crate) mod replay;
pub(crate) mod reset_ledger;
pub(crate) mod run;
#[cfg(feature = "testing")]
pub mod send_sample;
pub(crate) mod table;
pub(crate) mod token;

use std::path::PathBuf;

use anyhow::Context as _;
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use rusqlite::ErrorCode;

use crate::access::identity::{Identities, IdentityError};
use crate::command::exit::{note, print_warning};
use crate::config::Config;
use crate::process::owner;
use crate::store::ledger::LedgerError;

/// Arguments common to all commands.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArg {
    /// The configuration file. Default: /etc/quorate/collector.toml, if it exists
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ConfigArg {
    /// Reads the configuration, and warns of the settings that are ignored.
    fn read(&self) -> anyhow::Result<Config> {
        let config = Config::read(self.config.as_deref())?;
        for ignored in &config.ignored {
            print_warning(ignored);
        }
        Ok(config)
    }

    fn read_strictly(&self) -> anyhow::Result<Config> {
        Config::read(self.config.as_deref())?.deny_ignored()
    }

    /// Reads the configuration. If run as root, then switches to the collector's user.
    fn read_as_owner(&self) -> anyhow::Result<Config> {
        let config = self.read()?;
        switch_to_state_dir_owner(&config)?;
        Ok(config)
    }

    /// Reads the configuration and opens the identities. If run as root, permanently switches to the
    /// collector's user in between.
    fn open(&self) -> anyhow::Result<(Config, Identities)> {
        let config = self.read_as_owner()?;
        let identities = Identities::open(&config.state_dir);
        let identities = identities.map_err(add_permission_hint)?;
        if let Err(error) = identities.refresh() {
            note(format!(
                "warning: the cached identities may be out of date: {}",
                error_chain(&error)
            ));
        }
        Ok((config, identities))
    }
}

/// The choice between text and JSON.
#[derive(Debug, clap::Args)]
struct OutputArg {
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// The clusters that a key or a person can see.
#[derive(Debug, clap::Args)]
struct ScopeArg {
    /// Limit it to the cluster with this name or id. Default: all clusters
    #[arg(long, value_name = "CLUSTER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    cluster: Option<String>,
}

impl ScopeArg {
    /// Returns `None` for all clusters.
    fn cluster_id(&self, identities: &Identities) -> anyhow::Result<Option<ClusterId>> {
        let text = self.cluster.as_deref();
        text.map(|text| find_cluster_id(identities, text))
            .transpose()
    }
}

/// Finds a cluster by name or id. An id can also be that of a cluster which has not joined yet.
fn find_cluster_id(identities: &Identities, text: &str) -> anyhow::Result<ClusterId> {
    match ClusterId::new(text) {
        Ok(id) => Ok(id),
        Err(_) => Ok(identities.find_cluster(text)?.id),
    }
}

fn switch_to_state_dir_owner(config: &Config) -> anyhow::Result<()> {
    owner::switch_to_owner(&config.state_dir).with_context(|| {
        format!(
            "cannot switch from root to the owner of {}",
            config.state_dir.display()
        )
    })
}

/// Adds a hint to a database error caused by missing permissions.
fn add_permission_hint(error: IdentityError) -> anyhow::Error {
    let is_denied = match &error {
        IdentityError::Open { source, .. }
        | IdentityError::File(LedgerError::Open { source, .. }) => matches!(
            source.sqlite_error_code(),
            Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied)
        ),
        _ => false,
    };
    let error = anyhow::Error::new(error);
    if is_denied {
        error.context("run this as the user that the collector runs as, or as root")
    } else {
        error
    }
}
