//! Lists and releases open reservations.
//!
//! A search keeps a bounded number of IDs, and copies only what it shows. In a cluster it reads
//! all groups; a release goes to the groups that the reservation's ID names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tollgate_admin_api::op::{self, RESERVATION_SECONDS_MAX, ReleaseRequest};
use tollgate_admin_api::view::{HoldRow, ReservationRow, Reservations, ReservationsReleased};
use tollgate_core::key::{Key, ReservationId};
use tollgate_core::plan::Label;
use tollgate_core::replica::Selection;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent};
use tollgate_service::decide::{CallOptions, DecideError, Decider, Origin, SettleError};
use tollgate_service::ledger::{LedgerView, OpenReservation};
use tollgate_telemetry::time_format;

use crate::codes;
use crate::counters::{format_key, label_contains};
use crate::error::{ApiError, ApiResult};
use crate::known_names;
use crate::request::{Call, Handle, ROWS_MAX, Write, non_empty, parse_counter_key};
use crate::reservation_alias::listed_id;
use crate::top_k::TopK;

/// Reservations released concurrently, so that a cluster batches them.
const RELEASE_BATCH: usize = 64;

/// Pages of reservations that one reset releases, so that it ends even if new ones keep coming.
const COUNTER_RELEASES_MAX: usize = 50;

/// A filter for reservations, and the page to return.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    /// Only reservations on a counter whose label has this text.
    pub(crate) contains: Option<String>,
    /// Only reservations on this counter.
    pub(crate) key: Option<Key>,
    /// Only reservations made by anonymous callers from this origin through this node.
    pub(crate) origin: Option<Origin>,
    /// Only reservations with at least this much time left.
    pub(crate) ttl_min: Duration,
    /// Only reservations after this ID.
    pub(crate) after: Option<ReservationId>,
    /// Rows of the page.
    pub(crate) limit: usize,
}

impl Search {
    fn matches(&self, decider: &Decider, one: &OpenReservation<'_>) -> bool {
        let OpenReservation { reservation, now, .. } = one;
        let held = || reservation.parts.iter().filter(|part| part.is_held);
        let contains = |text: &String| held().any(|part| label_contains(&part.text, text));
        reservation.expiry.since(now.log) >= self.ttl_min
            && self.key.is_none_or(|key| held().any(|part| part.key == key))
            && self.contains.as_ref().is_none_or(contains)
            && self.origin.is_none_or(|from| decider.origin_of(reservation.id) == Some(from))
    }
}

/// One page of matching reservations, by ID.
pub(crate) async fn find(decider: &Decider, search: &Search) -> Result<Reservations, DecideError> {
    let ledger = decider.ledger().read(Selection::Reservations).await?;
    let mut first = TopK::new(search.limit);
    ledger.visit_reservations(|one| {
        let id = listed_id(decider, one.reservation.id);
        if search.after.is_none_or(|after| id > after) {
            first.offer(id, || search.matches(decider, one).then_some(id));
        }
    });
    let (ids, has_more) = first.finish();
    let next = ids.last().filter(|_| has_more).map(ToString::to_string);
    Ok(Reservations { reservations: rows(decider, &ledger, &ids.into_iter().collect()), next })
}

/// Releases reservations, a batch at a time, and returns those that were still open.
async fn release_rows(
    decider: &Decider,
    rows: Vec<ReservationRow>,
    actor: &Actor,
) -> Result<Vec<ReservationRow>, DecideError> {
    let listed = rows.iter().filter_map(|row| row.id.parse().ok());
    let mut ids: BTreeMap<ReservationId, _> = listed.map(|id| (id, id)).collect();
    decider.ledger().read(Selection::Reservations).await?.visit_reservations(|one| {
        ids.entry(listed_id(decider, one.reservation.id)).and_modify(|id| *id = one.reservation.id);
    });
    let mut released = Vec::with_capacity(rows.len());
    for rows in rows.chunks(RELEASE_BATCH) {
        let all = rows.iter().cloned().map(|row| release_one(decider, &ids, row, actor));
        // Await all of them, so that each release gets its audit event.
        for one in join_all(all).await {
            released.extend(one?);
        }
    }
    Ok(released)
}

/// `ids` has the real ID for each listed one.
async fn release_one(
    decider: &Decider,
    ids: &BTreeMap<ReservationId, ReservationId>,
    row: ReservationRow,
    actor: &Actor,
) -> Result<Option<ReservationRow>, DecideError> {
    let Some(&id) = row.id.parse().ok().and_then(|id| ids.get(&id)) else { return Ok(None) };
    let log = |write: fn(&AuditEvent<'_>)| {
        let (action, target, label) = (Action::ReservationReleased, &row.id, &label(&row));
        write(&AuditEvent { who: actor, action, target, label, before: &hits(&row), after: &0 });
    };
    let is_in_doubt = |error: &SettleError| match error {
        SettleError::Unavailable(error) => error.may_be_executed(),
        SettleError::Unknown => false,
    };
    let released = decider.cancel(id, CallOptions::default());
    match audit::track(released, is_in_doubt, || log(audit::write_unknown)).await {
        Ok(_) => log(audit::write),
        Err(SettleError::Unknown) => return Ok(None),
        Err(SettleError::Unavailable(error)) => return Err(error),
    }
    Ok(Some(row))
}

/// A page of open reservations.
impl Handle<op::ListReservations> for &Decider {
    async fn handle(self, op: op::ListReservations, _: &Call) -> ApiResult<Reservations> {
        let search = Search {
            contains: op.contains,
            key: op.key.as_deref().map(parse_counter_key).transpose()?,
            origin: op.address.as_deref().map(parse_origin).transpose()?,
            // At most an hour, within both.
            ttl_min: Duration::from_secs(op.lasts_seconds as u64),
            after: op.after.as_deref().map(parse_id).transpose()?,
            limit: op.limit,
        };
        Ok(find(self, &search).await?)
    }
}

impl Handle<op::ReleaseReservations> for &Decider {
    async fn handle(
        self,
        op: op::ReleaseReservations,
        call: &Call,
    ) -> ApiResult<ReservationsReleased> {
        release(self, call.write(op.dry_run), op.body).await
    }
}

/// Releases reservations, or previews that.
pub(crate) async fn release(
    decider: &Decider,
    Write { actor, dry_run }: Write<'_>,
    request: ReleaseRequest,
) -> ApiResult<ReservationsReleased> {
    let found = match (&request.ids[..], has_filter(&request)) {
        ([], true) => find(decider, &search(&request)?).await?,
        // An empty filter must not release everything.
        ([], false) => {
            let message = "no reservations selected: set `ids`, `contains`, `key`, `address` or \
                `lasts_seconds`";
            return Err(ApiError::bad_request(message));
        }
        (ids, false) => {
            Reservations { reservations: open_reservations(decider, ids).await?, next: None }
        }
        (_, true) => {
            let message = "`ids` cannot be combined with `contains`, `key`, `address` or \
                `lasts_seconds`";
            return Err(ApiError::bad_request(message));
        }
    };
    known_names::refuse(warnings(&request).pop())?;
    let released = match dry_run {
        true => found.reservations,
        false => release_rows(decider, found.reservations, actor).await?,
    };
    Ok(ReservationsReleased { released, dry_run, more: found.next.is_some(), warnings: Vec::new() })
}

/// Releases the reservations of one counter, however many calls that takes, or previews that.
pub(crate) async fn release_counter(
    decider: &Decider,
    write: Write<'_>,
    key: &str,
) -> ApiResult<ReservationsReleased> {
    let request = ReleaseRequest { key: key.to_owned(), ..ReleaseRequest::default() };
    let mut all = ReservationsReleased::default();
    for _ in 0..COUNTER_RELEASES_MAX {
        let part = release(decider, write, request.clone()).await?;
        let is_last = write.dry_run || !part.more || part.released.is_empty();
        all.more = part.more;
        all.released.extend(part.released);
        if is_last {
            break;
        }
    }
    Ok(all)
}

/// All that are named; nothing is released if one of them is not open.
async fn open_reservations(decider: &Decider, ids: &[String]) -> ApiResult<Vec<ReservationRow>> {
    if ids.len() > ROWS_MAX {
        let message = format!("`ids` must have at most {ROWS_MAX} entries, found {}", ids.len());
        return Err(ApiError::bad_request(message));
    }
    let ids = ids.iter().map(|text| parse_id(text)).collect::<Result<BTreeSet<_>, _>>()?;
    let ledger = decider.ledger().read(Selection::Reservations).await.map_err(DecideError::from)?;
    let rows = rows(decider, &ledger, &ids);
    let open: BTreeSet<_> = rows.iter().map(|row| row.id.as_str()).collect();
    if let Some(missing) = ids.iter().find(|id| !open.contains(&*id.to_string())) {
        let message = format!(
            "reservation `{missing}` not found; it may have expired, or been committed, cancelled \
             or released"
        );
        return Err(ApiError::new(codes::UNKNOWN_RESERVATION, message));
    }
    Ok(rows)
}

/// Whether any filter field is set.
fn has_filter(request: &ReleaseRequest) -> bool {
    let ReleaseRequest { ids: _, contains, key, address, lasts_seconds } = request;
    [contains, key, address].iter().any(|text| !text.is_empty()) || *lasts_seconds > 0
}

/// Warns of a filter that no reservation can match.
pub(crate) fn warnings(request: &ReleaseRequest) -> Vec<String> {
    let seconds = request.lasts_seconds;
    Vec::from_iter((seconds > RESERVATION_SECONDS_MAX as u64).then(|| {
        format!(
            "`lasts_seconds` {seconds} matches nothing because reservations last at most \
             {RESERVATION_SECONDS_MAX}s; expected seconds, not milliseconds"
        )
    }))
}

/// The filter, for as many as one call releases.
pub(crate) fn search(request: &ReleaseRequest) -> ApiResult<Search> {
    Ok(Search {
        contains: non_empty(request.contains.as_str()).map(str::to_owned),
        key: non_empty(request.key.as_str()).map(parse_counter_key).transpose()?,
        origin: non_empty(request.address.as_str()).map(parse_origin).transpose()?,
        ttl_min: Duration::from_secs(request.lasts_seconds),
        after: None,
        limit: ROWS_MAX,
    })
}

pub(crate) fn parse_id(text: &str) -> ApiResult<ReservationId> {
    text.parse().map_err(|_| {
        ApiError::bad_request(format!(
            "invalid reservation ID `{text}`: expected 32 lowercase hexadecimal digits"
        ))
    })
}

fn parse_origin(text: &str) -> ApiResult<Origin> {
    let address = text.strip_suffix("/64").unwrap_or(text).parse::<IpAddr>();
    address.map(Origin::from).map_err(|_| {
        ApiError::bad_request(format!("invalid `address`: expected an IP address, found `{text}`"))
    })
}

/// The rows of those that are open, with the holds of all groups merged. Each has the ID, listed or
/// real, by which `ids` names it.
fn rows(
    decider: &Decider,
    ledger: &LedgerView<'_>,
    ids: &BTreeSet<ReservationId>,
) -> Vec<ReservationRow> {
    let mut rows: BTreeMap<ReservationId, ReservationRow> = BTreeMap::new();
    ledger.visit_reservations(|one| {
        let (reservation, now) = (one.reservation, one.now);
        let names = [listed_id(decider, reservation.id), reservation.id];
        let Some(id) = names.into_iter().find(|name| ids.contains(name)) else { return };
        let row = rows.entry(id).or_insert_with(|| ReservationRow {
            id: id.to_string(),
            ends_after_seconds: time_format::seconds(reservation.expiry.since(now.log)),
            address: decider.origin_of(reservation.id).map(|origin| origin.to_string()),
            holds: Vec::new(),
            request: reservation.is_admission(),
        });
        row.holds.extend(one.holds().map(|(part, hits)| HoldRow {
            key: format_key(part.key),
            label: Label::printable(&part.text),
            hits,
            concurrent: part.quota.is_concurrent(),
        }));
    });
    rows.into_values().collect()
}

fn hits(row: &ReservationRow) -> u64 {
    row.holds.iter().fold(0, |sum: u64, hold| sum.saturating_add(hold.hits))
}

/// The first counter of which it holds something, and how many more there are.
fn label(row: &ReservationRow) -> String {
    match &row.holds[..] {
        [] => audit::NOTHING.to_owned(),
        [only] => only.label.clone(),
        [first, rest @ ..] => format!("{} and {} more", first.label, rest.len()),
    }
}

#[cfg(test)]
mod tests;
