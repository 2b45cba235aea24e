//! The configuration files of a site. Trials write them to the nodes, and the simulator parses them.

use crate::description::{Guest, Node, Site};

impl Node {
    /// Returns the host name of the node's address on one corosync link.
    pub fn ring_name(self, link: usize) -> String {
        format!("{self}-ring{link}")
    }
}

impl Site {
    /// Returns a node's addresses, as corosync.conf has them.
    pub fn ring_addresses(&self, node: Node) -> Vec<String> {
        let mut addresses = Vec::new();
        for (link, address) in self.rings.iter().enumerate() {
            addresses.push(match self.ring_names {
                true => node.ring_name(link),
                false => self.fill(address, node),
            });
        }
        addresses
    }

    /// Returns corosync.conf as `pvecm` writes it, with further lines for the totem section.
    pub fn corosync_conf(&self, cluster_name: &str, version: u64, totem: &str) -> String {
        let mut text = "nodelist {\n".to_owned();
        for node in self.nodes() {
            let id = node.0;
            text +=
                &format!("  node {{\n    name: {node}\n    nodeid: {id}\n    quorum_votes: 1\n");
            for (link, address) in self.ring_addresses(node).iter().enumerate() {
                text += &format!("    ring{link}_addr: {address}\n");
            }
            text += "  }\n";
        }

        text += "}\n\nquorum {\n  provider: corosync_votequorum\n";
        for statement in &self.quorum {
            text += &format!("  {statement}\n");
        }
        if let Some(host) = &self.qnetd {
            text += &format!(
                "  device {{\n    model: net\n    net {{\n      algorithm: ffsplit\n      host: {host}\n      tls: off\n    }}\n    votes: 1\n  }}\n"
            );
        }

        text += "}\n\ntotem {\n";
        text += &format!("  cluster_name: {cluster_name}\n  config_version: {version}\n");
        for link in 0..self.rings.len() {
            text += &format!("  interface {{\n    linknumber: {link}\n  }}\n");
        }
        text += "  ip_version: ipv4-6\n  link_mode: passive\n  secauth: on\n";
        text + totem + "  version: 2\n}\n"
    }

    pub fn storage_cfg(&self) -> String {
        let mut text =
            "lvmthin: local-lvm\n\tthinpool data\n\tvgname pve\n\tcontent rootdir,images\n"
                .to_owned();
        for (name, storage) in &self.storages {
            let server = &storage.server;
            text += &if storage.backup {
                format!("\npbs: {name}\n\tdatastore main\n\tserver {server}\n\tcontent backup\n")
            } else {
                format!(
                    "\nnfs: {name}\n\texport /tank\n\tpath /mnt/pve/{name}\n\tserver {server}\n\tcontent rootdir,images,iso,snippets\n"
                )
            };
        }
        if self.ceph.is_some() {
            text += "\nrbd: rbd\n\tpool rbd\n\tcontent rootdir,images\n";
        }
        text
    }

    /// HA migrates its guests before a reboot, unless the site has its own file.
    pub fn datacenter_cfg(&self) -> &str {
        let own = self.files.get("/etc/pve/datacenter.cfg");
        own.map_or("ha: shutdown_policy=migrate\n", String::as_str)
    }

    /// Returns the tables of collector.toml that declare the switches, if the site declares them.
    pub fn switch_declarations(&self) -> String {
        let mut text = String::new();
        if !self.declared {
            return text;
        }
        for switch in self.switches() {
            let ports = Vec::from_iter(self.ports_of(switch).iter().map(ToString::to_string));
            text += &format!("[[switch]]\nname = {switch:?}\nports = {ports:?}\n");
            text += &format!("servers = {:?}\n", self.servers_of(switch));
        }
        text
    }

    /// Returns the addresses of the hosts that are plugged into a switch, except the collector.
    pub fn servers_of(&self, switch: &str) -> Vec<String> {
        let mut servers = Vec::new();
        for (name, host) in &self.hosts {
            if name == "collector" || !host.switches.iter().any(|own| own == switch) {
                continue;
            }
            for (_, address) in &host.addresses {
                servers.extend(address.split('/').next().map(str::to_owned));
            }
        }
        servers
    }
}

impl Guest {
    pub fn mac_address(&self) -> String {
        format!("BC:24:11:00:{:02}:{:02}", self.id / 100, self.id % 100)
    }

    /// Returns the guest's file in `/etc/pve`.
    pub fn config(&self) -> String {
        let (id, name, group) = (self.id, &self.name, &self.group);
        let storage = group.storage.as_deref().unwrap_or("local-lvm");
        let disk = format!("{storage}:vm-{id}-disk-0,size=8G");

        let mut text = format!("cores: 1\nonboot: {}\n", u8::from(!group.stopped));
        text += &match group.vm {
            true => format!("name: {name}\nmemory: 4096\nide2: none,media=cdrom\nscsi0: {disk}\n"),
            false => format!("arch: amd64\nhostname: {name}\nmemory: 16\nrootfs: {disk}\n"),
        };
        if !group.bridge.is_empty() {
            text += &format!("net0: {}\n", self.card());
        }
        text
    }

    fn card(&self) -> String {
        let (group, mac) = (&self.group, self.mac_address());
        let mut card = match group.vm {
            true => format!("virtio={mac}"),
            false => format!("name=eth0,hwaddr={mac},ip={},type=veth", self.address),
        };
        card += &format!(",bridge={}", group.bridge);
        if let Some(tag) = group.tag {
            card += &format!(",tag={tag}");
        }
        if !group.trunks.is_empty() {
            let vlans = Vec::from_iter(group.trunks.iter().map(|trunk| trunk.vlan.to_string()));
            card += &format!(",trunks={}", vlans.join(";"));
        }
        if let Some(gateway) = group.gateway.as_ref().filter(|_| !group.vm) {
            card += &format!(",gw={gateway}");
        }
        card
    }
}
