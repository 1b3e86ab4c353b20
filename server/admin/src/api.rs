//! The admin API: what a path and a method do.
//!
//! It trusts its caller: who may call is decided before, by the verb's role ([`crate::listener::Admin`]).

use std::sync::Arc;

use http::header::CACHE_CONTROL;
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use tollgate_api::query::parse_key;
use tollgate_api::view::Reset;
use tollgate_core::key::Key;
use tollgate_core::time::Monotonic;
use tollgate_listen::state::State;
use tollgate_proto::ratelimit;
use tollgate_registry::Registry;
use tollgate_registry::access::{Access, Caller, Who};
use tollgate_reload::ConfigStatus;
use tollgate_service::decide::{Decider, Unavailable};
use tollgate_service::edges::Attached;
use tollgate_service::error::CallError;
use tollgate_service::http::{Answer, answer};
use tollgate_service::native::Failure;
use tonic::Code;

use super::cluster::Operated;
use super::counters::{self, By, ROWS_MAX, Search};
use super::figures::{self, Listening};
use super::keys::read;
use super::query::Query;
use super::reservations::ReleaseRequest;
use super::verbs::{Does, Found};
use super::{authorization, explain, limits, tokens};

/// Rows of a page where the caller does not say.
pub(super) const ROWS: usize = 100;

/// Rows of a top list where the caller does not say.
pub(super) const TOP_ROWS: usize = 20;

/// What the API is made of.
pub struct Parts {
    /// Whose limits and counters are shown.
    pub decider: Arc<Decider>,
    /// The most that a request to explain may hold.
    pub bounds: ratelimit::Bounds,
    /// The most that the ledger may hold.
    pub ledger: tollgate_config::Ledger,
    /// Whether the node takes traffic.
    pub state: State,
    /// The state of the configuration.
    pub config: ConfigStatus,
    /// Whose tokens are made and revoked.
    pub access: Arc<Access>,
    /// API keys and revocations.
    pub registry: Arc<Registry>,
    /// The cluster; absent on a node that counts alone.
    pub cluster: Option<Arc<dyn Operated>>,
    /// Edges that stand apart.
    pub attached: Arc<Attached>,
}

/// Answers operators.
pub struct Api {
    pub(super) decider: Arc<Decider>,
    pub(super) bounds: ratelimit::Bounds,
    pub(super) ledger: tollgate_config::Ledger,
    pub(super) state: State,
    pub(super) config: ConfigStatus,
    pub(super) access: Arc<Access>,
    pub(super) registry: Arc<Registry>,
    pub(super) cluster: Option<Arc<dyn Operated>>,
    pub(super) attached: Arc<Attached>,
    pub(super) listening: Listening,
    pub(super) started: Monotonic,
}

/// Why a call was not answered.
#[derive(Debug)]
pub(super) struct Refused {
    status: StatusCode,
    reason: &'static str,
    message: String,
}

impl Refused {
    pub(super) fn bad_request(message: String) -> Self {
        Self { status: StatusCode::BAD_REQUEST, reason: "bad_request", message }
    }

    pub(super) fn unavailable(reason: &'static str, message: String) -> Self {
        Self { status: StatusCode::SERVICE_UNAVAILABLE, reason, message }
    }

    pub(super) fn not_found(reason: &'static str, message: String) -> Self {
        Self { status: StatusCode::NOT_FOUND, reason, message }
    }

    pub(super) fn conflict(message: String) -> Self {
        Self { status: StatusCode::CONFLICT, reason: "conflict", message }
    }

    pub(super) fn forbidden(message: String) -> Self {
        Self { status: StatusCode::FORBIDDEN, reason: "permission_denied", message }
    }

    /// The same about one part of what was asked.
    pub(super) fn at(self, place: &str) -> Self {
        Self { message: format!("{place}: {}", self.message), ..self }
    }

    /// All of them in one, if there are any; `most` of them in words.
    pub(super) fn all(refused: Vec<Self>, most: usize) -> Option<Self> {
        let (count, mut all) = (refused.len(), refused.into_iter());
        let first = all.next()?;
        let rest = all.take(most.saturating_sub(1)).map(|other| other.message);
        let mut messages: Vec<_> = std::iter::once(first.message).chain(rest).collect();
        if count > most {
            messages.push(format!("and {} more", count - most));
        }
        Some(Self { message: messages.join("; "), ..first })
    }

    pub(super) fn internal(message: String) -> Self {
        Self { status: StatusCode::INTERNAL_SERVER_ERROR, reason: "internal", message }
    }
}

/// The same over gRPC.
impl From<Refused> for Failure {
    fn from(Refused { status, reason, message }: Refused) -> Self {
        let code = match status {
            StatusCode::BAD_REQUEST => Code::InvalidArgument,
            StatusCode::FORBIDDEN => Code::PermissionDenied,
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT => Code::FailedPrecondition,
            StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            _ => Code::Internal,
        };
        Self::Managed { reason, code, message }
    }
}

impl From<Unavailable> for Refused {
    fn from(error: Unavailable) -> Self {
        let status = CallError::Unavailable(error).http_status();
        Self { status, reason: error.word(), message: error.to_string() }
    }
}

impl Api {
    /// An API whose node starts now.
    pub fn new(parts: Parts) -> Self {
        let Parts { decider, bounds, ledger, state, config, access, registry, cluster, attached } =
            parts;
        let started = decider.clock().monotonic();
        let listening = Listening::default();
        Self {
            decider,
            bounds,
            ledger,
            state,
            config,
            access,
            registry,
            cluster,
            attached,
            listening,
            started,
        }
    }

    /// Whose figures are shown.
    pub(crate) fn decider(&self) -> &Decider {
        &self.decider
    }

    /// What probes are told.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Where to tell of listeners.
    pub fn listening(&self) -> &Listening {
        &self.listening
    }

    /// The lines of `/rlconfig`.
    pub(crate) fn rlconfig(&self) -> String {
        limits::rlconfig(&self.decider.active().limits, &self.config.snapshot())
    }

    /// The lines of `/stats`; `rendered` are all metrics as text.
    pub(crate) fn stats(&self, rendered: &str) -> String {
        let own = figures::stats(&figures::status(self), rendered);
        own + &self.decider.statistics().lines(self.config.snapshot().loads())
    }

    /// Answers a call of a verb, by a caller who may make it. Only verbs that are about the ledger
    /// or the cluster are ever waited for.
    pub(crate) async fn answer(
        &self,
        found: &Found,
        query: &str,
        body: &[u8],
        caller: &Caller,
    ) -> Answer {
        let (open, who) = (found.open.as_str(), &caller.who);
        let answered = match found.verb.does {
            Does::ListLimits => self.limits(query),
            Does::FindCounters => self.find(query),
            Does::TopCounters => self.top(query),
            Does::ShowCounter => self.show(open, query),
            Does::ResetCounter => self.reset(open, query, who).await,
            Does::Explain => self.explain(query, body).await,
            Does::ExplainRequest => self.explain_request(query, body).await,
            Does::Status => self.status(query),
            Does::Cluster => hashes(query).and_then(|hashes| Ok(write(&self.cluster(hashes)?))),
            Does::ChangeCluster => match dry_run(query) {
                Ok(dry) => self.change_cluster(who, body, dry).await.map(|changed| write(&changed)),
                Err(wrong) => Err(wrong),
            },
            Does::Whoami => whole(query, || Ok(write(&tokens::whoami(caller)))),
            Does::ListTokens => whole(query, || Ok(write(&tokens::list(&self.access)))),
            _ => self.answer_of_records(found, query, body, who).await,
        };
        answered.unwrap_or_else(|Refused { status, reason, message }| {
            answer::error(status, reason, &message)
        })
    }

    /// Answers a call about tokens, reservations, API keys, revocations and what they have spent.
    async fn answer_of_records(
        &self,
        found: &Found,
        query: &str,
        body: &[u8],
        who: &Who,
    ) -> Result<Answer, Refused> {
        let id = found.open.as_str();
        Ok(match found.verb.does {
            Does::CreateToken => {
                secret(&tokens::create(&self.access, who, body, dry_run(query)?).await?)
            }
            Does::RevokeToken => {
                write(&tokens::revoke(&self.access, who, id, dry_run(query)?).await?)
            }
            Does::ListReservations => write(&self.reservations(query)?),
            Does::Release => {
                let what = "a release is {ids}, or any of {contains, key, address, lasts_seconds}";
                write(&self.release(who, read(body, what)?, dry_run(query)?).await?)
            }
            Does::ListKeys => write(&self.keys(query)?),
            Does::CreateKey => secret(&self.create_key(who, body, dry_run(query)?).await?),
            Does::ImportKeys => write(&self.import_keys(who, body, dry_run(query)?).await?),
            Does::ShowKey => whole(query, || Ok(write(&self.show_key(id)?)))?,
            Does::ChangeKey => write(&self.change_key(who, id, body, dry_run(query)?).await?),
            Does::RotateKey => secret(&self.rotate_key(who, id, body, dry_run(query)?).await?),
            Does::ForgetKey => write(&self.forget_key(who, id, dry_run(query)?).await?),
            Does::ListRevocations => write(&self.revocations(query)?),
            Does::Revoke => write(&self.revoke(who, body, dry_run(query)?).await?),
            Does::Unrevoke => write(&self.unrevoke(who, id, dry_run(query)?).await?),
            Does::Usage => write(&self.usage(query).await?),
            Does::ListRollouts => write(&self.rollouts(query)?),
            Does::ChangeRollout => {
                write(&self.change_rollout(who, id, body, dry_run(query)?).await?)
            }
            _ => return Err(Refused::internal("no such call".to_owned())),
        })
    }

    fn limits(&self, query: &str) -> Result<Answer, Refused> {
        let query = Query::parse(query, &["domain", "path"])?;
        let set = &self.decider.active().limits;
        let limits = limits::list(set, query.text("domain"), query.text("path"));
        Ok(write(&limits))
    }

    fn find(&self, query: &str) -> Result<Answer, Refused> {
        let query = Query::parse(query, &["domain", "contains", "over", "limit", "after"])?;
        let search = Search {
            domain: query.text("domain").map(str::to_owned),
            contains: query.text("contains").map(str::to_owned),
            over: query.switch("over")?,
            after: query.text("after").map(key).transpose()?,
            limit: query.count("limit", ROWS, ROWS_MAX)?,
            tier: None,
        };
        Ok(write(&counters::find(&self.decider, &self.registry, &search)))
    }

    fn top(&self, query: &str) -> Result<Answer, Refused> {
        let query = Query::parse(query, &["by", "n"])?;
        let by = match query.text("by") {
            None | Some("hits") => By::Hits,
            Some("fill") => By::Fill,
            Some(other) => {
                let message = format!("`by` is hits or fill, not `{other}`");
                return Err(Refused::bad_request(message));
            }
        };
        let count = query.count("n", TOP_ROWS, ROWS_MAX)?;
        Ok(write(&counters::top(&self.decider, &self.registry, by, count)))
    }

    fn show(&self, text: &str, query: &str) -> Result<Answer, Refused> {
        Query::parse(query, &[])?;
        let key = key(text)?;
        let row = counters::show(&self.decider, &self.registry, key);
        Ok(write(&row.ok_or_else(|| self.no_counter(key, text))?))
    }

    async fn reset(&self, text: &str, query: &str, who: &Who) -> Result<Answer, Refused> {
        let (key, query) = (key(text)?, Query::parse(query, &["dry_run", "release"])?);
        let (dry_run, release) = (query.switch("dry_run")?, query.switch("release")?);
        let reset = match dry_run {
            true => counters::show(&self.decider, &self.registry, key),
            false => counters::reset(&self.decider, &self.registry, key, who).await?,
        };
        let reset = reset.ok_or_else(|| self.no_counter(key, text))?;
        let released = match release {
            true => {
                let request = ReleaseRequest { key: text.to_owned(), ..Default::default() };
                self.release(who, request, dry_run).await?.released
            }
            false => Vec::new(),
        };
        Ok(write(&Reset { reset, dry_run, released }))
    }

    /// A reservation charges nothing, so what it holds may be all that there is of a counter.
    fn no_counter(&self, key: Key, text: &str) -> Refused {
        let message = match self.decider.ledger().held(key, self.decider.now()) {
            0 => format!("no counter {text}: it may have expired or been reset"),
            held => format!(
                "nothing is counted in {text}, but reservations hold {held} hits of it: `tollgate \
                 reservations list --key {text}` shows them, and `release` frees them"
            ),
        };
        Refused::not_found("no_counter", message)
    }

    async fn explain(&self, query: &str, body: &[u8]) -> Result<Answer, Refused> {
        Query::parse(query, &[])?;
        Ok(write(&explain::explain(&self.decider, &self.bounds, body).await?))
    }

    async fn explain_request(&self, query: &str, body: &[u8]) -> Result<Answer, Refused> {
        Query::parse(query, &[])?;
        Ok(write(&authorization::explain(&self.decider, body).await?))
    }

    fn status(&self, query: &str) -> Result<Answer, Refused> {
        Query::parse(query, &[])?;
        Ok(write(&figures::status(self)))
    }
}

pub(super) fn key(text: &str) -> Result<Key, Refused> {
    parse_key(text).ok_or_else(|| {
        Refused::bad_request(format!("a key has 32 hexadecimal digits, `{text}` has not"))
    })
}

/// Answers a call that takes no parameters.
fn whole(query: &str, answer: impl FnOnce() -> Result<Answer, Refused>) -> Result<Answer, Refused> {
    Query::parse(query, &[])?;
    answer()
}

/// Whether the cluster is to be shown with a hash of each group's state.
fn hashes(query: &str) -> Result<bool, Refused> {
    Query::parse(query, &["hashes"])?.switch("hashes")
}

/// Whether a write is only to say what it would change.
fn dry_run(query: &str) -> Result<bool, Refused> {
    Query::parse(query, &["dry_run"])?.switch("dry_run")
}

/// An answer that nobody on the way may keep.
fn secret(created: &impl Serialize) -> Answer {
    let mut answer = write(created);
    answer.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

fn write(body: &impl Serialize) -> Answer {
    match serde_json::to_vec(body) {
        Ok(body) => answer::json(StatusCode::OK, body),
        Err(error) => {
            let status = StatusCode::INTERNAL_SERVER_ERROR;
            answer::error(status, "internal", &error.to_string())
        }
    }
}
