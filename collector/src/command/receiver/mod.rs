//! `quorate-collector add|remove receiver`: the part of `quorate alerts` that needs the collector's machine.
//!
//! A receiver can run a program and read files. So no request over the network can create one.

pub(crate) mod add;
mod prompt;

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use tokio::runtime::{Builder, Runtime};

use super::{ConfigArg, switch_to_state_dir_owner};
use crate::access::identity::Identities;
use crate::command::exit::{note, print};
use crate::config::Config;
use crate::config::edit::ConfigText;
use crate::process::running;

pub(super) fn remove(config_file: &ConfigArg, name: &str) -> anyhow::Result<()> {
    let file = ConfigText::open(config_file.config.as_deref())?;
    let mut routes = String::new();
    let file = file.change(|file| {
        let rest;
        (rest, routes) = file.without_receiver(name)?;
        Ok(rest)
    })?;

    print(format!(
        "Removed {name}. The old file is {}.",
        file.backup_path().display()
    ))?;
    if !routes.is_empty() {
        print(format!("Also removed its routes:\n{}", routes.trim_end()))?;
    }
    if file.are_all_routes_filtered() {
        note(
            "warning: all remaining routes have filters. An alert that matches none goes nowhere.",
        );
    }
    if file.config.receivers.names().is_empty() {
        print("That was the last receiver. Add one with `quorate alerts add`.")?;
    }
    reload_collector(&file)
}

/// Checks that the collector's user can read the changed file, then sends SIGHUP to the collector.
fn reload_collector(file: &ConfigText) -> anyhow::Result<()> {
    // The collector's user controls the lock file, so root must not be the one who signals.
    switch_to_state_dir_owner(&file.config)?;
    Config::read(Some(&file.path)).context("the collector's user cannot load the file")?;

    let state_dir = &file.config.state_dir;
    match running::collector_pid(state_dir).map(|collector| kill(collector, Signal::SIGHUP)) {
        Some(Ok(())) => print("The collector applies the change now.")?,
        _ => print(
            "Found no running collector. Run `systemctl reload-or-restart quorate-collector`.",
        )?,
    }

    if Identities::open(state_dir).is_ok_and(|identities| identities.membership().is_some()) {
        print("Each member has its own configuration: do the same on the others.")?;
    }
    Ok(())
}

fn single_thread_runtime() -> anyhow::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")
}
