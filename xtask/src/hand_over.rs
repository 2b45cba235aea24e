//! Runs commands that need the product: builds it with cargo's progress visible, then hands over to
//! `quorate-lab`.

use std::env::args_os;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process;

use anyhow::{Context as _, Result};

use crate::command::Command;

use crate::programs::build;
use crate::shell;

pub(crate) fn to_lab(command: &Command) -> Result<()> {
    let (profile, dir) = if matches!(command, Command::Bench(_)) {
        ("bench", "target/release")
    } else {
        ("dev", "target/debug")
    };
    let lab = Path::new(dir).join("quorate-lab");
    println!("{}", announcement(command, lab.is_file()));
    build(profile, needs_agent(command))?;
    // `quorate-lab` parses the same arguments with the same definition.
    let error = process::Command::new(&lab).args(args_os().skip(1)).exec();
    Err(error).with_context(|| format!("cannot run {}", lab.display()))
}

fn announcement(command: &Command, is_built: bool) -> &'static str {
    match (command, is_built) {
        (Command::Demo(_), false) => {
            "A cluster on this machine, and a switch that dies. First Quorate is built: about 5 minutes, this once."
        }
        (Command::Demo(_), true) => "A cluster on this machine, and a switch that dies.",
        (_, false) => "First Quorate is built: about 5 minutes, this once.",
        (_, true) => "Quorate is built if anything changed.",
    }
}

/// Returns whether to build the agent. Only root can install corosync's libraries and create real
/// nodes.
fn needs_agent(command: &Command) -> bool {
    match command {
        Command::Demo(demo) => !demo.recorded && shell::is_root(),
        Command::Oracle(_) | Command::Pictures(_) => false,
        _ => true,
    }
}
