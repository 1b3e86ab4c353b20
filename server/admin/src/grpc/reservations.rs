//! Reservations over gRPC: converts messages to and from the JSON API's types.

use std::time::Duration;

use tollgate_admin_api::view::{HoldRow, ReservationRow, Reservations, ReservationsReleased};
use tollgate_proto::v1::{
    self, Hold, ListReservationsRequest, ListReservationsResponse, ReleaseReservationsRequest,
    ReleaseReservationsResponse, Reservation, ReservationFilter,
};
use tollgate_registry::access::Actor;

use crate::api::Api;
use crate::error::ApiError;
use crate::reservations::{self, ReleaseRequest, Search};

impl Api {
    pub(crate) fn grpc_list_reservations(
        &self,
        message: ListReservationsRequest,
        count: usize,
    ) -> Result<ListReservationsResponse, ApiError> {
        let after =
            reservations::non_empty(&message.page_token).map(reservations::parse_id).transpose()?;
        let filter = request(message.filter, Vec::new());
        let search = Search { after, limit: count, ..filter.search()? };
        let Reservations { reservations, next } = reservations::find(&self.decider, &search);
        Ok(ListReservationsResponse {
            reservations: reservations.into_iter().map(reservation).collect(),
            next_page_token: next.unwrap_or_default(),
            warnings: filter.warnings(),
        })
    }

    pub(crate) async fn grpc_release(
        &self,
        actor: &Actor,
        message: ReleaseReservationsRequest,
    ) -> Result<ReleaseReservationsResponse, ApiError> {
        let ReleaseReservationsRequest { ids, filter, dry_run } = message;
        let ReservationsReleased { released, more, warnings, .. } =
            self.release(actor, request(filter, ids), dry_run).await?;
        let released = released.into_iter().map(reservation).collect();
        Ok(ReleaseReservationsResponse { released, more, warnings })
    }
}

fn request(filter: Option<ReservationFilter>, ids: Vec<String>) -> ReleaseRequest {
    let ReservationFilter { contains, key, address, lasts_seconds } = filter.unwrap_or_default();
    ReleaseRequest { ids, contains, key, address, lasts_seconds }
}

fn reservation(row: ReservationRow) -> Reservation {
    let ReservationRow { id, ends_after_seconds, address, holds } = row;
    let ends_after = Duration::try_from_secs_f64(ends_after_seconds).ok().map(v1::to_duration);
    let hold = |HoldRow { key, label, hits }| Hold { key, label, hits };
    let holds = holds.into_iter().map(hold).collect();
    Reservation { id, ends_after, address: address.unwrap_or_default(), holds }
}
