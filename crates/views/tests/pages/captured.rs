//! Pages for reports captured from a real Proxmox VE cluster, with the model's own topology, risks,
//! findings and verdicts.

use std::path::Path;

use facts::name::NodeName;
use health::element::Element;
use health::whatif::FailureSet;
use health::whatif::risks::{self, Depth};
use judge::check::Basis;
use judge::finding::{Finding, Severity};
use judge::forecast::Forecaster;
use judge::request::Request;
use judge::rule;
use judge::scene::Scene;
use proto::v1;
use views::convert::{IntoMessage, cluster_health};
use views::layout::take_down::{TakeDown, TakeDownAnswer, TakeDownTarget};

use crate::sample::{self, Sample};

pub(crate) fn all() -> Vec<Sample> {
    ["healthy", "after-a-power-cut-of-all"].map(captured).into()
}

/// Loads a captured cluster state from `crates/judge/testdata/verdicts`.
fn captured(state: &'static str) -> Sample {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../judge/testdata/verdicts");
    let text = std::fs::read_to_string(folder.join(format!("{state}.jsonl"))).unwrap();
    let basis = judge::testing::recorded::basis(&text).unwrap();
    let (cluster, now) = (&basis.cluster, basis.now);
    let names: Vec<String> = cluster.nodes.keys().map(NodeName::to_string).collect();
    let mut sample = sample::healthy(state, &names);
    sample.name = match state {
        "healthy" => "captured",
        _ => "captured-power-cut",
    };
    let scene = Scene::new(cluster, now, &basis.thresholds, &basis.site);
    let found = rule::findings(&scene);
    let health = scene.health();
    let status = cluster_health(health);
    sample.status.votes = status.votes;
    sample.status.link_matrix = status.link_matrix;
    sample.status.problems = found.iter().zip(1..).map(problem).collect();
    sample.status.overview = Some(views::convert::overview(&scene));
    sample.take_downs = names.iter().map(|name| take_down(&basis, name)).collect();
    let mut what_if = Scene::new(cluster, now, &basis.thresholds, &basis.site)
        .what_if()
        .unwrap();
    let risks = risks::risks(&mut what_if, Depth::Singles).risks;
    let nodes = Vec::from_iter(scene.nodes());
    let mut forecaster = Forecaster::new(&scene, &nodes);
    sample.risks.risks = views::convert::risks(&forecaster.ranked(risks));
    let first = cluster.nodes.keys().next().unwrap().clone();
    let outcome = what_if.simulate(&FailureSet::down([Element::Node(first)]));
    sample.played = forecaster.forecast(outcome.unwrap()).into_message();
    sample
}

fn problem((finding, number): (&Finding, u64)) -> v1::Problem {
    let severity = match finding.severity {
        Severity::Info => v1::Severity::Info,
        Severity::Warning => v1::Severity::Warning,
        Severity::Critical => v1::Severity::Critical,
    };
    v1::Problem {
        number,
        rule: finding.rule.to_string(),
        subject: Some((&finding.subject).into_message()),
        severity: severity.into(),
        headline: finding.news.title(),
        cause: finding.news.cause_line(),
        step: finding.news.step_line(),
        opened_unix_ms: sample::ago(120),
        is_found: true,
        ..v1::Problem::default()
    }
}

fn take_down(basis: &Basis, name: &str) -> TakeDown {
    let node = NodeName::new(name).unwrap();
    let request = Request::of_nodes([node], basis.request.action);
    let basis = Basis {
        request,
        ..basis.clone()
    };
    TakeDown {
        target: TakeDownTarget::Node(name.to_owned()),
        answer: TakeDownAnswer::Verdict(basis.judge().into_message()),
    }
}
