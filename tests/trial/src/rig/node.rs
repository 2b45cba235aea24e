//! Boots and stops nodes, and runs their guests.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

use anyhow::{Context as _, Result};
use quorate_tests::{boot, in_network_of};
use site::{Guest, Node, Site, without_prefix};

use super::machine::Machine;
use super::proxmox::Proxmox;
use super::truth::STANDARD_MTU;
use super::{Rig, corosync, quorate, units};

pub(super) const PENDING_INTERFACES: &str = "/etc/network/interfaces.new";
/// Proxmox VE's kernel settings, and ifupdown2's state after a boot.
const PREPARE: &str = "sysctl -qw net.ipv4.conf.all.arp_ignore=0 net.ipv4.conf.all.rp_filter=2
rm -rf /var/tmp/network
mkdir -p /run/network /var/tmp/network /etc/iproute2/rt_tables.d";
const PLUG_GUEST: &str = include_str!("../../scripts/plug-guest.sh");

impl Rig {
    /// Powers on a node, and starts its network and services from its files.
    pub(crate) fn boot(&mut self, node: Node) -> Result<()> {
        self.failed_moves.clear();
        let machine = self.fabric.power_on(node)?;
        boot::simulate(&machine.container)?;
        if !machine.path("/etc/pve/nodes").exists() {
            install(&self.site, node, &machine)?;
            Proxmox::install(node, &machine)?;
            units::install(&self.site, node, &machine)?;
        }
        self.nodes.insert(node, machine);
        self.update_links()?;
        let machine = self.node(node)?;
        machine.run(PREPARE)?;
        machine.run(&self.site.fill(&self.site.before_network, node))?;
        let jobs = units::BootJobs::of(machine)?;
        if jobs.has("networking.service") {
            self.load_network(node, "ifup -a")?;
        }
        machine.run(&self.site.fill(&self.site.after_network, node))?;
        if self.site.lldp {
            machine.start("lldpd -d -I 'nic*'")?;
        }
        Proxmox::start(machine)?;
        if jobs.has("corosync.service") {
            machine.start("corosync -f")?;
        }
        if self.site.qnetd.is_some() {
            // The service restarts until corosync accepts it.
            machine.start("sh -c 'mkdir -p /run/corosync-qdevice; until corosync-qdevice -f; do sleep 1; done'")?;
        }
        self.start_ceph(node)?;
        quorate::start_agent(machine)?;
        for id in self.guests_on(node, |guest| guest.is_running) {
            self.start_guest(id)?;
        }
        self.update_proxmox()
    }

    /// Commits a pending network change as Proxmox VE does, and runs ifupdown2. A boot continues
    /// whatever its exit code is.
    fn load_network(&self, node: Node, command: &str) -> Result<()> {
        let current = Site::INTERFACES;
        self.node(node)?.run(&format!(
            "[ ! -e {PENDING_INTERFACES} ] || mv {PENDING_INTERFACES} {current}\n{command} || true"
        ))
    }

    /// Runs `ifreload -a`. Proxmox's ifupdown2 leaves the guests' ports in their bridges, but Debian's
    /// removes them, so they are put back.
    pub(super) fn reload_network(&self, node: Node) -> Result<()> {
        let mut guests = Vec::new();
        for guest in self.running_guests().filter(|guest| guest.node == node) {
            guests.push((guest, self.is_vlan_aware(guest)?));
        }

        self.load_network(node, "ifreload -a")?;
        for (guest, was_vlan_aware) in guests {
            if self.is_vlan_aware(guest)? == was_vlan_aware {
                self.plug_guest(guest)?;
            } else {
                // Nobody sets the port up again for the new kind of bridge.
                let (id, bridge) = (guest.id, &guest.group.bridge);
                self.node(node)?
                    .output(&format!("ip link set veth{id}i0 master {bridge} up"))?;
            }
        }
        Ok(())
    }

    fn is_vlan_aware(&self, guest: &Guest) -> Result<bool> {
        let bridge = &guest.group.bridge;
        let command = format!("cat /sys/class/net/{bridge}/bridge/vlan_filtering 2>&1");
        Ok(self.node(guest.node)?.output(&command)?.trim() == "1")
    }

    pub(super) fn power_off(&mut self, node: Node) -> Result<()> {
        for id in self.guests_on(node, |_| true) {
            self.guest_sockets.remove(&id);
        }
        self.frozen.remove(&node);
        self.proxmox.forget(node);
        if let Some(machine) = self.nodes.remove(&node) {
            self.fabric.power_off(node, machine)?;
        }
        self.update_links()
    }

    /// Shuts a node down cleanly. Its HA guests migrate first, as with `shutdown_policy=migrate`.
    /// A guest whose migration fails goes down with the node.
    pub(super) fn shut_down(&mut self, node: Node) -> Result<()> {
        boot::begin_shutdown(&self.node(node)?.container)?;
        let members = self.measure()?.members.remove(&node).unwrap_or_default();
        let others = Vec::from_iter(members.into_iter().filter(|other| *other != node));
        for id in self.guests_on(node, |guest| guest.is_running && guest.group.ha) {
            let load = |other: &&Node| self.guests_on(**other, |guest| guest.is_running).len();
            let Some(target) = others.iter().min_by_key(load).copied() else {
                continue;
            };
            if self.can_migrate(node, target)? {
                self.move_guest(id, target)?;
            } else {
                self.failed_moves.insert(id);
            }
        }
        self.node(node)?.run(
            "for daemon in ceph-osd ceph-mgr ceph-mon corosync-qdevic corosync; do
               pkill -x $daemon && timeout 20 pidwait -x $daemon || true
             done",
        )?;
        self.power_off(node)
    }

    pub(super) fn update_links(&self) -> Result<()> {
        self.fabric
            .update_links(|node| self.nodes.contains_key(&node))
    }

    pub(super) fn guests_on(&self, node: Node, filter: impl Fn(&Guest) -> bool) -> Vec<usize> {
        let guests = self
            .guests
            .values()
            .filter(|guest| guest.node == node && filter(guest));
        guests.map(|guest| guest.id).collect()
    }

    fn guest_mut(&mut self, id: usize) -> Result<&mut Guest> {
        self.guests
            .get_mut(&id)
            .with_context(|| format!("there is no guest {id}"))
    }

    pub(super) fn start_guest(&mut self, id: usize) -> Result<()> {
        self.guest_mut(id)?.is_running = true;
        let guest = self.guest_mut(id)?.clone();
        let machine = self.node(guest.node)?;
        let (address, mac) = (&guest.address, guest.mac_address());
        let mtu = guest.group.mtu.unwrap_or(STANDARD_MTU);
        machine.run(&format!(
            "ip netns add ct{id}
             ip link add veth{id}i0 up mtu {mtu} type veth peer name eth0 address {mac} mtu {mtu} netns ct{id}
             ip -n ct{id} address add {address} dev eth0
             ip -n ct{id} link set eth0 up"
        ))?;
        for trunk in &guest.group.trunks {
            let (vlan, address) = (trunk.vlan, &trunk.address);
            machine.run(&format!(
                "ip -n ct{id} link add eth0.{vlan} link eth0 up type vlan id {vlan}
                 ip -n ct{id} address add {address} dev eth0.{vlan}"
            ))?;
        }
        self.plug_guest(&guest)?;

        if let Some(gateway) = guest.group.gateway.as_ref().filter(|_| guest.group.busy) {
            machine.start(&format!(
                "nsenter --net=/run/netns/ct{id} ping -q {gateway}"
            ))?;
        }
        self.start_habit(&guest)?;
        if let Some(command) = &guest.group.runs {
            let command = self.site.fill(command, guest.node);
            machine.start(&format!("nsenter --net=/run/netns/ct{id} {command}"))?;
        }
        for server in storage_servers(&self.site, address) {
            machine.start(&format!("nsenter --net=/run/netns/ct{id} {server}"))?;
        }
        if self.site.qnetd.as_deref() == Some(without_prefix(address)) {
            machine.start(&format!(
                "nsenter --net=/run/netns/ct{id} {}",
                corosync::QNETD
            ))?;
        }
        let name = SocketAddr::from_abstract_name(format!("/var/lib/lxc/{id}/command"))?;
        let socket = in_network_of(machine.container.init(), || {
            Ok(UnixListener::bind_addr(&name)?)
        })?;
        self.guest_sockets.insert(id, socket);
        Ok(())
    }

    /// Connects a guest to its bridge. If that fails, the guest has no network.
    fn plug_guest(&self, guest: &Guest) -> Result<()> {
        let tag = guest
            .group
            .tag
            .map(|tag| tag.to_string())
            .unwrap_or_default();
        let mut arguments = format!("veth{}i0 {} '{tag}'", guest.id, guest.group.bridge);
        for trunk in &guest.group.trunks {
            arguments += &format!(" {}", trunk.vlan);
        }
        self.node(guest.node)?
            .output(&format!("set -- {arguments}\n{PLUG_GUEST}"))
            .map(drop)
    }

    pub(super) fn stop_guest(&mut self, id: usize) -> Result<()> {
        let guest = self.guest_mut(id)?;
        guest.is_running = false;
        let node = guest.node;
        self.guest_sockets.remove(&id);
        self.node(node)?.run(&format!(
            "[ ! -e /run/openvswitch/db.sock ] || ovs-vsctl --if-exists del-port veth{id}i0
             ip netns pids ct{id} | xargs -r kill
             ip link del veth{id}i0
             ip netns del ct{id}"
        ))
    }

    pub(super) fn move_guest(&mut self, id: usize, target: Node) -> Result<()> {
        self.stop_guest(id)?;
        self.guest_mut(id)?.node = target;
        self.start_guest(id)
    }
}

/// Returns a command for each storage at this address. It accepts connections on the storage's port,
/// and closes them.
pub(super) fn storage_servers(site: &Site, address: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for storage in site.storages.values() {
        if storage.server != without_prefix(address) {
            continue;
        }

        let port = if storage.backup { 8007 } else { 2049 };
        commands.push(format!(
            r#"perl -MIO::Socket::IP -e '$s = IO::Socket::IP->new(LocalHost => "::", LocalPort => {port}, V6Only => 0, Listen => 64) or die $@; $s->accept while 1'"#
        ));
    }
    commands
}

/// Writes the files of a newly installed node.
fn install(site: &Site, node: Node, machine: &Machine) -> Result<()> {
    for path in site.files.keys() {
        machine.write(path, site.file(path, node, &[]))?;
    }
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    for other in site.nodes() {
        hosts += &format!("{} {other}\n", site.fill(&site.address, other));
        for (link, address) in site.rings.iter().enumerate().filter(|_| site.ring_names) {
            hosts += &format!("{} {}\n", site.fill(address, other), other.ring_name(link));
        }
    }
    machine.write("/etc/hosts", hosts)?;
    // The site has no DNS server. With this address, an unknown name fails at once.
    machine.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")?;
    machine.write(corosync::LOCAL_CONFIG, corosync::config(site))?;
    machine.write("/etc/corosync/authkey", [0x5a; 256])
}
