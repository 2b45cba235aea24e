//! Compares a node's network configuration with its running interfaces. The configuration can refer
//! to an interface by an alternative name.

use facts::interfaces::Interface;
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::Facts as _;
use health::cluster::FreshNode;

/// Finds an interface by its name or one of its alternative names.
///
/// This ignores whether ifupdown2 resolves alternative names: a port that is in its bond works now.
/// The prediction of the next boot covers the rest.
pub(crate) fn called<'a>(links: &'a [Link], name: &str) -> Option<&'a Link> {
    let is_called =
        |link: &&Link| link.name.as_str() == name || link.altnames.iter().any(|alt| alt == name);
    links.iter().find(is_called)
}

/// Returns the interfaces of the current configuration, or none if it is unknown.
pub(crate) fn interfaces<'a>(node: &'a FreshNode<'_>) -> &'a [Interface] {
    let current = node
        .interfaces()
        .and_then(|interfaces| interfaces.current.as_ref());
    current.map_or(&[], |conf| &conf.interfaces)
}

/// Returns the names of the configured `auto` interfaces that do not exist.
pub(crate) fn not_there(
    node: &FreshNode<'_>,
    is_wanted: impl Fn(&Interface) -> bool,
) -> impl Iterator<Item = IfaceName> {
    let links = node.links().map(Vec::as_slice);
    let is_missing = move |interface: &&Interface| {
        let is_there = links.is_none_or(|links| called(links, &interface.name).is_some());
        interface.auto && !is_there && is_wanted(interface)
    };
    let missing = interfaces(node).iter().filter(is_missing);
    missing.filter_map(|interface| IfaceName::new(interface.name.clone()).ok())
}
