//! Builds each page from gRPC responses and the precomputed answers of what is safe to take down.

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use jiff::Timestamp;
use judge::rule;
use proto::v1;
use tonic::{Code, Status};
use views::cabling::Cabling;
use views::failure;
use views::incident::IncidentPage;
use views::incidents::IncidentsPage;
use views::link_measures::LinkMeasures;
use views::links::Links;
use views::maintenance::{BeginForm, MaintenancePage};
use views::map::MapPage;
use views::network::NetworkPage;
use views::notice::ErrorPage;
use views::now::{NowPage, TakeDown, TakeDownAnswer, TakeDownTarget};
use views::region::{Page, PageContext};
use views::rules::RulesPage;
use views::thing::ThingPage;
use views::wall::WallPage;
use views::what_if::{OneMore, WhatIfPage};

use super::anonymous::hide_people;
use super::live::RenderedPage;
use super::maker::PageMaker;
use super::outlook::VerdictOutlook;

use super::target::{PagePlace, Target};
use super::trends::TrendsMemory;
use crate::grpc::query::run_blocking;
use crate::grpc::what_if::one_more;

/// How long an open page caches the result of a full maintenance check, which queries Ceph.
const ASKED_FOR: Duration = Duration::from_secs(25);
/// The number of history entries on a node's page.
const HISTORY_LINES: u32 = 60;
/// How long before an incident opened its displayed history starts, to include possible causes.
const BEFORE_INCIDENT_MS: i64 = 30_000;
/// The most history entries on one page.
const MAX_ENTRIES: usize = 1_000;

/// Results that are cached between renderings of a page.
#[derive(Default)]
pub(super) struct PageMemory {
    asked: Option<(Instant, v1::Verdict)>,
    played: Option<PlayedWhatIf>,
    trends: TrendsMemory,
}

/// The cached result of a failure simulation. It is valid until the cluster's `VerdictOutlook` is
/// recomputed.
struct PlayedWhatIf {
    of_outlook: Instant,
    answer: Result<v1::WhatIfResponse, Status>,
    one_more: Vec<OneMore>,
}

impl PageMaker {
    /// Renders the page, or an error page if that fails.
    pub(super) async fn page(&self, target: &Target, memory: &mut PageMemory) -> RenderedPage {
        let mut made = match self.check_cluster() {
            Ok(()) => self.page_at(&target.place, memory).await,
            Err(status) => Err(status),
        };
        if let Ok(page) = &mut made {
            self.add_trends(page, target, &mut memory.trends).await;
        }
        self.finished(made)
    }

    pub(super) fn finished(&self, made: Result<RenderedPage, Status>) -> RenderedPage {
        let page = made.unwrap_or_else(|status| self.refused(&status));
        RenderedPage {
            can_act: self.can_act,
            links: self.links.clone(),
            clusters: self.clusters.clone(),
            cluster: self.cluster.clone().ok().flatten(),
            ..page
        }
    }

    /// Renders the error page for a gRPC error status.
    fn refused(&self, status: &Status) -> RenderedPage {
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
        let page = rendered(&ErrorPage {
            context: self.context(),
            what,
            why: status.message(),
            to_do,
        });
        RenderedPage { code, ..page }
    }

    /// Whether each node and each switch is safe to take down.
    pub(super) fn take_downs(&self) -> Vec<TakeDown> {
        let outlook = self.outlook.as_deref();
        outlook.map_or_else(Vec::new, VerdictOutlook::take_downs)
    }

    /// Returns the simulated effect of each single failure.
    pub(super) fn risks(&self) -> Result<&v1::ListRisksResponse, Status> {
        self.outlook()?.risks.as_ref().map_err(Status::clone)
    }

    /// Returns all nodes and switches of the cluster.
    pub(super) fn things(&self) -> Vec<TakeDownTarget> {
        let known = self.take_downs().into_iter();
        known.map(|known| known.target).collect()
    }

    /// Fails if the requested cluster is ambiguous or unknown. Without this check the services
    /// would get an empty id and pick a cluster themselves.
    pub(super) fn check_cluster(&self) -> Result<(), Status> {
        self.cluster.as_ref().map(drop).map_err(Status::clone)
    }

    /// Returns the cluster id for requests to the services.
    pub(super) fn cluster_id(&self) -> String {
        let cluster = self.cluster.as_ref().ok().and_then(Option::as_ref);
        cluster.map(|it| it.id.clone()).unwrap_or_default()
    }

    async fn page_at(
        &self,
        place: &PagePlace,
        memory: &mut PageMemory,
    ) -> Result<RenderedPage, Status> {
        match place {
            PagePlace::Now => self.now(true).await,
            PagePlace::Wall(_) => self.now(false).await,
            PagePlace::Rules => Ok(rendered(&RulesPage {
                context: self.context(),
                rule: None,
            })),
            PagePlace::Rule(name) => {
                let rule = rule::named(name);
                let rule =
                    rule.ok_or_else(|| Status::not_found(format!("there is no rule {name:?}")))?;
                Ok(rendered(&RulesPage {
                    context: self.context(),
                    rule: Some(rule),
                }))
            }
            PagePlace::Network => Ok(rendered(&NetworkPage {
                context: self.context(),
                network: &self.outlook()?.network,
            })),
            PagePlace::Map => Ok(rendered(&MapPage {
                context: self.context(),
                cabling: &self.outlook()?.cabling,
            })),
            PagePlace::WhatIf(words) => self.what_if(words, memory).await,
            PagePlace::Node(name) => {
                let node = TakeDownTarget::Node(name.clone());
                self.thing(node, memory).await
            }
            PagePlace::Switch(id) => {
                let cabling = &self.outlook()?.cabling;
                let mut switches = cabling.switches.iter();
                let known = switches.find(|switch| switch.id == *id || switch.name == *id);
                let known =
                    known.ok_or_else(|| Status::not_found(format!("there is no switch {id:?}")))?;
                let switch = TakeDownTarget::Switch {
                    id: known.id.clone(),
                    name: known.name.clone(),
                };
                self.thing(switch, memory).await
            }
            PagePlace::Incidents => Ok(rendered(&IncidentsPage {
                context: self.context(),
                status: &self.status().await?,
            })),
            PagePlace::Incident(number) => self.incident(*number).await,
            PagePlace::Maintenance(target) => {
                let wanted = BeginForm {
                    target: target.clone(),
                    ..BeginForm::default()
                };
                self.maintenance(&wanted, None).await
            }
        }
    }

    fn context(&self) -> PageContext<'_> {
        PageContext {
            links: &self.links,
            now: Timestamp::now(),
            can_act: self.can_act,
        }
    }

    fn outlook(&self) -> Result<&VerdictOutlook, Status> {
        let why = || Status::unavailable("the first check of this cluster is still running");
        self.outlook.as_deref().ok_or_else(why)
    }

    pub(super) async fn status(&self) -> Result<v1::ClusterStatus, Status> {
        Ok(self
            .whole_status()
            .await?
            .clusters
            .pop()
            .unwrap_or_default())
    }

    async fn whole_status(&self) -> Result<v1::GetStatusResponse, Status> {
        let request = v1::GetStatusRequest {
            cluster: self.cluster_id(),
            with_closed_incidents: true,
        };
        Ok(self
            .services
            .query()
            .get_status(request)
            .await?
            .into_inner())
    }

    async fn now(&self, shows_people: bool) -> Result<RenderedPage, Status> {
        let mut response = self.whole_status().await?;
        let mut status = response.clusters.pop().unwrap_or_default();
        let mut take_downs = self.take_downs();

        let request = v1::ListLeasesRequest {
            cluster: self.cluster_id(),
        };
        // Listing the maintenance leases fails while another collector also claims the cluster.
        // Show none then.
        let leases = self.services.gate().list_leases(request).await;
        let mut leases = leases.map_or_else(|_| Vec::new(), |listed| listed.into_inner().leases);
        if !shows_people {
            hide_people(&mut leases, &mut status, &mut take_downs);
        }
        let outlook = self.outlook.as_deref();
        let (no_cabling, no_measures) = (Cabling::default(), LinkMeasures::default());
        let page = NowPage {
            context: self.context(),
            status: &status,
            collector_incidents: &response.collector_incidents,
            take_downs: &take_downs,
            risks: outlook.and_then(|outlook| outlook.risks.as_ref().ok()),
            cabling: outlook.map_or(&no_cabling, |outlook| &outlook.cabling),
            measures: outlook.map_or(&no_measures, |outlook| &outlook.measures),
            leases: &leases,
            shows_people,
        };
        Ok(if shows_people {
            rendered(&page)
        } else {
            rendered(&WallPage(page))
        })
    }

    async fn what_if(
        &self,
        words: &[String],
        memory: &mut PageMemory,
    ) -> Result<RenderedPage, Status> {
        let status = self.status().await?;
        let outlook = self.outlook()?;
        let failures = failure::from_words(words);
        let is_new = |played: &PlayedWhatIf| played.of_outlook == outlook.judged();
        let played = match memory.played.take().filter(is_new) {
            Some(played) => played,
            None => self.play(&failures, outlook.judged()).await,
        };
        let page = rendered(&WhatIfPage {
            context: self.context(),
            status: &status,
            cabling: &outlook.cabling,
            failures: &failures,
            played: played.answer.as_ref().map_err(Status::message),
            one_more: &played.one_more,
            risks: outlook.risks.as_ref().ok(),
        });
        // Do not cache a rate limit error: the next attempt may succeed.
        let is_busy = |status: &Status| status.code() == Code::ResourceExhausted;
        let is_answered = !played.answer.as_ref().is_err_and(is_busy);
        memory.played = is_answered.then_some(played);
        Ok(page)
    }

    async fn play(&self, failures: &[v1::Failure], of_outlook: Instant) -> PlayedWhatIf {
        let request = v1::WhatIfRequest {
            cluster: self.cluster_id(),
            failures: failures.to_vec(),
        };
        let answer = self.services.query().what_if(request).await;
        let view = self
            .sources
            .as_ref()
            .map(|sources| (sources.view(), sources.keeper.now()));
        let one_more = match (view, &answer) {
            // Without a chosen failure, the page ranks all of them instead.
            (Some((view, now)), Ok(_)) if !failures.is_empty() => {
                let declared = self.declared.clone();
                let failures = failures.to_vec();
                let work = move || one_more(&view, &declared, &failures, now);
                run_blocking(work).await.unwrap_or_default()
            }
            _ => Vec::new(),
        };
        PlayedWhatIf {
            of_outlook,
            answer: answer.map(tonic::Response::into_inner),
            one_more,
        }
    }

    async fn thing(
        &self,
        thing: TakeDownTarget,
        memory: &mut PageMemory,
    ) -> Result<RenderedPage, Status> {
        let status = self.status().await?;
        let outlook = self.outlook()?;
        let known = outlook
            .take_downs()
            .into_iter()
            .find(|it| it.target == thing);
        let known = known.ok_or_else(|| {
            Status::not_found(format!("the cluster has no node {:?}", thing.name()))
        })?;
        let answer = match known.answer {
            TakeDownAnswer::Ask => TakeDownAnswer::Verdict(self.ask(&thing, memory).await?),
            known => known,
        };
        let history = match &thing {
            TakeDownTarget::Node(name) => {
                let request = v1::ListHistoryRequest {
                    node: name.clone(),
                    last: Some(HISTORY_LINES),
                    ..v1::ListHistoryRequest::default()
                };
                self.history(request).await?
            }
            TakeDownTarget::Switch { .. } => Vec::new(),
        };
        Ok(rendered(&ThingPage {
            context: self.context(),
            status: &status,
            take_down: &TakeDown {
                target: thing,
                answer,
            },
            cabling: &outlook.cabling,
            history: &history,
        }))
    }

    /// Checks whether a node or switch is safe to take down. This includes querying Ceph, as
    /// `quorate check` does.
    async fn ask(
        &self,
        thing: &TakeDownTarget,
        memory: &mut PageMemory,
    ) -> Result<v1::Verdict, Status> {
        if let Some((asked, verdict)) = &memory.asked
            && asked.elapsed() < ASKED_FOR
        {
            return Ok(verdict.clone());
        }
        let mut request = v1::CheckRequest {
            cluster: self.cluster_id(),
            ..v1::CheckRequest::default()
        };
        match thing {
            TakeDownTarget::Node(name) => request.nodes.push(name.clone()),
            TakeDownTarget::Switch { id, .. } => request.switches.push(id.clone()),
        }
        let asked = Instant::now();
        let verdict = self.services.gate().check(request).await?.into_inner();
        memory.asked = Some((asked, verdict.clone()));
        Ok(verdict)
    }

    async fn incident(&self, number: u64) -> Result<RenderedPage, Status> {
        let status = self.status().await?;
        let incident = status.incident(number).ok_or_else(|| {
            Status::not_found(format!(
                "incident {number} does not exist, or is no longer kept"
            ))
        })?;
        let history = self.history(v1::ListHistoryRequest {
            since_unix_ms: Some(incident.opened_unix_ms - BEFORE_INCIDENT_MS),
            ..v1::ListHistoryRequest::default()
        });
        Ok(rendered(&IncidentPage {
            context: self.context(),
            status: &status,
            incident,
            history: &history.await?,
        }))
    }

    /// Renders the maintenance page. After a submission, `wanted` has the form's values and
    /// `answer` the result.
    pub(super) async fn maintenance(
        &self,
        wanted: &BeginForm,
        answer: Option<&v1::LeaseResponse>,
    ) -> Result<RenderedPage, Status> {
        let request = v1::ListLeasesRequest {
            cluster: self.cluster_id(),
        };
        let leases = self.services.gate().list_leases(request).await?;
        let (cluster, is_watch) = (self.cluster_id(), true);
        let request = v1::GetRolloutRequest { cluster, is_watch };
        let rollout = self.services.gate().get_rollout(request).await.ok();
        Ok(rendered(&MaintenancePage {
            context: self.context(),
            leases: &leases.into_inner(),
            rollout: rollout.as_ref().map(tonic::Response::get_ref),
            targets: &self.things(),
            wanted,
            answer,
        }))
    }

    async fn history(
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

fn rendered(page: &dyn Page) -> RenderedPage {
    RenderedPage {
        title: page.title(),
        layout: page.layout(),
        regions: page.regions(),
        forms: page.forms(),
        links: Links::default(),
        clusters: Vec::new(),
        cluster: None,
        can_act: false,
        code: StatusCode::OK,
        made: Instant::now(),
    }
}
