use expect_test::expect;
use rcgen::{CertificateParams, DnType, KeyPair, PublicKeyData as _};

use super::*;
use crate::host::Timeouts;

const UUID: &str = "0B9D3A52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const TWO_NODES: &str = "totem {\n  cluster_name: lab\n}\nnodelist {\n  node {\n    name: pve-01\n    nodeid: 1\n    \
                         ring0_addr: 10.0.0.1\n  }\n  node {\n    nodeid: 2\n    ring0_addr: pve-02\n  }\n}\n";

fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

fn read(root: &Path, claim: &NodeClaim) -> Result<ClusterMembership, String> {
    try_read(root, claim).map_err(|error| error.to_string())
}

fn try_read(root: &Path, claim: &NodeClaim) -> Result<ClusterMembership, MembershipError> {
    let host = Host::live_below(root, &Timeouts::new(Timeouts::FOR_REPORT));
    let state_dir = root.join("var/lib/quorate/agent");
    ClusterMembership::read(&host, &state_dir, claim)
}

/// Creates a CA like Proxmox VE's, with `unit` in its subject.
fn ca(unit: Option<&str>) -> (String, Vec<u8>) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    let name = &mut params.distinguished_name;
    name.push(DnType::CommonName, "Proxmox Virtual Environment");
    if let Some(unit) = unit {
        name.push(DnType::OrganizationalUnitName, unit);
    }
    let public = key.subject_public_key_info();
    (params.self_signed(&key).unwrap().pem(), public)
}

#[test]
fn cluster_id_is_the_lowercased_organisational_unit_of_the_ca() {
    let (ca, _) = ca(Some(UUID));
    let dir = tree(&[
        ("etc/pve/pve-root-ca.pem", &ca),
        ("etc/pve/corosync.conf", TWO_NODES),
        ("proc/sys/kernel/hostname", "pve-01\n"),
    ]);
    let found = read(dir.path(), &NodeClaim::default()).unwrap();
    assert_eq!(found.cluster.as_str(), UUID.to_lowercase());
    assert_eq!(found.cluster_name, "lab");
    assert_eq!(found.node.as_str(), "pve-01");
    assert_eq!(comma_separated(&found.nodelist), "pve-01, pve-02");
    assert!(found.is_pve);
}

#[test]
fn cluster_id_falls_back_to_key_digest() {
    for unit in [None, Some("Lab")] {
        let (ca, public) = ca(unit);
        let dir = tree(&[
            ("etc/pve/pve-root-ca.pem", &ca),
            ("proc/sys/kernel/hostname", "alone\n"),
        ]);
        let found = read(dir.path(), &NodeClaim::default()).unwrap();
        let digest = to_hex(&proto::token::fingerprint(&public));
        assert_eq!(found.cluster.as_str(), format!("sha256-{digest}"));
        assert_eq!(found.cluster_name, "alone");
    }
}

#[test]
fn cluster_id_is_generated_once_if_proxmox_is_not_installed() {
    let dir = tree(&[("proc/sys/kernel/hostname", "one.example.org\n")]);
    let first = read(dir.path(), &NodeClaim::default()).unwrap();
    assert_eq!(first, read(dir.path(), &NodeClaim::default()).unwrap());
    assert_eq!(first.node.as_str(), "one");
    assert!(!first.is_pve);
    let claim = NodeClaim {
        cluster: Some(first.cluster.clone()),
        node: None,
    };
    let other = tree(&[("proc/sys/kernel/hostname", "two\n")]);
    assert_eq!(read(other.path(), &claim).unwrap().cluster, first.cluster);
    let third = tree(&[("proc/sys/kernel/hostname", "three\n")]);
    assert_ne!(
        read(third.path(), &NodeClaim::default()).unwrap().cluster,
        first.cluster
    );
    let why = try_read(third.path(), &claim).unwrap_err();
    assert!(matches!(why, MembershipError::OtherId { .. }), "{why}");
}

#[test]
fn no_cluster_id_is_generated_while_etc_pve_is_unmounted() {
    let dir = tree(&[
        ("usr/bin/pvecm", ""),
        ("proc/sys/kernel/hostname", "pve-01\n"),
    ]);
    let why = read(dir.path(), &NodeClaim::default()).unwrap_err();
    expect!["/etc/pve/pve-root-ca.pem is missing: run `systemctl start pve-cluster` and try again"]
        .assert_eq(&why);
    assert!(!dir.path().join("var/lib/quorate/agent").exists());
}

#[test]
fn no_cluster_id_is_generated_if_the_ca_is_invalid() {
    let dir = tree(&[
        ("etc/pve/pve-root-ca.pem", "-----BEGIN"),
        ("proc/sys/kernel/hostname", "pve-01\n"),
    ]);
    let why = try_read(dir.path(), &NodeClaim::default()).unwrap_err();
    assert!(matches!(why, MembershipError::Authority), "{why}");
}

#[test]
fn unlisted_node_name_is_rejected() {
    let dir = tree(&[
        ("etc/corosync/corosync.conf", TWO_NODES),
        ("proc/sys/kernel/hostname", "web.example.org\n"),
    ]);
    let claim = |name| NodeClaim {
        node: Some(NodeName::new(name).unwrap()),
        cluster: None,
    };
    expect!["corosync.conf does not list this machine's host name web: use --node with one of pve-01, pve-02"].assert_eq(&read(dir.path(), &NodeClaim::default()).unwrap_err());
    expect!["corosync.conf has no node pve-03: it lists pve-01, pve-02"]
        .assert_eq(&read(dir.path(), &claim("pve-03")).unwrap_err());
    assert_eq!(
        read(dir.path(), &claim("pve-02")).unwrap().node.as_str(),
        "pve-02"
    );
}

#[test]
fn incomplete_nodelist_is_rejected() {
    let cut = TWO_NODES.trim_end_matches("}\n").trim_end_matches("  }\n");
    for (conf, expect) in [
        (
            cut,
            expect![[
                r#"corosync.conf is invalid: line 13: cannot read "": the section "node" is never closed; corosync refuses it, too (/etc/corosync/corosync.conf)"#
            ]],
        ),
        (
            "nodelist {\n  node {\n    ring0_addr: fd00::1\n  }\n}\n",
            expect!["a node in corosync.conf has no name: give each a `name`"],
        ),
    ] {
        let dir = tree(&[
            ("etc/corosync/corosync.conf", conf),
            ("proc/sys/kernel/hostname", "pve-01\n"),
        ]);
        let why = read(dir.path(), &NodeClaim::default()).unwrap_err();
        expect.assert_eq(&why);
    }
}

#[test]
fn generated_ids_are_distinct_version_4_uuids() {
    let ids: std::collections::BTreeSet<_> = (0..100).map(|_| generate_id().unwrap()).collect();
    assert_eq!(ids.len(), 100);
    for id in ids {
        assert_eq!(&id.as_str()[14..15], "4", "{id}");
    }
}
