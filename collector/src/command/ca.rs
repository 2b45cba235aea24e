//! `quorate-collector ca show|rotate|switch|retire`: replaces the CA while the nodes stay enrolled.
//!
//! See docs/operate.md, "The CA".

use anyhow::bail;
use jiff::Timestamp;
use proto::hex::to_hex;
use serde::Serialize;

use super::ConfigArg;
use super::table::table;
use crate::exit::{print, print_json};
use crate::identity::ca::lifetime;
use crate::identity::ca_dependents::{CaDependent, LostDependent};
use crate::identity::certificate::new_file_command;
use crate::identity::rotation::{CaStanding, KnownCa, RotationError, RotationOutcome};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum CaCommand {
    Show(ShowCa),
    Rotate(RotateCa),
    Switch(SwitchCa),
    Retire(RetireCa),
}

/// Shows the CAs, the next step, and who is not ready for it
#[derive(Debug, clap::Args)]
pub(crate) struct ShowCa {
    #[command(flatten)]
    place: ConfigArg,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// Makes a new CA, and tells all agents to trust it too; nothing else changes yet
#[derive(Debug, clap::Args)]
pub(crate) struct RotateCa {
    #[command(flatten)]
    place: ConfigArg,
}

/// Starts signing with the new CA; refused until all nodes and people trust it
#[derive(Debug, clap::Args)]
pub(crate) struct SwitchCa {
    #[command(flatten)]
    place: ConfigArg,
    /// Switch anyway: nodes and people that do not trust the new CA lose access
    #[arg(long)]
    force: bool,
}

/// Revokes the old CA and all its certificates; refused while one of them is in use
#[derive(Debug, clap::Args)]
pub(crate) struct RetireCa {
    #[command(flatten)]
    place: ConfigArg,
    /// Retire it anyway: nodes with an old certificate must join again, and people need new files
    #[arg(long)]
    force: bool,
}

pub(crate) fn run(command: &CaCommand) -> anyhow::Result<()> {
    let now = Timestamp::now();
    match command {
        CaCommand::Show(args) => show(args, now),
        CaCommand::Rotate(args) => {
            let (_, identities) = args.place.open()?;
            let RotationOutcome { ca, .. } = identities.rotate(now)?;
            let people = sentence_of_people(&identities.dependents(now)?, &ca);
            print(format!(
                "The new CA is {}. Agents get it automatically; offline agents get it when they are \
                 back.\n{people}Next: wait until `quorate-collector ca show` lists nobody as not ready, then run \
                 `quorate-collector ca switch`.",
                hex(&ca)
            ))
        }
        CaCommand::Switch(args) => {
            let (_, identities) = args.place.open()?;
            super::member::check_ca_keys(&identities)?;
            let stepped = identities.switch(args.force, now);
            let stepped = stepped.map_err(|error| refused(error, "switch"))?;
            print(format!(
                "{} signs from now on. Agents renew their certificates within a minute.\n{}{}Next: wait until \
                 `quorate-collector ca show` lists nobody as not ready. Make a backup, because older ones lack \
                 the new certificates. Then run `quorate-collector ca retire`.",
                hex(&stepped.ca),
                sentence_of_tokens(stepped.tokens),
                sentence_of_lost(&stepped.lost)
            ))
        }
        CaCommand::Retire(args) => {
            let (_, identities) = args.place.open()?;
            let stepped = identities.retire(args.force, now);
            let stepped = stepped.map_err(|error| refused(error, "retire"))?;
            print(format!(
                "The old CA is retired: only {} is trusted. The old key is deleted here, but older backups still \
                 contain it.\n{}Make a new backup now.",
                hex(&stepped.ca),
                sentence_of_lost(&stepped.lost)
            ))
        }
    }
}

/// Builds an error that lists who would lose access, with a remedy for each.
fn refused(error: RotationError, step: &str) -> anyhow::Error {
    let RotationError::Lost { lost } = error else {
        return anyhow::Error::new(error);
    };
    anyhow::anyhow!(
        "refused, because these would lose access:\n{}\nTo go on without them: `quorate-collector ca {step} --force`",
        lines(&lost)
    )
}

fn lines(lost: &[LostDependent]) -> String {
    let line = |one: &LostDependent| {
        let name = one.identity.name().shell_word();
        let remedy = match one.is_node {
            true => format!(
                "bring it back, or `quorate-collector node revoke {name}` if it is gone for good"
            ),
            false => format!(
                "`{}`, or `operator revoke {name}`",
                new_file_command(&one.identity)
            ),
        };
        format!("  {one}: {remedy}")
    };
    lost.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn sentence_of_people(dependents: &[CaDependent], ca: &KnownCa) -> String {
    let without = dependents
        .iter()
        .filter(|holder| !holder.is_node() && !holder.trusts(ca));
    let names: Vec<&str> = without
        .map(|holder| holder.identity.name().as_str())
        .collect();
    if names.is_empty() {
        return String::new();
    }
    format!(
        "These people need new files now (`quorate-collector operator add NAME --out FILE`): {}.\n",
        names.join(", ")
    )
}

fn sentence_of_tokens(tokens: usize) -> String {
    match tokens {
        0 => String::new(),
        tokens => format!(
            "{tokens} tokens of the old CA are no longer valid: make new ones with `quorate-collector token \
             create`. Clusters renew their join files automatically.\n"
        ),
    }
}

fn sentence_of_lost(lost: &[LostDependent]) -> String {
    if lost.is_empty() {
        return String::new();
    }
    let lost: Vec<String> = lost.iter().map(|one| format!("  {one}")).collect();
    format!(
        "These have no access until they join again (`quorate-agent join`) or get new files:\n{}\n",
        lost.join("\n")
    )
}

fn hex(ca: &KnownCa) -> String {
    to_hex(&ca.fingerprint)
}

/// A CA in the output of `ca show`.
#[derive(Serialize)]
struct CaJson {
    fingerprint: String,
    standing: CaStanding,
    since: Timestamp,
    not_before: Timestamp,
    not_after: Timestamp,
    /// The number of nodes known to trust this CA.
    trusted_by_nodes: usize,
    /// The number of nodes that use a certificate from this CA.
    nodes_with_certificates: usize,
}

#[derive(Serialize)]
struct CaOverviewJson {
    cas: Vec<CaJson>,
    nodes: usize,
    /// The nodes and people that block the next step.
    not_ready: Vec<LostDependent>,
    next: &'static str,
}

fn show(args: &ShowCa, now: Timestamp) -> anyhow::Result<()> {
    let (_, identities) = args.place.open()?;
    let (cas, dependents) = (identities.cas()?, identities.dependents(now)?);
    let not_ready = identities.not_ready(now)?;
    let nodes: Vec<&CaDependent> = dependents
        .iter()
        .filter(|holder| holder.is_node())
        .collect();
    let shown = cas.iter().map(|ca| shown(ca, &nodes));
    let picture = CaOverviewJson {
        cas: shown.collect::<anyhow::Result<_>>()?,
        nodes: nodes.len(),
        next: next(&cas, !not_ready.is_empty())?,
        not_ready,
    };
    if args.json {
        return print_json(&picture);
    }
    print(text(picture))
}

fn shown(ca: &KnownCa, nodes: &[&CaDependent]) -> anyhow::Result<CaJson> {
    let (not_before, not_after) = lifetime(&ca.der)?;
    let count =
        |is: fn(&CaDependent, &KnownCa) -> bool| nodes.iter().filter(|one| is(one, ca)).count();
    Ok(CaJson {
        fingerprint: hex(ca),
        standing: ca.standing,
        since: ca.since,
        not_before,
        not_after,
        trusted_by_nodes: count(CaDependent::trusts),
        nodes_with_certificates: count(CaDependent::needs),
    })
}

fn text(picture: CaOverviewJson) -> String {
    let nodes = picture.nodes;
    let rows: Vec<[String; 6]> = picture
        .cas
        .into_iter()
        .map(|ca| {
            [
                ca.fingerprint,
                word(ca.standing).to_owned(),
                format!("{:.0}", ca.not_before),
                format!("{:.0}", ca.not_after),
                format!("{} of {nodes}", ca.trusted_by_nodes),
                format!("{} of {nodes}", ca.nodes_with_certificates),
            ]
        })
        .collect();
    let heads = ["CA", "STATE", "FROM", "UNTIL", "TRUSTED BY", "CERTIFIES"];
    let mut text = table(heads, &rows);
    if !picture.not_ready.is_empty() {
        text.push_str("\n\nNot ready:\n");
        text.push_str(&lines(&picture.not_ready));
    }
    format!("{text}\n\nNext: {}", picture.next)
}

fn word(standing: CaStanding) -> &'static str {
    match standing {
        CaStanding::Waiting => "trusted, signs only people's files so far",
        CaStanding::Signing => "signs",
        CaStanding::Leaving => "only trusted",
        CaStanding::Retired => "retired",
    }
}

fn next(cas: &[KnownCa], is_waited_for: bool) -> anyhow::Result<&'static str> {
    let is_there = |standing| cas.iter().any(|ca| ca.standing == standing);
    if !is_there(CaStanding::Signing) {
        bail!("no CA signs: identity.db was changed by hand, or is damaged");
    }
    let (waiting, leaving) = (is_there(CaStanding::Waiting), is_there(CaStanding::Leaving));
    Ok(match (waiting, leaving, is_waited_for) {
        (true, _, true) => {
            "fix what is listed as not ready; `quorate-collector ca switch` is refused until then"
        }
        (true, _, false) => "`quorate-collector ca switch`",
        (false, true, true) => {
            "wait for the agents to renew their certificates; `quorate-collector ca retire` is refused until then"
        }
        (false, true, false) => "`quorate-collector ca retire`",
        (false, false, true) => "wait: the agents that are not ready still trust the retired CA",
        (false, false, false) => "nothing; to replace the CA, run `quorate-collector ca rotate`",
    })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::identity::Identities;

    #[test]
    fn each_ca_rotation_step_names_the_next_step() {
        let dir = tempfile::tempdir().unwrap();
        let now = Timestamp::now();
        let identities = Identities::init(dir.path(), &[], now).unwrap();
        let next_step = |is_waited_for| next(&identities.cas().unwrap(), is_waited_for).unwrap();
        let idle = next_step(false);
        expect!["nothing; to replace the CA, run `quorate-collector ca rotate`"].assert_eq(idle);
        identities.rotate(now).unwrap();
        expect!["`quorate-collector ca switch`"].assert_eq(next_step(false));
        expect![
            "fix what is listed as not ready; `quorate-collector ca switch` is refused until then"
        ]
        .assert_eq(next_step(true));
        identities.switch(false, now).unwrap();
        expect!["`quorate-collector ca retire`"].assert_eq(next_step(false));
        expect!["wait for the agents to renew their certificates; `quorate-collector ca retire` is refused until then"].assert_eq(next_step(true));
        identities.retire(false, now).unwrap();
        assert_eq!(next_step(false), idle);
    }
}
