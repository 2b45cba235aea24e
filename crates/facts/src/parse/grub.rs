//! Finds the entry that GRUB starts, in a `grub.cfg` as grub-mkconfig writes it.
//!
//! The file is a script, and this does not run it. It relies on the form that
//! util/grub.d/00_header.in gives it, and chooses like `get_entry_number` and `run_menu` in
//! grub-core/normal/menu.c, GRUB 2.12.

use super::assignments::assignments;

/// The files of a menu entry, without their directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    pub linux: Option<String>,
    pub initrd: Option<String>,
    /// The kernel's command line.
    pub arguments: String,
}

/// A block in braces: the whole file, a submenu, an entry or a function.
#[derive(Debug, Default)]
struct Block {
    /// The number of entries and submenus in it so far.
    items: usize,
    /// Whether the choice leads through this block.
    is_chosen: bool,
}

impl Block {
    /// Counts and returns the block that `line` opens inside this one. `wanted` is the part of the
    /// choice that selects one of this block's items.
    fn open_child(&mut self, command: &str, line: &str, wanted: Option<&str>) -> Self {
        if !matches!(command, "menuentry" | "submenu") {
            return Self::default();
        }

        let position = self.items;
        self.items += 1;
        Self {
            items: 0,
            is_chosen: self.is_chosen && wanted.is_some_and(|part| selects(part, position, line)),
        }
    }
}

/// Whether a part of a choice is the position of an item, or the title or id that its line quotes.
fn selects(part: &str, position: usize, line: &str) -> bool {
    let mut quoted = line.split(['\'', '"']).skip(1).step_by(2);
    part.parse::<usize>() == Ok(position) || quoted.any(|text| text == part)
}

/// Returns the default entry. `environment` is the text of `grubenv`.
pub fn default_entry(config: &str, environment: &str) -> Option<Entry> {
    let choices = config.lines().filter_map(|line| {
        let value = line.trim().strip_prefix("set default=")?;
        let value = value.trim_matches(['"', '\'']);
        match value.strip_prefix("${") {
            Some(name) => grubenv_value(environment, name.trim_end_matches('}')),
            None => Some(value),
        }
    });

    // The choice of grub-reboot comes first in the file. GRUB starts its first entry if the chosen
    // one does not exist.
    let mut choices = choices.take(1).chain(["0", "0>0"]);
    choices.find_map(|choice| find_menu_entry(config, choice))
}

/// Returns the first value that `grubenv` gives the variable, unless it is empty.
fn grubenv_value<'a>(environment: &'a str, name: &str) -> Option<&'a str> {
    assignments(environment)
        .find(|assignment| assignment.key == name && !assignment.value.is_empty())
        .map(|assignment| assignment.value)
}

/// Looks up `submenu>entry`, where each part is a number, a title or an id.
fn find_menu_entry(config: &str, choice: &str) -> Option<Entry> {
    let parts = Vec::from_iter(choice.split('>'));
    let mut blocks = vec![Block {
        items: 0,
        is_chosen: true,
    }];

    for (index, line) in config.lines().map(str::trim).enumerate() {
        let command = line.split_whitespace().next().unwrap_or_default();
        if command == "}" && blocks.len() > 1 {
            blocks.pop();
        } else if line.ends_with('{') && !line.starts_with('#') {
            let wanted = parts.get(blocks.len() - 1).copied();
            let block = blocks.last_mut()?.open_child(command, line, wanted);
            if block.is_chosen && command == "menuentry" {
                return Some(parse_entry(config.lines().skip(index + 1)));
            }
            blocks.push(block);
        }
    }
    None
}

/// Parses the body of a menu entry, up to the first closing brace.
fn parse_entry<'a>(lines: impl Iterator<Item = &'a str>) -> Entry {
    let mut entry = Entry::default();
    for line in lines {
        let mut words = line.split_whitespace();
        match words.next() {
            Some("linux" | "linuxefi") => {
                entry.linux = words.next().and_then(file_name);
                entry.arguments = Vec::from_iter(words).join(" ");
            }
            // Microcode comes before the real initrd.
            Some("initrd" | "initrdefi") => entry.initrd = words.last().and_then(file_name),
            Some("}") => break,
            _ => {}
        }
    }
    entry
}

fn file_name(path: &str) -> Option<String> {
    path.rsplit('/').next().map(str::to_owned)
}

/// Returns the kernel's command line that `/etc/default/grub` and its drop-ins set
/// (util/grub.d/10_linux.in).
pub fn default_arguments(settings: &str) -> String {
    ["GRUB_CMDLINE_LINUX", "GRUB_CMDLINE_LINUX_DEFAULT"]
        .map(|key| shell_value(settings, key))
        .join(" ")
}

/// Returns the last value of a shell variable. An assignment can include the value before it.
fn shell_value(settings: &str, key: &str) -> String {
    let mut value = String::new();
    for line in settings.lines() {
        if let Some((name, new)) = line.trim().split_once('=')
            && name == key
        {
            let new = new.split(" #").next().unwrap_or_default();
            let new = new.replace(['"', '\'', '{', '}'], "");
            value = new.replacen(&format!("${key}"), &value, 1);
        }
    }
    value
}

/// Returns whether debconf's `config.dat` tells GRUB to update the loader at the fallback path.
pub fn updates_fallback(debconf: &str) -> bool {
    debconf.split("\n\n").any(|question| {
        let has = |wanted: &str| question.lines().any(|line| line == wanted);
        has("Name: grub2/force_efi_extra_removable") && has("Value: true")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = include_str!("../../fixtures/grub/grub-2.06-three-kernels.cfg");
    const NEWEST: &str = "vmlinuz-6.12.122+deb12-amd64";
    const OLDEST: &str = "vmlinuz-6.1.0-58-amd64";
    const ID: &str = "gnulinux-advanced-f00d>gnulinux-6.1.0-58-amd64-advanced-f00d";

    #[test]
    fn follows_numbers_titles_ids_and_variables() {
        let title =
            "Advanced options for Debian GNU/Linux>Debian GNU/Linux, with Linux 6.1.0-58-amd64";
        for (default, environment, kernel) in [
            ("0", String::new(), NEWEST),
            ("1>6", String::new(), OLDEST),
            (ID, String::new(), OLDEST),
            (title, String::new(), OLDEST),
            ("1>removed", String::new(), NEWEST),
            ("0", format!("saved_entry={ID}\nnext_entry=\n"), NEWEST),
            ("0", format!("next_entry={ID}\n"), OLDEST),
            ("${saved_entry}", format!("saved_entry={ID}\n"), OLDEST),
            ("${saved_entry}", String::new(), NEWEST),
        ] {
            let config = CONFIG.replace("default=\"0\"", &format!("default=\"{default}\""));
            let entry = default_entry(&config, &environment).unwrap();
            assert_eq!(entry.linux.unwrap(), kernel, "{default} {environment}");
            assert_eq!(
                entry.initrd.unwrap(),
                kernel.replace("vmlinuz", "initrd.img")
            );
        }
        assert_eq!(default_entry("", ""), None);
    }
}
