use std::fs;
use std::path::Path;

use serde_json::json;

use super::*;

pub(crate) fn anonymize(entries: &mut [Value]) {
    let mut anonymizer = Anonymizer::new(|visit| {
        entries.iter().cloned().for_each(visit);
        Ok(())
    })
    .unwrap();
    for entry in entries {
        anonymizer.apply(entry);
    }
}

fn anonymized(input: Value) -> Value {
    let mut entries = [input];
    anonymize(&mut entries);
    entries[0].take()
}

#[test]
fn hashes_follow_their_hardware_addresses() {
    let hash = |address: &str| facts::network::bridge::station_of(&address.parse().unwrap());
    let (guest, stranger) = ("bc:24:11:5a:03:01", "3c:ec:ef:00:00:07");
    let output = anonymized(json!([
        {"stations": [hash(guest), hash(stranger)]},
        {"station": hash(stranger)},
        {"hardware_address": guest},
        {"heard": {hash(guest).to_string(): 5}},
    ]));

    let alias = output[2]["hardware_address"].as_str().unwrap();
    assert_eq!(output[0]["stations"][0], hash(alias));
    assert_eq!(output[0]["stations"][1], output[1]["station"]);
    assert_eq!(output[3]["heard"][hash(alias).to_string()], 5);
    assert_ne!(output[1]["station"], hash(stranger));

    let port = format!("mac {guest}");
    let output = anonymized(json!([{"station": hash(guest)}, {"port": port}]));
    let alias = output[1]["port"].as_str().unwrap().strip_prefix("mac ");
    assert_eq!(output[0]["station"], hash(alias.unwrap()));
}

#[test]
fn nothing_planted_survives() {
    let input = json!([
        {"journal": {"identifier": "kernel",
            "message": "payroll on zermatt: filer.initech.com 198.51.100.7 hiccup password=swordfish"}},
        {"journal": {"identifier": "kernel", "meaning": "hung_task",
            "message": r"CIFS: VFS: \\ACMEFILES\ledgers blocked, disk WD-WCC4N1234567"}},
        {"kind": "storage_errors", "quote": "sd 0:0:0:0: serial S3Z9NB0K"},
        {"journal": {"identifier": "sudo", "message": "tiramisu"}},
        {"enrolled": "zermatt"},
        {"named": "acmecorp"},
        {"asker": "quorate://0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c/operator/annabel"},
        {"maintenance": {"break": {"by": "bertram", "reason": "ticket 7654321"}}},
        {"event": {"change": {"sentence": "marzipan"}}},
        ["guests", {"known": {"here": [{"config": {"name": "payroll",
            "nets": [{"bridge": "tenantx", "hardware_address": "bc:24:11:5a:03:01"}]}}]}}],
        ["storage", {"known": {"configured": [{"id": "synology", "path": "/mnt/patients"}]}}],
        ["routes", {"known": {"names": {"gringotts.example": "2001:db8:77::5"}}}],
        ["lldp", {"known": [{"chassis": {"name": "basement"}, "port": "enxbc24115a0301"}]}],
        ["cmap", {"known": {"totem.magic": "root1234"}, "problems": [{"line": "opensesame"}]}],
        ["power", {"known": {"scheduled": {"message": "call dolores"}}}],
        ["tasks", {"known": {"ended": [{"user": "cedric@pam", "outcome": {"failed": "xyzzy"}}]}}],
        {"unjudged": [{"key": "up", "value": "curl hunter2", "checksum": 987_654_321}]},
        {"id": "u123456", "username": "user7712345", "server": "vps-203-0-113-9"},
        ["packages", {"known": {"on_hold": ["globex-erp"], "updates": {"soylent": "1.2"},
            "unsettled": [{"package": "tyrell"}]}}],
        {"a_later_field": {"wonka": "umbrella"}},
    ]);
    let planted = "payroll zermatt filer initech 198.51.100 swordfish tiramisu acmecorp 0b9d3a52 \
        annabel bertram 7654321 marzipan tenantx 24:11:5a synology patients gringotts 2001:db8 \
        basement 24115a03 root1234 opensesame dolores cedric xyzzy hunter2 987654321 wonka umbrella \
        hiccup ACMEFILES ledgers WCC4N S3Z9NB0K 123456 7712345 203-0-113 globex soylent tyrell";

    let (before, after) = (input.to_string(), anonymized(input).to_string());
    for word in planted.split(' ') {
        assert!(
            before.contains(word) && !after.contains(word),
            "{word}: {after}"
        );
    }
    assert!(after.contains("blocked, disk"));
}

#[test]
fn keywords_stay() {
    let input = json!({"name": "name", "id": "nfs", "kind": "nfs", "content": ["backup"],
        "votes": {"3405691582": 7}, "port": "tap100000i0", "versions": {"proxmox-kernel-6.8": "6.8.12.1-4+deb12"},
        "addresses": ["0.0.0.0/0", "::/0", "::1", "fe80::/64", "255.255.0.0", "00:00:00:00:00:00"]});
    assert_eq!(anonymized(input.clone()), input);
}

#[test]
fn subnets_keep_their_members() {
    let after = anonymized(json!(["10.7.0.0/16", "10.7.3.4", "10.8.3.4"]));
    let network = after[0].as_str().unwrap().strip_suffix("0.0/16").unwrap();
    assert!(after[1].as_str().unwrap().starts_with(network));
    assert!(!after[2].as_str().unwrap().starts_with(network));
}

#[test]
fn nodes_keep_their_order() {
    let after = anonymized(json!({"nodes": ["arosa", "backup", "davos"]}));
    assert_eq!(
        after["nodes"],
        json!(["0-node-1", "backup", "backup-node-3"])
    );
}

/// Adds the words of the types that can be deserialized, and of the tables that macros expand.
fn collect_type_words(path: &Path, words: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect_type_words(&entry.unwrap().path(), words);
        }
    }
    if path.extension().is_none_or(|ending| ending != "rs") {
        return;
    }

    let mut is_in_type = false;
    for line in fs::read_to_string(path).unwrap().lines() {
        is_in_type |= line.starts_with("#[derive") && line.contains("Deserialize");
        is_in_type |= line.ends_with("! {") && !line.starts_with([' ', 'p']);
        if is_in_type {
            let mut code = String::new();
            for letter in line.split("//").next().unwrap().chars() {
                code.extend(letter.is_uppercase().then_some(' '));
                code.push(letter.to_ascii_lowercase());
            }
            words.extend(
                code.split(|letter: char| !letter.is_alphabetic())
                    .map(str::to_owned),
            );
        }
        is_in_type &= line.starts_with(' ') || !line.ends_with(['}', ';']);
    }
}

#[test]
fn vocabulary_covers_our_types() {
    let collector = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut words = BTreeSet::new();
    for name in ["alerts", "facts", "health", "judge", "quorum"] {
        collect_type_words(&collector.join(format!("../crates/{name}/src")), &mut words);
    }
    collect_type_words(&collector.join("src"), &mut words);

    let aliases = Aliases::new(&BTreeSet::new());
    words.retain(|word| !aliases.is_public(word));
    assert!(words.is_empty(), "add to vocabulary.txt: {words:?}");
}
