use expect_test::expect;

use super::*;

const EXAMPLE: &str = include_str!("../../../packaging/agent.toml");

fn parse(text: &str) -> anyhow::Result<Config> {
    Config::parse(Path::new("agent.toml"), text)
}

fn error_of(text: &str) -> String {
    parse(text).unwrap_err().to_string()
}

#[test]
fn example_lists_every_key_with_its_default() {
    assert_eq!(parse(EXAMPLE).unwrap(), Config::default());
    assert!(EXAMPLE.starts_with(&format!("# {DEFAULT_FILE}: ")));

    for field in format!("{:#?}", Config::default()).lines() {
        if let Some((name, _)) = field.trim().split_once(": ") {
            let is_listed = EXAMPLE.contains(&format!("\n{name} = "))
                || EXAMPLE.contains(&format!("\n[{name}]"));
            assert!(is_listed || name == "ignored", "{name}");
        }
    }
}

#[test]
fn released_configuration_is_understood() {
    let released = include_str!("../../../collector/testdata/releases/0.1.0/agent.toml");
    assert_eq!(parse(released).unwrap().ignored, Vec::<String>::new());
}

#[test]
fn configured_values_override_the_defaults() {
    for empty in ["", "[spool]\n[tests]\n[guests]\n[journal]\n[sources]\n"] {
        assert_eq!(parse(empty).unwrap(), Config::default());
    }

    let text = "state_dir = '/srv/q'\nsocket='/run/q.sock'\nspool.max_mib = 0x20\n[journal]\n\
                directory = '/j'\n[sources]\n\
                disabled = ['ceph', 'lldp', 'ceph']\n[tests]\necho = false\n";
    let config = parse(text).unwrap();
    assert_eq!(config.state_dir, Path::new("/srv/q"));
    assert_eq!(config.socket, Path::new("/run/q.sock"));
    assert_eq!(config.journal_settings().directory, Some("/j".into()));
    assert_eq!(config.spool.max_mib, 32);
    assert_eq!(config.disabled_sources(), [Family::Lldp, Family::Ceph]);
    assert!(!config.tests.echo && config.guests.count_frames);
}

#[test]
fn unknown_keys_and_sources_are_reported_and_ignored() {
    let config = parse(
        "sokcet = '/run/x'\n\
         max_mib = 3\n\
         [journal]\n\
         namespace = 'x'\n\
         [sources]\n\
         disabled = ['cehp', 'lldp']\n\
         [collector]\n\
         address = 'x'\n",
    )
    .unwrap();
    assert_eq!(config.disabled_sources(), [Family::Lldp]);
    expect![[r#"
        agent.toml:7: `collector` is an unknown key: correct or remove it; `man quorate-agent.toml` lists the keys
        agent.toml:4: `journal.namespace` is an unknown key: correct or remove it; `man quorate-agent.toml` lists the keys
        agent.toml:2: `max_mib` is an unknown key: correct or remove it; `man quorate-agent.toml` lists the keys
        agent.toml:1: `sokcet` is an unknown key: correct or remove it; `man quorate-agent.toml` lists the keys
        agent.toml:6: `sources.disabled` has the unknown source "cehp": there are bonds, links, bridges, routes, interfaces, corosync, corosync_conf, cmap, quorumtool, members, ha, guests, tasks, storage, certificates, packages, lldp, ovs, ceph, journal, power, boot, time, host, agent, tests, guest_ports, logins, rehearsal, guest_traffic, filters"#]].assert_eq(&config.ignored.join("\n"));
}

#[test]
fn value_of_wrong_type_or_out_of_range_is_rejected() {
    let errors = [
        "spool = 3",
        "spool.max_mib = 0",
        "spool.max_mib = 1025",
        "spool.max_mib = -1",
        "spool.max_mib = 1.5",
        "spool.max_mib = '16'",
        "spool.max_mib = 99999999999",
        "state_dir = ''",
        "\nstate_dir = 'relative'",
        "sources.disabled = 'ceph'",
        "sources.disabled = [3]",
        "[journal]\ndirectory = 7",
        "[journal]\ndirectory = 'relative'",
        &format!("socket = '/{}'", "x".repeat(107)),
    ]
    .map(error_of);
    expect![[r#"
        agent.toml:1: invalid type: integer `3`, expected a table in `spool`
        agent.toml:1: `spool.max_mib` must be from 1 to 1024
        agent.toml:1: `spool.max_mib` must be from 1 to 1024
        agent.toml:1: invalid value: integer `-1`, expected u32 in `spool.max_mib`
        agent.toml:1: invalid type: floating point `1.5`, expected u32 in `spool.max_mib`
        agent.toml:1: invalid type: string "16", expected u32 in `spool.max_mib`
        agent.toml:1: invalid value: integer `99999999999`, expected u32 in `spool.max_mib`
        agent.toml:1: `state_dir` must be an absolute path
        agent.toml:2: `state_dir` must be an absolute path
        agent.toml:1: invalid type: string "ceph", expected a sequence in `sources.disabled`
        agent.toml:1: invalid type: integer `3`, expected a string in `sources.disabled`
        agent.toml:2: invalid type: integer `7`, expected a string in `journal.directory`
        agent.toml:2: `journal.directory` must be an absolute path, or ""
        agent.toml:1: `socket` must be an absolute path of at most 107 bytes"#]]
    .assert_eq(&errors.join("\n"));
}

#[test]
fn syntax_error_names_its_line() {
    assert!(error_of("socket = '/a'\nsocket = '/b'\n").starts_with("agent.toml:2: "));
    assert!(error_of("\n\n[spool\n").starts_with("agent.toml:3: "));
}

#[test]
fn only_the_default_file_is_optional() {
    let dir = tempfile::tempdir().unwrap();
    let named = dir.path().join("agent.toml");
    let error = Config::read(Some(&named)).unwrap_err().to_string();
    expect!["cannot read the configuration FILE"]
        .assert_eq(&error.replace(named.to_str().unwrap(), "FILE"));
    assert!(Config::read(Some(dir.path())).is_err());

    std::fs::write(&named, b"socket = '/a'\nstate_dir = '\xff'\n").unwrap();
    let error = Config::read(Some(&named)).unwrap_err();
    assert!(format!("{error:#}").contains("UTF-8"), "{error:#}");

    std::fs::write(&named, "socket = '/a'\n").unwrap();
    assert_eq!(Config::read(Some(&named)).unwrap().socket, Path::new("/a"));
    if !Path::new(DEFAULT_FILE).exists() {
        assert_eq!(Config::read(None).unwrap(), Config::default());
    }
}
