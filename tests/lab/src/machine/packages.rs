//! `cargo xtask lab packages`: tests the packages on a whole site, as an admin would use them.
//!
//! The lab machine runs a systemd container for each node and one for the collector. The scripts
//! install the packages with dpkg, and join the nodes with the command of `init`. They then pull
//! a port, kill a switch, upgrade to the next version and purge everything.

use std::fs;

use anyhow::{Context as _, ensure};
use quorate_tests::write_pve_keys;

use super::{built, run_machine, script, strip, workspace};
use xtask::command::lab::{DEFAULT_NODES, Packages};
use xtask::{deb, record};

/// The timeout for eight nodes to boot, install, fail, upgrade and purge on two emulated cores.
const DEADLINE_S: u32 = 3 * 3600;
/// The machine's result file, with one line per observation.
const SEEN: &str = "packages.txt";
/// The program that asks the collector which events it has stored from each agent.
const AUDITOR: &str = "fleet";
const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
/// The file with the scripts' settings, in shell syntax.
const SETTINGS: &str = "settings";

pub(super) fn run(args: &Packages) -> anyhow::Result<()> {
    let inputs = tempfile::tempdir().context("a directory for the machine's inputs")?;
    let mut files = vec![script("packages-init.sh")];
    files.extend(["machine.sh", "packages-node.sh"].map(script));
    let [this, next] = deb::debug_and_next(&workspace().join("target/lab/deb"))?;
    files.extend(this.into_iter().chain(next));
    let auditor = inputs.path().join(AUDITOR);
    strip(&built(AUDITOR), &auditor)?;
    files.push(auditor);
    let settings = inputs.path().join(SETTINGS);
    let (this, next) = (env!("CARGO_PKG_VERSION"), deb::NEXT);
    let text = format!("nodes={}\nthis={this}\nnext={next}\n", args.nodes);
    fs::write(&settings, text).context("cannot write the machine's settings")?;
    files.push(settings);
    let pve = inputs.path().join("pve");
    fs::create_dir(&pve).context("a directory for the cluster's keys")?;
    let nodes: Vec<String> = (1..=args.nodes)
        .map(|node| format!("pve-{node:02}"))
        .collect();
    write_pve_keys(&pve, nodes.iter().map(String::as_str), CLUSTER)?;
    files.push(pve);
    let results = workspace().join("target/lab");
    let status = run_machine(&results, DEADLINE_S, &files)?;
    ensure!(
        status == "0",
        "not all is as it should be with the packages: what is not is above, all that was seen is in {}",
        results.display()
    );
    if args.record {
        let seen = fs::read_to_string(results.join(SEEN)).context("what was seen")?;
        let command = if args.nodes == DEFAULT_NODES {
            "cargo xtask lab packages".to_owned()
        } else {
            format!("cargo xtask lab packages --nodes {}", args.nodes)
        };
        record::keep("lab-packages", &command, seen.trim_end())?;
    }
    Ok(())
}
