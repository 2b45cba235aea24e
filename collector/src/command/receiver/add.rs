//! Adds a receiver: asks, tests, and only then writes the configuration.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, anyhow, bail, ensure};
use facts::text::escape_unprintable;

use super::prompt::{self, Round};
use super::{ConfigArg, reload_collector, single_thread_runtime, switch_to_state_dir_owner};
use crate::cluster::wall_clock;
use crate::command::exit::{note, print};
use crate::config::Config;
use crate::config::edit::ConfigText;
use crate::notify::delivery_record::DeliveryRecord;
use crate::notify::setup::draft::Draft;
use crate::notify::{Transport, test_message};

/// Asks what a receiver needs, tests it, and adds it; `quorate alerts add` runs this
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// The service, such as telegram or mail
    kind: Option<String>,
    /// Its settings; the value - is read from standard input
    #[arg(value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Adds it without a test
    #[arg(long)]
    no_test: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let file = ConfigText::open(args.config_file.config.as_deref())?;
    let can_ask = io::stdin().is_terminal();

    let mut draft = match &args.kind {
        Some(kind) => prompt::find_kind(kind)?,
        None if can_ask => prompt::ask_for_kind()?,
        None => bail!("name the service: {}", prompt::format_kind_list()),
    };
    for setting in &args.settings {
        apply_setting(&mut draft, setting)?;
    }
    let name = choose_name(&mut draft, &file.config.receivers.names())?;

    if can_ask {
        let round = if args.settings.is_empty() {
            Round::First
        } else {
            Round::Missing
        };
        prompt::ask_until_complete(&mut draft, round)?;
    }
    check_complete(&draft)?;

    while !args.no_test && !send_test_alert(&file.with_receiver(&draft)?, &name)? {
        ensure!(
            can_ask && prompt::ask_whether_to_retry()?,
            "nothing was changed. Correct the settings, or add it anyway with --no-test"
        );
        prompt::ask_until_complete(&mut draft, Round::Correction)?;
    }

    let changed = file.change(|file| file.with_receiver(&draft))?;
    print_added_receiver(&file, &name)?;
    reload_collector(&changed)
}

/// Applies `KEY=VALUE`. Errors do not repeat the argument, which can be a misplaced secret.
fn apply_setting(draft: &mut Draft, setting: &str) -> anyhow::Result<()> {
    let (name, value) = setting.split_once('=').unwrap_or_default();
    let Some(key) = draft.key(name) else {
        let keys = Vec::from_iter(draft.keys.iter().map(|key| key.name));
        bail!(
            "write each setting as KEY=VALUE; {} has the keys {}",
            draft.kind,
            keys.join(", ")
        );
    };

    let value = match value {
        "-" => prompt::read_value(key, key.name)?,
        value => value.to_owned(),
    };
    draft.set(key, &value).map_err(|error| anyhow!(error))
}

/// Returns the receiver's name, which must not be taken. If the draft has none, assigns the first
/// free one of `mail`, `mail-2` and so on.
fn choose_name(draft: &mut Draft, taken: &[&str]) -> anyhow::Result<String> {
    if let Some(name) = draft.name() {
        ensure!(
            !taken.contains(&name.as_str()),
            "the receiver {name} exists: choose another name, or first remove it with `quorate alerts remove`"
        );
        return Ok(name);
    }

    let (mut name, mut number) = (draft.kind.to_owned(), 1);
    while taken.contains(&name.as_str()) {
        number += 1;
        name = format!("{}-{number}", draft.kind);
    }
    apply_setting(draft, &format!("name={name}"))?;
    Ok(name)
}

fn check_complete(draft: &Draft) -> anyhow::Result<()> {
    let problems = Vec::from_iter(draft.conflicts().iter().map(ToString::to_string));
    ensure!(
        problems.is_empty(),
        "{}. Give settings as KEY=VALUE, or run this in a terminal to be asked",
        problems.join("; ")
    );
    Ok(())
}

/// Sends a test alert to a receiver, and returns whether it was delivered. A child process sends
/// it, because that drops root, and this process still needs root to write the file.
fn send_test_alert(file: &ConfigText, name: &str) -> anyhow::Result<bool> {
    const FAILED: &str = "cannot run the test";
    note("Sending a test alert...");

    let mut command = Command::new(std::env::current_exe().context(FAILED)?);
    command
        .args(["probe-receiver", "--", name])
        .stdin(Stdio::piped());
    let mut child = command.spawn().context(FAILED)?;

    let written = match child.stdin.take() {
        Some(mut input) => input.write_all(file.text.as_bytes()),
        None => Ok(()),
    };
    let status = child.wait().context(FAILED)?;
    written.context(FAILED)?;
    Ok(status.success())
}

/// Sends the test alert in the child process of [`send_test_alert`]. The configuration arrives on
/// standard input.
pub(crate) fn run_test_child(name: &str) -> anyhow::Result<()> {
    let config = Config::parse(Path::new("-"), &io::read_to_string(io::stdin())?)?;
    switch_to_state_dir_owner(&config)?;

    let receiver = config.receivers.find(name)?.open()?;
    if receiver.kind == "proxmox" {
        return print(
            "Only the running collector reaches the nodes. Test it with `quorate alerts test`.",
        );
    }
    if let Err(why) =
        single_thread_runtime()?.block_on(test_message::send(&receiver, &Transport::new()?))
    {
        bail!(
            "the test was not delivered: {}",
            escape_unprintable(&why.to_string())
        );
    }

    // A program that works here can still fail in the service's sandbox.
    if receiver.kind == "command" {
        return print(
            "The program ran, but outside the service's sandbox. Test it there with `quorate alerts test`.",
        );
    }

    let record = DeliveryRecord::new(Some(&config.state_dir), &receiver);
    if let Err(error) = record.save(wall_clock::unix_ms()) {
        note(format!(
            "warning: cannot record the test: {error}. Repeat it with `quorate alerts test`."
        ));
    }
    print("The test was delivered. Check that it reached you.")
}

fn print_added_receiver(before: &ConfigText, name: &str) -> anyhow::Result<()> {
    print(format!("Added {name} to {}.", before.path.display()))?;
    if before.config.lacks_route(name) {
        print("No route led to it, so it got one for all warnings and critical alerts.")?;
    }
    if before.has_only_filtered_routes_to(name) {
        print(
            "All routes to it have filters, so it gets only the alerts that match. For all alerts, give it a [[route]] without filters.",
        )?;
    }
    if before.is_world_readable() {
        note(
            "warning: all users can read that file. If it has secrets, give it mode 0640 and the collector's group.",
        );
    }
    Ok(())
}
