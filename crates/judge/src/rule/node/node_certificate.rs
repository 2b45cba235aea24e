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
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut found = Vec::new();
    let mut is_authority_told = false;
    for node in &nodes {
        let limit = i64::from(scene.tuned(node.name()).certificate_days());
        let left = |certificate: &Certificate| {
            let seconds = certificate.expires?.as_second() - scene.now.unix_ms / 1_000;
            (seconds < limit * DAY_S).then(|| description(certificate, seconds))
        };
        let all = node.certificates().into_iter().flatten();
        let (authority, own): (Vec<&Certificate>, Vec<&Certificate>) =
            all.partition(|certificate| certificate.name == AUTHORITY);
        if let Some(description) = authority
            .into_iter()
            .find_map(left)
            .filter(|_| !is_authority_told)
        {
            is_authority_told = true;
            found.push(finding(node, Element::Cluster, &[description]));
        }
        let own: Vec<String> = own.into_iter().filter_map(left).collect();
        if !own.is_empty() {
            found.push(finding(node, Element::Node(node.name().clone()), &own));
        }
    }
    found
}

fn description(certificate: &Certificate, seconds: i64) -> String {
    let days = seconds.div_euclid(DAY_S);
    if seconds < 0 {
        format!("{} has expired", certificate.name)
    } else {
        format!(
            "{} expires in {}",
            certificate.name,
            counted(days.unsigned_abs(), "day")
        )
    }
}

fn finding(node: &FreshNode<'_>, subject: Element, description: &[String]) -> Finding {
    let name = node.name();
    let whose = if subject == Element::Cluster {
        "the cluster".to_owned()
    } else {
        name.to_string()
    };
    Finding::new(
        Severity::Warning,
        subject,
        Text::new(
            format!("a certificate of {whose} needs renewal"),
            listed(description),
        ),
    )
    .seen_in(name, Family::Certificates, listed(description))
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
