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
pub(crate) fn find_link<'a>(links: &'a [Link], name: &str) -> Option<&'a Link> {
    links
        .iter()
        .find(|link| link.name.as_str() == name || link.altnames.iter().any(|alt| alt == name))
}

/// Returns the interfaces of the current configuration, or none if it is unknown.
pub(crate) fn interfaces<'a>(node: &'a FreshNode<'_>) -> &'a [Interface] {
    let current = node
        .interfaces()
        .and_then(|interfaces| interfaces.current.as_ref());
    current.map_or(&[], |conf| &conf.interfaces)
}

/// Returns the names of the configured `auto` interfaces that do not exist.
pub(crate) fn missing_interfaces(
    node: &FreshNode<'_>,
    is_wanted: impl Fn(&Interface) -> bool,
) -> Vec<IfaceName> {
    let Some(links) = node.links() else {
        return Vec::new();
    };

    let mut missing = Vec::new();
    for interface in interfaces(node) {
        if interface.auto
            && is_wanted(interface)
            && find_link(links, &interface.name).is_none()
            && let Ok(name) = IfaceName::new(interface.name.clone())
        {
            missing.push(name);
        }
    }
    missing
}
