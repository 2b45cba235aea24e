//! Adds and removes receivers in the configuration file. All other lines stay as they are.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tempfile::NamedTempFile;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{Config, DEFAULT_FILE};
use crate::notify::draft::Draft;

/// The mode of a new file: root writes it, and the collector's group reads it.
const MODE: u32 = 0o640;
const OTHERS_READ: u32 = 0o004;

/// The text of a valid configuration.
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
            config: config_file::parse(path, &text)?,
            path: path.to_owned(),
            text,
        })
    }

    /// Whether a receiver with this name would get no alerts.
    pub(crate) fn lacks_route(&self, name: &str) -> bool {
        let routes = &self.config.routes;
        !routes.is_empty() && !routes.iter().any(|route| route.leads_to(name))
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
            && self.lacks_route(&name)
        {
            text += &format!("\n[[route]]\nto = [\"{name}\"]\n");
        }
        Self::parse(&self.path, text)
            .context("nothing was changed, because the file would be invalid")
    }

    /// Returns the configuration without this receiver, and without the routes that name only it.
    pub(crate) fn without_receiver(&self, name: &str) -> anyhow::Result<Self> {
        let receiver = self.config.receivers.find(name)?;
        let document = DeValue::Table(DeTable::parse(&self.text)?.into_inner());

        let kinds = document.get("receiver").map(Spanned::get_ref);
        let mut spans = self.table_spans(
            kinds.and_then(|kinds| kinds.get(receiver.kind)),
            receiver.row,
        )?;
        spans.extend(self.exclusive_route_spans(name)?);

        let (_, rest) = self.split_lines(&spans);
        Self::parse(&self.path, rest)
            .context("nothing was changed; first take the receiver out of its routes")
    }

    /// Returns the text of the routes that name only this receiver.
    pub(crate) fn text_of_routes_only_to(&self, name: &str) -> anyhow::Result<String> {
        let (routes, _) = self.split_lines(&self.exclusive_route_spans(name)?);
        Ok(routes)
    }

    /// Returns the byte ranges of the `[[route]]` tables that name only this receiver.
    fn exclusive_route_spans(&self, name: &str) -> anyhow::Result<Vec<Range<usize>>> {
        let receiver = self.config.receivers.find(name)?;
        let document = DeValue::Table(DeTable::parse(&self.text)?.into_inner());

        let mut spans = Vec::new();
        for (row, route) in self.config.routes.iter().enumerate() {
            if route
                .to
                .iter()
                .all(|to| to.to_string() == receiver.receiver.name())
            {
                spans.extend(self.table_spans(document.get("route"), row)?);
            }
        }
        Ok(spans)
    }

    /// Returns the lines that overlap a span, and all other lines.
    fn split_lines(&self, spans: &[Range<usize>]) -> (String, String) {
        let (mut inside, mut outside, mut start) = (String::new(), String::new(), 0);
        for line in self.text.split_inclusive('\n') {
            let end = start + line.len();
            if spans
                .iter()
                .any(|span| span.start < end && start < span.end)
            {
                inside += line;
            } else {
                outside += line;
            }
            start = end;
        }
        (inside, outside)
    }

    /// Returns the positions of the header and the values of one `[[table]]`.
    fn table_spans(
        &self,
        rows: Option<&Spanned<DeValue<'_>>>,
        row: usize,
    ) -> anyhow::Result<Vec<Range<usize>>> {
        let table = rows
            .and_then(|rows| rows.get_ref().get(row))
            .context("cannot find the table")?;
        let header = table.span().start..table.span().start + 2;
        ensure!(
            self.text.get(header.clone()) == Some("[["),
            "cannot remove an inline table; edit {} by hand",
            self.path.display()
        );

        let mut spans = vec![header];
        for (_, value) in table.get_ref().as_table().into_iter().flatten() {
            spans.push(value.span());
        }
        Ok(spans)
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
        let rest = parse(&text).unwrap().without_receiver("B").unwrap();
        assert_eq!(rest.text, format!("# 1\n# 2\n# 3\n{A}{route}"));
    }

    #[test]
    fn removal_can_leave_only_filtered_routes() {
        let own = "[[route]]\nto = ['a']\n";
        let narrow = "[[route]]\nto = ['*']\nclusters = ['lab']\n";
        let file = parse(&format!("{A}[[receiver.proxmox]]\n{own}{narrow}")).unwrap();

        assert_eq!(file.text_of_routes_only_to("a").unwrap(), own);
        assert!(file.has_only_filtered_routes_to("proxmox"));
        assert!(!file.has_only_filtered_routes_to("a"));
        assert!(!file.are_all_routes_filtered());
        assert!(
            file.without_receiver("a")
                .unwrap()
                .are_all_routes_filtered()
        );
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
    fn unknown_service_is_not_taken_for_a_typo() {
        let error = parse("[[receiver.pushover]]\n").err().unwrap().to_string();
        assert!(!error.contains("did you mean"), "{error}");
    }
}
