//! Shell completions. Each file has the name that its shell expects.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use clap::Command;
use clap_complete::{Shell, generate_to};

/// The supported shells, each with the name of its output directory.
const SHELLS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash"),
    (Shell::Zsh, "zsh"),
    (Shell::Fish, "fish"),
];

pub(crate) fn write(command: &Command, dir: &Path) -> Result<()> {
    let name = command.get_name();
    for (shell, folder) in SHELLS {
        let folder = dir.join(folder);
        fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let written = generate_to(shell, &mut command.clone(), name, &folder)?;
        if name == "quorate" {
            let script = fs::read_to_string(&written)?;
            fs::write(&written, with_names(shell, &script, &with_things(command)))?;
        }

        if shell == Shell::Bash {
            // bash-completion expects the file to be named after the command, without an extension.
            fs::rename(&written, folder.join(name))?;
        }
    }
    Ok(())
}

/// Prints the names to offer. It gives up after one second.
const NAMES: &str = "quorate status --names 2>/dev/null";

/// Returns the subcommands that take things, each with the id of that argument.
fn with_things(command: &Command) -> Vec<(&str, &str)> {
    let mut takers = Vec::new();
    for below in command.get_subcommands() {
        for argument in below.get_positionals() {
            let names = argument.get_value_names().unwrap_or_default();
            if names.iter().any(|name| name == "THING" || name == "NODE") {
                takers.push((below.get_name(), argument.get_id().as_str()));
            }
        }
        takers.extend(with_things(below));
    }
    takers
}

/// Extends a generated script, so that it also offers the names of nodes and switches.
fn with_names(shell: Shell, script: &str, takers: &[(&str, &str)]) -> String {
    let commands = Vec::from_iter(takers.iter().map(|(command, _)| *command));
    match shell {
        Shell::Bash => {
            let wrapper = include_str!("names.bash").replace("COMMANDS", &commands.join("|"));
            format!("{script}\n{}", wrapper.replace("NAMES", NAMES))
        }
        Shell::Fish => format!(
            "{script}complete -c quorate -n '__fish_seen_subcommand_from {}' -f -a '({NAMES})'\n",
            commands.join(" ")
        ),
        _ => {
            let mut lines = Vec::new();
            for line in script.lines() {
                if takers
                    .iter()
                    .any(|(_, id)| line.contains(&format!(":{id} -- ")))
                {
                    lines.push(line.replace(":_default'", &format!(":{{compadd -- $({NAMES})}}'")));
                } else {
                    lines.push(line.to_owned());
                }
            }
            lines.join("\n") + "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(shell: Shell) -> String {
        let mut generated = Vec::new();
        clap_complete::generate(shell, &mut quorate::command(), "quorate", &mut generated);
        with_names(
            shell,
            &String::from_utf8(generated).unwrap(),
            &with_things(&quorate::command()),
        )
    }

    #[test]
    fn every_shell_asks_for_names() {
        for (shell, _) in SHELLS {
            assert!(script(shell).contains(NAMES), "{shell}");
        }
    }

    #[test]
    fn bash_offers_nodes() {
        for (words, offered) in [
            ("check", "pve-01\n"),
            ("maintenance run", "pve-01\n"),
            ("login", "\n"),
        ] {
            let press_tab = format!(
                "quorate() {{ echo pve-01 sw-a; }}; COMP_WORDS=(quorate {words} pv); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
                 _quorate_with_names quorate pv x; echo ${{COMPREPLY[@]}}"
            );
            let output = std::process::Command::new("bash")
                .arg("-c")
                .arg(script(Shell::Bash) + &press_tab)
                .output()
                .unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), offered, "{words}");
        }
    }
}
