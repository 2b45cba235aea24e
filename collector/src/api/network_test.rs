//! Builds the answer to `quorate network test`.

use judge::finding::Finding;
use judge::report::network_test::{self, PlannedPort, PortState};
use proto::v1;
use tonic::Status;
use views::convert::{IntoMessage, measured_networks};

use crate::api::query::run_blocking;
use crate::cluster::keeper::handle::Keeper;

/// Returns the progress of the network test that an operator started, and its results once it has
/// finished.
pub(super) async fn test_response(keeper: Keeper) -> Result<v1::TestNetworkResponse, Status> {
    let progress = keeper.answer_cache().tests.progress().clone();
    let response = v1::TestNetworkResponse {
        is_running: progress.is_running,
        is_unfinished: progress.is_unfinished,
        progress: progress.lines,
        ..v1::TestNetworkResponse::default()
    };
    if response.is_running {
        return Ok(response);
    }
    keeper.refresh().await;
    run_blocking(move || {
        let view = keeper.view();
        let scene = view.scene(keeper.now());
        let summary = network_test::summary(&scene);
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);

        Ok(v1::TestNetworkResponse {
            echo_paths_passed: count(summary.echoes_passed),
            frame_paths_passed: count(summary.frames_passed),
            faults: summary.faults.iter().map(finding_message).collect(),
            unneeded_faults: summary.unneeded.iter().map(finding_message).collect(),
            stops: summary.stops.iter().map(finding_message).collect(),
            ports: summary.ports.iter().map(port_message).collect(),
            not_tested: summary.not_tested,
            unproven: summary.unproven,
            measured: measured_networks(&scene),
            ..response
        })
    })
    .await
}

fn finding_message(finding: &Finding) -> v1::TestFinding {
    v1::TestFinding {
        subject: Some((&finding.subject).into_message()),
        headline: finding.news.title(),
        cause: finding
            .news
            .cause_below_title()
            .unwrap_or_default()
            .to_owned(),
        step: finding.news.step_line(),
    }
}

fn port_message(port: &PlannedPort) -> v1::FrameTestPort {
    let state = match port.state {
        PortState::Ready => v1::FrameTestState::Ready,
        PortState::Indispensable => v1::FrameTestState::Indispensable,
        PortState::Settling => v1::FrameTestState::Settling,
        PortState::Stopped => v1::FrameTestState::Stopped,
    };
    v1::FrameTestPort {
        node: port.id.0.to_string(),
        name: port.id.1.to_string(),
        mac: port.mac.to_string(),
        state: state.into(),
    }
}
