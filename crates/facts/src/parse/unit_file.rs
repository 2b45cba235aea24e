//! Parses systemd's unit files and link files (systemd.syntax(7)). Like systemd, it ignores lines
//! that it does not understand.

use crate::name::hardware_address::HardwareAddress;
use crate::system::units::UnitFile;

/// Calls `visit` with the section, key and value of each setting.
fn for_each_setting(text: &str, mut visit: impl FnMut(&str, &str, &str)) {
    let (mut section, mut whole) = (String::new(), String::new());
    let lines = text.lines().map(str::trim);
    // The empty line ends a continuation in the last line.
    for line in lines
        .filter(|line| !line.starts_with(['#', ';']))
        .chain([""])
    {
        if let Some(begun) = line.strip_suffix('\\') {
            whole.extend([begun, " "]);
            continue;
        }
        whole.push_str(line);
        if let Some(name) = whole.strip_prefix('[') {
            name.trim_end_matches(']').clone_into(&mut section);
        } else if let Some((key, value)) = whole.split_once('=') {
            visit(&section, key.trim(), value.trim());
        }
        whole.clear();
    }
}

/// Adds the settings of a unit file or drop-in to `unit`.
pub fn apply(unit: &mut UnitFile, text: &str) {
    for_each_setting(text, |section, key, value| {
        // A name with a specifier or without a type cannot be looked up.
        let words = value.split_whitespace().filter(|word| !word.contains('%'));
        let names = words.clone().filter(|word| word.contains('.'));
        let names = names.map(str::to_owned);
        match (section, key) {
            ("Unit", "Wants" | "Upholds") => unit.wants.extend(names),
            ("Unit", "Requires" | "BindsTo") => unit.requires.extend(names),
            ("Unit", "After") => unit.after.extend(names),
            ("Unit", "Before") => unit.before.extend(names),
            ("Unit", "RequiresMountsFor" | "WantsMountsFor") => {
                unit.paths.extend(words.map(str::to_owned));
            }
            ("Unit", "DefaultDependencies") => {
                let no = ["0", "no", "n", "false", "f", "off"];
                unit.no_default_dependencies =
                    no.iter().any(|word| word.eq_ignore_ascii_case(value));
            }
            ("Unit", "SuccessAction") | ("Service", "ExecStop") => {
                unit.has_other_work |= !value.is_empty();
            }
            ("Service" | "Mount", "Type") => value.clone_into(&mut unit.kind),
            ("Service", "ExecStart") if value.is_empty() => unit.start_commands = 0,
            ("Service", "ExecStart") => unit.start_commands += 1,
            ("Mount", "Where") => unit.mount_point = Some(value.to_owned()),
            ("Mount", "Options") => {
                unit.mount_options = value.split(',').map(str::to_owned).collect();
            }
            ("Socket", "Service") | ("Timer" | "Path", "Unit") => {
                unit.triggers = Some(value.to_owned());
            }
            _ => {}
        }
    });
}

/// The part of a systemd.link file that names a card.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkFile {
    /// The addresses that it matches.
    pub macs: Vec<HardwareAddress>,
    /// Whether it also matches by something else than address and type.
    pub has_other_match: bool,
    pub name: Option<String>,
}

/// Parses a systemd.link file for the addresses that it matches and the name that it assigns.
pub fn link(text: &str) -> LinkFile {
    let mut file = LinkFile::default();
    for_each_setting(text, |section, key, value| match (section, key) {
        ("Match", "MACAddress" | "PermanentMACAddress") => {
            let macs = value.split_whitespace().map(str::parse::<HardwareAddress>);
            file.macs.extend(macs.flatten());
        }
        ("Match", "Type") => {}
        ("Match", _) => file.has_other_match = true,
        ("Link", "Name") => file.name = (!value.is_empty()).then(|| value.to_owned()),
        _ => {}
    });
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joins_continued_lines_and_ignores_misplaced_settings() {
        let mut unit = UnitFile::default();
        let text = "[Unit]\nAfter=a.service \\\n# b.service \\\n  c.service\nRequires=typo\n\
                    [Service]\nAfter=d.service\nExecStart=/bin/a\n";
        apply(&mut unit, text);
        apply(&mut unit, "[Service]\nExecStart=\nExecStart=/bin/b \\");
        assert_eq!(unit.after, ["a.service", "c.service"]);
        assert_eq!((unit.requires.len(), unit.start_commands), (0, 1));
    }
}
