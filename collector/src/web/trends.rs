//! Reads the trends for the pages that show them.

use std::time::Instant;

use health::topology::Topology;
use jiff::Timestamp;
use proto::v1;
use tonic::Status;
use views::Region;
use views::page::trends::{TrendRange, narrow_to_problem};

use super::live::RenderedPage;
use super::maker::PageMaker;
use super::target::{PagePlace, Target};
use crate::api::query::run_blocking;
use crate::store::trends::SAMPLE_EVERY;

/// How much is shown before and after a problem, at least.
const AROUND_PROBLEM_MS: i64 = 3_600_000;
/// The regions that come after the section: long lists of events.
const LATER_REGIONS: [&str; 2] = ["history", "lines"];

/// The last trends of a page, and their plots. They change only with a new sample.
#[derive(Default)]
pub(super) struct TrendsCache {
    read: Option<Instant>,
    pub(super) answer: v1::GetTrendsResponse,
    plots: Option<Region>,
}

impl TrendsCache {
    /// Inserts the cached plots into the page, above its lists of events.
    pub(super) fn add_plots(&self, page: &mut RenderedPage) {
        let Some(plots) = &self.plots else {
            return;
        };
        let regions = &mut page.content.regions;
        let later = regions
            .iter()
            .position(|region| LATER_REGIONS.contains(&region.id));
        regions.insert(later.unwrap_or(regions.len()), plots.clone());
    }
}

impl PageMaker {
    /// Reads the page's trends if they are due. An error becomes part of them, so that the rest of
    /// the page stays.
    pub(super) async fn refresh_trends(&self, target: &Target, cache: &mut TrendsCache) {
        if cache.read.is_some_and(|read| read.elapsed() < SAMPLE_EVERY) {
            return;
        }

        let range = target.range;
        let (answer, address) = match &target.place {
            PagePlace::History(_) => (self.recent_trends("", range).await, None),
            PagePlace::Network => (
                self.recent_trends("", range).await,
                Some(self.links.network()),
            ),
            PagePlace::Node(name) => (
                self.recent_trends(name, range).await,
                Some(self.links.node(name)),
            ),
            PagePlace::Problem(number) => (self.problem_trends(*number).await, None),
            _ => return,
        };
        cache.read = Some(Instant::now());
        cache.answer = answer.unwrap_or_else(|status| v1::GetTrendsResponse {
            error: Some(status.message().to_owned()),
            ..v1::GetTrendsResponse::default()
        });

        if !matches!(target.place, PagePlace::History(_)) {
            let choice = address.as_deref().map(|address| (address, range));
            cache.plots = Some(views::page::trends::region(
                self.context(),
                &cache.answer,
                choice,
            ));
        }
    }

    async fn recent_trends(
        &self,
        node: &str,
        range: TrendRange,
    ) -> Result<v1::GetTrendsResponse, Status> {
        let request = v1::GetTrendsRequest {
            cluster: self.cluster_id(),
            node: node.to_owned(),
            from_unix_ms: Timestamp::now().as_millisecond() - range.length_ms(),
            to_unix_ms: None,
        };
        self.get_trends(request).await
    }

    async fn get_trends(
        &self,
        request: v1::GetTrendsRequest,
    ) -> Result<v1::GetTrendsResponse, Status> {
        let response = self.services.query().get_trends(request).await?;
        Ok(response.into_inner())
    }

    /// Returns the trends that concern a problem, for the time around it.
    async fn problem_trends(&self, number: u64) -> Result<v1::GetTrendsResponse, Status> {
        let status = self.status().await?;
        let problem = status.problem(number);
        let problem = problem.ok_or_else(|| Status::not_found("the problem is gone"))?;

        let from_ms = problem.opened_unix_ms;
        let to_ms = problem
            .closed_unix_ms
            .unwrap_or(Timestamp::now().as_millisecond());
        let margin_ms = ((to_ms - from_ms) / 4).max(AROUND_PROBLEM_MS);
        let request = v1::GetTrendsRequest {
            cluster: self.cluster_id(),
            node: String::new(),
            from_unix_ms: from_ms - margin_ms,
            to_unix_ms: Some(to_ms + margin_ms),
        };
        let mut trends = self.get_trends(request).await?;
        // The service moves a period that is too old into the time that it still has.
        if trends.from_unix_ms > to_ms {
            return Ok(v1::GetTrendsResponse::default());
        }

        let Some(sources) = &self.sources else {
            return Err(Status::unavailable("the cluster's task does not run"));
        };
        let (view, now) = (sources.view(), sources.keeper.now());
        let site = view.declared.site.clone();
        let topology =
            run_blocking(move || Ok(Topology::from_cluster(&view.seen, now, &site))).await?;
        narrow_to_problem(&mut trends, problem, &topology);
        Ok(trends)
    }
}
