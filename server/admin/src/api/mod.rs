//! Dispatches admin API calls to their handlers.
//!
//! It trusts its caller: the endpoint's role is checked beforehand ([`crate::listener::Admin`]).

#[cfg(test)]
mod audit_tests;
#[cfg(test)]
mod lists_tests;

use std::sync::Arc;

use http::header::CACHE_CONTROL;
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{ReservationsReleased, Reset};
use tollgate_core::escape;
use tollgate_core::key::Key;
use tollgate_core::time::Monotonic;
use tollgate_listen::state::HealthState;
use tollgate_proto::ratelimit;
use tollgate_registry::Registry;
use tollgate_registry::access::{AccessControl, Actor, Caller};
use tollgate_reload::ConfigStatus;
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::AttachedEdges;
use tollgate_service::http::FullResponse;
use tollgate_service::respond;

use crate::activity::Feed;
use crate::cluster::ClusterAdmin;
use crate::codes;
use crate::counters::{self, ROWS_MAX, Search, SortBy};
use crate::endpoints::{AdminOp, EndpointMatch};
use crate::error::ApiError;
use crate::explain::rate_limit;
use crate::explain::request;
use crate::keys::parse_body;
use crate::limits;
use crate::query::Query;
use crate::status::{self, ListenerRegistry};
use crate::tokens;
use crate::warnings;

/// The default page size.
pub(crate) const ROWS_DEFAULT: usize = 100;

/// The default length of a top list.
pub(crate) const TOP_ROWS_DEFAULT: usize = 20;

/// The API's dependencies.
pub struct ApiParts {
    /// The node's name for operators: the member's, or else its host's.
    pub name: String,
    /// The source of limits and counters.
    pub decider: Arc<Decider>,
    /// The most that a request to explain may hold.
    pub bounds: ratelimit::Bounds,
    /// The most that the ledger may hold.
    pub ledger: tollgate_config::Ledger,
    /// Whether the node takes traffic.
    pub state: HealthState,
    /// The state of the configuration.
    pub config: ConfigStatus,
    /// The admin tokens.
    pub access: Arc<AccessControl>,
    /// API keys and revocations.
    pub registry: Arc<Registry>,
    /// The cluster; `None` on a single node.
    pub cluster: Option<Arc<dyn ClusterAdmin>>,
    /// The attached standalone edges.
    pub attached: Arc<AttachedEdges>,
}

/// The admin API.
pub struct Api {
    pub(crate) name: String,
    /// Differs on each start.
    pub(crate) instance: u64,
    pub(crate) feed: Feed,
    pub(crate) decider: Arc<Decider>,
    pub(crate) bounds: ratelimit::Bounds,
    pub(crate) ledger: tollgate_config::Ledger,
    pub(crate) state: HealthState,
    pub(crate) config: ConfigStatus,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) cluster: Option<Arc<dyn ClusterAdmin>>,
    pub(crate) attached: Arc<AttachedEdges>,
    pub(crate) listeners: ListenerRegistry,
    pub(crate) started: Monotonic,
}

impl Api {
    /// An API whose node starts now.
    pub fn new(parts: ApiParts) -> Self {
        Self {
            name: parts.name,
            // Without randomness a reader misses a restarted node's first decisions.
            instance: getrandom::u64().unwrap_or_default(),
            feed: Feed::default(),
            started: parts.decider.clock().monotonic(),
            decider: parts.decider,
            bounds: parts.bounds,
            ledger: parts.ledger,
            state: parts.state,
            config: parts.config,
            access: parts.access,
            registry: parts.registry,
            cluster: parts.cluster,
            attached: parts.attached,
            listeners: ListenerRegistry::default(),
        }
    }

    /// The node's decider.
    pub(crate) fn decider(&self) -> &Decider {
        &self.decider
    }

    /// The state that probes report.
    pub(crate) fn state(&self) -> &HealthState {
        &self.state
    }

    /// Where listeners register.
    pub fn listeners(&self) -> &ListenerRegistry {
        &self.listeners
    }

    /// The lines of `/rlconfig`.
    pub(crate) fn rlconfig(&self) -> String {
        limits::rlconfig(&self.decider.active().limits, &self.config.snapshot())
    }

    /// The lines of `/stats`; `rendered` are all metrics as text.
    pub(crate) fn stats(&self, rendered: &str) -> String {
        let own = status::stats(&status::status(self), rendered);
        own + &self.decider.statistics().lines(self.config.snapshot().loads())
    }

    /// Handles an authorized call. Only ledger and cluster endpoints ever wait.
    pub(crate) async fn handle(
        &self,
        matched: &EndpointMatch,
        query: &str,
        body: &[u8],
        caller: &Caller,
    ) -> FullResponse {
        let (id, actor) = (matched.param.as_str(), &caller.actor);
        let result = match matched.endpoint.op {
            op if let Err(refusal) = self.refuse_at_agent(op) => Err(refusal),
            AdminOp::ListLimits => self.limits(query),
            AdminOp::FindCounters => self.find(query).await,
            AdminOp::TopCounters => self.top(query),
            AdminOp::ShowCounter => self.show(id, query),
            AdminOp::ResetCounter => self.reset(id, query, actor).await,
            AdminOp::Explain => self.explain(query, body).await,
            AdminOp::ExplainRequest => self.explain_request(query, body).await,
            AdminOp::Status => self.status(query),
            AdminOp::Activity => self.activity(query).await.map(|activity| json(&activity)),
            AdminOp::Cluster => hashes(query).and_then(|hashes| Ok(json(&self.cluster(hashes)?))),
            AdminOp::ChangeCluster => match dry_run(query) {
                Ok(dry) => {
                    self.change_cluster(actor, body, dry).await.map(|changed| json(&changed))
                }
                Err(error) => Err(error),
            },
            AdminOp::Whoami => no_params(query, || Ok(json(&tokens::whoami(caller)))),
            AdminOp::ListTokens => no_params(query, || Ok(json(&tokens::list(&self.access)))),
            _ => self.handle_records(matched, query, body, actor).await,
        };
        result.unwrap_or_else(|error| error.to_response())
    }

    /// Handles calls about tokens, reservations, API keys, revocations and usage.
    async fn handle_records(
        &self,
        matched: &EndpointMatch,
        query: &str,
        body: &[u8],
        actor: &Actor,
    ) -> Result<FullResponse, ApiError> {
        let id = matched.param.as_str();
        Ok(match matched.endpoint.op {
            AdminOp::CreateToken => {
                json_no_store(&tokens::create(&self.access, actor, body, dry_run(query)?).await?)
            }
            AdminOp::RevokeToken => {
                json(&tokens::revoke(&self.access, actor, id, dry_run(query)?).await?)
            }
            AdminOp::CreateDashboardLink => {
                json_no_store(&self.create_dashboard_link(actor, body, dry_run(query)?)?)
            }
            AdminOp::ListReservations => json(&self.reservations(query)?),
            AdminOp::Release => {
                let what = "a release is {ids}, or any of {contains, key, address, lasts_seconds}";
                json(&self.release(actor, parse_body(body, what)?, dry_run(query)?).await?)
            }
            AdminOp::ListKeys => json(&self.keys(query)?),
            AdminOp::CreateKey => {
                json_no_store(&self.create_key(actor, body, dry_run(query)?).await?)
            }
            AdminOp::ImportKeys => json(&self.import_keys(actor, body, dry_run(query)?).await?),
            AdminOp::ShowKey => no_params(query, || Ok(json(&self.show_key(id)?)))?,
            AdminOp::ChangeKey => json(&self.change_key(actor, id, body, dry_run(query)?).await?),
            AdminOp::RotateKey => {
                json_no_store(&self.rotate_key(actor, id, body, dry_run(query)?).await?)
            }
            AdminOp::DeleteKey => json(&self.delete_key(actor, id, dry_run(query)?).await?),
            AdminOp::ListRevocations => json(&self.revocations(query)?),
            AdminOp::Revoke => json(&self.revoke(actor, body, dry_run(query)?).await?),
            AdminOp::Unrevoke => json(&self.unrevoke(actor, id, dry_run(query)?).await?),
            AdminOp::Usage => json(&self.usage(query).await?),
            AdminOp::ListRollouts => json(&self.rollouts(query)?),
            AdminOp::ChangeRollout => {
                json(&self.change_rollout(actor, id, body, dry_run(query)?).await?)
            }
            _ => return Err(ApiError::internal("no such call".to_owned())),
        })
    }

    fn limits(&self, query: &str) -> Result<FullResponse, ApiError> {
        let query = Query::parse(query, &["domain", "path"])?;
        let (active, domain, path) =
            (self.decider.active(), query.text("domain"), query.text("path"));
        let mut limits = limits::list(&active.limits, domain, path);
        limits.warnings.extend(domain.and_then(|domain| warnings::domain(&active, domain)));
        limits.warnings.extend(path.and_then(|path| warnings::limit_path(&active, path)));
        Ok(json(&limits))
    }

    async fn find(&self, query: &str) -> Result<FullResponse, ApiError> {
        let query = Query::parse(query, &["domain", "contains", "over", "limit", "after"])?;
        let search = Search {
            domain: query.text("domain").map(str::to_owned),
            contains: query.text("contains").map(str::to_owned),
            over: query.flag("over")?,
            after: query.text("after").map(parse_counter_key).transpose()?,
            limit: query.count("limit", ROWS_DEFAULT, ROWS_MAX)?,
            ..Search::default()
        };
        Ok(json(&self.find_counters(search).await))
    }

    fn top(&self, query: &str) -> Result<FullResponse, ApiError> {
        let query = Query::parse(query, &["by", "n"])?;
        let by = match query.text("by") {
            None | Some("hits") => SortBy::Hits,
            Some("fill") => SortBy::Fill,
            Some(other) => {
                let message = format!("`by` is hits or fill, not `{other}`");
                return Err(ApiError::bad_request(message));
            }
        };
        let count = query.count("n", TOP_ROWS_DEFAULT, ROWS_MAX)?;
        Ok(json(&counters::top(&self.decider, &self.registry, by, count)))
    }

    fn show(&self, text: &str, query: &str) -> Result<FullResponse, ApiError> {
        Query::parse(query, &[])?;
        let key = parse_counter_key(text)?;
        let row = counters::show(&self.decider, &self.registry, key);
        Ok(json(&row.ok_or_else(|| self.no_counter(key, text))?))
    }

    async fn reset(
        &self,
        text: &str,
        query: &str,
        actor: &Actor,
    ) -> Result<FullResponse, ApiError> {
        let (key, query) =
            (parse_counter_key(text)?, Query::parse(query, &["dry_run", "release"])?);
        let (dry_run, release) = (query.flag("dry_run")?, query.flag("release")?);
        let reset = match dry_run {
            true => counters::show(&self.decider, &self.registry, key),
            false => counters::reset(&self.decider, &self.registry, key, actor).await?,
        };
        let reset = reset.ok_or_else(|| self.no_counter(key, text))?;
        let ReservationsReleased { released, more, .. } = match release {
            true => self.release_counter(actor, text, dry_run).await?,
            false => ReservationsReleased::default(),
        };
        Ok(json(&Reset { reset, dry_run, released, more }))
    }

    /// A reservation charges nothing, so what it holds may be all that there is of a counter.
    fn no_counter(&self, key: Key, text: &str) -> ApiError {
        let message = match self.decider.ledger().held(key, self.decider.now()) {
            0 => format!("no counter {text}: it may have expired or been reset"),
            held => format!(
                "nothing is counted in {text}, but reservations hold {held} hits of it: `tollgate \
                 reservations list --key {text}` shows them, and `release` frees them"
            ),
        };
        ApiError::new(codes::NO_COUNTER, message)
    }

    async fn explain(&self, query: &str, body: &[u8]) -> Result<FullResponse, ApiError> {
        Query::parse(query, &[])?;
        Ok(json(&rate_limit::explain(&self.decider, &self.bounds, body).await?))
    }

    async fn explain_request(&self, query: &str, body: &[u8]) -> Result<FullResponse, ApiError> {
        Query::parse(query, &[])?;
        Ok(json(&request::explain(&self.decider, body).await?))
    }

    fn status(&self, query: &str) -> Result<FullResponse, ApiError> {
        Query::parse(query, &[])?;
        Ok(json(&status::status(self)))
    }
}

pub(crate) fn parse_counter_key(text: &str) -> Result<Key, ApiError> {
    parse_key(text).ok_or_else(|| {
        ApiError::bad_request(format!("a key has 32 hexadecimal digits, `{text}` has not"))
    })
}

/// Handles a call that takes no parameters.
fn no_params(
    query: &str,
    respond: impl FnOnce() -> Result<FullResponse, ApiError>,
) -> Result<FullResponse, ApiError> {
    Query::parse(query, &[])?;
    respond()
}

/// Whether the cluster is to be shown with a hash of each group's state.
fn hashes(query: &str) -> Result<bool, ApiError> {
    Query::parse(query, &["hashes"])?.flag("hashes")
}

/// Whether a write is a dry run.
fn dry_run(query: &str) -> Result<bool, ApiError> {
    Query::parse(query, &["dry_run"])?.flag("dry_run")
}

/// A response that must not be cached.
fn json_no_store(created: &impl Serialize) -> FullResponse {
    let mut response = json(created);
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn json(body: &impl Serialize) -> FullResponse {
    match serde_json::to_vec(body) {
        Ok(body) => respond::json(StatusCode::OK, escape::serialized(&body).into_owned()),
        Err(error) => respond::error(codes::INTERNAL, &error.to_string()),
    }
}
