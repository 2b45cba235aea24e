//! Runs the step-by-step scenarios in `crates/quorum/testdata/*.txt`.
//!
//! A file is a sequence of blocks. Each has comment lines that start with `#`, a command, a line
//! `----`, and the expected output up to an empty line. `UPDATE_EXPECT=1` writes the actual output
//! to the files.
//!
//! | command | what it does |
//! | --- | --- |
//! | `conf` | reads a cluster from the lines that follow it; nothing runs yet |
//! | `start` | every node runs and sees every other, and the qdevice, if there is one, works |
//! | `start without qdevice` | the same, but the qdevice has never been there |
//! | an event of `quorum::story` | `down 1,3`, `leave 2`, `up 1`, `split 1,2/3,4`, `join`, `reform 1`, … |
//!
//! The lines after `conf` are a complete corosync.conf or a short form. The short form starts with
//! `nodes 1..8` (or `nodes 1 2 5`, or with votes `nodes 1:2 2 3`), followed by `key: value` options
//! of the quorum section. The prefixes `device.` and `device.net.` select subsections:
//! `device.net.algorithm: ffsplit`.
//!
//! `conf` outputs why corosync would reject the file, or `accepted` and any warnings. An event
//! outputs one line per partition, with the numbers of its lowest node. An extra line marks a
//! verdict that depends on the message order.
#![allow(
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "scenarios are files, and a test may panic outside its #[test] function too"
)]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use facts::parse::corosync_conf;
use quorum::cluster::Voters;
use quorum::config::QuorumConfig;
use quorum::event::{Event, QdeviceState};
use quorum::node_id::NodeId;
use quorum::partition::PartitionVerdict;

/// One block of a scenario file: a comment, a command and its expected output.
#[derive(Debug)]
struct Block {
    comment: String,
    command: String,
    answer: String,
}

#[derive(Default)]
struct Interpreter {
    config: Option<QuorumConfig>,
    cluster: Option<Voters>,
}

#[test]
fn scenarios_match_their_expected_output() {
    let dir = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata"));
    let mut paths: Vec<PathBuf> = std::fs::read_dir(&dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(!paths.is_empty(), "no scenario in {}", dir.display());
    let update = std::env::var("UPDATE_EXPECT").is_ok_and(|value| value == "1");
    let wrong: Vec<String> = paths
        .iter()
        .filter_map(|path| differences(path, update))
        .collect();
    assert!(
        wrong.is_empty(),
        "{}\nUPDATE_EXPECT=1 takes over what is answered now",
        wrong.join("\n")
    );
}

/// Runs one file and describes any differences from the expected output.
fn differences(path: &Path, update: bool) -> Option<String> {
    let text = std::fs::read_to_string(path).unwrap();
    let mut interpreter = Interpreter::default();
    let (mut output, mut answered) = (String::new(), String::new());
    for block in blocks(&text) {
        let answer = interpreter.play(&block.command);
        if answer != block.answer {
            let _ = writeln!(
                output,
                "{}: {}",
                path.display(),
                block.command.replace('\n', "\n    ")
            );
            for line in block
                .answer
                .lines()
                .filter(|line| !answer.lines().any(|new| new == *line))
            {
                let _ = writeln!(output, "  - {line}");
            }
            for line in answer
                .lines()
                .filter(|line| !block.answer.lines().any(|old| old == *line))
            {
                let _ = writeln!(output, "  + {line}");
            }
        }
        let separator = if answered.is_empty() { "" } else { "\n" };
        let _ = write!(
            answered,
            "{separator}{}{}\n----\n{answer}",
            block.comment, block.command
        );
    }
    if output.is_empty() && answered != text {
        let _ = writeln!(
            output,
            "{}: it is not laid out as it would be written",
            path.display()
        );
    }
    if update && !output.is_empty() {
        std::fs::write(path, &answered).unwrap();
        return None;
    }
    (!output.is_empty()).then_some(output)
}

/// Splits a file into blocks. A block ends at the empty line after its output, which may itself be
/// empty.
fn blocks(text: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut lines = text.lines().peekable();
    while lines.peek().is_some() {
        let mut block = Block {
            comment: String::new(),
            command: String::new(),
            answer: String::new(),
        };
        for line in lines.by_ref().take_while(|line| *line != "----") {
            // A comment may have several paragraphs.
            if block.command.is_empty() && (line.starts_with('#') || line.is_empty()) {
                if !(line.is_empty() && block.comment.is_empty()) {
                    block.comment.push_str(line);
                    block.comment.push('\n');
                }
            } else {
                if !block.command.is_empty() {
                    block.command.push('\n');
                }
                block.command.push_str(line);
            }
        }
        for line in lines.by_ref().take_while(|line| !line.is_empty()) {
            block.answer.push_str(line);
            block.answer.push('\n');
        }
        if !block.command.is_empty() {
            blocks.push(block);
        }
    }
    blocks
}

impl Interpreter {
    fn play(&mut self, command: &str) -> String {
        if let Some(lines) = command.strip_prefix("conf\n") {
            self.cluster = None;
            return self.read(lines);
        }
        let started = match command {
            "start" => self.config.clone().map(Voters::healthy),
            "start without qdevice" => self
                .config
                .clone()
                .map(|config| Voters::started(config, QdeviceState::Away)),
            _ => return self.happen(command),
        };
        self.cluster = started;
        match &self.cluster {
            Some(cluster) => describe(std::slice::from_ref(cluster)),
            None => "impossible: there is no accepted conf\n".to_owned(),
        }
    }

    fn read(&mut self, lines: &str) -> String {
        self.config = None;
        let text = if lines.starts_with("nodes ") {
            long_form(lines)
        } else {
            lines.to_owned()
        };
        let parsed = corosync_conf::parse(&text).unwrap();
        assert_eq!(parsed.bad_lines, [], "{text}");
        match QuorumConfig::new(&parsed.value) {
            Err(refusal) => format!("refused: {refusal}\n"),
            Ok(config) => {
                self.config = Some(config);
                "accepted\n".to_owned()
            }
        }
    }

    fn happen(&mut self, words: &str) -> String {
        let event: Event = match words.parse() {
            Ok(event) => event,
            Err(error) => return format!("unreadable: {error}\n"),
        };
        let Some(cluster) = &self.cluster else {
            return "impossible: nothing has started\n".to_owned();
        };
        match cluster.outcomes(&event) {
            Err(error) => format!("impossible: {error}\n"),
            Ok(outcomes) => {
                let output = describe(&outcomes);
                self.cluster = outcomes.into_iter().next();
                output
            }
        }
    }
}

/// Describes the first (likeliest) outcome, and where the others differ.
fn describe(outcomes: &[Voters]) -> String {
    let likeliest = outcomes[0].partitions();
    if likeliest.is_empty() {
        return "nothing runs\n".to_owned();
    }
    let mut output = String::new();
    for (index, partition) in likeliest.iter().enumerate() {
        let _ = writeln!(output, "{}", in_words(partition));
        let other_verdict =
            |outcome: &Voters| outcome.partitions()[index].quorate != partition.quorate;
        if outcomes.iter().any(other_verdict) {
            let word = if partition.quorate {
                "not quorate"
            } else {
                "quorate"
            };
            let _ = writeln!(
                output,
                "    or, if the nodes hear each other in another order: {word}"
            );
        }
    }
    output
}

fn in_words(partition: &PartitionVerdict) -> String {
    let verdict = if partition.quorate {
        "quorate"
    } else {
        "not quorate"
    };
    let PartitionVerdict {
        expected,
        quorum,
        reason,
        ..
    } = partition;
    let mut output = format!(
        "{}: {verdict}: {reason} (expected {expected}, quorum {quorum})",
        ids(&partition.nodes)
    );
    if !partition.dissenting.is_empty() {
        let _ = write!(
            output,
            "; but {} decides otherwise",
            ids(&partition.dissenting)
        );
    }
    output
}

fn ids(nodes: &[NodeId]) -> String {
    nodes
        .iter()
        .map(NodeId::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// Expands the scenario files' short form into a complete corosync.conf.
fn long_form(lines: &str) -> String {
    let (nodes, options) = lines.split_once('\n').unwrap_or((lines, ""));
    let mut text = String::from("nodelist {\n");
    for word in nodes.trim_start_matches("nodes ").split_whitespace() {
        for (id, votes) in nodes_of(word) {
            let _ = writeln!(
                text,
                "  node {{\n    nodeid: {id}\n    quorum_votes: {votes}\n  }}"
            );
        }
    }
    text.push_str("}\nquorum {\n  provider: corosync_votequorum\n");
    let of = |prefix: &str| -> Vec<String> {
        options
            .lines()
            .filter_map(|line| line.strip_prefix(prefix))
            .map(str::to_owned)
            .collect()
    };
    let net = of("device.net.");
    let device: Vec<String> = of("device.")
        .into_iter()
        .filter(|line| !line.starts_with("net."))
        .collect();
    for line in options.lines().filter(|line| !line.starts_with("device.")) {
        let _ = writeln!(text, "  {line}");
    }
    if !device.is_empty() || !net.is_empty() {
        let _ = writeln!(text, "  device {{\n    {}", device.join("\n    "));
        if !net.is_empty() {
            let _ = writeln!(text, "    net {{\n      {}\n    }}", net.join("\n      "));
        }
        text.push_str("  }\n");
    }
    text.push_str("}\n");
    text
}

/// Parses `1..8`, `5` or `1:2` (node 1 with two votes) into pairs of node id and votes.
fn nodes_of(word: &str) -> Vec<(u32, u32)> {
    if let Some((first, last)) = word.split_once("..") {
        let (first, last): (u32, u32) = (first.parse().unwrap(), last.parse().unwrap());
        return (first..=last).map(|id| (id, 1)).collect();
    }
    let (id, votes) = word.split_once(':').unwrap_or((word, "1"));
    vec![(id.parse().unwrap(), votes.parse().unwrap())]
}
