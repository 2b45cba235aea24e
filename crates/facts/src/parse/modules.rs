//! Looks up kernel modules in the indexes that depmod(8) writes, and reads modprobe.d(5).

use crate::kernel::{Card, NextDriver};

/// The longest alias that is matched. Those of network cards are far shorter.
const MAX_ALIAS_BYTES: usize = 200;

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

fn path_in<'a>(index: &'a str, module: &str) -> Option<&'a str> {
    let mut paths = index.lines().filter_map(|line| line.split(':').next());
    paths.find(|path| {
        let file = path.rsplit('/').next().unwrap_or_default();
        let name = file.split('.').next().unwrap_or_default();
        name.len() == module.len() && normal_name(name) == module
    })
}

impl<'a> Modules<'a> {
    /// Returns the file of a loadable module, relative to the kernel's directory.
    pub fn path(&self, module: &str) -> Option<&'a str> {
        path_in(self.dep, module)
    }

    pub fn is_builtin(&self, module: &str) -> bool {
        path_in(self.builtin, module).is_some()
    }

    /// Returns the modules that udev would load for a device with this `MODALIAS`.
    fn for_device(&self, device: &str) -> Vec<&'a str> {
        let module = |line: &'a str| {
            let (alias, module) = line.strip_prefix("alias ")?.split_once(' ')?;
            // Comparing the literal start first rules out nearly all of the 30,000 lines.
            let start = alias.split(['*', '?', '[']).next()?;
            let is_near = device.starts_with(start) && alias.len() <= MAX_ALIAS_BYTES;
            (is_near && glob::Pattern::new(alias).ok()?.matches(device)).then_some(module)
        };
        self.alias.lines().filter_map(module).collect()
    }

    /// Returns the driver that this kernel has for a card with the `MODALIAS` `device`.
    pub fn driver(&self, card: &Card, device: Option<&str>, blacklist: &[String]) -> NextDriver {
        let module = card.module.as_str();
        if self.is_builtin(module) {
            return NextDriver::Same;
        }
        let is_blacklisted = |module: &str| blacklist.iter().any(|it| it == module);
        let listed = device.map_or_else(|| vec![module], |device| self.for_device(device));
        let other = (listed.iter()).find(|it| **it != module && !is_blacklisted(it));
        match (self.path(module), other) {
            (Some(_), _) if is_blacklisted(module) => NextDriver::Blacklisted,
            (Some(path), _) if listed.contains(&module) => {
                match card.is_out_of_tree && path.starts_with("kernel/") {
                    true => NextDriver::InTree,
                    false => NextDriver::Same,
                }
            }
            (_, Some(other)) => NextDriver::Other((*other).to_owned()),
            (Some(_), None) => NextDriver::Unlisted,
            (None, None) => NextDriver::Missing,
        }
    }
}

/// Returns the modules that a file of `modprobe.d` keeps udev from loading.
pub fn blacklist(text: &str) -> Vec<String> {
    let module = |line: &str| {
        let mut words = line.split_whitespace();
        let (verb, module) = (words.next()?, words.next()?);
        let program = words.next().and_then(|it| it.rsplit('/').next());
        let is_disabled = verb == "install" && matches!(program, Some("true" | "false"));
        (verb == "blacklist" || is_disabled).then(|| normal_name(module))
    };
    text.lines().filter_map(module).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blacklist_has_only_disabled_modules() {
        let text = "# blacklist a\nblacklist b-c\ninstall d /bin/false\noptions e x=1\n\
                    install f /sbin/modprobe --ignore-install f\n";
        assert_eq!(blacklist(text), ["b_c", "d"]);
    }
}
