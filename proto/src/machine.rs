//! The text that a joining node signs with its Proxmox VE key, to prove to the collector which
//! machine it is.
//!
//! The text includes the collector's CA and the certificate request, so a signature cannot be
//! reused with another collector or another key.

use crate::hex::to_hex;
use crate::token::{Fingerprint, fingerprint};

const LABEL: &str = "quorate: a node joins";

/// Returns the text to sign. The cluster id and the node name cannot contain a line break.
pub fn signed_text(
    collector_ca: &Fingerprint,
    cluster: &str,
    node: &str,
    certificate_request: &[u8],
) -> String {
    let ca = to_hex(collector_ca);
    let request = announced(certificate_request);
    format!("{LABEL}\n{ca}\n{cluster}\n{node}\n{request}\n")
}

/// Returns the request's digest. The joining node publishes it under `/etc/pve`, where only the
/// running cluster can write.
pub fn announced(certificate_request: &[u8]) -> String {
    to_hex(&fingerprint(certificate_request))
}
