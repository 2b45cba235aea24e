//! Running other programs, and installing what is missing.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::apt;
use crate::release::Release;

/// The C libraries that the agent links against, as (pkg-config name, Debian package).
pub const LIBRARIES: &[(&str, &str)] = &[
    ("libcmap", "libcmap-dev"),
    ("libquorum", "libquorum-dev"),
    ("libvotequorum", "libvotequorum-dev"),
    ("libcfg", "libcfg-dev"),
    ("libcpg", "libcpg-dev"),
];

/// Runs a command with its output shown; an exit code other than 0 is an error.
pub fn run(command: &mut Command) -> Result<()> {
    let words = describe(command);
    let status = command
        .status()
        .with_context(|| format!("cannot run {words}"))?;
    ensure!(status.success(), "{words} failed: {status}");
    Ok(())
}

/// Runs a command and returns its standard output.
pub fn output(command: &mut Command) -> Result<String> {
    let words = describe(command);
    let output = command
        .output()
        .with_context(|| format!("cannot run {words}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("{words} failed: {}: {stderr}", output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub fn describe(command: &Command) -> String {
    let mut words = vec![command.get_program().to_string_lossy().into_owned()];
    words.extend(
        command
            .get_args()
            .map(|arg| arg.to_string_lossy().into_owned()),
    );
    words.join(" ")
}

/// Returns a cargo command without the variables that cargo set for the current program.
///
/// Some build scripts, such as ring's, watch these variables. Passing them on would rebuild half
/// of the dependencies whenever a developer alternates between `cargo` and `cargo xtask`.
pub fn cargo() -> Command {
    let mut cargo = Command::new("cargo");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    // CI builds everything once, so incremental compilation would only cost time and disk space.
    if std::env::var_os("CI").is_some() {
        cargo.env("CARGO_INCREMENTAL", "0");
    }
    cargo
}

pub(crate) fn cargo_home() -> Result<PathBuf> {
    if let Some(home) = std::env::var_os("CARGO_HOME") {
        return Ok(PathBuf::from(home));
    }
    let home = std::env::var_os("HOME").context("neither CARGO_HOME nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cargo"))
}

/// Returns a command that runs `program` as root, through sudo if necessary.
pub(crate) fn as_root(program: impl AsRef<OsStr>) -> Command {
    if is_root() {
        return Command::new(program);
    }
    let mut sudo = Command::new("sudo");
    sudo.arg(program);
    sudo
}

/// Returns whether [`as_root`] works. sudo may ask for a password.
pub(crate) fn can_be_root() -> bool {
    let status = as_root("true").status();
    status.is_ok_and(|status| status.success())
}

/// Returns the project's files, relative to its root. Needs no git, which a plain Debian lacks.
pub(crate) fn source_files() -> Result<Vec<PathBuf>> {
    let ignored = fs::read_to_string(".gitignore").context("cannot read .gitignore")?;
    let mut ignored: Vec<&Path> = ignored
        .lines()
        .map(|line| Path::new(line.trim_matches('/')))
        .collect();
    ignored.push(Path::new(".git"));
    let (mut files, mut dirs) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(Path::new(".").join(&dir))? {
            let entry = entry?;
            let (path, kind) = (dir.join(entry.file_name()), entry.file_type()?);
            if ignored.contains(&path.as_path()) {
                continue;
            }
            if kind.is_dir() {
                dirs.push(path);
            } else if kind.is_file() {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns whether the program is on the PATH or in the directories that only root's PATH has.
pub fn have(program: &str) -> bool {
    let search = "PATH=$PATH:/usr/sbin:/sbin; command -v \"$0\" >/dev/null";
    Command::new("sh")
        .args(["-c", search, program])
        .status()
        .is_ok_and(|status| status.success())
}

pub fn is_root() -> bool {
    output(Command::new("id").arg("-u")).is_ok_and(|id| id.trim() == "0")
}

/// Returns whether pkg-config knows this C library.
fn have_library(name: &str) -> bool {
    Command::new("pkg-config")
        .args(["--exists", name])
        .status()
        .is_ok_and(|status| status.success())
}

/// Returns whether Python can import this module.
fn have_python_module(name: &str) -> bool {
    let mut python = Command::new("python3");
    let loaded = python.args(["-c", &format!("import {name}")]).output();
    loaded.is_ok_and(|output| output.status.success())
}

/// Installs the Debian packages of the missing programs, through sudo if necessary. Each pair is
/// (program name or path, Debian package).
pub fn need(programs: &[(&str, &str)]) -> Result<()> {
    install_missing(programs, have)
}

/// Installs missing C libraries. Each pair is (pkg-config name, Debian package).
pub fn need_libraries(libraries: &[(&str, &str)]) -> Result<()> {
    let wanted = [&[("pkg-config", "pkg-config")], libraries].concat();
    install_missing(&wanted, |name| have(name) || have_library(name))
}

/// Installs missing Python modules. Each pair is (module name, Debian package).
pub fn need_python_modules(modules: &[(&str, &str)]) -> Result<()> {
    install_missing(modules, have_python_module)
}

fn install_missing(wanted: &[(&str, &str)], is_present: impl Fn(&str) -> bool) -> Result<()> {
    // apt can remove one wanted package to install another, such as a qemu-utils from backports
    // for the stable qemu-system-x86. The second round brings back a version that fits.
    for _ in 0..2 {
        let mut missing: Vec<&str> = wanted
            .iter()
            .filter(|(name, _)| !is_present(name))
            .map(|(_, package)| *package)
            .collect();
        missing.dedup();
        if missing.is_empty() {
            return Ok(());
        }
        install(&missing)?;
    }
    match wanted.iter().find(|(name, _)| !is_present(name)) {
        None => Ok(()),
        Some((name, package)) => bail!("{package} is installed, but there is no {name}"),
    }
}

fn install(missing: &[&str]) -> Result<()> {
    let packages = missing.join(" ");
    let hint = Release::of_this_machine().hint();
    ensure!(
        have("apt-get"),
        "these Debian packages are missing, and there is no apt-get to install them with: {packages}.{hint}"
    );
    println!("Installing these Debian packages, without enabling any service: {packages}");
    ensure!(
        can_be_root(),
        "cannot become root through sudo. As root, run: apt-get install {packages}.{hint}"
    );
    apt::install(missing, |program| as_root(program)).with_context(|| {
        format!("cannot install {packages}. Install them another way, then try again.{hint}")
    })
}

/// Returns the cache directory for slow builds, which is outside the repository.
pub fn cache_dir() -> Result<PathBuf> {
    if let Some(dir) = std::env::var_os("QUORATE_CACHE") {
        return Ok(PathBuf::from(dir));
    }
    let home = std::env::var_os("HOME").context("neither QUORATE_CACHE nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cache/quorate"))
}
