//! Compares docs/reference/agent.md with the lists of commands and files.

use crate::source::{COMMANDS, FILES};

const PAGE: &str = include_str!("../../../../docs/reference/agent.md");

/// Returns the first cell of each table row, if it is in backticks.
fn rows() -> Vec<&'static str> {
    PAGE.lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
        .collect()
}

#[test]
fn docs_list_exactly_the_commands_and_files_that_the_agent_reads() {
    let mut known: Vec<String> = FILES
        .iter()
        .copied()
        .flatten()
        .map(|pattern| (*pattern).to_owned())
        .collect();
    let commands = COMMANDS.iter().copied().flatten();
    known.extend(commands.map(crate::host::HostCommand::capture_name));
    known.sort();
    let mut rows: Vec<String> = rows().into_iter().map(str::to_owned).collect();
    rows.sort();
    assert_eq!(rows, known);
}

#[test]
fn docs_show_each_command_with_its_actual_arguments() {
    for command in COMMANDS.iter().copied().flatten() {
        let first_args: Vec<&str> = command
            .args
            .iter()
            .copied()
            .take_while(|arg| !["-t", "--output-fields"].contains(arg))
            .collect();
        let message = format!("{} {}", command.program(), first_args.join(" "));
        let cell = format!("| `{}` | `{}`", command.capture_name(), message.trim());
        assert!(PAGE.contains(&cell), "{cell}");
    }
}

#[test]
fn captured_output_names_fit_the_file_name_length_limit() {
    for command in COMMANDS.iter().copied().flatten() {
        assert!(command.capture_name().len() <= 255);
    }
}
