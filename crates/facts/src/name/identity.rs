//! Identities: the id of a cluster, and the name in a certificate.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::name::{BadName, NodeName};

const SCHEME: &str = "quorate://";
/// Replaces the cluster id in an identity that is valid for all clusters of the collector.
const EVERYWHERE: &str = "all";
const DIGEST_PREFIX: &str = "sha256-";
const DIGEST_DIGITS: usize = 64;
/// The positions of the dashes in a UUID.
const DASHES: [usize; 4] = [8, 13, 18, 23];
const UUID_CHARS: usize = 36;
/// The length limit of a subject in OpenID Connect.
const MAX_NAME_BYTES: usize = 255;
/// The punctuation of mail addresses, Entra ID names and the subjects of common providers.
const NAME_PUNCTUATION: &str = "-_.@+'#!^~|:=";
/// The prefix under which root on a node appears in maintenances and logs. No person can imitate it.
const NODE_ROOT_PREFIX: &str = "root@";
/// The name of root on the collector's machine. Its prefix keeps people from taking it.
const COLLECTOR_ROOT: &str = "root@collector";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadIdentity {
    #[error("{text:?} is not the id of a cluster: a lower-case UUID, or sha256- and 64 hex digits")]
    Cluster { text: String },
    #[error("{text:?} is not quorate://CLUSTER/ROLE/NAME")]
    Shape { text: String },
    #[error("{role:?} is not a role: node, operator or viewer")]
    Role { role: String },
    #[error("a node belongs to one cluster, not to all")]
    NodeOfAll,
    #[error(
        "{text:?} is not a user name: use 1 to {MAX_NAME_BYTES} of a-z, A-Z, 0-9 and {NAME_PUNCTUATION}, and do \
         not begin with {NODE_ROOT_PREFIX}"
    )]
    UserName { text: String },
    #[error(transparent)]
    Name(#[from] BadName),
}

/// The unique id of a cluster. Cluster names are not unique.
///
/// This is the UUID in the subject of Proxmox VE's CA, or else `sha256-` and the digest of that
/// CA's public key. Without Proxmox VE, a UUID is generated at the first join.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterId(String);

impl ClusterId {
    pub fn new(text: impl Into<String>) -> Result<Self, BadIdentity> {
        let text = text.into();
        let fits = match text.strip_prefix(DIGEST_PREFIX) {
            Some(digest) => digest.len() == DIGEST_DIGITS && digest.bytes().all(is_lowercase_hex),
            None => is_uuid(&text),
        };
        if fits {
            Ok(Self(text))
        } else {
            Err(BadIdentity::Cluster { text })
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl TryFrom<String> for ClusterId {
    type Error = BadIdentity;

    fn try_from(text: String) -> Result<Self, BadIdentity> {
        Self::new(text)
    }
}

impl From<ClusterId> for String {
    fn from(id: ClusterId) -> Self {
        id.0
    }
}

/// Whether the text is a UUID in this project's format: 8-4-4-4-12 lower-case hex digits.
pub fn is_uuid(text: &str) -> bool {
    text.len() == UUID_CHARS
        && text.bytes().enumerate().all(|(at, byte)| {
            if DASHES.contains(&at) {
                byte == b'-'
            } else {
                is_lowercase_hex(byte)
            }
        })
}

fn is_lowercase_hex(byte: u8) -> bool {
    byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte)
}

/// The role of a certificate's holder, which determines its permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The agent of one node.
    Node,
    /// A person who may change things.
    Operator,
    /// A person or program with read-only access.
    Viewer,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Operator => "operator",
            Self::Viewer => "viewer",
        }
    }

    fn from_word(word: &str) -> Result<Self, BadIdentity> {
        [Self::Node, Self::Operator, Self::Viewer]
            .into_iter()
            .find(|role| role.as_str() == word)
            .ok_or_else(|| BadIdentity::Role {
                role: word.to_owned(),
            })
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Returns the name part of an identity: `anna` for `quorate://all/operator/anna`. Other text is
/// returned unchanged.
pub fn short_name(identity: &str) -> &str {
    let path = identity.strip_prefix(SCHEME);
    path.and_then(|path| path.splitn(3, '/').nth(2))
        .unwrap_or(identity)
}

/// The name in an [`Identity`]: a node name, a user name, a mail address or a provider's subject.
///
/// A name with `@` is stored in lower case, because providers vary the case of mail addresses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(into = "String")]
pub struct IdentityName(Arc<str>);

impl IdentityName {
    pub fn new(text: &str) -> Result<Self, BadIdentity> {
        let name = if text.contains('@') {
            text.to_ascii_lowercase()
        } else {
            text.to_owned()
        };
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || NAME_PUNCTUATION.contains(c);
        let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len())
            && name.chars().all(is_allowed)
            && !name.starts_with(NODE_ROOT_PREFIX);
        if is_valid {
            Ok(Self(name.into()))
        } else {
            let text = text.to_owned();
            Err(BadIdentity::UserName { text })
        }
    }

    /// Like [`Self::new`], for the name of an existing identity: also accepts root on the collector.
    pub fn existing(text: &str) -> Result<Self, BadIdentity> {
        if text == COLLECTOR_ROOT {
            return Ok(Self(text.into()));
        }
        Self::new(text)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<NodeName> for IdentityName {
    fn from(name: NodeName) -> Self {
        Self(name.as_str().into())
    }
}

impl From<IdentityName> for String {
    fn from(name: IdentityName) -> Self {
        name.0.to_string()
    }
}

impl fmt::Display for IdentityName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The identity in a certificate's URI name: `quorate://CLUSTER/ROLE/NAME`. The cluster is `all`
/// for a person with access to every cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Identity {
    /// The cluster that the identity is valid for; `None` means all clusters. A node always has
    /// one.
    cluster: Option<ClusterId>,
    role: Role,
    name: IdentityName,
}

impl Identity {
    pub fn node(cluster: ClusterId, name: NodeName) -> Self {
        Self {
            cluster: Some(cluster),
            role: Role::Node,
            name: name.into(),
        }
    }

    /// Root on the collector's machine, an operator of all clusters.
    pub fn collector_root() -> Self {
        Self {
            cluster: None,
            role: Role::Operator,
            name: IdentityName(COLLECTOR_ROOT.into()),
        }
    }

    /// Creates the identity of a person or a program. With [`Role::Node`], it needs a cluster and a
    /// valid node name.
    pub fn person(
        cluster: Option<ClusterId>,
        role: Role,
        name: impl Into<IdentityName>,
    ) -> Result<Self, BadIdentity> {
        let name = name.into();
        if role == Role::Node {
            let cluster = cluster.ok_or(BadIdentity::NodeOfAll)?;
            return Ok(Self::node(cluster, NodeName::new(name.as_str())?));
        }
        Ok(Self {
            cluster,
            role,
            name,
        })
    }

    pub fn cluster(&self) -> Option<&ClusterId> {
        self.cluster.as_ref()
    }

    pub fn role(&self) -> Role {
        self.role
    }

    pub fn name(&self) -> &IdentityName {
        &self.name
    }

    /// Returns the node's name, or `None` for a person.
    pub fn node_name(&self) -> Option<NodeName> {
        let name = NodeName::new(self.name.as_str()).ok();
        name.filter(|_| self.role == Role::Node)
    }

    /// Whether this identity has access to the cluster.
    pub fn belongs_to(&self, cluster: &ClusterId) -> bool {
        self.cluster.as_ref().is_none_or(|own| own == cluster)
    }

    pub fn parse(text: &str) -> Result<Self, BadIdentity> {
        let shape = || BadIdentity::Shape {
            text: text.to_owned(),
        };
        let rest = text.strip_prefix(SCHEME).ok_or_else(shape)?;
        let mut parts = rest.split('/');
        let (Some(cluster), Some(role), Some(name), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(shape());
        };
        let cluster = match cluster {
            EVERYWHERE => None,
            id => Some(ClusterId::new(id)?),
        };
        let role = Role::from_word(role)?;
        Self::person(cluster, role, IdentityName::existing(name)?)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = self.cluster.as_ref().map_or(EVERYWHERE, ClusterId::as_str);
        write!(f, "{SCHEME}{cluster}/{}/{}", self.role, self.name)
    }
}

impl TryFrom<String> for Identity {
    type Error = BadIdentity;

    fn try_from(text: String) -> Result<Self, BadIdentity> {
        Self::parse(&text)
    }
}

impl From<Identity> for String {
    fn from(identity: Identity) -> Self {
        identity.to_string()
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    const UUID: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";

    #[track_caller]
    fn check(text: &str) {
        assert_eq!(Identity::parse(text).unwrap().to_string(), text);
    }

    #[test]
    fn no_person_can_be_named_like_root_on_the_collector() {
        let root = Identity::collector_root();
        check(&root.to_string());
        assert!(IdentityName::new(root.name().as_str()).is_err());
        assert!(IdentityName::new("Root@Collector").is_err());
    }

    #[test]
    fn identities_round_trip() {
        check(&format!("quorate://{UUID}/node/pve-03"));
        check(&format!("quorate://{UUID}/viewer/grafana"));
        check("quorate://all/operator/anna");
        check("quorate://all/operator/anna_example.com#ext#@example.onmicrosoft.com");
        check(&format!("quorate://sha256-{}/node/pve-03", "0f".repeat(32)));
    }

    #[track_caller]
    fn refuse(text: &str, why: &Expect) {
        why.assert_eq(&Identity::parse(text).unwrap_err().to_string());
    }

    #[test]
    fn invalid_identities_give_specific_errors() {
        refuse(
            "https://all/operator/anna",
            &expect![[r#""https://all/operator/anna" is not quorate://CLUSTER/ROLE/NAME"#]],
        );
        refuse(
            "quorate://all/operator/anna/x",
            &expect![[r#""quorate://all/operator/anna/x" is not quorate://CLUSTER/ROLE/NAME"#]],
        );
        refuse(
            "quorate://all/node/pve-03",
            &expect!["a node belongs to one cluster, not to all"],
        );
        refuse(
            "quorate://all/root/anna",
            &expect![[r#""root" is not a role: node, operator or viewer"#]],
        );
        refuse(
            "quorate://all/operator/",
            &expect![[
                r#""" is not a user name: use 1 to 255 of a-z, A-Z, 0-9 and -_.@+'#!^~|:=, and do not begin with root@"#
            ]],
        );
        refuse(
            &format!("quorate://{UUID}/node/anna@example.com"),
            &expect![[
                r#""anna@example.com" is not a node name: 1 to 63 letters, digits, '-', '_' or '.', with a letter or digit first"#
            ]],
        );
    }

    #[test]
    fn user_name_cannot_imitate_another() {
        for name in [
            "root@pve-02",
            "Root@pve-02",
            "x/anna",
            "anna ",
            "\u{430}nna",
        ] {
            assert!(IdentityName::new(name).is_err(), "{name}");
        }
    }

    #[test]
    fn upper_case_or_truncated_cluster_id_is_rejected() {
        assert!(ClusterId::new(UUID.to_uppercase()).is_err());
        assert!(ClusterId::new(&UUID[1..]).is_err());
        assert!(ClusterId::new("sha256-00").is_err());
    }
}
