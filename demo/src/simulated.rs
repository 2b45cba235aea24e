//! The demo's simulated cluster: eight nodes with bonds, VLANs, guests, HA and storage, and a real
//! collector. It needs no root.

use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_tests::{DemoFault, SimulatedCluster, pictures};
use xtask::shell;

use crate::DemoCluster;
use crate::playground::{self, Breakable, Toggle};
use crate::screen::Screen;

/// The exit codes of `quorate check`.
const WARN: i32 = 1;
const NO_GO: i32 = 2;
/// The time that the tour's admin needs to read an alert and to repair its fault.
const REPAIR_TAKES: Duration = Duration::from_secs(20);

struct Simulation {
    cluster: SimulatedCluster,
    toggles: Vec<Toggle>,
}

impl DemoCluster for Simulation {
    fn ask(&self, words: &[&str]) -> Result<Command> {
        self.cluster.cli_command(words)
    }

    fn chat(&self) -> Vec<String> {
        self.cluster.chat()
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
            true => println!(
                "A warning waits up to a minute, to see whether the fault lasts. On the page: {}",
                fault.look_at
            ),
            false => println!(
                "RESOLVED follows once it has worked for a while. A node boots for 90 s first."
            ),
        }
        Ok(())
    }
}

impl Simulation {
    /// Shows a fault from start to end: the chat's message, the verdict, the repair and the RESOLVED.
    /// Fails unless the verdict has the expected exit code.
    fn tell(
        &mut self,
        screen: &Screen,
        fault: DemoFault,
        [cause, repair]: [&str; 2],
        is_expected: fn(i32) -> bool,
    ) -> Result<()> {
        screen.narrate(cause);
        self.cluster.set(fault, true)?;
        screen.wait_for_message(self)?;
        screen.show_chat(self);
        let check = ["check", fault.target];
        self.cluster.wait_for_exit_code(&check, is_expected)?;
        screen.show_verdict(self, fault.target)?;

        screen.narrate(repair);
        thread::sleep(REPAIR_TAKES);
        self.cluster.set(fault, false)?;
        screen.wait_for_message(self)?;
        screen.show_chat(self);
        Ok(())
    }
}

pub(crate) fn play(screen: &Screen) -> Result<()> {
    screen.narrate("The collector, the commands and the web page are real. The nodes and their past 30 days are simulated; `cargo xtask demo --real` runs real corosyncs instead, without bonds and guests.");
    let toggles = (1..).zip(DemoFault::ALL).map(|(number, fault)| Toggle {
        key: format!("{number}"),
        name: fault.subject,
        words: fault.verbs,
        target: fault.target,
        is_away: false,
    });
    let mut scene = Simulation {
        cluster: SimulatedCluster::start_demo()?,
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
    screen.narrate("Is it safe to reboot a node?");
    screen.show(&scene, &["check", "pve-03"])?;

    let story = [
        "Switch sw-b loses its power. Sixteen ports go down, and the chat gets one message:",
        "Somebody plugs sw-b in again. The problem ends when it has worked for half a minute:",
    ];
    scene.tell(screen, DemoFault::SWITCH_OFF, story, |code| code == NO_GO)?;

    let story = [
        "Somebody edits the bridge of pve-04, and leaves out VLAN 102:",
        "They put the VLAN back:",
    ];
    scene.tell(screen, DemoFault::VLAN_MISSING, story, |code| code == WARN)
}

pub(crate) fn take_pictures() -> Result<()> {
    shell::need(&[
        ("chromium", "chromium"),
        ("chromedriver", "chromium-driver"),
        ("curl", "curl"),
    ])?;
    pictures::take()?;
    println!("the pictures are in {}", pictures::FOLDER);
    Ok(())
}
