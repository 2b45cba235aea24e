//! `quorate check --local`: judges this node from its own agent's report, for when no collector
//! answers.

use model::cluster::Cluster;
use model::gate;
use model::rule;
use model::scene::{Scene, Thresholds};
use model::topology::Site;
use proto::v1;

use super::action::ActionArg;
use crate::client::own_node::{self, OwnNodeError, OwnReport};

pub(super) fn check(action: ActionArg) -> Result<v1::Verdict, OwnNodeError> {
    let name = own_node::name()?;
    let OwnReport { report, now } = own_node::own_report()?;
    let cluster = Cluster::of_one(&name, &report, now);
    // Use the defaults: the configured thresholds and site layout are known only to the collector.
    let (thresholds, site) = (Thresholds::default(), Site::default());
    let scene = Scene::new(&cluster, now, &thresholds, &site);
    let found = rule::findings(&scene);
    Ok(gate::check_local(&scene, &found, &name, action.into()).into())
}
