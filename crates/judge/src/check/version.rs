//! Detects a Proxmox VE that is newer than the one whose behaviour Quorate predicts.

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Facts as _;
use health::cluster::FreshNode;

use crate::scene::Scene;

/// The major and minor version of the newest release that Quorate was compared with.
const NEWEST_KNOWN: (u32, u32) = (9, 3);

/// The nodes that run a later release than Quorate knows.
#[derive(Debug)]
pub struct NewerVersion {
    nodes: Vec<NodeName>,
}

impl NewerVersion {
    pub fn find(scene: &Scene<'_>) -> Option<Self> {
        let mut nodes = Vec::new();
        for node in scene.nodes() {
            if pve_release(&node).is_some_and(|release| release > NEWEST_KNOWN) {
                nodes.push(node.name().clone());
            }
        }
        (!nodes.is_empty()).then_some(Self { nodes })
    }

    /// Returns the sentence for the status.
    pub fn notice(&self) -> String {
        let ((major, minor), nodes) = (NEWEST_KNOWN, listed(&self.nodes));
        format!(
            "Proxmox VE on {nodes} is newer than {major}.{minor}, the newest that this Quorate knows"
        )
    }

    /// Returns the noun phrase for a "not checked" line.
    pub fn not_checked(&self) -> String {
        let ((major, minor), nodes) = (NEWEST_KNOWN, listed(&self.nodes));
        format!("changes in Proxmox VE after {major}.{minor} (on {nodes})")
    }
}

/// Returns the major and minor version of Proxmox VE on the node.
fn pve_release(node: &FreshNode<'_>) -> Option<(u32, u32)> {
    let version = node.packages()?.manager_version.as_deref()?;
    let mut numbers = version.split(|letter: char| !letter.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::{self, Action, Request};
    use crate::report::doctor::{Background, Diagnosis};
    use crate::rule;
    use crate::testing::{ClusterFixture, name, value};

    fn running(version: &str) -> ClusterFixture {
        let mut fixture = check::tests::ordinary(3);
        fixture.edit_all(|_, report| {
            value(&mut report.packages).manager_version = Some(version.to_owned());
        });
        fixture
    }

    #[test]
    fn only_a_later_release_is_newer() {
        for version in ["8.4.1", "9.2.20", "9.3.1", "unknown"] {
            assert!(NewerVersion::find(&running(version).scene()).is_none());
        }
        for version in ["9.4.0", "9.10.1", "10.0~beta1"] {
            assert!(NewerVersion::find(&running(version).scene()).is_some());
        }
    }

    #[test]
    fn newer_version_is_not_checked_once() {
        let fixture = running("10.0.1");
        let scene = fixture.scene();
        let phrase = "changes in Proxmox VE after 9.3 (on pve-01..03)";

        let request = Request::of_nodes([name("pve-02")], Action::Reboot);
        let verdict = check::check(&scene, &rule::findings(&scene), &request);
        let known = running("9.2.0");
        let usual = check::check(&known.scene(), &rule::findings(&known.scene()), &request);
        assert_eq!(verdict.answer, usual.answer);
        assert_eq!(verdict.not_checked.join("; ").matches(phrase).count(), 1);

        let not_checked = Diagnosis::new(&scene, Background::default()).not_checked;
        assert_eq!(not_checked.join("; ").matches(phrase).count(), 1);
    }
}
