//! Parses the output of a test login.

use core::net::IpAddr;
use std::collections::BTreeSet;

use ipnet::IpNet;

use crate::proxmox::logins::{FailureKind, LoginFailure};

/// The first phrase that occurs decides.
const PHRASES: &[(&str, FailureKind)] = &[
    ("Permission denied (", FailureKind::Denied),
    ("Too many authentication failures", FailureKind::Denied),
    ("Host key verification failed", FailureKind::HostKey),
    ("ssh: connect to host ", FailureKind::Unreachable),
    // sshd has accepted the connection, and can be merely slow or busy.
    ("kex_exchange_identification", FailureKind::Inconclusive),
    (" timed out", FailureKind::Inconclusive),
];

/// Finds the error in the output of an ssh that has failed. Banners and warnings come before it.
pub fn failure(output: &str) -> LoginFailure {
    for (phrase, kind) in PHRASES {
        if let Some(line) = output.lines().rfind(|line| line.contains(phrase)) {
            return LoginFailure::new(*kind, line);
        }
    }

    let last = output.trim().lines().next_back();
    LoginFailure::new(FailureKind::Other, last.unwrap_or("ssh printed no error"))
}

/// Finds a node's only address in the migration network, in the output of `ip address show`.
pub fn migration_address(output: &str, network: IpNet) -> Result<IpAddr, LoginFailure> {
    let mut addresses = BTreeSet::new();
    for line in output.lines() {
        let mut words = line.trim_start().split([' ', '/']);
        if let Some("inet" | "inet6") = words.next()
            && let Some(Ok(address)) = words.next().map(str::parse::<IpAddr>)
            && network.contains(&address)
        {
            addresses.insert(address);
        }
    }

    let amount = match addresses.first() {
        Some(address) if addresses.len() == 1 => return Ok(*address),
        Some(_) => "several addresses",
        None => "no address",
    };
    let error = format!("it has {amount} in the migration network {network}");
    Err(LoginFailure::new(FailureKind::Address, &error))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    /// The fixtures were captured from OpenSSH 9.2 of Debian 12.
    #[test]
    fn finds_the_error_after_a_banner() {
        let outputs = [
            include_str!("../../fixtures/ssh/root-refused"),
            include_str!("../../fixtures/ssh/host-key-changed"),
            include_str!("../../fixtures/ssh/host-key-unknown"),
            include_str!("../../fixtures/ssh/port-closed"),
            include_str!("../../fixtures/ssh/port-blocked"),
            include_str!("../../fixtures/ssh/no-route"),
            include_str!("../../fixtures/ssh/sshd-stopped"),
            "a `new` \x1b error\n\n",
        ];
        let found = outputs.map(|output| {
            let found = failure(&format!("Authorized use only\n{output}"));
            format!("{:?} {}", found.kind, found.error)
        });
        expect![[r#"
            Denied root@10.10.0.2: Permission denied (publickey,password,keyboard-interactive)
            HostKey Host key verification failed
            HostKey Host key verification failed
            Unreachable ssh: connect to host 10.10.0.2 port 22: Connection refused
            Unreachable ssh: connect to host 10.11.0.2 port 22: Connection timed out
            Unreachable ssh: connect to host 10.10.0.3 port 22: Network is unreachable
            Inconclusive Connection to 10.10.0.2 port 22 timed out
            Other a 'new' \u{1b} error"#]]
        .assert_eq(&found.join("\n"));
    }

    #[test]
    fn needs_exactly_one_migration_address() {
        let network = "10.50.0.1/24".parse().unwrap();
        let one = "3: nic1: <UP> mtu 1500\n    inet 10.50.0.2/24 scope global nic1\n";
        // A routed mesh has the same address on each port.
        let mesh = format!("{one}    inet 10.50.0.2 peer 10.50.0.3/32 scope global nic2\n");
        for output in [one, &mesh] {
            assert_eq!(
                migration_address(output, network),
                Ok([10, 50, 0, 2].into())
            );
        }

        let two = format!("{one}    inet 10.50.0.9/24 scope global secondary nic1\n");
        for output in ["", "inet 192.0.2.1/24", &two] {
            let failure = migration_address(output, network).unwrap_err();
            assert_eq!(failure.kind, FailureKind::Address);
        }

        let found = migration_address("  inet6 fd00::2/64", "fd00::/64".parse().unwrap());
        assert_eq!(found.unwrap().to_string(), "fd00::2");
    }
}
