//! Reads the matrix of corosync links for the terminal and the page, which only draw it.

use crate::v1::{LinkMatrix, LinkRows, LinkState};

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
        match (self.state(from, to), self.state(to, from)) {
            (LinkState::SameNode, _) => LinkMark::SameNode,
            (LinkState::NotConfigured, _) => LinkMark::NotConfigured,
            (LinkState::Connected, LinkState::Disconnected) => LinkMark::OnlyReceives,
            (LinkState::Disconnected, LinkState::Connected) => LinkMark::OnlySends,
            (LinkState::Connected, _) => LinkMark::Connected,
            (LinkState::Disconnected, _) => LinkMark::Disconnected,
            (LinkState::Unspecified, _) => LinkMark::Unknown,
        }
    }

    fn state(&self, from: usize, to: usize) -> LinkState {
        let number = self.rows.get(from).and_then(|row| row.states.get(to));
        let state = number.and_then(|number| LinkState::try_from(*number).ok());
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
