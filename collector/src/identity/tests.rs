use facts::identity::{ClusterId, Identity};
use facts::name::NodeName;

use super::token::NewToken;
use super::*;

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
    };
    identities.enrol(&applicant, ([192, 0, 2, 1], 4711).into(), now)
}

#[test]
fn generated_id_is_a_uuid() {
    for _ in 0..100 {
        let id = random_uuid().unwrap();
        assert!(facts::identity::is_uuid(&id), "{id}");
        assert_eq!(id.as_bytes()[14], b'4');
        assert!(b"89ab".contains(&id.as_bytes()[19]), "{id}");
    }
}

#[test]
fn database_is_private_and_survives_a_restart() {
    use std::os::unix::fs::PermissionsExt as _;
    let (dir, identities) = new_identities();
    let (id, ca) = (identities.authority(), identities.ca().clone());
    let path = dir.path().join(DATABASE);
    let mode = path.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    drop(identities);
    let again = Identities::open(dir.path()).unwrap();
    assert_eq!((again.authority(), again.ca().clone()), (id, ca));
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
                known: 1,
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
    enrol(&identities, &short, "pve-01", at(0)).unwrap();
    assert!(is_open(0));
    identities.revoke_token(&short.id, at(0)).unwrap();
    assert!(!is_open(0));
}

/// Each thread has its own connection to the database, as separate processes have.
fn winners(dir: &Path, token: &NewToken, names: [&str; 4]) -> usize {
    let start = std::sync::Barrier::new(names.len());
    let join = |node| {
        let identities = Identities::open(dir).unwrap();
        start.wait();
        enrol(&identities, token, node, at(0)).is_ok()
    };
    std::thread::scope(|scope| {
        let threads = names.map(|node| scope.spawn(move || join(node)));
        threads
            .into_iter()
            .map(|thread| usize::from(thread.join().unwrap()))
            .sum()
    })
}

#[test]
fn race_for_a_name_or_a_token_has_one_winner() {
    let (dir, identities) = new_identities();
    let token = identities.make_token(None, 2, HOUR, at(0)).unwrap();
    assert_eq!(winners(dir.path(), &token, ["pve-01"; 4]), 1);
    assert_eq!(winners(dir.path(), &token, ["a", "b", "c", "d"]), 1);

    let token = identities.make_replacement_token(&cluster(), &name("pve-01"), HOUR, at(0));
    assert_eq!(winners(dir.path(), &token.unwrap(), ["pve-01"; 4]), 1);
}

#[test]
fn interrupted_replacement_of_the_ca_can_be_repeated() {
    let (dir, identities) = new_identities();
    Ca::make(dir.path(), identities.id()).unwrap();
    let error = identities.signer().unwrap_err();
    assert!(error.to_string().contains("replace-ca"), "{error}");

    identities.replace_ca(at(1)).unwrap();
    Identities::open(dir.path()).unwrap().signer().unwrap();
}
