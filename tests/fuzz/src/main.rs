//! Fuzzes every fact parser, and the messages of agents and unauthenticated clients, with
//! libFuzzer. No input may cause a panic, a hang or unbounded memory use. All targets share one
//! binary because thirty took minutes to link. `PARSER` selects the target; without it the program
//! lists them. `cargo xtask fuzz` runs it.
#![no_main]

use std::sync::OnceLock;

use facts::proxmox::ceph::DaemonKind;
use facts::proxmox::guests::GuestKind;
use facts::system::kernel::{Card, Naming};
use facts::name::IfaceName;
use facts::parse;
use facts::report::Family;
use facts::system::units::{Unit, UnitFile, Units};
use libfuzzer_sys::fuzz_target;
use prost::Message;
use proto::fact::ReadFact;
use proto::token::JoinToken;
use proto::v1;

type Parser = fn(&str);
type MessageReader = fn(&[u8]);

#[derive(Clone, Copy)]
enum Target {
    Parser(Parser),
    Message(MessageReader),
}

static TARGET: OnceLock<Target> = OnceLock::new();

fuzz_target!(
    init: {
        let wanted = std::env::var("PARSER").unwrap_or_default();
        let parsers = PARSERS.iter().map(|(name, parser)| (*name, Target::Parser(*parser)));
        let messages = MESSAGES.iter().map(|(name, read)| (*name, Target::Message(*read)));
        let mut all = parsers.chain(messages);
        let Some((_, target)) = all.clone().find(|(name, _)| *name == wanted) else {
            all.by_ref().for_each(|(name, _)| println!("{name}"));
            std::process::exit(0);
        };
        let _ = TARGET.set(target);
    },
    |bytes: &[u8]| {
        match TARGET.get() {
            Some(Target::Parser(parse)) => parse(&String::from_utf8_lossy(bytes)),
            Some(Target::Message(read)) => read(bytes),
            None => {}
        }
    }
);

/// Untrusted messages that the collector decodes. Their handling is tested in
/// collector/tests/messages.rs.
const MESSAGES: &[(&str, MessageReader)] = &[
    ("agent_message", |bytes| {
        if proto::codec::check_fields(bytes).is_err() {
            return;
        }
        let Ok(message) = v1::AgentMessage::decode(bytes) else {
            return;
        };
        let facts = match message.message {
            Some(v1::agent_message::Message::Report(report)) => report.facts,
            Some(v1::agent_message::Message::Delta(delta)) => delta.facts,
            _ => return,
        };
        for fact in facts {
            let _ = ReadFact::try_from(fact);
        }
    }),
    // The first byte selects the kind of fact, and the rest is its JSON value.
    ("agent_fact", |bytes| {
        let Some((family, json)) = bytes.split_first() else {
            return;
        };
        let family = Family::ALL[usize::from(*family) % Family::ALL.len()];
        let known = v1::Known {
            json: String::from_utf8_lossy(json).into_owned(),
            ..v1::Known::default()
        };
        let _ = ReadFact::try_from(v1::Fact {
            family: proto::fact::family_to_wire(family).into(),
            state: Some(v1::fact::State::Known(known)),
            ..v1::Fact::default()
        });
    }),
    ("enrol_request", |bytes| {
        let _ = v1::EnrolRequest::decode(bytes);
    }),
    ("join_token", |bytes| {
        if let Ok(token) = String::from_utf8_lossy(bytes).parse::<JoinToken>() {
            assert_eq!(token.to_text().parse(), Ok(token));
        }
    }),
];

const PARSERS: &[(&str, Parser)] = &[
    ("bonding", |text| {
        let Ok(name) = IfaceName::new("bond0") else {
            return;
        };
        let _ = parse::bonding::parse(name, text);
    }),
    ("bridge_vlan", |text| {
        let Ok(parsed) = parse::bridge_vlan::parse(text) else {
            return;
        };
        for port in parsed.value {
            assert!(port.vlans.iter().all(|range| range.first <= range.last));
            assert!(
                port.vlans
                    .windows(2)
                    .all(|pair| pair[0].last < pair[1].first)
            );
        }
    }),
    ("ceph", |text| {
        let _ = parse::ceph::parse(text);
        let _ = parse::ceph::conf::parse(text);
        let _ = parse::ceph::conf::monitor_hosts(text);
        let _ = parse::ceph::ok_to_stop::parse(DaemonKind::Osd, text);
    }),
    ("chronyc", |text| {
        let _ = parse::chronyc::tracking(text);
    }),
    ("cmapctl", |text| {
        let _ = parse::cmapctl::parse(text);
    }),
    ("corosync_conf", |text| {
        let _ = parse::corosync_conf::parse(text);
    }),
    ("corosync_test", |text| {
        let _ = parse::corosync_test::next_copy(Some(text), None);
        let _ = parse::corosync_test::input(text, |_| false);
        let _ = parse::corosync_test::rejection(text);
    }),
    ("dpkg_status", |text| {
        let _ = parse::dpkg_status::parse(text);
    }),
    ("pkgupdates", |text| {
        let _ = parse::pkgupdates::parse(text);
    }),
    ("boot_settings", |text| {
        use parse::boot_settings::Format::{Fstab, GrubMenu, Lvm, Modprobe, UdevRules};
        for format in [Fstab, GrubMenu, Lvm, Modprobe, UdevRules] {
            for setting in format.settings(text) {
                let _ = format.risk(&setting, &|_| true);
            }
        }
        let _ = parse::boot_settings::changed_arguments(text, text);
    }),
    ("grub", |text| {
        let _ = parse::grub::default_entry(text, text);
        let _ = parse::grub::updates_fallback(text);
        let _ = parse::grub::default_arguments(text);
    }),
    ("guests", |text| {
        let _ = parse::guests::config::parse(&GuestKind::Machine, text);
        let _ = parse::guests::config::parse(&GuestKind::Container, text);
        let _ = parse::guests::parse_list(text);
        let _ = parse::guests::running_containers(text);
        let _ = parse::guests::is_machine(text, 100);
    }),
    ("ha_config", |text| {
        let _ = parse::ha_config::parse_resources(text);
        let _ = parse::ha_config::parse_groups(text);
        let _ = parse::ha_config::parse_rules(text);
        let _ = parse::ha_config::parse_datacenter(text);
        let _ = parse::ha_config::parse_mappings(&facts::proxmox::guests::DeviceKind::Pci, text);
    }),
    ("interfaces", |text| {
        let _ = parse::interfaces::parse("interfaces", text);
    }),
    ("ip", |text| {
        let _ = parse::ip::parse(text);
    }),
    ("journal", |text| {
        let _ = parse::past::parse(text, &jiff::tz::TimeZone::UTC);
        for line in parse::past::entries(text) {
            let _ = parse::past::detail(&line);
        }
        let last_entries = parse::journal::last_entries(text).map(|parsed| parsed.value);
        if let Ok(mut parsed) = parse::journal::parse(text) {
            let last_entries = last_entries.unwrap_or_default();
            parsed.value.digest(Vec::new(), &last_entries);
        }
    }),
    ("lldpcli", |text| {
        let _ = parse::lldpcli::parse(text);
    }),
    ("lrm_status", |text| {
        let _ = parse::lrm_status::parse(text);
        let _ = parse::lrm_status::parse_manager_status(text);
    }),
    ("members", |text| {
        let _ = parse::members::parse(text);
    }),
    ("modules", |text| {
        let Ok(name) = IfaceName::new("eno1") else {
            return;
        };
        let card = Card {
            name,
            mac: None,
            naming: Naming::Automatic,
            module: "igc".to_owned(),
            is_out_of_tree: false,
            next_driver: None,
        };
        let modules = parse::modules::Modules {
            dep: text,
            builtin: "",
            alias: text,
        };
        let device = "pci:v00008086d0000125Csv00008086sd00000000bc02sc00i00";
        let mut policy = parse::modules::Policy::default();
        policy.add_file(text, true);
        policy.add_command_line(text, "");
        let _ = modules.driver(&card, Some(device), &policy);
    }),
    ("mounts", |text| {
        let _ = parse::mounts::parse(text, &["/", "/boot/efi"]);
        let _ = parse::mounts::server_of(text, "/mnt/shared");
        let _ = parse::mounts::required(text);
        let _ = parse::firewall::is_on(text, "enable");
    }),
    ("net_class", |text| {
        let _ = parse::net_class::speed(text);
        let _ = parse::net_class::duplex(text);
        let _ = parse::net_class::driver(text);
    }),
    ("openssl_x509", |text| {
        let _ = parse::openssl_x509::parse("pve-ssl.pem", text);
    }),
    ("ovs_bond", |text| {
        let _ = parse::ovs_bond::parse(text);
    }),
    ("ovs_fdb", |text| {
        let ports = IfaceName::new("eno1").map(|name| (1, name));
        let _ = parse::ovs_fdb::parse(text, &ports.into_iter().collect());
    }),
    ("ovsdb", |text| {
        let _ = parse::ovsdb::parse(text);
        let _ = parse::ovsdb::port_numbers(text);
    }),
    ("proc", |text| {
        let _ = parse::proc::uptime(text);
        let _ = parse::proc::processor(text);
        let _ = parse::proc::reclaimable_arc_bytes(text);
        let _ = parse::proc::udp_listeners(text);
        let _ = parse::proc::tcp_connections(text);
    }),
    ("pve_version", |text| {
        if let Ok(parsed) = parse::pve_version::parse(text) {
            let _ = parsed.value.changed_since(&parsed.value);
        }
    }),
    ("quorumtool", |text| {
        let _ = parse::quorumtool::parse(text);
    }),
    ("ruleset", |text| {
        let native = parse::ruleset::nftables::parse(text, false);
        for ruleset in native.into_iter().chain([parse::ruleset::iptables::parse(text)]) {
            let _ = ruleset.filtering_of("vmbr0", true);
        }
    }),
    ("sdn", |text| {
        let _ = parse::sdn::parse(text);
    }),
    ("shutdown", |text| {
        let _ = parse::shutdown::parse(text);
    }),
    ("storage", |text| {
        let _ = parse::storage::parse(text);
        let _ = parse::storage::parse_rrd(text);
        let _ = parse::storage::parse_replication(text);
        let _ = parse::storage::parse_replication_state(text);
    }),
    ("systemctl", |text| {
        let _ = parse::systemctl::show(text);
        let _ = parse::systemctl::list_jobs(text);
        let _ = parse::systemctl::is_mounted_at_boot(text);
    }),
    ("tasks", |text| {
        let _ = parse::tasks::parse_active(text);
        let _ = parse::tasks::parse_index(text, false);
        let _ = parse::tasks::parse_index(text, true);
        let _ = parse::tasks::start_ticks(text);
        let _ = parse::tasks::migrates_to(text);
        let _ = parse::tasks::backs_up_to(text);
        let _ = parse::tasks::backed_up_guest(text);
        let _ = parse::tasks::migration_error(text);
    }),
    ("ssh", |text| {
        let _ = parse::ssh::failure(text);
        let _ = parse::ssh::migration_address(text, Default::default());
    }),
    ("timedatectl", |text| {
        let _ = parse::timedatectl::parse(text);
    }),
    // Each part that starts with `==> ` is a unit: its name, and then its file.
    ("unit_file", |text| {
        let _ = parse::unit_file::link(text);
        let parts = text.split("==> ").filter_map(|part| part.split_once('\n'));
        let files = parts.map(|(name, text)| {
            let mut file = Box::<UnitFile>::default();
            parse::unit_file::apply(&mut file, text);
            (name.to_owned(), Unit::Loaded(file))
        });
        let _ = Units::predict(&files.collect(), "multi-user.target", &[]);
    }),
];
