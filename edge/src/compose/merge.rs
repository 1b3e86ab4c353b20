//! Merges leg responses, always in configuration order.

use http::StatusCode;
use tollgate_json::{BudgetError, Json, quote};

use crate::codes;
use crate::failure;
use crate::route_table::{Composition, Leg, Placement};

/// A leg's contribution to the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    /// JSON.
    Success(&'a str),
    /// The leg was skipped.
    Skipped,
    /// The leg failed.
    Missing(LegFailure),
}

/// Why a leg has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LegFailure {
    pub(crate) status: StatusCode,
    pub(crate) reason: &'static str,
}

/// The merged body and the names of the missing legs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) text: String,
    pub(crate) missing: Vec<String>,
}

/// A response that cannot be inserted because another leg's array or scalar blocks its path.
const BLOCKED: LegFailure =
    LegFailure { status: failure::status(codes::NO_PLACE), reason: codes::NO_PLACE.name() };

/// The failure to report if every leg has failed: the first server error, or else the first client
/// error.
pub(crate) fn total_failure(parts: &[Part<'_>]) -> Option<LegFailure> {
    let failure =
        |part: &Part<'_>| if let Part::Missing(failure) = part { Some(*failure) } else { None };
    let failures: Vec<_> = parts.iter().map(failure).collect::<Option<_>>()?;
    failures.into_iter().min_by_key(|failure| failure.status.is_client_error())
}

/// Puts the parts together, which stand in the order of the legs.
pub(crate) fn merge_page(compose: &Composition, parts: &[Part<'_>]) -> Result<Page, BudgetError> {
    let (mut page, mut missing, mut errors) = (Json::empty(), Vec::new(), Vec::new());
    let mut is_empty = true;
    let mut report = |leg: &Leg, part: &Part<'_>, is_placed: bool| {
        let LegFailure { status, reason } = match part {
            Part::Missing(failure) => *failure,
            _ if !is_placed => BLOCKED,
            _ => return,
        };
        let (name, status) = (quote(&leg.name), status.as_u16());
        errors.push(format!(r#"{{"leg":{name},"status":{status},"error":"{reason}"}}"#));
        missing.push(leg.name.to_string());
    };
    let all = || compose.legs.iter().zip(parts);
    let merged = || all().filter(|(leg, _)| !matches!(leg.placement, Placement::Join(_)));
    for (leg, part) in merged() {
        let mut is_placed = true;
        if let Part::Success(text) = part {
            let json = Json::from_validated(text);
            is_placed = insert(&mut page, leg, &json, is_empty)?;
            is_empty &= !is_placed || json.is_null();
        } else if !leg.at.is_root() {
            // Keeps its position in the member order.
            page.fill(&leg.at, &Json::null())?;
        }
        report(leg, part, is_placed);
    }
    // Defaults go last, so that real responses take precedence.
    for (leg, _) in merged().filter(|(_, part)| !matches!(part, Part::Success(_))) {
        page.fill(&leg.at, &Json::from_validated(&leg.default))?;
    }
    for (leg, part) in all() {
        let Placement::Join(join) = &leg.placement else { continue };
        let list = if let Part::Success(text) = part { text } else { "null" };
        page.join(&leg.at, join, Json::from_validated(list), &leg.default)?;
        report(leg, part, true);
    }
    if !errors.is_empty()
        && let Some(at) = &compose.errors
    {
        // Appends to a service's own errors; a non-array is left alone.
        page.append(at, &Json::from_serialized(format!("[{}]", errors.join(","))))?;
    }
    Ok(Page { text: page.to_string(), missing })
}

/// Inserts a leg's response; false if its path is blocked.
fn insert<'a>(
    page: &mut Json<'a>,
    leg: &Leg,
    json: &Json<'a>,
    is_empty: bool,
) -> Result<bool, BudgetError> {
    if leg.at.is_root() {
        // `null` adds nothing; an array or scalar can be the root only alone.
        if json.is_null() {
            return Ok(true);
        }
        let extends = leg.placement == Placement::Append && page.is_list() && json.is_list();
        if !is_empty && !json.is_object() && !extends {
            return Ok(false);
        }
    }
    match leg.placement {
        Placement::Append => page.concatenate(&leg.at, json),
        _ => page.merge(&leg.at, json),
    }
}
