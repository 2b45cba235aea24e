//! Reads the nodes' journals for a post-mortem, over ssh and all at the same time.
//!
//! journalctl selects the lines on the node, by indexed fields, and every query has a limit. A first
//! round reads what shows outages, and the end of each boot. A second reads more around the outages.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use facts::name::NodeName;
use facts::parse::journal::FIELDS;
use facts::parse::past::{self, OUTAGE_PHRASES, tagged};
use facts::past::{NodePast, Past};
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use judge::why::Window;

use crate::direct;
use crate::ssh::{self, Node, Shell, SshError};

/// The time limit of a script on the node. What it has printed by then is used.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(120);
const SSH_TIMEOUT: Duration = Duration::from_secs(135);
/// The limit of a script's output, below that of ssh.
const MAX_BYTES: usize = 30 << 20;
/// The most lines of one search for outages.
const MAX_MARKERS: usize = 5_000;
/// The most lines of any other query over weeks.
const MAX_RARE: usize = 1_000;
/// The most lines of one source around one time.
const MAX_NEAR: usize = 300;
/// The most boots whose last lines are read.
const MAX_BOOTS: usize = 30;

const DAEMONS: &str = "-t corosync -t corosync-qdevice -t pmxcfs -t watchdog-mux -t pve-ha-lrm \
    -t pve-ha-crm -t systemd-logind -t systemd-pstore -t systemd-shutdown";
const KERNEL_WARNINGS: &str = "_TRANSPORT=kernel -p 0..4";
const ROOT_WARNINGS: &str = "_UID=0 -p 0..4";
/// Each is read with a limit of its own, so that a storm in one cannot hide the others.
const SOURCES: [&str; 5] = [
    KERNEL_WARNINGS,
    "_TRANSPORT=kernel -p 5..6",
    DAEMONS,
    "_PID=1",
    ROOT_WARNINGS,
];

/// Prints the tagged lines of [`past`]. It does not touch `/etc/pve`, which can hang.
const SURVEY: &str = r#"journalctl -q --no-pager --list-boots -o json | sed 's/^/boots /'
{
  readlink /etc/localtime | sed -n 's|.*/zoneinfo/|zone |p'
  test -e "/run/log/journal/$(cat /etc/machine-id)/system.journal" && sed -n 's/^btime/volatile/p' /proc/stat
  zcat -f /var/log/dpkg.log.2.gz /var/log/dpkg.log.1 /var/log/dpkg.log |
    grep -aE '^[^ ]+ [^ ]+ (install|upgrade|remove) ' | tail -n 5000 | sed 's/^/dpkg /'
  cat /var/log/pve/tasks/index.1 /var/log/pve/tasks/index |
    grep -aE ':(vzdump|qmigrate|vzmigrate):' | tail -n 2000 | sed 's/^/index /'
  head -n 1000 /var/log/pve/tasks/active | sed 's/^/active /'
} 2>/dev/null
"#;

/// The nodes that answered.
#[derive(Debug, Default)]
pub(super) struct Journals {
    shells: BTreeMap<NodeName, Shell>,
}

impl Journals {
    /// Finds the boots and the signs of outages since `since`.
    pub(super) fn survey(nodes: &[Node], since: Timestamp, past: &mut Past) -> Self {
        let results = in_parallel_with_progress("searching the journals", nodes, |node| {
            survey_node(node, since)
        });

        let mut journals = Self::default();
        for (node, result) in nodes.iter().zip(results) {
            let entry = past.nodes.entry(node.name.clone()).or_default();
            match result {
                Ok((shell, mut read)) => {
                    read.add(entry.lines().cloned());
                    *entry = read;
                    journals.shells.insert(node.name.clone(), shell);
                }
                Err(error) => entry.error = Some(error_chain(&error)),
            }
        }
        journals
    }

    /// Reads each node's journal in its time windows around the outages, and adds the lines to
    /// `past`.
    pub(super) fn read_windows(&self, windows: &BTreeMap<NodeName, Vec<Window>>, past: &mut Past) {
        let shells = Vec::from_iter(&self.shells);
        let outputs =
            in_parallel_with_progress("reading around the outages", &shells, |(name, shell)| {
                let windows = windows.get(*name).into_iter().flatten();
                run_journal_script(shell, &String::from_iter(windows.map(window_queries)))
            });

        for ((name, _), output) in shells.into_iter().zip(outputs) {
            add_output(past.nodes.entry(name.clone()).or_default(), output);
        }
    }
}

/// Connects to a node, and reads its boots, the signs of outages since `since`, and the last lines
/// of each boot.
fn survey_node(node: &Node, since: Timestamp) -> Result<(Shell, NodePast), SshError> {
    let shell = node.connect()?;
    let skew_ms = measure_skew_ms(&shell)?;
    let since = Timestamp::from_millisecond(since.as_millisecond() + skew_ms).unwrap_or(since);

    let output = run_journal_script(&shell, &survey_script(since))?;
    let zone = tagged(&output.text, "zone").find_map(|name| TimeZone::get(name).ok());
    let Some(mut read) = past::parse(&output.text, &zone.unwrap_or_else(TimeZone::system)) else {
        let why = "journalctl lists no boots as JSON, which needs Proxmox VE 8 or newer";
        return Err(SshError::Failed(output.error.unwrap_or(why.to_owned())));
    };
    read.skew_ms = skew_ms;
    read.cut_before = truncated_before(&output.text);

    // The last boot before the period shows how its first one came about.
    let older = read.boots.iter().rposition(|boot| boot.first < since);
    read.boots.drain(..older.unwrap_or(0));
    add_output(&mut read, Ok(output));

    let boot_ends = run_journal_script(&shell, &boot_end_queries(&read));
    add_output(&mut read, boot_ends);
    Ok((shell, read))
}

/// Returns the queries for the last lines of each boot that has ended.
fn boot_end_queries(node: &NodePast) -> String {
    let mut script = String::new();
    for boot in node.boots.iter().rev().skip(1).take(MAX_BOOTS) {
        for source in SOURCES {
            let selection = format!("{} {source}", shell!("-b {}", boot.id));
            script += &newest_lines_query(MAX_NEAR, &selection);
        }
    }
    script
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

/// Builds the script that lists the boots, and searches the journal for signs of outages since
/// `since`.
fn survey_script(since: Timestamp) -> String {
    let since = format!("--since @{}", since.as_second().max(0));

    let mut script = SURVEY.to_owned();
    for (programs, phrases) in OUTAGE_PHRASES {
        let (programs, phrases) = (programs.join(" -t "), phrases.join("|"));
        script += &newest_lines_query(
            MAX_MARKERS,
            &format!("{since} -t {programs} -g '{phrases}'"),
        );
        script += "echo 'markers end'\n";
    }

    for selection in [
        "_TRANSPORT=kernel -p 0..3",
        "_TRANSPORT=kernel -p 4..4",
        "_TRANSPORT=kernel -p 5..6 -g '^Linux version |^BERT: |^traps: pve|^pve.*: segfault at '",
        "_PID=1 -p 0..5 -g '^(corosync|pve|watchdog-mux)[a-z-]*[.]service'",
        "-t corosync -g 'link: [0-9] is (up|down)'",
    ] {
        script += &newest_lines_query(MAX_RARE, &format!("{since} {selection}"));
    }
    script
}

/// Returns the time before which markers are missing, if a search for them reached its limit.
fn truncated_before(text: &str) -> Option<Timestamp> {
    let (searches, _) = text.rsplit_once("markers end\n")?;

    let mut cut = None;
    for markers in searches.split("markers end\n") {
        if markers.lines().filter(|line| line.starts_with('{')).count() >= MAX_MARKERS {
            cut = cut.max(past::entries(markers).next().and_then(|oldest| oldest.time));
        }
    }
    cut
}

/// Builds the journal queries for the lines before and after one outage.
fn window_queries(window: &Window) -> String {
    let [from, outage, to] = [window.from, window.outage, window.to].map(Timestamp::as_second);
    let mut script = String::new();
    for source in SOURCES {
        script += &newest_lines_query(
            MAX_NEAR,
            &format!("--since @{from} --until @{outage} {source}"),
        );
        script += &format!("j --since @{outage} --until @{to} {source} | head -n {MAX_NEAR}\n");
    }

    // These show what is ordinary on the node.
    for source in [KERNEL_WARNINGS, ROOT_WARNINGS] {
        script += &newest_lines_query(MAX_NEAR, &format!("--until @{from} {source}"));
    }
    script
}

/// Builds a query for the newest `limit` matching lines, oldest first. journalctl stops when `head`
/// has enough.
fn newest_lines_query(limit: usize, selection: &str) -> String {
    format!("j -r {selection} | head -n {limit} | tac\n")
}

struct Output {
    text: String,
    /// Why the text can be incomplete.
    error: Option<String>,
}

/// Runs a script at low priority, within limits of time and size. It can call journalctl as `j`.
fn run_journal_script(shell: &Shell, script: &str) -> Result<Output, SshError> {
    let script = format!(
        "j() {{ journalctl -q --no-pager -o json --output-fields={FIELDS} \"$@\"; }}\n\
         echo begin >&2\n{script}echo 'script end'"
    );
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
    if !text.ends_with("script end\n") {
        error = error.or(Some("its journal is too slow or too large".to_owned()));
    }
    Ok(Output { text, error })
}

/// Adds a script's journal lines to the node's past, and keeps the first error.
fn add_output(node: &mut NodePast, output: Result<Output, SshError>) {
    let error = match output {
        Ok(output) => {
            node.add(past::entries(&output.text));
            output.error
        }
        Err(error) => Some(error_chain(&error)),
    };
    node.error = node.error.take().or(error);
}

/// Does the work for all nodes at the same time, and shows the progress on a terminal.
fn in_parallel_with_progress<N: Sync, T: Send>(
    title: &str,
    nodes: &[N],
    work: impl Fn(&N) -> T + Sync,
) -> Vec<T> {
    let done = AtomicUsize::new(0);
    print_progress(&format!("{title}: 0 of {} nodes", nodes.len()));

    let results = ssh::in_parallel(nodes, |node| {
        let result = work(node);
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        print_progress(&format!("{title}: {done} of {} nodes", nodes.len()));
        result
    });

    print_progress("");
    results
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
        let error = |script| run_journal_script(&Shell::Local, script).unwrap().error;
        assert_eq!(error("true\n"), None);
        assert_eq!(error("echo damaged >&2\n").as_deref(), Some("damaged"));
        assert!(error("exit\n").is_some());
    }
}
