//! Generates the manual pages of the configuration files from the documented example files. Each
//! program has a test that compares its example with the keys it accepts.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use clap_mangen::roff::{Roff, roman};

struct ManualFile {
    program: &'static str,
    path: &'static str,
    what: &'static str,
    applies: &'static str,
    example: &'static str,
}

const FILES: [ManualFile; 2] = [
    ManualFile {
        program: "quorate-agent",
        path: "/etc/quorate/agent.toml",
        what: "configuration of Quorate's agent on a node",
        applies: "It is read when the agent starts: systemctl restart quorate-agent.",
        example: include_str!("../../agent.toml"),
    },
    ManualFile {
        program: "quorate-collector",
        path: "/etc/quorate/collector.toml",
        what: "configuration of Quorate's collector",
        applies: "It is read when the collector starts. systemctl reload quorate-collector reloads switches, dependencies, \
         receivers, routes and the heartbeat. quorate-collector check-config checks the file.",
        example: include_str!("../../collector.toml"),
    },
];

pub(crate) fn write_all(dir: &Path) -> Result<()> {
    for file in FILES {
        let name = format!("{}.toml", file.program);
        let path = dir.join(format!("{name}.5"));
        fs::write(&path, page(&name, &file).to_roff())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

fn page(name: &str, file: &ManualFile) -> Roff {
    let source = format!("Quorate {}", env!("CARGO_PKG_VERSION"));
    let mut roff = Roff::new();
    roff.control("TH", [name, "5", "", &source, "Quorate"]);
    roff.control("SH", ["NAME"]);
    roff.text([roman(format!("{name} - {}", file.what))]);
    roff.control("SH", ["SYNOPSIS"]).text([roman(file.path)]);
    roff.control("SH", ["DESCRIPTION"]);
    roff.text([roman(format!(
        "The file is TOML, and optional. Every key is shown below with its default. An invalid value is an error \
         that names the line. An unknown key is reported, and does not prevent a start. {}",
        file.applies
    ))]);
    roff.control("SH", ["KEYS"]).control("nf", []);
    for line in file.example.lines() {
        roff.text([roman(line)]);
    }
    roff.control("fi", []).control("SH", ["SEE ALSO"]);
    roff.text([roman(format!("{}(8)", file.program))]);
    roff
}
