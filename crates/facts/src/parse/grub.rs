//! Finds the entry that GRUB starts, in a `grub.cfg` as grub-mkconfig writes it.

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
    let mut found: Option<Entry> = None;

    for line in config.lines().map(str::trim) {
        let mut words = line.split_whitespace();
        let command = words.next().unwrap_or_default();
        let file = |path: &str| path.rsplit('/').next().map(str::to_owned);
        match (command, &mut found) {
            ("linux" | "linuxefi", Some(entry)) => {
                entry.linux = words.next().and_then(file);
                entry.arguments = Vec::from_iter(words).join(" ");
            }
            // Microcode comes before the real initrd.
            ("initrd" | "initrdefi", Some(entry)) => entry.initrd = words.last().and_then(file),
            ("}", Some(_)) => break,
            ("}", None) if blocks.len() > 1 => drop(blocks.pop()),
            (_, None) if line.ends_with('{') && !line.starts_with('#') => {
                let depth = blocks.len();
                let parent = blocks.last_mut()?;
                let is_item = matches!(command, "menuentry" | "submenu");
                let is_named = |part: &&str| {
                    let mut quoted = line.split(['\'', '"']).skip(1).step_by(2);
                    part.parse() == Ok(parent.items) || quoted.any(|text| text == *part)
                };
                let is_chosen =
                    is_item && parent.is_chosen && parts.get(depth - 1).is_some_and(is_named);
                parent.items += usize::from(is_item);
                if is_chosen && command == "menuentry" {
                    found = Some(Entry::default());
                }
                blocks.push(Block {
                    items: 0,
                    is_chosen,
                });
            }
            _ => {}
        }
    }
    found
}

/// Returns the kernel's command line that `/etc/default/grub` and its drop-ins set.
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
