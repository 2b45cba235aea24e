//! The layout of one piece of bad news: its harm, and below that `why` and `do`.

use facts::text::escape_unprintable;
use proto::v1;

use crate::convert::{HasText, ReasonExt};
use crate::text::wrap;

/// Lines that share a label, such as `why` or `quorum`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    pub label: &'static str,
    pub lines: Vec<String>,
}

impl Row {
    pub fn new(label: &'static str, lines: impl IntoIterator<Item = String>) -> Self {
        let lines = lines.into_iter().filter(|line| !line.is_empty()).collect();
        Self { label, lines }
    }
}

pub trait HasBlock {
    /// Returns the rows below the harm.
    fn rows(&self) -> Vec<Row>;
}

fn why_and_do(why: impl IntoIterator<Item = String>, step: &str) -> Vec<Row> {
    let mut rows = vec![Row::new("why", why), Row::new("do", [step.to_owned()])];
    rows.retain(|row| !row.lines.is_empty());
    rows
}

impl HasBlock for v1::Reason {
    fn rows(&self) -> Vec<Row> {
        let mut why = self.body_lines();
        match (why.first_mut(), self.problem) {
            (Some(cause), Some(number)) => *cause = format!("{cause} (#{number})"),
            (None, Some(number)) => why.push(format!("see #{number}")),
            (_, None) => {}
        }
        why_and_do(why, &self.step_line())
    }
}

impl HasBlock for v1::DiagnosisEntry {
    fn rows(&self) -> Vec<Row> {
        let why = [self.cause.clone()].into_iter();
        why_and_do(why.chain(self.details.clone()), &self.step)
    }
}

impl HasBlock for v1::TestFinding {
    fn rows(&self) -> Vec<Row> {
        why_and_do([self.cause.clone()], &self.step)
    }
}

/// Lays rows out for a terminal, with their labels in a column that begins at `indent`.
pub fn to_text(rows: &[Row], indent: usize, width: Option<usize>) -> String {
    let mut text = String::new();
    for Row { label, lines } in rows {
        // Only the names of the promises are longer than a word such as `why`.
        let column = if label.len() > "also".len() { 10 } else { 6 };
        let mut label = *label;
        for line in lines {
            let line = format!("{:indent$}{label:column$}{}", "", escape_unprintable(line));
            text += &wrap(&line, indent + column, width);
            label = "";
        }
    }
    text
}
