//! Reads configuration files. A program declares its keys in one table. All unknown keys and
//! invalid values are reported at once, each with file, line, key and the allowed values.
//!
//! Each program defines and documents its own keys.

mod file;
mod key;
pub mod value;

pub use file::{SettingsError, parse, read};
pub use key::{
    DeclaredKey, KeyConflict, NestedTable, Question, Settings, TableKeys, keys_in, nearest,
};
pub use value::{Parsed, Value};
