//! `ovs-appctl bond/show` (Open vSwitch: ofproto/bond.c `bond_print_details`): the state of the
//! bonds in ovs-vswitchd.
//!
//! A line `---- bond0 ----` starts a bond, and `member eno1: enabled` starts a member. Before
//! version 2.15, members were called slaves. Countdowns (`next rebalance`) and hash details are
//! skipped.

use crate::network::ovs::{OvsBond, OvsBondMember, OvsBondMode, OvsLacpStatus};
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, lines};

/// The maximum number of bonds to parse, above any real setup. Further ones become bad lines.
const MAX_BONDS: usize = 256;
const MAX_MEMBERS: usize = 256;

/// Parses the output. Empty output is an error, because a failed capture looks the same as a node
/// without bonds.
pub fn parse(text: &str) -> Result<Parsed<Vec<OvsBond>>, Unreadable> {
    let mut bonds: Vec<OvsBond> = Vec::new();
    let mut bad_lines = BadLines::default();
    for line in lines(text).filter(|line| !line.is_blank()) {
        bad_lines.keep(read_line(&mut bonds, line));
    }
    if bonds.is_empty() {
        return Err(Unreadable::complaint_in(text, |line| {
            line.starts_with("ovs-appctl:") || line.ends_with("command not found")
        }));
    }
    Ok(bad_lines.with(bonds))
}

fn read_line(bonds: &mut Vec<OvsBond>, line: Line<'_>) -> Result<(), BadLine> {
    let text = line.text.trim();
    if let Some(name) = text.strip_prefix("---- ") {
        let name = name.strip_suffix(" ----").filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| BadLine::new(line, "the name of the bond is cut off"))?;
        if bonds.len() >= MAX_BONDS {
            return Err(BadLine::new(line, "too many bonds"));
        }
        bonds.push(OvsBond {
            name: name.to_owned(),
            ..OvsBond::default()
        });
        return Ok(());
    }

    // Ignore everything before the first bond.
    let Some(bond) = bonds.last_mut() else {
        return Ok(());
    };
    if matches!(text, "active member" | "active slave") {
        bond.active_member = bond.members.last().map(|member| member.name.clone());
        return Ok(());
    }

    let Some((key, value)) = line.key_value() else {
        return Ok(());
    };
    let member = key
        .strip_prefix("member ")
        .or(key.strip_prefix("slave "))
        .map(str::trim);
    match (member, key) {
        (Some(name), _) => add_member(bond, line, name, value)?,
        (None, "bond_mode") => bond.mode = Some(OvsBondMode::from_word(value)),
        (None, "lacp_status") => bond.lacp_status = Some(OvsLacpStatus::from_word(value)),
        _ => {}
    }
    Ok(())
}

/// Adds a member, even if its state cannot be read.
fn add_member(bond: &mut OvsBond, line: Line<'_>, name: &str, state: &str) -> Result<(), BadLine> {
    if bond.members.len() >= MAX_MEMBERS {
        return Err(BadLine::new(line, "too many members"));
    }

    let enabled = match state {
        "enabled" => Some(true),
        "disabled" => Some(false),
        _ => None,
    };
    bond.members.push(OvsBondMember {
        name: name.to_owned(),
        enabled,
    });

    if enabled.is_none() {
        return Err(BadLine::new(line, "it is neither enabled nor disabled"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEGOTIATED: &str =
        include_str!("../../fixtures/ovs_bond/ovs-3.1.0-two-bonds-negotiated.txt");
    const ONE_DOWN: &str = include_str!("../../fixtures/ovs_bond/ovs-3.1.0-one-member-down.txt");
    const BACKUP: &str =
        include_str!("../../fixtures/ovs_bond/ovs-3.1.0-active-backup-no-device.txt");

    #[track_caller]
    fn bond(text: &str, name: &str) -> OvsBond {
        let parsed = parse(text).unwrap();
        assert_eq!(parsed.bad_lines, [], "{text}");
        let mut bonds = parsed.value.into_iter();
        bonds.find(|bond| bond.name == name).unwrap()
    }

    fn members(bond: &OvsBond) -> Vec<(&str, Option<bool>)> {
        let members = bond.members.iter();
        members
            .map(|member| (member.name.as_str(), member.enabled))
            .collect()
    }

    #[test]
    fn parses_mode_lacp_and_active_member() {
        let bond0 = bond(NEGOTIATED, "bond0");
        assert_eq!(bond0.mode, Some(OvsBondMode::BalanceTcp));
        assert_eq!(bond0.lacp_status, Some(OvsLacpStatus::Negotiated));
        assert_eq!(bond0.active_member.as_deref(), Some("a0"));
        assert_eq!(members(&bond0), [("a0", Some(true)), ("a1", Some(true))]);
        let bond1 = bond(NEGOTIATED, "bond1");
        assert_eq!(bond1.mode, Some(OvsBondMode::BalanceSlb));
        assert_eq!(bond1.active_member.as_deref(), Some("b0"));
        let backup = bond(BACKUP, "bond0");
        assert_eq!(backup.mode, Some(OvsBondMode::ActiveBackup));
        assert_eq!(backup.lacp_status, Some(OvsLacpStatus::Off));
    }

    #[test]
    fn a_member_that_is_down_is_disabled() {
        let bond0 = bond(ONE_DOWN, "bond0");
        assert_eq!(members(&bond0)[1], ("a1", Some(false)));
        assert_eq!(members(&bond0)[0].1, Some(true));
    }

    #[test]
    fn accepts_the_old_term_slave_for_member() {
        let old = NEGOTIATED.replace("member", "slave");
        assert_eq!(bond(&old, "bond0"), bond(NEGOTIATED, "bond0"));
    }

    #[test]
    fn missing_or_truncated_output_is_reported() {
        assert_eq!(parse(""), Err(Unreadable::Empty));
        let stderr = "ovs-appctl: cannot read pidfile \"/run/openvswitch/ovs-vswitchd.pid\"";
        assert_eq!(parse(stderr), Err(Unreadable::tool_failed(stderr)));
        let torn = "---- bond0 ----\nbond_mode: balance-new\nmember eno1: enab\n";
        let parsed = parse(torn).unwrap();
        assert_eq!(parsed.bad_lines.len(), 1);
        assert_eq!(parsed.value[0].members[0].enabled, None);
        assert!(matches!(parsed.value[0].mode, Some(OvsBondMode::Other(_))));
    }
}
