//! The sources: one module for each thing that the agent reads on a node.
//!
//! A source gets texts from the host, passes them to a parser and combines the results into one
//! reading. A source that fails or panics never stops the others.

pub(crate) mod boot;
pub(crate) mod corosync;
pub(crate) mod journal;
pub(crate) mod latest_facts;
pub(crate) mod network;
pub(crate) mod proxmox;
mod reading_builder;
pub(crate) mod rehearsal;
pub(crate) mod system;
pub(crate) mod wakes;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Fact, Family, NodeReport};

use crate::host::{Host, HostCommand};
use crate::process::exit::panic_message;

/// A data source: the kind of data, the function that reads it, and its schedule in the running
/// agent.
pub(crate) struct Source {
    pub(crate) family: Family,
    /// The interval of regular polling, which happens even without a change notification.
    pub(crate) every: Duration,
    /// The time limit for one read. After a timeout, the next read starts only when the slow one
    /// returns.
    pub(crate) deadline: Duration,
    /// The events that trigger an immediate read.
    pub(crate) woken_by: &'static [Wake],
    /// The debounce time: a triggered read starts only after no further trigger arrived for this
    /// long.
    pub(crate) settle: Duration,
    pub(crate) collect: fn(&Host) -> Fact,
}

/// A kind of change that triggers an immediate read of the data sources subscribed to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wake {
    /// The kernel reported a changed link, address or VLAN.
    Network,
    /// The same for an interface of a guest.
    GuestPorts,
    /// A route or a neighbour entry changed that the node needs.
    Routes,
    /// The database of Open vSwitch changed.
    Ovs,
    /// corosync logged to the journal.
    Corosync,
    /// The membership or quorum changed.
    Membership,
    /// A verdict waits for Ceph's state, or the membership changed a moment ago.
    Ceph,
    /// A configuration file below `/etc/pve` changed. Only polling detects this (see
    /// [`proxmox::pve_version::poll_changes`]).
    Pve,
    /// A file directly in `/etc` changed, such as `hosts` or `hostname`.
    Etc,
    /// A VM or container was created, moved, removed or reconfigured.
    Guests,
    /// systemd or logind logged that the node is shutting down or has started, or a shutdown is
    /// scheduled.
    Power,
    /// A file changed that takes effect at the next boot.
    Boot,
    /// Proxmox VE wrote its list of available updates.
    Updates,
    /// A task of Proxmox VE began or ended.
    Tasks,
    /// The journal's files were written to.
    Journal,
    /// A verdict waits for the steps of a boot to be tried.
    Rehearsal,
    /// A verdict waits for the packet filters, or a guest has lost its answers.
    Filters,
    /// A verdict waits for the free disk space, and for the files that no watch covers.
    NextBoot,
    /// A verdict waits for the free memory.
    Load,
}

/// All sources, in report order.
#[rustfmt::skip]
pub(crate) const SOURCES: &[Source] = &[
    source(Family::Bonds, |host| Fact::Bonds(network::bonding::collect(host))).woken_by(&[Wake::Network]),
    source(Family::Links, |host| Fact::Links(network::links::collect(host))).woken_by(&[Wake::Network]),
    source(Family::Bridges, |host| Fact::Bridges(network::bridges::collect(host))).woken_by(&[Wake::Network]),
    source(Family::Routes, |host| Fact::Routes(network::routes::collect(host))).woken_by(&[Wake::Routes, Wake::Pve, Wake::Boot]),
    source(Family::Interfaces, |host| Fact::Interfaces(network::interfaces::collect(host))).woken_by(&[Wake::Boot]),
    source(Family::Corosync, |host| Fact::Corosync(corosync::collect(host))).woken_by(&[Wake::Corosync]),
    source(Family::CorosyncConf, |host| Fact::CorosyncConf(corosync::conf::collect(host))).woken_by(&[Wake::Pve, Wake::Etc]),
    source(Family::Cmap, |host| Fact::Cmap(corosync::cmap(host))).woken_by(&[Wake::Corosync]),
    source(Family::Quorumtool, |host| Fact::Quorumtool(corosync::tool::collect(host))).woken_by(&[Wake::Membership]).once_settled_for(Duration::from_secs(5)),
    source(Family::Members, |host| Fact::Members(proxmox::members::collect(host))).woken_by(&[Wake::Pve]),
    source(Family::Ha, |host| Fact::Ha(proxmox::ha::collect(host))).woken_by(&[Wake::Pve]),
    source(Family::Guests, |host| Fact::Guests(proxmox::guests::collect(host))).woken_by(&[Wake::Guests, Wake::Tasks]).once_settled_for(Duration::from_millis(20)),
    source(Family::Tasks, |host| Fact::Tasks(proxmox::tasks::collect(host))).woken_by(&[Wake::Tasks]),
    source(Family::Storage, |host| Fact::Storage(proxmox::storage::collect(host))).woken_by(&[Wake::Pve]),
    source(Family::Certificates, |host| Fact::Certificates(proxmox::certificates::collect(host))),
    source(Family::Packages, |host| Fact::Packages(proxmox::packages::collect(host))).woken_by(&[Wake::Boot, Wake::Updates]),
    source(Family::Lldp, |host| Fact::Lldp(network::lldp::collect(host))),
    source(Family::Ovs, |host| Fact::Ovs(network::ovs::collect(host))).woken_by(&[Wake::Network, Wake::Ovs]),
    source(Family::Ceph, |host| Fact::Ceph(proxmox::ceph::collect(host))).woken_by(&[Wake::Ceph]),
    source(Family::Journal, |host| Fact::Journal(journal::collect(host))).woken_by(&[Wake::Journal]),
    source(Family::Power, |host| Fact::Power(system::power::collect(host))).woken_by(&[Wake::Power]),
    source(Family::Boot, |host| Fact::Boot(boot::collect(host))).woken_by(&[Wake::Boot, Wake::NextBoot]).once_settled_for(Duration::from_millis(200)),
    source(Family::Time, |host| Fact::Time(system::clock::collect(host))),
    source(Family::Host, |host| Fact::Host(system::load::collect(host))).woken_by(&[Wake::Load]),
    source(Family::Agent, |host| Fact::Agent(system::agent::collect(host))),
    // Only the running agent sends packets, and it delivers the results itself.
    source(Family::Tests, |_| Fact::Tests(Reading::Absent)),
    source(Family::GuestPorts, |_| Fact::GuestPorts(Reading::Absent)),
    source(Family::Logins, |_| Fact::Logins(Reading::Absent)),
    source(Family::Rehearsal, |host| Fact::Rehearsal(rehearsal::collect(host))).woken_by(&[Wake::Rehearsal, Wake::Etc]),
    source(Family::GuestTraffic, |_| Fact::GuestTraffic(Reading::Absent)),
    // Reading them starts a unit. So nothing that hears of units, such as `Wake::Power`, may wake this.
    source(Family::Filters, |host| Fact::Filters(network::filters::collect(host))).woken_by(&[Wake::Filters]),
];

const fn source(family: Family, collect: fn(&Host) -> Fact) -> Source {
    Source {
        family,
        every: Duration::from_secs(family.read_every_s()),
        deadline: Duration::from_secs(30),
        woken_by: &[],
        settle: Duration::ZERO,
        collect,
    }
}

impl Source {
    const fn woken_by(mut self, wakes: &'static [Wake]) -> Self {
        self.woken_by = wakes;
        self
    }

    const fn once_settled_for(mut self, settle: Duration) -> Self {
        self.settle = settle;
        self
    }

    /// Reads the source once. A panic becomes a failed reading.
    pub(crate) fn read(&self, host: &Host) -> Fact {
        catch_unwind(AssertUnwindSafe(|| (self.collect)(host))).unwrap_or_else(|panic| {
            let message = panic_message(&*panic);
            let why = format!("the source panicked: {message}; this is a bug in quorate-agent");
            self.family.failed(ReadError::other(why))
        })
    }
}

/// Returns the time after which this fact must be read again, if its content needs more than the
/// family's interval.
pub(crate) fn due_in(fact: &Fact) -> Option<Duration> {
    match fact {
        Fact::Storage(reading) => proxmox::storage::due_in(reading.known()?),
        Fact::Ceph(reading) => proxmox::ceph::due_in(reading.known()?),
        Fact::Filters(reading) => network::filters::due_in(reading.known()?),
        Fact::Tasks(reading) => proxmox::tasks::due_in(reading.known()?),
        _ => None,
    }
}

/// Returns the time that replaces the family's interval, if the nodes take turns to read this fact.
pub(crate) fn next_turn(host: &Host, fact: &Fact) -> Option<Duration> {
    match fact {
        Fact::Ceph(reading) => {
            proxmox::ceph::time_until_next_turn(host, reading.known()?, jiff::Timestamp::now())
        }
        _ => None,
    }
}

/// Reads every source once.
pub(crate) fn report(host: &Host) -> NodeReport {
    let mut report = NodeReport::never_heard();
    for source in SOURCES {
        report.replace(source.read(host));
    }
    report
}

/// Returns a complete reading of this moment.
pub(crate) fn known_now<T>(value: T) -> Reading<T> {
    Reading::Known {
        value,
        at: jiff::Timestamp::now(),
        problems: Vec::new(),
    }
}

/// All commands of all sources, which a capture records. The agent runs no others, except that it
/// asks Ceph through [`Host::ask_ceph`], tests logins through [`Host::ssh`], and rehearses a boot
/// and reads the packet filters through [`Host::run_tool`].
pub(crate) const COMMANDS: &[&[HostCommand]] = &[
    network::links::COMMANDS,
    network::bridges::COMMANDS,
    corosync::COMMANDS,
    network::lldp::COMMANDS,
    proxmox::ceph::COMMANDS,
    proxmox::certificates::COMMANDS,
    journal::COMMANDS,
    system::power::COMMANDS,
    system::clock::COMMANDS,
];

/// The files that the data sources read, as relative path patterns for [`Host::expand_pattern`].
pub(crate) const FILES: &[&[&str]] = &[
    network::bonding::FILES,
    network::links::FILES,
    network::interfaces::FILES,
    corosync::conf::FILES,
    proxmox::members::FILES,
    proxmox::ha::FILES,
    proxmox::guests::FILES,
    proxmox::tasks::FILES,
    proxmox::storage::FILES,
    proxmox::ceph::FILES,
    network::ovs::FILES,
    proxmox::packages::FILES,
    system::power::FILES,
    boot::FILES,
];

/// Returns the reason to skip a command on this node, even if it is installed.
pub(crate) fn reason_to_skip(host: &Host, command: &HostCommand) -> Option<&'static str> {
    let is_ceph = proxmox::ceph::COMMANDS
        .iter()
        .any(|ceph| ceph.path == command.path);
    if is_ceph && !proxmox::ceph::is_set_up(host) {
        return Some("this node has no ceph.conf");
    }

    let is_lldp = network::lldp::COMMANDS
        .iter()
        .any(|lldp| lldp.path == command.path);
    if is_lldp && !host.exists(network::lldp::SOCKET) {
        return Some("lldpd does not run here");
    }

    let is_certificate = proxmox::certificates::COMMANDS
        .iter()
        .any(|openssl| openssl.args == command.args);
    // If the listing fails, run the command: it reports the error itself.
    if is_certificate && !proxmox::certificates::certificate_exists(host, command).unwrap_or(true) {
        return Some("this node has no such certificate");
    }
    None
}

#[cfg(test)]
mod tests {
    mod documented;

    use expect_test::expect;

    use super::*;

    #[test]
    fn every_kind_of_data_has_exactly_one_source() {
        let families: Vec<Family> = SOURCES.iter().map(|source| source.family).collect();
        assert_eq!(families, Family::ALL);
    }

    #[test]
    fn panic_in_a_source_gives_a_failed_reading() {
        // Keep the panic message out of the test output.
        std::panic::set_hook(Box::new(|_| {}));
        let broken = source(Family::Ovs, |_| panic!("no {}", "bridge"));
        let fact = broken.read(&Host::here());
        let _ = std::panic::take_hook();
        let why = fact.read_state().failed.unwrap().to_string();
        expect!["the source panicked: no bridge; this is a bug in quorate-agent"].assert_eq(&why);
    }
}
