//! Looks up kernel modules in the indexes that depmod(8) writes, and reads modprobe.d(5) and the
//! kernel's command line.

use crate::system::kernel::{Card, NextDriver};

/// The longest alias that is matched. Those of network cards are far shorter.
const MAX_ALIAS_BYTES: usize = 200;
/// The kernel's wildcard for one part of a PCI id.
const ANY_PCI_ID: u32 = u32::MAX;

/// The texts of one kernel's `modules.dep`, `modules.builtin` and `modules.alias`.
#[derive(Debug, Clone, Copy)]
pub struct Modules<'a> {
    pub dep: &'a str,
    pub builtin: &'a str,
    pub alias: &'a str,
}

/// Returns a module's name as the kernel spells it.
pub fn normal_name(name: &str) -> String {
    name.replace('-', "_")
}

/// Finds a module's file in the text of `modules.dep` or `modules.builtin`.
pub fn find_module_path<'a>(index: &'a str, module: &str) -> Option<&'a str> {
    let mut paths = index.lines().filter_map(|line| line.split(':').next());
    paths.find(|path| {
        let file = path.rsplit('/').next().unwrap_or_default();
        let name = file.split('.').next().unwrap_or_default();
        name.len() == module.len() && normal_name(name) == module
    })
}

/// Whether a pattern from `modules.alias` matches a device's `MODALIAS`.
fn alias_matches(alias: &str, device: &str) -> bool {
    // Comparing the literal start first rules out nearly all of the 30,000 lines.
    let start = alias.split(['*', '?', '[']).next().unwrap_or_default();
    device.starts_with(start)
        && alias.len() <= MAX_ALIAS_BYTES
        && glob::Pattern::new(alias).is_ok_and(|pattern| pattern.matches(device))
}

impl<'a> Modules<'a> {
    /// Returns the file of a loadable module, relative to the kernel's directory.
    pub fn path(&self, module: &str) -> Option<&'a str> {
        find_module_path(self.dep, module)
    }

    pub fn is_builtin(&self, module: &str) -> bool {
        find_module_path(self.builtin, module).is_some()
    }

    /// Returns the modules that udev would load for a device with this `MODALIAS`.
    fn modules_for_device(&self, device: &str) -> Vec<&'a str> {
        self.alias
            .lines()
            .filter_map(|line| line.strip_prefix("alias ")?.split_once(' '))
            .filter(|(alias, _)| alias_matches(alias, device))
            .map(|(_, module)| module)
            .collect()
    }

    /// Returns the driver that this kernel has for a card with the `MODALIAS` `device`.
    pub fn driver(&self, card: &Card, device: Option<&str>, policy: &Policy) -> NextDriver {
        let module = card.module.as_str();
        if self.is_builtin(module) {
            return NextDriver::Same;
        }
        if device.is_some_and(|device| policy.claims.iter().any(|claim| claim.matches(device))) {
            return NextDriver::Claimed;
        }

        let listed = device.map_or_else(|| vec![module], |device| self.modules_for_device(device));
        let other = listed
            .iter()
            .copied()
            .find(|other| *other != module && !policy.is_blacklisted(other));
        match (self.path(module), other) {
            (Some(_), None) if policy.is_refused(module) => NextDriver::Refused,
            (Some(_), _) if policy.is_blacklisted(module) => NextDriver::Blacklisted,
            (Some(path), _) if listed.contains(&module) => {
                match card.is_out_of_tree && path.starts_with("kernel/") {
                    true => NextDriver::InTree,
                    false => NextDriver::Same,
                }
            }
            (_, Some(other)) => NextDriver::Other(other.to_owned()),
            (Some(_), None) => NextDriver::Unlisted,
            (None, None) => NextDriver::Missing,
        }
    }
}

/// The settings that keep drivers from their cards.
#[derive(Debug, Default)]
pub struct Policy {
    /// The modules that udev does not load.
    blacklist: Vec<String>,
    /// The modules that the kernel does not load.
    refused: Vec<String>,
    /// The aliases of the devices that are reserved for guests.
    claims: Vec<glob::Pattern>,
}

impl Policy {
    /// Adds the blacklists and passthrough device ids in a file of `modprobe.d`. The ids count only
    /// if the file `is_new`: those of the last boot have left the cards alone.
    pub fn add_file(&mut self, text: &str, is_new: bool) {
        for line in text.replace("\\\n", " ").lines() {
            let words = Vec::from_iter(line.split_whitespace());
            let is_noop =
                |program: &str| matches!(program.rsplit('/').next(), Some("true" | "false"));
            match words.as_slice() {
                ["blacklist", module, ..] => self.blacklist.push(normal_name(module)),
                ["install", module, program, ..] if is_noop(program) => {
                    self.blacklist.push(normal_name(module));
                }
                ["options", module, options @ ..] if is_new => {
                    for option in options {
                        self.add_argument(&format!("{module}.{option}"), true);
                    }
                }
                _ => {}
            }
        }
    }

    /// Adds the blacklists and passthrough device ids in the kernel's `next` command line. The ids
    /// count unless the `running` one has them too.
    pub fn add_command_line(&mut self, next: &str, running: &str) {
        for word in next.split_whitespace() {
            self.add_argument(word, running.split_whitespace().all(|old| old != word));
        }
    }

    /// Whether `module_blacklist=` makes the kernel refuse the module (`blacklisted` in
    /// kernel/module/main.c, Linux 6.12).
    fn is_refused(&self, module: &str) -> bool {
        self.refused.iter().any(|name| name == module)
    }

    fn is_blacklisted(&self, module: &str) -> bool {
        self.is_refused(module) || self.blacklist.iter().any(|name| name == module)
    }

    /// Applies one kernel argument that blacklists modules or, if it `is_new`, reserves PCI devices
    /// for passthrough.
    fn add_argument(&mut self, word: &str, is_new: bool) {
        let word = normal_name(word).replace('"', "");
        let (key, list) = word.split_once('=').unwrap_or_default();
        let items = list.split(',').map(str::to_owned);
        match key {
            "modprobe.blacklist" => self.blacklist.extend(items),
            "module_blacklist" => self.refused.extend(items),
            "vfio_pci.ids" | "pci_stub.ids" if is_new => {
                self.claims.extend(list.split(',').filter_map(pci_alias));
            }
            _ => {}
        }
    }
}

/// Turns `vendor:device[:subvendor[:subdevice[:class:mask]]]` into a pattern for `MODALIAS`
/// (`vfio_pci_fill_ids` in drivers/vfio/pci/vfio_pci.c, Linux 6.12). The class is ignored.
fn pci_alias(id: &str) -> Option<glob::Pattern> {
    let mut numbers = id
        .split(':')
        .map(|part| u32::from_str_radix(part.trim_start_matches("0x"), 16).ok());
    let vendor = pci_id_pattern(numbers.next().flatten()?);
    let device = pci_id_pattern(numbers.next().flatten()?);
    let subvendor = pci_id_pattern(numbers.next().flatten().unwrap_or(ANY_PCI_ID));
    let subdevice = pci_id_pattern(numbers.next().flatten().unwrap_or(ANY_PCI_ID));

    let pattern = format!("pci:v{vendor}d{device}sv{subvendor}sd{subdevice}bc*");
    glob::Pattern::new(&pattern).ok()
}

fn pci_id_pattern(id: u32) -> String {
    match id {
        ANY_PCI_ID => "*".to_owned(),
        _ => format!("{id:08X}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blacklist_has_only_disabled_modules() {
        let text = "# blacklist a\nblacklist b-c\ninstall d /bin/false\noptions e x=1\n\
                    install f /sbin/modprobe --ignore-install f\n";
        let mut policy = Policy::default();
        policy.add_file(text, true);
        assert_eq!(policy.blacklist, ["b_c", "d"]);
    }
}
