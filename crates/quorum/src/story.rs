//! The text form of events, used in user input, scenario files and the output of
//! `cargo xtask oracle`.
//!
//! `down 1,3` · `leave 2` · `up 1` · `split 1,2/3,4` · `join` · `reform 1` · `qdevice on|off|1,2` ·
//! `expected 1 3` · `cancel-wait-for-all 1` · `window`

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use crate::event::{Event, QdeviceState};
use crate::node_id::{BadNodeId, NodeId, join};

/// Text that is not a valid event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadEvent {
    #[error(transparent)]
    NodeId(#[from] BadNodeId),
    #[error("{words:?} names no node: write ids with commas between them, as in 1,2,3")]
    NoNodes { words: String },
    #[error(
        "{words:?} is not a split: write groups of node ids with '/' between them, as in 1,2/3,4"
    )]
    NotASplit { words: String },
    #[error("{words:?} is not a number of votes")]
    NotVotes { words: String },
    #[error(
        "{words:?} is not an event: down IDS, leave IDS, up IDS, split IDS/IDS, join, reform ID, qdevice \
         on|off|IDS, expected ID VOTES, cancel-wait-for-all ID, window"
    )]
    Unknown { words: String },
}

/// Parses comma-separated node ids: `1,3`.
pub fn node_ids(words: &str) -> Result<BTreeSet<NodeId>, BadEvent> {
    let words = words.trim();
    let ids: BTreeSet<NodeId> = words
        .split(',')
        .map(str::trim)
        .filter(|word| !word.is_empty())
        .map(parse_node_id)
        .collect::<Result<_, _>>()?;

    if ids.is_empty() {
        return Err(BadEvent::NoNodes {
            words: words.to_owned(),
        });
    }
    Ok(ids)
}

fn parse_node_id(word: &str) -> Result<NodeId, BadEvent> {
    if let Ok(number) = word.parse::<u32>()
        && let Ok(id) = NodeId::new(number)
    {
        return Ok(id);
    }

    let id = word.to_owned();
    Err(BadEvent::NodeId(BadNodeId { id }))
}

/// Parses the arguments of `expected`: a node id and a number of votes.
fn parse_expected_event(words: &str) -> Result<Event, BadEvent> {
    let (node, votes) = words.split_once(' ').unwrap_or((words, ""));
    let node = parse_node_id(node)?;

    match votes.trim().parse::<u32>() {
        Ok(votes) => Ok(Event::Expected { node, votes }),
        Err(_) => Err(BadEvent::NotVotes {
            words: votes.to_owned(),
        }),
    }
}

/// Parses slash-separated groups of node ids: `1,2/3,4`.
pub fn groups(words: &str) -> Result<Vec<BTreeSet<NodeId>>, BadEvent> {
    let groups: Vec<_> = words.split('/').map(node_ids).collect::<Result<_, _>>()?;
    if groups.len() < 2 {
        return Err(BadEvent::NotASplit {
            words: words.to_owned(),
        });
    }
    Ok(groups)
}

impl FromStr for QdeviceState {
    type Err = BadEvent;

    fn from_str(words: &str) -> Result<Self, BadEvent> {
        match words.trim() {
            "on" => Ok(Self::Votes),
            "off" => Ok(Self::Away),
            ids => Ok(Self::VotesFor(node_ids(ids)?)),
        }
    }
}

impl FromStr for Event {
    type Err = BadEvent;

    fn from_str(words: &str) -> Result<Self, BadEvent> {
        let words = words.trim();
        let (verb, rest) = words.split_once(' ').unwrap_or((words, ""));
        let rest = rest.trim();

        Ok(match verb {
            "down" => Self::Down(node_ids(rest)?),
            "leave" => Self::Leave(node_ids(rest)?),
            "up" => Self::Up(node_ids(rest)?),
            "split" => Self::Split(groups(rest)?),
            "join" if rest.is_empty() => Self::Join,
            "reform" => Self::Reform(parse_node_id(rest)?),
            "qdevice" => Self::Qdevice(rest.parse()?),
            "expected" => parse_expected_event(rest)?,
            "cancel-wait-for-all" => Self::CancelWaitForAll {
                node: parse_node_id(rest)?,
            },
            "window" if rest.is_empty() => Self::WindowPasses,
            _ => {
                return Err(BadEvent::Unknown {
                    words: words.to_owned(),
                });
            }
        })
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down(nodes) => write!(f, "down {}", join(nodes, ",")),
            Self::Leave(nodes) => write!(f, "leave {}", join(nodes, ",")),
            Self::Up(nodes) => write!(f, "up {}", join(nodes, ",")),
            Self::Split(groups) => {
                let groups: Vec<String> = groups.iter().map(|ids| join(ids, ",")).collect();
                write!(f, "split {}", groups.join("/"))
            }
            Self::Join => f.write_str("join"),
            Self::Reform(node) => write!(f, "reform {node}"),
            Self::Qdevice(QdeviceState::Votes) => f.write_str("qdevice on"),
            Self::Qdevice(QdeviceState::Away) => f.write_str("qdevice off"),
            Self::Qdevice(QdeviceState::VotesFor(nodes)) => {
                write!(f, "qdevice {}", join(nodes, ","))
            }
            Self::Expected { node, votes } => write!(f, "expected {node} {votes}"),
            Self::CancelWaitForAll { node } => write!(f, "cancel-wait-for-all {node}"),
            Self::WindowPasses => f.write_str("window"),
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn every_event_round_trips() {
        for words in [
            "down 1,3",
            "leave 2",
            "up 1",
            "split 1,2/3,4",
            "join",
            "reform 1",
            "qdevice on",
            "qdevice off",
            "qdevice 1,2",
            "expected 1 3",
            "cancel-wait-for-all 1",
            "window",
        ] {
            assert_eq!(words.parse::<Event>().unwrap().to_string(), words);
        }
    }

    #[test]
    fn parse_errors_explain_the_syntax() {
        let wrong = [
            "down",
            "down 0",
            "down x",
            "split 1,2",
            "split 1,2/",
            "expected 1 many",
            "explode",
            "join 1",
        ];
        let errors =
            wrong.map(|words| format!("{words}: {}\n", words.parse::<Event>().unwrap_err()));
        expect![[r#"
            down: "" names no node: write ids with commas between them, as in 1,2,3
            down 0: "0" is not a node id: a whole number from 1 to 4294967295; of several, each is written out, as in 1,2,3
            down x: "x" is not a node id: a whole number from 1 to 4294967295; of several, each is written out, as in 1,2,3
            split 1,2: "1,2" is not a split: write groups of node ids with '/' between them, as in 1,2/3,4
            split 1,2/: "" names no node: write ids with commas between them, as in 1,2,3
            expected 1 many: "many" is not a number of votes
            explode: "explode" is not an event: down IDS, leave IDS, up IDS, split IDS/IDS, join, reform ID, qdevice on|off|IDS, expected ID VOTES, cancel-wait-for-all ID, window
            join 1: "join 1" is not an event: down IDS, leave IDS, up IDS, split IDS/IDS, join, reform ID, qdevice on|off|IDS, expected ID VOTES, cancel-wait-for-all ID, window
        "#]].assert_eq(&errors.concat());
    }
}
