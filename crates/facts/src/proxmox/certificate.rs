//! A Proxmox VE node's certificates, and the cluster identifier in the cluster's CA.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The name, subject and expiry of one X.509 certificate. Its private key is never read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The file's name: `pve-root-ca.pem`, `pve-ssl.pem`, `pveproxy-ssl.pem`.
    pub name: String,
    /// The certificate's subject in RFC 2253 format: `O=…,OU=…,CN=…`.
    pub subject: Option<String>,
    /// The subject's unit (OU). In the cluster's CA this is a UUID generated with the cluster: the
    /// same on all its nodes, and unique to it.
    pub unit: Option<String>,
    pub expires: Option<Timestamp>,
}
