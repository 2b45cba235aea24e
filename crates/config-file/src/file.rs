//! Reads a configuration file and reports every error with its line number.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use toml::de::DeTable;

use crate::key::{Settings, SettingsReader};

const MAX_FILE_BYTES: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("cannot read the configuration {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file has errors. Each string describes one, with file name and line number.
    #[error("{}", lines.join("\n"))]
    Wrong { lines: Vec<String> },
}

/// Reads the file named by `--config`, which must exist, or else the default file, which may be
/// missing.
pub fn read<S: Settings>(default: &str, named: Option<&Path>) -> Result<S, SettingsError> {
    let path = named.unwrap_or(Path::new(default));
    match read_text(path) {
        Ok(text) => parse(path, &text),
        Err(error) if named.is_none() && error.kind() == io::ErrorKind::NotFound => {
            Ok(S::default())
        }
        Err(source) => Err(SettingsError::Read {
            path: path.to_owned(),
            source,
        }),
    }
}

/// Parses a configuration. `path` is used only in error messages.
pub fn parse<S: Settings>(path: &Path, text: &str) -> Result<S, SettingsError> {
    let mut reader = SettingsReader::<S>::new("", None, 0);
    match DeTable::parse(text) {
        Ok(table) => reader.read_table("", table.get_ref()),
        Err(error) => {
            let offset = error.span().map_or(0, |span| span.start);
            reader.add_error(offset, error.message().to_owned());
        }
    }

    let (settings, _, mut errors) = reader.finish();
    if errors.is_empty() {
        return Ok(settings);
    }

    errors.sort();
    let mut lines = Vec::new();
    for (offset, message) in errors {
        let line = line_number(text.as_bytes(), offset);
        lines.push(format!("{}:{line}: {message}", path.display()));
    }
    Err(SettingsError::Wrong { lines })
}

fn line_number(text: &[u8], offset: usize) -> usize {
    let before = text.get(..offset).unwrap_or_default();
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

fn read_text(path: &Path) -> io::Result<String> {
    // Opening a pipe would block until it has a writer.
    if !std::fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }

    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let why = format!("it is larger than {} KiB", MAX_FILE_BYTES >> 10);
        return Err(io::Error::other(why));
    }

    String::from_utf8(bytes).map_err(|error| {
        let good = error.utf8_error().valid_up_to();
        let line = line_number(error.as_bytes(), good);
        io::Error::other(format!("line {line} is not UTF-8"))
    })
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    mod program {
        use std::path::PathBuf;

        use crate::KeyConflict;
        use crate::value::absolute_or_none;

        crate::keys! {
            check excluded;
            "a" => a: Option<PathBuf> = None, absolute_or_none;
            "deep.b" => b: Option<PathBuf> = None, absolute_or_none;
        }

        fn excluded(config: &Config) -> Vec<KeyConflict> {
            let both = config.a.is_some() && config.b.is_some();
            let key = "deep.b";
            let why = "does not go with `a`".to_owned();
            let found = both.then(|| KeyConflict::new(key, why));
            found.into_iter().collect()
        }
    }
    use program::Config;

    #[track_caller]
    fn check(text: &str, expect: &Expect) {
        let message = match parse::<Config>(Path::new("x.toml"), text) {
            Ok(_) => String::new(),
            Err(error) => error.to_string(),
        };
        expect.assert_eq(&message);
    }

    #[test]
    fn conflict_error_names_the_line_of_its_key() {
        check("[deep]\nb = '/b'\n", &expect![""]);
        let text = "# deep.b, and b\na = '/a'\n[deep] # b\nb = '/b'\n";
        check(text, &expect!["x.toml:4: `deep.b` does not go with `a`"]);
    }

    #[test]
    fn misplaced_keys_and_invalid_tables_are_reported() {
        check(
            "b = 1",
            &expect!["x.toml:1: unknown key `b`; did you mean `a`? Known keys: a, deep.b"],
        );
        check(
            "deep = 1",
            &expect!["x.toml:1: `deep` is a table: write [deep] and its keys below it"],
        );
        check(
            "a = 1\n[dep]\nb = 1\n",
            &expect![[r#"
            x.toml:1: `a` must be an absolute path in quotes, and is a number
            x.toml:2: unknown key `dep`; did you mean `a`? Known keys: a, deep.b"#]],
        );
    }

    mod site {
        use crate::value::absolute_or_none;
        use std::path::PathBuf;

        crate::keys! {
            struct Row;
            check whole;
            "path" => path: Option<PathBuf> = None, absolute_or_none;
        }
        crate::keys! {
            check once;
            "a" => a: Option<PathBuf> = None, absolute_or_none;
            table "inner" => inner: Row;
            list
            "row" => rows: Row;
            "deep.row" => deep_rows: Row;
        }

        fn whole(row: &Row) -> Vec<crate::KeyConflict> {
            let found = row
                .path
                .is_none()
                .then(|| crate::KeyConflict::new("path", "is missing"));
            found.into_iter().collect()
        }

        fn once(config: &Config) -> Vec<crate::KeyConflict> {
            let twice = |row: &usize| {
                config.rows[..*row]
                    .iter()
                    .any(|other| other.path.is_some() && other.path == config.rows[*row].path)
            };
            let found = (0..config.rows.len()).filter(twice);
            found
                .map(|row| crate::KeyConflict::new("row.path", "stands twice").in_row(row))
                .collect()
        }
    }

    #[test]
    fn errors_in_nested_tables_name_their_line() {
        let read = |text: &str| parse::<site::Config>(Path::new("x.toml"), text);
        let good = read(
            "[inner]\npath = '/i'\n[[row]]\npath = '/a'\n[[row]]\npath = '/b'\n[[deep.row]]\npath = '/d'\n",
        );
        let good = good.unwrap();
        assert_eq!((good.rows.len(), good.deep_rows.len()), (2, 1));
        assert_eq!(good.inner.path.as_deref(), Some(Path::new("/i")));
        assert_eq!(good.rows[1].path.as_deref(), Some(Path::new("/b")));
        let check = |text: &str, expect: &Expect| {
            let message = read(text).unwrap_err().to_string();
            expect.assert_eq(&message);
        };
        check(
            "[[row]]\npath = '/a'\n\n[[row]]\n# nothing\n\n[[row]]\npath = '/a'\npaht = 1\n[[row]]\npath = 3\n[[rows]]\n",
            &expect![[r#"
                x.toml:4: `row.path` is missing
                x.toml:8: `row.path` stands twice
                x.toml:9: unknown key `row.paht`; did you mean `row.path`? Known keys: path
                x.toml:11: `row.path` must be an absolute path in quotes, and is a number
                x.toml:12: unknown key `rows`; did you mean `row`? Known keys: a, [inner], [[row]], [[deep.row]]"#]],
        );
        check(
            "deep = 1\n",
            &expect!["x.toml:1: `deep` is a table: write [deep] and its keys below it"],
        );
        check(
            "inner = 1\nrow = 2\n",
            &expect![[r#"
            x.toml:1: `inner` is a table: write [inner] and its keys below it
            x.toml:2: `row` is a list of tables: write [[row]] and its keys below it, once for each"#]],
        );
        check(
            "row = [1]\n",
            &expect![
                "x.toml:1: `row` is a list of tables: write [[row]] and its keys below it, once for each"
            ],
        );
        check(
            "[row]\npath = '/a'\n",
            &expect![
                "x.toml:1: `row` is a list of tables: write [[row]] and its keys below it, once for each"
            ],
        );
    }

    #[test]
    fn oversized_or_binary_or_non_regular_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let why = |path: &Path| match read::<Config>("/nowhere", Some(path)) {
            Err(SettingsError::Read { source, .. }) => source.to_string(),
            other => panic!("{other:?}"),
        };
        expect!["it is not a regular file"].assert_eq(&why(dir.path()));
        let file = dir.path().join("x.toml");
        std::fs::write(&file, vec![b'#'; (1 << 20) + 1]).unwrap();
        expect!["it is larger than 1024 KiB"].assert_eq(&why(&file));
        std::fs::write(&file, b"#\n\n\xff").unwrap();
        expect!["line 3 is not UTF-8"].assert_eq(&why(&file));
    }
}
