//! `cargo xtask lab machine`: proves verdicts by real boots. The scripts in `tests/machine` do the work.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use xtask::command::lab::Machine;
use xtask::{deb, record, shell};

use super::{key, workspace};

const TOOLS: &[(&str, &str)] = &[
    ("/usr/share/OVMF/OVMF_CODE_4M.fd", "ovmf"),
    ("ip", "iproute2"),
    ("jq", "jq"),
    ("mke2fs", "e2fsprogs"),
    ("mmdebstrap", "mmdebstrap"),
    ("qemu-img", "qemu-utils"),
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("sfdisk", "fdisk"),
    ("socat", "socat"),
    ("ssh", "openssh-client"),
];

pub(super) fn run(args: &Machine) -> anyhow::Result<()> {
    ensure!(shell::is_root(), "only root can build the machine");
    shell::need(TOOLS)?;
    let scripts = workspace().join("tests/machine");
    let results = workspace().join("target/machine");

    let recipe = scripts.join("build.sh");
    let text = fs::read(&recipe).context("cannot read the machine's recipe")?;
    let disk = shell::cache_dir()?.join("machine").join(key(&text));
    if !disk.is_dir() {
        eprintln!("building the machine (once, about 4 minutes)");
        shell::run(Command::new(recipe).arg(&disk))?;
    }
    let base = deb::installed::base("trixie", &["chrony"])?;
    let debs = results.join("deb");
    deb::debug_packages(&debs)?;

    let mut run = Command::new(scripts.join("run.sh"));
    let outcome = shell::run(run.args([&disk, &base, &debs, &results]).args(&args.cases));
    if args.record {
        let scores = fs::read_to_string(results.join("scores")).context("there are no scores")?;
        record::keep("machine", "cargo xtask lab machine", scores.trim_end())?;
    }
    outcome
}
