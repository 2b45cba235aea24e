//! Logs in at one node in the way of a migration.
//!
//! The two logins and their options follow `get_ssh_info` and `ssh_info_to_ssh_opts` in
//! PVE/SSHInfo.pm (pve-cluster 9.1.17), and `prepare_local_cluster_checks` in
//! PVE/AbstractMigrate.pm (pve-guest-common 6.0.16).

use std::net::IpAddr;

use facts::name::NodeName;
use facts::parse::ssh;
use facts::proxmox::logins::{FailureKind, LoginFailure};
use facts::text::error_chain;
use ipnet::IpNet;

use super::peer::Target;
use crate::host::{Host, HostError, ToolOutput};

/// Apart from the first, these only keep ssh from waiting, or from leaving anything behind.
const OPTIONS: &[&str] = &[
    "BatchMode=yes",
    "ConnectTimeout=4",
    "ConnectionAttempts=1",
    "LogLevel=INFO",
    "UpdateHostKeys=no",
    "ControlPath=none",
    "ClearAllForwardings=yes",
    "PermitLocalCommand=no",
];

/// Tests root's ssh login at `node`, as a migration would do it. With a migration network, a first
/// login at the node's own address asks for its address there.
pub(super) fn log_in(host: &Host, node: &NodeName, target: &Target) -> Result<(), LoginFailure> {
    let mut address = target.address;
    if let Some(network) = &target.migration_network {
        let Ok(network) = network.parse::<IpNet>() else {
            let error = format!("the migration network {network} is not understood");
            return Err(LoginFailure::new(FailureKind::NotRun, &error));
        };

        // Proxmox VE runs this through `pvecm`, which costs a second of Perl.
        let command = format!("/sbin/ip address show to {network} up");
        let output = run_remote_command(host, node, address, command)?;
        address = ssh::migration_address(&output.text(), network)?;
    }

    let output = run_remote_command(host, node, address, "/bin/true".to_owned())?;
    if !output.is_silent {
        let error = "root's shell prints a text at each login";
        return Err(LoginFailure::new(FailureKind::Output, error));
    }
    Ok(())
}

fn run_remote_command(
    host: &Host,
    node: &NodeName,
    address: IpAddr,
    command: String,
) -> Result<ToolOutput, LoginFailure> {
    let mut args = ssh_options(host, node)
        .map_err(|error| LoginFailure::new(FailureKind::NotRun, &error_chain(&error)))?;
    args.extend([format!("root@{address}"), command]);

    let output = host.ssh(node, &args).map_err(|error| {
        let kind = match error {
            HostError::Deadline { .. } | HostError::Hangs { .. } => FailureKind::Hangs,
            _ => FailureKind::NotRun,
        };
        LoginFailure::new(kind, &error_chain(&error))
    })?;
    if !output.is_success {
        return Err(ssh::failure(&output.text()));
    }
    Ok(output)
}

fn ssh_options(host: &Host, node: &NodeName) -> Result<Vec<String>, HostError> {
    let mut args = Vec::from_iter(OPTIONS.iter().map(|option| format!("-o{option}")));
    args.push(format!("-oHostKeyAlias={node}"));

    // Root's configuration can accept new keys. ssh adds them to the first file, so that is /dev/null.
    // Before Proxmox VE 8.2, nodes have no file of their own.
    let pinned = format!("etc/pve/nodes/{node}/ssh_known_hosts");
    if host.stat(&pinned)?.is_some() {
        args.push(format!("-oUserKnownHostsFile=/dev/null /{pinned}"));
        args.push("-oGlobalKnownHostsFile=none".to_owned());
    } else {
        args.push("-oUserKnownHostsFile=/dev/null ~/.ssh/known_hosts".to_owned());
    }
    Ok(args)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::time::Duration;

    use super::*;
    use crate::host::Timeouts;

    /// Logs in at a real sshd, after a shell command has changed its node.
    fn after(change: &str, network: Option<&str>) -> Result<(), LoginFailure> {
        let root = tempfile::tempdir().unwrap();
        let files = [
            ("usr/bin/ssh", include_str!("test-node.sh")),
            ("etc/pve/.version", "{}"),
            ("etc/pve/nodes/pve-02/ssh_known_hosts", ""),
            ("change", change),
        ];
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        }

        let host = Host::live_below(root.path(), &Timeouts::new(Duration::from_secs(600)));
        let target = Target {
            address: [10, 10, 0, 2].into(),
            migration_network: network.map(str::to_owned),
        };
        log_in(&host, &NodeName::new("pve-02").unwrap(), &target)
    }

    #[test]
    #[ignore = "needs root"]
    fn logs_in_at_a_real_sshd() {
        use FailureKind::{Address, Denied, HostKey, Output, Unreachable};

        let network = Some("10.50.0.0/24");
        for (change, network, expected) in [
            ("", None, None),
            ("", network, None),
            ("sshd Banner /etc/passwd", None, None),
            (
                ": >$known; echo StrictHostKeyChecking accept-new >config",
                None,
                None,
            ),
            ("sshd PermitRootLogin no", None, Some(Denied)),
            (
                "echo pve-02 $(cat id_ed25519.pub) >$known",
                None,
                Some(HostKey),
            ),
            ("sshd ListenAddress 10.10.0.2", network, Some(Unreachable)),
            ("sshd ListenAddress 10.50.0.2", network, Some(Unreachable)),
            ("ip address add 10.50.0.9/24 dev lo", network, Some(Address)),
            ("", Some("10.60.0.0/24"), Some(Address)),
            ("echo echo hello >../.bashrc", None, Some(Output)),
        ] {
            let failure = after(change, network).err();
            let kind = failure.as_ref().map(|failure| failure.kind);
            assert_eq!(kind, expected, "{change}: {failure:?}");
        }
    }
}
