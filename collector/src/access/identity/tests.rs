use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::{ClusterId, Identity};
use rusqlite::Connection;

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
        let id = proto::random::uuid().unwrap();
        assert!(facts::name::identity::is_uuid(&id), "{id}");
        assert_eq!(id.as_bytes()[14], b'4');
        assert!(b"89ab".contains(&id.as_bytes()[19]), "{id}");
    }
}

#[test]
fn database_is_private_and_survives_a_restart() {
    use std::os::unix::fs::PermissionsExt as _;
    let (dir, identities) = new_identities();
    let (id, ca) = (identities.authority(), identities.ca().clone());
    for file in [DATABASE, CACHE] {
        let mode = dir
            .path()
            .join(file)
            .metadata()
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
    }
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
    let refused = Identities::open(dir.path()).unwrap().record_backup(at(0));
    assert!(
        matches!(refused, Err(IdentityError::Format { found: 99 })),
        "{refused:?}"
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
    for file in [DATABASE, "collector.db-wal", CACHE] {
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

/// Enrols pve-01 and pve-02, and returns their certificates.
fn enrol_two(identities: &Identities) -> [Vec<u8>; 2] {
    let token = identities.make_token(None, 2, HOUR, at(0)).unwrap();
    ["pve-01", "pve-02"].map(|node| enrol(identities, &token, node, at(0)).unwrap().der)
}

fn is_revoked(identities: &Identities, der: &[u8]) -> bool {
    identities
        .certificate(der)
        .unwrap()
        .unwrap()
        .revoked
        .is_some()
}

#[test]
fn cache_replaces_a_lost_database() {
    for content in [None, Some(&b""[..]), Some(&[b'x'; 8_192][..])] {
        let (dir, identities) = new_identities();
        let [good, bad] = enrol_two(&identities);
        identities.revoke_node("pve-02", None, at(0)).unwrap();
        drop(identities);
        let path = dir.path().join(DATABASE);
        std::fs::remove_file(&path).unwrap();
        if let Some(content) = content {
            std::fs::write(&path, content).unwrap();
        }

        let identities = Identities::open(dir.path()).unwrap();
        assert!(!is_revoked(&identities, &good) && is_revoked(&identities, &bad));
        identities.revoke_node("pve-01", None, at(0)).unwrap_err();
        let again = Identities::init(dir.path(), &[], at(0));
        assert!(matches!(again, Err(IdentityError::MadeAlready { .. })));
        assert_eq!(std::fs::read(&path).ok().as_deref(), content);
    }
}

#[test]
fn revocation_outlasts_the_database_in_a_running_collector() {
    let (dir, running) = new_identities();
    let [_, bad] = enrol_two(&running);
    assert!(!is_revoked(&running, &bad));

    let command = Identities::open(dir.path()).unwrap();
    command.revoke_node("pve-02", None, at(0)).unwrap();
    std::fs::remove_file(dir.path().join(DATABASE)).unwrap();
    assert!(is_revoked(&running, &bad));
}

#[test]
fn revocation_fails_until_it_is_cached() {
    let (dir, identities) = new_identities();
    let [_, bad] = enrol_two(&identities);
    let obstacle = dir.path().join(CACHE).with_added_extension("part");
    std::fs::create_dir(&obstacle).unwrap();

    let error = identities.revoke_node("pve-02", None, at(0)).unwrap_err();
    assert!(
        matches!(
            error,
            node::NodeError::Identity(IdentityError::RevocationNotCached(_))
        ),
        "{error}"
    );
    assert!(is_revoked(&identities, &bad));

    std::fs::remove_dir(&obstacle).unwrap();
    identities.revoke_node("pve-02", None, at(0)).unwrap();
}

#[test]
fn damaged_cache_is_replaced() {
    let (dir, identities) = new_identities();
    let [good, _] = enrol_two(&identities);
    std::fs::write(dir.path().join(CACHE), [b'x'; 8_192]).unwrap();
    Identities::open(dir.path()).unwrap().cache_new_nodes();

    std::fs::remove_file(dir.path().join(DATABASE)).unwrap();
    assert!(!is_revoked(&Identities::open(dir.path()).unwrap(), &good));
}
