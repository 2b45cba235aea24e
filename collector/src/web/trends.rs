//! Adds the history section to the pages that have one.

use std::time::Instant;

use jiff::Timestamp;
use proto::v1;
use tonic::Status;
use views::{PageContext, Region};

use super::live::RenderedPage;
use super::maker::PageMaker;
use super::target::{PagePlace, Target};
use crate::trends::SAMPLE_EVERY;

/// How much is shown before and after an incident, at least.
const AROUND_INCIDENT_MS: i64 = 3_600_000;
/// The regions that come after the section: long lists of events.
const LATER_REGIONS: [&str; 2] = ["history", "lines"];

/// The last rendering of the section. It changes only with a new sample.
#[derive(Default)]
pub(super) struct TrendsMemory(Option<(Instant, Region)>);

impl PageMaker {
    /// Adds the section, if the page has one. An error shows in it, and the rest of the page stays.
    pub(super) async fn add_trends(
        &self,
        page: &mut RenderedPage,
        target: &Target,
        memory: &mut TrendsMemory,
    ) {
        memory.0.take_if(|(made, _)| made.elapsed() >= SAMPLE_EVERY);
        if memory.0.is_none() {
            let region = self.trends_region(target).await;
            memory.0 = region.map(|region| (Instant::now(), region));
        }
        if let Some((_, region)) = &memory.0 {
            let regions = &mut page.regions;
            let later = regions.iter().position(|it| LATER_REGIONS.contains(&it.id));
            regions.insert(later.unwrap_or(regions.len()), region.clone());
        }
    }

    async fn trends_region(&self, target: &Target) -> Option<Region> {
        let now = Timestamp::now();
        let recent = |node: &str| v1::GetTrendsRequest {
            cluster: self.cluster_id(),
            node: node.to_owned(),
            from_unix_ms: now.as_millisecond() - target.range.length_ms(),
            to_unix_ms: None,
        };
        let (request, address) = match &target.place {
            PagePlace::Network => (Ok(recent("")), Some(self.links.network())),
            PagePlace::Node(name) => (Ok(recent(name)), Some(self.links.node(name))),
            PagePlace::Incident(number) => (self.around_incident(*number, now).await, None),
            _ => return None,
        };
        let answer = match request {
            Ok(request) => self.services.query().get_trends(request).await,
            Err(status) => Err(status),
        };
        let failed = |status: Status| v1::GetTrendsResponse {
            error: Some(status.message().to_owned()),
            ..v1::GetTrendsResponse::default()
        };
        let trends = answer.map_or_else(failed, tonic::Response::into_inner);
        let context = PageContext {
            links: &self.links,
            now,
            can_act: self.can_act,
        };
        let choice = address.as_deref().map(|address| (address, target.range));
        Some(views::trends::region(context, &trends, choice))
    }

    /// Asks for the time around an incident, and for its node if it has only one.
    async fn around_incident(
        &self,
        number: u64,
        now: Timestamp,
    ) -> Result<v1::GetTrendsRequest, Status> {
        let status = self.status().await?;
        let incident = status.incident(number);
        let incident = incident.ok_or_else(|| Status::not_found("the incident is gone"))?;
        let from_ms = incident.opened_unix_ms;
        let to_ms = incident.closed_unix_ms.unwrap_or(now.as_millisecond());
        let margin_ms = ((to_ms - from_ms) / 4).max(AROUND_INCIDENT_MS);
        let node = match incident.nodes.as_slice() {
            [only] if status.nodes.iter().any(|it| it.node == *only) => only.clone(),
            _ => String::new(),
        };
        Ok(v1::GetTrendsRequest {
            cluster: self.cluster_id(),
            node,
            from_unix_ms: from_ms - margin_ms,
            to_unix_ms: Some(to_ms + margin_ms),
        })
    }
}
