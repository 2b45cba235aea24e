//! The commands: one file each.

mod action;
mod alerts;
mod check;
mod doctor;
mod explain;
mod export;
mod install;
mod login;
mod maintenance;
mod mute;
mod network;
mod rollout;
mod status;
mod targets;
mod uninstall;
mod what_if;
mod why;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use facts::shell;

use crate::render::terminal::{self, HEAD};

/// What is wrong in a Proxmox VE cluster, and is it safe to reboot?
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    propagate_version = true,
    after_help = "\
Exit codes: 0 answered, 3 no answer, 64 wrong usage.
For a verdict: 0 GO, 1 WARN, 2 NO-GO, 3 UNKNOWN.
`quorate help COMMAND` shows a command's examples and exit codes.
People get access on the collector: `quorate-collector add operator --help`."
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// Declares the commands with their groups in the help. Each module has `Args` and `run`.
macro_rules! commands {
    ($($heading:literal { $($variant:ident($module:ident),)+ })+) => {
        #[derive(Debug, Subcommand)]
        enum Command {
            $($($variant($module::Args),)+)+
        }

        /// The heading and the number of commands of each group.
        const GROUPS: &[(&str, usize)] = &[$(($heading, [$(stringify!($variant)),+].len())),+];

        impl Cli {
            pub(crate) fn run(self) -> ExitCode {
                match self.command {
                    $($(Command::$variant(args) => $module::run(&args),)+)+
                }
            }
        }
    };
}

commands! {
    "Look" {
        Status(status),
        Why(why),
        Network(network),
        Doctor(doctor),
        Explain(explain),
        Export(export),
    }
    "Plan" {
        Check(check),
        WhatIf(what_if),
    }
    "Work" {
        Maintenance(maintenance),
        Rollout(rollout),
        Mute(mute),
    }
    "Set up" {
        Install(install),
        Uninstall(uninstall),
        Login(login),
        Alerts(alerts),
    }
}

const TARGET_HELP: &str = "Most commands take a THING: a node, switch, port (pve-03/eno1, Ethernet5, an address), storage, VLAN, corosync link (link1), \
    qdevice, guest or problem. If a name is ambiguous, write its kind: guest:102, vlan:102, problem:102.";

/// Returns the clap definition. Its help lists the commands in groups, which clap cannot do itself.
pub(crate) fn clap_definition() -> clap::Command {
    let program = Cli::command();
    let width = Some(terminal::table_width());
    let names = program
        .get_subcommands()
        .map(|command| command.get_name().len());
    let column = names.max().unwrap_or_default();

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let mut commands = program.get_subcommands();
    for (heading, count) in GROUPS {
        template += &format!("\n{HEAD}{heading}:{HEAD:#}\n");
        for command in commands.by_ref().take(*count) {
            let about = command.get_about().cloned().unwrap_or_default();
            let line = format!("  {:column$}  {about}", command.get_name());
            template += &terminal::wrap(&line, column + 4, width);
        }
    }
    drop(commands);

    let target_help = terminal::wrap(TARGET_HELP, 0, width);
    template += &format!("\n{target_help}\n{HEAD}Options:{HEAD:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}

/// Parses the command line. Options alone are those of `status`.
///
/// A name alone only gets a hint: `quorate $COMMAND pve-03 && reboot` must stop if the variable is empty.
pub(crate) fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let mut error = match clap_definition().try_get_matches_from(args) {
        Ok(matches) => return Cli::from_arg_matches(&matches),
        Err(error) => error,
    };

    // clap would suggest `mute`, which is spelt most alike.
    if args
        .get(1)
        .is_some_and(|word| word == "update" || word == "upgrade")
    {
        error.remove(ContextKind::SuggestedSubcommand);
        add_tip(
            &mut error,
            "`quorate rollout run` updates the nodes, and `quorate install` updates Quorate"
                .to_owned(),
        );
        return Err(error);
    }

    let mut with_status = vec!["quorate".into(), "status".into()];
    with_status.extend(args.iter().skip(1).cloned());
    let Ok(Cli {
        command: Command::Status(status),
    }) = Cli::try_parse_from(with_status)
    else {
        return Err(error);
    };
    let Some(target) = &status.target else {
        return Ok(Cli {
            command: Command::Status(status),
        });
    };

    if error.kind() == ErrorKind::InvalidSubcommand {
        let command = shell!("quorate status {}", terminal::escape(target));
        let tip = format!("if that is a node, guest or switch, try `{command}`");
        add_tip(&mut error, tip);
    }
    Err(error)
}

fn add_tip(error: &mut clap::Error, tip: String) {
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![tip.into()]),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_maintenance_reach_run() {
        clap_definition().debug_assert();
        for line in [
            "quorate maintenance --json --cluster b run pve-03 -- true",
            "quorate maintenance run --json --cluster b pve-03 -- true",
        ] {
            let matches = clap_definition().get_matches_from(line.split(' '));
            let (_, run) = matches.subcommand().unwrap().1.subcommand().unwrap();
            let run = maintenance::run::Args::from_arg_matches(run).unwrap();
            assert_eq!((run.output.json, run.cluster.name.as_str()), (true, "b"));
        }
    }
}
