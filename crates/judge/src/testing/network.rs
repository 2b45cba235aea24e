//! The sites of [`health::cluster::network_testing`], as fixtures for rules and verdicts.

use crate::finding::Severity;
use crate::finding::cause::Causes;
use crate::rule;
pub use crate::testing::ClusterFixture;
use health::cluster::network_testing as base;
pub use health::cluster::network_testing::*;

pub fn stock(nodes: u32) -> ClusterFixture {
    base::stock(nodes).into()
}

pub fn separate() -> ClusterFixture {
    base::separate().into()
}

pub fn trunk(mode: &str) -> ClusterFixture {
    base::trunk(mode).into()
}

pub fn open_vswitch() -> ClusterFixture {
    base::open_vswitch().into()
}

pub fn layout(nodes: u32, text: &str, rings: &[&str], switches: &[&str]) -> ClusterFixture {
    base::layout(nodes, text, rings, switches).into()
}

/// Lets a minute pass in which a port receives so many full frames, and drops `missed` more.
pub fn add_traffic(fixture: &mut ClusterFixture, node: &str, port: &str, frames: u64, missed: u64) {
    fixture.advance_s(60).edit(node, |report| {
        let host = value(&mut report.host);
        host.uptime_s += 60;
        for counters in &mut host.traffic {
            if counters.name.as_str() == port {
                counters.rx_bytes += frames * 1_500;
                counters.rx_packets += frames;
                counters.rx_missed += missed;
            }
        }
    });
}

/// Returns the warnings and critical findings that no other finding explains.
pub fn alarms(fixture: &ClusterFixture) -> String {
    let mut all = rule::findings(&fixture.scene());
    all.retain(|it| it.severity > Severity::Info && it.rule.urgency > rule::Urgency::WeakPoint);
    let causes = Causes::among(&all);
    let roots = all.iter().filter(|it| causes.cause_of(it).is_none());
    let lines = roots.map(|it| {
        crate::testing::assert_short(it.news.headline());
        format!("{} {}: {}", it.severity, it.subject, it.news)
    });
    Vec::from_iter(lines).join("\n")
}

pub fn e1000e(fixture: &mut ClusterFixture, node: &str, port: &str, tso: Option<bool>) {
    fixture.edit(node, |report| {
        let card = link(report, port);
        (card.driver, card.tso) = (Some("e1000e".to_owned()), tso);
    });
}
