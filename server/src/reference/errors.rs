//! Generates `docs/reference/errors.md`.

use tollgate_auth::DenialKind;
use tollgate_auth::jwt::JwtError;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::path::PathError;
use tollgate_service::codes::{self, LEDGER, LISTENERS};
use tollgate_testing::generated::assert_current;
use tollgate_testing::markdown::table;

use super::{code_span, fill};

/// The names of gRPC status codes, by number.
const GRPC_CODES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND \
    ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE \
    UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";

#[test]
fn generated_file_is_current() {
    let parts = [
        ("denials", denials()),
        ("denial reasons", denial_reasons()),
        ("edge", with_status(&[tollgate_edge::codes::ALL, PathError::CODES])),
        ("edge grpc", edge_grpc()),
        ("decision API", decision_api()),
        ("rls", with_status(&[codes::RLS])),
        ("http listener", with_status(&[LISTENERS, codes::FORWARD_AUTH])),
        ("admin", with_status(&[tollgate_admin::codes::ALL, LISTENERS, LEDGER])),
    ];
    assert_current("docs/reference/errors.md", &fill(include_str!("errors.template"), &parts));
}

fn denials() -> String {
    let mut rows = DenialKind::ALL.map(|kind| {
        let [status, name, cause] = cells(kind.error_code());
        [status, name, grpc_name(kind.grpc_code().into()), code_span(kind.message()), cause]
    });
    rows.sort();
    table(["HTTP", "`error`", "gRPC", "`message`", "cause"], rows)
}

fn denial_reasons() -> String {
    let incomplete = tollgate_proto::authorization::REASONS;
    let own = [tollgate_auth::reasons::ALL, JwtError::CODES, PathError::CODES, incomplete].concat();
    let unavailable = LEDGER.iter().map(|code| (DenialKind::Unavailable.status(), code));
    let mut all: Vec<_> = own.iter().map(|code| (code.status(), code)).chain(unavailable).collect();
    all.sort_by_key(|(status, code)| (*status, code.name(), code.cause()));
    let sections = all.chunk_by(|one, next| one.0 == next.0).map(|group| {
        let rows = group.iter().map(|(_, code)| [code_span(code.name()), code.cause().into()]);
        format!("### Status {}\n\n{}", group[0].0, table(["`reason`", "cause"], rows))
    });
    sections.collect::<Vec<_>>().join("\n")
}

/// The mapping of the edge's HTTP statuses to gRPC, as a phrase.
fn edge_grpc() -> String {
    let name = |status: &u16| grpc_name(tollgate_edge::codes::grpc_code(*status).into());
    let rest = name(&500);
    let statuses: Vec<_> = (400..600).filter(|status| name(status) != rest).collect();
    let phrases = statuses.chunk_by(|one, next| name(one) == name(next)).map(|group| {
        let statuses: Vec<_> = group.iter().map(u16::to_string).collect();
        format!("{} for {}; ", name(&group[0]), statuses.join(", "))
    });
    format!("{}{rest} for the rest", phrases.collect::<String>())
}

fn decision_api() -> String {
    // The API replaces these by its own codes of the same names.
    let is_passed_on = |code: &ErrorCode| ![codes::NOT_SENT, codes::BAD_REPLY].contains(code);
    let rows = sorted(&[codes::DECISION_API, LEDGER]).filter(is_passed_on).map(|code| {
        let [status, name, cause] = cells(code);
        let executed = if codes::may_be_executed(code) { "possibly" } else { "no" };
        [status, name, grpc_name(codes::grpc_code(code) as usize), executed.into(), cause]
    });
    table(["HTTP", "`error`", "gRPC", "executed", "cause"], rows)
}

fn with_status(lists: &[&[ErrorCode]]) -> String {
    table(["HTTP", "`error`", "cause"], sorted(lists).map(cells))
}

fn sorted(lists: &[&[ErrorCode]]) -> impl Iterator<Item = ErrorCode> + use<> {
    let mut all = lists.concat();
    all.sort();
    all.into_iter()
}

fn cells(code: ErrorCode) -> [String; 3] {
    [code.status().to_string(), code_span(code.name()), code.cause().into()]
}

fn grpc_name(code: usize) -> String {
    code_span(GRPC_CODES.split(' ').nth(code).unwrap())
}
