//! `quorate check --local`: may this node be taken away? Its own agent is asked, because no collector answers.

use model::cluster::Cluster;
use model::gate::{self, Verdict};
use model::rule;
use model::scene::{Scene, Thresholds};
use model::topology::Site;
use proto::v1;

use super::action::ActionArg;
use crate::client::own_node::{self, OwnNodeError, OwnReport};
use crate::{exit, terminal, verdict_output};

/// The exit code, and what is said.
pub(super) fn check(action: ActionArg, is_json: bool) -> (u8, String) {
    match judged(action) {
        Ok(given) if is_json => (verdict_output::code(&given), given.json + "\n"),
        Ok(given) => (
            verdict_output::code(&given),
            verdict_output::render(&given, terminal::width()),
        ),
        Err(error) => (exit::UNKNOWN, verdict_output::unknown(&error, is_json)),
    }
}

fn judged(action: ActionArg) -> Result<v1::Verdict, LocalCheckError> {
    let name = own_node::name()?;
    let OwnReport { report, now } = own_node::own_report()?;
    let cluster = Cluster::of_one(&name, &report, now);
    // What the operator declared stands in the collector's configuration.
    let (thresholds, site) = (Thresholds::default(), Site::default());
    let scene = Scene::new(&cluster, now, &thresholds, &site);
    let found = rule::findings(&scene);
    let verdict: Verdict = gate::check_local(&scene, &found, &name, action.into());
    Ok(proto::verdict::message(verdict)?)
}

#[derive(Debug, thiserror::Error)]
enum LocalCheckError {
    #[error(transparent)]
    NoWord(#[from] OwnNodeError),
    #[error("cannot write the verdict as JSON")]
    NoJson(#[from] serde_json::Error),
}
