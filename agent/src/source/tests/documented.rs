//! Compares docs/reference/agent.md with the lists of commands and files.

use crate::source::{COMMANDS, FILES};

const PAGE: &str = include_str!("../../../../docs/reference/agent.md");

/// Returns the text between two marks of the page.
fn between(start: &str, end: &str) -> &'static str {
    let (_, rest) = PAGE.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

#[test]
fn docs_list_exactly_the_files_that_the_agent_reads() {
    let section = between("### Files", "### Commands");
    let mut listed: Vec<&str> = section.split('`').skip(1).step_by(2).collect();
    let mut known: Vec<&str> = FILES.iter().copied().flatten().copied().collect();
    listed.sort_unstable();
    known.sort_unstable();
    assert_eq!(listed, known);
}

#[test]
fn docs_list_exactly_the_commands_that_the_agent_runs() {
    let mut listed: Vec<&str> = between("```text\n", "```").lines().collect();
    let mut known = Vec::new();
    for command in COMMANDS.iter().copied().flatten() {
        let args = command.args.iter().copied();
        let first_args = args.take_while(|arg| !["-t", "--output-fields"].contains(arg));
        let mut words = vec![command.program()];
        words.extend(first_args);
        known.push(words.join(" "));
    }
    listed.sort_unstable();
    known.sort_unstable();
    assert_eq!(listed, known);
}

#[test]
fn captured_output_names_fit_the_file_name_length_limit() {
    for command in COMMANDS.iter().copied().flatten() {
        assert!(command.capture_name().len() <= 255);
    }
}
