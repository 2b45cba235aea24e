//! Turns answers into text for the terminal.

pub(crate) mod answer;
pub(crate) mod grid;
pub(crate) mod node_table;
pub(crate) mod severity;
pub(crate) mod table;
pub(crate) mod terminal;
pub(crate) mod verdict;
