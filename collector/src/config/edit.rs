//! Adds and removes receivers in the configuration file. All other lines stay as they are.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::NamedTempFile;
use toml_edit::{Decor, DocumentMut, Item, RawString, Table};

use super::{Config, DEFAULT_FILE};
use crate::notify::setup::draft::Draft;

/// The mode of a new file: root writes it, and the collector's group reads it.
const MODE: u32 = 0o640;
const OTHERS_READ: u32 = 0o004;

/// The text of a configuration that a reload would accept.
pub(crate) struct ConfigText {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
    pub(crate) config: Config,
}

impl ConfigText {
    /// Reads the file, and checks that it can be replaced.
    pub(crate) fn open(named: Option<&Path>) -> anyhow::Result<Self> {
        Config::read(named)?;
        let path = named.unwrap_or(Path::new(DEFAULT_FILE));
        // A symbolic link stays one.
        let file = Self::read(&fs::canonicalize(path).unwrap_or_else(|_| path.to_owned()))?;

        file.create_replacement_file()
            .with_context(|| format!("cannot change {}; run this as root", path.display()))?;
        Ok(file)
    }

    fn read(path: &Path) -> anyhow::Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        Self::parse(path, text)
    }

    fn parse(path: &Path, text: String) -> anyhow::Result<Self> {
        Ok(Self {
            config: Config::parse(path, &text)?.deny_ignored()?,
            path: path.to_owned(),
            text,
        })
    }

    /// Whether there are routes, and each one has a filter.
    pub(crate) fn are_all_routes_filtered(&self) -> bool {
        let routes = &self.config.routes;
        !routes.is_empty() && routes.iter().all(|route| route.has_filter())
    }

    /// Whether routes lead to this receiver, and each of them has a filter.
    pub(crate) fn has_only_filtered_routes_to(&self, name: &str) -> bool {
        let mut routes = self
            .config
            .routes
            .iter()
            .filter(|route| route.leads_to(name))
            .peekable();
        routes.peek().is_some() && routes.all(|route| route.has_filter())
    }

    pub(crate) fn is_world_readable(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|file| file.mode() & OTHERS_READ != 0)
    }

    /// Returns the configuration with this receiver appended, plus a route to it if it would get no
    /// alerts.
    pub(crate) fn with_receiver(&self, draft: &Draft) -> anyhow::Result<Self> {
        let mut text = format!("{}\n{}", self.text, draft.to_toml());
        if let Some(name) = draft.name()
            && self.config.lacks_route(&name)
        {
            text += &format!("\n[[route]]\nto = [\"{name}\"]\n");
        }
        Self::parse(&self.path, text)
            .context("nothing was changed, because the file would be invalid")
    }

    /// Returns the configuration without this receiver and without the routes that name only it,
    /// and the text of those routes.
    pub(crate) fn without_receiver(&self, name: &str) -> anyhow::Result<(Self, String)> {
        let named = self.config.receivers.find(name)?;
        let name = named.name;
        let mut document: DocumentMut = self.text.parse()?;
        let by_hand = || {
            format!(
                "cannot remove an inline table; edit {} by hand",
                self.path.display()
            )
        };

        remove_table(&mut document, &["receiver", named.kind], named.row).with_context(by_hand)?;
        let mut routes = String::new();
        // From the end, so that the other rows keep their numbers.
        for (row, route) in self.config.routes.iter().enumerate().rev() {
            if route.to.iter().all(|to| to.to_string() == name) {
                let table = remove_table(&mut document, &["route"], row).with_context(by_hand)?;
                routes = format!("[[route]]\n{table}{routes}");
            }
        }

        let rest = Self::parse(&self.path, document.to_string())
            .context("nothing was changed; first take the receiver out of its routes")?;
        Ok((rest, routes))
    }

    /// Applies `edit` to the file as it is now, and replaces it at once. The old one becomes `.bak`.
    pub(crate) fn change(
        &self,
        edit: impl FnOnce(&Self) -> anyhow::Result<Self>,
    ) -> anyhow::Result<Self> {
        let dir = File::open(self.dir()).and_then(|dir| dir.lock().map(|()| dir));
        let dir = dir.with_context(|| format!("cannot lock {}", self.dir().display()))?;

        let old = Self::read(&self.path)?;
        let new = edit(&old)?;

        for (file, path) in [(&old, &self.backup_path()), (&new, &self.path)] {
            let written = file.write(path).and_then(|()| dir.sync_all());
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(new)
    }

    pub(crate) fn backup_path(&self) -> PathBuf {
        self.path.with_added_extension("bak")
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = self.create_replacement_file()?;
        file.write_all(self.text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    }

    /// Creates an empty file with the owner and mode of the configuration.
    fn create_replacement_file(&self) -> io::Result<NamedTempFile> {
        let (user, group, mode) = match fs::metadata(&self.path) {
            Ok(old) => (Some(old.uid()), old.gid(), old.mode()),
            Err(_) => (None, fs::metadata(&self.config.state_dir)?.gid(), MODE),
        };

        let file = NamedTempFile::new_in(self.dir())?;
        fchown(&file, user, Some(group))?;
        file.as_file()
            .set_permissions(Permissions::from_mode(mode))?;
        Ok(file)
    }

    fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

/// Removes one `[[table]]`, but keeps the comments above it and between its keys. For `toml_edit`
/// they belong to the table, but in the packaged file they describe all other settings.
fn remove_table(document: &mut DocumentMut, path: &[&str], row: usize) -> Option<Table> {
    let mut item: &mut Item = document.as_item_mut();
    for name in path {
        item = item.get_mut(name)?;
    }
    let table = item.as_array_of_tables_mut()?.remove(row);

    let mut comments = text_above(table.decor()).to_owned();
    for (name, _) in &table {
        comments += text_above(table.key(name)?.leaf_decor()).trim_end_matches([' ', '\t']);
    }

    match next_table(document, table.position()?) {
        Some(next) => {
            let above = comments + text_above(next.decor());
            next.decor_mut().set_prefix(above);
        }
        None => {
            let trailing = comments + document.trailing().as_str()?;
            document.set_trailing(trailing);
        }
    }
    Some(table)
}

/// Returns the table whose header is the first one after `position`.
fn next_table(parent: &mut Table, position: isize) -> Option<&mut Table> {
    let mut later = Vec::new();
    for (_, item) in parent.iter_mut() {
        let tables = match item {
            Item::Table(table) => vec![table],
            Item::ArrayOfTables(rows) => rows.iter_mut().collect(),
            _ => continue,
        };
        for table in tables {
            if table.position() > Some(position) {
                later.push(table);
            } else {
                later.extend(next_table(table, position));
            }
        }
    }
    later.into_iter().min_by_key(|table| table.position())
}

fn text_above(decor: &Decor) -> &str {
    decor
        .prefix()
        .and_then(RawString::as_str)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "[[receiver.proxmox]]\nname = 'a'\n";

    fn parse(text: &str) -> anyhow::Result<ConfigText> {
        ConfigText::parse(Path::new("x.toml"), text.to_owned())
    }

    #[test]
    fn removal_keeps_comments_and_neighbours() {
        let route = "[[route]]\nto = ['a']\n";
        let text = format!(
            "# 1\n[[receiver.proxmox]]\n# 2\nname = 'b'\n# 3\n{A}[[route]]\nto = [\n'b',\n]\n{route}"
        );
        let (rest, _) = parse(&text).unwrap().without_receiver("B").unwrap();
        assert_eq!(rest.text, format!("# 1\n# 2\n# 3\n{A}{route}"));
    }

    #[test]
    fn removal_keeps_the_packaged_examples() {
        let example = include_str!("../../../packaging/collector.toml");
        let proxmox = "[[receiver.proxmox]]\nname = \"proxmox\"\n";
        for more in ["", A, "[[switch]]\nname = 'sw'\nservers = ['nas']\n"] {
            let text = format!("{example}{more}");
            let (rest, _) = parse(&text).unwrap().without_receiver("proxmox").unwrap();
            assert_eq!(rest.text, text.replace(proxmox, ""));
        }
    }

    #[test]
    fn removal_can_leave_only_filtered_routes() {
        let own = "[[route]]\nto = ['a']\n";
        let narrow = "[[route]]\nto = ['*']\nclusters = ['lab']\n";
        let file = parse(&format!("{A}[[receiver.proxmox]]\n{own}{narrow}")).unwrap();

        let (rest, routes) = file.without_receiver("a").unwrap();
        assert_eq!(routes, own);
        assert!(file.has_only_filtered_routes_to("proxmox"));
        assert!(!file.has_only_filtered_routes_to("a"));
        assert!(!file.are_all_routes_filtered());
        assert!(rest.are_all_routes_filtered());
    }

    #[test]
    fn shared_routes_and_inline_tables_are_left_to_a_person() {
        for text in [
            &format!("{A}[[receiver.proxmox]]\n[[route]]\nto = ['a', 'proxmox']\n"),
            "receiver.proxmox = [{ name = 'a' }, { name = 'b' }]\n",
        ] {
            assert!(
                parse(text).unwrap().without_receiver("a").is_err(),
                "{text}"
            );
        }
    }

    #[test]
    fn capitals_and_numeric_ids_are_accepted() {
        let file =
            parse("[[receiver.telegram]]\nname = 'Telegram'\ntoken = 'x'\nchat_id = -100123\n");
        assert_eq!(
            file.unwrap().config.receivers.telegram[0].chat_id,
            "-100123"
        );
    }

    #[test]
    fn file_with_an_unknown_service_is_not_edited() {
        let error = parse("[[receiver.pushover]]\n").err().unwrap().to_string();
        assert!(
            error.contains("`receiver.pushover` is an unknown key"),
            "{error}"
        );
    }
}
