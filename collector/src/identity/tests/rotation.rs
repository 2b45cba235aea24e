//! Tests of CA rotation. Nobody loses access unless a step is forced.

use super::*;
use crate::authorization::peer::Peer;
use crate::identity::rotation::{RotationError, RotationOutcome};

fn renew(identities: &Identities, peer: &Peer) -> certificate::IssuedCertificate {
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::default();
    let request = request.serialize_request(&key).unwrap();
    let key = ca::ProvenKey::of_request(request.der()).unwrap();
    let renewed = identities.renew(peer, &key, at(0));
    renewed.unwrap()
}

fn anna(identities: &Identities) {
    let anna = Identity::parse("quorate://all/operator/anna").unwrap();
    identities.add_person(&anna, at(0)).unwrap();
}

#[track_caller]
fn refused(step: Result<RotationOutcome, RotationError>, names: &[&str]) {
    match step {
        Err(RotationError::Lost { lost }) => {
            let lost: Vec<_> = lost.iter().map(|one| one.name.as_str()).collect();
            assert_eq!(lost, names);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn rotation_step_is_refused_until_all_nodes_and_people_are_ready() {
    let (dir, identities) = new_identities();
    let token = identities.make_token(None, 9, HOUR, at(0)).unwrap();
    let first = enrol(&identities, &token, "pve-01", at(0)).unwrap();
    enrol(&identities, &token, "pve-02", at(0)).unwrap();
    anna(&identities);
    let old = identities.signs().unwrap();
    let speaker = peer(&identities, &first);
    identities.spoke(&speaker, &[old], at(0)).unwrap();

    assert!(matches!(
        identities.switch(false, at(0)),
        Err(RotationError::NoneWaiting)
    ));
    let new = identities.rotate(at(0)).unwrap().ca.fingerprint;
    assert!(matches!(
        identities.rotate(at(0)),
        Err(RotationError::OnItsWay)
    ));
    assert!(matches!(
        identities.retire(true, at(0)),
        Err(RotationError::NotSwitched)
    ));
    let trust = identities.trust().unwrap();
    assert_eq!((trust.signs, trust.fingerprints), (old, vec![old, new]));
    assert_eq!(
        identities
            .make_token(None, 1, HOUR, at(0))
            .unwrap()
            .token
            .ca(),
        old
    );

    // The switch is refused until the agent reports that it trusts the new CA and the person has a
    // new credentials file.
    refused(
        identities.switch(false, at(0)),
        &["pve-01", "pve-02", "anna"],
    );
    identities
        .keeps_trust(&speaker, &[old, new], at(0))
        .unwrap();
    anna(&identities);
    refused(identities.switch(false, at(0)), &["pve-02"]);
    // A revoked node does not block the switch to the new CA.
    identities.revoke_node("pve-02", None, at(0)).unwrap();
    let stepped = identities.switch(false, at(0)).unwrap();
    assert_eq!((stepped.lost.len(), stepped.tokens), (0, 2));
    assert_eq!(identities.signs().unwrap(), new);
    let late = enrol(&identities, &token, "pve-03", at(0));
    assert!(matches!(
        late,
        Err(enrolment::NotEnrolled::RevokedToken { .. })
    ));

    // Retiring the old CA is refused until the node uses its new certificate, which may never have
    // arrived.
    refused(identities.retire(false, at(0)), &["pve-01"]);
    let second = renew(&identities, &speaker);
    refused(identities.retire(false, at(0)), &["pve-01"]);
    let speaker = peer(&identities, &second);
    assert_eq!(speaker.ca, new);
    identities.spoke(&speaker, &[old, new], at(0)).unwrap();
    identities.retire(false, at(0)).unwrap();
    let is_revoked = |issued: &certificate::IssuedCertificate| {
        let known = identities.certificate(&issued.der).unwrap().unwrap();
        known.revoked.is_some()
    };
    assert!(is_revoked(&first) && !is_revoked(&second));
    assert_eq!(identities.trust().unwrap().fingerprints, [new]);
    assert!(!dir.path().join("ca/key.pem").exists());
    assert!(dir.path().join("ca/key-2.pem").exists());
    // The agent is listed until it reports that it no longer trusts the retired CA.
    assert_eq!(identities.not_ready(at(0)).unwrap().len(), 1);
    identities.keeps_trust(&speaker, &[new], at(0)).unwrap();
    assert_eq!(identities.not_ready(at(0)).unwrap(), []);
    let late = enrol(&identities, &token, "pve-03", at(0));
    assert!(matches!(late, Err(enrolment::NotEnrolled::RetiredCa)));
    assert_eq!(identities.rotate(at(0)).unwrap().ca.number, 3);
}

#[test]
fn forced_rotation_lists_locked_out_nodes() {
    let (_dir, identities) = new_identities();
    let token = identities.make_token(None, 9, HOUR, at(0)).unwrap();
    let issued = enrol(&identities, &token, "pve-01", at(0)).unwrap();
    identities.rotate(at(0)).unwrap();
    assert_eq!(
        identities.switch(true, at(0)).unwrap().lost[0].name,
        "pve-01"
    );
    assert_eq!(
        identities.retire(true, at(0)).unwrap().lost[0].name,
        "pve-01"
    );
    let known = identities.certificate(&issued.der).unwrap().unwrap();
    assert!(known.revoked.is_some());
}

/// A late report of trusted CAs arrives on a stream that was opened with the node's previous
/// certificate.
#[test]
fn late_report_from_older_stream_is_ignored() {
    let (_dir, identities) = new_identities();
    let token = identities.make_token(None, 9, HOUR, at(0)).unwrap();
    let first = peer(
        &identities,
        &enrol(&identities, &token, "pve-01", at(0)).unwrap(),
    );
    identities.spoke(&first, &[], at(0)).unwrap();
    let second = peer(&identities, &renew(&identities, &first));
    identities.spoke(&second, &[], at(0)).unwrap();
    let new = identities.rotate(at(0)).unwrap().ca.fingerprint;
    identities.keeps_trust(&first, &[new], at(0)).unwrap();
    refused(identities.switch(false, at(0)), &["pve-01"]);
    identities.keeps_trust(&second, &[new], at(0)).unwrap();
    identities.switch(false, at(0)).unwrap();
}

#[test]
fn person_needs_one_new_credentials_file_per_rotation() {
    let (_dir, identities) = new_identities();
    anna(&identities);
    let new = identities.rotate(at(0)).unwrap().ca;
    refused(identities.switch(false, at(0)), &["anna"]);
    anna(&identities);
    assert_eq!(identities.trust_of_people().unwrap().len(), 2);
    identities.switch(false, at(0)).unwrap();
    assert_eq!(identities.trust_of_people().unwrap(), [new.der]);
    identities.retire(false, at(0)).unwrap();
    let people = identities.people().unwrap();
    let good: Vec<_> = people
        .iter()
        .filter(|file| file.revoked.is_none())
        .collect();
    assert_eq!((people.len(), good.len()), (2, 1));
}

/// Schema version 1 supported only one CA, which must survive the migration.
#[test]
fn migration_keeps_the_only_ca() {
    let (dir, identities) = new_identities();
    let token = identities.make_token(None, 9, HOUR, at(0)).unwrap();
    let issued = enrol(&identities, &token, "pve-01", at(0)).unwrap();
    let ca = identities.signs().unwrap();
    drop(identities);
    let database = Connection::open(dir.path().join(DATABASE)).unwrap();
    let older =
        "CREATE TABLE older AS SELECT serial, fingerprint, identity, key_hash, token, made_unix_s,
                        not_after_unix_s, revoked_unix_s, revoked_why FROM certificate;
                 DROP TABLE member; DROP TABLE replica; DROP TABLE identity_change; DROP TABLE certificate; ALTER TABLE older RENAME TO certificate;
                 DROP TABLE login_binding; DROP TABLE spoke; DROP TABLE ca; DROP TABLE nodelist; DROP TABLE approval; DROP TABLE audit;
                 DROP TABLE access_token; DROP TABLE audit_ends; ALTER TABLE collector DROP COLUMN backup_unix_s;
                 ALTER TABLE cluster DROP COLUMN machine_ca; CREATE TABLE token_name (token TEXT, name TEXT);
                 ALTER TABLE token DROP COLUMN asked_by; PRAGMA user_version = 1";
    database.execute_batch(older).unwrap();
    drop(database);
    let identities = Identities::open(dir.path()).unwrap();
    assert_eq!(identities.signs().unwrap(), ca);
    assert_eq!(peer(&identities, &issued).ca, ca);
    let nodelist = identities.nodelist(&cluster()).unwrap();
    assert_eq!(nodelist.names, BTreeSet::from([name("pve-01")]));
    identities.rotate(at(1)).unwrap();
    refused(identities.switch(false, at(1)), &["pve-01"]);
    let log = identities.verified_audit_log().unwrap().unwrap();
    assert_eq!(log.len(), 1, "what was done before is not in it");
}
