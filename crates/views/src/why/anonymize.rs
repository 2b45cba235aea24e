//! Replaces names and addresses in a post-mortem, so that it can be posted in public.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use facts::name_list::listed;
use judge::why::PostMortem;

/// Names that say nothing about their owner, and are also part of Proxmox's own paths and programs.
const COMMON_NAMES: [&str; 6] = ["pve", "proxmox", "local", "local-lvm", "local-zfs", "root"];
/// A word with dots counts as a domain name, unless it ends in one of these.
const NOT_DOMAINS: &str = "service socket target mount scope slice timer device swap conf cfg log \
    pid lock tmp journal pm so ko bin fw ucode raw qcow2 vma zst gz img fidx didx cold";

/// Gives each name and address one alias for the whole report.
#[derive(Debug, Default)]
pub struct Anonymizer {
    /// The aliases of the nodes, by name in lower case.
    nodes: BTreeMap<String, String>,
    /// The kind of each other known name. These can be ordinary words, such as `backup`, so they are
    /// replaced only in text that others wrote.
    names: BTreeMap<String, &'static str>,
    /// What was replaced so far, by kind. The position is the number of the alias.
    replaced: BTreeMap<&'static str, Vec<String>>,
}

impl Anonymizer {
    /// `names` holds a kind, such as `guest`, and a name.
    pub fn new(nodes: &[String], names: &[(&'static str, String)]) -> Self {
        let mut anonymizer = Self::default();
        for (node, number) in nodes.iter().zip(1..) {
            let alias = format!("node{number}");
            anonymizer.nodes.insert(node.to_ascii_lowercase(), alias);
        }
        for (kind, name) in names {
            if name.contains(char::is_alphabetic) {
                anonymizer.names.insert(name.to_ascii_lowercase(), kind);
            }
        }

        for common in COMMON_NAMES {
            anonymizer.nodes.remove(common);
            anonymizer.names.remove(common);
        }
        anonymizer
    }

    pub fn apply(&mut self, report: &mut PostMortem) {
        report.rewrite(&mut |text, is_foreign| self.anonymize_text(text, is_foreign));
    }

    /// Replaces each address and name in `text` with its alias. Domains and names other than nodes'
    /// are replaced only if `is_foreign`, which marks text that Quorate did not write.
    fn anonymize_text(&mut self, text: &str, is_foreign: bool) -> String {
        let mut result = String::new();
        let mut rest = text;
        let mut is_word_start = true;
        while let Some(letter) = rest.chars().next() {
            let found = if is_word_start {
                self.alias_at(rest, is_foreign)
            } else {
                None
            };
            let length = match found {
                Some((length, alias)) => {
                    result.push_str(&alias);
                    length
                }
                None => {
                    result.push(letter);
                    letter.len_utf8()
                }
            };
            is_word_start = !letter.is_ascii_alphanumeric();
            rest = rest.get(length..).unwrap_or_default();
        }
        result
    }

    /// Returns the length and the alias of what `text` begins with.
    fn alias_at(&mut self, text: &str, is_foreign: bool) -> Option<(usize, String)> {
        if let Some((length, digits)) = match_mac_address(text) {
            return Some((length, self.alias("mac", &digits)));
        }
        if let Some((length, address)) = match_ip_address(text) {
            return Some((length, self.alias("address", &address)));
        }
        if let Some(user) = match_user_name(text) {
            return Some((user.len(), self.alias("user", user)));
        }

        // The longest match wins. Of equal ones, a node comes first, then another known name.
        let node = longest_name_prefix(text, self.nodes.keys());
        if is_foreign {
            let name = longest_name_prefix(text, self.names.keys());
            let node_length = node.map_or(0, str::len);
            let name_length = name.map_or(0, str::len);

            if let Some(domain) = match_domain_name(text)
                && domain.len() > node_length.max(name_length)
            {
                return Some((domain.len(), self.domain_alias(domain)));
            }
            if let Some(name) = name
                && name_length > node_length
            {
                let kind = *self.names.get(&name.to_ascii_lowercase())?;
                return Some((name_length, self.alias(kind, name)));
            }
        }
        self.node_alias(node?, text)
    }

    /// Returns the alias of `original`, such as `guest2`, and assigns the next number of its kind
    /// on first use.
    fn alias(&mut self, kind: &'static str, original: &str) -> String {
        let original = original.to_ascii_lowercase();
        let replaced = self.replaced.entry(kind).or_default();
        if let Some(index) = replaced.iter().position(|other| *other == original) {
            return format!("{kind}{}", index + 1);
        }

        replaced.push(original);
        format!("{kind}{}", replaced.len())
    }

    /// Returns the alias of a domain name. If its first label is a node, that keeps the node's
    /// alias.
    fn domain_alias(&mut self, name: &str) -> String {
        if let Some((host, domain)) = name.split_once('.')
            && let Some(node) = self.nodes.get(&host.to_ascii_lowercase()).cloned()
        {
            return format!("{node}.{}", self.alias("domain", domain));
        }
        self.alias("domain", name)
    }

    /// Replaces a node, or a range such as `pve-01..03` that begins with it.
    fn node_alias(&self, node: &str, text: &str) -> Option<(usize, String)> {
        let first = node.to_ascii_lowercase();
        let range = text.get(node.len()..)?.strip_prefix("..");
        let number = prefix_while(range.unwrap_or_default(), |letter| letter.is_ascii_digit());
        if number.is_empty() {
            return Some((node.len(), self.nodes.get(&first)?.clone()));
        }

        let stem = first.trim_end_matches(|letter: char| letter.is_ascii_digit());
        let last = format!("{stem}{number}");
        let mut aliases = Vec::new();
        for (name, alias) in &self.nodes {
            if name.len() == first.len() && (&first..=&last).contains(&name) {
                aliases.push(alias);
            }
        }
        Some((node.len() + 2 + number.len(), listed(aliases)))
    }
}

fn prefix_while(text: &str, belongs: impl Fn(char) -> bool) -> &str {
    text.split(|letter| !belongs(letter)).next().unwrap_or("")
}

fn is_word_end_at(text: &str, length: usize) -> bool {
    let next = text.as_bytes().get(length);
    !next.is_some_and(u8::is_ascii_alphanumeric)
}

/// Returns the longest of `names` that `text` begins with, as `text` spells it.
fn longest_name_prefix<'a, 'b>(
    text: &'a str,
    names: impl Iterator<Item = &'b String>,
) -> Option<&'a str> {
    let mut found = None;
    for name in names {
        if let Some(start) = text.get(..name.len())
            && start.eq_ignore_ascii_case(name)
            && is_word_end_at(text, name.len())
        {
            found = found.max(Some(start));
        }
    }
    found
}

/// Matches `aa:bb:cc:dd:ee:ff`, the same with hyphens, longer ones as in the firewall's log, and
/// the interface name `enxaabbccddeeff`. Returns the length and the digits.
pub fn match_mac_address(text: &str) -> Option<(usize, String)> {
    if let Some(rest) = text.strip_prefix("enx") {
        let digits = prefix_while(rest, |letter| letter.is_ascii_hexdigit());
        if digits.len() != 12 {
            return None;
        }
        return Some(("enx".len() + digits.len(), digits.to_owned()));
    }

    let separator = text.chars().nth(2)?;
    if !matches!(separator, ':' | '-') {
        return None;
    }

    let run = prefix_while(text, |letter| {
        letter.is_ascii_hexdigit() || letter == separator
    });
    let bytes = Vec::from_iter(run.split(separator).take_while(|byte| byte.len() == 2));
    if bytes.len() < 6 {
        return None;
    }

    // Each byte has two digits and a separator, except that the last has no separator.
    Some((bytes.len() * 3 - 1, bytes.concat()))
}

/// Returns the length and the usual spelling of an address.
pub fn match_ip_address(text: &str) -> Option<(usize, String)> {
    let run = prefix_while(text, |letter| letter.is_ascii_digit() || letter == '.');
    let numbers = Vec::from_iter(run.split('.').take(4)).join(".");
    if numbers.parse::<Ipv4Addr>().is_ok() {
        return Some((numbers.len(), numbers));
    }

    // A port or a full stop can follow, so the longest start that is an address counts.
    let run = prefix_while(text, |letter| {
        letter.is_ascii_hexdigit() || ":.".contains(letter)
    });
    for length in (3..=run.len().min(45)).rev() {
        if let Ok(address) = run.get(..length)?.parse::<Ipv6Addr>()
            && is_word_end_at(text, length)
        {
            return Some((length, address.to_canonical().to_string()));
        }
    }
    None
}

/// Matches the user of `anna@pam` or of a mail address, but not systemd's `ceph-osd@3.service`.
pub fn match_user_name(text: &str) -> Option<&str> {
    let user = prefix_while(text, |letter| is_host_name_char(letter) || letter == '_');
    let realm = prefix_while(
        text.get(user.len()..)?.strip_prefix('@')?,
        is_host_name_char,
    );
    let is_private = !user.is_empty() && user != "root" && !has_non_domain_suffix(realm);
    is_private.then_some(user)
}

/// Returns the domain name that `text` begins with, unless it looks like the name of a file or a
/// systemd unit.
pub fn match_domain_name(text: &str) -> Option<&str> {
    let word = prefix_while(text, is_host_name_char).trim_end_matches(['.', '-']);
    let (name, ending) = word.rsplit_once('.')?;
    let is_domain = word.starts_with(char::is_alphanumeric)
        && name.contains(char::is_alphabetic)
        && !word.contains("..")
        && ending.len() >= 2
        && ending.starts_with(char::is_alphabetic)
        && !has_non_domain_suffix(word);
    is_domain.then_some(word)
}

fn is_host_name_char(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || ".-".contains(letter)
}

fn has_non_domain_suffix(word: &str) -> bool {
    let ending = word.trim_end_matches('.').rsplit_once('.');
    ending.is_some_and(|(_, ending)| NOT_DOMAINS.split(' ').any(|known| known == ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anonymizer() -> Anonymizer {
        let nodes = ["alpha1", "alpha2", "alpha3", "pve"].map(str::to_owned);
        let names = [
            ("guest", "backup"),
            ("guest", "alpha1-db"),
            ("storage", "nas"),
        ];
        Anonymizer::new(&nodes, &names.map(|(kind, name)| (kind, name.to_owned())))
    }

    #[test]
    fn same_original_gets_the_same_alias() {
        let mut anonymizer = anonymizer();
        for (text, expected) in [
            ("alpha1..3, ALPHA2's", "node1..3, node2's"),
            (
                "UPID:alpha3:0001:vzdump::anna@pve:",
                "UPID:node3:0001:vzdump::user1@pve:",
            ),
            (
                "10.1.2.3:8007, 10.1.2.30/24.",
                "address1:8007, address2/24.",
            ),
            ("[2001:db8::1]:22 2001:DB8:0::1.", "[address3]:22 address3."),
            ("::ffff:10.1.2.3 fe80::1%vmbr0", "address1 address4%vmbr0"),
            ("(addr:AA:bb:cc:00:11:22, vlan:0)", "(addr:mac1, vlan:0)"),
            ("enxaabbcc001122 aa-bb-cc-00-11-23", "mac1 mac2"),
            (
                "alpha2.corp.example to corp.example.",
                "node2.domain1 to domain1.",
            ),
            ("anna@mail.example.org", "user1@domain2"),
            (
                "alpha1-db: /mnt/pve/nas/backup",
                "guest1: /mnt/pve/storage1/guest2",
            ),
            (
                "mnt-pve-nas.mount, nas.lan",
                "mnt-pve-storage1.mount, domain3",
            ),
        ] {
            assert_eq!(anonymizer.anonymize_text(text, true), expected);
        }
    }

    #[test]
    fn technical_words_stay() {
        let text = "e1000e 0000:00:1f.6 eno1: 6.8.12-4-pve at 02:10:33 (1.ba) ceph-osd@3.service \
                    root@pam PVE::Cluster /etc/pve/corosync.conf sch_generic.c:525 alpha10 größe";
        assert_eq!(anonymizer().anonymize_text(text, true), text);
    }

    #[test]
    fn guest_names_do_not_change_our_own_words() {
        let text = anonymizer().anonymize_text("A backup was running on alpha1.", false);
        assert_eq!(text, "A backup was running on node1.");
    }
}
