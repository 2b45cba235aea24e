//! Reads the nodes' journals for a post-mortem, over ssh and all at the same time.
//!
//! journalctl selects the lines by indexed fields, and `fold.pl` folds them on the node. So a storm of
//! lines costs time, but hides no other line.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use facts::journal::JournalEvent;
use facts::journal::past::{NodePast, Past};
use facts::parse::journal::FIELDS;
use facts::parse::past::{self, tagged};
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::direct;
use crate::ssh::{self, Node, Shell, SshError};

/// The time limit of a script on the node. What it has printed by then is used.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(240);
const SSH_TIMEOUT: Duration = Duration::from_secs(255);
/// The limit of a script's output, below that of ssh.
const MAX_BYTES: usize = 30 << 20;
/// The last line of a script that ran to its end.
const END: &str = "script end\n";

const FOLD: &str = include_str!("fold.pl");
/// The selections of journalctl. Each has limits of its own, so that a storm in one leaves time for
/// the others.
const SOURCES: [&str; 6] = [
    "_UID=0 -t corosync -t corosync-qdevice",
    "_UID=0 -t pmxcfs -t watchdog-mux -t pve-ha-lrm -t pve-ha-crm -t systemd-logind -t systemd-pstore",
    "_PID=1",
    "_TRANSPORT=kernel -p 0..4",
    "_UID=0 -p 0..4",
    "_TRANSPORT=kernel -p 5..6",
];

/// Prints the tagged lines of [`past`]. It does not touch `/etc/pve`, which can hang.
const SURVEY: &str = r#"journalctl -q --no-pager --list-boots -o json | sed 's/^/boots /'
{
  readlink /etc/localtime | sed -n 's|.*/zoneinfo/|zone |p'
  test -e "/run/log/journal/$(cat /etc/machine-id)/system.journal" && sed -n 's/^btime/volatile/p' /proc/stat
  zcat -f /var/log/dpkg.log.2.gz /var/log/dpkg.log.1 /var/log/dpkg.log |
    grep -aE '^[^ ]+ [^ ]+ (install|upgrade|remove) ' | tail -n 5000 | sed 's/^/dpkg /'
  cat /var/log/pve/tasks/index.1 /var/log/pve/tasks/index | tail -n 5000 | sed 's/^/index /'
  head -n 1000 /var/log/pve/tasks/active | sed 's/^/active /'
  find /var/lib/systemd/pstore -name dmesg.txt -printf '\npanic %Ts ' -exec grep -aom1 'Kernel panic - .*' {} ';'; echo
} 2>/dev/null
"#;

/// Reads the journals since `since` into `past`, which can already hold a collector's lines.
pub(super) fn read(nodes: &[Node], since: Timestamp, past: &mut Past) {
    print_progress("reading the journals, which can take a minute");
    let results = ssh::in_parallel(nodes, |node| read_node(node, since));
    print_progress("");

    for (node, result) in nodes.iter().zip(results) {
        let entry = past.nodes.entry(node.name.clone()).or_default();
        match result {
            Ok(mut read) => {
                let lost = entry.lines().filter(|line| !is_in_journal(&read, line));
                read.add(Vec::from_iter(lost.cloned()));
                *entry = read;
            }
            Err(error) => entry.error = Some(error_chain(&error)),
        }
    }
}

/// Whether a collector's line has also reached the node's disk, and so is counted already.
fn is_in_journal(node: &NodePast, line: &JournalEvent) -> bool {
    let Some(time) = line.time.filter(|time| Some(*time) > node.cut_before) else {
        return false;
    };

    let mut boots = node.boots.iter();
    boots.any(|boot| (boot.first..=boot.last).contains(&time))
}

/// Connects to a node, and reads its boots, its logs of packages and tasks, and its journal.
fn read_node(node: &Node, since: Timestamp) -> Result<NodePast, SshError> {
    let shell = node.connect()?;
    let skew_ms = measure_skew_ms(&shell)?;
    let since = Timestamp::from_millisecond(since.as_millisecond() + skew_ms).unwrap_or(since);

    let output = run_script(&shell, &journal_script(since))?;
    let zone = tagged(&output.text, "zone").find_map(|name| TimeZone::get(name).ok());
    let Some(mut read) = past::parse(&output.text, &zone.unwrap_or_else(TimeZone::system)) else {
        let why = "journalctl lists no boots as JSON, which needs Proxmox VE 8 or newer";
        return Err(SshError::Failed(output.error.unwrap_or(why.to_owned())));
    };

    read.boots.retain(|boot| boot.last >= since);
    read.add(past::entries(&output.text));
    read.skew_ms = skew_ms;
    read.error = output.error;
    if !output.text.ends_with(END) {
        read.cut_before = Some(Timestamp::now());
    }
    Ok(read)
}

/// Measures how far the node's clock is at least ahead of ours.
fn measure_skew_ms(shell: &Shell) -> Result<i64, SshError> {
    let began = Timestamp::now();
    let text = shell.run("date '+clock %s%3N'", &[], SCRIPT_TIMEOUT)?;
    let ended = Timestamp::now();

    let mut times = Vec::new();
    for word in tagged(&text, "clock") {
        if let Ok(unix_ms) = word.parse()
            && let Ok(time) = Timestamp::from_millisecond(unix_ms)
        {
            times.push(time);
        }
    }
    Ok(direct::least_skew_ms(&times, began, ended).unwrap_or(0))
}

/// Builds the script that prints all that [`past`] parses.
fn journal_script(since: Timestamp) -> String {
    let since = since.as_second().max(0);
    let query =
        format!("journalctl -qr --no-pager -o json --output-fields={FIELDS} --since @{since}");

    let mut script = format!(
        "{SURVEY}fold() {{ {}; }}\n",
        shell!("perl -e").exact_arg(FOLD)
    );
    for source in SOURCES {
        script += &format!("{query} {source} | fold\n");
    }
    script
}

struct Output {
    text: String,
    /// Why the text can be incomplete.
    error: Option<String>,
}

/// Runs a script at low priority, within limits of time and size.
fn run_script(shell: &Shell, script: &str) -> Result<Output, SshError> {
    let script = format!("echo begin >&2\n{script}echo {END}");
    let limited = format!(
        "{} | head -c {MAX_BYTES}",
        crate::ssh::in_background(&script, SCRIPT_TIMEOUT)
    );
    let output = shell.output(&limited, &[], SSH_TIMEOUT)?;

    // What comes before `begin` is from a login script.
    let errors = String::from_utf8_lossy(&output.stderr);
    let errors = errors.rsplit("begin\n").next().unwrap_or_default();
    let mut error = errors.lines().next().map(str::to_owned);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !text.ends_with(END) {
        error = error.or(Some("its journal is too slow or too large".to_owned()));
    }
    Ok(Output { text, error })
}

/// Overwrites the last line of progress.
fn print_progress(text: &str) {
    if io::stderr().is_terminal() {
        // The answer does not depend on this notice.
        let _ = write!(io::stderr(), "\r{text:50}\r");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_that_stops_early_or_complains_is_incomplete() {
        let error = |script| run_script(&Shell::Local, script).unwrap().error;
        assert_eq!(error("true\n"), None);
        assert_eq!(error("echo damaged >&2\n").as_deref(), Some("damaged"));
        assert!(error("exit\n").is_some());
    }

    /// Folds what a Perl program prints with `line(SECOND, MESSAGE)`, newest first.
    fn fold(program: &str) -> NodePast {
        let line = r#"sub line { printf qq({"__CURSOR":"c%d","__REALTIME_TIMESTAMP":"%d000000","_BOOT_ID":"a","_TRANSPORT":"kernel","SYSLOG_FACILITY":"0","SYSLOG_IDENTIFIER":"kernel","PRIORITY":"4","MESSAGE":"%s"}\n), $n++, @_ }"#;
        let perl = |program: &str| shell!("perl -e").exact_arg(program).to_string();
        let script = format!(
            "echo 'boots []'; {} 2>&- | {}\n",
            perl(&format!("{line} {program}")),
            perl(FOLD)
        );

        let output = run_script(&Shell::Local, &script).unwrap();
        assert_eq!(output.error, None);
        let mut node = past::parse(&output.text, &TimeZone::UTC).unwrap();
        node.add(past::entries(&output.text));
        node
    }

    #[test]
    fn storm_is_folded_and_hides_nothing() {
        let node = fold(r#"line(30_000 - $_, "packet $_ dropped") for 0..24_999; line(9, "rare")"#);

        let mut found = Vec::new();
        for line in node.lines() {
            let fold = node.fold_of(line);
            found.push((line.time.unwrap().as_second(), fold.count, fold.span_ms));
        }
        assert_eq!(
            found,
            [(9, 1, 0), (5_001, 24_999, 24_999_000), (30_000, 1, 0)]
        );
        assert_eq!(node.cut_before, None);
    }

    #[test]
    fn changes_of_state_are_not_folded() {
        let node = fold(r#"line(100 - $_, "eno1: NIC Link is Down") for 1..9"#);
        assert_eq!(node.lines().count(), 9);
    }

    #[test]
    fn endless_shapes_are_cut_and_say_so() {
        let node = fold(r#"line(30_000 - $_, "x$_") for 1..20_000"#);
        assert_eq!(node.cut_before, node.lines().next().unwrap().time);
    }
}
