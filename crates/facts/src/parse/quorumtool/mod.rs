//! `corosync-quorumtool -s` and `-l` in all their variants and `pvecm status`:
//! they all print the same lines (corosync's tools/corosync-quorumtool.c, 2 and 3).
//!
//! Section titles are ignored, because every key is unique. Only the membership is a table, parsed
//! in [`table`]. `pvecm status` prints four lines from corosync.conf and then runs
//! `corosync-quorumtool -siH`. Those lines do not come from the daemon, so output with them and
//! "Cannot initialize" is still a failure.

mod table;

use crate::corosync::{Corosync, Member, Qdevice};
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, lines, split_word, unended_line};

use table::{MemberRow, MemberTable};

/// How many nodes are kept, far over what corosync can hold (PROCESSOR_COUNT_MAX, 384).
pub const MAX_MEMBERS: usize = 1024;

/// Parses the output. Fails if the tool could not reach corosync, whatever else the text contains.
pub fn parse(text: &str) -> Result<Parsed<Corosync>, Unreadable> {
    let mut reader = QuorumtoolParser {
        unended: unended_line(text),
        ..QuorumtoolParser::default()
    };
    let mut bad_lines = BadLines::default();
    for line in lines(text) {
        if says_not_running(line.text) {
            return Err(Unreadable::tool_failed(line.text));
        }
        bad_lines.keep(reader.read_line(line));
    }

    if reader.known_lines == 0 {
        return Err(Unreadable::complaint(text));
    }
    let corosync = reader.finish(&mut bad_lines);
    Ok(bad_lines.with(corosync))
}

/// Whether the message says that corosync is not running or unreachable. The tool does not
/// distinguish the two.
pub fn says_not_running(message: &str) -> bool {
    // Both spellings are in the tool: `initialize QUORUM service`, `initialise CFG service`.
    let message = message.trim_start();
    message.starts_with("Cannot initialize ") || message.starts_with("Cannot initialise ")
}

#[derive(Default)]
struct QuorumtoolParser {
    corosync: Corosync,
    table: MemberTable,
    known_lines: usize,
    /// The tool's `Nodes:` line and the node count in it. The line is reported as bad if the table
    /// has a different number of rows.
    node_count: Option<(BadLine, usize)>,
    /// The number of the last line, if it may be truncated.
    unended: Option<usize>,
    /// The id of the node on a possibly truncated last line, whose `(local)` mark may be missing.
    unmarked: Option<u32>,
}

/// The error text for a value on a last line that has no newline.
const CUT: &str = "the text ends within this line, which might be cut off";

impl QuorumtoolParser {
    fn read_line(&mut self, line: Line<'_>) -> Result<(), BadLine> {
        if line.is_blank() {
            return Ok(());
        }
        let is_unended = self.unended == Some(line.number);
        if let Some(row) = self.table.line(line, is_unended) {
            // A title or header alone does not count: a table without rows was truncated.
            self.known_lines += usize::from(!matches!(row, Ok(MemberRow::Begin)));
            return self.apply_row(line, row?);
        }

        let Some((key, value)) = line.key_value() else {
            return Ok(());
        };
        let before = is_unended.then(|| self.corosync.clone());
        let mut known = self.apply_setting(line, key, value);
        // Discard a value on an unterminated last line: a number may lack digits and a list its
        // last flags. Only `Quorate: Yes` or `No` is always complete.
        if let (Some(before), Ok(true)) = (before, &known)
            && key != "Quorate"
        {
            self.corosync = before;
            known = Err(BadLine::new(line, CUT));
        }

        if known.as_ref().copied().unwrap_or(true) {
            self.known_lines += 1;
            self.table.end();
        }
        known.map(|_| ())
    }

    /// Applies a `key: value` line, and returns whether the key is known.
    fn apply_setting(&mut self, line: Line<'_>, key: &str, value: &str) -> Result<bool, BadLine> {
        let corosync = &mut self.corosync;
        match key {
            "Name" | "Cluster Name" => corosync.cluster_name = Some(line.word(value)?.to_owned()),
            "Config Version" => corosync.config_version = Some(line.number(value, "the version")?),
            "Nodes" => {
                let count = line.number(value, "the node count")?;
                let why = format!("it counts {count} nodes, which does not match its list");
                self.node_count = Some((BadLine::new(line, why), count));
            }
            "Node ID" => corosync.node_id = Some(table::parse_node_id(line, value)?),
            "Ring ID" => corosync.ring_id = Some(line.word(value)?.to_owned()),
            "Quorate" => corosync.quorate = Some(parse_yes_or_no(line, value)?),
            "Expected votes" => {
                corosync.expected_votes = Some(line.number(value, "the vote count")?);
            }
            "Highest expected" => {
                corosync.highest_expected = Some(line.number(value, "the vote count")?);
            }
            "Total votes" => corosync.total_votes = Some(line.number(value, "the vote count")?),
            // The value is `5` or `5 Activity blocked`.
            "Quorum" => {
                let (votes, _) = split_word(value);
                corosync.quorum = Some(line.number(votes, "the vote count")?);
            }
            "Flags" => {
                corosync.flags = Some(value.split_whitespace().map(str::to_owned).collect());
            }
            "Date" | "Quorum provider" | "Quorum type" | "Transport" | "Secure auth" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Applies one row of the membership table: a header, a node or the qdevice.
    fn apply_row(&mut self, line: Line<'_>, row: MemberRow) -> Result<(), BadLine> {
        match row {
            MemberRow::Begin => {
                // The text can contain several tables (`corosync-quorumtool -m`). The last one
                // wins.
                self.corosync.members = None;
                self.corosync.qdevice = None;
                Ok(())
            }
            MemberRow::Qdevice(qdevice, bad) => {
                self.corosync.qdevice = Some(qdevice);
                bad.map_or(Ok(()), Err)
            }
            MemberRow::Member(mut member, bad) => {
                if self.unended == Some(line.number) && member.local == Some(false) {
                    member.local = None;
                    self.unmarked = Some(member.node_id);
                }

                let rows = self.corosync.members.get_or_insert_default();
                if rows.len() >= MAX_MEMBERS {
                    let why = format!("more than {MAX_MEMBERS} nodes; this one is not kept");
                    return Err(BadLine::new(line, why));
                }
                if rows.iter().any(|row| row.node_id == member.node_id) {
                    return Err(BadLine::new(line, "the node has a row already"));
                }
                rows.push(member);
                bad.map_or(Ok(()), Err)
            }
        }
    }

    fn finish(mut self, bad_lines: &mut BadLines) -> Corosync {
        self.mark_local_node();
        self.check_node_count(bad_lines);
        self.complete_qdevice();
        self.corosync
    }

    /// `(local)` and `Node ID:` both identify the local node, so fill in one from the other.
    fn mark_local_node(&mut self) {
        let corosync = &mut self.corosync;
        let members = corosync.members.as_deref_mut().unwrap_or_default();
        if corosync.node_id.is_none() {
            let local = members.iter().find(|member| member.local == Some(true));
            corosync.node_id = local.map(|member| member.node_id);
        }
        let Some(local_id) = corosync.node_id else {
            return;
        };

        for member in members {
            if member.node_id == local_id {
                member.local = Some(true);
            } else if Some(member.node_id) == self.unmarked {
                member.local = Some(false);
            }
        }
    }

    /// Reports the `Nodes:` line if the table has another number of rows.
    fn check_node_count(&mut self, bad_lines: &mut BadLines) {
        let Some((line, count)) = self.node_count.take() else {
            return;
        };
        let members = self.corosync.members.as_deref_mut().unwrap_or_default();
        if members.is_empty() || members.len() == count {
            return;
        }

        // If rows are missing, the last row was truncated and its name may be incomplete.
        if count > members.len()
            && let Some(unmarked) = self.unmarked
            && let Some(member) = members.iter_mut().find(|member| member.node_id == unmarked)
        {
            (member.name, member.addresses) = (None, None);
        }
        bad_lines.push(line);
    }

    /// Takes the qdevice from the `Flags:` line, and its flags from the local node's row, if its own
    /// row lacks them.
    fn complete_qdevice(&mut self) {
        let corosync = &mut self.corosync;
        if corosync
            .flags
            .iter()
            .flatten()
            .any(|flag| flag == "Qdevice")
        {
            corosync.qdevice.get_or_insert_default();
        }

        let mut members = corosync.members.iter().flatten();
        if let Some(qdevice) = &mut corosync.qdevice
            && qdevice.flags.is_none()
            && let Some(local) = members.find(|member| member.local == Some(true))
        {
            qdevice.flags.clone_from(&local.qdevice_flags);
        }
    }
}

fn parse_yes_or_no(line: Line<'_>, value: &str) -> Result<bool, BadLine> {
    match value.to_ascii_lowercase().as_str() {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err(BadLine::new(line, "it is neither Yes nor No")),
    }
}

#[cfg(test)]
mod tests;
