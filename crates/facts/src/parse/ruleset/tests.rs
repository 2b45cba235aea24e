//! The fixtures are the output of iptables 1.8.11 and nftables 1.1.3.

use super::*;

const PROXMOX: &str = include_str!("../../../fixtures/filters/pve-firewall.txt");
const DOCKER: &str = include_str!("../../../fixtures/filters/docker.txt");
const NFTABLES: &str = include_str!("../../../fixtures/filters/nftables.json");

fn effect(ruleset: &Ruleset, bridge: &str) -> &'static str {
    match ruleset.filtering_of(bridge, true).first() {
        None => "passes",
        Some(found) if found.drops_all => "drops",
        Some(_) => "unclear",
    }
}

fn docker_with(rule: &str) -> Ruleset {
    let last = "[0:0] -A DOCKER-USER -j RETURN";
    iptables::parse(&DOCKER.replace(last, &format!("[7:0] -A DOCKER-USER {rule}\n{last}")))
}

#[test]
fn firewall_of_proxmox_drops_nothing() {
    for bridge in ["vmbr0", "fwbr900i0"] {
        assert_eq!(effect(&iptables::parse(PROXMOX), bridge), "passes");
    }
}

#[test]
fn docker_drops_all_bridges_but_its_own() {
    let ruleset = iptables::parse(DOCKER);
    assert_eq!(effect(&ruleset, "vmbr0"), "drops");
    assert_eq!(effect(&ruleset, "docker0"), "passes");
    assert!(ruleset.filtering_of("vmbr0", false).is_empty());
    assert_eq!(ruleset.translated, ["172.17.0.0/16".parse().unwrap()]);
}

#[test]
fn added_rule_counts_only_where_it_applies() {
    for (rule, expected) in [
        ("-i vmbr0 -o vmbr0 -j ACCEPT", "passes"),
        ("-i vmbr+ -j ACCEPT", "passes"),
        ("-m physdev --physdev-is-bridged -j ACCEPT", "passes"),
        (r#"-m comment --comment "no -j DROP" -j ACCEPT"#, "passes"),
        ("-i vmbr1 -j ACCEPT", "drops"),
        ("! -i vmbr0 -j ACCEPT", "drops"),
        ("-m physdev ! --physdev-is-bridged -j ACCEPT", "drops"),
        ("-p icmp -m icmp --icmp-type 8 -j ACCEPT", "drops"),
        ("-m state --state ESTABLISHED -j ACCEPT", "drops"),
        ("-s 192.0.2.0/24 -j DROP", "drops"),
        ("-j LOG --log-prefix x", "drops"),
        ("-s 192.0.2.0/24 -j ACCEPT", "unclear"),
        ("-m mark --mark 0x40000/0xff0000 -j ACCEPT", "unclear"),
        ("-j NFQUEUE --queue-num 0", "unclear"),
        ("-j DOCKER-USER", "unclear"),
    ] {
        assert_eq!(effect(&docker_with(rule), "vmbr0"), expected, "{rule}");
    }
}

#[test]
fn fingerprint_ignores_counters_and_other_bridges() {
    let of = |ruleset: Ruleset| ruleset.filtering_of("vmbr0", true)[0];
    let plain = of(iptables::parse(DOCKER));
    let counted = of(iptables::parse(&DOCKER.replace("DROP [0:", "DROP [5:")));

    assert_eq!(
        (counted.fingerprint, counted.dropped),
        (plain.fingerprint, 5)
    );
    assert_eq!(of(docker_with("-i br-1 -j ACCEPT")), plain);
    assert_ne!(
        of(docker_with("-s 192.0.2.1 -j ACCEPT")).fingerprint,
        plain.fingerprint
    );
}

#[test]
fn follows_nftables() {
    let ruleset = nftables::parse(NFTABLES, false).unwrap();
    let effects = ["vmbr0", "vmbr1", "vmbr2", "vmbr30", "vmbr4"].map(|name| effect(&ruleset, name));
    assert_eq!(effects, ["drops", "passes", "unclear", "unclear", "drops"]);
    assert_eq!(ruleset.translated, ["10.99.0.0/24".parse().unwrap()]);

    let of_proxmox = NFTABLES.replace(r#""table": "filter""#, r#""table": "proxmox-firewall""#);
    let ruleset = nftables::parse(&of_proxmox, false).unwrap();
    assert_eq!(effect(&ruleset, "vmbr0"), "passes");
    assert!(nftables::parse("Error: no", false).is_none());
}
