//! Describes the changes of a fact that lists named items: links, bonds or bridges.

use serde::Serialize;

use crate::change::pair::{ItemChange, pair_by_key};
use crate::change::{Change, differences};
use crate::report::Family;

pub(super) trait Item: PartialEq + Serialize {
    const FAMILY: Family;
    /// The fields that the comparison ignores.
    const LEFT_OUT: &[&str] = &[];

    fn name(&self) -> &str;

    /// Returns one phrase for each change that is worth reporting.
    fn clauses(was: &Self, is: &Self) -> Vec<String>;

    fn describe_new(&self) -> String {
        format!("{} is new", self.name())
    }
}

pub(super) fn changes<T: Item>(before: &[T], after: &[T]) -> Vec<Change> {
    let mut changes = Vec::new();
    for pair in pair_by_key(before, after, T::name) {
        match pair {
            ItemChange::Came(item) => {
                changes.push(Change::new(T::FAMILY, item.name(), item.describe_new()))
            }
            ItemChange::Went(item) => {
                let sentence = format!("{} is gone", item.name());
                changes.push(Change::new(T::FAMILY, item.name(), sentence));
            }
            ItemChange::Stayed(was, is) if was == is => {}
            ItemChange::Stayed(was, is) => {
                let found = differences(was, is, T::LEFT_OUT);
                if !found.is_empty() {
                    let clauses = T::clauses(was, is);
                    changes.extend(Change::of_clauses(T::FAMILY, is.name(), &clauses, found));
                }
            }
        }
    }
    changes
}
