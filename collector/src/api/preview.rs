//! Verdicts for display, on all nodes and switches at once.
//!
//! They come from the same functions as those of `Checks.Check` for watching clients: none is stored,
//! no login is tried, and Ceph's answers are those of [`super::ceph::shown`].

use std::sync::Arc;

use facts::name::NodeName;
use health::element::Element;
use judge::check::{Action, Request, Unavailable, Verdict};
use proto::v1;
use views::convert::IntoMessage as _;
use views::layout::take_down::{TakeDown, TakeDownAnswer, TakeDownTarget};

use crate::api::judged_verdict::basis;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::view::ClusterView;

/// The empty user name in which the checks are made. All readers share the result, so a reader's
/// own maintenance blocks a reboot like anyone else's.
const NOBODY: &str = "";

pub(crate) struct Preview {
    pub(crate) view: Arc<ClusterView>,
    pub(crate) now: Now,
    pub(crate) fresh_answers: FreshAnswers,
    /// Why this collector cannot decide. If it is set, every verdict is UNKNOWN.
    pub(crate) why_not: Option<Unavailable>,
}

impl Preview {
    pub(crate) fn reboot_previews(&self) -> v1::PreviewResponse {
        let mut nodes = Vec::new();
        for node in self.view.nodes.keys() {
            nodes.push(v1::RebootPreview {
                node: node.to_string(),
                answer: self.judge_reboot(node).preview().map(i32::from),
            });
        }
        v1::PreviewResponse { nodes }
    }

    /// Returns for each node, and then each switch, whether it is safe to take down now.
    pub(crate) fn take_downs(&self) -> Vec<TakeDown> {
        let mut take_downs = Vec::new();
        for node in self.view.nodes.keys() {
            take_downs.push(TakeDown {
                target: TakeDownTarget::Node(node.to_string()),
                answer: self.judge_reboot(node),
            });
        }

        let scene = self.view.scene(self.now);
        for (id, switch) in scene.world().topology().switches.clone() {
            take_downs.push(TakeDown {
                answer: self.judge(Request {
                    elements: [Element::Switch(id.0.clone())].into(),
                    ..Request::of_nodes([], Action::Reboot)
                }),
                target: TakeDownTarget::Switch {
                    id: id.0,
                    name: switch.label,
                },
            });
        }
        take_downs
    }

    fn judge_reboot(&self, node: &NodeName) -> TakeDownAnswer {
        self.judge(Request::of_nodes([node.clone()], Action::Reboot))
    }

    /// Judges a request. Returns `Ask` if only Ceph's answer is missing.
    fn judge(&self, request: Request) -> TakeDownAnswer {
        let answers = self.fresh_answers.clone();
        let verdict = match &self.why_not {
            Some(why) => Verdict::unknown(&request, why.clone()),
            None => basis(&self.view, request, NOBODY, self.now, answers).judge(),
        };

        if verdict.lacks_only_ceph() {
            return TakeDownAnswer::Ask;
        }
        TakeDownAnswer::Verdict(verdict.into_message())
    }
}
