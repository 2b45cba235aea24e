//! Finds Proxmox VE certificates that have expired or expire soon. The cluster's CA certificate is
//! the same on all nodes and is reported once.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::certificate::Certificate;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-certificate",
    page: include_str!("../../../../../docs/rules/node-certificate.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the certificate was renewed",
});

const AUTHORITY: &str = "pve-root-ca.pem";
const DAY_S: i64 = 86_400;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut is_authority_reported = false;
    for node in scene.nodes() {
        let limit_s = i64::from(scene.thresholds_for(node.name()).certificate_days()) * DAY_S;

        let mut own = Vec::new();
        for certificate in node.certificates().into_iter().flatten() {
            let Some(expiry) = describe_expiry(scene, certificate, limit_s) else {
                continue;
            };

            if certificate.name != AUTHORITY {
                own.push(expiry);
            } else if !is_authority_reported {
                is_authority_reported = true;
                found.push(expiry_finding(&node, Element::Cluster, &[expiry]));
            }
        }

        if !own.is_empty() {
            found.push(expiry_finding(
                &node,
                Element::Node(node.name().clone()),
                &own,
            ));
        }
    }
    found
}

/// Returns `None` if the certificate is valid for at least `limit_s` more seconds.
fn describe_expiry(scene: &Scene<'_>, certificate: &Certificate, limit_s: i64) -> Option<String> {
    let left_s = certificate.expires?.as_second() - scene.now.unix_ms / 1_000;
    if left_s >= limit_s {
        return None;
    }

    let name = &certificate.name;
    if left_s < 0 {
        return Some(format!("{name} has expired"));
    }
    let days = counted((left_s / DAY_S).unsigned_abs(), "day");
    Some(format!("{name} expires in {days}"))
}

fn expiry_finding(node: &FreshNode<'_>, subject: Element, expiries: &[String]) -> Finding {
    let name = node.name();
    let whose = if subject == Element::Cluster {
        "the cluster".to_owned()
    } else {
        name.to_string()
    };
    let text = Text::new(
        format!("a certificate of {whose} needs renewal"),
        listed(expiries),
    );

    Finding::new(Severity::Warning, subject, text)
        .with_evidence(name, Family::Certificates, listed(expiries))
        .remedy(format!(
            "`pvecm updatecerts` on {name} renews pve-ssl.pem; for ACME: `pvenode acme cert renew`."
        ))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use expect_test::expect;
    use jiff::Timestamp;

    use crate::testing::{ClusterFixture, known};
    use facts::certificate::Certificate;

    fn expires(fixture: &mut ClusterFixture, name: &str, days: i64) {
        let at = Timestamp::from_millisecond(fixture.now.unix_ms + days * 86_400_000 + 1_000).ok();
        let certificate = Certificate {
            name: name.to_owned(),
            subject: None,
            unit: None,
            expires: at,
        };
        fixture.edit_all(|_, report| report.certificates = known(vec![certificate.clone()]));
    }

    #[test]
    fn reports_certificate_two_weeks_before_expiry() {
        let mut fixture = ClusterFixture::with_nodes(2);
        expires(&mut fixture, "pve-ssl.pem", 14);
        assert!(fixture.found(RULE).is_empty());
        expires(&mut fixture, "pve-ssl.pem", 13);
        expect![[r#"
            warning pve-01: a certificate of pve-01 needs renewal: pve-ssl.pem expires in 13 days
            warning pve-02: a certificate of pve-02 needs renewal: pve-ssl.pem expires in 13 days"#]].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_expiring_ca_certificate_once() {
        let mut fixture = ClusterFixture::with_nodes(3);
        expires(&mut fixture, "pve-root-ca.pem", -2);
        expect!["warning the cluster: a certificate of the cluster needs renewal: pve-root-ca.pem has expired"].assert_eq(&fixture.sentences(RULE));
    }
}
