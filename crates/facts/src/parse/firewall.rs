//! The options in `cluster.fw` and `host.fw` (pve-firewall 6.0.9, PVE/Firewall.pm:
//! parse_clusterfw_option, parse_hostfw_option). Rules are not read.

/// Returns whether an option in the section `[OPTIONS]` is 1. A time in `enable` turns the firewall
/// on for a minute, which no boot outlasts.
pub fn is_on(text: &str, option: &str) -> bool {
    let mut is_in_options = false;
    let mut is_on = false;
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.starts_with('[') {
            is_in_options = line.eq_ignore_ascii_case("[options]");
        } else if is_in_options
            && let Some((key, value)) = line.split_once(':')
            && key.eq_ignore_ascii_case(option)
        {
            is_on = value.trim() == "1";
        }
    }
    is_on
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_value_among_the_options_counts() {
        for (text, expected) in [
            ("[OPTIONS]\n\nenable: 1\n[RULES]\n", true),
            ("[options]\r\nEnable:1\r\n", true),
            ("[OPTIONS]\nenable: 1\nenable: 0\n", false),
            ("[OPTIONS]\n#enable: 1\n", false),
            ("[RULES]\nenable: 1\n", false),
        ] {
            assert_eq!(is_on(text, "enable"), expected, "{text}");
        }
    }
}
