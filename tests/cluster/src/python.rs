//! The Python tools: a client built on the official gRPC library, Ansible, a mail server and a
//! Matrix homeserver.
//!
//! Each has its own virtual environment (`python3 -m venv`), created once and cached. The packages
//! and their versions are listed in `python/*.txt`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, ensure};
use facts::name::identity::is_uuid;
use proto::token::fingerprint;
use serde_json::Value;

const REQUIREMENTS: &str = "requirements.txt";
const ANSIBLE: &str = "ansible.txt";
const MAIL: &str = "mail.txt";
const MATRIX: &str = "matrix.txt";
/// How many bytes of the package list's hash go into the virtual environment's directory name.
const DIGEST_BYTES: usize = 8;
const SERVICES: &[&str] = &[
    "grpc.health.v1.Health",
    "grpc.reflection.v1alpha.ServerReflection",
    "quorate.v1.Fleet",
    "quorate.v1.Query",
];

/// Returns the path of the Python gRPC client script.
#[must_use]
pub fn client() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("python/client.py")
}

#[must_use]
pub fn protos() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/proto")
}

/// Returns the directory of the Ansible connection plugin for the test cluster's containers.
#[must_use]
pub fn connection() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("python/connection")
}

/// Returns the interpreter for the client. The first call installs its packages from PyPI.
pub fn interpreter() -> Result<PathBuf> {
    with(REQUIREMENTS)
}

/// Returns the interpreter for Ansible: `python -m ansible playbook`.
pub fn ansible() -> Result<PathBuf> {
    with(ANSIBLE)
}

/// Returns the interpreter for [`mail_server`].
pub fn mail() -> Result<PathBuf> {
    with(MAIL)
}

/// Returns the interpreter for the Matrix homeserver: `python -m synapse.app.homeserver`.
pub fn matrix() -> Result<PathBuf> {
    with(MATRIX)
}

/// Returns the path of the mail server script.
#[must_use]
pub fn mail_server() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("python/mail_server.py")
}

/// Serialises setup, because two tests in one process can need the same environment at once.
static MAKING: Mutex<()> = Mutex::new(());

/// Returns an interpreter that has the packages in `list`.
fn with(list: &str) -> Result<PathBuf> {
    let _making = MAKING.lock().unwrap_or_else(PoisonError::into_inner);
    let list = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("python")
        .join(list);
    let packages =
        std::fs::read(&list).with_context(|| format!("cannot read {}", list.display()))?;
    let digest: String = fingerprint(&packages)
        .iter()
        .take(DIGEST_BYTES)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let tools = cache_dir()?.join("tools");
    let dir = tools.join(format!("python-{digest}"));
    let python = dir.join("bin/python");
    if python.is_file() {
        return Ok(python);
    }
    // Build under a temporary name, so that a killed test leaves no incomplete environment in use.
    let half = tools.join(format!("python-{digest}.{}", std::process::id()));
    std::fs::create_dir_all(&tools).with_context(|| format!("cannot make {}", tools.display()))?;
    run(Command::new("python3").args(["-m", "venv"]).arg(&half))
        .context("python3 cannot make a venv (Debian package python3-venv)")?;
    let mut install = Command::new(half.join("bin/python"));
    install.args(["-m", "pip", "install", "--quiet", "--no-input", "--no-deps"]);
    install.args([
        "--disable-pip-version-check",
        "--only-binary=:all:",
        "--requirement",
    ]);
    install.arg(list);
    run(&mut install)?;
    // If two tests built it at the same time, the slower one uses the other's.
    if std::fs::rename(&half, &dir).is_err() {
        std::fs::remove_dir_all(&half)?;
    }
    ensure!(python.exists(), "there is no {}", python.display());
    Ok(python)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(())
}

/// Returns the cache directory, which `cargo xtask` also uses for its tools.
pub(crate) fn cache_dir() -> Result<PathBuf> {
    if let Some(dir) = std::env::var_os("QUORATE_CACHE") {
        return Ok(PathBuf::from(dir));
    }
    let home = std::env::var_os("HOME").context("neither QUORATE_CACHE nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cache/quorate"))
}

/// Checks that the client's output has everything expected.
pub fn check(seen: &Value) -> Result<()> {
    let at = |place: &str| seen.pointer(place).unwrap_or(&Value::Null);
    let list = |place: &str| at(place).as_array().map(Vec::as_slice).unwrap_or_default();
    ensure!(
        at("/welcome/heartbeat_ms").as_u64() > Some(0),
        "no welcome: {seen}"
    );
    ensure!(
        *at("/heartbeat_answered") == 1,
        "no answer to a heartbeat: {seen}"
    );
    ensure!(*at("/events_kept") == 1, "the event was not kept: {seen}");
    ensure!(*at("/health") == "SERVING", "not in health: {seen}");
    for service in SERVICES {
        let condition = list("/services").iter().any(|one| one == service);
        ensure!(condition, "no {service}: {seen}");
    }
    let predicate = |node: &Value| {
        node.get("node").is_some_and(|name| name == "pve-01")
            && node
                .get("agent_state")
                .is_some_and(|state| state == "AGENT_STATE_CONNECTED")
            && node
                .get("cluster")
                .and_then(Value::as_str)
                .is_some_and(is_uuid)
    };
    let is_connected = list("/nodes").iter().any(predicate);
    ensure!(is_connected, "its node is not connected: {seen}");
    Ok(())
}
