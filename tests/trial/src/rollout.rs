//! `cargo xtask trial --rollout`: updates eight nodes, while one thing goes wrong.

use std::path::Path;

use anyhow::{Result, anyhow, ensure};
use clap::ValueEnum as _;
use site::{Site, variant_name};
use xtask::shell;

use crate::plan::Trial;
use crate::record::{Figure, Trouble};
use crate::sandbox::{self, Task};

/// Runs a rollout for each named trouble, or for all. Fails if a figure misses its target.
pub(crate) fn run(names: &[String], output: &Path) -> Result<()> {
    let parse = |name: &String| {
        Trouble::from_str(name, false)
            .map_err(|why| anyhow!("{why}; docs/development/trials.md lists all"))
    };
    let troubles: Vec<Trouble> = match names.is_empty() {
        true => Trouble::value_variants().to_vec(),
        false => names.iter().map(parse).collect::<Result<_>>()?,
    };
    ensure!(
        shell::is_root(),
        "a trial creates namespaces and mounts: run it as root"
    );
    let mut site = Site::load("separate")?;
    site.nodes = 8;
    let trial = Trial::from_words(site, &[], "reboot pve-01")?;
    let mut failed = Vec::new();
    for trouble in troubles {
        let name = variant_name(&trouble);
        let output = output.join(&name);
        println!("\n== {name}: about 20 minutes; logs: {}", output.display());
        match sandbox::run::<Vec<Figure>>(&trial, &Task::Rollout(trouble), &output) {
            Ok(figures) => {
                figures.iter().for_each(|figure| println!("{figure}"));
                failed.extend(figures.iter().any(|it| !it.is_met).then_some(name));
            }
            Err(error) => {
                println!("ERROR: {error:#}");
                failed.push(name);
            }
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}
