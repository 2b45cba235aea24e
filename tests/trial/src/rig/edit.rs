//! Edits corosync.conf, the authkey and /etc/hosts. The next boot shows what an edit does.

use std::fs;

use anyhow::Result;
use site::{Edit, Node, Site};

use super::{Rig, corosync};

const KEY: &str = "/etc/corosync/authkey";

impl Rig {
    pub(super) fn edit(&mut self, edit: Edit, node: Node) -> Result<()> {
        if edit.is_cluster_wide() {
            let config = self.proxmox.corosync_conf();
            *config = edited_config(config, edit, &self.site, node);
            self.update_proxmox()?;
            // pmxcfs asks for a reload, which corosync may refuse.
            return self
                .node(node)?
                .run("timeout 20 corosync-cfgtool -R || true");
        }
        let (machine, next) = (self.node(node)?, self.site.next(node));
        let hosts = |script: String| format!("sed -i '{script}' /etc/hosts");
        machine.run(&match edit {
            Edit::KeyRemoved => format!("rm {KEY}"),
            Edit::KeyEmptied => format!(": >{KEY}"),
            Edit::KeyRegenerated => "corosync-keygen".to_owned(),
            Edit::KeyRestored => format!("cp -p {KEY} {KEY}.copy\nmv {KEY}.copy {KEY}"),
            Edit::NoOwnName => hosts(format!("/ {node}$/d")),
            Edit::Loopback => hosts(format!("s/.* {node}$/127.0.1.1 {node}/")),
            Edit::NoRingNames => hosts(format!("/ {next}-ring/d")),
            Edit::OtherRingAddresses => {
                hosts(format!(r"s/.* \({next}-ring\(.\)\)$/192.0.2.1\2 \1/"))
            }
            Edit::OtherHosts => hosts(format!("s/.* {next}$/192.0.2.9 printer/")),
            _ => {
                let local = fs::read_to_string(machine.path(corosync::LOCAL_CONFIG))?;
                let edited = edited_config(&local, edit, &self.site, node);
                return machine.write(corosync::LOCAL_CONFIG, edited);
            }
        })
    }
}

fn edited_config(config: &str, edit: Edit, site: &Site, node: Node) -> String {
    let is_ipv6 = site.rings.iter().any(|ring| ring.contains(':'));
    let unused = |link: usize| match is_ipv6 {
        true => format!("ring{link}_addr: 2001:db8:ffff::1{link}\n"),
        false => format!("ring{link}_addr: 192.0.2.1{link}\n"),
    };
    let name = format!("name: {node}\n");
    let edited = match edit {
        Edit::NoBrace => config.replace("quorum {", "quorum"),
        Edit::HalfLink => config.replace(&name, &format!("{name}    {}", unused(site.rings.len()))),
        Edit::OtherAddresses => {
            let rings = site.ring_addresses(node).into_iter().enumerate();
            rings.fold(config.to_owned(), |text, (link, address)| {
                text.replace(&format!("ring{link}_addr: {address}\n"), &unused(link))
            })
        }
        Edit::Comment => format!("# Edited on {node}.\n{config}"),
        Edit::LogFile => config.replace(
            "logging {\n",
            "logging {\n  to_logfile: yes\n  logfile: /var/log/corosync/corosync.log\n",
        ),
        _ => config.replace("link_mode: passive", "link_mode: pasive"),
    };
    if matches!(edit, Edit::OtherAddresses | Edit::LocalTypo) {
        return edited;
    }
    let version = corosync::version(config).unwrap_or_default();
    let line = |version| format!("config_version: {version}\n");
    edited.replace(&line(version), &line(version + 1))
}
