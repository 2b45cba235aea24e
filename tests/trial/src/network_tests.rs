//! `cargo xtask trial --measure-tests`: whether the active network tests keep their limits.

use std::path::Path;

use anyhow::{Result, ensure};
use site::{Card, GuestGroup, Site};
use xtask::shell;

use crate::plan::Trial;
use crate::record::Figure;
use crate::sandbox::{self, Task};

const VLANS: u16 = 50;
const TRUNK: &str = "
iface nic3 inet manual

auto vmbr0
iface vmbr0 inet manual
    bridge-ports nic3
    bridge-stp off
    bridge-fd 0
";

/// Measures in two sandboxes, prints the figures, and fails if one misses its target.
pub(crate) fn run(output: &Path) -> Result<()> {
    ensure!(
        shell::is_root(),
        "a trial creates namespaces and mounts: run it as root"
    );
    println!(
        "measuring for about half an hour; logs and captures: {}",
        output.display()
    );
    let mut missed = Vec::new();
    for (site, task) in [
        (Site::load("active-backup")?, Task::MeasureTestSafety),
        (many_vlans()?, Task::MeasureTestCost),
    ] {
        let output = output.join(&site.name);
        let trial = Trial::from_words(site, &[], "reboot pve-01")?;
        let figures: Vec<Figure> = sandbox::run(&trial, &task, &output)?;
        for figure in figures {
            println!("{figure}");
            missed.extend((!figure.is_met).then_some(figure.name));
        }
    }
    ensure!(missed.is_empty(), "missed: {}", missed.join("; "));
    Ok(())
}

/// Returns eight nodes with a trunk port each, and a guest in each of 50 VLANs.
///
/// User-mode Linux is too slow for that. So the bridges are not VLAN-aware, which every kernel can do.
fn many_vlans() -> Result<Site> {
    let mut site = Site::load("flat-8")?;
    let card = Card {
        switches: vec!["sw-g".to_owned()],
        ..Card::default()
    };
    site.cards.insert("nic3".to_owned(), card);
    let interfaces = site.files.entry(Site::INTERFACES.to_owned()).or_default();
    interfaces.push_str(TRUNK);
    for index in 0..VLANS {
        let guest = GuestGroup {
            id: 100 + 10 * usize::from(index),
            nodes: vec![usize::from(index) % site.nodes + 1],
            bridge: "vmbr0".to_owned(),
            tag: Some(100 + index),
            address: format!("10.30.{index}.1/24"),
            ..GuestGroup::default()
        };
        site.guests.insert(format!("vlan-{index}"), guest);
    }
    Ok(site)
}
