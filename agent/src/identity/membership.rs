//! Determines this node's cluster and its name in that cluster.
//!
//! Names do not identify clusters: many are called `pve`. The id is the UUID in the organizational
//! unit (OU) of Proxmox VE's own CA, which is created with the cluster. If the OU is no UUID, the
//! id is the digest of that CA's public key. Without Proxmox VE, an id is generated at the first
//! join and stored in the state directory. Names come from corosync.conf.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use facts::corosync::conf::{CorosyncConf, node_names};
use facts::name::identity::ClusterId;
use facts::name::{NodeName, without_domain};
use facts::parse::corosync_conf;
use facts::text::{BadLine, Unreadable};
use proto::hex::to_hex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::certificate::CaIdentity;
use crate::host::{Host, HostError, write_and_sync};

/// The CA that Proxmox VE creates with a cluster.
const PVE_CA: &str = "etc/pve/pve-root-ca.pem";
/// A program whose presence identifies Proxmox VE. On such a node `/etc/pve` must be mounted, or
/// the agent would generate a second cluster id.
const PVE_PROGRAM: &str = "usr/bin/pvecm";
/// The paths of corosync.conf, in order of preference. The cluster-wide copy comes first, because
/// the local one is stale on a node that was offline.
const CONFS: [&str; 2] = ["etc/pve/corosync.conf", "etc/corosync/corosync.conf"];
const HOST_NAME: &str = "proc/sys/kernel/hostname";
const ID_FILE: &str = "cluster-id";

#[derive(Debug, thiserror::Error)]
pub(crate) enum MembershipError {
    #[error(transparent)]
    Read(#[from] HostError),
    #[error("cannot identify the cluster: /{PVE_CA} is not a valid certificate")]
    Authority,
    #[error("/{PVE_CA} is missing: run `systemctl start pve-cluster` and try again")]
    NotMounted,
    #[error("--cluster-id is for clusters without Proxmox VE; the id of this one is {id}")]
    IdOfPve { id: ClusterId },
    #[error(
        "this node's cluster already has the id {id} in {path}, not {wanted}; remove that file if it is wrong"
    )]
    OtherId {
        path: PathBuf,
        id: ClusterId,
        wanted: ClusterId,
    },
    #[error("{path} does not hold the id of a cluster; remove it to join as a new cluster")]
    BadMinted { path: PathBuf },
    #[error("cannot read or write {path}")]
    Minted { path: PathBuf, source: io::Error },
    #[error("/{path} is not a valid corosync.conf")]
    Conf { path: String, source: Unreadable },
    #[error("corosync.conf is invalid: {line}; corosync refuses it, too (/{path})")]
    BadConf { path: String, line: BadLine },
    #[error("a node in corosync.conf has no name: give each a `name`")]
    Nameless,
    #[error("cannot get random numbers from the system")]
    NoRandom,
    #[error("this machine's host name is not a valid node name; use --node NAME")]
    NoName,
    #[error(
        "corosync.conf has no node {name}: it lists {}",
        comma_separated(nodelist)
    )]
    NotListed {
        name: NodeName,
        nodelist: Vec<NodeName>,
    },
    #[error(
        "corosync.conf does not list this machine's host name {name}: use --node with one of {}",
        comma_separated(nodelist)
    )]
    WhichNode {
        name: NodeName,
        nodelist: Vec<NodeName>,
    },
}

/// The cluster id and the names that a node sends to a collector when it enrols.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterMembership {
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: String,
    pub(crate) node: NodeName,
    /// All names in corosync.conf, or only this node's name if there are none.
    pub(crate) nodelist: Vec<NodeName>,
    /// Whether the cluster id comes from Proxmox VE.
    pub(crate) is_pve: bool,
}

/// The node name and cluster id that the user passed to `quorate-agent join`.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeClaim {
    pub(crate) node: Option<NodeName>,
    /// For a cluster without Proxmox VE: the cluster id that another of its nodes generated.
    pub(crate) cluster: Option<ClusterId>,
}

impl ClusterMembership {
    /// Reads the membership from this node. May generate an id and store it in `state_dir`.
    pub(crate) fn read(
        host: &Host,
        state_dir: &Path,
        claim: &NodeClaim,
    ) -> Result<Self, MembershipError> {
        let conf = read_corosync_conf(host)?;
        let nodelist = match &conf {
            Some(conf) => node_names(conf).ok_or(MembershipError::Nameless)?,
            None => Vec::new(),
        };
        let node = own_name(host, claim.node.as_ref(), &nodelist)?;

        let pve = pve_cluster_id(host)?;
        let is_pve = pve.is_some();
        let cluster = match (pve, &claim.cluster) {
            (Some(id), Some(wanted)) if id != *wanted => {
                return Err(MembershipError::IdOfPve { id });
            }
            (Some(id), _) => id,
            (None, wanted) => load_or_create_id(state_dir, wanted.as_ref())?,
        };

        let name = conf.and_then(|conf| conf.totem.cluster_name);
        Ok(Self {
            cluster,
            cluster_name: name.unwrap_or_else(|| node.to_string()),
            nodelist: if nodelist.is_empty() {
                vec![node.clone()]
            } else {
                nodelist
            },
            node,
            is_pve,
        })
    }
}

/// Derives the cluster id from Proxmox VE's CA. Returns `None` if this is not Proxmox VE.
pub(crate) fn pve_cluster_id(host: &Host) -> Result<Option<ClusterId>, MembershipError> {
    let Some(text) = host.read(PVE_CA)? else {
        return if host.exists(PVE_PROGRAM) {
            Err(MembershipError::NotMounted)
        } else {
            Ok(None)
        };
    };

    let der = CertificateDer::from_pem_slice(text.text.as_bytes());
    let der = der.map_err(|_| MembershipError::Authority)?;
    let authority = CaIdentity::read(&der).map_err(|_| MembershipError::Authority)?;

    let unit = authority.unit.map(|unit| unit.to_ascii_lowercase());
    if let Some(id) = unit.and_then(|unit| ClusterId::new(unit).ok()) {
        return Ok(Some(id));
    }

    let digest = proto::token::fingerprint(&authority.public_key);
    let id = ClusterId::new(format!("sha256-{}", to_hex(&digest)));
    id.map(Some).map_err(|_| MembershipError::Authority)
}

fn read_corosync_conf(host: &Host) -> Result<Option<CorosyncConf>, MembershipError> {
    for path in CONFS {
        let Some(text) = host.read(path)? else {
            continue;
        };
        let parsed = corosync_conf::parse(&text.text);
        let parsed = parsed.map_err(|source| MembershipError::Conf {
            path: path.to_owned(),
            source,
        })?;

        if let Some(line) = parsed.bad_lines.into_iter().next() {
            let path = path.to_owned();
            return Err(MembershipError::BadConf { path, line });
        }
        return Ok(Some(parsed.value));
    }
    Ok(None)
}

/// Returns this node's name: `claim` if given, or else the host name with or without its domain.
/// The name must be in corosync's node list.
fn own_name(
    host: &Host,
    claim: Option<&NodeName>,
    nodelist: &[NodeName],
) -> Result<NodeName, MembershipError> {
    let is_listed = |name: &NodeName| nodelist.is_empty() || nodelist.contains(name);
    if let Some(name) = claim {
        if is_listed(name) {
            return Ok(name.clone());
        }
        return Err(MembershipError::NotListed {
            name: name.clone(),
            nodelist: nodelist.to_vec(),
        });
    }

    let text = host.read(HOST_NAME)?.map(|text| text.text);
    let whole = text.as_deref().map(str::trim).unwrap_or_default();
    let short = NodeName::new(without_domain(whole)).map_err(|_| MembershipError::NoName)?;
    if is_listed(&short) {
        return Ok(short);
    }

    match NodeName::new(whole) {
        Ok(name) if is_listed(&name) => Ok(name),
        _ => Err(MembershipError::WhichNode {
            name: short,
            nodelist: nodelist.to_vec(),
        }),
    }
}

/// Returns the cluster id stored in `state_dir`. If there is none, stores and returns `wanted` or a
/// newly generated id.
fn load_or_create_id(
    state_dir: &Path,
    wanted: Option<&ClusterId>,
) -> Result<ClusterId, MembershipError> {
    let path = state_dir.join(ID_FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return create_id(path, wanted),
        Err(source) => return Err(MembershipError::Minted { path, source }),
    };

    let Ok(id) = ClusterId::new(text.trim()) else {
        return Err(MembershipError::BadMinted { path });
    };
    match wanted {
        Some(wanted) if *wanted != id => Err(MembershipError::OtherId {
            path,
            id,
            wanted: wanted.clone(),
        }),
        _ => Ok(id),
    }
}

fn create_id(path: PathBuf, wanted: Option<&ClusterId>) -> Result<ClusterId, MembershipError> {
    let id = match wanted {
        Some(wanted) => wanted.clone(),
        None => generate_id()?,
    };
    match store_id(&path, &id) {
        Ok(()) => Ok(id),
        Err(source) => Err(MembershipError::Minted { path, source }),
    }
}

/// Writes the cluster id through a temporary file, so that a crash cannot leave it truncated.
fn store_id(path: &Path, id: &ClusterId) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)?;

    let new = path.with_extension("new");
    write_and_sync(&new, 0o644, format!("{id}\n").as_bytes())?;

    fs::rename(&new, path)?;
    fs::File::open(dir)?.sync_all()
}

fn generate_id() -> Result<ClusterId, MembershipError> {
    let uuid = proto::random::uuid().ok_or(MembershipError::NoRandom)?;
    ClusterId::new(uuid).map_err(|_| MembershipError::NoRandom)
}

fn comma_separated(names: &[NodeName]) -> String {
    let names: Vec<_> = names.iter().map(NodeName::as_str).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests;
