//! Dispatches the JSON API: parses a call's parameters, runs its handler and encodes the result.

use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;
use tollgate_admin_api::usage_csv;
use tollgate_admin_api::view::{CounterRow, Counters, ReservationsReleased, Reset};
use tollgate_core::escape;
use tollgate_registry::access::Caller;
use tollgate_service::http::FullResponse;
use tollgate_service::respond;

use super::Api;
use crate::clients::{ExportQuery, HistoryQuery};
use crate::counters::{Search, SortBy, usage};
use crate::endpoints::{AdminOp, EndpointMatch};
use crate::error::{ApiError, ApiResult};
use crate::explain::{rate_limit, request};
use crate::keys::KeyFilter;
use crate::request::{
    Query, ROWS_MAX, TOP_ROWS_DEFAULT, Write, parse_body, parse_counter_key, parse_name,
};
use crate::{acme, cluster, codes, dashboard_links, limits, reservations, tokens};

// The shapes of bodies, with which their parse errors begin.
const KEY: &str = "the API key fields `client`, `name`, `user`, `tier`, `roles`, `scopes`, \
    `limits`, `expires_seconds` and `idempotency_key`";
const KEY_CHANGE: &str = "any of the API key fields `name`, `tier`, `roles`, `scopes`, `limits`, \
    `expires_seconds` and `status`";
const RELEASE: &str = "the field `ids`, or any of the filters `contains`, `key`, `address` and \
    `lasts_seconds`";
const BLOCK: &str = "the field `reason`, one of `ip`, `user` and `client`, and optionally \
    `issuer` and `expires_seconds`";
const BLOCKS: &str = "the fields `targets` and `reason`, and optionally `expires_seconds`";
const UNBLOCK: &str =
    "one of the fields `ip`, `user`, `client` and `reason`, and optionally `issuer`";
const CLIENT: &str =
    "the client fields `name`, `tier`, `limits`, `billing_day`, `labels` and `providers`";
const CLIENT_CHANGE: &str =
    "any of the client fields `tier`, `limits`, `billing_day`, `labels`, `providers` and `status`";
const CREDITS: &str = "the fields `limit`, `amount` and `id`, and `client` or `values`";
const PURGE: &str = "the field `limit`, `client` or both";
const ROTATION: &str = "the optional fields `overlap_seconds` and `idempotency_key`";
const REVOCATION: &str = "the field `issuer`, either `token` or `user`, and optionally \
    `issued_before` and `expires_seconds`";

/// Handles an authorized call.
pub(crate) async fn handle(
    api: &Api,
    matched: &EndpointMatch,
    query: &str,
    headers: &HeaderMap,
    body: &[u8],
    caller: &Caller,
) -> FullResponse {
    let call =
        Call { api, op: matched.endpoint.op, id: &matched.param, query, headers, body, caller };
    call.dispatch().await.unwrap_or_else(|error| error.to_response())
}

struct Call<'a> {
    api: &'a Api,
    op: AdminOp,
    /// The path parameter.
    id: &'a str,
    query: &'a str,
    headers: &'a HeaderMap,
    body: &'a [u8],
    caller: &'a Caller,
}

const fn takes_parameters(op: AdminOp) -> bool {
    use AdminOp as Op;
    !matches!(
        op,
        Op::ShowCounter | Op::ShowKey | Op::Explain | Op::ExplainRequest | Op::Dependencies
    ) && !matches!(op, Op::Status | Op::Whoami | Op::ListTokens | Op::ShowClient)
}

impl Call<'_> {
    async fn dispatch(&self) -> ApiResult<FullResponse> {
        use AdminOp as Op;
        let Self { api, op, id, query, body, caller, .. } = *self;
        api.refuse_at_agent(op)?;
        if !takes_parameters(op) {
            Query::parse(query, &[])?;
        }
        api.catch_up(op).await?;
        let (decider, access, keys) = (&api.node.decider, &api.access, api.keys());
        let (revocations, blocks, write) = (api.revocations(), api.blocks(), || self.write());
        Ok(match op {
            Op::ListLimits => json(&limits::find(&decider.active(), query)?),
            Op::FindCounters => json(&api.find_counters(Search::parse(query)?).await?),
            Op::TopCounters => json(&self.top_counters().await?),
            Op::ShowCounter => json(&self.show_counter().await?),
            Op::ResetCounter => json(&self.reset_counter().await?),
            Op::Usage => json(&usage::page(api.counters(), query, usage::PAGE_ROWS).await?),
            Op::ListReservations => json(&reservations::list(decider, query).await?),
            Op::Release => {
                let request = parse_body(body, RELEASE)?;
                json(&reservations::release(decider, write()?, request).await?)
            }
            Op::Explain => json(&rate_limit::explain(decider, &api.bounds, body).await?),
            Op::ExplainRequest => json(&request::explain(decider, body).await?),
            Op::Status => json(&api.node.status()),
            Op::Dependencies => json(&api.dependencies().await?),
            Op::Activity => json(&api.feed.read(query).await?),
            Op::Cluster => self.show_cluster()?,
            Op::ChangeCluster => self.change_cluster().await?,
            Op::Backup => respond::internal(), // The listener streams it.
            Op::Whoami => json(&tokens::whoami(caller)),
            Op::ListTokens => json(&tokens::list(access)),
            Op::CreateToken => json_no_store(&tokens::create(access, write()?, body).await?),
            Op::RevokeToken => json(&tokens::revoke(access, write()?, id).await?),
            Op::CreateDashboardLink => {
                let link = dashboard_links::create(access, api.listeners(), write()?, body)?;
                json_no_store(&link)
            }
            Op::ListKeys => json(&keys.list(&KeyFilter::parse(query)?)),
            Op::ShowKey => json(&keys.show(id)?),
            Op::CreateKey | Op::RotateKey => self.issue_key().await?,
            Op::ImportKeys => json(&keys.import(write()?, body).await?),
            Op::ChangeKey => json(&keys.update(write()?, id, parse_body(body, KEY_CHANGE)?).await?),
            Op::DeleteKey => json(&keys.delete(write()?, id).await?),
            Op::ListRevocations => json(&revocations.list(query)?),
            Op::Revoke => json(&revocations.create(write()?, parse_body(body, REVOCATION)?).await?),
            Op::Unrevoke => json(&revocations.delete(write()?, id).await?),
            Op::ListBlocks => json(&blocks.list(query)?),
            Op::CreateBlock => json(&blocks.create(write()?, parse_body(body, BLOCK)?).await?),
            Op::ImportBlocks => json(&blocks.import(write()?, parse_body(body, BLOCKS)?).await?),
            Op::DeleteBlock => json(&blocks.delete(write()?, id).await?),
            Op::DeleteBlocks => {
                json(&blocks.delete_matching(write()?, parse_body(body, UNBLOCK)?).await?)
            }
            Op::ListClients
            | Op::ShowClient
            | Op::CreateClient
            | Op::ChangeClient
            | Op::UpsertClient
            | Op::DeleteClient
            | Op::ChangeCredits
            | Op::UsageHistory
            | Op::Balances
            | Op::SetClock
            | Op::DeleteUsage => self.dispatch_clients().await?,
            Op::RetryAcme => json(&acme::retry(decider, &api.node.registry, write()?).await?),
            Op::ListRollouts => json(&api.rollouts().list(query)?),
            Op::ChangeRollout => json(&api.rollouts().change(write()?, id, body).await?),
        })
    }

    fn show_cluster(&self) -> ApiResult<FullResponse> {
        let with_hashes = Query::parse(self.query, &["hashes"])?.flag("hashes")?;
        Ok(json(&self.api.cluster()?.view(with_hashes)))
    }

    async fn change_cluster(&self) -> ApiResult<FullResponse> {
        let write = self.write()?;
        Ok(json(&cluster::change(self.api.cluster()?, write, self.body).await?))
    }

    /// Responds with a secret, which must not be cached.
    async fn issue_key(&self) -> ApiResult<FullResponse> {
        let (keys, write) = (self.api.keys(), self.write()?);
        Ok(match self.op {
            AdminOp::RotateKey => json_no_store(
                &keys
                    .rotate(write, self.headers, self.id, parse_body(self.body, ROTATION)?)
                    .await?,
            ),
            _ => {
                json_no_store(&keys.create(write, self.headers, parse_body(self.body, KEY)?).await?)
            }
        })
    }

    async fn dispatch_clients(&self) -> ApiResult<FullResponse> {
        use AdminOp as Op;
        let Self { api, op, id, query, body, .. } = *self;
        let (clients, name, write) = (api.clients(), &parse_name(id)?, || self.write());
        Ok(match op {
            Op::ListClients => json(&clients.list(query)?),
            Op::ShowClient => json(&clients.show(name)?),
            Op::CreateClient => json(&clients.create(write()?, parse_body(body, CLIENT)?).await?),
            Op::ChangeClient => {
                json(&clients.update(write()?, name, parse_body(body, CLIENT_CHANGE)?).await?)
            }
            Op::UpsertClient => {
                json(&clients.upsert(write()?, name, parse_body(body, CLIENT_CHANGE)?).await?)
            }
            Op::DeleteClient => json(&clients.delete(write()?, name).await?),
            Op::ChangeCredits => json(&clients.top_up(write()?, parse_body(body, CREDITS)?).await?),
            Op::SetClock => json(&clients.set_clock(write()?, body).await?),
            Op::DeleteUsage => json(&clients.purge(write()?, parse_body(body, PURGE)?).await?),
            Op::Balances => {
                let query = ExportQuery::parse(query)?;
                let page = clients.balances(&query).await?;
                match query.is_csv {
                    true => csv(usage_csv::write_balances(&page.balances), &page.warnings),
                    false => json(&page),
                }
            }
            _ => {
                let query = HistoryQuery::parse(query)?;
                let history = clients.history(&query).await?;
                match query.export.is_csv {
                    true => csv(usage_csv::write(&history.totals), &history.warnings),
                    false => json(&history),
                }
            }
        })
    }

    /// The options of a write whose only parameter is `dry_run`.
    fn write(&self) -> ApiResult<Write<'_>> {
        let dry_run = Query::parse(self.query, &["dry_run"])?.flag("dry_run")?;
        Ok(Write { actor: &self.caller.actor, dry_run })
    }

    async fn show_counter(&self) -> ApiResult<CounterRow> {
        let (counters, key) = (self.api.counters(), parse_counter_key(self.id)?);
        let Some(row) = counters.show(key).await? else {
            return Err(counters.not_found(key, self.id).await);
        };
        Ok(row)
    }

    async fn top_counters(&self) -> ApiResult<Counters> {
        let query = Query::parse(self.query, &["by", "n"])?;
        let by = match query.text("by") {
            None | Some("hits") => SortBy::Hits,
            Some("fill") => SortBy::Fill,
            Some(other) => {
                return Err(ApiError::bad_request(format!(
                    "`by` must be `hits` or `fill`, found `{other}`"
                )));
            }
        };
        Ok(self.api.counters().top(by, query.count("n", TOP_ROWS_DEFAULT, ROWS_MAX)?).await?)
    }

    async fn reset_counter(&self) -> ApiResult<Reset> {
        let (counters, key) = (self.api.counters(), parse_counter_key(self.id)?);
        let query = Query::parse(self.query, &["dry_run", "release"])?;
        let (dry_run, release) = (query.flag("dry_run")?, query.flag("release")?);
        let write = Write { actor: &self.caller.actor, dry_run };
        let Some(reset) = counters.reset(write, key).await? else {
            return Err(counters.not_found(key, self.id).await);
        };
        let ReservationsReleased { released, more, .. } = match release {
            true => reservations::release_counter(counters.decider, write, self.id).await?,
            false => ReservationsReleased::default(),
        };
        Ok(Reset { reset, dry_run, released, more })
    }
}

/// A response that must not be cached.
fn json_no_store(created: &impl Serialize) -> FullResponse {
    let mut response = json(created);
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn csv(text: String, warnings: &[String]) -> FullResponse {
    let mut response = respond::text(StatusCode::OK, text);
    for warning in warnings {
        let printable = warning.replace(|c: char| !c.is_ascii_graphic(), " ");
        if let Ok(value) = HeaderValue::try_from(printable) {
            response.headers_mut().append("tollgate-warning", value);
        }
    }
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/csv; charset=utf-8"));
    response
}

fn json(body: &impl Serialize) -> FullResponse {
    match serde_json::to_vec(body) {
        Ok(body) => respond::json(StatusCode::OK, escape::serialized(&body).into_owned()),
        Err(error) => respond::error(codes::INTERNAL, &error.to_string()),
    }
}
