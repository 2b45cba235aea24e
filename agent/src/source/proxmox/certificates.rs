//! The certificates of a Proxmox VE node, read with `openssl`: their expiry dates and the cluster's
//! identity. The identity is the organisational unit in the subject of the cluster's CA.

use facts::parse::openssl_x509;
use facts::proxmox::certificate::Certificate;
use facts::report::reading::Reading;

use crate::host::{Host, HostCommand, HostError};
use crate::source::reading_builder::ReadingBuilder;

macro_rules! certificate {
    ($path:literal, $word:literal) => {
        HostCommand {
            path: "/usr/bin/openssl",
            args: &[
                "x509", "-in", $path, "-noout", "-subject", "-enddate", "-nameopt", "RFC2253",
            ],
            words: &[$word],
        }
    };
}

pub(crate) const COMMANDS: &[HostCommand] = &[
    certificate!("/etc/pve/pve-root-ca.pem", "%etc%pve%pve-root-ca.pem"),
    certificate!("/etc/pve/local/pve-ssl.pem", "%etc%pve%local%pve-ssl.pem"),
    certificate!(
        "/etc/pve/local/pveproxy-ssl.pem",
        "%etc%pve%local%pveproxy-ssl.pem"
    ),
];

/// Reads the node's certificates. Returns `Absent` if this is not a Proxmox VE node.
/// `pveproxy-ssl.pem` is optional.
pub(crate) fn collect(host: &Host) -> Reading<Vec<Certificate>> {
    let mut builder = ReadingBuilder::default();
    let mut certificates = Vec::new();
    for command in COMMANDS {
        let file = certificate_path(command);
        if !host.is_captured() && !builder.or_record_error(file, certificate_exists(host, command))
        {
            continue;
        }
        let name = file.rsplit('/').next().unwrap_or_default();
        for text in builder.command_outputs(host, command) {
            let read = openssl_x509::parse(name, &text.text);
            certificates.extend(builder.accept_parsed(&text, read));
        }
    }
    let value = (!certificates.is_empty()).then_some(certificates);
    builder.finish(value)
}

/// Returns whether the file that `command` reads exists. `etc/pve/local` links to this node's
/// directory.
pub(crate) fn certificate_exists(host: &Host, command: &HostCommand) -> Result<bool, HostError> {
    let Some((dir, name)) = certificate_path(command)
        .trim_start_matches('/')
        .rsplit_once('/')
    else {
        return Ok(false);
    };
    let names = host.list(dir)?.unwrap_or_default();
    Ok(names.iter().any(|found| found == name))
}

fn certificate_path(command: &HostCommand) -> &'static str {
    command.args.get(2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_read_if_captured_and_absent_otherwise() {
        let dir = tempfile::tempdir().unwrap();
        let host = Host::captured(dir.path()).unwrap();
        assert_eq!(collect(&host), Reading::Absent);
        let commands = dir.path().join("commands");
        std::fs::create_dir(&commands).unwrap();
        let text = "subject=OU=7fd2cb5c,CN=Proxmox Virtual Environment\nnotAfter=Nov 18 09:33:52 2036 GMT\n";
        std::fs::write(commands.join(COMMANDS[0].capture_name()), text).unwrap();
        let reading = collect(&host);
        let read = reading.known().unwrap();
        assert_eq!((read.len(), read[0].name.as_str()), (1, "pve-root-ca.pem"));
        assert_eq!(read[0].unit.as_deref(), Some("7fd2cb5c"));
    }
}
