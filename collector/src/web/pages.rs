//! Builds each page from gRPC responses and the precomputed answers of what is safe to take down.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use health::cluster::FreshNode;
use jiff::Timestamp;
use judge::rule;
use proto::v1;
use tonic::{Code, Status};
use views::html::failure;
use views::html::frame::reset_banner;
use views::html::links::Links;
use views::html::region::{Page, PageContext};
use views::layout::details::Details;
use views::layout::take_down::{TakeDown, TakeDownAnswer, TakeDownTarget};
use views::page::cluster::{ClusterPage, Mode};
use views::page::explain::RulesPage;
use views::page::history::HistoryPage;
use views::page::maintenance::{BeginForm, MaintenancePage};
use views::page::network::NetworkPage;
use views::page::notice::ErrorPage;
use views::page::problem::ProblemPage;
use views::page::thing::ElementPage;

use super::forecast::VerdictForecast;
use super::live::RenderedPage;
use super::maker::PageMaker;

use super::target::{PagePlace, Target};
use super::trends::TrendsCache;
use crate::api::lookup::find_things;
use crate::api::problems::pending_reset;
use crate::api::query::run_blocking;

/// How long an open page caches the result of a full maintenance check, which queries Ceph.
const FULL_CHECK_LIFETIME: Duration = Duration::from_secs(25);
/// The number of history entries on a node's page.
const HISTORY_LINES: u32 = 60;
/// How long before a problem opened its displayed history starts, to include possible causes.
const BEFORE_PROBLEM_MS: i64 = 30_000;
/// The most history entries on one page.
const MAX_ENTRIES: usize = 1_000;

/// Results that are cached between renderings of a page.
#[derive(Default)]
pub(super) struct PageCache {
    asked: Option<(Instant, v1::Verdict)>,
    simulation: Option<Simulation>,
    trends: TrendsCache,
}

/// The cached result of a failure simulation. It is valid until the cluster's `VerdictForecast` is
/// recomputed.
struct Simulation {
    of_forecast: Instant,
    failures: Vec<v1::Failure>,
    answer: v1::WhatIfResponse,
}

impl PageMaker {
    /// Renders the page, or an error page if that fails.
    pub(super) async fn render_page(&self, target: &Target, cache: &mut PageCache) -> RenderedPage {
        let mut result = match self.check_cluster() {
            Ok(()) => {
                self.refresh_trends(target, &mut cache.trends).await;
                self.render_place(&target.place, cache).await
            }
            Err(status) => Err(status),
        };
        if let Ok(page) = &mut result {
            cache.trends.add_plots(page);
        }
        self.finish_page(result)
    }

    /// Completes a page with the reader's context, or turns an error into a page.
    pub(super) fn finish_page(&self, result: Result<RenderedPage, Status>) -> RenderedPage {
        let mut page = result.unwrap_or_else(|status| self.error_page(&status));

        let sources = self.sources.as_ref();
        let reset = sources.and_then(|sources| pending_reset(&sources.view()));
        page.content.regions.insert(0, reset_banner(reset.as_ref()));

        RenderedPage {
            can_act: self.can_act,
            links: self.links.clone(),
            clusters: self.clusters.clone(),
            cluster: self.cluster.clone().ok().flatten(),
            ..page
        }
    }

    /// Renders the error page for a gRPC error status.
    fn error_page(&self, status: &Status) -> RenderedPage {
        let (code, what, to_do) = match status.code() {
            Code::NotFound => (StatusCode::NOT_FOUND, "Not found", ""),
            Code::PermissionDenied => (
                StatusCode::FORBIDDEN,
                "You do not have permission for this",
                "",
            ),
            Code::InvalidArgument => (
                StatusCode::BAD_REQUEST,
                "This was not done",
                "Go back and correct the form.",
            ),
            Code::FailedPrecondition => (StatusCode::CONFLICT, "This is not possible here", ""),
            _ => (
                StatusCode::SERVICE_UNAVAILABLE,
                "There is no answer now",
                "The page tries again by itself.",
            ),
        };
        let page = to_rendered_page(&ErrorPage {
            context: self.context(),
            what,
            why: status.message(),
            to_do,
        });
        RenderedPage { code, ..page }
    }

    /// Whether each node and each switch is safe to take down.
    pub(super) fn take_downs(&self) -> Vec<TakeDown> {
        let forecast = self.forecast.as_deref();
        forecast.map_or_else(Vec::new, VerdictForecast::take_downs)
    }

    /// Returns the simulated effect of each single failure.
    pub(super) fn risks(&self) -> Result<&v1::ListRisksResponse, Status> {
        self.forecast()?.risks.as_ref().map_err(Status::clone)
    }

    /// Returns all nodes and switches of the cluster.
    pub(super) fn take_down_targets(&self) -> Vec<TakeDownTarget> {
        let take_downs = self.take_downs().into_iter();
        take_downs.map(|take_down| take_down.target).collect()
    }

    /// Fails if the requested cluster is ambiguous or unknown. Without this check the services
    /// would get an empty id and pick a cluster themselves.
    pub(super) fn check_cluster(&self) -> Result<(), Status> {
        self.cluster.as_ref().map(drop).map_err(Status::clone)
    }

    /// Returns the cluster id for requests to the services.
    pub(super) fn cluster_id(&self) -> String {
        let cluster = self.cluster.as_ref().ok().and_then(Option::as_ref);
        cluster
            .map(|cluster| cluster.id.clone())
            .unwrap_or_default()
    }

    async fn render_place(
        &self,
        place: &PagePlace,
        cache: &mut PageCache,
    ) -> Result<RenderedPage, Status> {
        match place {
            PagePlace::Cluster => self.cluster_page(Mode::Live).await,
            PagePlace::Rules => Ok(to_rendered_page(&RulesPage {
                context: self.context(),
                help: None,
            })),
            PagePlace::Rule(name) => {
                let help = rule::help_page(name)
                    .ok_or_else(|| Status::not_found(format!("there is no page {name:?}")))?;
                Ok(to_rendered_page(&RulesPage {
                    context: self.context(),
                    help: Some(help),
                }))
            }
            PagePlace::Network => Ok(to_rendered_page(&NetworkPage {
                context: self.context(),
                network: &self.forecast()?.network,
            })),
            PagePlace::WhatIf(words) => self.what_if_page(words, cache).await,
            PagePlace::Node(name) => self.node_page(name, cache).await,
            PagePlace::Guest(id) => self.guest_page(*id, cache).await,
            PagePlace::Switch(id) => self.switch_page(id, cache).await,
            PagePlace::History(range) => Ok(to_rendered_page(&HistoryPage {
                context: self.context(),
                status: &self.status().await?,
                trends: &cache.trends.answer,
                range: *range,
            })),
            PagePlace::Problem(number) => self.problem_page(*number, cache).await,
            PagePlace::Maintenance(target) => {
                let wanted = BeginForm {
                    target: target.clone(),
                    ..BeginForm::default()
                };
                self.maintenance_page(&wanted, None).await
            }
        }
    }

    pub(super) fn context(&self) -> PageContext<'_> {
        PageContext {
            links: &self.links,
            now: Timestamp::now(),
            can_act: self.can_act,
        }
    }

    fn forecast(&self) -> Result<&VerdictForecast, Status> {
        let why = || Status::unavailable("the first check of this cluster is still running");
        self.forecast.as_deref().ok_or_else(why)
    }

    pub(super) async fn status(&self) -> Result<v1::ClusterStatus, Status> {
        let mut response = self.fetch_status(false).await?;
        Ok(response.clusters.pop().unwrap_or_default())
    }

    async fn status_with_overview(&self) -> Result<v1::ClusterStatus, Status> {
        let mut response = self.fetch_status(true).await?;
        Ok(response.clusters.pop().unwrap_or_default())
    }

    async fn fetch_status(&self, with_overview: bool) -> Result<v1::GetStatusResponse, Status> {
        let request = v1::GetStatusRequest {
            cluster: self.cluster_id(),
            with_closed_problems: true,
            with_overview,
        };
        let response = self.services.query().get_status(request).await?;
        Ok(response.into_inner())
    }

    /// Renders the cluster's overview page: live, or with simulated failures.
    async fn cluster_page(&self, mode: Mode<'_>) -> Result<RenderedPage, Status> {
        let mut response = self.fetch_status(true).await?;
        let status = response.clusters.pop().unwrap_or_default();
        let take_downs = self.take_downs();

        let request = v1::ListMaintenancesRequest {
            cluster: self.cluster_id(),
        };
        // Listing the maintenances fails while another collector also claims the cluster.
        // Show none then.
        let maintenances = self.services.checks().list_maintenances(request).await;
        let maintenances =
            maintenances.map_or_else(|_| Vec::new(), |listed| listed.into_inner().maintenances);

        Ok(to_rendered_page(&ClusterPage {
            context: self.context(),
            status: &status,
            collector_problems: &response.collector_problems,
            take_downs: &take_downs,
            risks: self.risks().ok(),
            maintenances: &maintenances,
            mode,
        }))
    }

    /// Renders the overview page with the failures that the URL names as simulated.
    async fn what_if_page(
        &self,
        words: &[String],
        cache: &mut PageCache,
    ) -> Result<RenderedPage, Status> {
        if words.is_empty() {
            return self.cluster_page(Mode::Choosing).await;
        }

        let failures = failure::from_words(words);
        let outcome = self.simulate(&failures, cache).await;
        let outcome = outcome.as_ref().map_err(Status::message);
        self.cluster_page(Mode::Simulating(&failures, outcome))
            .await
    }

    /// Predicts the effect of these failures. The result is cached until the forecast is recomputed.
    async fn simulate(
        &self,
        failures: &[v1::Failure],
        cache: &mut PageCache,
    ) -> Result<v1::WhatIfResponse, Status> {
        let computed_at = self.forecast.as_ref().map(|forecast| forecast.computed_at);
        if let Some(simulation) = &cache.simulation
            && Some(simulation.of_forecast) == computed_at
            && simulation.failures == failures
        {
            return Ok(simulation.answer.clone());
        }

        let request = v1::WhatIfRequest {
            cluster: self.cluster_id(),
            failures: failures.to_vec(),
        };
        let answer = self.services.query().what_if(request).await?.into_inner();

        cache.simulation = computed_at.map(|of_forecast| Simulation {
            of_forecast,
            failures: failures.to_vec(),
            answer: answer.clone(),
        });
        Ok(answer)
    }

    async fn node_page(&self, name: &str, cache: &mut PageCache) -> Result<RenderedPage, Status> {
        let status = self.status_with_overview().await?;
        let Some(details) = Details::of_node(&status, name) else {
            return Err(Status::not_found(format!(
                "the cluster has no node {name:?}"
            )));
        };

        let take_down = self
            .take_down_verdict(TakeDownTarget::Node(name.to_owned()), cache)
            .await;
        let request = v1::ListHistoryRequest {
            node: name.to_owned(),
            last: Some(HISTORY_LINES),
            ..v1::ListHistoryRequest::default()
        };
        // The health is shown even if the store fails, or the node has no agent.
        let history = self.fetch_history(request).await.unwrap_or_default();

        Ok(to_rendered_page(&ElementPage {
            take_down: Some(&take_down),
            history: &history,
            proxmox_host: self.proxmox_host(name),
            ..self
                .element_page(&status, details, format!("node:{name}"))
                .await
        }))
    }

    async fn guest_page(&self, id: u32, cache: &mut PageCache) -> Result<RenderedPage, Status> {
        let status = self.status_with_overview().await?;
        let overview = status.overview();
        let (Some((node, _)), Some(details)) = (overview.guest(id), Details::of_guest(&status, id))
        else {
            return Err(Status::not_found(format!("no node reports a guest {id}")));
        };

        let crash = v1::failure::Part::Node(node.name.clone());
        let outcome = self
            .simulate(&[crash.into()], cache)
            .await
            .unwrap_or_default();

        Ok(to_rendered_page(&ElementPage {
            forecast: outcome.guests.iter().find(|guest| guest.id == id),
            proxmox_host: self.proxmox_host(&node.name),
            ..self
                .element_page(&status, details, format!("guest:{id}"))
                .await
        }))
    }

    async fn switch_page(&self, id: &str, cache: &mut PageCache) -> Result<RenderedPage, Status> {
        let status = self.status_with_overview().await?;
        let overview = status.overview();
        let (Some(switch), Some(details)) = (overview.switch(id), Details::of_switch(&status, id))
        else {
            return Err(Status::not_found(format!("there is no switch {id:?}")));
        };

        let target = TakeDownTarget::Switch {
            id: switch.id.clone(),
            name: switch.name.clone(),
        };
        let take_down = self.take_down_verdict(target, cache).await;

        Ok(to_rendered_page(&ElementPage {
            take_down: Some(&take_down),
            ..self
                .element_page(&status, details, format!("switch:{}", switch.id))
                .await
        }))
    }

    /// Returns what the pages of nodes, guests and switches have in common.
    async fn element_page<'a>(
        &'a self,
        status: &'a v1::ClusterStatus,
        details: Details<'a>,
        name: String,
    ) -> ElementPage<'a> {
        ElementPage {
            context: self.context(),
            status,
            details,
            problem_numbers: self.problems_about(name).await.unwrap_or_default(),
            proxmox_host: None,
            take_down: None,
            forecast: None,
            history: &[],
        }
    }

    /// Returns the node's address, or another's if it does not report: each shows the whole cluster.
    fn proxmox_host(&self, name: &str) -> Option<IpAddr> {
        let sources = self.sources.as_ref()?;
        let view = sources.view();
        let mut nodes = Vec::from_iter(view.seen.fresh(sources.keeper.now()));
        nodes.sort_by_key(|node| node.name().as_str() != name);
        nodes.iter().find_map(FreshNode::management_address)
    }

    /// Looks up a thing's problems. The service would also make the keeper run its rules, for every
    /// update of every open page.
    async fn problems_about(&self, name: String) -> Option<Vec<u64>> {
        let sources = self.sources.as_ref()?;
        let (view, now) = (sources.view(), sources.keeper.now());
        let request = v1::FindThingsRequest {
            names: vec![name],
            ..v1::FindThingsRequest::default()
        };
        let found = run_blocking(move || find_things(&view, &request, now)).await;
        Some(found.ok()?.things.pop()?.problems)
    }

    /// Returns the shared verdict, or a full one if that needs an answer from Ceph.
    async fn take_down_verdict(&self, target: TakeDownTarget, cache: &mut PageCache) -> TakeDown {
        let mut take_down = TakeDown::find(&self.take_downs(), target);
        if take_down.answer.depends_on_ceph() {
            let verdict = self.full_check(&take_down.target, cache).await;
            take_down.answer = verdict.map_or(TakeDownAnswer::Unknown, TakeDownAnswer::Verdict);
        }
        take_down
    }

    /// Checks whether a node or switch is safe to take down. This includes querying Ceph, as
    /// `quorate check` does.
    async fn full_check(
        &self,
        target: &TakeDownTarget,
        cache: &mut PageCache,
    ) -> Result<v1::Verdict, Status> {
        if let Some((asked, verdict)) = &cache.asked
            && asked.elapsed() < FULL_CHECK_LIFETIME
        {
            return Ok(verdict.clone());
        }

        let mut request = v1::CheckRequest {
            cluster: self.cluster_id(),
            ..v1::CheckRequest::default()
        };
        match target {
            TakeDownTarget::Node(name) => request.nodes.push(name.clone()),
            TakeDownTarget::Switch { id, .. } => request.switches.push(id.clone()),
        }

        let asked = Instant::now();
        let verdict = self.services.checks().check(request).await?.into_inner();
        cache.asked = Some((asked, verdict.clone()));
        Ok(verdict)
    }

    async fn problem_page(&self, number: u64, cache: &PageCache) -> Result<RenderedPage, Status> {
        let status = self.status().await?;
        let problem = status.problem(number).ok_or_else(|| {
            Status::not_found(format!(
                "problem {number} does not exist, or is no longer kept"
            ))
        })?;
        let history = self.fetch_history(v1::ListHistoryRequest {
            since_unix_ms: Some(problem.opened_unix_ms - BEFORE_PROBLEM_MS),
            ..v1::ListHistoryRequest::default()
        });
        Ok(to_rendered_page(&ProblemPage {
            context: self.context(),
            status: &status,
            problem,
            history: &history.await?,
            changes: &cache.trends.answer.changes,
        }))
    }

    /// Renders the maintenance page. After a submission, `wanted` has the form's values and
    /// `answer` the result.
    pub(super) async fn maintenance_page(
        &self,
        wanted: &BeginForm,
        answer: Option<&v1::MaintenanceResponse>,
    ) -> Result<RenderedPage, Status> {
        let request = v1::ListMaintenancesRequest {
            cluster: self.cluster_id(),
        };
        let maintenances = self.services.checks().list_maintenances(request).await?;

        let (cluster, is_watch) = (self.cluster_id(), true);
        let request = v1::GetRolloutRequest {
            cluster,
            is_watch,
            ..Default::default()
        };
        let rollout = self.services.checks().get_rollout(request).await.ok();
        Ok(to_rendered_page(&MaintenancePage {
            context: self.context(),
            maintenances: &maintenances.into_inner(),
            rollout: rollout.as_ref().map(tonic::Response::get_ref),
            targets: &self.take_down_targets(),
            wanted,
            answer,
        }))
    }

    async fn fetch_history(
        &self,
        request: v1::ListHistoryRequest,
    ) -> Result<Vec<v1::HistoryEntry>, Status> {
        let request = v1::ListHistoryRequest {
            cluster: self.cluster_id(),
            ..request
        };
        let mut parts = self
            .services
            .query()
            .list_history(request)
            .await?
            .into_inner();

        let mut entries = Vec::new();
        while let Some(part) = parts.message().await? {
            entries.extend(part.into_entry());
            if entries.len() >= MAX_ENTRIES {
                break;
            }
        }
        Ok(entries)
    }
}

/// Renders a page's regions. [`PageMaker::finish_page`] adds the reader's context.
pub(super) fn to_rendered_page(page: &dyn Page) -> RenderedPage {
    RenderedPage {
        content: page.content(),
        links: Links::default(),
        clusters: Vec::new(),
        cluster: None,
        can_act: false,
        code: StatusCode::OK,
        rendered_at: Instant::now(),
    }
}
