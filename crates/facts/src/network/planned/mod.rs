//! Predicts a node's network state after ifupdown2 has applied a configuration.
//!
//! The prediction starts from the running state, so that a configuration that is already applied
//! changes nothing. What the files do not create is carried over, unless the change removes what it
//! rests on. Where `ifreload -a` and a boot differ, as for an interface that has lost its `auto`,
//! the result is that of the boot. The rules are those of the files in addons/ of ifupdown2 3.9.0,
//! and of Linux 6.12. Proxmox's patches to ifupdown2 were not compared.

mod addresses;
mod bonds;
mod bridges;
mod files;
mod links;
mod ovs;
mod risky_options;
mod routes;
mod running;
#[cfg(test)]
mod tests;

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use self::files::Files;
pub use self::risky_options::{OptionRisk, RiskyOption};
use self::running::Index;
use crate::network::bond::Bond;
use crate::network::bridge::Bridge;
use crate::network::interfaces::{Configuration, Details};
use crate::network::link::Link;
use crate::network::ovs::Ovs;
use crate::network::routes::Routes;

/// The state that a node reports.
#[derive(Debug, Clone, Copy)]
pub struct Running<'a> {
    pub links: &'a [Link],
    pub bonds: &'a [Bond],
    pub bridges: &'a [Bridge],
    pub ovs: Option<&'a Ovs>,
    pub routes: Option<&'a Routes>,
}

/// The state that the node would report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Planned {
    pub links: Vec<Link>,
    pub bonds: Vec<Bond>,
    pub bridges: Vec<Bridge>,
    pub ovs: Option<Ovs>,
    pub routes: Routes,
    /// (bond or bridge, port) for ports of interfaces that come up, which neither exist nor are
    /// created.
    pub missing_ports: Vec<(String, String)>,
    /// The changed options whose harm the state above does not show.
    pub risky_options: Vec<RiskyOption>,
}

/// Predicts the state after `next` is applied.
///
/// `current` is what was last applied. If that is not known it is `/etc/network/interfaces`, which
/// may have been edited since. `next` is that file or `interfaces.new`. Returns `None` if the files do not describe this node
/// or their effect cannot be predicted, as with templates and port patterns.
pub fn plan(
    next: &Configuration,
    current: &Configuration,
    running: &Running<'_>,
) -> Option<Planned> {
    if !describes_node(next, running) && !describes_node(current, running) {
        return None;
    }

    let index = Index::new(running);
    let change = Change {
        next: Files::new(next, &index),
        current: Files::new(current, &index),
        running: &index,
    };
    if !change.next.is_predictable {
        return None;
    }

    let ovs = ovs::plan(&change, running.ovs);
    let mut links = links::plan(&change, ovs.as_ref());
    addresses::assign(&change, &mut links);
    let bonds = bonds::plan(&change, &mut links);
    links::derive_carriers(&change, &mut links);
    let bonds = bonds::with_carriers(&change, bonds, &links);
    let bridges = bridges::plan(&change, &mut links)?;
    let routes = routes::plan(&change, &links, running.routes);
    let risky_options = risky_options::find(&change, &links, &bonds);

    let names = running.links.iter().map(|link| link.name.as_str());
    let missing_ports = change.next.missing_ports.iter();
    Some(Planned {
        links: in_order(links.by_name, names),
        bonds: in_order(bonds, running.bonds.iter().map(|bond| bond.name.as_str())),
        bridges: bridges::in_running_order(bridges, running.bridges),
        ovs,
        routes,
        missing_ports: missing_ports
            .map(|(owner, port)| ((*owner).to_owned(), (*port).to_owned()))
            .collect(),
        risky_options,
    })
}

/// Whether the configuration belongs to this node: it declares at least one of the running global
/// addresses, bonds or bridges.
fn describes_node(configuration: &Configuration, running: &Running<'_>) -> bool {
    let mut declared: BTreeSet<IpAddr> = BTreeSet::new();
    let mut masters = BTreeSet::new();
    for interface in &configuration.interfaces {
        declared.extend(interface.addresses.iter().copied());
        if interface.bond.is_some() || interface.bridge.is_some() || interface.is_ovs {
            masters.insert(interface.name.as_str());
        }
    }

    running.links.iter().any(|link| {
        (link.kind.is_some() && masters.contains(link.name.as_str()))
            || addresses::global_addresses(link).any(|own| declared.contains(&own.address))
    })
}

/// The inputs of a prediction.
struct Change<'a> {
    next: Files<'a>,
    current: Files<'a>,
    running: &'a Index<'a>,
}

impl Change<'_> {
    /// Returns an option whose default depends on the version and policy of ifupdown2. The running
    /// value stays unless the change sets or removes the option.
    fn setting<T>(
        &self,
        name: &str,
        option: impl Fn(&Details) -> Option<T>,
        running: Option<T>,
    ) -> Option<T> {
        let was_set = self.current.details(name).and_then(&option).is_some();
        let declared = self.next.details(name).and_then(&option);
        declared.or(running.filter(|_| !was_set))
    }

    /// Returns an option with a fixed default. The running value stays only if something that is
    /// not known may have set it.
    fn strict_setting<T>(
        &self,
        name: &str,
        option: impl Fn(&Details) -> Option<T>,
        running: Option<T>,
    ) -> Option<T> {
        self.setting(
            name,
            option,
            running.filter(|_| self.next.runs_script(name)),
        )
    }
}

/// Lists the values in the running order, followed by the new ones.
fn in_order<'a, T>(mut values: BTreeMap<&str, T>, order: impl Iterator<Item = &'a str>) -> Vec<T> {
    let mut listed: Vec<T> = order.filter_map(|name| values.remove(name)).collect();
    listed.extend(values.into_values());
    listed
}
