//! Runs shell commands and writes files in one container.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use quorate_tests::Container;

use crate::sandbox::OUTPUT;

pub(super) struct Machine {
    pub(super) container: Container,
    name: String,
}

impl Machine {
    pub(super) fn new(container: Container, name: &str) -> Self {
        Self {
            container,
            name: name.to_owned(),
        }
    }

    /// Builds a shell that appends its output to this machine's log.
    fn shell(&self, script: &str) -> Result<Command> {
        let path = Path::new(OUTPUT).join(format!("{}.log", self.name));
        let log = File::options().create(true).append(true).open(path)?;
        let mut shell = self.container.command("sh");
        shell.args(["-ec", script]).stdin(Stdio::null());
        shell.stdout(log.try_clone()?).stderr(log);
        Ok(shell)
    }

    /// Runs a script that must succeed.
    pub(super) fn run(&self, script: &str) -> Result<()> {
        let (status, name) = (self.shell(script)?.status()?, &self.name);
        ensure!(
            status.success(),
            "this failed on {name} ({status}), see {name}.log:\n{script}"
        );
        Ok(())
    }

    /// Starts a program in the background. It runs until the machine loses power.
    pub(super) fn start(&self, command: &str) -> Result<()> {
        self.run(&format!("setsid {command} &"))
    }

    /// Starts a script whose standard output the caller reads.
    pub(super) fn spawn(&self, script: &str) -> Result<Child> {
        Ok(self.shell(script)?.stdout(Stdio::piped()).spawn()?)
    }

    /// Returns the standard output of a script, whatever its exit code.
    pub(super) fn output(&self, script: &str) -> Result<String> {
        output_of(self.spawn(script)?)
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.container.path(path)
    }

    /// Replaces a file atomically, and creates its directory.
    pub(super) fn write(&self, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.path(path);
        let temporary = path.with_file_name(".temporary");
        path.parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(&temporary, content))
            .and_then(|()| fs::rename(&temporary, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

pub(super) fn output_of(child: Child) -> Result<String> {
    Ok(String::from_utf8(child.wait_with_output()?.stdout)?)
}

/// Formats lines as one `ip -batch` command, which stops at the first failure.
pub(super) fn ip_batch(lines: &[String]) -> String {
    format!("ip -batch - <<END\n{}\nEND\n", lines.join("\n"))
}
