use config_file::Settings as _;
use expect_test::{Expect, expect};
use facts::name::{IfaceName, NodeName};
use health::topology::{PortPattern, ServicePlace, SharedService};

use super::*;

const EXAMPLE: &str = include_str!("../../../packaging/collector.toml");

fn parse(text: &str) -> Result<Config, SettingsError> {
    config_file::parse(Path::new("collector.toml"), text)
}

/// Checks the full error for an invalid configuration.
#[track_caller]
fn check_wrong(text: &str, expect: &Expect) {
    expect.assert_eq(&format!("{}\n", parse(text).unwrap_err()));
}

/// Checks the start of the error, which names the line and the key.
#[track_caller]
fn check_names(text: &str, expect: &str) {
    let message = parse(text).unwrap_err().to_string();
    assert!(message.starts_with(expect), "{message}");
}

/// Returns the example configuration with its commented-out settings enabled. Unlike real comments,
/// they have no space after the `#`.
fn uncommented() -> String {
    let lines = EXAMPLE.lines().map(|line| match line.strip_prefix('#') {
        Some(setting) if !setting.is_empty() && !setting.starts_with(' ') => setting,
        _ => line,
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn example_config_lists_every_key_with_its_default() {
    let keys = |is_shown: fn(&config_file::TableKeys) -> bool| {
        let tables = Config::TABLES.iter().filter(move |table| is_shown(table));
        let inner =
            tables.flat_map(|table| table.keys.iter().map(|key| format!("{}.{key}", table.name)));
        let chats = ReceiverTables::TABLES
            .iter()
            .filter(move |table| is_shown(table));
        let of_chats = chats.flat_map(|chat| {
            let keys = chat.keys.iter();
            keys.map(|key| format!("receiver.{}.{key}", chat.name))
        });
        let own = Config::KEYS.iter().map(|key| (*key).to_owned());
        let mut keys: Vec<String> = own.chain(inner).chain(of_chats).collect();
        keys.sort_unstable();
        keys
    };
    let defaults = EXAMPLE.replace("[[receiver.proxmox]]\nname = \"proxmox\"\n", "");
    assert_eq!(
        config_file::keys_in(&defaults),
        keys(|table| !table.is_list)
    );
    assert_eq!(config_file::keys_in(&uncommented()), keys(|_| true));
    assert_eq!(parse(&defaults).unwrap(), Config::default());
    assert!(EXAMPLE.starts_with(&format!("# {DEFAULT_FILE}: ")));
}

#[test]
fn packaged_config_sends_alerts_through_proxmox() {
    let policy = parse(EXAMPLE).unwrap().policy();
    assert_eq!(Vec::from_iter(&policy.routes[0].to), ["proxmox"]);
}

#[test]
fn commented_example_settings_are_valid() {
    let config = parse(&uncommented()).unwrap();
    let site = config.site();
    assert_eq!(site.switches.len(), 2);
    assert_eq!(
        site.place_of(SharedService::Qdevice),
        Some(&ServicePlace::External)
    );
    assert_eq!(config.thresholds().overrides.len(), 1);
    // The example has one receiver of each kind, and a second one for three of the kinds.
    let receivers = config.receivers.named();
    assert_eq!(receivers.len(), ReceiverTables::TABLES.len() + 3);
}

#[test]
fn declarations_and_thresholds_are_read() {
    let text = "[thresholds]\nflaps = 9\n[[switch]]\nname = 'sw-a'\nports = ['pve-0[1-8]/eno1']\n\
                [[dependency]]\nservice = 'qdevice'\non = 'pve-03'\n\
                [[override]]\nnode = 'pve-03'\ninterface = 'eno1'\nflaps = 20\n";
    let config = parse(text).unwrap();
    let (site, thresholds) = (config.site(), config.thresholds());
    assert_eq!(site.switches[0].name, "sw-a");
    assert_eq!(
        site.switches[0].ports,
        [PortPattern::new("pve-0[1-8]/eno1").unwrap()]
    );
    let node = NodeName::new("pve-03").unwrap();
    assert_eq!(
        site.place_of(SharedService::Qdevice),
        Some(&ServicePlace::Node(node.clone()))
    );
    assert_eq!(site.place_of(SharedService::Collector), None);
    assert_eq!(thresholds.for_node(&node).flaps(), 9);
    let iface = IfaceName::new("eno1").unwrap();
    assert_eq!(thresholds.for_node(&node).interface(&iface).flaps(), 20);
}

#[test]
fn switch_can_have_only_servers() {
    let config = parse("[[switch]]\nname = 'sw-a'\nservers = ['nas', 'fd00::1']\n").unwrap();
    assert_eq!(config.site().switches[0].servers, ["nas", "fd00::1"]);

    assert!(parse("[[switch]]\nname = 'sw-a'\nservers = ['10.0.0.1/24']\n").is_err());
    assert!(parse("[[switch]]\nname = 'sw-a'\n").is_err());
}

#[test]
fn all_declaration_errors_are_reported_with_line_numbers() {
    check_wrong(
        "[[switch]]\n\
         name = ''\n\
         ports = ['pve-01']\n\
         port = 1\n\
         [[switch]]\n\
         name = 'a'\n\
         ports = ['*/eno1']\n\
         [[switch]]\n\
         name = 'a'\n\
         ports = ['*/eno1', 'x/y']\n\
         [[switch]]\n\
         ports = 'x/y'\n\
         [[dependency]]\n\
         service = 'dns'\n\
         on = 'a node'\n\
         [[dependency]]\n\
         service = 'qdevice'\n\
         [[dependency]]\n\
         service = 'qdevice'\n\
         on = 'external'\n",
        &expect![[r#"
            collector.toml:2: `switch.name` must be a name in quotes, of at most 100 characters, and is ""
            collector.toml:3: `switch.ports` must be a list of ports in quotes, such as ["pve-0[1-8]/eno1"]: "pve-01" names no port: write NODE/INTERFACE, as in pve-0[1-8]/eno1
            collector.toml:4: unknown key `switch.port`; did you mean `switch.ports`? Known keys: name, ports, servers
            collector.toml:9: `switch.name` "a" is named by two [[switch]]: put all of its ports and servers into one
            collector.toml:10: `switch.ports` names */eno1, which already belongs to switch "a"
            collector.toml:11: `switch.name` is missing
            collector.toml:12: `switch.ports` must be a list of ports in quotes, such as ["pve-0[1-8]/eno1"], and is a text
            collector.toml:14: `dependency.service` must be "qdevice" or "collector", and is "dns"
            collector.toml:15: `dependency.on` must be "external", the name of a node, or "guest 105": "a node" is not a node name: 1 to 63 letters, digits, '-', '_' or '.', with a letter or digit first
            collector.toml:16: `dependency.on` is missing
            collector.toml:19: `dependency.service` is qdevice in two [[dependency]]: keep only one
        "#]],
    );
    check_wrong(
        "[thresholds]\n\
         flap = 3\n\
         flaps = 0\n\
         latency_critical_us = 100\n\
         [[override]]\n\
         flaps = 3\n\
         [[override]]\n\
         node = 'pve-01'\n\
         interface = 'a b'\n",
        &expect![[r#"
            collector.toml:2: unknown key `thresholds.flap`; did you mean `thresholds.flaps`? Known keys: flaps, flap_window_s, latency_warning_us, latency_critical_us, retransmits, port_errors, nic_hang_window_s, reforming_warning_ms, cpu_pressure_percent, io_pressure_percent, memory_pressure_percent, clock_skew_ms, certificate_days, maintenance_without_lease_s
            collector.toml:3: `thresholds.flaps` must be a whole number of flaps from 1 to 1000000000, and is 0
            collector.toml:4: `thresholds.latency_critical_us` must be at least `thresholds.latency_warning_us`, which is 2000
            collector.toml:5: `override.node` is missing: name a node, an interface or both; for all nodes there is [thresholds]
            collector.toml:8: `override.node` has no threshold to override: add a key of [thresholds]
            collector.toml:9: `override.interface` must be the name of an interface in quotes: "a b" is not an interface name: 1 to 15 bytes without '/' or blanks
        "#]],
    );
}

#[test]
fn documented_receivers_are_valid() {
    let page = include_str!("../../../docs/reference/alerts.md");
    let shown: Vec<&str> = page
        .split("```toml\n")
        .skip(1)
        .map(|from| from.split("```").next().unwrap())
        .collect();
    for block in &shown {
        let config = parse(block).unwrap();
        let is_of_routes = block.contains("[[route]]");
        let receivers = config.receivers.named().len();
        assert!(receivers == 1 || is_of_routes, "{block}");
    }
    let all = shown.concat();
    for chat in ReceiverTables::TABLES {
        let row = format!("[[receiver.{}]]", chat.name);
        assert!(all.contains(&row), "{row}");
    }
}

#[test]
fn alerts_go_to_all_receivers_unless_routes_are_configured() {
    let receivers = "[[receiver.ntfy]]\nname = 'oncall'\ntopic = 't'\n[[receiver.ntfy]]\nname = 'team'\ntopic = 'u'\n";
    let policy = parse(receivers).unwrap().policy();
    assert_eq!(policy.routes.len(), 1);
    assert_eq!(policy.routes[0].to, policy.receivers);
    assert_eq!(policy.routes[0].repeat_ms, Some(24 * 3_600_000));
    let routes =
        "[[route]]\nto = ['on*']\nhours = '22:00-06:00'\n[[route]]\nto = ['team']\nrepeat_h = 0\n";
    let policy = parse(&format!("{receivers}{routes}")).unwrap().policy();
    assert_eq!(policy.routes[0].to, ["oncall".to_owned()].into());
    let times = policy.routes[0].times.as_ref().unwrap();
    assert_eq!((times.from_min, times.to_min), (22 * 60, 6 * 60));
    assert_eq!(policy.routes[1].repeat_ms, None);
    assert_eq!(policy.routes[1].times, None);
}

#[test]
fn invalid_routes_and_unrouted_receivers_are_reported() {
    check_wrong(
        "[[receiver.ntfy]]\nname = 'oncall'\ntopic = 't'\n\
         [[route]]\nto = ['nobody']\nrules = ['bond-degarded']\nhours = '8-18'\nzone = 'Mars/Olympus'\n\
         [[route]]\nseverity = 'bad'\ndays = ['monday']\n",
        &expect![[r#"
            collector.toml:2: `receiver.ntfy.name` "oncall" is in no [[route]], so it would get no alerts: add it to a route, or remove it
            collector.toml:5: `route.to` has the unknown receiver "nobody": there are oncall
            collector.toml:6: `route.rules` has the unknown rule "bond-degarded": the pages of `quorate explain` list the names
            collector.toml:7: `route.hours` must be hours such as "08:00-18:00", or "22:00-06:00" for a night, and is "8-18"
            collector.toml:8: `route.zone` must be the name of a time zone that this system knows, such as "Europe/Vienna" or "UTC", and is "Mars/Olympus"
            collector.toml:9: `route.to` is missing: name a receiver
            collector.toml:10: `route.severity` must be "info", "warning" or "critical", and is "bad"
            collector.toml:11: `route.days` must be a list of days: "mon", "tue", "wed", "thu", "fri", "sat", "sun", and is "monday"
        "#]],
    );
}

#[test]
fn receiver_errors_do_not_reveal_secrets() {
    check_wrong(
        "[[receiver.slack]]\n\
         name = 'O ps'\n\
         token = 'xoxb-1'\n\
         [[receiver.ntfy]]\n\
         name = 'phone'\n\
         topic = 'file:relative-s3cret'\n\
         [[receiver.gotify]]\n\
         name = 'gotify'\n\
         server = 'https://me:s3cret@gotify.example'\n\
         [[receiver.command]]\n\
         name = 'gotify'\n\
         program = 'page-me'\n\
         [[receiver.slak]]\n\
         name = 'x'\n",
        &expect![[r#"
            collector.toml:1: `receiver.slack.channel` is missing: `token` needs it
            collector.toml:2: `receiver.slack.name` must be a name in quotes: at most 64 letters, digits and -, and is "O ps"
            collector.toml:6: `receiver.ntfy.topic` must be a secret in quotes, or better "file:/absolute/path", "env:NAME" or "credential:NAME", and is a prefix with an invalid path or name
            collector.toml:7: `receiver.gotify.token` is missing
            collector.toml:9: `receiver.gotify.server` must be an address in quotes that begins with https:// or http://, with no password in it, and is something else
            collector.toml:11: `receiver.command.name` "gotify" is already used by a [[receiver.gotify]]
            collector.toml:12: `receiver.command.program` must be an absolute path in quotes, and is "page-me"
            collector.toml:13: unknown key `receiver.slak`; did you mean `receiver.slack`? Known keys: [[receiver.slack]], [[receiver.mattermost]], [[receiver.rocketchat]], [[receiver.discord]], [[receiver.teams]], [[receiver.telegram]], [[receiver.matrix]], [[receiver.ntfy]], [[receiver.gotify]], [[receiver.mail]], [[receiver.proxmox]], [[receiver.alertmanager]], [[receiver.pagerduty]], [[receiver.webhook]], [[receiver.command]]
        "#]],
    );
}

#[test]
fn given_values_override_defaults() {
    assert_eq!(parse("").unwrap(), Config::default());
    let text = "state_dir = '/srv/q'\nlisten = '192.0.2.1:7000'\naddresses = ['a.example', '[::1]:7000']\n\
                enrolment.listen = '[::1]:0'\n";
    let expect = Config {
        state_dir: PathBuf::from("/srv/q"),
        listen: "192.0.2.1:7000".parse().unwrap(),
        addresses: vec!["a.example".to_owned(), "[::1]:7000".to_owned()],
        enrolment_listen: "[::1]:0".parse().unwrap(),
        ..Config::default()
    };
    assert_eq!(parse(text).unwrap(), expect);
}

#[test]
fn http_listens_only_on_loopback() {
    let listens = |text: &str| parse(text).unwrap().http_listen;
    let at = |address: &str| Some(address.parse().unwrap());
    assert_eq!(listens(""), at("127.0.0.1:7463"));
    assert_eq!(listens("http.listen = ''"), None);
    for own in ["[::1]:9000", "127.0.0.9:9000", "[::ffff:127.0.0.1]:9000"] {
        assert_eq!(listens(&format!("http.listen = '{own}'")), at(own));
    }
    for other in ["0.0.0.0:7463", "[::]:7463", "192.0.2.1:7463"] {
        check_names(
            &format!("http.listen = '{other}'"),
            "collector.toml:1: `http.listen`",
        );
    }
    check_wrong(
        "http.listen = 7463",
        &expect![[r#"
            collector.toml:1: `http.listen` must be IP:PORT in quotes, such as "[::]:7460" or "192.0.2.1:7460", and is a number
        "#]],
    );
}

#[test]
fn all_invalid_keys_and_values_are_reported() {
    check_wrong(
        "lsiten = 'x'\n\
         state_dir = 'relative'\n\
         listen = 7460\n\
         addresses = ['a b']\n\
         [enrolment]\n\
         listen = 'localhost'\n\
         [enrolments]\n\
         listen = 'x'\n",
        &expect![[r#"
            collector.toml:1: unknown key `lsiten`; did you mean `listen`? Known keys: state_dir, listen, addresses, enrolment.listen, http.listen, web.listen, web.tls, web.certificate, web.key, web.base, web.trusted_proxies, web.proxy_user, web.proxy_secret, oidc.issuer, oidc.client, oidc.secret, oidc.user, oidc.newcomers, alerts.settle_ms, alerts.weekly, alerts.page, alerts.heartbeat_url, alerts.heartbeat_every_s, [thresholds], [receiver], [[switch]], [[dependency]], [[override]], [[route]]
            collector.toml:2: `state_dir` must be an absolute path in quotes, and is "relative"
            collector.toml:3: `listen` must be IP:PORT in quotes, such as "[::]:7460" or "192.0.2.1:7460", and is a number
            collector.toml:4: `addresses` must be a list of addresses in quotes, such as ["quorate.example"]: "a b" is not an address: HOST, HOST:PORT, or [IPV6]:PORT
            collector.toml:6: `enrolment.listen` must be IP:PORT in quotes, such as "[::]:7460" or "192.0.2.1:7460", and is "localhost"
            collector.toml:7: unknown key `enrolments`; did you mean `enrolment.listen`? Known keys: state_dir, listen, addresses, enrolment.listen, http.listen, web.listen, web.tls, web.certificate, web.key, web.base, web.trusted_proxies, web.proxy_user, web.proxy_secret, oidc.issuer, oidc.client, oidc.secret, oidc.user, oidc.newcomers, alerts.settle_ms, alerts.weekly, alerts.page, alerts.heartbeat_url, alerts.heartbeat_every_s, [thresholds], [receiver], [[switch]], [[dependency]], [[override]], [[route]]
        "#]],
    );
    check_wrong(
        "enrolment = 3",
        &expect![[r#"
            collector.toml:1: `enrolment` is a table: write [enrolment] and its keys below it
        "#]],
    );
    check_names("\n\n[enrolment\n", "collector.toml:3: ");
}

#[test]
fn missing_config_file_is_an_error_unless_it_is_the_default() {
    let dir = tempfile::tempdir().unwrap();
    let named = dir.path().join("collector.toml");
    let error = Config::read(Some(&named)).unwrap_err();
    expect!["cannot read the configuration FILE"]
        .assert_eq(&error.to_string().replace(named.to_str().unwrap(), "FILE"));
    std::fs::write(&named, "state_dir = '/a'\n").unwrap();
    let config = Config::read(Some(&named)).unwrap();
    assert_eq!(config.state_dir, Path::new("/a"));
    if !Path::new(DEFAULT_FILE).exists() {
        assert_eq!(Config::read(None).unwrap(), Config::default());
    }
}
