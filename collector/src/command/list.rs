//! `quorate-collector list`: everybody and everything that has access to this collector.

use std::collections::BTreeMap;

use anyhow::Result;
use facts::name::identity::{ClusterId, Identity, Role};
use facts::text::{counted, error_chain};
use jiff::Timestamp;
use serde::Serialize;

use super::table::table;
use super::{ConfigArg, OutputArg};
use crate::access::identity::Identities;
use crate::access::identity::node::{EnrolmentState, KnownCluster};
use crate::access::identity::token::TokenState;
use crate::cluster::registry::locks::{self, Locks};
use crate::command::exit::{note, print, print_json};
use crate::store::sql::postgres::Postgres;
use crate::store::sql::transaction::SqlAccess;

/// Lists who has access: nodes, people, API keys, tokens and members
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    config_file: ConfigArg,
    /// Only this kind; `operator` includes viewers
    #[arg(value_enum)]
    kind: Option<Kind>,
    #[command(flatten)]
    output: OutputArg,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Node,
    Operator,
    Key,
    Token,
    Member,
}

/// One line of the list. `quorate install` reads the JSON of the nodes.
#[derive(Default, Serialize)]
struct Entry {
    kind: &'static str,
    name: String,
    standing: &'static str,
    /// `None` means all clusters, or for a token a new one.
    cluster: Option<KnownCluster>,
    /// A person's role.
    role: Option<Role>,
    /// The SHA-256 of a node's valid certificate.
    certificate: Option<String>,
    not_after: Option<Timestamp>,
    /// Further details, as text for the table.
    note: String,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let (_, identities) = args.config_file.open()?;
    let lister = Lister {
        clusters: identities.clusters()?,
        identities,
        now: Timestamp::now(),
    };

    let all = <Kind as clap::ValueEnum>::value_variants();
    let mut entries = Vec::new();
    for kind in args.kind.as_ref().map_or(all, std::slice::from_ref) {
        entries.extend(match kind {
            Kind::Node => lister.nodes()?,
            Kind::Operator => lister.people()?,
            Kind::Key => lister.keys()?,
            Kind::Token => lister.tokens()?,
            Kind::Member => lister.members()?,
        });
    }

    if args.output.json {
        return print_json(&entries);
    }
    let rows = Vec::from_iter(entries.into_iter().map(|entry| lister.table_row(entry)));
    print(table(["KIND", "NAME", "STATE", "CLUSTER", "NOTE"], &rows))
}

struct Lister {
    identities: Identities,
    clusters: Vec<KnownCluster>,
    now: Timestamp,
}

impl Lister {
    fn nodes(&self) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for node in self.identities.nodes()? {
            let note = match node.standing {
                EnrolmentState::Enrolled if node.certificate.is_none() => "must join again",
                EnrolmentState::Enrolled | EnrolmentState::Revoked => "",
                EnrolmentState::Left => "not in the nodelist any more",
                EnrolmentState::Removed => "revoked: it left the nodelist",
            };
            entries.push(Entry {
                kind: "node",
                name: node.name.to_string(),
                standing: node.standing.as_str(),
                cluster: Some(node.cluster),
                certificate: node.certificate,
                note: note.to_owned(),
                ..Entry::default()
            });
        }
        Ok(entries)
    }

    fn people(&self) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for person in self.identities.people()? {
            let role = person.identity.role();
            entries.push(Entry {
                kind: "operator",
                name: person.identity.name().as_str().to_owned(),
                standing: match person.revoked {
                    Some(_) => "revoked",
                    None if person.not_after <= self.now => "expired",
                    None => "good",
                },
                cluster: self.cluster(person.identity.cluster()),
                role: Some(role),
                not_after: Some(person.not_after),
                note: format!("{role} until {:.0}", person.not_after),
                ..Entry::default()
            });
        }
        Ok(entries)
    }

    fn keys(&self) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for key in self.identities.access_keys()? {
            let holder = Identity::parse(&key.holder)?;
            entries.push(Entry {
                kind: "key",
                name: holder.name().as_str().to_owned(),
                standing: "good",
                cluster: self.cluster(holder.cluster()),
                note: format!("made {:.0}", Timestamp::from_second(key.made_unix_s)?),
                ..Entry::default()
            });
        }
        Ok(entries)
    }

    fn tokens(&self) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for token in self.identities.tokens()? {
            let purpose = match &token.replaces {
                Some(node) => format!("replaces {node}"),
                None => format!("{} more", token.uses_left),
            };
            entries.push(Entry {
                kind: "token",
                standing: match token.state_at(self.now) {
                    TokenState::Good => "good",
                    TokenState::Expired => "expired",
                    TokenState::UsedUp => "used up",
                    TokenState::Revoked => "revoked",
                },
                name: token.id,
                cluster: self.cluster(token.cluster.as_ref()),
                not_after: Some(token.not_after),
                note: format!("{purpose} until {:.0}", token.not_after),
                ..Entry::default()
            });
        }
        Ok(entries)
    }

    fn members(&self) -> Result<Vec<Entry>> {
        let Some((_, store)) = self.identities.membership() else {
            return Ok(Vec::new());
        };
        let running = running_members(&self.identities, store);
        if let Err(error) = &running {
            note(format!("warning: {}", error_chain(error.as_ref())));
        }

        let mut entries = Vec::new();
        for member in self.identities.members()? {
            let at = member.addresses.join(", ");
            let (standing, note) = match running.as_ref().map(|all| all.get(&member.name)) {
                Ok(Some(clusters)) => ("up", format!("{} at {at}", counted(*clusters, "cluster"))),
                Ok(None) => ("DOWN", at),
                Err(_) => ("unknown", at),
            };
            entries.push(Entry {
                kind: "member",
                name: member.name,
                standing,
                note,
                ..Entry::default()
            });
        }
        Ok(entries)
    }

    /// A cluster that has not joined yet has no name.
    fn cluster(&self, id: Option<&ClusterId>) -> Option<KnownCluster> {
        let id = id?.clone();
        let known = self.clusters.iter().find(|known| known.id == id);
        let name = known.map(|known| known.name.clone()).unwrap_or_default();
        Some(KnownCluster { id, name })
    }

    fn table_row(&self, entry: Entry) -> [String; 5] {
        // The cell must work as `--cluster`, and clusters often share a name.
        let is_unique = |name: &str| {
            let alike = self.clusters.iter().filter(|known| known.name == name);
            !name.is_empty() && alike.count() == 1
        };
        let cluster = match entry.cluster {
            Some(cluster) if is_unique(&cluster.name) => cluster.name,
            Some(cluster) => cluster.id.into(),
            None if entry.kind == "token" => "a new one".to_owned(),
            None => "all".to_owned(),
        };
        let (kind, standing) = (entry.kind.to_owned(), entry.standing.to_owned());
        [kind, entry.name, standing, cluster, entry.note]
    }
}

/// Returns the members that run, each with the number of its clusters.
fn running_members(identities: &Identities, store: &Postgres) -> Result<BTreeMap<String, usize>> {
    let (locks, owners) = store.transaction(SqlAccess::Read, |sql| {
        Ok((Locks::read(sql)?, locks::owners(sql)?))
    })?;

    let mut running = BTreeMap::new();
    for member in identities.members()? {
        if locks.is_running(&member.name) {
            let clusters = owners
                .values()
                .filter(|owner| owner.member == member.name)
                .count();
            running.insert(member.name, clusters);
        }
    }
    Ok(running)
}
