//! Tests of each reason's gRPC code, HTTP status and details.

use tollgate_admin_api::role::Permission;
use tollgate_registry::access::ForbiddenError;

use super::*;

#[test]
fn reasons_map_to_codes_and_details() {
    let malformed = tollgate_proto::v1::FieldErrorKind::Missing.at("subject");
    let table = [
        (DecisionApiError::from(malformed), "bad_request", Code::InvalidArgument, 400),
        (RequestError::unknown_limit("x").into(), "unknown_limit", Code::NotFound, 404),
        (DecisionApiError::UnknownReservation, "unknown_reservation", Code::NotFound, 404),
        (DecisionApiError::NoCounter("0".into()), "no_counter", Code::NotFound, 404),
        (AuthnError::Unknown.into(), "unauthenticated", Code::Unauthenticated, 401),
        (
            ForbiddenError::Permission(Permission::Refund).into(),
            "permission_denied",
            Code::PermissionDenied,
            403,
        ),
        (DecisionApiError::IdempotencyConflict, "idempotency_conflict", Code::AlreadyExists, 409),
        (DecisionApiError::DeadlineExceeded, "deadline_exceeded", Code::DeadlineExceeded, 504),
        (DecisionApiError::IdempotencyFull, "idempotency_full", Code::ResourceExhausted, 503),
        (DecisionApiError::ReservationsFull, "reservations_full", Code::ResourceExhausted, 503),
        (DecisionApiError::OriginFull, "address_full", Code::ResourceExhausted, 429),
        (DecisionApiError::OverBudget(BudgetError), "no_room", Code::ResourceExhausted, 503),
        (DecideError::LedgerFull.into(), "ledger_full", Code::Unavailable, 503),
        (DecideError::NotLoaded.into(), "not_loaded", Code::Unavailable, 503),
        (DecisionApiError::StreamEnded, "stream_ended", Code::Unavailable, 503),
    ];
    for (failure, reason, code, http) in table {
        assert_eq!((failure.reason(), failure.code()), (reason, code));
        assert_eq!(failure.http_status().as_u16(), http, "{reason}");
        let status = Status::from(&failure);
        let details = status.get_error_details();
        let info = details.error_info().unwrap();
        assert_eq!((status.code(), &*info.domain), (code, "tollgate"));
        assert_eq!(info.reason, reason.to_uppercase());
        assert_eq!(info.metadata.get("executed").map(String::as_str), Some("no"), "{reason}");
        assert_eq!(failure.to_check_error().reason, info.reason);
        assert!(!failure.to_check_error().executed);
    }
}

#[test]
fn possible_execution_is_reported() {
    let partly = DecisionApiError::Unavailable { error: DecideError::LedgerFull, executed: true };
    for failure in [DecisionApiError::Internal, partly] {
        let info = Status::from(&failure).get_error_details().error_info().unwrap().clone();
        assert!(info.metadata.is_empty(), "{failure}");
        assert!(failure.to_check_error().executed);
    }
}

#[test]
fn unauthenticated_caller_gets_bearer_challenge() {
    for (failure, expected) in [
        (DecisionApiError::from(AuthnError::MissingFor(Permission::Refund)), Some("Bearer")),
        (AuthnError::Missing.into(), Some("Bearer")),
        (ForbiddenError::Permission(Permission::Refund).into(), None),
    ] {
        let headers = Status::from(&failure).into_http::<()>().into_parts().0.headers;
        let challenge = headers.get("www-authenticate").map(|value| value.to_str().unwrap());
        assert_eq!(challenge, expected, "{failure}");
    }
}

#[test]
fn field_and_retry_details_are_attached() {
    let failure =
        DecisionApiError::from(tollgate_proto::v1::FieldErrorKind::Missing.at("subject.kind"));
    let details = Status::from(&failure).get_error_details();
    let [violation] = &details.bad_request().unwrap().field_violations[..] else { panic!() };
    assert_eq!(violation.field, "subject.kind");
    let details = Status::from(&DecisionApiError::IdempotencyFull).get_error_details();
    assert_eq!(details.retry_info().unwrap().retry_delay, Some(RETENTION));
}
