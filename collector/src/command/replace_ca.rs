//! `quorate-collector replace-ca`: see docs/reference/security.md, "Replace the CA".

use jiff::Timestamp;

use super::ConfigArg;
use crate::command::exit::print;

pub(crate) fn run(config_file: &ConfigArg) -> anyhow::Result<()> {
    let (_, identities) = config_file.open()?;
    let has_members = identities.membership().is_some();
    identities.replace_ca(Timestamp::now())?;

    let mut lines = vec![
        "The CA is replaced. All certificates, tokens, logins and keys are revoked. Next:",
        "- Run `quorate install --collector HOST` on one node of each cluster. Until then, it is not monitored.",
        "- Give people new files with `quorate-collector add operator`, and make new keys with `quorate-collector add key`.",
    ];
    if has_members {
        lines.push("- Change PostgreSQL's password. Set up the other members again with `quorate-collector add member`.");
    }
    lines.push("- Make a new backup, and delete the old ones.");
    print(lines.join("\n"))
}
