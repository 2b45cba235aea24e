use config_file::Settings as _;
use expect_test::{Expect, expect};
use facts::text::error_chain;

use super::*;

const EXAMPLE: &str = include_str!("../../../packaging/agent.toml");

fn parse(text: &str) -> Result<Config, SettingsError> {
    config_file::parse(Path::new("agent.toml"), text)
}

/// Checks the complete error message for `text`.
#[track_caller]
fn check_wrong(text: &str, expect: &Expect) {
    expect.assert_eq(&format!("{}\n", parse(text).unwrap_err()));
}

/// Checks the start of the error message, which names the line and the key.
#[track_caller]
fn check_names(text: &str, expect: &str) {
    let message = parse(text).unwrap_err().to_string();
    assert!(message.starts_with(expect), "{message}");
}

#[test]
fn example_lists_every_key_with_its_default() {
    let mut known = Config::KEYS.to_vec();
    known.sort_unstable();
    assert_eq!(config_file::keys_in(EXAMPLE), known);
    assert_eq!(parse(EXAMPLE).unwrap(), Config::default());
    assert!(EXAMPLE.starts_with(&format!("# {DEFAULT_FILE}: ")));
}

#[test]
fn configured_values_override_the_defaults() {
    assert_eq!(parse("").unwrap(), Config::default());
    let text = "state_dir = '/srv/q'\nsocket='/run/q.sock'\nspool.max_mib = 0x20\n[journal]\n\
                namespace = 'lab-1'\n[sources]\n\
                disabled = ['ceph', 'lldp', 'ceph']\n";
    let expect = Config {
        state_dir: PathBuf::from("/srv/q"),
        socket: PathBuf::from("/run/q.sock"),
        journal_directory: None,
        journal_namespace: Some("lab-1".to_owned()),
        spool_max_mib: 32,
        sources_disabled: vec![Family::Ceph, Family::Lldp],
        tests_echo: true,
        guests_count_frames: true,
    };
    assert_eq!(parse(text).unwrap(), expect);
}

#[test]
fn journal_directory_conflicts_with_namespace() {
    let directory = "journal.directory = '/var/log/journal'\n";
    assert!(parse(directory).is_ok());
    let both = format!("{directory}journal.namespace = 'lab-1'\n");
    check_names(&both, "agent.toml:2: `journal.namespace`");
}

#[test]
fn all_errors_are_reported_with_their_lines() {
    check_wrong(
        "sokcet = '/run/x'\n\
         max_mib = 3\n\
         state_dir = 'relative'\n\
         [journal]\n\
         namespaces = 'x'\n\
         directory = 7\n\
         [spool]\n\
         max_mib = 0\n\
         [sources]\n\
         disabled = ['cehp']\n\
         [collector]\n\
         address = 'x'\n",
        &expect![[r#"
            agent.toml:1: unknown key `sokcet`; did you mean `socket`? Known keys: state_dir, socket, journal.directory, journal.namespace, spool.max_mib, sources.disabled, tests.echo, guests.count_frames
            agent.toml:2: unknown key `max_mib`; did you mean `spool.max_mib`? Known keys: state_dir, socket, journal.directory, journal.namespace, spool.max_mib, sources.disabled, tests.echo, guests.count_frames
            agent.toml:3: `state_dir` must be an absolute path in quotes, and is "relative"
            agent.toml:5: unknown key `journal.namespaces`; did you mean `journal.namespace`? Known keys: state_dir, socket, journal.directory, journal.namespace, spool.max_mib, sources.disabled, tests.echo, guests.count_frames
            agent.toml:6: `journal.directory` must be an absolute path in quotes, and is a number
            agent.toml:8: `spool.max_mib` must be a whole number of MiB from 1 to 1024, and is 0
            agent.toml:10: `sources.disabled` has the unknown source "cehp"; did you mean "ceph"? Known sources: bonds, links, bridges, routes, interfaces, corosync, corosync_conf, cmap, quorumtool, members, ha, guests, tasks, storage, certificates, packages, lldp, ovs, ceph, journal, power, boot, time, host, agent, tests, guest_ports, logins, rehearsal
            agent.toml:11: unknown key `collector`. Known keys: state_dir, socket, journal.directory, journal.namespace, spool.max_mib, sources.disabled, tests.echo, guests.count_frames
        "#]],
    );
}

#[test]
fn value_of_wrong_type_or_out_of_range_is_rejected() {
    for (key, text) in [
        ("spool", "spool = 3"),
        ("spool.max_mib", "spool.max_mib = 1025"),
        ("spool.max_mib", "spool.max_mib = -1"),
        ("spool.max_mib", "spool.max_mib = 1.5"),
        ("spool.max_mib", "spool.max_mib = '16'"),
        ("spool.max_mib", "spool.max_mib = 99999999999"),
        ("state_dir", "state_dir = ''"),
        ("sources.disabled", "sources.disabled = 'ceph'"),
        ("sources.disabled", "sources.disabled = [3]"),
        ("journal.namespace", "journal.namespace = 'a/b'"),
        ("journal.namespace", "journal.namespace = ['a']"),
    ] {
        check_names(text, &format!("agent.toml:1: `{key}` "));
    }
    let long = format!("socket = '/{}'", "x".repeat(107));
    check_wrong(
        &long,
        &expect![[r#"
            agent.toml:1: `socket` must be a path of at most 107 bytes, and has 108
        "#]],
    );
}

#[test]
fn syntax_error_names_its_line() {
    check_names("socket = '/a'\nsocket = '/b'\n", "agent.toml:2: ");
    check_names("\n\n[spool\n", "agent.toml:3: ");
}

#[test]
fn only_the_default_file_is_optional() {
    let dir = tempfile::tempdir().unwrap();
    let named = dir.path().join("agent.toml");
    let error = Config::read(Some(&named)).unwrap_err();
    assert!(
        matches!(&error, SettingsError::Read { path, .. } if *path == named),
        "{error}"
    );
    assert!(Config::read(Some(dir.path())).is_err());
    std::fs::write(&named, b"socket = '/a'\nstate_dir = '\xff'\n").unwrap();
    let error = Config::read(Some(&named)).unwrap_err();
    let message = error_chain(&error);
    expect!["cannot read the configuration FILE: line 2 is not UTF-8"]
        .assert_eq(&message.replace(named.to_str().unwrap(), "FILE"));
    std::fs::write(&named, "socket = '/a'\n").unwrap();
    assert_eq!(Config::read(Some(&named)).unwrap().socket, Path::new("/a"));
    if !Path::new(DEFAULT_FILE).exists() {
        assert_eq!(Config::read(None).unwrap(), Config::default());
    }
}
