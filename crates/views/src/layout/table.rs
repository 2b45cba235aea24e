//! A table with a title and notes. The terminal and the page only have to draw it.

use super::item::Item;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    pub title: String,
    pub state: Option<Item>,
    pub heads: Vec<String>,
    pub rows: Vec<Row>,
    /// The sentences below the table.
    pub notes: Vec<Item>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The node that the first cell names, if it is exactly one.
    pub node: Option<String>,
    /// One cell for each head. A cell can have several lines.
    pub cells: Vec<Vec<Item>>,
}

impl Table {
    pub fn new(title: impl Into<String>, heads: impl IntoIterator<Item: ToString>) -> Self {
        Self {
            title: title.into(),
            heads: heads.into_iter().map(|head| head.to_string()).collect(),
            ..Self::default()
        }
    }

    /// Adds a row whose cells have one line each.
    pub fn push(&mut self, cells: impl IntoIterator<Item = Item>) {
        let cells = cells.into_iter().map(|item| vec![item]).collect();
        self.rows.push(Row { node: None, cells });
    }

    /// Whether any row has something in this column.
    pub fn has_column(&self, index: usize) -> bool {
        let cells = self.rows.iter().filter_map(|row| row.cells.get(index));
        cells.flatten().any(|item| !item.text.is_empty())
    }

    pub fn has_differences(&self) -> bool {
        let mut items = self.rows.iter().flat_map(|row| &row.cells).flatten();
        items.any(|item| item.differs)
    }
}
