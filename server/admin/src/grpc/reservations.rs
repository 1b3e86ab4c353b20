//! Reservations over gRPC: converts messages to and from the JSON API's types.

use std::time::Duration;

use tollgate_admin_api::op::ReleaseRequest;
use tollgate_admin_api::view::{HoldRow, ReservationRow, Reservations, ReservationsReleased};
use tollgate_proto::v1::{
    self, Hold, ListReservationsRequest, ListReservationsResponse, ReleaseReservationsRequest,
    ReleaseReservationsResponse, Reservation, ReservationFilter,
};

use super::{RpcResult, count};
use crate::api::Api;
use crate::request::{Call, ROWS_DEFAULT, non_empty};
use crate::reservations::{self, Search};

pub(super) async fn list(
    api: &Api,
    _: &Call,
    message: ListReservationsRequest,
) -> RpcResult<ListReservationsResponse> {
    let count = count(message.page_size, ROWS_DEFAULT, "page_size")?;
    let after = non_empty(message.page_token.as_str()).map(reservations::parse_id).transpose()?;
    let filter = request(message.filter, Vec::new());
    let search = Search { after, limit: count, ..reservations::search(&filter)? };
    let Reservations { reservations, next } =
        reservations::find(&api.node.decider, &search).await?;
    Ok(ListReservationsResponse {
        reservations: reservations.into_iter().map(reservation).collect(),
        next_page_token: next.unwrap_or_default(),
        warnings: reservations::warnings(&filter),
    })
}

pub(super) async fn release(
    api: &Api,
    call: &Call,
    message: ReleaseReservationsRequest,
) -> RpcResult<ReleaseReservationsResponse> {
    let ReleaseReservationsRequest { ids, filter, dry_run } = message;
    let write = call.write(dry_run);
    let ReservationsReleased { released, more, warnings, .. } =
        reservations::release(&api.node.decider, write, request(filter, ids)).await?;
    let released = released.into_iter().map(reservation).collect();
    Ok(ReleaseReservationsResponse { released, more, warnings })
}

fn request(filter: Option<ReservationFilter>, ids: Vec<String>) -> ReleaseRequest {
    let ReservationFilter { contains, key, address, lasts_seconds } = filter.unwrap_or_default();
    ReleaseRequest { ids, contains, key, address, lasts_seconds }
}

fn reservation(row: ReservationRow) -> Reservation {
    let ReservationRow { id, ends_after_seconds, address, holds, request } = row;
    let ends_after = Duration::try_from_secs_f64(ends_after_seconds).ok().map(v1::to_duration);
    let hold = |HoldRow { key, label, hits, concurrent }| Hold { key, label, hits, concurrent };
    let holds = holds.into_iter().map(hold).collect();
    Reservation { id, ends_after, address: address.unwrap_or_default(), holds, request }
}
