//! Recognises addresses, users and domains at the start of a text.

use std::net::{Ipv4Addr, Ipv6Addr};

/// A word with dots counts as a domain name, unless it ends in one of these.
const NOT_DOMAINS: &str = "service socket target mount scope slice timer device swap conf cfg log \
    pid lock tmp journal pm so ko bin fw ucode raw qcow2 vma zst gz img fidx didx cold";

fn prefix_while(text: &str, belongs: impl Fn(char) -> bool) -> &str {
    text.split(|letter| !belongs(letter)).next().unwrap_or("")
}

fn is_word_end_at(text: &str, length: usize) -> bool {
    let next = text.as_bytes().get(length);
    !next.is_some_and(u8::is_ascii_alphanumeric)
}

/// Matches `aa:bb:cc:dd:ee:ff`, the same with hyphens, longer ones as in the firewall's log, and
/// the interface name `enxaabbccddeeff`. Returns the length.
pub fn match_mac_address(text: &str) -> Option<usize> {
    if let Some(rest) = text.strip_prefix("enx") {
        let digits = prefix_while(rest, |letter| letter.is_ascii_hexdigit());
        if digits.len() != 12 {
            return None;
        }
        return Some("enx".len() + digits.len());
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
    Some(bytes.len() * 3 - 1)
}

/// Returns the length and the usual spelling of an address.
pub(super) fn match_ip_address(text: &str) -> Option<(usize, String)> {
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

/// Matches a user, a domain, or a host with a path: `example.org:8080/hook?id=7`.
pub(super) fn match_private_name(text: &str) -> Option<&str> {
    let domain = match_domain_name(text);
    let word = prefix_while(text, |letter| !letter.is_whitespace());
    if word.contains('/') && (domain.is_some() || match_ip_address(text).is_some()) {
        return Some(word);
    }
    match_user_name(text).or(domain)
}

/// Matches the user of `anna@pam` or of a mail address, but not systemd's `ceph-osd@3.service`.
fn match_user_name(text: &str) -> Option<&str> {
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
fn match_domain_name(text: &str) -> Option<&str> {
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
