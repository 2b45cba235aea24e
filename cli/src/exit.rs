//! Exit codes, in the style of monitoring plugins. A command never exits 0 without an answer.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgGroup, Command};

/// The exit code if no answer could be given.
pub(crate) const UNKNOWN: u8 = 3;
/// The exit code for an invalid command line (`EX_USAGE`). clap's default of 2 would be mistaken
/// for NO-GO.
pub(crate) const USAGE: u8 = 64;

const ZERO_MEANS_GO: &str = "zero-means-go";

/// Marks a command whose exit code 0 lets a script take a node down: `#[command(group = exit::zero_means_go())]`.
///
/// `--help` and `--version` exit 3 on such a command, so that `quorate check --help pve-03 && reboot` stops.
pub(crate) fn zero_means_go() -> ArgGroup {
    ArgGroup::new(ZERO_MEANS_GO)
}

/// Prints help, the version or a usage error, and returns the exit code for it.
pub(crate) fn report_parse_error(
    error: &clap::Error,
    program: &Command,
    args: &[OsString],
) -> ExitCode {
    // If printing fails, the exit code still reports the result.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion
            if is_zero_means_go_command(program, args) =>
        {
            ExitCode::from(UNKNOWN)
        }
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
        _ => ExitCode::from(USAGE),
    }
}

/// Returns whether `args` would run a command marked with [`zero_means_go`] if help and version were ordinary flags.
fn is_zero_means_go_command(program: &Command, args: &[OsString]) -> bool {
    let lenient = program
        .clone()
        .ignore_errors(true)
        .disable_help_flag(true)
        .disable_version_flag(true)
        .args([ordinary_flag("help", 'h'), ordinary_flag("version", 'V')]);

    // With the lenient parser, only `quorate help ...` fails to parse.
    let Ok(matches) = lenient.try_get_matches_from(args) else {
        return false;
    };

    let (mut command, mut matches) = (program, &matches);
    while let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        (command, matches) = (subcommand, inner);
    }
    command
        .get_groups()
        .any(|group| group.get_id() == ZERO_MEANS_GO)
}

/// Returns a flag that every subcommand accepts any number of times, and that does not end parsing.
fn ordinary_flag(long: &'static str, short: char) -> Arg {
    Arg::new(long)
        .long(long)
        .short(short)
        .action(ArgAction::Count)
        .global(true)
}

/// Installs a hook that prints a panic as one line.
pub(crate) fn install_panic_hook() {
    // The default hook's backtrace would mean nothing to an operator.
    std::panic::set_hook(Box::new(|panic| {
        let _ = writeln!(
            anstream::stderr(),
            "error: a bug, please report it: {panic}"
        );
    }));
}
