//! The identity of root on the collector's machine.
//!
//! `quorate-collector root-identity` prints it, because only that program knows the collector's
//! configuration and state.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use super::own_node::is_root;
use super::{ClientArgs, ClientError, OperatorsFile, SOCKET};
use crate::render::terminal;

/// The file in which an agent records whom it reports to.
pub(crate) const ENROLMENT: &str = "/var/lib/quorate/agent/enrolment/current/collector.json";

/// The part of [`ENROLMENT`] that says which collector monitors which cluster.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Enrolment {
    pub(crate) cluster: String,
    /// The SHA-256 of the node's certificate.
    pub(crate) certificate: String,
    authority: Authority,
}

#[derive(Debug, Clone, Deserialize)]
struct Authority {
    collector: String,
}

impl Enrolment {
    pub(crate) fn collector_id(&self) -> &str {
        &self.authority.collector
    }
}

/// Returns root's credentials and the program that gave them, if they apply on this machine.
pub(super) fn credentials() -> Result<Option<(PathBuf, OperatorsFile)>, ClientError> {
    match find_credentials() {
        // The agent still works while collector.toml has a mistake.
        Err(_) if Path::new(SOCKET).exists() => Ok(None),
        found => found,
    }
}

impl ClientArgs {
    /// Returns the path of `quorate-collector`, if root runs this on the collector's machine and no
    /// option selects another collector.
    pub(crate) fn local_collector_program(&self) -> Result<Option<PathBuf>, ClientError> {
        if self.identity.is_some() || self.collector.is_some() {
            return Ok(None);
        }
        Ok(find_credentials()?.map(|(program, _)| program))
    }
}

/// Asks the `quorate-collector` next to this program for root's credentials. Returns `None` for
/// other users, and if this node reports to another collector.
fn find_credentials() -> Result<Option<(PathBuf, OperatorsFile)>, ClientError> {
    if !is_root() {
        return Ok(None);
    }
    let Ok(own) = std::env::current_exe() else {
        return Ok(None);
    };
    let program = own.with_file_name("quorate-collector");
    if !program.is_file() {
        return Ok(None);
    }

    let has_agent = Path::new(SOCKET).exists();
    let file = fetch_credentials(&program).map_err(|why| ClientError::NoRootKey { why })?;
    let enrolment = read_enrolment();

    let file = file.filter(|file| is_own_collector(&file.collector, enrolment.as_ref(), has_agent));
    Ok(file.map(|file| (program, file)))
}

fn read_enrolment() -> Option<Enrolment> {
    let json = std::fs::read(ENROLMENT).ok()?;
    serde_json::from_slice(&json).ok()
}

/// Whether root on this machine should use `collector`. A node can host the collector of another
/// cluster, but must get answers about its own.
fn is_own_collector(collector: &str, enrolment: Option<&Enrolment>, has_agent: bool) -> bool {
    enrolment.map_or(!has_agent, |enrolment| {
        enrolment.collector_id() == collector
    })
}

/// Runs `quorate-collector root-identity`, and parses the identity that it prints.
fn fetch_credentials(program: &Path) -> Result<Option<OperatorsFile>, String> {
    let mut command = Command::new(program);
    command.arg("root-identity").stdin(Stdio::null());
    let output = command.output().map_err(|error| error.to_string())?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(terminal::escape(why.trim().trim_start_matches("error: ")));
    }
    serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_on_a_node_never_asks_the_collector_of_another_cluster() {
        let enrolment = r#"{"cluster": "c", "certificate": "1", "authority": {"collector": "own", "epoch": 1}}"#;
        let enrolment: Enrolment = serde_json::from_str(enrolment).unwrap();
        for has_agent in [true, false] {
            assert!(is_own_collector("own", Some(&enrolment), has_agent));
            assert!(!is_own_collector("other", Some(&enrolment), has_agent));
        }
        assert!(!is_own_collector("own", None, true));
        assert!(is_own_collector("own", None, false));
    }
}
