use std::collections::BTreeSet;

use facts::identity::{ClusterId, Identity};
use facts::name::NodeName;

use super::token::{NewToken, TokenStanding};
use super::*;
use crate::authorization::peer::Peer;

mod rotation;

const HOUR: Duration = Duration::from_secs(3_600);

fn at(hours: u64) -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap() + Duration::from_secs(hours * 3_600)
}

fn new_identities() -> (tempfile::TempDir, Identities) {
    let dir = tempfile::tempdir().unwrap();
    let identities = Identities::init(dir.path(), &[], at(0)).unwrap();
    (dir, identities)
}

fn cluster() -> ClusterId {
    ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap()
}

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn enrol(
    identities: &Identities,
    token: &NewToken,
    node: &str,
    now: Timestamp,
) -> Result<certificate::IssuedCertificate, enrolment::NotEnrolled> {
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::default()
        .serialize_request(&key)
        .unwrap();
    let applicant = enrolment::Applicant {
        token: token.token.clone(),
        cluster: node::KnownCluster {
            id: cluster(),
            name: "pve".to_owned(),
        },
        node: name(node),
        nodelist: ["pve-01", "pve-02", "pve-09"].map(name).into(),
        authority: None,
        key: ca::ProvenKey::of_request(request.der()).unwrap(),
        request: request.der().to_vec(),
        machine: None,
        former: None,
        witnesses: None,
    };
    identities.enrol(&applicant, ([192, 0, 2, 1], 4711).into(), now)
}

fn peer(identities: &Identities, issued: &certificate::IssuedCertificate) -> Peer {
    let known = identities.certificate(&issued.der).unwrap().unwrap();
    Peer {
        identity: known.identity,
        serial: known.serial,
        ca: known.ca,
        address: ([192, 0, 2, 1], 4711).into(),
    }
}

/// Requests a cluster token as the node with this certificate.
fn make_cluster_token(
    identities: &Identities,
    issued: &certificate::IssuedCertificate,
    now: Timestamp,
) -> Result<NewToken, token::TokenError> {
    identities.make_cluster_token(&peer(identities, issued), &cluster(), now)
}

#[test]
fn generated_id_is_a_uuid() {
    for _ in 0..100 {
        let id = uuid().unwrap();
        assert!(facts::identity::is_uuid(&id), "{id}");
        assert_eq!(id.as_bytes()[14], b'4');
        assert!(b"89ab".contains(&id.as_bytes()[19]), "{id}");
    }
}

#[test]
fn database_is_private_and_survives_a_restart() {
    use std::os::unix::fs::PermissionsExt as _;
    let (dir, identities) = new_identities();
    let (id, ca) = (identities.authority(), identities.signs().unwrap());
    let path = dir.path().join(DATABASE);
    let mode = path.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    drop(identities);
    let again = Identities::open(dir.path()).unwrap();
    assert_eq!((again.authority(), again.signs().unwrap()), (id, ca));
    let twice = Identities::init(dir.path(), &[], at(1)).unwrap_err();
    assert!(matches!(twice, IdentityError::MadeAlready { .. }));
}

#[test]
fn a_database_of_a_newer_version_is_refused() {
    let (dir, identities) = new_identities();
    drop(identities);
    let database = Connection::open(dir.path().join(DATABASE)).unwrap();
    database.execute_batch("PRAGMA user_version = 99").unwrap();
    let refused = Identities::open(dir.path()).unwrap_err();
    assert!(
        matches!(
            refused,
            IdentityError::Newer {
                found: 99,
                known: 6,
                ..
            }
        ),
        "{refused}"
    );
}

#[test]
fn no_secret_is_in_the_database() {
    let (dir, identities) = new_identities();
    let new = identities.make_token(None, 1, HOUR, at(0)).unwrap();
    let (_, key) = identities
        .add_person(
            &Identity::parse("quorate://all/operator/anna").unwrap(),
            at(0),
        )
        .unwrap();
    drop(identities);
    let secret = new.token.to_text();
    for file in [DATABASE, "identity.db-wal"] {
        let Ok(bytes) = std::fs::read(dir.path().join(file)) else {
            continue;
        };
        let holds = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
        assert!(!holds(secret.as_bytes()) && !holds(key.serialized_der()));
    }
}

#[test]
fn enrolment_is_open_while_a_token_is_valid() {
    let (_dir, identities) = new_identities();
    let is_open = |hours| identities.is_enrolment_open(at(hours)).unwrap();
    assert!(!is_open(0));
    let short = identities.make_token(None, 2, HOUR, at(0)).unwrap();
    assert!(is_open(0));
    assert!(!is_open(1));
    let issued = enrol(&identities, &short, "pve-01", at(0)).unwrap();
    assert!(is_open(0));
    enrol(&identities, &short, "pve-02", at(0)).unwrap();
    assert!(!is_open(0));

    // A reinstalled node can rejoin with the join file until its token expires.
    make_cluster_token(&identities, &issued, at(1)).unwrap();
    assert!(is_open(1));
    assert!(!is_open(721));
}

#[test]
fn revoked_node_cannot_renew_or_get_tokens() {
    let (_dir, identities) = new_identities();
    let token = identities.make_token(None, 2, HOUR, at(0)).unwrap();
    let issued = enrol(&identities, &token, "pve-01", at(0)).unwrap();
    identities.revoke_node("pve-01", None, at(0)).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::default()
        .serialize_request(&key)
        .unwrap();
    let key = ca::ProvenKey::of_request(request.der()).unwrap();
    let renewed = identities.renew(&peer(&identities, &issued), &key, at(0));
    assert!(matches!(renewed, Err(certificate::NotRenewed::NotLiving)));
    let asked = make_cluster_token(&identities, &issued, at(0));
    assert!(matches!(asked, Err(token::TokenError::NotLiving)));
}

#[test]
fn excess_cluster_tokens_are_revoked() {
    let (_dir, identities) = new_identities();
    let token = identities.make_token(None, 1, HOUR, at(0)).unwrap();
    let issued = enrol(&identities, &token, "pve-01", at(0)).unwrap();
    for hour in 0..70 {
        let made = make_cluster_token(&identities, &issued, at(hour));
        made.unwrap();
    }
    let tokens = identities.tokens().unwrap();
    let good = tokens
        .iter()
        .filter(|token| token.standing(at(0)) == TokenStanding::Good);
    assert_eq!(good.count(), 64);
}
