//! Tests of node name claims. A joining node proves its machine identity and the running cluster
//! confirms it. Otherwise a person must approve.

use std::sync::{Arc, Mutex};

use expect_test::expect;
use jiff::Timestamp;
use proto::dial::{DialError, dial};
use proto::machine::{announced, signed_text};
use proto::token::JoinToken;
use proto::v1;
use proto::v1::agent_message::Message;
use proto::v1::probe::Question;
use quorate_collector::identity::node::NodeStanding;
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    SigningKey as _,
};
use tonic::{Code, Status};

use crate::fixture::{CLUSTER, ClientCert, Fixture, VERSION, request};
use crate::fleet::{Line, hello};

/// The CA of a Proxmox VE cluster, which issues the node certificates.
struct Pve {
    ca: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
}

impl Pve {
    fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self {
            ca: params.self_signed(&key).unwrap().der().to_vec(),
            issuer: Issuer::new(params, key),
        }
    }

    /// Builds the proof that the machine with this name sends for this request.
    fn prove(&self, token: &JoinToken, node: &str, request: &[u8]) -> v1::MachineProof {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([node.to_owned()]).unwrap();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        // Long expired. Proxmox VE keeps using such a certificate, so the collector accepts it.
        params.not_before = rcgen::date_time_ymd(2019, 1, 1);
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
        let text = signed_text(&token.ca(), CLUSTER, node, request);
        v1::MachineProof {
            certificate: params.signed_by(&key, &self.issuer).unwrap().der().to_vec(),
            ca: self.ca.clone(),
            signature: key.sign(text.as_bytes()).unwrap(),
        }
    }
}

/// The text with which a joining node announces its request in `/etc/pve`, which all nodes can
/// read.
type Announced = Arc<Mutex<String>>;

/// Connects a simulated agent that answers with `announced` when the collector asks which join
/// request it sees.
async fn witness(fixture: &Fixture, cert: &ClientCert, node: &str, announced: &Announced) {
    let mut line = Line::open(fixture, cert, hello(node, VERSION))
        .await
        .unwrap();
    let announced = Arc::clone(announced);
    tokio::spawn(async move {
        while let Ok(Some(message)) = line.incoming.message().await {
            let Some(v1::collector_message::Message::Probe(probe)) = message.message else {
                continue;
            };
            assert!(matches!(probe.question, Some(Question::JoiningNode(_))));
            let seen = serde_json::json!(*announced.lock().unwrap()).to_string();
            let answer = Some(v1::probe_answer::Answer::Json(seen));
            let id = probe.id;
            line.send(Message::ProbeAnswer(v1::ProbeAnswer { id, answer }))
                .await;
        }
    });
}

/// A cluster of four nodes, three of them connected. pve-04 is offline, and the tests try to enrol
/// under its name.
struct LostNodeFixture {
    fixture: Fixture,
    pve: Pve,
    token: JoinToken,
    lost: ClientCert,
    seen: Announced,
}

impl LostNodeFixture {
    async fn start() -> Self {
        let (fixture, pve) = (Fixture::whole().await, Pve::new());
        let token = fixture.token(20).await;
        let seen = Announced::default();
        let mut lost = None;
        for node in ["pve-01", "pve-02", "pve-03", "pve-04"] {
            let key = KeyPair::generate().unwrap();
            let mut request = request(&token, node, &key);
            request.nodelist.push("pve-04".to_owned());
            request.machine = Some(pve.prove(&token, node, &request.certificate_request));
            let cert = ClientCert::of(fixture.ask_to_enrol(&token, request).await.unwrap(), &key);
            if node == "pve-04" {
                lost = Some(cert);
            } else {
                witness(&fixture, &cert, node, &seen).await;
            }
        }
        let lost = lost.unwrap();
        Self {
            fixture,
            pve,
            token,
            lost,
            seen,
        }
    }

    /// Requests the name pve-04 with a new key. `show` adds proofs to the request.
    async fn ask(
        &self,
        key: &KeyPair,
        show: impl FnOnce(&mut v1::EnrolRequest),
    ) -> Result<ClientCert, Status> {
        let mut request = request(&self.token, "pve-04", key);
        request.nodelist.push("pve-04".to_owned());
        show(&mut request);
        let answer = self.fixture.ask_to_enrol(&self.token, request).await?;
        Ok(ClientCert::of(answer, key))
    }

    /// Builds the proof that the client holds the former certificate of pve-04.
    fn former(&self, cluster: &str, csr: &[u8]) -> Option<v1::FormerCertificate> {
        let key = KeyPair::try_from(self.lost.key.as_slice()).unwrap();
        let text = signed_text(&self.token.ca(), cluster, "pve-04", csr);
        Some(v1::FormerCertificate {
            certificate: self.lost.chain[0].to_vec(),
            signature: key.sign(text.as_bytes()).unwrap(),
        })
    }

    /// Returns the refusal message, with the random key masked.
    async fn refusal(&self, show: impl FnOnce(&mut v1::EnrolRequest)) -> String {
        let refused = self
            .ask(&KeyPair::generate().unwrap(), show)
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition);
        let why = refused.message();
        let (_, key) = why
            .split_once("`quorate-collector node approve pve-04 --key ")
            .unwrap();
        let lost = self.fixture.identities.certificate(&self.lost.chain[0]);
        assert_eq!(lost.unwrap().unwrap().revoked, None, "{why}");
        why.replace(key.split_once('`').unwrap().0, "KEY")
    }
}

#[tokio::test]
async fn long_absent_node_rejoins_without_approval() {
    let fixture = LostNodeFixture::start().await;
    let show = |request: &mut v1::EnrolRequest| {
        let csr = &request.certificate_request;
        request.machine = Some(fixture.pve.prove(&fixture.token, "pve-04", csr));
        *fixture.seen.lock().unwrap() = announced(csr);
    };
    // At first the name is refused: its holder reported recently and may just be rebooting.
    expect!["another machine is enrolled as pve-04: if that one stays silent, this one can join in 30 min at most. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(show).await);

    let database = fixture.fixture.state.path().join("identity.db");
    let database = rusqlite::Connection::open(database).unwrap();
    let sql =
        "UPDATE certificate SET not_after_unix_s = made_unix_s WHERE identity LIKE '%/pve-04'";
    database.execute(sql, []).unwrap();
    let new = fixture
        .ask(&KeyPair::generate().unwrap(), show)
        .await
        .unwrap();
    Line::open(&fixture.fixture, &new, hello("pve-04", VERSION))
        .await
        .unwrap();
    let old = fixture
        .fixture
        .identities
        .certificate(&fixture.lost.chain[0]);
    assert!(old.unwrap().unwrap().revoked.is_some());
    let endings = fixture
        .fixture
        .identities
        .endings(Timestamp::now())
        .unwrap();
    let (news, _date) = endings[0].sentence.split_once(" on ").unwrap();
    expect!["pve-04 joined as a new machine"].assert_eq(news);
}

/// A node must be able to rejoin with its old certificate as proof: a thief may have renewed a
/// stolen key and locked it out, or a restored collector may not know the certificates that it
/// issued after the backup.
#[tokio::test]
async fn node_with_its_former_certificate_regains_its_name_immediately() {
    let fixture = LostNodeFixture::start().await;
    let _thief = Line::open(&fixture.fixture, &fixture.lost, hello("pve-04", VERSION))
        .await
        .unwrap();
    let show = |request: &mut v1::EnrolRequest| {
        let csr = &request.certificate_request;
        request.machine = Some(fixture.pve.prove(&fixture.token, "pve-04", csr));
        request.former = fixture.former(CLUSTER, csr);
        *fixture.seen.lock().unwrap() = announced(csr);
    };
    let new = fixture
        .ask(&KeyPair::generate().unwrap(), show)
        .await
        .unwrap();
    Line::open(&fixture.fixture, &new, hello("pve-04", VERSION))
        .await
        .unwrap();
    let address = fixture.fixture.fleet.to_string();
    let refused = dial(&address, fixture.lost.config()).await.unwrap_err();
    assert!(matches!(refused, DialError::Refused { .. }), "{refused:?}");
}

#[tokio::test]
async fn moved_machine_is_removed_from_old_cluster() {
    let fixture = LostNodeFixture::start().await;
    let other = "aaaaaaaa-6a36-4d0a-9f3c-0c6f7f1e2d3c";
    let token = fixture.fixture.token(1).await;
    let key = KeyPair::generate().unwrap();
    let mut request = request(&token, "pve-04", &key);
    request.cluster = Some(v1::Cluster {
        id: other.to_owned(),
        name: "other".to_owned(),
    });
    request.nodelist = vec!["pve-04".to_owned()];
    request.former = fixture.former(other, &request.certificate_request);
    fixture.fixture.ask_to_enrol(&token, request).await.unwrap();
    let nodes = fixture.fixture.identities.nodes(Timestamp::now()).unwrap();
    let standings = nodes.iter().filter(|node| node.name.as_str() == "pve-04");
    let standings: Vec<_> = standings
        .map(|node| (&*node.cluster.name, node.standing))
        .collect();
    assert_eq!(
        standings,
        [
            ("other", NodeStanding::Enrolled),
            ("pve", NodeStanding::Removed)
        ]
    );
}

#[tokio::test]
async fn stolen_key_or_copied_disk_cannot_enrol() {
    let fixture = LostNodeFixture::start().await;
    let proof = |csr: &[u8]| Some(fixture.pve.prove(&fixture.token, "pve-04", csr));
    let stolen = |request: &mut v1::EnrolRequest| {
        request.former = fixture.former(CLUSTER, &request.certificate_request);
    };
    expect!["cannot verify that this machine is pve-04: it did not sign with a Proxmox VE node key. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(stolen).await);
    // The copied disk has the keys of all nodes, but the running cluster sees no announcement.
    let copied = |request: &mut v1::EnrolRequest| {
        request.machine = proof(&request.certificate_request);
    };
    expect!["too few nodes of its cluster confirm that pve-04 joins. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(copied).await);
    // A replayed proof was signed for another key.
    let replayed = |request: &mut v1::EnrolRequest| {
        request.machine = proof(b"another request");
        *fixture.seen.lock().unwrap() = announced(&request.certificate_request);
    };
    expect!["cannot verify that this machine is pve-04: its Proxmox VE certificate does not prove its identity. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(replayed).await);
    let made_up = |request: &mut v1::EnrolRequest| {
        let csr = &request.certificate_request;
        request.machine = Some(Pve::new().prove(&fixture.token, "pve-04", csr));
        *fixture.seen.lock().unwrap() = announced(csr);
    };
    expect!["cannot verify that this machine is pve-04: its Proxmox VE CA differs from the known CA of its cluster. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(made_up).await);
    let of_another = |request: &mut v1::EnrolRequest| {
        let csr = &request.certificate_request;
        request.machine = Some(fixture.pve.prove(&fixture.token, "pve-01", csr));
        *fixture.seen.lock().unwrap() = announced(csr);
    };
    expect!["cannot verify that this machine is pve-04: its Proxmox VE certificate does not prove its identity. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(of_another).await);
}

/// An attacker enrols invented nodes, and each of them confirms the attacker's request for the name
/// pve-04.
#[tokio::test]
async fn invented_nodes_cannot_confirm_a_join_request() {
    let fixture = LostNodeFixture::start().await;
    let seen = Announced::default();
    for node in ["pve-81", "pve-82", "pve-83", "pve-84", "pve-85"] {
        let key = KeyPair::generate().unwrap();
        let mut request = request(&fixture.token, node, &key);
        request.nodelist.push(node.to_owned());
        request.machine = Some(fixture.pve.prove(
            &fixture.token,
            node,
            &request.certificate_request,
        ));
        let answer = fixture.fixture.ask_to_enrol(&fixture.token, request).await;
        witness(
            &fixture.fixture,
            &ClientCert::of(answer.unwrap(), &key),
            node,
            &seen,
        )
        .await;
    }
    let show = |request: &mut v1::EnrolRequest| {
        let csr = &request.certificate_request;
        request.machine = Some(fixture.pve.prove(&fixture.token, "pve-04", csr));
        *seen.lock().unwrap() = announced(csr);
    };
    expect!["too few nodes of its cluster confirm that pve-04 joins. If you know this machine, run `quorate-collector node approve pve-04 --key KEY` on the collector, and join again"].assert_eq(&fixture.refusal(show).await);
}

#[tokio::test]
async fn approval_admits_only_the_approved_key() {
    let fixture = LostNodeFixture::start().await;
    let (wanted, other) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let refused = fixture.ask(&wanted, |_| {}).await.unwrap_err();
    fixture.ask(&other, |_| {}).await.unwrap_err();
    let approve = |key| {
        let now = Timestamp::now();
        fixture.fixture.identities.approve("pve-04", None, key, now)
    };
    let several = approve(None).unwrap_err().to_string();
    let (_, key) = refused.message().split_once("--key ").unwrap();
    let (key, _) = key.split_once('`').unwrap();
    assert!(several.contains(key), "{several}");
    let endings = fixture
        .fixture
        .identities
        .endings(Timestamp::now())
        .unwrap();
    expect!["pve-04 needs your approval to join: `journalctl -u 'quorate-agent*'` there shows the reason and the command"].assert_eq(&endings[0].sentence);
    approve(Some(key)).unwrap();
    fixture.ask(&other, |_| {}).await.unwrap_err();
    fixture.ask(&wanted, |_| {}).await.unwrap();
    // The approval is used up.
    fixture.ask(&other, |_| {}).await.unwrap_err();
}
