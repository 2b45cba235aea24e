//! Reads the matrix of corosync links for the terminal and the page, which only draw it.

use crate::v1::{LinkMatrix, LinkRows, State};

/// The maximum length of a name suffix used as a column label.
const MAX_LABEL: usize = 3;

/// One cell of the matrix: what the row's node reports about the column's node, compared with
/// what that node reports back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkMark {
    Connected,
    Disconnected,
    /// The row's node receives from the column's node, but not the other way round.
    OnlyReceives,
    /// The column's node receives from the row's node, but not the other way round.
    OnlySends,
    Unknown,
    NotConfigured,
    SameNode,
}

impl LinkRows {
    /// The cell in row `from` and column `to`. A cell that the message lacks is unknown.
    pub fn mark(&self, from: usize, to: usize) -> LinkMark {
        if from == to {
            return LinkMark::SameNode;
        }

        let is_broken_back = self.state(to, from) == State::Broken;
        let is_usable_back = matches!(
            self.state(to, from),
            State::Working | State::Assumed | State::Degraded
        );

        match self.state(from, to) {
            State::Absent => LinkMark::NotConfigured,
            State::Unspecified => LinkMark::Unknown,
            State::Broken if is_usable_back => LinkMark::OnlySends,
            State::Broken => LinkMark::Disconnected,
            State::Working | State::Assumed | State::Degraded if is_broken_back => {
                LinkMark::OnlyReceives
            }
            State::Working | State::Assumed | State::Degraded => LinkMark::Connected,
        }
    }

    fn state(&self, from: usize, to: usize) -> State {
        let number = self.rows.get(from).and_then(|row| row.states.get(to));
        let state = number.and_then(|number| State::try_from(*number).ok());
        state.unwrap_or_default()
    }
}

impl LinkMatrix {
    /// Returns the distinct suffixes of the node names as column labels, or `None` if they are
    /// unsuitable and the columns must be numbered.
    pub fn column_labels(&self) -> Option<Vec<&str>> {
        let labels = without_common_prefix(&self.nodes);
        let all_fit = labels
            .iter()
            .all(|label| (1..=MAX_LABEL).contains(&label.len()) && label.is_ascii());
        all_fit.then_some(labels)
    }
}

fn without_common_prefix(names: &[String]) -> Vec<&str> {
    let first = names.first().map_or("", String::as_str);
    let mut prefix_len = first.len();
    for name in names {
        let pairs = first.bytes().zip(name.bytes());
        let shared = pairs.take_while(|(left, right)| left == right).count();
        prefix_len = prefix_len.min(shared);
    }

    names
        .iter()
        .map(|name| name.get(prefix_len..).unwrap_or(name))
        .collect()
}
