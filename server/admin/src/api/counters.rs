//! Serves the operations on counters, which also need the reservations and the other members.

use tollgate_admin_api::{op, view};

use super::Api;
use crate::counters::{Search, SortBy, usage};
use crate::error::ApiResult;
use crate::request::{Call, Handle, parse_counter_key};
use crate::{limits, reservations};

impl Handle<op::ListLimits> for &Api {
    async fn handle(self, op: op::ListLimits, _: &Call) -> ApiResult<view::Limits> {
        Ok(limits::find(&self.node.decider.active(), op.domain.as_deref(), op.path.as_deref()))
    }
}

impl Handle<op::FindCounters> for &Api {
    async fn handle(self, op: op::FindCounters, _: &Call) -> ApiResult<view::Counters> {
        Ok(self.find_counters(Search::new(op)?).await?)
    }
}

impl Handle<op::TopCounters> for &Api {
    async fn handle(self, op: op::TopCounters, _: &Call) -> ApiResult<view::Counters> {
        let by = if op.by.as_deref() == Some("fill") { SortBy::Fill } else { SortBy::Hits };
        Ok(self.counters().top(by, op.n).await?)
    }
}

impl Handle<op::ShowCounter> for &Api {
    async fn handle(self, op: op::ShowCounter, _: &Call) -> ApiResult<view::CounterRow> {
        let key = parse_counter_key(&op.key)?;
        match self.counters().show(key).await? {
            Some(row) => Ok(row),
            None => Err(self.counters().not_found(key, &op.key).await),
        }
    }
}

impl Handle<op::ResetCounter> for &Api {
    async fn handle(self, op: op::ResetCounter, call: &Call) -> ApiResult<view::Reset> {
        let key = parse_counter_key(&op.key)?;
        let write = call.write(op.dry_run);
        let Some(reset) = self.counters().reset(write, key).await? else {
            return Err(self.counters().not_found(key, &op.key).await);
        };
        let view::ReservationsReleased { released, more, .. } = match op.release {
            true => reservations::release_counter(&self.node.decider, write, &op.key).await?,
            false => view::ReservationsReleased::default(),
        };
        Ok(view::Reset { reset, dry_run: op.dry_run, released, more })
    }
}

impl Handle<op::Usage> for &Api {
    async fn handle(self, op: op::Usage, _: &Call) -> ApiResult<view::Usage> {
        usage::page(self.counters(), op, usage::PAGE_ROWS).await
    }
}
