//! Recognises addresses at the start of a text.

use std::net::{Ipv4Addr, Ipv6Addr};

fn prefix_while(text: &str, belongs: impl Fn(char) -> bool) -> &str {
    text.split(|letter| !belongs(letter)).next().unwrap_or("")
}

fn is_word_end_at(text: &str, length: usize) -> bool {
    let next = text.as_bytes().get(length);
    !next.is_some_and(u8::is_ascii_alphanumeric)
}

/// Matches `aa:bb:cc:dd:ee:ff`, the same with hyphens, longer ones as in the firewall's log, and
/// the interface name `enxaabbccddeeff`. Returns the length.
pub(super) fn match_mac_address(text: &str) -> Option<usize> {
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

/// Matches the address in a host's name, as in `vps-203-0-113-9`.
pub(super) fn match_dashed_address(text: &str) -> Option<(usize, Ipv4Addr)> {
    let run = prefix_while(text, |letter| letter.is_ascii_digit() || letter == '-');
    let numbers = Vec::from_iter(run.split('-').take(4)).join(".");
    Some((numbers.len(), numbers.parse().ok()?))
}
