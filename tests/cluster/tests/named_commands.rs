//! Every command and option named in README.md and docs/ must exist.

#![allow(clippy::unwrap_used, reason = "all of this is tests")]

use std::path::Path;

use clap::CommandFactory as _;
use quorate_tests::documents::{check_command, mentions};

/// The minimum number of commands expected in the documents. Finding fewer means that parsing is
/// broken.
const AT_LEAST: usize = 60;
const TASKS_AT_LEAST: usize = 20;

#[test]
fn documented_commands_exist() {
    let programs = [
        quorate::command(),
        quorate_agent::command(),
        quorate_collector::command(),
    ];
    let (mut count, mut wrong) = (0, Vec::new());
    for program in programs {
        for (place, words) in mentions(workspace(), program.get_name()).unwrap() {
            count += 1;
            if let Err(error) = check_command(&program, &words) {
                wrong.push(format!("{place}: {error}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(count >= AT_LEAST, "only {count} commands were found");
}

#[test]
fn documented_xtask_tasks_exist() {
    let xtask = xtask::command::Cli::command();
    let mut count = 0;
    for (place, words) in mentions(workspace(), "cargo").unwrap() {
        if let Some(words) = words.strip_prefix("xtask ") {
            count += 1;
            check_command(&xtask, words).unwrap_or_else(|error| panic!("{place}: {error}"));
        }
    }
    assert!(count > TASKS_AT_LEAST, "only {count} tasks were found");
}

fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
}
