//! Runs every command shown in README.md and docs/, in document order, on a real cluster with a
//! collector. `named_commands.rs` checks that the commands and options exist, including those in
//! synopses and prose.
//!
//! Needs root, corosync, iproute2, util-linux, python3 and socat.
mod environment;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_collector::store::ledger::LedgerError;
use quorate_tests::documents::{Documented, commands};

use environment::{Environment, LEDGER};

/// The documented commands that this test cannot run: each command's prefix, and the file that runs
/// it instead.
const ELSEWHERE: [(&str, &str); 10] = [
    // Tested with the real packages on a plain Debian system.
    ("apt install", "tests/packages/installed.sh"),
    // These need ssh and apt.
    ("quorate install", "tests/cluster/tests/clusters/install.rs"),
    (
        "quorate uninstall",
        "tests/cluster/tests/clusters/install.rs",
    ),
    // It asks questions, and needs a service that answers.
    (
        "quorate alerts add",
        "collector/tests/listeners/receivers.rs",
    ),
    // Only the demo's cluster has this switch.
    (
        "quorate check sw-a",
        "tests/cluster/tests/clusters/readme.rs",
    ),
    // These commands run this test.
    ("cargo xtask", "xtask/src/test/mod.rs"),
    ("cargo test", "xtask/src/test/binaries.rs"),
    ("cargo build --release", "xtask/src/deb/programs.rs"),
    ("cargo build --profile agent", "xtask/src/deb/programs.rs"),
    // The fake `systemctl` starts this command here.
    ("quorate-collector run", "tests/cluster/src/collector.rs"),
];
/// The documents that query a cluster, in the order in which their commands run.
const ASKED: [&str; 9] = [
    "README.md",
    "docs/guide/first-steps.md",
    "docs/reference/agent.md",
    "docs/guide/alerts.md",
    "docs/reference/alerts.md",
    "docs/reference/configuration.md",
    "docs/guide/rebooting.md",
    "docs/guide/network.md",
    "docs/reference/page.md",
];
/// The prefixes of commands that need an open problem, and so run after a cable was pulled.
const PULLED: [&str; 1] = ["quorate mute"];
/// The documents about long-term administration. Their commands run in a separate test.
const OPERATED: [&str; 3] = [
    "docs/reference/install.md",
    "docs/guide/collector.md",
    "docs/reference/security.md",
];

fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
}

/// The commands to run from these documents.
fn to_run(of: &[&str]) -> Vec<Documented> {
    let all = commands(workspace()).unwrap();
    let of = of.iter().flat_map(|file| {
        all.iter()
            .filter(move |one| one.file == Path::new(file))
            .cloned()
    });
    of.filter(|one| !one.is_synopsis() && is_for_a_rack(one))
        .collect()
}

fn is_for_a_rack(documented: &Documented) -> bool {
    ELSEWHERE
        .iter()
        .all(|(begin, _)| !documented.command.starts_with(begin))
}

#[test]
fn every_documented_command_is_covered() {
    let covered: BTreeSet<PathBuf> = [ASKED.as_slice(), &OPERATED]
        .concat()
        .iter()
        .map(PathBuf::from)
        .collect();
    for documented in commands(workspace()).unwrap() {
        let is_run = documented.is_synopsis()
            || !is_for_a_rack(&documented)
            || covered.contains(&documented.file);
        assert!(is_run, "nobody runs {documented}");
    }
    for (_, file) in ELSEWHERE {
        assert!(workspace().join(file).is_file(), "{file}");
    }
}

#[test]
#[ignore = "needs root"]
fn setup_and_query_commands_in_docs_run() {
    let mut environment = Environment::build().unwrap();
    install_by_hand(&mut environment);
    let is_later = |one: &Documented| PULLED.iter().any(|begin| one.command.starts_with(begin));
    let (pulled, asked): (Vec<_>, Vec<_>) = to_run(&ASKED).into_iter().partition(is_later);
    environment.make_operator("anna").unwrap();
    environment.have_a_receiver("ops").unwrap();
    environment.run_all(&asked).unwrap();
    environment.have_a_problem().unwrap();

    environment.run_all(&pulled).unwrap();
    assert!(
        asked.len() + pulled.len() >= 30,
        "only {} commands were run",
        asked.len()
    );
}

/// Runs the installation commands of the guide, and returns its remaining commands.
fn install_by_hand(environment: &mut Environment) -> Vec<Documented> {
    let mut set_up = to_run(&OPERATED);
    let joined = set_up
        .iter()
        .position(|one| one.command.contains("quorate-agent join"));
    let later = set_up.split_off(joined.unwrap() + 1);
    environment.run_all(&set_up).unwrap();
    environment.start_agents().unwrap();
    environment.wait_for_all().unwrap();
    later
}

#[test]
#[ignore = "needs root"]
fn administration_commands_in_docs_run() {
    let mut environment = Environment::build().unwrap();
    for documented in &install_by_hand(&mut environment) {
        // The rest locks the nodes out until `quorate install`, which `install.rs` tests.
        if documented.command.ends_with("replace-ca") {
            environment.wait_for_all().unwrap();
        }
        if documented.command == "cd /var/lib/quorate/collector" {
            newer_form(&mut environment);
        }
        environment.run(documented).unwrap();
    }
}

/// Simulates an upgrade by a newer collector: leaves a copy of the old database, and a database
/// with a schema version that this collector refuses.
fn newer_form(environment: &mut Environment) {
    let form = environment
        .ledger("print(c.execute('PRAGMA user_version').fetchone()[0])")
        .unwrap();
    let form: u32 = form.trim().parse().unwrap();
    let newer = form + 1;
    let raise = format!(
        "c.execute('VACUUM INTO \"{LEDGER}.form-{form}\"'); c.execute('PRAGMA user_version = {newer}'); c.commit()"
    );
    environment.ledger(&raise).unwrap();
    let output = environment.brief_start().unwrap();
    let why = LedgerError::Newer {
        path: LEDGER.into(),
        found: newer.into(),
        known: form.into(),
    };
    assert!(output.contains(&why.to_string()), "{output}");
    assert!(
        output.contains(&format!("collector.db.form-{form}")),
        "{output}"
    );
    environment.fill_in("form-N", &format!("form-{form}"));
}
