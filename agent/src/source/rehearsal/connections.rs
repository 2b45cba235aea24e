//! Opens a new connection beside each that the node has to Ceph, a storage or the QDevice.
//!
//! Old connections show the true ports and source addresses, and that their servers are awake.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use facts::parse::proc::{TcpConnection, tcp_connections};
use facts::proxmox::storage::{StorageConfig, StorageKind};
use facts::system::rehearsal::{BlockedConnection, Service};
use ipnet::IpNet;
use nix::poll::{PollFd, PollFlags};
use socket2::{Domain, Socket, Type};

use crate::host::Host;
use crate::process::wait::poll_until;
use crate::source::corosync::conf;
use crate::source::network::routes;
use crate::source::proxmox::{ceph, storage};
use crate::source::reading_builder::ReadingBuilder;

const TABLES: [&str; 2] = ["proc/net/tcp", "proc/net/tcp6"];
const MONITOR_PORTS: [u16; 2] = [3_300, 6_789];
/// Those of OSDs, managers and metadata servers.
const DAEMON_PORTS: RangeInclusive<u16> = 6_800..=7_568;
/// A connection without a login can get a node banned, so ssh is left to the test logins.
const SSH_PORT: u16 = 22;
const QNETD_PORT: u16 = 5_403;
/// Three for each of 32 nodes, and the servers.
const MAX_CONNECTIONS: usize = 128;
/// The kernel repeats its request at least once in this time.
const TIMEOUT: Duration = Duration::from_millis(2_500);

/// The services that the node is configured to use.
#[derive(Default)]
struct Services {
    /// Ceph's networks, and the monitors of a Ceph outside the cluster.
    ceph: Vec<IpNet>,
    /// By default it is among those of Ceph, and the collector can run on one of Ceph's nodes.
    collector_port: Option<u16>,
    has_qdevice: bool,
    /// The storage on each server.
    servers: BTreeMap<IpAddr, String>,
}

impl Services {
    fn read(host: &Host, storages: &[StorageConfig], builder: &mut ReadingBuilder) -> Self {
        let conf = conf::parse_any_copy(host);
        let networks = ceph::networks(host);
        let mut services = Self {
            ceph: [networks.public, networks.cluster].concat(),
            collector_port: routes::collector_port(),
            has_qdevice: conf.is_some_and(|conf| conf.quorum.device.is_some()),
            servers: BTreeMap::new(),
        };

        let mut storages = storages.to_vec();
        storage::add_mounted_servers(host, &mut storages);
        for storage in storages.iter().filter(|storage| !storage.disabled) {
            let names = Vec::from_iter(storage.hosts().map(str::to_owned));
            let addresses = builder.or_record_error(&storage.id, host.resolve(names));
            for address in addresses.into_iter().flatten() {
                if matches!(storage.kind, StorageKind::Rbd | StorageKind::Cephfs) {
                    services.ceph.push(address.into());
                    continue;
                }
                services
                    .servers
                    .entry(address)
                    .or_insert_with(|| storage.id.clone());
            }
        }
        services
    }

    fn at(&self, server: SocketAddr) -> Option<Service> {
        let is_of_ceph = self.ceph.iter().any(|it| it.contains(&server.ip()));
        match server.port() {
            SSH_PORT => None,
            port if Some(port) == self.collector_port => None,
            QNETD_PORT if self.has_qdevice => Some(Service::Qdevice),
            port if is_of_ceph
                && (MONITOR_PORTS.contains(&port) || DAEMON_PORTS.contains(&port)) =>
            {
                Some(Service::Ceph)
            }
            _ => self
                .servers
                .get(&server.ip())
                .cloned()
                .map(Service::Storage),
        }
    }
}

pub(super) fn blocked(
    host: &Host,
    storages: &[StorageConfig],
    builder: &mut ReadingBuilder,
) -> Vec<BlockedConnection> {
    let services = Services::read(host, storages, builder);
    let chosen = choose(&working_connections(host, builder), &services);
    let mut failed = fail_again(&chosen, builder);

    // A server that has stopped or was cut off meanwhile has lost the old connection too.
    if !failed.is_empty() {
        let still_working = working_connections(host, builder);
        failed.retain(|old| still_working.contains(old));
    }

    let mut blocked = Vec::new();
    for TcpConnection { remote: server, .. } in failed {
        blocked.extend(
            services
                .at(server)
                .map(|service| BlockedConnection { service, server }),
        );
    }
    blocked
}

/// Returns the connections to the other machines that answer all of theirs.
fn working_connections(host: &Host, builder: &mut ReadingBuilder) -> Vec<TcpConnection> {
    let mut text = String::new();
    for table in TABLES {
        text.extend(
            builder
                .or_record_error(table, host.read(table))
                .map(|file| file.text),
        );
    }

    let mut all = tcp_connections(&text);
    let stalled = all.iter().filter(|connection| connection.is_stalled);
    let silent = Vec::from_iter(stalled.map(|connection| connection.remote.ip()));
    all.retain(|connection| {
        let server = connection.remote.ip();
        server != connection.local.ip() && !silent.contains(&server)
    });
    all
}

/// Picks one connection for each port of a service. One of Ceph's daemons stands for all at its address.
fn choose(connections: &[TcpConnection], services: &Services) -> Vec<TcpConnection> {
    let mut chosen = BTreeMap::new();
    for connection in connections {
        let server = connection.remote;
        let port = match services.at(server) {
            Some(Service::Ceph) if DAEMON_PORTS.contains(&server.port()) => None,
            Some(_) => Some(server.port()),
            None => continue,
        };
        chosen.entry((server.ip(), port)).or_insert(*connection);
    }
    chosen.into_values().take(MAX_CONNECTIONS).collect()
}

/// Returns the connections that cannot be opened a second time. The new ones carry no data.
fn fail_again(old: &[TcpConnection], builder: &mut ReadingBuilder) -> Vec<TcpConnection> {
    let mut attempts = Vec::new();
    for connection in old {
        match bound_socket(connection.local.ip()) {
            Ok(socket) => {
                // Whether this has worked shows below.
                let _ = socket.connect(&connection.remote.into());
                attempts.push((*connection, socket));
            }
            Err(error) => builder.record_problem(&connection.remote.to_string(), error.to_string()),
        }
    }

    let until = Instant::now() + TIMEOUT;
    let mut failed = Vec::new();
    for (connection, socket) in attempts {
        if !is_connected_by(&socket, until) {
            failed.push(connection);
        }
    }
    failed
}

fn bound_socket(source: IpAddr) -> io::Result<Socket> {
    let source = SocketAddr::new(source, 0);
    let socket = Socket::new(Domain::for_address(source), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&source.into())?;
    Ok(socket)
}

fn is_connected_by(socket: &Socket, until: Instant) -> bool {
    let mut wanted = [PollFd::new(socket.as_fd(), PollFlags::POLLOUT)];
    while !poll_until(&mut wanted, until).unwrap_or(false) && Instant::now() < until {}

    // A server may reset a silent client after it has let it in.
    let error = socket.take_error().ok().flatten().map(|error| error.kind());
    socket.peer_addr().is_ok()
        || matches!(
            error,
            Some(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
        )
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn to(server: &str) -> TcpConnection {
        TcpConnection {
            local: "10.0.0.1:40000".parse().unwrap(),
            remote: server.parse().unwrap(),
            is_stalled: false,
        }
    }

    #[test]
    fn tries_only_configured_services_and_never_ssh() {
        let mut services = Services::default();
        services.servers.insert([10, 0, 0, 9].into(), "nas".into());
        let all = [
            "2:3300", "2:6800", "2:6804", "3:443", "3:5403", "9:22", "9:2049",
        ];
        let all = all.map(|end| to(&format!("10.0.0.{end}")));
        assert_eq!(choose(&all, &services), [all[6]]);

        services.ceph.push("10.0.0.0/29".parse().unwrap());
        services.has_qdevice = true;
        assert_eq!(choose(&all, &services), [all[1], all[0], all[4], all[6]]);
    }

    #[test]
    fn neither_the_collector_nor_a_stranger_is_ceph() {
        let services = Services {
            ceph: vec!["10.0.0.0/24".parse().unwrap()],
            collector_port: Some(7_460),
            ..Services::default()
        };
        let all = ["10.0.0.2:7460", "10.0.0.2:6800", "10.9.0.1:7000"].map(to);
        assert_eq!(choose(&all, &services), [all[1]]);
    }

    #[test]
    fn finds_a_server_that_keeps_only_old_clients() {
        let listener = TcpListener::bind("127.0.0.9:0").unwrap();
        let server = listener.local_addr().unwrap();
        let _ends = (
            TcpStream::connect(server).unwrap(),
            listener.accept().unwrap(),
        );

        let builder = &mut ReadingBuilder::default();
        let mut old = working_connections(&Host::here(), builder);
        old.retain(|connection| connection.remote == server || connection.local == server);
        assert_eq!(old.len(), 1, "the server's end does not count");
        assert_eq!(fail_again(&old, builder), []);

        // Other tests start children, which can hold a copy of the socket for a moment.
        socket2::SockRef::from(&listener)
            .shutdown(std::net::Shutdown::Read)
            .unwrap();
        assert_eq!(fail_again(&old, builder), old);
    }
}
