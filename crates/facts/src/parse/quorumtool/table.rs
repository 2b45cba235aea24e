//! Parses the membership table: one row per node, and a row with node id 0 for the qdevice.
//!
//! The header determines the columns, because a node may be named `NR` or `Qdevice`. Without a
//! header, a word counts as qdevice flags if it looks like them and a name follows.

use core::net::{IpAddr, Ipv6Addr};

use super::{CUT, Member, Qdevice};
use crate::text::{BadLine, Line, is_digits, split_word};

/// One line of the table. A `BadLine` beside a row says that one of its cells could not be read.
pub(super) enum MemberRow {
    /// A title or header: a new table begins.
    Begin,
    Member(Member, Option<BadLine>),
    Qdevice(Qdevice, Option<BadLine>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberColumn {
    Votes,
    Qdevice,
    Unknown,
}

/// The parser's position relative to the table.
#[derive(Default)]
pub(super) enum MemberTable {
    #[default]
    Outside,
    /// After the table's title, before its header.
    Titled,
    /// After a header, with the columns between node id and name.
    Headed(Vec<MemberColumn>),
}

impl MemberTable {
    /// Parses one line of the table. Returns `None` if the line does not belong to a table.
    pub(super) fn line(
        &mut self,
        line: Line<'_>,
        is_unended: bool,
    ) -> Option<Result<MemberRow, BadLine>> {
        let text = line.text.trim();
        if text.eq_ignore_ascii_case("Membership information") {
            *self = Self::Titled;
            return Some(Ok(MemberRow::Begin));
        }
        let (first, rest) = split_word(text);
        if first.eq_ignore_ascii_case("Nodeid") {
            *self = Self::Headed(parse_header_columns(rest));
            return Some(Ok(MemberRow::Begin));
        }

        let second_is_number = is_digits(split_word(rest).0);
        let is_row = match self {
            Self::Outside => looks_like_node_id(first) && second_is_number,
            Self::Titled | Self::Headed(_) => looks_like_node_id(first) || second_is_number,
        };
        if !is_row {
            return None;
        }

        if is_unended && !self.is_row_complete(rest) {
            return Some(Err(BadLine::new(line, CUT)));
        }
        Some(self.parse_row(line, first, rest))
    }

    /// Whether an unterminated row has all required cells. `rest` is the text after the node id.
    fn is_row_complete(&self, rest: &str) -> bool {
        let columns = match self {
            Self::Headed(columns) if !rest.contains("Qdevice") => columns.len(),
            Self::Headed(_) | Self::Titled | Self::Outside => 1,
        };
        let last = rest.rsplit(char::is_whitespace).next().unwrap_or(rest);
        let is_address_cut = last
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.')
            && last.parse::<IpAddr>().is_err();

        rest.split_whitespace().count() > columns
            && rest.matches('(').count() == rest.matches(')').count()
            && !is_address_cut
    }

    /// Ends the table. Called when a line of another section follows.
    pub(super) fn end(&mut self) {
        *self = Self::Outside;
    }

    fn parse_row(&self, line: Line<'_>, id: &str, rest: &str) -> Result<MemberRow, BadLine> {
        let id = parse_node_id_or_zero(line, id)?;
        match self {
            _ if id == 0 => Ok(parse_qdevice_row(line, rest)),
            Self::Headed(columns) => Ok(parse_member_row(line, id, columns, rest)),
            Self::Titled | Self::Outside => {
                Ok(parse_member_row(line, id, &guess_columns(rest), rest))
            }
        }
    }
}

/// The columns between node id and name.
fn parse_header_columns(header: &str) -> Vec<MemberColumn> {
    let mut columns: Vec<MemberColumn> = header
        .split_whitespace()
        .map(|title| match title.to_ascii_lowercase().as_str() {
            "votes" => MemberColumn::Votes,
            "qdevice" => MemberColumn::Qdevice,
            _ => MemberColumn::Unknown,
        })
        .take(16)
        .collect();
    // The last column is the name, whatever its title.
    columns.pop();
    columns
}

/// Infers the columns of a table without a header from the text after a row's node id.
fn guess_columns(rest: &str) -> Vec<MemberColumn> {
    let (votes, rest) = split_word(rest);
    let (flags, name) = split_word(rest);
    let mut columns = Vec::new();
    if is_digits(votes) || votes.is_empty() {
        columns.push(MemberColumn::Votes);
        if looks_like_qdevice_flags(flags) && !strip_local_mark(name).0.is_empty() {
            columns.push(MemberColumn::Qdevice);
        }
    }
    columns
}

fn parse_member_row(
    line: Line<'_>,
    node_id: u32,
    columns: &[MemberColumn],
    rest: &str,
) -> MemberRow {
    let (mut rest, local) = strip_local_mark(rest);
    let mut member = Member {
        node_id,
        local: Some(local),
        ..Member::default()
    };

    let mut bad = None;
    for column in columns {
        let (cell, after) = split_word(rest);
        match column {
            MemberColumn::Votes => match line.number(cell, "the vote count") {
                Ok(votes) => member.votes = Some(votes),
                Err(bad_line) => bad = Some(bad_line),
            },
            // Nothing follows this cell, so it is the name and the flags are missing.
            MemberColumn::Qdevice if after.is_empty() && !looks_like_qdevice_flags(cell) => break,
            MemberColumn::Qdevice => member.qdevice_flags = Some(cell.to_owned()),
            MemberColumn::Unknown if after.is_empty() => break,
            MemberColumn::Unknown => {}
        }
        rest = after;
    }
    (member.name, member.addresses) = split_name_and_addresses(rest);
    MemberRow::Member(member, bad)
}

/// Splits a cell into the node's name and the addresses that `-a` prints after it:
/// `pve-01, 10.21.0.11`.
fn split_name_and_addresses(cell: &str) -> (Option<String>, Option<Vec<String>>) {
    let mut parts = cell
        .split(", ")
        .map(|part| without_stray_zone(part.trim_end_matches(',').trim()))
        .filter(|part| !part.is_empty());
    let Some(name) = parts.next() else {
        return (None, None);
    };
    let mut addresses: Vec<String> = parts.take(16).map(str::to_owned).collect();
    if is_address(name) {
        addresses.insert(0, name.to_owned());
    }
    let addresses = (!addresses.is_empty()).then_some(addresses);
    (Some(name.to_owned()), addresses)
}

fn is_address(name: &str) -> bool {
    let without_zone = name.split_once('%').map_or(name, |(address, _)| address);
    without_zone.parse::<IpAddr>().is_ok()
}

/// Removes the random zone that corosync 3.1.7 prints after IPv6 addresses: `fd00:20::12%32586`.
/// Only link-local addresses have a real zone.
fn without_stray_zone(name: &str) -> &str {
    match name.split_once('%') {
        Some((address, _))
            if address
                .parse::<Ipv6Addr>()
                .is_ok_and(|address| !address.is_unicast_link_local()) =>
        {
            address
        }
        _ => name,
    }
}

/// Parses the qdevice's row: `0 1 Qdevice`, `0 0 Qdevice (votes 1)`, or the same with flags before
/// the name.
fn parse_qdevice_row(line: Line<'_>, rest: &str) -> MemberRow {
    let (rest, _) = strip_local_mark(rest);
    let (votes, rest) = split_word(rest);
    let mut qdevice = Qdevice::default();
    let mut bad = None;
    match line.number(votes, "the vote count") {
        Ok(votes) => qdevice.votes = Some(votes),
        Err(bad_line) => bad = Some(bad_line),
    }

    let mut name = rest;
    if let Some((before, if_cast)) = rest.rsplit_once("(votes ") {
        match line.number(if_cast.trim_end_matches(')'), "the vote count") {
            Ok(votes) => qdevice.votes_if_cast = Some(votes),
            Err(bad_line) => bad = Some(bad_line),
        }
        name = before.trim_end();
    }

    let (first, after) = split_word(name);
    // The tool leaves this column blank, so the header cannot distinguish flags from the name.
    if looks_like_qdevice_flags(first) || (first.contains(',') && !after.is_empty()) {
        qdevice.flags = Some(first.to_owned());
    }
    MemberRow::Qdevice(qdevice, bad)
}

/// Parses a non-zero node id, in decimal or in hexadecimal with `0x`.
pub(super) fn parse_node_id(line: Line<'_>, text: &str) -> Result<u32, BadLine> {
    match parse_node_id_or_zero(line, text)? {
        0 => Err(BadLine::new(line, "a node id is never zero")),
        id => Ok(id),
    }
}

fn parse_node_id_or_zero(line: Line<'_>, text: &str) -> Result<u32, BadLine> {
    let read = match text.strip_prefix("0x").or(text.strip_prefix("0X")) {
        Some(hex) => u32::from_str_radix(hex, 16),
        None => text.parse(),
    };
    read.map_err(|_| BadLine::new(line, "the node id is not a number from 1 to 4294967295"))
}

/// Removes a trailing `(local)`, and returns whether it was there.
fn strip_local_mark(cell: &str) -> (&str, bool) {
    cell.trim()
        .strip_suffix("(local)")
        .map_or((cell.trim(), false), |before| (before.trim_end(), true))
}

fn looks_like_qdevice_flags(word: &str) -> bool {
    let flags = ["A", "NA", "V", "NV", "MW", "NMW", "NR", "NW"];
    word.split(',').all(|flag| flags.contains(&flag))
}

/// Whether the word looks like a decimal or hexadecimal node id.
fn looks_like_node_id(word: &str) -> bool {
    is_digits(word)
        || word.starts_with("0x")
            && word
                .get(2..)
                .is_some_and(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
