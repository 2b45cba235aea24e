//! `/etc/network/interfaces`, the files that it includes, and `interfaces.new`, which replaces it
//! at the next boot of Proxmox VE.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Mutex;

use facts::network::interfaces::{Configuration, IncludeLine, Interfaces, LastApplied};
use facts::parse::interfaces::parse_onto;
use facts::report::reading::Reading;
use facts::text::{BadLine, Line};
use jiff::Timestamp;

use crate::host::Host;
use crate::host::secret::redact_file;
use crate::process::lock::locked;
use crate::source::reading_builder::ReadingBuilder;

const CURRENT: &str = "etc/network/interfaces";
const PENDING: &str = "etc/network/interfaces.new";
pub(crate) const FILES: &[&str] = &[CURRENT, PENDING, "etc/network/interfaces.d/"];

/// The only directory in which included files are read. A capture holds no others, and Proxmox VE
/// writes none elsewhere.
const INCLUDE_DIR: &str = "etc/network/";
/// The maximum number of files in one configuration. More are reported as a problem.
const MAX_FILES: usize = 200;
/// ifupdown2 writes this file at the end of each run. Only its time is used.
const STATE: &str = "run/network/ifstatenew";

static LAST_RUN: Mutex<Option<Run>> = Mutex::new(None);

/// A run of ifupdown2.
struct Run {
    at: Timestamp,
    /// The configuration that it applied. `None` if the files were edited before they were read.
    applied: Option<Configuration>,
}

impl Run {
    fn new(at: Timestamp, current: &Configuration, edited_at: Option<Timestamp>) -> Self {
        let applied = (edited_at <= Some(at)).then(|| current.clone());
        Self { at, applied }
    }

    fn compare(&self, current: &Configuration) -> LastApplied {
        match &self.applied {
            Some(applied) if applied == current => LastApplied::Same,
            Some(applied) => LastApplied::Earlier(Box::new(applied.clone())),
            None => LastApplied::Unknown,
        }
    }
}

/// Reads the network configuration. Returns `Absent` if this node does not use
/// `/etc/network/interfaces`.
pub(crate) fn collect(host: &Host) -> Reading<Interfaces> {
    let mut builder = ReadingBuilder::default();
    let current = read_configuration(host, &mut builder, CURRENT);
    let pending = read_configuration(host, &mut builder, PENDING);
    let is_used = current.is_some() || pending.is_some();
    let mut reading = builder.finish(is_used.then_some(Interfaces { current, pending }));

    if let Reading::Known {
        value, problems, ..
    } = &mut reading
        && let Some(current) = &mut value.current
        && problems.is_empty()
        && !host.is_captured()
    {
        let mut last_run = locked(&LAST_RUN);
        current.last_applied = last_applied(host, &mut last_run, current);
    }
    reading
}

/// Returns how `current` relates to the configuration that ifupdown2 last applied. Remembers the
/// files after each run of ifupdown2, so that an edit in place can be compared with them.
fn last_applied(host: &Host, last_run: &mut Option<Run>, current: &Configuration) -> LastApplied {
    let Some(at) = host.written_at(STATE) else {
        return LastApplied::Same;
    };

    last_run.take_if(|run| run.at != at);
    let run = last_run.get_or_insert_with(|| {
        let times = current
            .files
            .iter()
            .filter_map(|file| host.written_at(file));
        Run::new(at, current, times.max())
    });
    run.compare(current)
}

/// Returns all files of the current and the pending configuration.
pub(crate) fn files(host: &Host) -> Vec<String> {
    let reading = collect(host);
    let Some(Interfaces { current, pending }) = reading.known() else {
        return Vec::new();
    };
    [current, pending]
        .into_iter()
        .flatten()
        .flat_map(|configuration| configuration.files.iter().cloned())
        .collect()
}

/// Reads a file and everything that it includes, recursively. Each file is read once, so cycles
/// end.
fn read_configuration(
    host: &Host,
    builder: &mut ReadingBuilder,
    file: &str,
) -> Option<Configuration> {
    let first = builder.or_record_error(file, host.read(file))?;
    let mut configuration = Configuration::default();
    let read = parse_onto(
        &mut configuration,
        file,
        &without_secrets(file, &first.text),
    );
    builder.accept_parsed(&first, read)?;

    let mut named = BTreeSet::from([file.to_owned()]);
    let mut followed = 0;
    while let Some(source) = configuration.sources.get(followed).cloned() {
        followed += 1;
        for path in included_files(host, builder, &source) {
            if named.len() >= MAX_FILES {
                refuse_include(builder, &source, "it names too many files");
                return Some(configuration);
            }
            if named.insert(path.clone()) {
                read_included(host, builder, &mut configuration, &path, &source);
            }
        }
    }
    Some(configuration)
}

/// Redacts secrets such as Wi-Fi passwords, because the report leaves the node.
fn without_secrets<'a>(path: &str, text: &'a str) -> Cow<'a, str> {
    redact_file(path, text).0
}

/// Parses one file that a `source` line includes into `configuration`.
fn read_included(
    host: &Host,
    builder: &mut ReadingBuilder,
    configuration: &mut Configuration,
    path: &str,
    source: &IncludeLine,
) {
    match builder.or_record_error(path, host.read(path).map(Some)) {
        Some(Some(text)) if !text.text.trim().is_empty() => {
            let read = parse_onto(configuration, path, &without_secrets(path, &text.text));
            builder.accept_parsed(&text, read);
        }
        Some(None) => refuse_include(builder, source, "there is no such file"),
        // An empty file is not an error, and read errors are already recorded.
        _ => {}
    }
}

/// Returns the files that a `source` line includes. The last path component can contain `*`.
fn included_files(host: &Host, builder: &mut ReadingBuilder, source: &IncludeLine) -> Vec<String> {
    let path = match source.pattern.strip_prefix('/') {
        Some(path) => path.to_owned(),
        // As in ifupdown, a relative path starts at the directory of the including file.
        None => match source.file.rsplit_once('/') {
            Some((dir, _)) => format!("{dir}/{}", source.pattern),
            None => source.pattern.clone(),
        },
    };
    let path = path.trim_end_matches('/');
    let (dir, last) = path.rsplit_once('/').unwrap_or(("", path));
    let dir_to_list = if source.directory { path } else { dir };

    let has_dots = path.split('/').any(|part| part == ".." || part == ".");
    if !format!("{path}/").starts_with(INCLUDE_DIR) || has_dots || dir_to_list.contains('*') {
        refuse_include(
            builder,
            source,
            "only files below /etc/network are followed",
        );
        return Vec::new();
    }
    if !source.directory && !last.contains('*') {
        return vec![path.to_owned()];
    }

    let pattern = glob::Pattern::new(last);
    let mut paths = Vec::new();
    for name in builder
        .or_record_error(dir_to_list, host.list(dir_to_list))
        .unwrap_or_default()
    {
        let is_included = if source.directory {
            is_run_parts_name(&name)
        } else {
            !name.starts_with('.') && pattern.as_ref().is_ok_and(|pattern| pattern.matches(&name))
        };
        if is_included {
            paths.push(format!("{dir_to_list}/{name}"));
        }
    }
    paths
}

/// Returns whether run-parts accepts this file name. It skips `x.dpkg-old` and `x~`.
fn is_run_parts_name(name: &str) -> bool {
    name.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Records a problem with a `source` line.
fn refuse_include(builder: &mut ReadingBuilder, source: &IncludeLine, why: &str) {
    let line = Line {
        number: source.line_number,
        text: &source.pattern,
    };
    builder.record_bad_line(&source.file, BadLine::new(line, why));
}

#[cfg(test)]
mod tests {
    use std::fs;

    use facts::report::reading::ReadProblem;

    use super::*;

    /// Reads a tree of these files, and returns the value and the problems.
    #[track_caller]
    fn read(files: &[(&str, &str)]) -> (Interfaces, Vec<ReadProblem>) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let full = root.path().join("etc/network").join(path);
            fs::create_dir_all(full.parent().unwrap()).unwrap();
            fs::write(full, text).unwrap();
        }
        match collect(&Host::captured(root.path()).unwrap()) {
            Reading::Known {
                value, problems, ..
            } => (value, problems),
            other => panic!("{other:?}"),
        }
    }

    fn files(configuration: Option<Configuration>) -> Vec<String> {
        configuration.unwrap().files
    }

    #[test]
    fn edit_is_compared_with_the_last_run() {
        let root = tempfile::tempdir().unwrap();
        let host = Host::captured(root.path()).unwrap();
        let write = |path: &str, text: &str, second: u64| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            let at = std::time::UNIX_EPOCH + std::time::Duration::from_secs(second);
            fs::File::open(path).unwrap().set_modified(at).unwrap();
        };
        let current = || collect(&host).known().unwrap().current.clone().unwrap();
        let mut run = None;

        write(CURRENT, "iface a\n", 10);
        let first = current();
        assert_eq!(last_applied(&host, &mut run, &first), LastApplied::Same);
        write(STATE, "", 20);
        assert_eq!(last_applied(&host, &mut run, &first), LastApplied::Same);

        write(CURRENT, "iface a\n mtu 9000\n", 30);
        let earlier = LastApplied::Earlier(Box::new(first));
        assert_eq!(last_applied(&host, &mut run, &current()), earlier);
        let after_restart = last_applied(&host, &mut None, &current());
        assert_eq!(after_restart, LastApplied::Unknown);

        write(STATE, "", 40);
        assert_eq!(last_applied(&host, &mut run, &current()), LastApplied::Same);
    }

    #[test]
    fn reads_only_included_files() {
        let (found, problems) = read(&[
            ("interfaces", "auto lo\nsource interfaces.d/*.cfg\n"),
            ("interfaces.d/a.cfg", "iface a inet manual\n"),
            ("interfaces.d/empty.cfg", ""),
            ("interfaces.d/sdn", "iface vnet1\n"),
        ]);
        assert_eq!(problems, []);
        assert_eq!(
            files(found.current),
            [CURRENT, "etc/network/interfaces.d/a.cfg"]
        );
        assert_eq!(found.pending, None);
    }

    #[test]
    fn includes_of_interfaces_new_are_resolved_separately() {
        let (found, problems) = read(&[
            (
                "interfaces",
                "auto lo\nsource /etc/network/interfaces.d/*\n",
            ),
            (
                "interfaces.new",
                "auto lo eno1\nsource-directory /etc/network/interfaces.d\n",
            ),
            ("interfaces.d/sdn", "iface vnet1\n"),
        ]);
        assert_eq!(problems, []);
        let pending = found.pending.unwrap();
        assert_eq!(pending.files, [PENDING, "etc/network/interfaces.d/sdn"]);
        assert!(pending.interface("eno1").unwrap().auto);
    }

    #[test]
    fn cyclic_includes_and_paths_outside_etc_network_are_not_followed() {
        let (found, problems) = read(&[
            (
                "interfaces",
                "source /etc/network/interfaces\nsource ../../etc/shadow\nsource gone\nsource interfaces.d/x\n",
            ),
            ("interfaces.d/x", "source /etc/network/interfaces.d/*\n"),
        ]);
        assert_eq!(
            files(found.current),
            [CURRENT, "etc/network/interfaces.d/x"]
        );
        let actual: Vec<_> = problems.iter().map(|problem| problem.line_number).collect();
        assert_eq!(actual, [Some(2), Some(3)]);
    }

    #[test]
    fn reports_unreadable_include_and_keeps_the_rest() {
        let (found, problems) = read(&[
            (
                "interfaces",
                "iface vmbr0 inet manual\nsource interfaces.d/*\n",
            ),
            ("interfaces.d/page", "<html>\n"),
        ]);
        assert_eq!(problems.len(), 1);
        assert_eq!(files(found.current), [CURRENT]);
    }

    #[test]
    fn missing_interfaces_file_is_reported_as_absent() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(
            collect(&Host::captured(root.path()).unwrap()),
            Reading::Absent
        );
    }
}
