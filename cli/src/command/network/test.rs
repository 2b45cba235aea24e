//! `quorate network test`: runs the active tests and prints what they found.

use std::time::Duration;

use anstyle::Style;
use facts::name::list::listed;
use facts::text::counted;
use proto::v1::{self, FrameTestState};
use views::block::HasBlock;
use views::layout::network;

use crate::client::{ChecksClient, Client, ClientError};
use crate::exit;
use crate::render::answer;
use crate::render::table::render_table;
use crate::render::terminal::{self, BAD, DOUBTFUL, GOOD, HEAD, escape, wrap};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FAILED: u8 = 2;

/// Send test packets to nodes and servers, to find faults inside switches
///
/// Echo tests cover the paths that the nodes use now. Frame tests also cover standby ports and guest
/// VLANs, on the nodes where root has run `quorate-agent frame-tests enable`. They use one port in the
/// cluster at a time, for about 8 s each, and stop at the first lost link. A run goes on if you
/// interrupt this command.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate network test --dry-run
  quorate network test

Exit codes:
   0  PASSED: no test found a fault; read what was not tested. Or --dry-run
   2  FAILED: traffic that a node needs is lost
   3  UNKNOWN: a network in use is not proven, tests did not finish, or no answer
  64  wrong usage")]
pub(super) struct Args {
    /// Send nothing; list the ports for frame tests and their MAC addresses
    #[arg(long)]
    dry_run: bool,
}

/// Starts the network tests and prints their progress until they end. Returns the exit code and the
/// report.
pub(super) fn run_tests(options: &Args, args: &super::Args) -> Result<(u8, String), ClientError> {
    let (client, width) = (Client::new(&args.client_args)?, terminal::width());
    let mut request = v1::TestNetworkRequest {
        cluster: args.cluster.name.clone(),
        start: !options.dry_run,
    };

    let mut shown = 0;
    let results = loop {
        let response = client.call(ChecksClient::test_network, &request)?;
        request.start = false;

        if !args.output.json && !options.dry_run {
            for line in response.progress.iter().skip(shown) {
                // If the output is closed, printing the result reports that.
                let _ = terminal::print(&wrap(&escape(line), 2, width));
            }
            shown = response.progress.len();
        }

        if !response.is_running {
            break response;
        }
        std::thread::sleep(POLL_INTERVAL);
    };

    let (code, text) = if options.dry_run {
        (0, render_dry_run(&results, width))
    } else {
        render_results(&results, width)
    };
    if args.output.json {
        return Ok((code, answer::to_line(&results)));
    }
    Ok((code, text))
}

/// Returns the exit code, and the colour, first word and rest of the first line.
fn conclusion(results: &v1::TestNetworkResponse) -> (u8, Style, &'static str, String) {
    let paths = results.echo_paths_passed + results.frame_paths_passed;
    let passed = format!("{} passed", counted(paths, "path"));

    if !results.faults.is_empty() {
        let faults = counted(results.faults.len(), "problem");
        (FAILED, BAD, "FAILED", format!("{faults}; {passed}"))
    } else if results.is_unfinished || !results.stops.is_empty() {
        let words = format!("frame tests did not finish; {passed}");
        (exit::UNKNOWN, DOUBTFUL, "UNKNOWN", words)
    } else if paths == 0 {
        let words = "no path could be tested".to_owned();
        (exit::UNKNOWN, DOUBTFUL, "UNKNOWN", words)
    } else if !results.unproven.is_empty() {
        let words = format!("some networks are not proven; {passed}");
        (exit::UNKNOWN, DOUBTFUL, "UNKNOWN", words)
    } else {
        (0, GOOD, "PASSED", passed)
    }
}

fn render_results(results: &v1::TestNetworkResponse, width: Option<usize>) -> (u8, String) {
    let (code, style, word, words) = conclusion(results);
    let mut text = wrap(&format!("{style}{word}{style:#} - {words}"), 2, width);

    for found in results.faults.iter().chain(&results.stops) {
        text += &render_bullet(&found.headline, width);
        text += &views::block::to_text(&found.rows(), 4, width);
    }
    if results.faults.is_empty() {
        text += &render_section("Not proven", results.unproven.iter().cloned(), width);
    }

    for matrix in network::echo_test_tables(&results.measured, false) {
        text += &render_table(&matrix, Some(terminal::table_width()));
    }

    let unneeded = results
        .unneeded_faults
        .iter()
        .map(|found| found.headline.clone());
    text += &render_section("Faults in VLANs that only other nodes use", unneeded, width);
    text += &render_section("Not tested", not_tested_lines(results).into_iter(), width);
    (code, text)
}

/// Lists the ports that frame tests have skipped, and then what else was not tested.
fn not_tested_lines(results: &v1::TestNetworkResponse) -> Vec<String> {
    let mut lines = Vec::new();
    for state in [FrameTestState::Indispensable, FrameTestState::Settling] {
        let mut ports = Vec::new();
        for port in &results.ports {
            if port.state() == state {
                ports.push(format!("{} {}", port.node, port.name));
            }
        }
        if !ports.is_empty() {
            lines.push(format!("{}: {}", listed(&ports), explain_port_state(state)));
        }
    }

    lines.extend(results.not_tested.iter().cloned());
    lines
}

fn render_dry_run(results: &v1::TestNetworkResponse, width: Option<usize>) -> String {
    let ports = results.ports.iter().map(|port| {
        let state = explain_port_state(port.state());
        format!("{} {}, as {}: {state}", port.node, port.name, port.mac)
    });
    "Nothing was sent.\n".to_owned()
        + &render_section("Ports for frame tests", ports, width)
        + &render_section("Not tested", results.not_tested.iter().cloned(), width)
}

fn explain_port_state(state: FrameTestState) -> &'static str {
    match state {
        FrameTestState::Ready => "ready",
        FrameTestState::Indispensable => {
            "the cluster could not spare the port; `quorate-agent frame-tests enable --port NAME` \
             tests it anyway"
        }
        FrameTestState::Settling => "the link has not been up for a minute",
        FrameTestState::Stopped => "frame tests have stopped",
        FrameTestState::Unspecified => "unknown state",
    }
}

fn render_bullet(words: &str, width: Option<usize>) -> String {
    wrap(&format!("  - {}", escape(words)), 4, width)
}

/// Formats a list under a heading. Returns an empty string for an empty list.
fn render_section(
    heading: &str,
    items: impl Iterator<Item = String>,
    width: Option<usize>,
) -> String {
    let items: String = items.map(|words| render_bullet(&words, width)).collect();
    if items.is_empty() {
        return items;
    }
    format!("\n{HEAD}{heading}{HEAD:#}\n{items}")
}

#[cfg(test)]
mod tests {
    use anstream::adapter::strip_str;
    use expect_test::expect;

    use super::*;

    fn with_port(state: FrameTestState) -> v1::TestNetworkResponse {
        v1::TestNetworkResponse {
            echo_paths_passed: 6,
            ports: vec![v1::FrameTestPort {
                node: "pve-01".to_owned(),
                name: "nic2".to_owned(),
                mac: "0e:71:00:00:00:01".to_owned(),
                state: state.into(),
            }],
            ..v1::TestNetworkResponse::default()
        }
    }

    #[test]
    fn exit_code_is_zero_only_if_something_passed_and_the_run_finished() {
        let code = |results: &v1::TestNetworkResponse| render_results(results, None).0;
        assert_eq!(code(&v1::TestNetworkResponse::default()), 3);
        let mut results = with_port(FrameTestState::Ready);
        results.is_unfinished = true;
        assert_eq!(code(&results), 3);
        results.is_unfinished = false;
        results.unneeded_faults.push(v1::TestFinding::default());
        assert_eq!(code(&results), 0);
        results.stops.push(v1::TestFinding::default());
        assert_eq!(code(&results), 3);
        results.faults.push(v1::TestFinding::default());
        assert_eq!(code(&results), 2);
    }

    #[test]
    fn passed_run_is_summed_up() {
        let mut results = with_port(FrameTestState::Ready);
        results.measured = super::super::tests::measured(3).measured;
        expect_test::expect![[r#"
            [32mPASSED[0m - 6 paths passed

            [1mEcho tests[0m
              Network                      Worst loss  Round trip     Largest packet
              Storage nas in 10.40.0.0/24  0%          0.12..0.31 ms  9000 B
        "#]]
        .assert_eq(&render_results(&results, None).1);
    }

    #[test]
    fn lists_faults_and_what_was_not_tested() {
        let mut results = with_port(FrameTestState::Settling);
        results.not_tested = vec!["pve-02: no report from the agent".to_owned()];
        results.faults.push(v1::TestFinding {
            subject: None,
            headline: "sw-b\n port 7 does not carry VLAN 30".to_owned(),
            cause: "a failover would break that traffic".to_owned(),
            step: "Add it.".to_owned(),
        });
        expect![[r#"
            FAILED - 1 problem; 6 paths passed
              - sw-b\n port 7 does not carry VLAN 30
                why   a failover would break that traffic
                do    Add it.

            Not tested
              - pve-01 nic2: the link has not been up for a minute
              - pve-02: no report from the agent
        "#]]
        .assert_eq(&strip_str(&render_results(&results, None).1).to_string());
        let ports = render_dry_run(&results, None);
        assert!(ports.contains("pve-01 nic2, as 0e:71:00:00:00:01: the link"));
    }
}
