use std::collections::BTreeSet;
use std::path::Path;

use expect_test::{Expect, expect};
use facts::name::NodeName;
use health::topology::{PortPattern, ServicePlace, SharedService};
use serde::de::{DeserializeOwned, Visitor, value};

use super::*;
use crate::notify::drafts;

const EXAMPLE: &str = include_str!("../../../packaging/collector.toml");

/// Parses as `check-config` does.
fn parse(text: &str) -> anyhow::Result<Config> {
    parse_for_start(text)?.deny_ignored()
}

fn parse_for_start(text: &str) -> anyhow::Result<Config> {
    Config::parse(Path::new("collector.toml"), text)
}

/// Checks the full errors of invalid configurations.
#[track_caller]
fn check_wrong(texts: &[&str], expect: &Expect) {
    let mut errors = String::new();
    for text in texts {
        errors += &format!("{:#}\n", parse(text).unwrap_err());
    }
    expect.assert_eq(&errors);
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

/// Returns the keys that serde accepts for a table.
fn keys_of<T: DeserializeOwned>() -> BTreeSet<String> {
    struct Spy<'a>(&'a mut BTreeSet<String>);

    impl<'de> Deserializer<'de> for Spy<'_> {
        type Error = value::Error;

        fn deserialize_struct<V: Visitor<'de>>(
            self,
            _: &str,
            fields: &[&str],
            visitor: V,
        ) -> Result<V::Value, Self::Error> {
            self.0.extend(fields.iter().map(ToString::to_string));
            self.deserialize_any(visitor)
        }

        fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
            Err(serde::de::Error::custom("no input"))
        }

        serde::forward_to_deserialize_any! {
            bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
            unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
        }
    }

    let mut keys = BTreeSet::new();
    drop(T::deserialize(Spy(&mut keys)));
    keys
}

/// Returns the keys of a table, or of all tables in a list.
fn keys_in(value: &toml::Value) -> BTreeSet<String> {
    match value {
        toml::Value::Array(rows) => rows.iter().flat_map(keys_in).collect(),
        table => table.as_table().unwrap().keys().cloned().collect(),
    }
}

#[test]
fn example_config_lists_every_key_with_its_default() {
    let defaults = EXAMPLE.replace("[[receiver.proxmox]]\nname = \"proxmox\"\n", "");
    assert_eq!(parse(&defaults).unwrap(), Config::default());
    assert!(EXAMPLE.starts_with(&format!("# {DEFAULT_FILE}: ")));

    let example = toml::Value::Table(uncommented().parse().unwrap());
    assert_eq!(keys_in(&example), keys_of::<Config>());
    for (table, keys) in [
        ("enrolment", keys_of::<EnrolmentTable>()),
        ("http", keys_of::<HttpTable>()),
        ("web", keys_of::<WebTable>()),
        ("oidc", keys_of::<OidcTable>()),
        ("alerts", keys_of::<AlertsTable>()),
        ("thresholds", keys_of::<Thresholds>()),
        ("receiver", keys_of::<ReceiverTables>()),
        ("switch", keys_of::<DeclaredSwitch>()),
        ("dependency", keys_of::<Dependency>()),
        ("route", keys_of::<RouteRow>()),
    ] {
        assert_eq!(keys_in(&example[table]), keys, "{table}");
    }
}

#[test]
fn example_and_questions_have_every_key_of_each_receiver() {
    let example: toml::Table = uncommented().parse().unwrap();
    let receivers = parse(&uncommented()).unwrap().receivers;
    for draft in drafts() {
        let asked = BTreeSet::from_iter(draft.keys.iter().map(|key| key.name.to_owned()));
        assert_eq!(keys_in(&example["receiver"][draft.kind]), asked);

        let mut rows = receivers.named().into_iter();
        let row = rows.find(|row| row.kind == draft.kind).unwrap();
        let mut fields = BTreeSet::new();
        for line in format!("{:#?}", row.receiver).lines() {
            if let Some((name, _)) = line.split_once(": ")
                && !name.starts_with("     ")
            {
                fields.insert(name.trim().to_owned());
            }
        }
        assert_eq!(fields, asked);
    }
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
    // The example has one receiver of each kind, and a second one for four of the kinds.
    let receivers = config.receivers.named();
    assert_eq!(receivers.len(), drafts().len() + 4);
}

#[test]
fn declarations_and_thresholds_are_read() {
    let text = "[thresholds]\nflaps = 9\n[[switch]]\nname = 'sw-a'\nports = ['pve-0[1-8]/eno1']\n\
                [[dependency]]\nservice = 'qdevice'\non = 'pve-03'\n";
    let config = parse(text).unwrap();
    let site = config.site();
    assert_eq!(site.switches[0].name, "sw-a");
    assert_eq!(
        site.switches[0].ports,
        [PortPattern::new("pve-0[1-8]/eno1").unwrap()]
    );
    let node = NodeName::new("pve-03").unwrap();
    assert_eq!(
        site.place_of(SharedService::Qdevice),
        Some(&ServicePlace::Node(node))
    );
    assert_eq!(site.place_of(SharedService::Collector), None);
    assert_eq!(config.declarations().thresholds.flaps, 9);
}

#[test]
fn switch_can_have_only_servers() {
    let config = parse("[[switch]]\nname = 'sw-a'\nservers = ['nas', 'fd00::1']\n").unwrap();
    assert_eq!(config.site().switches[0].servers, ["nas", "fd00::1"]);

    assert!(parse("[[switch]]\nname = 'sw-a'\nservers = ['10.0.0.1/24']\n").is_err());
    assert!(parse("[[switch]]\nname = 'sw-a'\n").is_err());
}

#[test]
fn declaration_errors_name_their_line_and_key() {
    check_wrong(
        &[
            "[[switch]]\nname = ''\nports = ['x/y']\nport = 1",
            "[[switch]]\nname = 'a'\nports = ['pve-01']",
            "[[switch]]\nname = 'a'\nports = ['*/eno1']\n[[switch]]\nname = 'a'\nports = ['*/eno1', 'x/y']",
            "\n[[switch]]\nports = ['x/y']",
            "[[switch]]\nname = 'a'\nports = 'x/y'",
            "[switch]\nname = 'a'",
            "switch = [1]",
            "[[dependency]]\nservice = 'dns'\non = 'external'",
            "[[dependency]]\nservice = 'qdevice'\non = 'a node'",
            "[[dependency]]\nservice = 'qdevice'",
            "[[dependency]]\nservice = 'qdevice'\non = 'a'\n[[dependency]]\nservice = 'qdevice'\non = 'external'",
            "[thresholds]\nflap = 3\nflaps = 0\nlatency_critical_us = 100",
        ],
        &expect![[r#"
            collector.toml:2: `switch.name` must be a name of at most 100 characters
            collector.toml:4: `switch.port` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
            collector.toml:3: `switch.ports` is invalid: "pve-01" names no port: write NODE/INTERFACE, as in pve-0[1-8]/eno1
            collector.toml:5: `switch.name` "a" is named by two [[switch]]: put all of its ports and servers into one
            collector.toml:6: `switch.ports` names */eno1, which already belongs to switch "a"
            collector.toml:2: `switch.name` is missing
            collector.toml:3: `switch.ports` must be a list: write ["a", "b"] for values, and [[double brackets]] for tables
            collector.toml:1: `switch` must be a list: write ["a", "b"] for values, and [[double brackets]] for tables
            collector.toml:1: `switch` must be a table: write its name in brackets, and its keys below
            collector.toml:2: `dependency.service` must be `qdevice` or `collector`
            collector.toml:3: `dependency.on` is invalid: "a node" is not a node name: 1 to 63 letters, digits, '-', '_' or '.', with a letter or digit first
            collector.toml:1: `dependency.on` is missing
            collector.toml:5: `dependency.service` is qdevice in two [[dependency]]: keep only one
            collector.toml:2: `thresholds.flap` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
            collector.toml:3: `thresholds.flaps` must be from 1 to 1000000000
            collector.toml:4: `thresholds.latency_critical_us` must be at least `thresholds.latency_warning_us`, which is 2000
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

    // The page refers to the example configuration for each kind.
    let example = include_str!("../../../packaging/collector.toml");
    for chat in drafts() {
        let row = format!("[[receiver.{}]]", chat.kind);
        assert!(example.contains(&row), "{row}");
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
        &[
            "[[receiver.ntfy]]\nname = 'oncall'\ntopic = 't'\n[[route]]\nto = ['nobody']\nrules = ['bond-degarded']\n[[route]]",
            "[[route]]\nhours = '8-18'",
            "[[route]]\nzone = 'Mars/Olympus'",
            "[[route]]\n[[route]]\nseverity = 'bad'",
            "[[route]]\ndays = ['monday']",
        ],
        &expect![[r#"
            collector.toml:2: `receiver.ntfy.name` "oncall" is in no [[route]], so it would get no alerts: add it to a route, or remove it
            collector.toml:5: `route.to` has the unknown receiver "nobody": there are oncall
            collector.toml:6: `route.rules` has the unknown rule "bond-degarded", so the route would send all rules: the pages of `quorate explain` list the names
            collector.toml:7: `route.to` is missing: name a receiver
            collector.toml:2: `route.hours` must be hours such as "08:00-18:00", or "22:00-06:00" for a night
            collector.toml:2: `route.zone` must be the name of a time zone that this system knows, such as "Europe/Vienna" or "UTC"
            collector.toml:3: `route.severity` must be one of `info`, `warning`, `critical`
            collector.toml:2: `route.days` must be a list of days: "mon", "tue", "wed", "thu", "fri", "sat", "sun"
        "#]],
    );
}

#[test]
fn start_ignores_unknown_keys_and_retired_thresholds() {
    let text = "[web]\nlistn = '127.0.0.1:7462'\n[[override]]\nnode = 'a'\n[thresholds]\nflap_window_s = 60\n";
    let config = parse_for_start(text).unwrap();
    assert_eq!(config.web, WebTable::default());
    expect![[r#"
        collector.toml:2: `web.listn` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
        collector.toml:3: `override` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
        collector.toml:6: `thresholds.flap_window_s` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys"#]].assert_eq(&config.ignored.join("\n"));
    assert!(config.deny_ignored().is_err());
}

#[test]
fn retired_key_with_its_default_is_no_mistake() {
    let released = include_str!("../../testdata/releases/0.1.0/collector.toml");
    assert_eq!(parse(released).unwrap(), parse(EXAMPLE).unwrap());

    let grouped = |by: &str| {
        parse(&format!(
            "{released}[[route]]\nto = ['*']\ngroup = '{by}'\n"
        ))
    };
    assert!(grouped("incident").is_ok());
    assert!(grouped("node").is_err());
}

#[test]
fn route_with_a_retired_name_loses_no_alert() {
    let route = |keys: &str| {
        let text = format!(
            "[[receiver.proxmox]]\nname = 'a'\n[[receiver.proxmox]]\nname = 'b'\n\
                 [[route]]\nseverity = 'critical'\n{keys}\n[[route]]\nto = ['*']\n"
        );
        let config = parse_for_start(&text).unwrap();
        (config.policy().routes.remove(0), config.ignored.len())
    };

    let (known, ignored) = route("to = ['a']\nrules = ['bond-*']");
    assert_eq!((known.to.len(), known.rules.len(), ignored), (1, 1, 0));

    let (all_rules, ignored) = route("to = ['a']\nrules = ['bond-*', 'mtu-peers-differ']");
    assert_eq!(
        (all_rules.to.len(), all_rules.rules.len(), ignored),
        (1, 0, 1)
    );
    assert_eq!(all_rules.severity, known.severity);

    let (one_is_left, ignored) = route("to = ['a', 'pager']");
    assert_eq!((one_is_left.to, ignored), (known.to, 1));

    let (to_all, ignored) = route("to = ['pager']\n[[receiver.retired]]\nname = 'pager'");
    assert_eq!((to_all.to.len(), ignored), (2, 2));
}

#[test]
fn receiver_errors_name_their_line_and_key() {
    check_wrong(
        &[
            "[[receiver.slack]]\nname = 'ops'\ntoken = 'xoxb-1'",
            "[[receiver.slack]]\nname = 'O ps'",
            "[[receiver.gotify]]\nname = 'a'\nserver = 'https://gotify.example'\ntokn = 't'",
            "[[receiver.proxmox]]\n[[receiver.command]]\nname = 'proxmox'\nprogram = '/a'",
            "[[receiver.command]]\nname = 'a'\nprogram = 'page-me'",
            "[[receiver.slak]]\nname = 'x'",
            "[[receiver.telegram]]\nname = 'a'\ntoken = 't'\nchat_id = ''",
        ],
        &expect![[r#"
            collector.toml:1: `receiver.slack.channel` is missing: `token` needs it
            collector.toml:2: `receiver.slack.name` must be a name in quotes: at most 64 letters, digits and -
            collector.toml:1: `receiver.gotify.token` is missing
            collector.toml:4: `receiver.gotify.tokn` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
            collector.toml:3: `receiver.command.name` "proxmox" is already used by a [[receiver.proxmox]]
            collector.toml:3: `receiver.command.program` must be an absolute path in quotes
            collector.toml:1: `receiver.slak` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
            collector.toml:4: `receiver.telegram.chat_id` must be one line of 1 to 256 characters in quotes
        "#]],
    );
}

#[test]
fn errors_do_not_reveal_secrets() {
    for text in [
        "[[receiver.ntfy]]\ntopic = 'file:relative-53c237'",
        "[[receiver.gotify]]\nserver = 'https://me:53c237@gotify.example'",
        "[[receiver.gotify]]\ntoken = 53c237",
        "[[receiver.gotify]]\ntoken = x53c237",
        "[[receiver.gotify]]\ntoken = '53c237",
        "[[receiver.gotify]]\ntoken = \"53c237\\q\"",
        "[[receiver.gotify]]\ntoken = ['53c237']",
        "[[receiver.gotify]]\ntoken = '53c237'\ntoken = '53c237'",
        "[[receiver.gotify]]\ntokn = '53c237'",
        "[[receiver.mail]]\npassword = 53237",
        "[[receiver.mail]]\nsecurity = '53c237'",
        "[[receiver.mail]]\nport = 'a, expected 53c237'",
        "[receiver]\nslack = 'https://hooks.example/53c237'",
        "[receiver]\nslack = ['https://hooks.example/53c237']",
        "oidc = '53c237'",
    ] {
        let error = format!("{:#}", parse(text).unwrap_err());
        assert!(error.starts_with("collector.toml:"), "{error}");
        assert!(!error.contains("237"), "{error}");
    }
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
        enrolment: EnrolmentTable {
            listen: "[::1]:0".parse().unwrap(),
        },
        ..Config::default()
    };
    assert_eq!(parse(text).unwrap(), expect);
}

#[test]
fn http_listens_only_on_loopback() {
    let listens = |text: &str| parse(text).unwrap().http.listen;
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
        &["http.listen = 7463"],
        &expect![[r#"
            collector.toml:1: `http.listen` must be IP:PORT in quotes, such as "[::]:7460" or "192.0.2.1:7460"
        "#]],
    );
}

#[test]
fn invalid_keys_and_values_are_reported() {
    check_wrong(
        &[
            "lsiten = 'x'\n[enrolments]\nlisten = 'x'",
            "state_dir = 'relative'",
            "listen = 7460",
            "addresses = ['a b']",
            "[enrolment]\nlisten = 'localhost'",
            "enrolment = 3",
            "\n\n[enrolment\n",
            "[alerts]\nheartbeat_every_s = 1",
            "alerts.weekly = 'no'",
            "alerts.heartbeat_every_s = -1",
        ],
        &expect![[r#"
            collector.toml:1: `lsiten` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
            collector.toml:2: `enrolments` is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys
            collector.toml:1: `state_dir` must be an absolute path in quotes
            collector.toml:1: `listen` must be IP:PORT in quotes, such as "[::]:7460" or "192.0.2.1:7460"
            collector.toml:1: `addresses` is invalid: "a b" is not an address: HOST, HOST:PORT, or [IPV6]:PORT
            collector.toml:2: `enrolment.listen` must be IP:PORT in quotes, such as "[::]:7460" or "192.0.2.1:7460"
            collector.toml:1: `enrolment` must be a table: write its name in brackets, and its keys below
            collector.toml:3: unclosed table, expected `]`
            collector.toml:2: `alerts.heartbeat_every_s` must be from 10 to 86400
            collector.toml:1: `alerts.weekly` must be true or false
            collector.toml:1: `alerts.heartbeat_every_s` must be a whole number from 0 to 4294967295
        "#]],
    );
}

#[test]
fn unsafe_logins_prevent_a_start() {
    for (text, key) in [
        ("web.tls = false", "web.tls"),
        ("web.tls = false\nweb.listn = '127.0.0.1:7462'", "web.tls"),
        ("web.key = '/a'", "web.key"),
        (
            "web.proxy_user = 'User'\nweb.trusted_proxies = ['::1']\nweb.proxy_secrt = 'a'",
            "web.proxy_user",
        ),
        (
            "oidc.issuer = 'http://login.example'\noidc.client = 'a'",
            "oidc.issuer",
        ),
        ("oidc.newcomers = 'node'", "oidc.newcomers"),
    ] {
        let error = parse_for_start(text).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("collector.toml:1: `{key}` ")),
            "{error}"
        );
    }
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
