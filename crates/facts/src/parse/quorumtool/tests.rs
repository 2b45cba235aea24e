//! Tests for the quorumtool parser.

use expect_test::{Expect, expect};

use super::*;

const HEALTHY: &str = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-4-nodes.txt");
const BLOCKED: &str =
    include_str!("../../../fixtures/quorumtool/corosync-3.1.7-2-of-4-blocked.txt");

fn read(text: &str) -> Corosync {
    let parsed = parse(text).unwrap();
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed.value
}

fn members(text: &str) -> Vec<Member> {
    read(text).members.unwrap()
}

/// Checks the flags and the name parsed from one row under the given header.
#[track_caller]
fn check_row(header: &str, row: &str, flags: Option<&str>, name: Option<&str>) {
    let members = members(&format!("{header}\n{row}\n"));
    assert_eq!(members.len(), 1);
    assert_eq!(members[0].qdevice_flags.as_deref(), flags, "{row}");
    assert_eq!(members[0].name.as_deref(), name, "{row}");
    assert_eq!(members[0].votes, Some(1), "{row}");
}

#[track_caller]
fn check_qdevice(row: &str, votes: u32, if_cast: Option<u32>, flags: Option<&str>) {
    let header = "    Nodeid      Votes    Qdevice Name";
    let qdevice = read(&format!("{header}\n{row}\n")).qdevice.unwrap();
    assert_eq!(qdevice.votes, Some(votes), "{row}");
    assert_eq!(qdevice.votes_if_cast, if_cast, "{row}");
    assert_eq!(qdevice.flags.as_deref(), flags, "{row}");
}

#[track_caller]
fn check_bad(text: &str, line_number: usize, why: &Expect) -> Corosync {
    let parsed = parse(text).unwrap();
    assert_eq!(parsed.bad_lines.len(), 1, "{:?}", parsed.bad_lines);
    assert_eq!(parsed.bad_lines[0].line_number, line_number);
    let bad_line = &parsed.bad_lines[0];
    why.assert_eq(&bad_line.why);
    parsed.value
}

#[track_caller]
fn check_failed(text: &str, words: &str) {
    let message = words.to_owned();
    assert_eq!(parse(text), Err(Unreadable::ToolFailed { message }));
}

#[test]
fn parses_a_healthy_cluster() {
    let corosync = read(HEALTHY);
    assert_eq!(corosync.node_id, Some(1));
    assert_eq!(corosync.ring_id.as_deref(), Some("1.d"));
    assert_eq!(corosync.quorate, Some(true));
    assert_eq!(corosync.expected_votes, Some(4));
    assert_eq!(corosync.highest_expected, Some(4));
    assert_eq!(corosync.total_votes, Some(4));
    assert_eq!(corosync.quorum, Some(3));
    assert_eq!(corosync.flags, Some(vec!["Quorate".to_owned()]));
    assert_eq!(corosync.qdevice, None);
    let members = corosync.members.unwrap();
    let names: Vec<_> = members
        .iter()
        .flat_map(|member| member.name.as_deref())
        .collect();
    assert_eq!(names, ["pve-01", "pve-02", "pve-03", "pve-04"]);
    let local: Vec<_> = members.iter().map(|member| member.local).collect();
    assert_eq!(local, [Some(true), Some(false), Some(false), Some(false)]);
    assert!(members.iter().all(|member| member.votes == Some(1)));
    // `corosync-quorumtool` reports neither the cluster name nor the links.
    assert_eq!(corosync.cluster_name, None);
    assert_eq!(corosync.links, None);
}

#[test]
fn without_quorum_there_are_no_flags() {
    let corosync = read(BLOCKED);
    assert_eq!(corosync.quorate, Some(false));
    assert_eq!(corosync.quorum, Some(3));
    assert_eq!(corosync.flags, Some(Vec::new()));
    assert_eq!(corosync.members.unwrap().len(), 2);
}

#[test]
fn ignores_line_endings_and_indentation() {
    let plain = read(HEALTHY);
    assert_eq!(read(&HEALTHY.replace('\n', "\r\n")), plain);
    assert_eq!(read(HEALTHY.trim_end()), plain);
    assert_eq!(read(&format!("\t{}", HEALTHY.replace('\n', "\n\t"))), plain);
    assert_eq!(read(&HEALTHY.replace("\n\n", "\n")), plain);
    assert_eq!(read(&HEALTHY.replace("    Nodeid", "\tNodeid")), plain);
}

#[test]
fn garbled_section_title_does_not_affect_the_result() {
    let text = HEALTHY.replace("Votequorum information", "XXXX invalid information");
    assert_eq!(read(&text), read(HEALTHY));
    let text = HEALTHY.replace("Membership information", "\u{fffd}\u{fffd}bership");
    assert_eq!(read(&text), read(HEALTHY));
}

#[test]
fn parses_addresses_and_hexadecimal_ids() {
    let text = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-siH-4-nodes.txt");
    let corosync = read(text);
    assert_eq!(corosync.node_id, Some(1));
    let members = corosync.members.unwrap();
    assert_eq!(members[3].node_id, 4);
    assert_eq!(members[3].name.as_deref(), Some("10.20.0.14"));
    assert_eq!(members[3].addresses, Some(vec!["10.20.0.14".to_owned()]));
    assert_eq!(members[0].local, Some(true));
}

#[test]
fn list_output_identifies_the_local_node() {
    let text = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-l-4-nodes.txt");
    let corosync = read(text);
    assert_eq!(corosync.node_id, Some(1));
    assert_eq!(corosync.members.unwrap().len(), 4);
    assert_eq!(corosync.quorate, None);
    assert_eq!(corosync.flags, None);
}

#[test]
fn accepts_missing_names_and_maximum_id() {
    let text =
        include_str!("../../../fixtures/quorumtool/corosync-3.1.7-udpu-ipv6-two-node-no-names.txt");
    let corosync = read(text);
    assert_eq!(corosync.node_id, Some(u32::MAX));
    let rows = corosync.members.unwrap();
    assert_eq!(
        (rows[0].node_id, rows[0].votes, &rows[0].name),
        (7, Some(1), &None)
    );
    assert_eq!((rows[1].local, &rows[1].name), (Some(true), &None));
    assert_eq!(corosync.flags.unwrap(), ["2Node", "Quorate", "WaitForAll"]);
}

#[test]
fn strips_stray_ipv6_zones() {
    let text = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-siH-udpu-ipv6-zones.txt");
    let rows = members(text);
    assert_eq!(rows[0].name.as_deref(), Some("fd00:20::12"));
    assert_eq!(rows[1].addresses, Some(vec!["fd00:20::11".to_owned()]));
    assert_eq!(rows[1].node_id, u32::MAX);
}

#[test]
fn parses_addresses_after_the_name() {
    let text = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-sa-4-nodes.txt");
    assert_eq!(members(text)[1].name.as_deref(), Some("pve-02"));
    let row = &members("Nodeid Votes Name\n1 1 pve-01, 10.21.0.11 (local)\n")[0];
    assert_eq!(row.name.as_deref(), Some("pve-01"));
    assert_eq!(row.addresses, Some(vec!["10.21.0.11".to_owned()]));
}

#[test]
fn parses_voting_idle_and_dead_qdevice() {
    let voting = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-qdevice-voting.txt");
    let qdevice = read(voting).qdevice.unwrap();
    assert_eq!((qdevice.votes, qdevice.votes_if_cast), (Some(1), None));
    assert_eq!(qdevice.flags.as_deref(), Some("A,V,NMW"));

    let silent = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-qdevice-not-voting.txt");
    let corosync = read(silent);
    let qdevice = corosync.qdevice.unwrap();
    assert_eq!((qdevice.votes, qdevice.votes_if_cast), (Some(0), Some(1)));
    assert_eq!(
        qdevice.flags.as_deref(),
        Some("A,NV,NMW"),
        "of node 2, which is local"
    );
    let flags: Vec<_> = corosync
        .members
        .unwrap()
        .into_iter()
        .map(|row| row.qdevice_flags)
        .collect();
    let flags: Vec<_> = flags.iter().flatten().collect();
    assert_eq!(flags, ["A,V,NMW", "A,NV,NMW", "NR", "NR"]);

    let dead = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-siH-qdevice-dead.txt");
    let qdevice = read(dead).qdevice.unwrap();
    assert_eq!(qdevice.flags.as_deref(), Some("NA,NV,NMW"));
}

#[test]
fn parses_every_qdevice_row_format() {
    check_qdevice("         0          1            Qdevice", 1, None, None);
    check_qdevice("0 0 Qdevice (votes 1)", 0, Some(1), None);
    check_qdevice("0x00000000          1            Qdevice", 1, None, None);
    check_qdevice("0 1 A,V,NMW Qdevice", 1, None, Some("A,V,NMW"));
    check_qdevice("0 1 NR Qdevice", 1, None, Some("NR"));
    check_qdevice("0 0 X,Y Qdevice (votes 3)", 0, Some(3), Some("X,Y"));
}

#[test]
fn qdevice_flag_without_row_has_unknown_votes() {
    let corosync = read("Flags:            Quorate Qdevice \n");
    assert_eq!(corosync.qdevice, Some(Qdevice::default()));
}

#[test]
fn table_header_determines_the_name_column() {
    let with = "    Nodeid      Votes    Qdevice Name";
    let without = "    Nodeid      Votes Name";
    check_row(with, "1 1 NR NR", Some("NR"), Some("NR"));
    check_row(with, "1 1 NR NR (local)", Some("NR"), Some("NR"));
    check_row(with, "1 1 NR Qdevice", Some("NR"), Some("Qdevice"));
    check_row(with, "1 1 NR", Some("NR"), None);
    check_row(with, "1 1 pve-01", None, Some("pve-01"));
    check_row(
        with,
        "1 1 zufällig pve-01",
        Some("zufällig"),
        Some("pve-01"),
    );
    check_row(
        with,
        "1 1 A,V,NMW node 1 of 2 (local)",
        Some("A,V,NMW"),
        Some("node 1 of 2"),
    );
    check_row(without, "1 1 NR", None, Some("NR"));
    check_row(without, "1 1 NR node", None, Some("NR node"));
    check_row(
        without,
        "1 1 fe80::1%eth0 (local)",
        None,
        Some("fe80::1%eth0"),
    );
    check_row(without, "1 1", None, None);
    check_row(
        "Nodeid Votes Weather Qdevice Name",
        "1 1 rain NW pve",
        Some("NW"),
        Some("pve"),
    );
}

#[test]
fn guesses_qdevice_flags_without_a_table_header() {
    for title in ["Membership information", "no title at all"] {
        check_row(
            title,
            "1 1 A,NV,NMW pve-01",
            Some("A,NV,NMW"),
            Some("pve-01"),
        );
        check_row(title, "1 1 NR (local)", None, Some("NR"));
        check_row(
            title,
            "1 1 pve-01.example.org (local)",
            None,
            Some("pve-01.example.org"),
        );
    }
}

#[test]
fn accepts_table_without_votes_column() {
    let members = members("Nodeid Name\n4294967295 10.20.0.11 (local)\n7 10.20.0.12\n");
    assert_eq!(members[0].node_id, u32::MAX);
    assert_eq!(members[0].votes, None);
    assert_eq!(members[1].name.as_deref(), Some("10.20.0.12"));
}

#[test]
fn bad_cell_does_not_affect_other_values() {
    let corosync = check_bad(
        "Nodeid Votes Qdevice Name\n5 10000000000000000000000 NW hana01\n6 1 NR hana02\n",
        2,
        &expect!["the vote count is not a number"],
    );
    let rows = corosync.members.unwrap();
    assert_eq!(rows.len(), 2);
    assert_eq!(rows[0].votes, None);
    assert_eq!(rows[0].name.as_deref(), Some("hana01"));
    assert_eq!(rows[0].qdevice_flags.as_deref(), Some("NW"));

    let corosync = check_bad(
        "Expected votes:   many\nTotal votes: 4\n",
        1,
        &expect!["the vote count is not a number"],
    );
    assert_eq!(
        (corosync.expected_votes, corosync.total_votes),
        (None, Some(4))
    );
}

#[test]
fn unreadable_values_become_bad_lines() {
    check_bad(
        "Quorate:          Perhaps\n",
        1,
        &expect!["it is neither Yes nor No"],
    );
    check_bad("Quorate:\n", 1, &expect!["it is neither Yes nor No"]);
    check_bad(
        "Node ID: 4294967296\n",
        1,
        &expect!["the node id is not a number from 1 to 4294967295"],
    );
    check_bad(
        "Node ID: 0x\n",
        1,
        &expect!["the node id is not a number from 1 to 4294967295"],
    );
    check_bad("Node ID: 0\n", 1, &expect!["a node id is never zero"]);
    check_bad("Ring ID:\n", 1, &expect!["the value is missing"]);
    check_bad(
        "Total votes: -1\n",
        1,
        &expect!["the vote count is not a number"],
    );
    check_bad(
        "Nodeid Votes Name\n99999999999 1 pve-01\n",
        2,
        &expect!["the node id is not a number from 1 to 4294967295"],
    );
    check_bad(
        "Nodeid Votes Name\nl 1 pve-01\n",
        2,
        &expect!["the node id is not a number from 1 to 4294967295"],
    );
    check_bad(
        "Nodeid Votes Name\n1\n",
        2,
        &expect!["the vote count is not a number"],
    );
    check_bad(
        "Nodeid Votes Name\n1 1 a\n1 1 b\n",
        3,
        &expect!["the node has a row already"],
    );
}

#[test]
fn parses_the_configuration_header_of_pvecm_status() {
    let text = format!(
        "Cluster information\n-------------------\nName:             rack\nConfig Version:   12\n\
         Transport:        knet\nSecure auth:      on\n\n{HEALTHY}"
    );
    let corosync = read(&text);
    assert_eq!(corosync.cluster_name.as_deref(), Some("rack"));
    assert_eq!(corosync.config_version, Some(12));
    assert_eq!(corosync.members.unwrap().len(), 4);
}

#[test]
fn last_of_several_concatenated_outputs_wins() {
    let corosync = read(&format!("{HEALTHY}\n{BLOCKED}"));
    assert_eq!(corosync, read(BLOCKED));
}

#[test]
fn keeps_ring_ids_and_flags_as_text() {
    for ring in ["100", "1/8272", "1084780051.44", "1.1e"] {
        assert_eq!(
            read(&format!("Ring ID:          {ring}\n"))
                .ring_id
                .as_deref(),
            Some(ring)
        );
    }
    let flags = read("Flags: 2Node Quorate WaitForAll Neuland\n")
        .flags
        .unwrap();
    assert_eq!(flags, ["2Node", "Quorate", "WaitForAll", "Neuland"]);
}

#[test]
fn tool_failure_is_not_an_empty_membership() {
    let captured = include_str!("../../../fixtures/quorumtool/corosync-3.1.7-not-running.txt");
    check_failed(captured, "Cannot initialize CMAP service");
    check_failed(
        "Cannot initialize QUORUM service\n",
        "Cannot initialize QUORUM service",
    );
    check_failed(
        "Cannot initialise CFG service",
        "Cannot initialise CFG service",
    );
    let pvecm = "Error: Corosync config '/etc/pve/corosync.conf' does not exist - is this node part of a cluster?";
    check_failed(pvecm, pvecm);
    let pmxcfs = "ipcc_send_rec[1] failed: Connection refused\nUnable to load access control list: Connection refused\n";
    check_failed(pmxcfs, "ipcc_send_rec[1] failed: Connection refused");
    let shell = "bash: line 1: corosync-quorumtool: command not found";
    check_failed(shell, shell);
}

#[test]
fn pvecm_header_does_not_hide_a_failure() {
    let text = "Cluster information\n-------------------\nName:             rack\nConfig Version:   12\n\n\
                Cannot initialize CMAP service\n";
    check_failed(text, "Cannot initialize CMAP service");
}

#[test]
fn truncated_text_keeps_earlier_values() {
    let (head, _) = HEALTHY.split_at(HEALTHY.find("Total").unwrap());
    let corosync = read(head);
    assert_eq!(corosync.expected_votes, Some(4));
    assert_eq!((corosync.total_votes, corosync.members), (None, None));
    for end in 0..HEALTHY.len() {
        let _ = parse(&HEALTHY[..end]);
    }
}

#[test]
fn rows_beyond_the_limit_are_dropped() {
    let rows: String = (1..=MAX_MEMBERS + 2)
        .map(|id| format!("{id} 1 node\n"))
        .collect();
    let parsed = parse(&format!("Nodeid Votes Name\n{rows}")).unwrap();
    assert_eq!(parsed.value.members.unwrap().len(), MAX_MEMBERS);
    assert_eq!(parsed.bad_lines.len(), 2);
}

#[test]
fn rejects_empty_or_unrelated_text() {
    assert_eq!(parse("\n \r\n"), Err(Unreadable::Empty));
    assert!(parse("hello\n12 monkeys\n").is_err());
    assert!(parse("{\"json\": 1}").is_err());
}

/// Every value parsed from a truncated text must equal the value from the full text.
#[test]
fn truncation_never_changes_a_value() {
    let whole_text = "Cluster information\n-------------------\nName:             rack-9\nConfig Version:   14\n\
        Nodes:            3\nNode ID:          0x0000000c\nRing ID:          3.2af\nQuorate:          No\n\n\
        Expected votes:   23\nHighest expected: 23\nTotal votes:      11\nQuorum:           12 Activity blocked\n\
        Flags:            WaitForAll Qdevice \n\n    Nodeid      Votes    Qdevice Name\n\
        0x0000000c         10   A,NV,NMW 10.44.0.12 (local)\n0x0000000d         11         NR 10.44.0.13\n\
        0x00000000         10            Qdevice (votes 10)\n";
    // The text lacks one member row on purpose, because the last row may be truncated.
    let whole = parse(whole_text).unwrap().value;
    for end in 0..whole_text.len() {
        let text = &whole_text[..end];
        let Ok(parsed) = parse(text) else { continue };
        let part = parsed.value;
        macro_rules! check_fields {
            ($($field:ident),*) => {
                $(assert!(part.$field.is_none() || part.$field == whole.$field, "{text}");)*
            };
        }
        check_fields!(
            cluster_name,
            config_version,
            node_id,
            ring_id,
            quorate,
            flags
        );
        check_fields!(expected_votes, highest_expected, total_votes, quorum);
        for member in part.members.iter().flatten() {
            let mut members = whole.members.iter().flatten();
            assert!(
                members.any(|known| known == member || member.name.is_none()),
                "{text}"
            );
        }
        if let Some(qdevice) = part.qdevice.filter(|device| device.votes.is_some()) {
            assert_eq!(qdevice.votes, Some(10), "{text}");
        }
    }
}

#[test]
fn complete_output_needs_no_final_newline() {
    let without_end = HEALTHY.trim_end();
    assert_eq!(read(without_end), read(HEALTHY));
    let rows = "    Nodeid      Votes Name\n         4          1 pve-d (local)\n         6          1 pve-f";
    let members = read(rows).members.unwrap();
    assert_eq!(members[1].local, Some(false));
    assert_eq!(members[1].name.as_deref(), Some("pve-f"));
}

#[test]
fn local_mark_of_an_unterminated_last_row_is_unknown() {
    let members = read("    Nodeid      Votes Name\n         4          1 pve-d").members;
    assert_eq!(members.unwrap()[0].local, None);
}
