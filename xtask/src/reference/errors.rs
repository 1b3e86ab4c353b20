//! The page of error codes: its tables, and the enums whose methods fill their columns.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};

use super::catalog::{Catalog, Entry, check_calls};
use super::items::Method;
use super::markdown::{fill, table};
use super::rules::{self, CALL_ERROR, DECIDE_ERROR, DENIAL};
use super::source::Sources;

const NATIVE_ERROR: &str = "server/service/src/native/error.rs";

/// The names of gRPC status codes, by number.
const GRPC_CODES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND \
    ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE \
    UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";

pub(super) fn page(sources: &Sources) -> Result<String> {
    rules::CONSTRUCTORS.iter().try_for_each(|constructor| check_calls(sources, constructor))?;
    let mut catalog = Catalog::new(sources);
    let parts = [
        ("denials", denials(sources, &mut catalog)?),
        ("denial reasons", grouped_by_status(&catalog.entries(rules::DENIAL_REASONS)?)),
        ("edge", with_status(catalog.entries(rules::EDGE)?)),
        ("edge grpc", edge_grpc(sources)?),
        ("native", native(sources, &mut catalog)?),
        ("rls", rls(sources, &mut catalog)?),
        ("http listener", with_status(catalog.entries(rules::HTTP_LISTENER)?)),
        ("admin", with_status(catalog.entries(rules::ADMIN)?)),
    ];
    catalog.finish()?;
    fill(include_str!("errors.template"), &parts)
}

fn denials<'a>(sources: &'a Sources, catalog: &mut Catalog<'a>) -> Result<String> {
    let source = sources.file(DENIAL)?;
    let read = |method| Method::read(source, &format!("DenialKind::{method}"));
    let (statuses, grpc, messages) = (read("status")?, read("grpc_code")?, read("message")?);
    let mut rows = Vec::new();
    for case in read("code")?.cases {
        rows.push([
            statuses.value(&case.pattern)?.to_owned(),
            case.value.replace('"', "`"),
            grpc_name(grpc.value(&case.pattern)?)?,
            messages.value(&case.pattern)?.replace('"', "`"),
            catalog.cause(source, &case)?,
        ]);
    }
    rows.sort();
    Ok(table(["HTTP", "`error`", "gRPC", "`message`", "cause"], rows))
}

/// The mapping of the edge's HTTP statuses to gRPC, as a phrase.
fn edge_grpc(sources: &Sources) -> Result<String> {
    let cases = Method::read(sources.file("edge/src/failure.rs")?, "EdgeError::grpc_status")?.cases;
    let mut phrases = Vec::new();
    for arm in cases.chunk_by(|one, next| one.value == next.value) {
        let statuses: Vec<_> = arm.iter().map(|it| it.pattern.replace('_', "the rest")).collect();
        phrases.push(format!("{} for {}", grpc_name(&arm[0].value)?, statuses.join(", ")));
    }
    Ok(phrases.join("; "))
}

/// `NativeError`, with the codes of `DecideError` that its variant `Unavailable` passes on.
fn native<'a>(sources: &'a Sources, catalog: &mut Catalog<'a>) -> Result<String> {
    let source = sources.file(NATIVE_ERROR)?;
    let grpc = Method::read(source, "NativeError::code")?;
    let http = Method::read(source, "NativeError::http_status")?;
    // An agent replaces `relayed` by the node's code.
    let (mut rows, mut listed) = (BTreeSet::new(), vec!["relayed".to_owned()]);
    for (path, name) in [(NATIVE_ERROR, "NativeError"), (DECIDE_ERROR, "DecideError")] {
        let read = |method| Method::read(sources.file(path)?, &format!("{name}::{method}"));
        let (reasons, executed) = (read("reason")?, read("may_be_executed")?);
        for case in &reasons.cases {
            let Some(code) = case.literal().filter(|it| !listed.iter().any(|one| one == it)) else {
                continue;
            };
            let pattern =
                if path == NATIVE_ERROR { &case.pattern } else { "Self::Unavailable{..}" };
            let grpc_code = grpc.value(pattern)?;
            let status =
                early_return(&http.body, pattern).map_or_else(|| http.value(grpc_code), Ok)?;
            let is_in_doubt = executed.body.split(['|', ',', ')']).any(|it| it == case.pattern);
            rows.insert([
                catalog.status(source, case.line, status)?.to_string(),
                format!("`{code}`"),
                grpc_name(grpc_code)?,
                if is_in_doubt { "possibly" } else { "no" }.to_owned(),
                catalog.cause(reasons.source, case)?,
            ]);
        }
        listed.extend(reasons.cases.iter().filter_map(|case| case.literal().map(str::to_owned)));
    }
    Ok(table(["HTTP", "`error`", "gRPC", "executed", "cause"], rows))
}

/// The value in `if TEST(PATTERN.reason()) { return VALUE; }`.
fn early_return<'a>(body: &'a str, pattern: &str) -> Option<&'a str> {
    let (_, block) = body.split_once(&format!("({pattern}.reason()){{"))?;
    Some(block.split_once("return")?.1.split_once(';')?.0)
}

fn rls<'a>(sources: &'a Sources, catalog: &mut Catalog<'a>) -> Result<String> {
    let source = sources.file(CALL_ERROR)?;
    let http = Method::read(source, "CallError::http_status")?;
    let mut entries = BTreeSet::new();
    for case in Method::read(source, "CallError::reason")?.cases {
        let Some(code) = case.literal().map(str::to_owned) else { continue };
        let status = catalog.status(source, case.line, http.value(&case.pattern)?)?;
        entries.insert(Entry { status, code, cause: catalog.cause(source, &case)? });
    }
    Ok(with_status(entries))
}

/// The name of a gRPC code that is written as a number or as `Code::NotFound`.
fn grpc_name(code: &str) -> Result<String> {
    let variant = code.trim_start_matches("Code::");
    let found = GRPC_CODES.split(' ').enumerate().find(|(number, name)| {
        number.to_string() == code || name.replace('_', "").eq_ignore_ascii_case(variant)
    });
    let (_, name) = found.with_context(|| format!("`{code}` is no gRPC code: use a constant"))?;
    Ok(format!("`{name}`"))
}

fn with_status(entries: BTreeSet<Entry>) -> String {
    let row = |entry: Entry| [entry.status.to_string(), format!("`{}`", entry.code), entry.cause];
    table(["HTTP", "`error`", "cause"], entries.into_iter().map(row))
}

fn grouped_by_status(entries: &BTreeSet<Entry>) -> String {
    let entries: Vec<_> = entries.iter().collect();
    let section = |group: &[&Entry]| {
        let rows = group.iter().map(|entry| [format!("`{}`", entry.code), entry.cause.clone()]);
        format!("### Status {}\n\n{}", group[0].status, table(["`reason`", "cause"], rows))
    };
    let groups = entries.chunk_by(|one, next| one.status == next.status);
    groups.map(section).collect::<Vec<_>>().join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_codes_have_canonical_names() {
        assert_eq!(grpc_name("16").unwrap(), "`UNAUTHENTICATED`");
        assert_eq!(grpc_name("Code::NotFound").unwrap(), "`NOT_FOUND`");
        assert!(grpc_name("17").is_err());
    }

    #[test]
    fn early_return_applies_to_one_variant() {
        let body = "{iftest(Self::A.reason()){returnS::X;}S::Y}";
        assert_eq!(early_return(body, "Self::A"), Some("S::X"));
        assert_eq!(early_return(body, "Self::B"), None);
    }
}
