//! The demo's simulated cluster: eight nodes with bonds, VLANs, guests, HA and storage, and a real
//! collector. It needs no root.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use quorate_tests::{DemoFault, Look, SimulatedCluster};
use serde_json::Value;
use xtask::shell;

use crate::DemoCluster;
use crate::playground::{self, Breakable, Toggle};
use crate::screen::Screen;

const NO_GO: i32 = 2;

struct Simulation {
    cluster: SimulatedCluster,
    toggles: Vec<Toggle>,
}

impl DemoCluster for Simulation {
    fn ask(&self, words: &[&str]) -> Result<Command> {
        self.cluster.cli_command(words)
    }

    fn shell(&self) -> Result<Command> {
        let mut shell = Command::new("bash");
        shell.args(["--norc", "-i"]);
        shell.env("QUORATE_IDENTITY", self.cluster.operator());
        Ok(shell)
    }
}

impl Breakable for Simulation {
    fn toggles(&self) -> &[Toggle] {
        &self.toggles
    }

    fn toggle(&mut self, key: &str) -> Result<()> {
        let mut choices = self.toggles.iter_mut().zip(DemoFault::ALL);
        let choice = choices.find(|(toggle, _)| toggle.key == key);
        let (toggle, fault) = choice.with_context(|| format!("there is no {key}"))?;
        toggle.is_away = !toggle.is_away;
        self.cluster.set(fault, toggle.is_away)?;

        match toggle.is_away {
            true => println!("Look at the Cluster page, or type `st`. {}", fault.look_at),
            false => println!("The problem ends once the repair has held. History then lists it."),
        }
        Ok(())
    }
}

impl Simulation {
    /// Shows a check once it answers NO-GO.
    fn show_no_go(&self, screen: &Screen, check: &[&str]) -> Result<()> {
        self.cluster
            .wait_for_exit_code(check, |code| code == NO_GO)?;
        screen.show(self, check)
    }
}

pub(crate) fn play(screen: &Screen) -> Result<()> {
    screen.narrate("The collector, the commands and the web page are real. The nodes and their past 30 days are simulated; `cargo xtask demo --real` runs real corosyncs instead, without bonds and guests.");
    let toggles = (1..).zip(DemoFault::ALL).map(|(number, fault)| Toggle {
        key: format!("{number}"),
        name: fault.subject,
        words: fault.verbs,
        is_away: false,
    });
    let mut scene = Simulation {
        cluster: SimulatedCluster::start_with_past()?,
        toggles: toggles.collect(),
    };
    screen.narrate("Eight nodes on two switches, with LACP bonds, VLANs, 32 guests, HA and NFS:");
    screen.show(&scene, &["status"])?;
    screen.invite(&scene)?;
    println!("\n  History shows what happened last night.");

    match screen.is_interactive() {
        true => playground::play(screen, &mut scene)?,
        false => tour(screen, scene)?,
    }
    screen.narrate("Everything that was started ends with this program.");
    Ok(())
}

/// Plays two faults, if nobody is there to choose.
fn tour(screen: &Screen, mut scene: Simulation) -> Result<()> {
    screen.show(&scene, &["network"])?;
    screen.narrate("Is it safe to reboot a node?");
    screen.show(&scene, &["check", "pve-03"])?;

    screen.narrate(
        "Switch sw-b loses its power. Sixteen ports go down, and the chat gets one message:",
    );
    scene.cluster.set(DemoFault::SWITCH_OFF, true)?;
    screen.chat(&scene.cluster.wait_for_alert(|_| true)?);
    screen.narrate("Everything depends on sw-a now:");
    scene.show_no_go(screen, &["check", "sw-a"])?;
    screen.narrate("sw-b has power again. The problem ends when it has worked for half a minute:");
    scene.cluster.set(DemoFault::SWITCH_OFF, false)?;
    let is_end = |alert: &Value| alert.get("kind").and_then(Value::as_str) == Some("over");
    screen.chat(&scene.cluster.wait_for_alert(is_end)?);

    screen.narrate(
        "An upgrade on pve-07 was interrupted. The node runs, but it would not come back:",
    );
    scene.cluster.set(DemoFault::BOOT_BROKEN, true)?;
    scene.show_no_go(screen, &["check", "pve-07"])?;
    scene.cluster.set(DemoFault::BOOT_BROKEN, false)
}

/// Takes the pictures for the docs: a simulated failure, two mistakes on the first screen, and the history.
pub(crate) fn take_pictures(out: &Path) -> Result<()> {
    shell::need(&[
        ("chromium", "chromium"),
        ("chromedriver", "chromium-driver"),
        ("curl", "curl"),
    ])?;
    fs::create_dir_all(out)?;
    let mut cluster = SimulatedCluster::start_with_past()?;
    let browser = cluster.browser()?;
    browser.look(Look::LIGHT)?;

    browser.go_to(&cluster.url("/?down=switch:sw-a&down=pve-03"))?;
    browser.wait_for_text("outcome", "stays down")?;
    fs::write(out.join("what-if.png"), browser.picture()?)?;

    browser.go_to(&cluster.url("/history?range=7d"))?;
    browser.wait_for_text("live", "live")?;
    fs::write(out.join("history.png"), browser.picture()?)?;

    cluster.set(DemoFault::MTU_WRONG, true)?;
    cluster.set(DemoFault::VLAN_MISSING, true)?;
    browser.go_to(&cluster.url("/"))?;
    browser.wait_for_text("news", "2 problems")?;
    browser.wait_for_text("news", "chat ok")?;
    browser.wait_for_text("nodes", "WARN")?;
    fs::write(out.join("cluster.png"), browser.picture()?)?;

    println!("the pictures are in {}", out.display());
    Ok(())
}
