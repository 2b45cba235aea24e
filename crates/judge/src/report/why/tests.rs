//! A story has one journal line per line: `NODE SECONDS SENDER[/PRIORITY] MESSAGE`. `NODE SECONDS boot`
//! begins a boot. The node `pve-0N` has the corosync id N.

use std::fmt::Write as _;

use expect_test::expect_file;
use facts::journal::JournalEvent;
use facts::journal::past::{Boot, Fold, PackageChange};
use facts::parse::past::entries;

use super::clock::MINUTE;
use super::*;

/// Real journals of Proxmox VE 9 on three nodes, with HA armed. In this order: pve-03's corosync
/// cable is pulled, pve-02 and pve-03 lose power, pve-02's pmxcfs hangs, and pve-03 is rebooted.
const REAL: &str = include_str!("../../../testdata/why/four-events.txt");
/// Second 0 of a story: Friday, 15 January 2027, 08:00 UTC.
const START: Ms = 1_800_000_000_000;

fn name(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn second(second: i64) -> Timestamp {
    timestamp(START + second * 1_000)
}

fn event(boot: &str, booted: Ms, at: Ms, text: &str) -> Option<JournalEvent> {
    let (sender, message) = text.split_once(' ')?;
    let (sender, priority) = sender.split_once('/').unwrap_or((sender, "5"));
    let device = match message.starts_with("usb ") {
        true => Some("c189:130"),
        false => message.contains(" 0000:").then_some("+pci:0000:00:1f.6"),
    };
    let entry = serde_json::json!({
        "__REALTIME_TIMESTAMP": (at * 1_000).to_string(),
        "__CURSOR": format!("{at} {text}"),
        "__MONOTONIC_TIMESTAMP": ((at - booted) * 1_000).to_string(),
        "_BOOT_ID": boot,
        "_TRANSPORT": if sender == "kernel" { "kernel" } else { "syslog" },
        "_UID": "0",
        "_PID": "1",
        "_KERNEL_DEVICE": device,
        "SYSLOG_FACILITY": "0",
        "SYSLOG_IDENTIFIER": sender,
        "PRIORITY": priority,
        "MESSAGE": message,
    });
    entries(&entry.to_string()).next()
}

fn past(story: &str) -> Past {
    let mut nodes: BTreeMap<NodeName, NodePast> = BTreeMap::new();
    for line in story.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let [node, seconds, text] = Vec::from_iter(line.splitn(3, ' '))[..] else {
            panic!("{line}");
        };
        let at = START + (seconds.parse::<f64>().unwrap() * 1e3).round() as Ms;
        let node = nodes.entry(name(node)).or_default();
        node.is_read = true;

        if text == "boot" || node.boots.is_empty() {
            node.boots.push(Boot {
                id: node.boots.len().to_string(),
                first: timestamp(at),
                last: timestamp(at),
                lines: Vec::new(),
            });
        }
        let boot = node.boots.last_mut().unwrap();
        boot.last = timestamp(at);
        boot.lines
            .extend(event(&boot.id, boot.first.as_millisecond(), at, text));
    }

    let ids = (1..=3).map(|id| (id, name(&format!("pve-0{id}"))));
    Past {
        nodes,
        ids: ids.collect(),
    }
}

fn node<'a>(past: &'a mut Past, node: &str) -> &'a mut NodePast {
    past.nodes.get_mut(&name(node)).unwrap()
}

fn question() -> Question {
    Question {
        now: second(40_000),
        since: None,
        node: None,
        zone: TimeZone::UTC,
    }
}

fn report(past: Past) -> PostMortem {
    Analysis::new(&question(), past, &[]).report(Vec::new())
}

fn headlines(report: &PostMortem) -> Vec<&str> {
    Vec::from_iter(report.outages.iter().map(|outage| &*outage.headline))
}

fn text(report: &PostMortem) -> String {
    let mut text = format!("{}\n", report.summary);
    let mut write = |title: &str, sections: &[Section]| {
        writeln!(text, "\n{title}").unwrap();
        for section in sections {
            writeln!(text, "  {}", section.title).unwrap();
            for line in &section.lines {
                let mark = if line.is_quote { "> " } else { "" };
                let line = format!("{} {mark}{}", line.label, line.text);
                writeln!(text, "    {}", line.trim()).unwrap();
            }
        }
    };
    for outage in &report.outages {
        let first = [
            ("Why", outage.why.clone()),
            ("Do", Vec::from_iter(outage.step.clone())),
        ];
        let title = format!("{}; {}", outage.headline, outage.outcome);
        write(
            &title,
            &[report::sections(first), outage.details.clone()].concat(),
        );
    }
    write("Also", &[&report.sections[..], &report.details].concat());
    text
}

/// Checks the headlines, and that the report has each phrase, or lacks it if it begins with `!`.
#[track_caller]
fn check(past: Past, expected: &[&str], phrases: &[&str]) {
    let report = report(past);
    let text = text(&report);
    assert_eq!(headlines(&report), expected, "{text}");
    for phrase in phrases {
        match phrase.strip_prefix('!') {
            Some(phrase) => assert!(!text.contains(phrase), "has {phrase:?}:\n{text}"),
            None => assert!(text.contains(phrase), "lacks {phrase:?}:\n{text}"),
        }
    }
}

/// Removes the last seconds of every boot but the present ones.
fn lose_last_lines(past: &mut Past, seconds: i64) {
    for node in past.nodes.values_mut() {
        for boot in node.boots.iter_mut().rev().skip(1) {
            boot.last = timestamp(boot.last.as_millisecond() - seconds * 1_000);
            let last = Some(boot.last);
            boot.lines.retain(|line| line.time <= last);
        }
    }
}

const REAL_HEADLINES: [&str; 4] = [
    "pve-03 was fenced after losing quorum",
    "pve-02, pve-03 ended without a trace, and pve-01 was fenced after losing quorum",
    "pve-02 was fenced with no sign of lost quorum",
    "pve-03 was shut down on purpose",
];

#[test]
fn four_real_events_are_told_apart() {
    let report = report(past(REAL));
    assert_eq!(headlines(&report), REAL_HEADLINES);
    expect_file!["../../../testdata/why/four-events.report.txt"].assert_eq(&text(&report));
}

#[test]
fn fence_without_its_last_lines_is_only_probable() {
    let mut past = past(REAL);
    lose_last_lines(&mut past, 30);
    let report = report(past);

    let [cable, _, pmxcfs, _] = headlines(&report)[..] else {
        panic!("{}", text(&report));
    };
    assert_eq!(cable, "pve-03 was probably fenced after losing quorum");
    assert_eq!(pmxcfs, "pve-02 ended without a trace");
    assert!(text(&report).contains("a fence whose last lines were lost"));
}

#[test]
fn wrong_clock_of_that_time_is_corrected() {
    let mut past = past(REAL);
    for boot in &mut node(&mut past, "pve-03").boots {
        let times = boot.lines.iter_mut().filter_map(|line| line.time.as_mut());
        for time in times.chain([&mut boot.first, &mut boot.last]) {
            *time = timestamp(time.as_millisecond() + 7 * MINUTE);
        }
    }

    check(
        past,
        &REAL_HEADLINES,
        &["clock of pve-03 was off by up to 7 min"],
    );
}

/// pve-01 and pve-02 lose pve-03 at second 1000, and run on.
const PEERS: &str = "
    pve-01 0 boot
    pve-01 1000 corosync [TOTEM ] A new membership (1.9) was formed. Members left: 3
    pve-01 30000 cron x
    pve-02 0 boot
    pve-02 1000 corosync [TOTEM ] A new membership (1.9) was formed. Members left: 3
    pve-02 30000 cron x
";

#[test]
fn node_that_is_still_down_is_unknown() {
    let mut past = past(PEERS);
    let down = past.nodes.entry(name("pve-03")).or_default();
    down.error = Some("No route to host".to_owned());

    let phrases = [
        "No journal shows a return",
        "The lines of pve-03 from that time were not read",
        "Cannot read pve-03: No route to host",
        "pve-01, pve-02 kept running, with quorum",
        "!fenced",
    ];
    check(past, &["pve-03 went out of reach"], &phrases);
}

#[test]
fn collector_has_the_last_words_of_a_node_that_is_down() {
    let mut past = past(PEERS);
    let down = past.nodes.entry(name("pve-03")).or_default();
    let line = "watchdog-mux client watchdog expired - disable watchdog updates";
    down.add(event("a", START, START + 990_000, line));

    let headline = "pve-03 was fenced with no sign of lost quorum";
    check(past, &[headline], &["No journal shows a return"]);
}

#[test]
fn volatile_journal_is_named() {
    let mut past = past(&format!("{PEERS} pve-03 1200 boot"));
    node(&mut past, "pve-03").volatile_since = Some(second(1_200));

    let headline = "pve-03 restarted for an unknown reason";
    check(
        past,
        &[headline],
        &["pve-03 is not persistent", "3 min later"],
    );
}

#[test]
fn peers_show_a_fence_that_the_own_journal_lacks() {
    let story = |ha: &str| {
        past(&format!(
            "{PEERS}
            pve-01 1120 pve-ha-crm {ha}
            pve-01 30000 cron x
            pve-03 0 boot
            pve-03 1020 cron x
            pve-03 1300 boot"
        ))
    };
    let fenced = story("fencing: acknowledged - got agent lock for node 'pve-03'");
    let headline = "pve-03 was probably fenced after losing quorum";
    check(fenced, &[headline], &["The fence of pve-03"]);

    check(
        story("idle"),
        &["pve-03 ended without a trace"],
        &["!HA was armed"],
    );
}

#[test]
fn links_that_fail_in_turn_are_shown() {
    let story = |first_link_at: u32| {
        past(&format!(
            "pve-01 0 boot
            pve-01 {first_link_at} corosync [KNET  ] link: host: 3 link: 0 is down
            pve-01 995 corosync [KNET  ] link: host: 3 link: 1 is down
            pve-01 1000 corosync [TOTEM ] A new membership (1.9) was formed. Members left: 3
            pve-03 0 boot
            pve-03 1300 boot"
        ))
    };
    let headlines = ["pve-03 ended without a trace"];
    check(
        story(950),
        &headlines,
        &[
            "08:15:50 pve-01 lost corosync link 0",
            "08:16:35 pve-01 lost corosync link 1",
        ],
    );
    check(story(994), &headlines, &["!stayed down"]);
    check(
        story(100),
        &headlines,
        &["link 0 to pve-03 failed, and stayed down"],
    );
}

#[test]
fn drop_out_needs_no_reboot() {
    let story = format!(
        "{PEERS}
        pve-03 0 boot
        pve-03 994 kernel/6 e1000e 0000:00:1f.6 eno1: NIC Link is Down
        pve-03 1000 corosync [TOTEM ] A new membership (3.9) was formed. Members left: 1 2
        pve-03 1000 pmxcfs [status] notice: node lost quorum
        pve-03 1040 pmxcfs [status] notice: node has quorum
        pve-03 30000 cron x"
    );
    let phrases = [
        "08:16:34 eno1 of pve-03 lost its link",
        "Back at 08:17:20, 40 s later",
        "A card of pve-03 lost its link",
    ];
    check(past(&story), &["pve-03 lost quorum"], &phrases);
}

#[test]
fn split_of_all_nodes_names_the_network_and_the_backup() {
    let mut story = String::new();
    for (id, others) in [(1, "2 3"), (2, "1 3"), (3, "1 2")] {
        story += &format!(
            "pve-0{id} 0 boot
            pve-0{id} 1000 corosync [TOTEM ] A new membership ({id}.9) was formed. Members left: {others}
            pve-0{id} 1000 pmxcfs [status] notice: node lost quorum
            pve-0{id} 1020 pmxcfs [status] notice: node has quorum\n"
        );
    }
    let backup = |ended: i64| {
        let (started, ended) = (START / 1_000 + 600, START / 1_000 + ended);
        let index = format!(
            "boots []\nindex UPID:pve-02:00000001:00000001:{started:08X}:vzdump:102:root@pam: {ended:08X} OK"
        );
        let mut past = past(&story);
        let tasks = facts::parse::past::parse(&index, &TimeZone::UTC).unwrap();
        node(&mut past, "pve-02").tasks = tasks.tasks;
        past
    };

    let phrases = [
        "pve-01..03 lost contact with each other",
        "The network between them probably failed",
        "pve-02: a backup of guest 102 began, and was still running",
    ];
    check(backup(2_000), &["pve-01..03 lost quorum"], &phrases);
    check(
        backup(950),
        &["pve-01..03 lost quorum"],
        &["!a backup", "No task log of pve-01, pve-03 reaches"],
    );
}

#[test]
fn hung_card_is_not_hidden_by_the_power_button() {
    let mut story = "pve 0 boot\n".to_owned();
    for second in (1_000..9_000).step_by(80) {
        let hang = "e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:";
        story += &format!("pve {second} kernel/3 {hang}\n");
    }
    story += "pve 9000 systemd-logind Power key pressed short.
        pve 9000 systemd-logind System is powering down.
        pve 9100 boot";

    let phrases = [
        "1 problem and 1 orderly stop",
        "eno1 of pve hung",
        "(100 times until 10:28:40): e1000e",
        "ethtool -K eno1",
    ];
    check(past(&story), &["pve was shut down on purpose"], &phrases);
}

#[test]
fn single_host_gets_unusual_lines_changes_and_its_record() {
    let acpi = "kernel/3 ACPI Error: AE_NOT_FOUND, while resolving a named reference";
    let daily =
        String::from_iter((-4..=0).map(|day| format!("pve {} {acpi}\n", day * 86_400 - 5_000)));
    let mut past = past(&format!(
        "pve -500000 boot
        pve -500000 kernel Linux version 6.8.12-9-pve (build@proxmox)
        pve -400000 cron x
        pve -399000 boot
        pve -399000 kernel Linux version 6.14.8-2-pve (build@proxmox)
        {daily}
        pve 900 {acpi}
        pve 950 kernel/2 thermal thermal_zone0: something that nobody has listed
        pve 960 apcupsd/2 Battery power exhausted.
        pve 2000 boot
        pve 2001 kernel/3 usb 1-4: device descriptor read/64, error -71"
    ));
    node(&mut past, "pve").packages.push(PackageChange {
        at: second(-3_000),
        package: "zfsutils-linux".to_owned(),
        from: Some("2.2".to_owned()),
        to: Some("2.3".to_owned()),
    });

    let phrases = [
        "> pve kernel: thermal thermal_zone0: something that nobody has listed",
        "> pve apcupsd: Battery power exhausted.",
        "!kernel: ACPI",
        "!usb",
        "zfsutils-linux 2.2 -> 2.3",
        "booted kernel 6.14.8-2-pve instead of 6.8.12-9-pve",
        "Other outages and restarts\n    Sun 10 Jan 16:53 pve ended without a trace",
        "No line names a cause, but this one is unusual.\n    > pve apcupsd",
        "On pve, read the lines around it: `journalctl --since '2027-01-15 08:15'`",
        "!BMC",
    ];
    check(past, &["pve ended without a trace"], &phrases);
}

#[test]
fn error_that_the_node_has_lived_with_is_no_lead() {
    let story = "
        pve 0 boot
        pve 300 sshd-session/3 pam_env(sshd:session): Unable to open env file
        pve 1500 kernel/2 watchdog: watchdog0: watchdog did not stop!
        pve 1510 sshd-session/3 pam_env(sshd:session): Unable to open env file
        pve 1600 boot";
    let lead = "unusual.\n    > pve kernel: watchdog: watchdog0";
    check(past(story), &["pve ended without a trace"], &[lead]);
}

#[test]
fn power_cut_of_all_nodes_is_one_outage() {
    let story = "
        pve-01 0 boot
        pve-01 1000 cron x
        pve-01 9000 boot
        pve-02 0 boot
        pve-02 3000 cron x
        pve-02 9020 boot";
    let phrases = [
        "!corosync's switch",
        "something that they share",
        "The exact time",
    ];
    check(
        past(story),
        &["pve-01, pve-02 ended without a trace"],
        &phrases,
    );
}

#[test]
fn reboot_that_takes_the_quorum_is_an_outage() {
    let story = "
        pve-01 0 boot
        pve-01 1030 corosync [CFG   ] Node 2 was shut down by sysadmin
        pve-01 1030 corosync [TOTEM ] A new membership (1.9) was formed. Members left: 2
        pve-01 1030 pmxcfs [status] notice: node lost quorum
        pve-01 1200 pmxcfs [status] notice: node has quorum
        pve-02 0 boot
        pve-02 1000 systemd-logind System is rebooting.
        pve-02 1190 boot";
    let headline = "pve-02 was shut down on purpose, and pve-01 lost quorum";
    check(
        past(story),
        &[headline],
        &["Without pve-02, the others had too few votes"],
    );
}

#[test]
fn quiet_journal_has_no_outage() {
    let story = "
        pve-01 0 boot
        pve-01 1 kernel/3 ACPI BIOS Error (bug): Could not resolve symbol
        pve-01 9 corosync [TOTEM ] A new membership (1.9) was formed. Members joined: 1 2
        pve-01 9 pmxcfs [status] notice: cpg_send_message retry 10
        pve-01 9 pmxcfs [status] notice: node has quorum";
    check(
        past(story),
        &[],
        &[
            "No restart and no loss of quorum was found since",
            "!Unusual lines",
        ],
    );
}

#[test]
fn last_outage_is_explained_after_a_quiet_day() {
    let old = past("pve -500000 boot\npve -400000 cron x\npve -399000 boot");
    check(
        old.clone(),
        &["pve ended without a trace"],
        &["The last outage before that"],
    );

    let since = Question {
        since: Some(second(0)),
        ..question()
    };
    let report = Analysis::new(&since, old, &[]).report(Vec::new());
    assert!(report.outages.is_empty());
    assert!(text(&report).contains("pve ended without a trace"));
}

#[test]
fn disk_errors_are_a_fault_unless_a_stick_was_pulled() {
    let errors = "pve 1000 kernel/3 I/O error, dev sdb, sector 8 op 0x0:(READ)\n".repeat(3);
    let story = |before: &str| past(&format!("pve 0 boot\n{before}\n{errors}"));
    check(
        story(""),
        &[],
        &["1 problem", "pve logged disk errors", "(3 times until"],
    );

    let pulled = "pve 999 kernel/6 usb 2-1: USB disconnect, device number 4";
    check(story(pulled), &[], &["!1 problem"]);
}

#[test]
fn collectors_problems_are_listed_with_their_time() {
    let recorded = [
        (second(1_010), "switch sw-a is down".to_owned()),
        (second(20_000), "storage nas is slow".to_owned()),
    ];
    let report = Analysis::new(&question(), past(PEERS), &recorded).report(Vec::new());

    let text = text(&report);
    assert!(text.contains("08:16 switch sw-a") && text.contains("13:33 storage nas"));
}

#[test]
fn errors_are_quoted_without_an_outage() {
    let story = "
        pve-01 0 boot
        pve-01 9000 kernel/3 igc 0000:03:00.0 eno1: PCIe link lost, device now detached
        pve-02 0 boot
        pve-02 9000 kernel/3 frob 0000:05:00.0: firmware does not answer
        pve-02 9100 kernel/3 ACPI Error: No handler for Region [POWR]";
    let phrases = [
        "There are unusual lines",
        "> pve-01 kernel: igc",
        "> pve-02 kernel: frob",
        "> pve-02 kernel: ACPI",
    ];
    check(past(story), &[], &phrases);
}

/// Adds lines to a story, and sorts it by time.
fn with(story: &str, more: &str) -> Past {
    let mut lines = Vec::from_iter(story.lines().chain(more.lines()).map(str::trim));
    lines.retain(|line| !line.is_empty());
    let seconds = |line: &str| line.split(' ').nth(1).unwrap().parse::<f64>().unwrap();
    lines.sort_by(|line, other| seconds(line).total_cmp(&seconds(other)));
    past(&lines.join("\n"))
}

/// A switch restarts at second 1000, and HA fences all three nodes.
fn switch_restarts() -> String {
    let mut story = String::new();
    for (id, others) in [(1, "2 3"), (2, "1 3"), (3, "1 2")] {
        story += &format!(
            "pve-0{id} -90000 boot
            pve-0{id} -89000 pve-ha-lrm watchdog active
            pve-0{id} 1000 kernel/6 igb 0000:01:00.0 eno1: igb: eno1 NIC Link is Down
            pve-0{id} 1008 corosync [TOTEM ] A new membership ({id}.9) was formed. Members left: {others}
            pve-0{id} 1008 pmxcfs [status] notice: node lost quorum
            pve-0{id} 1058 watchdog-mux client watchdog expired - disable watchdog updates
            pve-0{id} 1100 boot
            pve-0{id} 1125 pmxcfs [status] notice: node has quorum\n"
        );
    }
    story
}

/// pve-03 is cut off from second 1000 to second 1040, and runs on.
fn cut_off() -> String {
    format!(
        "{PEERS}
        pve-03 0 boot
        pve-03 1000 corosync [TOTEM ] A new membership (3.9) was formed. Members left: 1 2
        pve-03 1000 pmxcfs [status] notice: node lost quorum
        pve-03 1040 pmxcfs [status] notice: node has quorum
        pve-03 30000 cron x"
    )
}

const ALL_FENCED: [&str; 1] = ["pve-01..03 were fenced after losing quorum"];
const HANG: &str =
    "kernel/2 r8169 0000:02:00.0 eno1: NETDEV WATCHDOG: CPU: 0: transmit queue 0 timed out";

#[test]
fn fault_of_one_node_does_not_explain_three() {
    for fault in [HANG, "kernel/3 Out of memory: Killed process 7 (kvm)"] {
        let past = with(&switch_restarts(), &format!("pve-01 990 {fault}"));
        let phrases = [
            "A switch probably failed",
            "!Probably because",
            "1 outage and 1 problem",
        ];
        check(past, &ALL_FENCED, &phrases);
    }
}

#[test]
fn hang_is_the_cause_though_corosync_noticed_first() {
    let past = with(&cut_off(), &format!("pve-03 1004 {HANG}"));
    let phrases = [
        "because eno1 of pve-03 hung",
        "!corosync cable",
        "!Faults of",
    ];
    check(past, &["pve-03 lost quorum"], &phrases);
}

#[test]
fn cause_comes_before_the_watchdog_begins_to_run_out() {
    let story = |oom_at: u32| {
        let more = format!(
            "pve-03 0 boot
            pve-03 {oom_at} kernel/3 Out of memory: Killed process 7 (kvm)
            pve-03 975 watchdog-mux client (PID 197) watchdog is about to expire
            pve-03 985 watchdog-mux client watchdog expired - disable watchdog updates
            pve-03 1100 boot"
        );
        with(PEERS, &more)
    };
    let headline = ["pve-03 was fenced with no sign of lost quorum"];
    let blamed = [
        "because pve-03 ran out of memory",
        "> pve-03 kernel: Out of",
    ];
    check(story(930), &headline, &blamed);
    check(
        story(983),
        &headline,
        &["HA on pve-03 stood still", "!because"],
    );
}

#[test]
fn silent_end_of_armed_nodes_can_be_the_switch() {
    let mut past = past(&switch_restarts());
    lose_last_lines(&mut past, 60);
    let phrases = ["can also be corosync's switch"];
    check(past, &["pve-01..03 ended without a trace"], &phrases);
}

#[test]
fn harmless_lines_never_change_the_cause() {
    const HARMLESS: [&str; 9] = [
        "kernel/3 INFO: task zstd:4711 blocked for more than 122 seconds.",
        "kernel/3 I/O error, dev sdd, sector 2048 op 0x0:(READ)",
        "kernel/3 Memory cgroup out of memory: Killed process 4711 (java)",
        "kernel/4 EDAC MC0: 1 CE memory read error on DIMM_A1 page:0x1",
        "kernel/3 ACPI Error: No handler for Region [SYSI]",
        "kernel/6 usb 2-1: USB disconnect, device number 4",
        "kernel/4 vmbr0: received packet on eno1 with own address as source address",
        "pvestatd/4 storage 'nas' is not online",
        "systemd/4 pvescheduler.service: Failed with result 'exit-code'.",
    ];
    let asked = question();
    let causes = |past: Past| {
        let outages = Analysis::new(&asked, past, &[]).outages;
        Vec::from_iter(outages.into_iter().map(|outage| (outage.at, outage.cause)))
    };

    let hang = format!("{}\npve-03 1004 {HANG}", cut_off());
    let power_cut = format!("{PEERS} pve-03 0 boot\npve-03 999 cron x\npve-03 1300 boot");
    let mut random = fastrand::Rng::with_seed(1);
    for story in [REAL, &switch_restarts(), &cut_off(), &hang, &power_cut] {
        let quiet = with(story, "");
        let expected = causes(quiet.clone());

        for _ in 0..40 {
            let mut noisy = quiet.clone();
            for node in noisy.nodes.values_mut() {
                let boot = node.boots[random.usize(..node.boots.len())].clone();
                let (first, last) = (boot.first.as_millisecond(), boot.last.as_millisecond());
                let near = (START + 1_100_000).clamp(first, last);
                let text = random.choice(HARMLESS).unwrap();
                for _ in 0..random.usize(..60) {
                    let from = random
                        .choice([first, first.max(near - 5 * MINUTE)])
                        .unwrap();
                    let to = random.choice([near, last]).unwrap();
                    node.add(event(&boot.id, first, random.i64(from..=to), text));
                }
            }
            assert_eq!(causes(noisy.clone()), expected, "{}", text(&report(noisy)));
        }
    }
}

#[test]
fn outage_ends_when_all_nodes_are_back() {
    let power_cut =
        "pve-01 1100 corosync [TOTEM ] A new membership (1.b) was formed. Members left: 2
        pve-03 1100 corosync [TOTEM ] A new membership (1.b) was formed. Members left: 2
        pve-02 1040 corosync [TOTEM ] A new membership (1.a) was formed. Members joined: 3
        pve-02 1400 boot";
    let past = with(&cut_off(), power_cut);
    let headlines = ["pve-03 lost quorum", "pve-02 ended without a trace"];
    check(
        past,
        &headlines,
        &["Unknown. A power cut", "BMC's event log of pve-02"],
    );
}

#[test]
fn fault_after_a_reboot_is_not_planned() {
    let story = "
        pve-01 0 boot
        pve-01 1000 systemd-logind System is rebooting.
        pve-01 1100 boot
        pve-01 1115 pmxcfs/2 [database] crit: found entry with duplicate name 'lxc'
        pve-01 1115 systemd/4 pve-cluster.service: Failed with result 'exit-code'.";
    let phrases = [
        "1 problem and 1 orderly stop",
        "pmxcfs on pve-01 failed",
        "duplicate name",
        "No journal shows that pve-01 joined",
    ];
    check(past(story), &["pve-01 was shut down on purpose"], &phrases);
}

#[test]
fn network_faults_need_no_restart() {
    let story = "
        pve-01 0 boot
        pve-01 4 kernel/6 bond1: now running without any active interface!
        pve-01 1000 corosync [TOTEM ] A processor failed, forming new configuration.
        pve-01 9000 kernel/6 bond0: now running without any active interface!";
    let phrases = [
        "2 problems",
        "lost its token",
        "10:30 a bond of pve-01",
        "!bond1",
    ];
    check(past(story), &[], &phrases);
}

#[test]
fn one_hung_task_is_no_fault_and_hides_no_outage() {
    let story = "pve -500000 boot\npve -400000 cron x\npve -399000 boot
        pve 1000 kernel/3 INFO: task zstd:4711 blocked for more than 122 seconds.";
    let phrases = ["!1 problem", "> pve kernel: INFO: task zstd"];
    check(past(story), &["pve ended without a trace"], &phrases);
}

#[test]
fn daily_warning_is_quoted_only_when_it_multiplies() {
    let line = "pvestatd/4 storage 'nas' is not online";
    let daily = (-9..=0).map(|day| format!("pve {} {line}\n", day * 86_400));
    let mut past = past(&format!("pve -800000 boot\n{}", String::from_iter(daily)));
    check(past.clone(), &[], &["!nas"]);

    let fold = Fold {
        count: 360,
        span_ms: 60 * MINUTE,
    };
    node(&mut past, "pve")
        .folds
        .insert(format!("{START} {line}"), fold);
    check(
        past,
        &[],
        &["08:00:00 > pve pvestatd (360 times until 09:00:00): storage"],
    );
}

#[test]
fn unread_lines_are_no_good_news() {
    let mut past = past("pve -900000 boot\npve 1000 cron x\npve 2000 boot");
    node(&mut past, "pve").cut_before = Some(second(5_000));

    let phrases = [
        "Some journals are incomplete",
        "Some of its lines before Fri 15 Jan 09:23 were not read",
        "No package log of pve",
        "No task log of pve",
        "!No package changed",
    ];
    check(past, &["pve restarted for an unknown reason"], &phrases);
}
