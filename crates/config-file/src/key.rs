//! Declares configuration keys and reports unknown ones.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};

use toml::de::{DeTable, DeValue};

use crate::value::{Parsed, Value};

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
    fn set(&mut self, key: &str, value: &Value<'_>) -> Option<Parsed<()>>;

    /// Reads one of the nested tables in [`Self::TABLES`], or one `[[name]]` entry of it.
    fn read_nested_table(&mut self, _name: &str, _inner: NestedTable<'_, '_>) {}

    /// Returns the conflicts between keys that are each valid on their own.
    fn conflicts(&self) -> Vec<KeyConflict> {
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

    /// Points the conflict at the `[[table]]` entry with this zero-based index.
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
pub struct NestedTable<'a, 'de> {
    prefix: &'a str,
    row: Option<usize>,
    offset: usize,
    table: &'a DeTable<'de>,
    key_offsets: &'a mut KeyOffsets,
    errors: &'a mut Vec<LocatedError>,
}

impl NestedTable<'_, '_> {
    pub fn read<S: Settings>(self) -> S {
        let mut reader = SettingsReader::<S>::new(self.prefix, self.row, self.offset);
        reader.read_table("", self.table);

        let (settings, key_offsets, errors) = reader.finish();
        self.key_offsets.extend(key_offsets);
        self.errors.extend(errors);
        settings
    }
}

/// Maps a key, and its index in an array of tables if any, to the key's byte offset in the file.
type KeyOffsets = BTreeMap<(String, Option<usize>), usize>;
/// The byte offset and message of an error.
type LocatedError = (usize, String);

/// Reads the whole file or one nested table into `S`, and collects the errors.
pub(crate) struct SettingsReader<S> {
    settings: S,
    /// The name of the current table, with a trailing dot.
    prefix: String,
    /// The index of the table, if it is in an array of tables.
    row: Option<usize>,
    /// The byte offset of the table in the file.
    offset: usize,
    key_offsets: KeyOffsets,
    /// Keys with an invalid value. No conflicts are reported for them.
    invalid_keys: BTreeSet<String>,
    errors: Vec<LocatedError>,
}

impl<S: Settings> SettingsReader<S> {
    pub(crate) fn new(prefix: &str, row: Option<usize>, offset: usize) -> Self {
        Self {
            settings: S::default(),
            prefix: prefix.to_owned(),
            row,
            offset,
            key_offsets: BTreeMap::new(),
            invalid_keys: BTreeSet::new(),
            errors: Vec::new(),
        }
    }

    pub(crate) fn add_error(&mut self, offset: usize, message: String) {
        self.errors.push((offset, message));
    }

    /// Reads a table. `within` is its dotted prefix, relative to these settings.
    pub(crate) fn read_table(&mut self, within: &str, table: &DeTable<'_>) {
        for (name, value) in table {
            let key = format!("{within}{}", name.get_ref());
            let offset = name.span().start;
            let value = value.get_ref();

            if let Some(declared) = S::TABLES.iter().find(|declared| declared.name == key) {
                self.read_nested(*declared, offset, value);
            } else if !is_table::<S>(&key) {
                self.read_key(&key, offset, value);
            } else if let DeValue::Table(inner) = value {
                self.read_table(&format!("{key}."), inner);
            } else {
                let full_name = self.full_name(&key);
                self.add_error(offset, not_a_table_error(&full_name));
            }
        }
    }

    fn read_key(&mut self, key: &str, offset: usize, value: &DeValue<'_>) {
        let full_name = self.full_name(key);
        match self.settings.set(key, value) {
            Some(Ok(())) => {
                self.key_offsets.insert((full_name, self.row), offset);
            }
            Some(Err(why)) => {
                self.add_error(offset, format!("`{full_name}` {why}"));
                self.invalid_keys.insert(full_name);
            }
            None => {
                let message = unknown_key_error::<S>(&self.prefix, key);
                self.add_error(offset, message);
            }
        }
    }

    /// Reads a table, or an array of tables, that has its own settings type.
    fn read_nested(&mut self, declared: TableKeys, offset: usize, value: &DeValue<'_>) {
        let full_name = self.full_name(declared.name);
        match value {
            DeValue::Table(table) if !declared.is_list => {
                self.delegate_nested_table(declared.name, None, offset, table);
            }
            DeValue::Array(rows) if declared.is_list => {
                for (row, value) in rows.iter().enumerate() {
                    let offset = value.span().start;
                    match value.get_ref() {
                        DeValue::Table(table) => {
                            self.delegate_nested_table(declared.name, Some(row), offset, table);
                        }
                        _ => self.add_error(offset, not_a_list_error(&full_name)),
                    }
                }
            }
            _ if declared.is_list => self.add_error(offset, not_a_list_error(&full_name)),
            _ => self.add_error(offset, not_a_table_error(&full_name)),
        }
    }

    /// Lets the settings read one nested table, because only they know its type.
    fn delegate_nested_table(
        &mut self,
        name: &str,
        row: Option<usize>,
        offset: usize,
        table: &DeTable<'_>,
    ) {
        let prefix = format!("{}{name}.", self.prefix);
        let nested = NestedTable {
            prefix: &prefix,
            row,
            offset,
            table,
            key_offsets: &mut self.key_offsets,
            errors: &mut self.errors,
        };
        self.settings.read_nested_table(name, nested);
    }

    fn full_name(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// Checks for conflicts, and returns the settings, the key positions and all errors.
    pub(crate) fn finish(mut self) -> (S, KeyOffsets, Vec<LocatedError>) {
        for conflict in self.settings.conflicts() {
            let key = self.full_name(conflict.key);
            if self.invalid_keys.contains(&key) {
                continue;
            }

            let message = format!("`{key}` {}", conflict.why);
            let row = conflict.row.or(self.row);
            let key_offset = self.key_offsets.get(&(key, row)).copied();
            let offset = key_offset.unwrap_or(self.offset);
            self.add_error(offset, message);
        }
        (self.settings, self.key_offsets, self.errors)
    }
}

fn not_a_table_error(name: &str) -> String {
    format!("`{name}` is a table: write [{name}] and its keys below it")
}

fn not_a_list_error(name: &str) -> String {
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

            fn set(&mut self, key: &str, value: &$crate::Value<'_>) -> Option<$crate::Parsed<()>> {
                match key {
                    $($key => Some($read(value).map(|value| self.$field = value)),)*
                    _ => None,
                }
            }

            fn read_nested_table(&mut self, name: &str, inner: $crate::NestedTable<'_, '_>) {
                match name {
                    $($($table => self.$table_field = inner.read(),)+)?
                    $($($list => self.$list_field.push(inner.read()),)+)?
                    // Only called with names from `TABLES`.
                    _ => {
                        let _ = inner;
                    }
                }
            }

            $(fn conflicts(&self) -> Vec<$crate::KeyConflict> {
                $check(self)
            })?
        }
    };
    ($($rest:tt)+) => {
        $crate::keys!(@of Config; $($rest)+);
    };
}

/// Returns the names of the keys, and then those of the nested tables.
fn declared_names<S: Settings>() -> impl Iterator<Item = &'static str> {
    let tables = S::TABLES.iter().map(|table| table.name);
    S::KEYS.iter().copied().chain(tables)
}

/// Whether `key` contains other keys or tables: `[enrolment]`, or the first part of
/// `[[receiver.mail]]`.
fn is_table<S: Settings>(key: &str) -> bool {
    declared_names::<S>().any(|known| {
        known
            .strip_prefix(key)
            .is_some_and(|rest| rest.starts_with('.'))
    })
}

/// Returns the error message for an unknown key, suggesting the most similar known one. This covers
/// both misspelt keys and keys in the wrong table. `prefix` is the name of the key's table, with a
/// trailing dot.
fn unknown_key_error<S: Settings>(prefix: &str, key: &str) -> String {
    let all = list_known_keys::<S>(prefix);
    let nearest = declared_names::<S>().min_by_key(|known| key_distance(key, known));

    match nearest {
        Some(known) if key_distance(key, known) <= MAX_TYPOS || is_misspelt_table(key, known) => {
            format!(
                "unknown key `{prefix}{key}`; did you mean `{prefix}{known}`? Known keys: {all}"
            )
        }
        _ => format!("unknown key `{prefix}{key}`. Known keys: {all}"),
    }
}

/// Lists the keys and the nested tables: `a, [inner], [[row]]`.
fn list_known_keys<S: Settings>(prefix: &str) -> String {
    let mut names: Vec<String> = S::KEYS.iter().map(|key| (*key).to_owned()).collect();
    for table in S::TABLES {
        if table.is_list {
            names.push(format!("[[{prefix}{}]]", table.name));
        } else {
            names.push(format!("[{prefix}{}]", table.name));
        }
    }
    names.join(", ")
}

/// Counts the typos between two dotted keys. A key in the wrong table counts as one typo.
fn key_distance(key: &str, known: &str) -> usize {
    let whole = strsim::osa_distance(key, known);
    let without_table =
        strsim::osa_distance(without_table_prefix(key), without_table_prefix(known));
    whole.min(without_table + 1)
}

fn without_table_prefix(key: &str) -> &str {
    key.rsplit('.').next().unwrap_or_default()
}

/// Whether `key` looks like a misspelling of the table that contains the key `known`.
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
pub fn keys_in(text: &str) -> Vec<String> {
    let mut keys = Vec::new();
    if let Ok(table) = DeTable::parse(text) {
        collect_keys("", table.get_ref(), &mut keys);
    }

    keys.sort();
    keys.dedup();
    keys
}

/// Adds the dotted names of all values in a table and in the tables inside it.
fn collect_keys(prefix: &str, table: &DeTable<'_>, keys: &mut Vec<String>) {
    for (name, value) in table {
        let key = format!("{prefix}{}", name.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) => collect_keys(&format!("{key}."), inner, keys),
            DeValue::Array(rows) if rows.iter().any(|row| row.get_ref().is_table()) => {
                for inner in rows.iter().filter_map(|row| row.get_ref().as_table()) {
                    collect_keys(&format!("{key}."), inner, keys);
                }
            }
            _ => keys.push(key),
        }
    }
}
