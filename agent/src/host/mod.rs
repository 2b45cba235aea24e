//! The agent's access to the machine: reads files, lists directories and runs commands, all below a
//! root. It writes only the agent's own files.
//!
//! The root is `/` on a live node, or a captured tree with command outputs in `commands/`
//! (docs/reference/agent.md). So the same code examines a support bundle and a live node.

mod command;
pub(crate) mod dir_watcher;
mod file;
mod hang_guard;
mod mounts;
pub(crate) mod netlink;
pub(crate) mod notify;
mod pmxcfs;
pub(crate) mod reader;
pub(crate) mod secret;
mod socket;
pub(crate) mod state_file;
pub(crate) mod stream;
mod timeouts;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use facts::name::NodeName;
use facts::proxmox::pve_version::PveVersion;
use facts::report::read_error::{ReadError, ReadErrorKind};
use jiff::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(crate) use command::{HostCommand, ToolOutput, is_denial};
pub(crate) use file::write_and_sync;
pub(crate) use socket::ObjectEnd;
pub(crate) use timeouts::Timeouts;

use file::FileStatus;
use hang_guard::{HangError, StuckProcess};
use reader::{Operation, Request};
use timeouts::Resource;

#[derive(Debug, thiserror::Error)]
pub(crate) enum HostError {
    #[error("{path} cannot be read")]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {path}")]
    Write { path: PathBuf, source: io::Error },
    #[error("{path} is larger than {} MiB", file::MAX_TEXT_BYTES >> 20)]
    TooLarge { path: PathBuf },
    #[error("{what} did not answer within {} s", after.as_secs_f32())]
    Deadline { what: String, after: Duration },
    #[error("{what} was skipped, because {on} did not answer before")]
    Hangs { what: String, on: String },
    #[error("/etc/pve is empty: pmxcfs has not mounted it (`systemctl status pve-cluster`)")]
    NotMounted,
    #[error("{what} was skipped, because too many other commands hang")]
    Busy { what: String },
    #[error("{command} cannot be run")]
    Run { command: String, source: io::Error },
    /// The error of the child process, or of an earlier run of the same command.
    #[error(transparent)]
    Relayed(ReadError),
}

impl HostError {
    fn from_hang(error: HangError, what: &str, on: &Resource, timeouts: &Timeouts) -> Self {
        let what = what.to_owned();
        match error {
            HangError::Hangs => Self::Hangs {
                what,
                on: on.name.clone(),
            },
            HangError::Late => Self::Deadline {
                what,
                after: timeouts.deadline(),
            },
            HangError::Broken(source) => Self::Read {
                path: what.into(),
                source,
            },
        }
    }
}

impl From<&HostError> for ReadError {
    fn from(error: &HostError) -> Self {
        let kind = match error {
            HostError::Deadline { .. } | HostError::Hangs { .. } => ReadErrorKind::Timeout,
            HostError::TooLarge { .. } => ReadErrorKind::TooLarge,
            HostError::Read { source, .. }
            | HostError::Write { source, .. }
            | HostError::Run { source, .. } => source.kind().into(),
            HostError::NotMounted | HostError::Busy { .. } => ReadErrorKind::Other,
            HostError::Relayed(error) => error.kind,
        };
        Self::caused_by(kind, error)
    }
}

const COROSYNC: &str = "corosync";
const CEPH: &str = "ceph";

/// The contents of a file or the output of a command, with its origin and the time of reading.
#[derive(Debug)]
pub(crate) struct RawText {
    /// The origin, as a relative path such as `proc/net/bonding/bond0` or `commands/ip_-j_-d_addr`.
    pub(crate) source: String,
    /// The contents. Invalid UTF-8, which can occur in interface and switch names, is replaced.
    pub(crate) text: String,
    pub(crate) at: Timestamp,
}

/// A file that may be too large to hold in memory.
#[derive(Debug)]
pub(crate) struct LongFile<R> {
    pub(crate) lines: R,
    /// The time of capture, or the current time on a live node.
    pub(crate) at: Timestamp,
}

/// The cached result of a command.
type CachedOutput = Result<Option<Arc<RawText>>, ReadError>;

/// Access to the files and commands of a live node, or of a captured copy of one. It lives for one
/// report.
///
/// Each command runs only once, and a service that timed out is not tried again. Each source can
/// have its own `Host` on its own thread; they share the hang state through [`Timeouts`]. No
/// directory below `/etc/pve` is kept open, watched or made the working directory.
#[derive(Debug)]
pub(crate) struct Host {
    root: PathBuf,
    /// The shared time limits. `None` when reading a captured directory, where nothing can hang.
    timeouts: Option<Timeouts>,
    /// The ids of the resources that have timed out.
    hanging: RefCell<BTreeSet<String>>,
    /// Cached command results, keyed by the file name that the output has in a capture.
    answers: RefCell<BTreeMap<String, CachedOutput>>,
    /// The counters of pmxcfs, once this report has read them.
    counters: RefCell<Option<PveVersion>>,
}

impl Host {
    /// Returns a `Host` for this machine. All `Host`s of a process must share the same `timeouts`.
    pub(crate) fn live(timeouts: &Timeouts) -> Self {
        Self::with_root(Path::new("/"), Some(timeouts.clone()))
    }

    /// Returns a live node whose files are below `root` instead of `/`.
    pub(crate) fn live_below(root: &Path, timeouts: &Timeouts) -> Self {
        let root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
        Self::with_root(&root, Some(timeouts.clone()))
    }

    /// Returns a `Host` for this machine with its own timeouts, for tests.
    #[cfg(test)]
    pub(crate) fn here() -> Self {
        Self::live(&Timeouts::new(Timeouts::FOR_REPORT))
    }

    /// Returns a `Host` that reads from `root`, a directory written by `quorate-agent capture`.
    pub(crate) fn captured(root: &Path) -> Result<Self, HostError> {
        std::fs::read_dir(root).map_err(|error| file::read_error(root, error))?;
        Ok(Self::with_root(root, None))
    }

    fn with_root(root: &Path, timeouts: Option<Timeouts>) -> Self {
        Self {
            root: root.to_owned(),
            timeouts,
            hanging: RefCell::default(),
            answers: RefCell::default(),
            counters: RefCell::default(),
        }
    }

    /// The text of a file; `None` if there is no such file.
    pub(crate) fn read(&self, path: &str) -> Result<Option<RawText>, HostError> {
        let full = self.locate(path)?;
        let read = || self.run_file_operation(&full, Operation::Read);
        let version = self
            .counters
            .borrow()
            .as_ref()
            .and_then(|all| pmxcfs::version_of(all, path));
        let found = match self.timeouts.as_ref().zip(version) {
            Some((timeouts, version)) => timeouts.texts.get_or_read(path, version, read)?,
            None => read()?,
        };
        Ok(found.map(|text| RawText {
            source: path.to_owned(),
            text,
            at: self.read_at(&full),
        }))
    }

    /// From now on, a file is not read again if these counters show no write since its last reading.
    pub(crate) fn use_counters(&self, counters: Option<PveVersion>) {
        self.counters.replace(counters);
    }

    /// Replaces one of the agent's own files atomically.
    pub(crate) fn write(&self, path: &str, text: String) -> Result<(), HostError> {
        self.run_file_operation::<bool>(&self.locate(path)?, Operation::Write(text))?;
        Ok(())
    }

    pub(crate) fn write_json(&self, path: &str, value: &impl Serialize) -> Result<(), HostError> {
        let text = serde_json::to_string(value).map_err(|error| HostError::Write {
            path: self.root.join(path),
            source: error.into(),
        })?;
        self.write(path, text)
    }

    /// Removes one of the agent's own files, if it exists.
    pub(crate) fn remove(&self, path: &str) -> Result<(), HostError> {
        self.run_file_operation::<bool>(&self.locate(path)?, Operation::Remove)?;
        Ok(())
    }

    /// Returns the end of a file of any size, and whether it was cut, possibly within a line.
    pub(crate) fn read_end(
        &self,
        path: &str,
        max_bytes: u64,
    ) -> Result<Option<(String, bool)>, HostError> {
        self.run_file_operation(&self.locate(path)?, Operation::ReadEnd { max_bytes })
    }

    /// Opens a file that may be too large to hold in memory.
    pub(crate) fn open(
        &self,
        path: &str,
    ) -> Result<Option<LongFile<impl BufRead + use<>>>, HostError> {
        let full = self.locate(path)?;
        let found: Option<Box<dyn io::Read>> = if self.hanging_target(&full).is_some() {
            let text: Option<String> = self.run_file_operation(&full, Operation::Read)?;
            text.map(|text| Box::new(Cursor::new(text)) as _)
        } else {
            file::open(&full)?.map(|file| Box::new(file) as _)
        };
        Ok(found.map(|file| LongFile {
            lines: BufReader::with_capacity(64 << 10, file),
            at: self.read_at(&full),
        }))
    }

    /// Opens a binary file, unless it is on a mount that can hang.
    pub(crate) fn open_local(&self, path: &str) -> Option<File> {
        let full = self.locate(path).ok()?;
        match self.hanging_target(&full) {
            Some(_) => None,
            None => file::open(&full).ok()?,
        }
    }

    /// Returns the change time of a path itself, also of a symbolic link that leads nowhere.
    pub(crate) fn link_changed_at(&self, path: &str) -> Option<Timestamp> {
        let full = self.root.join(path);
        match self.hanging_target(full.parent()?) {
            Some(_) => None,
            None => file::link_changed_at(&full),
        }
    }

    /// Returns the sorted names in a directory, or `None` if it does not exist.
    pub(crate) fn list(&self, dir: &str) -> Result<Option<Vec<String>>, HostError> {
        self.run_file_operation(&self.locate(dir)?, Operation::List)
    }

    /// Returns the size of a file, or `None` if it does not exist.
    pub(crate) fn size(&self, path: &str) -> Result<Option<u64>, HostError> {
        Ok(self.stat(path)?.map(|file| file.bytes))
    }

    /// Returns the target of a symbolic link, or `None` if there is no such link.
    pub(crate) fn link_target(&self, path: &str) -> Result<Option<String>, HostError> {
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        let dir = self.locate(dir)?;
        match self.hanging_target(&dir) {
            Some(dir) => self.run_file_operation(&dir.join(name), Operation::LinkTarget),
            None => file::link_target(&dir.join(name)),
        }
    }

    /// Returns the usage of the file system at `mount_point`, or `None` in a captured tree.
    pub(crate) fn used_percent(&self, mount_point: &str) -> Result<Option<u8>, HostError> {
        if self.is_captured() {
            return Ok(None);
        }
        self.run_file_operation(&self.root.join(mount_point), Operation::UsedPercent)
    }

    /// Expands a source's file pattern to sorted paths. A pattern is one file, a whole directory
    /// (`dir/`), an extension (`dir/*.link`), or has `*` for one directory level
    /// (`nodes/*/lrm_status`). A missing directory gives no paths.
    pub(crate) fn expand_pattern(&self, pattern: &str) -> Result<Vec<String>, HostError> {
        if let Some((dir, ending)) = pattern.split_once("/*.") {
            let ending = format!(".{ending}");
            let mut names = self.list(dir)?.unwrap_or_default();
            names.retain(|name| name.ends_with(&ending));
            return Ok(names.iter().map(|name| format!("{dir}/{name}")).collect());
        }

        let (dir, suffix) = if let Some((dir, file)) = pattern.split_once("/*/") {
            (dir, format!("/{file}"))
        } else if let Some(dir) = pattern.strip_suffix('/') {
            (dir, String::new())
        } else {
            return Ok(vec![pattern.to_owned()]);
        };
        let names = self.list(dir)?.unwrap_or_default();
        Ok(names
            .iter()
            .map(|name| format!("{dir}/{name}{suffix}"))
            .collect())
    }

    /// Returns the paths of this command's captured outputs. Empty on a live node.
    pub(crate) fn captured_output_paths(
        &self,
        command: &HostCommand,
    ) -> Result<Vec<String>, HostError> {
        if !self.is_captured() {
            return Ok(Vec::new());
        }

        let mut paths = Vec::new();
        for name in self.list("commands")?.unwrap_or_default() {
            if command.matches_captured_file(&name) {
                paths.push(format!("commands/{name}"));
            }
        }
        Ok(paths)
    }

    /// Runs the command on a live node, or reads all its outputs from a capture. Each unreadable
    /// output has its own error. The result is empty if the command is not installed or was not
    /// captured.
    pub(crate) fn command_outputs(&self, command: &HostCommand) -> Result<Vec<Answer>, HostError> {
        if let Some(timeouts) = &self.timeouts {
            let answer = self.run_once(command, timeouts)?;
            return Ok(answer.map(Ok).into_iter().collect());
        }

        let mut answers = Vec::new();
        for path in self.captured_output_paths(command)? {
            match self.read(&path) {
                Ok(text) => answers.extend(text.map(|text| Ok(Arc::new(text)))),
                Err(error) => answers.push(Err((path, error))),
            }
        }
        Ok(answers)
    }

    /// Sends commands to Ceph's monitors from a live node, until one fails. Returns `None` if Python
    /// is not installed.
    ///
    /// `ceph` spends most of its CPU time on its own start, for every command. A short script with
    /// the same library answers all of them for a third of that.
    pub(crate) fn ask_ceph(&self, commands: &[Value]) -> Result<Option<ToolOutput>, HostError> {
        const PYTHON: &str = "usr/bin/python3";
        let Some(timeouts) = &self.timeouts else {
            return Ok(None);
        };

        let ceph = Resource::named(CEPH);
        let python = self.root.join(PYTHON).display().to_string();
        // `-I` keeps the working directory and the user's modules out of the import path.
        let mut args = Vec::from(["-IS", "-c", include_str!("ceph.py")].map(str::to_owned));
        args.extend(commands.iter().map(Value::to_string));

        self.unless_hanging(CEPH, &ceph, || {
            command::run(&python, &args, None, &ceph, timeouts).map_err(|error| match error {
                HostError::Deadline { after, .. } => HostError::Deadline {
                    what: CEPH.to_owned(),
                    after,
                },
                other => other,
            })
        })
    }

    /// Runs ssh on a live node. A login that hangs blocks only later logins to the same node.
    pub(crate) fn ssh(&self, node: &NodeName, args: &[String]) -> Result<ToolOutput, HostError> {
        let program = self.root.join("usr/bin/ssh").display().to_string();
        let lane = Resource::named(&format!("ssh to {node}"));
        if let Some(timeouts) = &self.timeouts
            && let Some(output) = command::run(&program, args, None, &lane, timeouts)?
        {
            return Ok(output);
        }

        Err(command::run_error(&program, io::ErrorKind::NotFound.into()))
    }

    /// Runs a program whose output no capture has. Returns `None` if it is not installed.
    pub(crate) fn run_tool(
        &self,
        program: &str,
        args: &[&str],
    ) -> Result<Option<ToolOutput>, HostError> {
        self.run_tool_on(program, args, None)
    }

    /// Like [`Self::run_tool`], with a file as the standard input.
    pub(crate) fn run_tool_on(
        &self,
        program: &str,
        args: &[&str],
        input: Option<File>,
    ) -> Result<Option<ToolOutput>, HostError> {
        let Some(timeouts) = &self.timeouts else {
            return Ok(None);
        };
        command::run(program, args, input, &Resource::named(program), timeouts)
    }

    /// Runs `corosync -t` on this text, on a live node. Returns the output if the test fails.
    pub(crate) fn test_corosync_conf(&self, text: &str) -> Result<Option<String>, HostError> {
        const PROGRAM: &str = "/usr/sbin/corosync";
        let missing = || command::run_error(PROGRAM, io::ErrorKind::NotFound.into());
        let input =
            file::create_memory_file(text).map_err(|error| command::run_error(PROGRAM, error))?;
        let args = ["-t", "-c", facts::parse::corosync_test::INPUT];
        let output = self.run_tool_on(PROGRAM, &args, Some(input))?;
        let output = output.ok_or_else(missing)?;
        Ok((!output.is_success).then(|| output.text()))
    }

    /// Returns the addresses of each name, without a cache. An unknown name has none.
    pub(crate) fn resolve(&self, names: Vec<String>) -> Result<Vec<Vec<IpAddr>>, HostError> {
        self.run_in_thread("DNS", move || {
            names.iter().map(|name| lookup_host(name)).collect()
        })
    }

    /// Returns the metadata of a file on a live node without opening it, or `None` if it does not
    /// exist.
    pub(crate) fn stat(&self, path: &str) -> Result<Option<FileStatus>, HostError> {
        self.run_file_operation(&self.locate(path)?, Operation::Stat)
    }

    /// Returns whether a path on a guest's storage is missing, or `None` if that cannot be told.
    pub(crate) fn is_missing(&self, path: &str) -> Option<bool> {
        self.run_on_storage(path, Operation::IsMissing)?.as_bool()
    }

    /// Returns the names that are certainly missing below a directory of a storage. All that exist
    /// cost one request together.
    pub(crate) fn missing_below(&self, dir: &str, names: Vec<String>) -> Option<Vec<String>> {
        let until = self.timeouts.as_ref()?.mounts().names();
        let rest = self.run_on_storage(dir, Operation::NotFound { names, until })?;
        let mut rest: Vec<String> = serde_json::from_value(rest).ok()?;

        // Without the directory, the storage is not mounted.
        if !rest.is_empty() && self.is_missing(dir)? {
            return None;
        }
        rest.retain(|name| self.is_missing(&format!("{dir}/{name}")) == Some(true));
        Some(rest)
    }

    /// Runs an operation on a path of a guest's storage, in a child process. Returns `None` on any
    /// failure, and in a capture.
    fn run_on_storage(&self, path: &str, operation: Operation) -> Option<Value> {
        let timeouts = self.timeouts.as_ref()?;
        let full = self.root.join(path.trim_start_matches('/'));

        // A local storage can have a link to a file server, whose death must not block its lane.
        let target = PathBuf::from(self.follow_links(path)?);
        let mounts = timeouts.mounts();
        let path = mounts.mount_containing(&target).map_or(&full, |_| &target);
        self.run_in_child(timeouts, path, operation).ok()?
    }

    /// Follows the links in a path of a live node, as far as the first mount that can hang.
    pub(crate) fn follow_links(&self, path: &str) -> Option<String> {
        let timeouts = self.timeouts.as_ref()?;
        let full = self.root.join(path.trim_start_matches('/'));

        let until = timeouts.mounts().names();
        let target = self.run_in_child(timeouts, &full, Operation::FollowLinks { until });
        Some(target.ok()??.as_str()?.to_owned())
    }

    /// Returns the names of the mounts that have not answered an access yet.
    pub(crate) fn hanging_mounts(&self) -> Vec<String> {
        let timeouts = self.timeouts.as_ref();
        timeouts.map(Timeouts::hanging_mounts).unwrap_or_default()
    }

    /// Runs a query through corosync's libraries, which can hang just like its tools.
    pub(crate) fn ask_corosync<T: Send + 'static>(
        &self,
        ask: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HostError> {
        self.run_in_thread(COROSYNC, ask)
    }

    /// Sends a JSON-RPC request to a daemon. Returns `None` if the socket does not exist. A
    /// captured tree stores the answer at the socket's path.
    pub(crate) fn call_json_rpc(
        &self,
        socket: &str,
        request: &str,
    ) -> Result<Option<RawText>, HostError> {
        let Some(timeouts) = &self.timeouts else {
            return self.read(socket);
        };

        let path = self.root.join(socket);
        let answer = socket::ask(&path, request, timeouts.deadline());
        let answer = answer.map_err(|source| match source.kind() {
            io::ErrorKind::TimedOut => HostError::Deadline {
                what: path.display().to_string(),
                after: timeouts.deadline(),
            },
            _ => HostError::Read { path, source },
        })?;

        Ok(answer.map(|bytes| RawText {
            source: socket.to_owned(),
            text: file::into_text(bytes),
            at: Timestamp::now(),
        }))
    }

    /// Returns whether the path exists on the live node, without opening it.
    pub(crate) fn exists(&self, path: &str) -> bool {
        std::fs::symlink_metadata(self.root.join(path)).is_ok()
    }

    pub(crate) fn is_captured(&self) -> bool {
        self.timeouts.is_none()
    }

    /// Runs a command, or returns the result of its earlier run. Returns `None` if it is not installed.
    fn run_once(
        &self,
        command: &HostCommand,
        timeouts: &Timeouts,
    ) -> Result<Option<Arc<RawText>>, HostError> {
        let name = command.capture_name();
        if let Some(cached) = self.answers.borrow().get(&name) {
            return cached.clone().map_err(HostError::Relayed);
        }

        let resource = command.resource();
        let output = self.unless_hanging(command.path, &resource, || {
            command::run(command.path, command.args, None, &resource, timeouts)
        });
        let as_text = |output: ToolOutput| {
            Arc::new(RawText {
                source: format!("commands/{name}"),
                text: output.text(),
                at: Timestamp::now(),
            })
        };
        let result = output.map(|output| output.map(as_text));

        let cached = result.as_ref().cloned().map_err(ReadError::from);
        self.answers.borrow_mut().insert(name, cached);
        result
    }

    /// Returns the full path of a file below the root. In a capture, symbolic links are resolved
    /// inside the tree.
    fn locate(&self, path: &str) -> Result<PathBuf, HostError> {
        if self.is_captured() {
            file::locate(&self.root, path)
        } else {
            Ok(self.root.join(path))
        }
    }

    /// Runs an operation: in the child process if the path can hang, otherwise here.
    fn run_file_operation<T: DeserializeOwned>(
        &self,
        path: &Path,
        operation: Operation,
    ) -> Result<Option<T>, HostError> {
        let found = match (&self.timeouts, self.hanging_target(path)) {
            (Some(timeouts), Some(target)) => self.run_in_child(timeouts, &target, operation)?,
            _ => operation.run(&self.root, path)?,
        };

        let found = found.map(serde_json::from_value).transpose();
        found.map_err(|error| file::read_error(path, error.into()))
    }

    /// Returns where a path of a live node leads, if that place can hang.
    fn hanging_target(&self, path: &Path) -> Option<PathBuf> {
        let timeouts = self.timeouts.as_ref()?;

        // The kernel's own files are read most often, and no administrator can link them elsewhere.
        let below = path.strip_prefix(&self.root).unwrap_or(path);
        if below.starts_with("proc") || below.starts_with("sys") {
            return None;
        }
        timeouts.mounts().hanging_target(&self.root, path)
    }

    /// Runs an operation in a child process, so that a hanging mount cannot block this thread past
    /// the deadline.
    fn run_in_child(
        &self,
        timeouts: &Timeouts,
        path: &Path,
        operation: Operation,
    ) -> Result<Option<Value>, HostError> {
        let resource = timeouts.mounts().resource_of(&self.root, path);
        let what = path.display().to_string();
        let request = Request {
            operation,
            root: self.root.clone(),
            path: path.to_owned(),
            lock: None,
        };

        self.unless_hanging(&what, &resource, || {
            match ask_reader(timeouts, &resource, request) {
                Ok(answer) => answer.map_err(HostError::Relayed),
                Err(error) => Err(HostError::from_hang(error, &what, &resource, timeouts)),
            }
        })
    }

    /// Runs a library call on a thread of its own. Unlike a wait for a mount, it ends with the
    /// process.
    fn run_in_thread<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HostError> {
        let Some(timeouts) = &self.timeouts else {
            return Ok(work());
        };

        let resource = Resource::named(name);
        self.unless_hanging(name, &resource, || {
            let done = timeouts.lane(&resource).run_in_worker(work);
            done.map_err(|error| HostError::from_hang(error, name, &resource, timeouts))
        })
    }

    /// Runs `work`, unless `resource` has already timed out for this `Host`. A new timeout is
    /// remembered.
    fn unless_hanging<T>(
        &self,
        what: &str,
        resource: &Resource,
        work: impl FnOnce() -> Result<T, HostError>,
    ) -> Result<T, HostError> {
        if self.hanging.borrow().contains(&resource.id) {
            return Err(HostError::Hangs {
                what: what.to_owned(),
                on: resource.name.clone(),
            });
        }

        let done = work();
        if let Err(HostError::Deadline { .. } | HostError::Hangs { .. }) = done {
            self.hanging.borrow_mut().insert(resource.id.clone());
        }
        done
    }

    /// Returns the modification time of the file at `path`.
    pub(crate) fn written_at(&self, path: &str) -> Option<Timestamp> {
        self.stat(path).ok()??.written_at
    }

    /// Returns the time of a reading: the file's modification time in a capture, otherwise now.
    fn read_at(&self, full: &Path) -> Timestamp {
        if self.is_captured()
            && let Ok(Some(file)) = file::stat(full)
            && let Some(at) = file.written_at
        {
            return at;
        }
        Timestamp::now()
    }
}

pub(crate) fn lookup_host(name: &str) -> Vec<IpAddr> {
    let Ok(addresses) = (name, 0).to_socket_addrs() else {
        return Vec::new();
    };
    addresses.map(|address| address.ip()).collect()
}

/// Passes a request to a child process, while holding the lock of `resource`.
fn ask_reader(
    timeouts: &Timeouts,
    resource: &Resource,
    mut request: Request,
) -> Result<reader::Answer, HangError> {
    let permit = timeouts.lane(resource).acquire_queued();
    let permit = permit.ok_or(HangError::Hangs)?;

    // Something can have been mounted there during the wait for the lane.
    let current = timeouts.mounts().resource_of(&request.root, &request.path);
    if current != *resource {
        drop(permit);
        return ask_reader(timeouts, &current, request);
    }

    request.lock = permit.lock_file().map(Path::to_owned);
    let mut reader = timeouts.take_reader().map_err(HangError::Broken)?;
    match reader.ask(&request) {
        Ok(answer) => {
            timeouts.return_reader(reader);
            Ok(answer)
        }
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            tracing::warn!("{} does not answer", request.path.display());
            // The child is left to wait: its exit tells that the mount answers again.
            permit.release_after_failure(Some(StuckProcess::new(reader.disconnect(), None)));
            Err(HangError::Late)
        }
        Err(error) => {
            command::kill(&mut reader.disconnect());
            Err(HangError::Broken(error))
        }
    }
}

/// One output of a command, or the path of a captured file that could not be read and the error.
pub(crate) type Answer = Result<Arc<RawText>, (String, HostError)>;

#[cfg(test)]
mod tests {
    mod as_root;

    use std::fs;

    use super::*;

    fn live() -> Host {
        Host::live(&Timeouts::new(Duration::from_secs(60)))
    }

    #[test]
    fn host_implements_send() {
        fn is_send<T: Send>(_: &T) {}
        is_send(&live());
    }

    #[test]
    fn missing_file_is_an_error_while_etc_pve_is_not_mounted() {
        let root = tempfile::tempdir().unwrap();
        let timeouts = Timeouts::new(Duration::from_secs(60));
        let host = Host::live_below(root.path(), &timeouts);
        let put = |path: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        };
        let output = |path: &str| match host.read(path) {
            Ok(found) => found.map_or("missing", |_| "there").to_owned(),
            Err(error) => error.to_string(),
        };
        fs::create_dir_all(root.path().join("etc/pve")).unwrap();
        let conf = "etc/pve/datacenter.cfg";
        assert_eq!(output(conf), "missing", "this is no Proxmox VE");
        put("usr/bin/pmxcfs");
        assert_eq!(output(conf), HostError::NotMounted.to_string());
        assert!(host.list("etc/pve/nodes").is_err());
        assert_eq!(
            output("etc/ceph/ceph.conf"),
            "missing",
            "Ceph was never set up"
        );
        fs::create_dir(root.path().join("etc/ceph")).unwrap();
        let link = root.path().join("etc/ceph/ceph.conf");
        std::os::unix::fs::symlink(root.path().join("etc/pve/ceph.conf"), link).unwrap();
        assert_eq!(output("etc/ceph/ceph.conf"), output(conf));
        put("etc/pve/.members");
        assert_eq!(output(conf), "missing");
        assert_eq!(output("etc/pve/.members"), "there");
    }

    #[test]
    fn command_runs_once_per_report() {
        const RANDOM: HostCommand = HostCommand {
            path: "/bin/cat",
            args: &["/proc/sys/kernel/random/uuid"],
            words: &[],
        };
        let host = live();
        let ask = |host: &Host| {
            host.command_outputs(&RANDOM).unwrap()[0]
                .as_ref()
                .unwrap()
                .text
                .clone()
        };
        assert_eq!(ask(&host), ask(&host));
        assert_ne!(ask(&host), ask(&live()));
    }

    #[test]
    fn service_that_timed_out_is_not_tried_again() {
        let host = live();
        let late = || HostError::Deadline {
            what: "/etc/pve/.members".to_owned(),
            after: Duration::from_secs(5),
        };
        let mounts = host.timeouts.as_ref().unwrap().mounts();
        let pmxcfs = mounts.resource_of(&host.root, Path::new("/etc/pve"));
        let hung = host.unless_hanging("x", &pmxcfs, || Err::<(), _>(late()));
        assert!(matches!(hung, Err(HostError::Deadline { .. })));
        let error = host.read("etc/pve/corosync.conf").unwrap_err();
        assert_eq!(
            error.to_string(),
            "/etc/pve/corosync.conf was skipped, because /etc/pve did not answer before"
        );
        assert!(host.list("etc/pve/nodes").is_err());
        assert!(host.read("proc/version").is_ok());
    }

    #[test]
    fn slow_tool_is_not_taken_for_a_hang_of_etc_pve() {
        let root = tempfile::tempdir().unwrap();
        let timeouts = Timeouts::new(Duration::from_secs(60)).for_slow_commands(1, Duration::ZERO);
        let host = Host::live_below(root.path(), &timeouts);

        for program in ["openssl", "pvecm"] {
            let path = root.path().join(program);
            std::os::unix::fs::symlink("/bin/sleep", &path).unwrap();
            let slow = HostCommand {
                path: path.display().to_string().leak(),
                args: &["60"],
                words: &[],
            };

            let late = host.run_once(&slow, &timeouts);
            assert!(late.is_err());
            assert!(host.read("etc/pve/.members").is_ok(), "{program}");
        }
    }

    #[test]
    fn unreadable_captured_output_does_not_hide_readable_ones() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(dir.path().join("commands/ip_addr")).unwrap();
        std::fs::write(dir.path().join("commands/ip_link"), "x").unwrap();
        let host = Host::captured(dir.path()).unwrap();
        const IP: HostCommand = HostCommand {
            path: "/usr/sbin/ip",
            args: &[],
            words: &[],
        };
        let answers = host.command_outputs(&IP).unwrap();
        let readable: Vec<bool> = answers.iter().map(Result::is_ok).collect();
        assert_eq!(readable, [false, true]);
    }

    #[test]
    fn expands_file_directory_and_wildcard_patterns() {
        let dir = tempfile::tempdir().unwrap();
        for path in [
            "nodes/b/lrm_status",
            "nodes/a/lrm_status",
            "nodes/.version",
            "network/a.link",
            "network/a.netdev",
        ] {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }
        let host = Host::captured(dir.path()).unwrap();
        let expanded = |pattern| host.expand_pattern(pattern).unwrap();
        assert_eq!(expanded("etc/hostname"), ["etc/hostname"]);
        assert_eq!(expanded("nodes/a/"), ["nodes/a/lrm_status"]);
        assert_eq!(expanded("network/*.link"), ["network/a.link"]);
        assert_eq!(
            expanded("nodes/*/lrm_status"),
            [
                "nodes/.version/lrm_status",
                "nodes/a/lrm_status",
                "nodes/b/lrm_status"
            ]
        );
        assert!(expanded("no/such/").is_empty());
    }
}
