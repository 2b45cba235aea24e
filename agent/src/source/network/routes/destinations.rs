//! Finds the addresses that this node needs to reach in its configuration files.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use facts::corosync::conf::CorosyncConf;
use facts::corosync::members::Members;
use facts::network::routes::RoutedZone;
use facts::parse;
use facts::proxmox::ha_config::Datacenter;
use facts::proxmox::storage::StorageConfig;
use facts::text::{Parsed, Unreadable};
use ipnet::IpNet;

use super::resolver::Answers;
use crate::host::Host;
use crate::host::netlink::routing::Kernel;
use crate::source::corosync::conf;
use crate::source::network::interfaces;
use crate::source::proxmox::{ceph, ha, members, pve_version, storage};
use crate::source::reading_builder::ReadingBuilder;

const SDN: &str = "etc/pve/sdn/.running-config";
/// Maximum number of host names that are resolved.
const MAX_NAMES: usize = 256;
/// Maximum number of destinations: 32 nodes with 8 links, and as many others.
const MAX_DESTINATIONS: usize = 512;

/// The last good content of each file. Routes matter most when `/etc/pve` does not answer.
#[derive(Default)]
pub(super) struct Files {
    corosync: LastGood<CorosyncConf>,
    members: LastGood<Members>,
    storages: LastGood<Vec<StorageConfig>>,
    datacenter: LastGood<Datacenter>,
    ceph: LastGood<CephConf>,
    zones: LastGood<Vec<RoutedZone>>,
    tunnel_peers: Vec<IpAddr>,
}

struct CephConf {
    monitors: Vec<String>,
    networks: Vec<IpNet>,
}

struct LastGood<T> {
    was_read: bool,
    /// `None` also if there is no such file.
    value: Option<T>,
}

impl<T> Default for LastGood<T> {
    fn default() -> Self {
        Self {
            was_read: false,
            value: None,
        }
    }
}

impl<T> LastGood<T> {
    /// Reads the first of `paths` that exists. An error is a problem only if there is no earlier
    /// value: the file's own source reports it.
    fn refresh(
        &mut self,
        host: &Host,
        builder: &mut ReadingBuilder,
        paths: &[&str],
        parse: fn(&str) -> Result<Parsed<T>, Unreadable>,
    ) {
        let mut value = None;
        for path in paths {
            match host.read(path) {
                Ok(None) => continue,
                Ok(Some(text)) if text.text.trim().is_empty() => break,
                Ok(Some(text)) => value = parse(&text.text).ok().map(|parsed| parsed.value),
                Err(_) => {}
            }
            if value.is_some() {
                break;
            }
            if !self.was_read {
                builder.record_problem(path, "cannot be read, so its destinations are missing");
            }
            return;
        }
        (self.was_read, self.value) = (true, value);
    }
}

/// The addresses to look up.
#[derive(Default)]
pub(super) struct Destinations {
    /// Each destination, with the source address if corosync sends to it.
    pub(super) addresses: BTreeMap<IpAddr, Option<IpAddr>>,
    pub(super) names: BTreeMap<String, IpAddr>,
    pub(super) collector: Option<IpAddr>,
    pub(super) is_truncated: bool,
}

impl Files {
    /// Rereads all files that name destinations.
    pub(super) fn refresh(&mut self, host: &Host, builder: &mut ReadingBuilder) {
        // This saves reading those that have not changed. If it fails, so do the files.
        let _ = pve_version::read(host);
        let paths = [conf::LOCAL];
        self.corosync
            .refresh(host, builder, &paths, parse::corosync_conf::parse);
        self.members
            .refresh(host, builder, &[members::MEMBERS], parse::members::parse);
        self.storages
            .refresh(host, builder, &[storage::CONFIG], parse::storage::parse);
        let storages = self.storages.value.as_deref_mut();
        storage::add_mounted_servers(host, storages.unwrap_or_default());

        let paths = [ha::DATACENTER];
        self.datacenter
            .refresh(host, builder, &paths, parse::ha_config::parse_datacenter);
        self.ceph.refresh(host, builder, ceph::FILES, |text| {
            let networks = parse::ceph::conf::parse(text).value;
            Ok(Parsed::whole(CephConf {
                monitors: parse::ceph::conf::monitor_hosts(text),
                networks: [networks.public, networks.cluster].concat(),
            }))
        });
        self.zones.refresh(host, builder, &[SDN], parse::sdn::parse);

        let reading = interfaces::collect(host);
        if let Some(current) = reading.known().and_then(|files| files.current.as_ref()) {
            let peers = current
                .interfaces
                .iter()
                .flat_map(|interface| &interface.tunnel_peers);
            self.tunnel_peers = peers.copied().collect();
        }
    }

    pub(super) fn zones(&self) -> Vec<RoutedZone> {
        self.zones.value.clone().unwrap_or_default()
    }

    /// Returns Ceph's networks and the migration network.
    pub(super) fn networks(&self) -> impl Iterator<Item = IpNet> {
        let datacenter = self.datacenter.value.as_ref();
        let migration =
            datacenter.and_then(|config| config.migration_network.as_ref()?.parse().ok());
        let ceph = self.ceph.value.iter().flat_map(|ceph| &ceph.networks);
        ceph.copied().chain(migration)
    }

    /// Returns the host names to resolve.
    pub(super) fn names<'a>(&'a self, collector: Option<&'a str>) -> BTreeSet<&'a str> {
        let nodes = self.corosync.value.iter().flat_map(|conf| &conf.nodes);
        let rings = nodes.flat_map(|node| node.addresses.values().map(String::as_str));
        let mut names = BTreeSet::new();
        for host in rings.chain(collector).chain(self.servers()) {
            if names.len() < MAX_NAMES && host.parse::<IpAddr>().is_err() {
                names.insert(host);
            }
        }
        names
    }

    /// Returns the qnetd, the servers of this node's storages and Ceph's monitors.
    fn servers(&self) -> Vec<&str> {
        let mut servers: Vec<&str> = Vec::new();
        if let Some(conf) = &self.corosync.value
            && let Some(device) = &conf.quorum.device
        {
            servers.extend(device.host.as_deref());
        }

        let members = self.members.value.as_ref();
        let node = members.and_then(|members| members.node_name.as_ref());
        for storage in self.storages.value.iter().flatten() {
            let is_used = match node {
                Some(node) => storage.is_for(node),
                None => !storage.disabled,
            };
            if is_used {
                servers.extend(storage.hosts());
            }
        }

        if let Some(ceph) = &self.ceph.value {
            servers.extend(ceph.monitors.iter().map(String::as_str));
        }
        servers
    }

    /// Returns the addresses that this node needs: corosync's peers, the collector, servers, other
    /// nodes and tunnel peers.
    pub(super) fn destinations(
        &self,
        collector: Option<&str>,
        answers: &Answers,
        kernel: &mut Kernel,
    ) -> io::Result<Destinations> {
        let mut found = Destinations::default();
        if let Some(conf) = &self.corosync.value {
            found.add_corosync(conf, answers, kernel)?;
        }

        found.collector = collector.and_then(|host| found.resolve(host, answers, None));
        if let Some(address) = found.collector {
            found.add(address, None);
        }

        for host in self.servers() {
            if let Some(address) = found.resolve(host, answers, None) {
                found.add(address, None);
            }
        }

        if let Some(members) = &self.members.value {
            for node in &members.nodes {
                if Some(&node.name) != members.node_name.as_ref()
                    && let Some(address) = node.ip
                {
                    found.add(address, None);
                }
            }
        }

        for &address in &self.tunnel_peers {
            found.add(address, None);
        }
        Ok(found)
    }
}

impl Destinations {
    pub(super) fn add(&mut self, address: IpAddr, source: Option<IpAddr>) {
        if self.addresses.len() < MAX_DESTINATIONS {
            self.addresses.entry(address).or_insert(source);
        } else {
            self.is_truncated |= !self.addresses.contains_key(&address);
        }
    }

    /// Adds the peers of each link. knet binds its socket to the node's own address on the link,
    /// which policy rules can match.
    fn add_corosync(
        &mut self,
        conf: &CorosyncConf,
        answers: &Answers,
        kernel: &mut Kernel,
    ) -> io::Result<()> {
        let ip_version = conf::ip_version(conf);
        let (mut own, mut peers) = (BTreeMap::new(), Vec::new());
        let rings = conf.nodes.iter().flat_map(|node| &node.addresses);
        for (link, host) in rings.take(MAX_DESTINATIONS) {
            let Some(address) = self.resolve(host, answers, Some(ip_version)) else {
                continue;
            };
            if kernel
                .lookup(address, None)?
                .is_some_and(|route| route.is_local)
            {
                own.insert(link, address);
            } else {
                peers.push((link, address));
            }
        }

        for (link, peer) in peers {
            let source = own.get(link).copied();
            self.add(peer, source.filter(|own| own.is_ipv4() == peer.is_ipv4()));
        }
        Ok(())
    }

    /// Returns the address of a host, and records it if the host is a name. The first use of a name
    /// decides its address.
    fn resolve(&mut self, host: &str, answers: &Answers, version: Option<&str>) -> Option<IpAddr> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Some(address.to_canonical());
        }
        let address = conf::choose_address(answers.get(host)?.as_ref()?, version)?;
        Some(*self.names.entry(host.to_owned()).or_insert(address))
    }
}
