//! Declares configuration keys and reports unknown ones.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};

use toml::de::{DeTable, DeValue};

use crate::value::{Taken, Value};

/// A key that differs by more letters is another word, and is not suggested.
const MAX_TYPOS: usize = 3;

/// A program's configuration, or one table of it. [`keys!`](crate::keys) implements this trait.
pub trait Settings: Default {
    /// The names of all keys. A key inside a table is written `table.key`.
    const KEYS: &'static [&'static str];

    /// The same keys, with what a program needs to ask for them.
    const DECLARED: &'static [DeclaredKey] = &[];

    /// The nested tables that have their own settings type, written `[name]` or, if repeatable,
    /// `[[name]]`.
    const TABLES: &'static [TableKeys] = &[];

    /// Sets a key. Returns `None` if the key is unknown, and an error if the value is invalid.
    fn take(&mut self, key: &str, value: &Value<'_>) -> Option<Taken<()>>;

    /// Reads one of the nested tables in [`Self::TABLES`], or one `[[name]]` entry of it.
    fn take_table(&mut self, _name: &str, _inner: Inner<'_, '_>) {}

    /// Returns the conflicts between keys that are each valid on their own.
    fn contradictions(&self) -> Vec<KeyConflict> {
        Vec::new()
    }
}

/// A key as [`keys!`](crate::keys) declares it.
#[derive(Debug, Clone, Copy)]
pub struct DeclaredKey {
    pub name: &'static str,
    /// The type of the parsed value.
    pub type_id: TypeId,
    pub question: Option<Question>,
}

/// How a program asks a person for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// Asked only if the key has a [`KeyConflict`], such as being missing.
    IfNeeded(&'static str),
    /// Always asked. An empty answer keeps the default.
    Optional(&'static str),
}

/// Describes a nested TOML table that has its own settings type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableKeys {
    pub name: &'static str,
    /// Whether the table is written `[[name]]` and can repeat.
    pub is_list: bool,
    pub keys: &'static [&'static str],
}

/// A key that conflicts with another one, or is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyConflict {
    /// The key at fault. The error points to its line, or to its table's line if the key is
    /// missing.
    pub key: &'static str,
    /// The zero-based index of the `[[table]]` entry, if the key is in an array of tables.
    pub row: Option<usize>,
    pub why: String,
}

impl KeyConflict {
    pub fn new(key: &'static str, why: impl Into<String>) -> Self {
        Self {
            key,
            row: None,
            why: why.into(),
        }
    }

    #[must_use]
    pub fn in_row(self, row: usize) -> Self {
        Self {
            row: Some(row),
            ..self
        }
    }
}

/// A nested table to read into its own settings type.
#[derive(Debug)]
pub struct Inner<'a, 'de> {
    pub(crate) above: &'a str,
    pub(crate) row: Option<usize>,
    pub(crate) at: usize,
    pub(crate) table: &'a DeTable<'de>,
    pub(crate) places: &'a mut Places,
    pub(crate) wrong: &'a mut Vec<Wrong>,
}

impl Inner<'_, '_> {
    pub fn read<S: Settings>(self) -> S {
        let mut reading = SettingsReader::new(self.above, self.row, self.at);
        reading.take("", self.table);
        let (settings, places, wrong) = reading.end();
        self.places.extend(places);
        self.wrong.extend(wrong);
        settings
    }
}

/// Maps a key, and its index in an array of tables if any, to the key's byte offset in the file.
type Places = BTreeMap<(String, Option<usize>), usize>;
/// The byte offset and message of an error.
type Wrong = (usize, String);

pub(crate) struct SettingsReader<S> {
    settings: S,
    /// The name of the current table, with a trailing dot.
    above: String,
    row: Option<usize>,
    at: usize,
    places: Places,
    /// Keys with an invalid value. No conflicts are reported for them.
    refused: BTreeSet<String>,
    wrong: Vec<Wrong>,
}

impl<S: Settings> SettingsReader<S> {
    pub(crate) fn new(above: &str, row: Option<usize>, at: usize) -> Self {
        Self {
            settings: S::default(),
            above: above.to_owned(),
            row,
            at,
            places: BTreeMap::new(),
            refused: BTreeSet::new(),
            wrong: Vec::new(),
        }
    }

    pub(crate) fn refuse(&mut self, at: usize, why: String) {
        self.wrong.push((at, why));
    }

    /// Reads a table. `within` is its dotted prefix, relative to these settings.
    pub(crate) fn take(&mut self, within: &str, table: &DeTable<'_>) {
        for (name, value) in table {
            let key = format!("{within}{}", name.get_ref());
            let at = name.span().start;
            if let Some(table) = S::TABLES.iter().find(|table| table.name == key) {
                self.take_table(*table, at, value.get_ref());
                continue;
            }
            let full = format!("{}{key}", self.above);
            let why = match (is_table::<S>(&key), value.get_ref()) {
                (true, DeValue::Table(table)) => {
                    self.take(&format!("{key}."), table);
                    continue;
                }
                (true, _) => no_table(&full),
                (false, value) => match self.settings.take(&key, value) {
                    Some(Ok(())) => {
                        self.places.insert((full, self.row), at);
                        continue;
                    }
                    Some(Err(why)) => {
                        self.refused.insert(full.clone());
                        format!("`{full}` {why}")
                    }
                    None => unknown::<S>(&self.above, &key),
                },
            };
            self.wrong.push((at, why));
        }
    }

    fn take_table(&mut self, known: TableKeys, at: usize, value: &DeValue<'_>) {
        let name = format!("{}{}", self.above, known.name);
        match value {
            DeValue::Table(table) if !known.is_list => self.inner(known, None, at, table),
            DeValue::Array(rows) if known.is_list => {
                for (row, value) in rows.iter().enumerate() {
                    let at = value.span().start;
                    match value.get_ref() {
                        DeValue::Table(table) => self.inner(known, Some(row), at, table),
                        _ => self.wrong.push((at, no_list(&name))),
                    }
                }
            }
            _ if known.is_list => self.wrong.push((at, no_list(&name))),
            _ => self.wrong.push((at, no_table(&name))),
        }
    }

    fn inner(&mut self, known: TableKeys, row: Option<usize>, at: usize, table: &DeTable<'_>) {
        let inner = Inner {
            above: &format!("{}{}.", self.above, known.name),
            row,
            at,
            table,
            places: &mut self.places,
            wrong: &mut self.wrong,
        };
        self.settings.take_table(known.name, inner);
    }

    /// Checks for conflicts, and returns the settings, the key positions and all errors.
    pub(crate) fn end(mut self) -> (S, Places, Vec<Wrong>) {
        for found in self.settings.contradictions() {
            let key = format!("{}{}", self.above, found.key);
            if self.refused.contains(&key) {
                continue;
            }
            let row = found.row.or(self.row);
            let at = self.places.get(&(key.clone(), row)).copied();
            let why = format!("`{key}` {}", found.why);
            self.wrong.push((at.unwrap_or(self.at), why));
        }
        (self.settings, self.places, self.wrong)
    }
}

fn no_table(name: &str) -> String {
    format!("`{name}` is a table: write [{name}] and its keys below it")
}

fn no_list(name: &str) -> String {
    format!("`{name}` is a list of tables: write [[{name}]] and its keys below it, once for each")
}

/// Generates a configuration struct, its defaults and its parser from a table of keys.
///
/// `struct NAME;` overrides the default name `Config`. `check FUNCTION;` names a function that
/// returns [`KeyConflict`]s. After the keys, `table NAME => FIELD: TYPE;` and
/// `list NAME => FIELD: TYPE;` declare nested tables that implement [`Settings`]. A key can end with
/// a variant of [`Question`].
#[macro_export]
macro_rules! keys {
    (@question) => { None };
    (@question $when:ident $text:literal) => { Some($crate::Question::$when($text)) };
    (struct $name:ident; $($rest:tt)+) => {
        $crate::keys!(@of $name; $($rest)+);
    };
    (@of $config:ident;
     $(check $check:path;)?
     $($(#[$doc:meta])* $key:literal => $field:ident: $kind:ty = $default:expr, $read:path $(, $when:ident($question:literal))?;)*
     $(table $($(#[$table_doc:meta])* $table:literal => $table_field:ident: $table_kind:ty;)+)?
     $(list $($(#[$list_doc:meta])* $list:literal => $list_field:ident: $row:ty;)+)?) => {
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub(crate) struct $config {
            $($(#[$doc])* pub(crate) $field: $kind,)*
            $($($(#[$table_doc])* pub(crate) $table_field: $table_kind,)+)?
            $($($(#[$list_doc])* pub(crate) $list_field: Vec<$row>,)+)?
        }

        impl Default for $config {
            fn default() -> Self {
                Self {
                    $($field: $default,)*
                    $($($table_field: Default::default(),)+)?
                    $($($list_field: Vec::new(),)+)?
                }
            }
        }

        impl $crate::Settings for $config {
            const KEYS: &'static [&'static str] = &[$($key),*];

            const DECLARED: &'static [$crate::DeclaredKey] = &[$($crate::DeclaredKey {
                name: $key,
                type_id: ::std::any::TypeId::of::<$kind>(),
                question: $crate::keys!(@question $($when $question)?),
            }),*];

            const TABLES: &'static [$crate::TableKeys] = &[
                $($($crate::TableKeys {
                    name: $table,
                    is_list: false,
                    keys: <$table_kind as $crate::Settings>::KEYS,
                },)+)?
                $($($crate::TableKeys {
                    name: $list,
                    is_list: true,
                    keys: <$row as $crate::Settings>::KEYS,
                },)+)?
            ];

            fn take(&mut self, key: &str, value: &$crate::Value<'_>) -> Option<$crate::Taken<()>> {
                match key {
                    $($key => Some($read(value).map(|value| self.$field = value)),)*
                    _ => None,
                }
            }

            fn take_table(&mut self, name: &str, inner: $crate::Inner<'_, '_>) {
                match name {
                    $($($table => self.$table_field = inner.read(),)+)?
                    $($($list => self.$list_field.push(inner.read()),)+)?
                    // Only called with names from `TABLES`.
                    _ => {
                        let _ = inner;
                    }
                }
            }

            $(fn contradictions(&self) -> Vec<$crate::KeyConflict> {
                $check(self)
            })?
        }
    };
    ($($rest:tt)+) => {
        $crate::keys!(@of Config; $($rest)+);
    };
}

/// Whether `key` contains other keys or tables: `[enrolment]`, or the first part of
/// `[[receiver.mail]]`.
pub(crate) fn is_table<S: Settings>(key: &str) -> bool {
    let tables = S::TABLES.iter().map(|table| table.name);
    S::KEYS.iter().copied().chain(tables).any(|known| {
        known
            .strip_prefix(key)
            .is_some_and(|rest| rest.starts_with('.'))
    })
}

/// Returns the error message for an unknown key, suggesting the most similar known one. This covers
/// both misspelt keys and keys in the wrong table. `above` is the name of the key's table, with a
/// trailing dot.
pub(crate) fn unknown<S: Settings>(above: &str, key: &str) -> String {
    let last = |key: &str| key.rsplit('.').next().unwrap_or_default().to_owned();
    let distance = |known: &str| {
        let whole = strsim::osa_distance(key, known);
        // Prefer a match in the same table.
        whole.min(strsim::osa_distance(&last(key), &last(known)) + usize::from(whole > 0))
    };
    let tables = S::TABLES.iter();
    let tables = tables.map(|table| {
        if table.is_list {
            format!("[[{above}{}]]", table.name)
        } else {
            format!("[{above}{}]", table.name)
        }
    });
    let own = S::KEYS.iter().map(|key| (*key).to_owned());
    let all: Vec<String> = own.chain(tables).collect();
    let keys = S::KEYS.iter().map(|known| (distance(known), *known));
    let names = S::TABLES
        .iter()
        .map(|table| (distance(table.name), table.name));
    let nearest = keys.chain(names).min_by_key(|(distance, _)| *distance);
    let all = all.join(", ");

    match nearest {
        Some((typos, known)) if typos <= MAX_TYPOS || is_misspelt_table(key, known) => {
            format!("unknown key `{above}{key}`; did you mean `{above}{known}`? Known keys: {all}")
        }
        _ => format!("unknown key `{above}{key}`. Known keys: {all}"),
    }
}

fn is_misspelt_table(key: &str, known: &str) -> bool {
    let table = known.split_once('.');
    table.is_some_and(|(table, _)| strsim::osa_distance(key, table) <= MAX_TYPOS)
}

/// Returns the closest match for `word`, or "" if `words` is empty.
pub fn nearest<'a>(words: &[&'a str], word: &str) -> &'a str {
    let nearest = words
        .iter()
        .min_by_key(|known| strsim::osa_distance(word, known));
    nearest.map_or("", |known| known)
}

/// Returns the sorted keys that a text sets, or none if it is not TOML. Tests use this to compare
/// an example file with the declared keys.
pub fn in_text(text: &str) -> Vec<String> {
    fn leaves(above: &str, table: &DeTable<'_>, found: &mut Vec<String>) {
        for (name, value) in table {
            let key = format!("{above}{}", name.get_ref());
            match value.get_ref() {
                DeValue::Table(table) => leaves(&format!("{key}."), table, found),
                DeValue::Array(rows) if rows.iter().any(|row| row.get_ref().is_table()) => {
                    let tables = rows.iter().filter_map(|row| row.get_ref().as_table());
                    tables.for_each(|table| leaves(&format!("{key}."), table, found));
                }
                _ => found.push(key),
            }
        }
    }
    let mut found = Vec::new();
    if let Ok(table) = DeTable::parse(text) {
        leaves("", table.get_ref(), &mut found);
    }
    found.sort();
    found.dedup();
    found
}
