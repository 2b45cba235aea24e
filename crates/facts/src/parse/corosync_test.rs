//! The input and the output of `corosync -t`, corosync's own test of a corosync.conf.
//!
//! The test exits before it takes corosync's lock, binds a socket or writes state. But it does set
//! up logging and read the key, so it gets a copy of the file in which these are turned off.

use crate::corosync::conf::ConfCopy;
use crate::text::lines;

/// The path under which the test reads its standard input.
pub const INPUT: &str = "/proc/self/fd/0";

/// Returns the copy that corosync uses after a boot. pmxcfs starts first, and overwrites the local
/// copy unless that has a higher version, or the cluster's has none (`dcdb_sync_corosync_conf` in
/// src/pmxcfs/dcdb.c, pve-cluster 9.1.17).
pub fn next_copy(cluster: Option<&str>, local: Option<&str>) -> ConfCopy {
    let [cluster, local] = [cluster, local].map(|text| text.and_then(config_version).unwrap_or(0));
    if cluster > 0 && cluster >= local {
        ConfCopy::Cluster
    } else {
        ConfCopy::Local
    }
}

/// Returns the version as pmxcfs reads it: the first one in the text, even in a comment
/// (`cluster_config_version`).
fn config_version(text: &str) -> Option<u64> {
    text.split("config_version").skip(1).find_map(|rest| {
        let value = rest.trim_start().strip_prefix(':')?.trim_start();
        let mut numbers = value.split(|letter: char| !letter.is_ascii_digit());
        numbers.next()?.parse().ok()
    })
}

/// Returns the text to test, with the same line numbers. `is_missing` says whether the directory of
/// a log file is known not to exist; corosync then fails to open the file, as it would at a boot.
///
/// Fails with the reason for a rejection if the file would crash the test, which then writes a dump.
pub fn input(text: &str, is_missing: impl Fn(&str) -> bool) -> Result<String, String> {
    let mut overrides = vec![
        ("to_syslog", "no"),
        ("to_stderr", "yes"),
        ("blackbox", "off"),
    ];
    let (mut input, mut depth, mut has_inline_key) = (String::new(), 0_i64, false);
    for line in lines(text) {
        let mut copy = line.text;
        match line.key_value() {
            _ if line.text.trim_start().starts_with('#') => {}
            _ if line.text.contains('{') => depth += 1,
            Some(("config_version", value)) if value.parse::<u64>().is_err() => {
                let number = line.number;
                return Err(format!("line {number}: config_version is not a number"));
            }
            Some(("logfile", path)) => {
                if !path
                    .rsplit_once('/')
                    .is_some_and(|(dir, _)| is_missing(dir))
                {
                    copy = "logfile: /dev/null";
                }
            }
            Some(("key", _)) => has_inline_key = true,
            Some((_, "yes" | "no" | "on" | "off")) => {}
            // An override would hide an invalid value.
            Some((key, _)) => overrides.retain(|(known, _)| *known != key),
            None => depth -= i64::from(line.text.contains('}')),
        }
        input.extend([copy, "\n"]);
    }

    // With unbalanced braces, corosync exits before any of this matters.
    if depth == 0 {
        input.push_str("logging {\n");
        for (key, value) in overrides {
            input.extend([key, ": ", value, "\n"]);
        }
        input.push_str("}\n");
        if !has_inline_key {
            input.push_str("totem {\nkeyfile: /dev/zero\n}\n");
        }
    }
    Ok(input)
}

/// Extracts the reason from the output of a test that failed.
pub fn rejection(output: &str) -> String {
    let line = output
        .lines()
        .map(str::trim)
        .rfind(|line| !line.is_empty() && !line.contains("Engine exiting"))
        .unwrap_or("no reason given");

    // Lines of the logger start with a time and a subsystem: `… error   [MAIN  ] `.
    let message = line.split_once("] ").map_or(line, |(_, message)| message);
    let message = Vec::from_iter(message.split_whitespace()).join(" ");

    message
        .replace(&format!("parser error: {INPUT}:"), "line ")
        .trim_start_matches("parse error in config: ")
        .trim_end_matches('.')
        .chars()
        .take(crate::journal::MAX_MESSAGE_CHARS)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_copy_is_used_unless_the_local_one_is_newer() {
        let copy = |cluster, local| next_copy(cluster, Some(local));
        let (seven, eight) = ("config_version: 7", "config_version :\t8 # new");
        assert_eq!(copy(Some(eight), seven), ConfCopy::Cluster);
        assert_eq!(copy(Some(seven), seven), ConfCopy::Cluster);
        assert_eq!(copy(Some(seven), "garbage"), ConfCopy::Cluster);
        assert_eq!(next_copy(Some(seven), None), ConfCopy::Cluster);
        assert_eq!(copy(Some(seven), eight), ConfCopy::Local);
        assert_eq!(copy(Some("totem {"), "totem {"), ConfCopy::Local);
        assert_eq!(copy(None, seven), ConfCopy::Local);
        let commented = "# config_version: 6\nconfig_version: 8";
        assert_eq!(copy(Some(commented), seven), ConfCopy::Local);
    }

    #[test]
    fn input_has_no_side_effects_and_hides_no_mistake() {
        let text = "logging {\n logfile: /var/log/a/b\n to_syslog: yes\n to_stderr: yse\n}";
        assert_eq!(
            input(text, |_| false).unwrap(),
            "logging {\nlogfile: /dev/null\n to_syslog: yes\n to_stderr: yse\n}\n\
             logging {\nto_syslog: no\nblackbox: off\n}\ntotem {\nkeyfile: /dev/zero\n}\n"
        );
        let missing = input(text, |dir| dir == "/var/log/a").unwrap();
        assert!(missing.starts_with(text));
        assert_eq!(input("totem {\n", |_| false).unwrap(), "totem {\n");
        assert!(input("totem {\nconfig_version: 3 # new\n}\n", |_| false).is_err());
    }

    /// The outputs are those of corosync 3.1.7.
    #[test]
    fn rejection_is_the_last_error() {
        let typo = "\
Dec 26 11:12:54.106 error   [MAIN  ] parse error in config: The Knet link mode \"pasive\" specified is invalid.  It must be active, passive or rr.
Dec 26 11:12:54.110 error   [MAIN  ] Corosync Cluster Engine exiting with status 8 at main.c:1445.
";
        assert_eq!(
            rejection(typo),
            "The Knet link mode \"pasive\" specified is invalid. It must be active, passive or rr"
        );
        let brace = "parser error: /proc/self/fd/0:19: Unexpected closing brace\n";
        assert_eq!(rejection(brace), "line 19: Unexpected closing brace");
        assert_eq!(rejection(""), "no reason given");
    }
}
