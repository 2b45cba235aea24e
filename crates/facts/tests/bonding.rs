//! Checks that every captured `/proc/net/bonding` file parses without bad lines and matches its
//! description in crates/facts/fixtures/bonding/README.md. `cargo xtask lab captures` makes the
//! captures, and `UPDATE_EXPECT=1` updates the expectations.
#![allow(
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "fixtures are files, and a test may panic outside its #[test] function too"
)]

use std::fmt::Write as _;
use std::path::PathBuf;

use expect_test::{Expect, expect};
use facts::name::IfaceName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::bond::{Bond, BondPort, Churn, Lacp, MiiStatus};
use facts::parse::bonding;

fn dir() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/bonding"))
}

/// Loads a captured bonding file. Invalid UTF-8 is replaced, as in the agent.
fn text(name: &str) -> String {
    let path = dir().join(format!("lab-6.12-{name}.txt"));
    let bytes = std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    String::from_utf8_lossy(&bytes).into_owned()
}

fn read(name: &str) -> Bond {
    let bond = IfaceName::new("bond0").unwrap();
    let parsed = bonding::parse(bond, &text(name)).unwrap();
    assert_eq!(parsed.bad_lines, [], "{name}");
    parsed.value
}

#[track_caller]
fn check(name: &str, expect: &Expect) {
    expect.assert_eq(&describe(&read(name)));
}

/// Formats the tested fields, with one line for the bond and one for each port.
fn describe(bond: &Bond) -> String {
    let mut out = format!("{} {}", or_none(&bond.mode), or_none(&bond.mii_status));
    let words = [
        (
            "active",
            bond.active_slave
                .as_ref()
                .map(|name| name.as_str().to_owned()),
        ),
        (
            "miimon",
            bond.mii_polling_ms
                .filter(|ms| *ms != 100)
                .map(|ms| ms.to_string()),
        ),
        ("arp", bond.arp_polling_ms.map(|ms| ms.to_string())),
        (
            "partner",
            bond.partner_mac.as_ref().map(HardwareAddress::to_string),
        ),
    ];
    for (what, word) in words {
        if let Some(word) = word {
            write!(out, " {what}={word}").unwrap();
        }
    }
    if let Some(lacp) = &bond.lacp {
        out.push_str(&describe_lacp(lacp));
    }
    out.push('\n');
    for port in &bond.slaves {
        out.push_str(&describe_port(port));
    }
    out
}

fn describe_lacp(lacp: &Lacp) -> String {
    format!(
        " lacp={} min_links={} aggregator={}",
        or_none(&lacp.rate),
        or_none(&lacp.min_links),
        or_none(&lacp.active_aggregator),
    )
}

fn describe_port(port: &BondPort) -> String {
    let speed = or_none(&port.speed_mbps);
    let mut out = format!(
        "{} {} {speed}/{} failures={}",
        port.name.as_str(),
        or_none(&port.mii_status),
        or_none(&port.duplex),
        or_none(&port.failures),
    );
    if port.aggregator_id.is_some() || port.actor_churn.is_some() {
        write!(
            out,
            " aggregator={} churn={}/{} states={}/{} partner={}",
            or_none(&port.aggregator_id),
            or_none(&port.actor_churn),
            or_none(&port.partner_churn),
            or_none(&port.actor_port_state),
            or_none(&port.partner_port_state),
            or_none(&port.partner_mac),
        )
        .unwrap();
    }
    out.push('\n');
    out
}

fn or_none(value: &Option<impl ToString>) -> String {
    value
        .as_ref()
        .map_or_else(|| "-".to_owned(), ToString::to_string)
}

#[test]
fn parses_port_loss_and_recovery_in_balance_rr_mode() {
    check(
        "balance-rr-healthy",
        &expect![[r#"
            balance-rr up
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "balance-rr-one-port-down",
        &expect![[r#"
            balance-rr up
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-rr-all-ports-down",
        &expect![[r#"
            balance-rr down
            eno1 down 10000/full failures=1
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-rr-ports-back",
        &expect![[r#"
            balance-rr up
            eno1 up 10000/full failures=1
            eno2 up 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_port_loss_and_recovery_in_active_backup_mode() {
    check(
        "active-backup-healthy",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-one-port-down",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "active-backup-all-ports-down",
        &expect![[r#"
            active-backup down
            eno1 down 10000/full failures=1
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "active-backup-ports-back",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=1
            eno2 up 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_port_loss_and_recovery_in_balance_xor_mode() {
    check(
        "balance-xor-healthy",
        &expect![[r#"
            balance-xor up
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "balance-xor-one-port-down",
        &expect![[r#"
            balance-xor up
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-xor-all-ports-down",
        &expect![[r#"
            balance-xor down
            eno1 down 10000/full failures=1
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-xor-ports-back",
        &expect![[r#"
            balance-xor up
            eno1 up 10000/full failures=1
            eno2 up 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_port_loss_and_recovery_in_broadcast_mode() {
    check(
        "broadcast-healthy",
        &expect![[r#"
            broadcast up
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "broadcast-one-port-down",
        &expect![[r#"
            broadcast up
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "broadcast-all-ports-down",
        &expect![[r#"
            broadcast down
            eno1 down 10000/full failures=1
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "broadcast-ports-back",
        &expect![[r#"
            broadcast up
            eno1 up 10000/full failures=1
            eno2 up 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_port_loss_and_recovery_in_lacp_mode() {
    check(
        "802.3ad-healthy",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-one-port-down",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            eno2 down 10000/full failures=1 aggregator=1 churn=monitoring/monitoring states=15/55 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-all-ports-down",
        &expect![[r#"
            802.3ad down lacp=fast min_links=0 aggregator=-
            eno1 down 10000/full failures=1 aggregator=1 churn=monitoring/monitoring states=7/55 partner=02:00:00:00:fa:01
            eno2 down 10000/full failures=1 aggregator=1 churn=monitoring/monitoring states=15/55 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-ports-back",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=2
            eno1 up 10000/full failures=1 aggregator=2 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=1 aggregator=2 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
        "#]],
    );
}

#[test]
fn parses_port_loss_and_recovery_in_balance_tlb_mode() {
    check(
        "balance-tlb-healthy",
        &expect![[r#"
            balance-tlb up active=eno1
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "balance-tlb-one-port-down",
        &expect![[r#"
            balance-tlb up active=eno1
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-tlb-all-ports-down",
        &expect![[r#"
            balance-tlb down
            eno1 down 10000/full failures=1
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-tlb-ports-back",
        &expect![[r#"
            balance-tlb up active=eno1
            eno1 up 10000/full failures=1
            eno2 up 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_port_loss_and_recovery_in_balance_alb_mode() {
    check(
        "balance-alb-healthy",
        &expect![[r#"
            balance-alb up active=eno1
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "balance-alb-one-port-down",
        &expect![[r#"
            balance-alb up active=eno1
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-alb-all-ports-down",
        &expect![[r#"
            balance-alb down
            eno1 down 10000/full failures=1
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "balance-alb-ports-back",
        &expect![[r#"
            balance-alb up active=eno1
            eno1 up 10000/full failures=1
            eno2 up 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_bonds_monitored_by_arp_or_neighbour_discovery() {
    check(
        "active-backup-arp",
        &expect![[r#"
            active-backup up active=eno1 miimon=0 arp=1000
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-arp-silence",
        &expect![[r#"
            active-backup down miimon=0 arp=1000
            eno1 down 10000/full failures=4
            eno2 going back 10000/full failures=4
        "#]],
    );
    check(
        "active-backup-arp-targets-gone-flapping",
        &expect![[r#"
            active-backup up active=eno1 miimon=0 arp=1000
            eno1 up 10000/full failures=3
            eno2 down 10000/full failures=3
        "#]],
    );
    check(
        "active-backup-ns-ip6",
        &expect![[r#"
            active-backup up active=eno1 miimon=0 arp=500
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
}

#[test]
fn ports_in_a_delay_are_neither_up_nor_down() {
    check(
        "active-backup-delays-going-back",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 going back 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-going-down",
        &expect![[r#"
            active-backup up active=eno1
            eno1 going down 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
}

#[test]
fn parses_the_active_port_of_bonds_with_a_primary() {
    check(
        "active-backup-primary-always-fom-active",
        &expect![[r#"
            active-backup up active=eno2
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-primary-better-fom-follow",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-primary-failure-stays-on-other",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=1
        "#]],
    );
    check(
        "active-backup-primary-gone-no-slaves",
        &expect![[r#"
            active-backup down
        "#]],
    );
}

#[test]
fn parses_unusual_port_names_speeds_and_queues() {
    check(
        "802.3ad-four-ports-long-names",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            enp129s0f1np001 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            enp129s0f2np002 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            enp129s0f3np003 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            enp129s0f4np004 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-speed-unknown",
        &expect![[r#"
            802.3ad up partner=00:00:00:00:00:00 lacp=slow min_links=0 aggregator=1
            eno1 up -/unknown failures=0 aggregator=1 churn=monitoring/monitoring states=69/0 partner=00:00:00:00:00:00
            eno2 up -/unknown failures=0 aggregator=2 churn=monitoring/monitoring states=69/0 partner=00:00:00:00:00:00
        "#]],
    );
    check(
        "802.3ad-speeds-differ",
        &expect![[r#"
            802.3ad up partner=00:00:00:00:00:00 lacp=slow min_links=0 aggregator=1
            eno1 up 1000/full failures=0 aggregator=1 churn=monitoring/monitoring states=205/2 partner=00:00:00:00:00:00
            eno2 up 10000/full failures=0 aggregator=2 churn=monitoring/monitoring states=197/2 partner=00:00:00:00:00:00
            eno3 up 100/half failures=0 aggregator=3 churn=monitoring/monitoring states=69/0 partner=00:00:00:00:00:00
        "#]],
    );
    check(
        "active-backup-odd-port-names",
        &expect![[r#"
            active-backup up active=eth-ä
            eth-ä up 10000/full failures=0
            p�"\ up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-queue-id",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-speed-unknown",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up -/unknown failures=0
            eno2 up -/unknown failures=0
        "#]],
    );
    check(
        "balance-xor-speeds-differ",
        &expect![[r#"
            balance-xor up
            eno1 up 1000/full failures=0
            eno2 up 10000/full failures=0
            eno3 up 100/half failures=0
        "#]],
    );
}

#[test]
fn parses_bonds_that_carry_no_traffic() {
    check(
        "802.3ad-never-set-up",
        &expect![[r#"
            802.3ad down lacp=slow min_links=0 aggregator=-
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "802.3ad-no-slaves",
        &expect![[r#"
            802.3ad down lacp=slow min_links=0 aggregator=-
        "#]],
    );
    check(
        "802.3ad-no-slaves-set-down",
        &expect![[r#"
            802.3ad down lacp=slow min_links=0 aggregator=-
        "#]],
    );
    check(
        "active-backup-bond-set-down",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
    check(
        "active-backup-no-monitoring-all-ports-down",
        &expect![[r#"
            active-backup up active=eno1 miimon=0
            eno1 up 10000/full failures=0
            eno2 up 10000/full failures=0
        "#]],
    );
    check(
        "active-backup-no-slaves",
        &expect![[r#"
        active-backup down
    "#]],
    );
    check(
        "active-backup-port-set-down",
        &expect![[r#"
            active-backup up active=eno1
            eno1 up 10000/full failures=0
            eno2 down 10000/full failures=1
        "#]],
    );
}

#[test]
fn parses_every_lacp_state() {
    check(
        "802.3ad-lacp-active-off-both",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=6/6 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=6/6 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-min-links-not-met",
        &expect![[r#"
            802.3ad down partner=02:00:00:00:fa:01 lacp=fast min_links=2 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            eno2 down 10000/full failures=1 aggregator=1 churn=monitoring/monitoring states=15/55 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-no-partner",
        &expect![[r#"
            802.3ad up partner=00:00:00:00:00:00 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=199/2 partner=00:00:00:00:00:00
            eno2 up 10000/full failures=0 aggregator=2 churn=monitoring/monitoring states=199/2 partner=00:00:00:00:00:00
        "#]],
    );
    check(
        "802.3ad-no-partner-churned",
        &expect![[r#"
            802.3ad up partner=00:00:00:00:00:00 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=none/churned states=79/0 partner=00:00:00:00:00:00
            eno2 up 10000/full failures=0 aggregator=2 churn=churned/churned states=71/0 partner=00:00:00:00:00:00
        "#]],
    );
    check(
        "802.3ad-one-port-mute-defaulted",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=2 churn=monitoring/monitoring states=71/0 partner=00:00:00:00:00:00
        "#]],
    );
    check(
        "802.3ad-one-port-mute-expired",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=143/55 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-one-slave",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=fast min_links=0 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:01
        "#]],
    );
    check(
        "802.3ad-slow-options",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:01 lacp=slow min_links=1 aggregator=1
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=61/61 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=61/61 partner=02:00:00:00:fa:01
        "#]],
    );
}

#[test]
fn parses_lacp_with_two_partners_or_without_privileges() {
    check(
        "802.3ad-two-aggregators",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:02 lacp=fast min_links=0 aggregator=2
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=7/15 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=2 churn=monitoring/monitoring states=63/63 partner=02:00:00:00:fa:02
        "#]],
    );
    check(
        "802.3ad-two-aggregators-churned",
        &expect![[r#"
            802.3ad up partner=02:00:00:00:fa:02 lacp=fast min_links=0 aggregator=2
            eno1 up 10000/full failures=0 aggregator=1 churn=churned/none states=7/15 partner=02:00:00:00:fa:01
            eno2 up 10000/full failures=0 aggregator=2 churn=none/none states=63/63 partner=02:00:00:00:fa:02
        "#]],
    );
    check(
        "802.3ad-without-cap-net-admin",
        &expect![[r#"
            802.3ad up lacp=fast min_links=0 aggregator=-
            eno1 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=-/- partner=-
            eno2 up 10000/full failures=0 aggregator=1 churn=monitoring/monitoring states=-/- partner=-
        "#]],
    );
}

#[test]
fn partners_are_unknown_without_cap_net_admin() {
    let bond = read("802.3ad-without-cap-net-admin");
    let lacp = bond.lacp.unwrap();
    assert!(lacp.active_aggregator.is_none());
    assert!(bond.partner_mac.is_none());
    for port in bond.slaves {
        assert!(port.partner_mac.is_none() && port.partner_port_state.is_none());
        assert!(port.aggregator_id.is_some());
    }
}

#[test]
fn missing_lacp_partner_shows_zero_address_then_churn() {
    for name in ["802.3ad-no-partner", "802.3ad-no-partner-churned"] {
        let bond = read(name);
        assert!(bond.partner_mac.unwrap().is_zero(), "{name}");
        for port in bond.slaves {
            assert!(port.partner_mac.unwrap().is_zero(), "{name}");
            let churned = name.ends_with("churned");
            assert_eq!(
                port.partner_churn == Some(Churn::Churned),
                churned,
                "{name}"
            );
        }
    }
}

#[test]
fn two_switches_give_two_aggregators() {
    for name in ["802.3ad-two-aggregators", "802.3ad-two-aggregators-churned"] {
        let bond = read(name);
        let (one, two) = (&bond.slaves[0], &bond.slaves[1]);
        assert_ne!(one.partner_mac, two.partner_mac, "{name}");
        assert_ne!(one.aggregator_id, two.aggregator_id, "{name}");
        let active = bond.lacp.as_ref().unwrap().active_aggregator;
        let at_work = if one.aggregator_id == active {
            one
        } else {
            two
        };
        assert_eq!(at_work.aggregator_id, active, "{name}");
        assert_eq!(bond.partner_mac, at_work.partner_mac, "{name}");
    }
}

#[test]
fn down_port_keeps_last_speed_and_partner() {
    let port = read("802.3ad-one-port-down").slaves.remove(1);
    assert_eq!(port.mii_status, Some(MiiStatus::Down));
    assert_eq!(port.speed_mbps, Some(10000));
    assert!(!port.partner_mac.unwrap().is_zero());
}

#[test]
fn unmonitored_bond_stays_up_without_cables() {
    let bond = read("active-backup-no-monitoring-all-ports-down");
    assert_eq!((bond.mii_polling_ms, bond.arp_polling_ms), (Some(0), None));
    assert_eq!(bond.mii_status, Some(MiiStatus::Up));
}

#[test]
fn every_capture_is_tested_and_documented() {
    let here = include_str!("bonding.rs");
    let readme = include_str!("../fixtures/bonding/README.md");
    let mut captures = 0;
    for entry in std::fs::read_dir(dir()).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        let name = file
            .strip_prefix("lab-6.12-")
            .and_then(|name| name.strip_suffix(".txt"));
        let Some(name) = name else { continue };
        captures += 1;
        assert!(here.contains(&format!("{name:?}")), "no test reads {file}");
        assert!(
            readme.contains(&format!("`{name}`")),
            "the README does not tell of {file}"
        );
    }
    assert!(captures > 0, "no captures in {}", dir().display());
}
