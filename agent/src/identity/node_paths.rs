//! Resolves the paths that commands such as `join` and `leave` use, from this node's configuration.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use nix::unistd::geteuid;

use crate::config::Config;
use crate::host::{Host, Timeouts};

const CONFIG: &str = "etc/quorate/agent.toml";

/// Options for the paths that the agent uses.
#[derive(Debug, clap::Args)]
pub(crate) struct PathArgs {
    /// Read the configuration FILE instead of /etc/quorate/agent.toml
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// Work on the files below DIR as if it were /
    #[arg(long, value_name = "DIR", hide = true, global = true)]
    root: Option<PathBuf>,
}

/// This node's root and state directories, obtained after checking the caller's permissions.
#[derive(Debug)]
pub(crate) struct NodePaths {
    pub(crate) root: PathBuf,
    pub(crate) state_dir: PathBuf,
}

impl PathArgs {
    /// Resolves the paths. Requires root unless `--root` is given, because only root can access the
    /// stored files.
    pub(crate) fn open(&self, command: &str) -> anyhow::Result<NodePaths> {
        let root = self.root.as_deref().unwrap_or(Path::new("/"));
        ensure!(
            self.root.is_some() || geteuid().is_root(),
            "this command needs root: run `sudo quorate-agent {command} ...`"
        );

        let default_file = root.join(CONFIG);
        let named = match (&self.config, &self.root) {
            (Some(file), _) => Some(file),
            (None, Some(_)) if default_file.exists() => Some(&default_file),
            _ => None,
        };
        let config = Config::read(named.map(PathBuf::as_path))?;

        let state_dir = config.state_dir.strip_prefix("/");
        let state_dir = state_dir.context("state_dir is not absolute")?;
        Ok(NodePaths {
            root: root.to_owned(),
            state_dir: root.join(state_dir),
        })
    }
}

impl NodePaths {
    pub(crate) fn host(&self) -> Host {
        Host::live_below(&self.root, &Timeouts::new(Timeouts::FOR_REPORT))
    }

    /// Asks systemd to restart the agent, and returns whether systemd accepted the request. It
    /// refuses if the agent's unit is not installed.
    pub(crate) fn restart_agent(&self) -> bool {
        self.systemctl(&["--no-block", "restart", "quorate-agent.service"])
    }

    /// Makes systemd read changed unit files, and returns whether it did.
    pub(crate) fn reload_units(&self) -> bool {
        self.systemctl(&["daemon-reload"])
    }

    fn systemctl(&self, args: &[&str]) -> bool {
        let has_systemd = self.root == Path::new("/") && Path::new("/run/systemd/system").exists();
        if !has_systemd {
            return false;
        }

        Command::new("systemctl")
            .args(args)
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|status| status.success())
    }
}
