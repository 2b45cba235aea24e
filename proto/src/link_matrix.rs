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
        let is_usable_back = self
            .state(to, from)
            .if_present()
            .is_some_and(health::state::State::is_usable);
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
        let ends = name_ends(&self.nodes);
        let is_label = |end: &&str| (1..=MAX_LABEL).contains(&end.len()) && end.is_ascii();
        ends.iter().all(is_label).then_some(ends)
    }
}

/// The names without their common prefix.
pub fn name_ends(names: &[String]) -> Vec<&str> {
    let first = names.first().map_or("", String::as_str);
    let shared = |name: &String| {
        let pairs = first.bytes().zip(name.bytes());
        pairs.take_while(|(one, other)| one == other).count()
    };
    let prefix = names.iter().map(shared).min().unwrap_or_default();
    let ends = names.iter().map(|name| name.get(prefix..).unwrap_or(name));
    ends.collect()
}
