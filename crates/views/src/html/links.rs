//! Builds all URLs. The pages can be served below any path, so no other module writes a URL.

use std::net::{IpAddr, SocketAddr};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::v1::Failure;

use crate::html::failure;
use crate::html::form_target::FormTarget;

/// The characters to escape. A few are exempt so that URLs stay easy to read and type.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':');
const ESCAPED_IN_QUERY: &AsciiSet = &ESCAPED.remove(b'/');
const ESCAPED_IN_FRAGMENT: &AsciiSet = &ESCAPED.add(b':');

const PROXMOX_PORT: u16 = 8006;

/// The URLs of one cluster's pages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Links {
    /// The prefix of every path, without a trailing slash: `/quorate`.
    pub base: String,
    /// The cluster's name or id, added to every URL. Empty if the collector has only one cluster.
    pub cluster: String,
}

impl Links {
    /// The same links for another cluster.
    pub fn of_cluster(&self, cluster: &str) -> Self {
        Self {
            base: self.base.clone(),
            cluster: cluster.to_owned(),
        }
    }

    pub fn cluster_page(&self) -> String {
        self.build_url("/", &[])
    }

    pub fn network(&self) -> String {
        self.build_url("/network", &[])
    }

    /// The URL of the page that simulates these failures: `/?down=pve-01&down=switch:sw-a`.
    pub fn what_if(&self, failures: &[Failure]) -> String {
        let words: Vec<String> = failures.iter().filter_map(failure::to_url_value).collect();
        let words: Vec<(&str, &str)> = words.iter().map(|word| ("down", word.as_str())).collect();
        if words.is_empty() {
            return self.build_url("/", &[("simulate", "on")]);
        }
        self.build_url("/", &words)
    }

    pub fn node(&self, name: &str) -> String {
        self.build_url(&join_path("/node", name), &[])
    }

    /// A switch's page, by id or name.
    pub fn switch(&self, id: &str) -> String {
        self.build_url(&join_path("/switch", id), &[])
    }

    pub fn guest(&self, id: u32) -> String {
        self.build_url(&format!("/guest/{id}"), &[])
    }

    pub fn history(&self) -> String {
        self.build_url("/history", &[])
    }

    pub fn problem(&self, number: u64) -> String {
        self.build_url(&format!("/problems/{number}"), &[])
    }

    /// The form target that unmutes a problem.
    pub fn unmute(&self, number: u64) -> String {
        self.build_url(&format!("/problems/{number}/unmute"), &[])
    }

    /// The form target that mutes a problem. Takes `hours`, and optionally `reason` and `accept`.
    pub fn mute(&self, number: u64) -> String {
        self.build_url(&format!("/problems/{number}/mute"), &[])
    }

    pub fn maintenance(&self) -> String {
        self.build_url("/maintenance", &[])
    }

    /// The maintenance page, with this node or switch preselected.
    pub fn maintenance_of(&self, target: &FormTarget) -> String {
        self.build_url("/maintenance", &[("target", target.to_string().as_str())])
    }

    /// The form target that begins a maintenance. Takes `target`, `action`, `minutes`, `reason` and
    /// `override`.
    pub fn begin_maintenance(&self) -> String {
        self.build_url("/maintenance/begin", &[])
    }

    /// The form target that ends a maintenance. Takes `target` and `not_rebooted`.
    pub fn end_maintenance(&self) -> String {
        self.build_url("/maintenance/end", &[])
    }

    /// The target of the search form. Takes `q`, and the cluster, because a form replaces the query.
    pub fn search(&self) -> String {
        format!("{}/search", self.base)
    }

    pub fn rules(&self) -> String {
        self.build_url("/rules", &[])
    }

    pub fn rule(&self, name: &str) -> String {
        self.build_url(&join_path("/rules", name), &[])
    }

    /// The page whose button redeems a login token.
    pub fn login(&self, token: &str) -> String {
        self.build_url(&join_path("/login", token), &[])
    }

    /// The form target that logs in. Takes `name` and `password`.
    pub fn password_login(&self) -> String {
        self.build_url("/login", &[])
    }

    /// The Settings page. As a form target, it tests `receiver`.
    pub fn settings(&self) -> String {
        self.build_url("/settings", &[])
    }

    /// The form target that changes a password. Takes `password`, `new` and `again`.
    pub fn change_password(&self) -> String {
        self.build_url("/settings/password", &[])
    }

    /// The URL that redirects to the OpenID Connect identity provider.
    pub fn provider(&self) -> String {
        self.build_url("/oidc", &[])
    }

    pub fn logout(&self) -> String {
        self.build_url("/logout", &[])
    }

    /// A file of [`crate::html::assets`], by its hashed name.
    pub fn asset(&self, name: &str) -> String {
        format!("{}/assets/{name}", self.base)
    }

    /// Builds a URL from the base, `path`, the cluster and the `query` pairs.
    fn build_url(&self, path: &str, query: &[(&str, &str)]) -> String {
        let mut pairs = Vec::new();
        if !self.cluster.is_empty() {
            pairs.push(("cluster", self.cluster.as_str()));
        }
        pairs.extend_from_slice(query);

        let mut address = format!("{}{path}", self.base);
        let mut separator = '?';
        for (key, value) in pairs {
            let value = utf8_percent_encode(value, ESCAPED_IN_QUERY);
            address += &format!("{separator}{key}={value}");
            separator = '&';
        }
        address
    }
}

/// Adds the period of the history section to a page's URL.
pub(crate) fn with_range(page: &str, range: &str) -> String {
    let sign = if page.contains('?') { '&' } else { '?' };
    format!("{page}{sign}range={range}")
}

/// The URL of a resource such as `qemu/101` in Proxmox VE's own interface. The fragment is that of
/// `encodeHToken` in `www/manager6/StateProvider.js` (pve-manager 9.3.1).
pub(crate) fn proxmox(host: IpAddr, resource: &str) -> String {
    let host = SocketAddr::new(host, PROXMOX_PORT);
    let resource = utf8_percent_encode(resource, ESCAPED_IN_FRAGMENT);
    format!("https://{host}/#v1:0:={resource}")
}

fn join_path(folder: &str, name: &str) -> String {
    format!("{folder}/{}", utf8_percent_encode(name, ESCAPED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_names_are_percent_encoded() {
        let links = Links {
            base: "/quorate".to_owned(),
            cluster: String::new(),
        };
        assert_eq!(links.cluster_page(), "/quorate/");
        assert_eq!(links.node("pve-01"), "/quorate/node/pve-01");
        assert_eq!(links.switch("a/b?c d"), "/quorate/switch/a%2Fb%3Fc%20d");
        let down = failure::from_words(&["pve-01", "switch:sw a&b"]);
        let address = "/quorate/?down=pve-01&down=switch:sw%20a%26b";
        assert_eq!(links.what_if(&down), address);
        let other = links.of_cluster("lab 2");
        assert_eq!(other.network(), "/quorate/network?cluster=lab%202");
    }

    #[test]
    fn proxmox_link_has_only_an_address_and_one_resource() {
        assert_eq!(
            proxmox("2001:db8::1".parse().unwrap(), "node/a:5\"><"),
            "https://[2001:db8::1]:8006/#v1:0:=node%2Fa%3A5%22%3E%3C"
        );
    }
}
