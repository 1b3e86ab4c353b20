//! What legs answered, put together: always in the order in which the configuration has them.

use http::StatusCode;
use tollgate_json::{Json, TooMany, quoted};

use crate::table::{Composition, Leg};

/// What became of a leg.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    /// JSON.
    Answered(&'a str),
    /// There was nothing to ask for.
    Skipped,
    /// Nothing came that counts.
    Missing(Missing),
}

/// Why a leg has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) status: StatusCode,
    pub(crate) reason: &'static str,
}

/// The body of an answer, and the names of what it lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) text: String,
    pub(crate) missing: Vec<String>,
}

/// An answer for which the page has no place: a list or a scalar of another leg stands on the way.
const NO_PLACE: Missing = Missing { status: StatusCode::BAD_GATEWAY, reason: "no_place" };

/// Puts the parts together, which stand in the order of the legs.
pub(crate) fn page(compose: &Composition, parts: &[Part<'_>]) -> Result<Page, TooMany> {
    let (mut page, mut missing, mut errors) = (Json::empty(), Vec::new(), Vec::new());
    let mut is_empty = true;
    for (leg, part) in compose.legs.iter().zip(parts) {
        let found = match part {
            Part::Answered(text) => {
                let json = Json::checked(text);
                let has_place = place(&mut page, leg, &json, is_empty)?;
                is_empty &= !has_place || json.is_null();
                if has_place { None } else { Some(NO_PLACE) }
            }
            Part::Skipped => None,
            Part::Missing(missing) => Some(*missing),
        };
        if !matches!(part, Part::Answered(_)) && !leg.at.is_whole() {
            // Keeps its turn among the members.
            page.fill(&leg.at, &Json::null())?;
        }
        if let Some(Missing { status, reason }) = found {
            let (name, status) = (quoted(&leg.name), status.as_u16());
            errors.push(format!(r#"{{"leg":{name},"status":{status},"error":"{reason}"}}"#));
            missing.push(leg.name.to_string());
        }
    }
    // Last, because what a service has said is more than what stands for an answer.
    for (leg, part) in compose.legs.iter().zip(parts) {
        if !matches!(part, Part::Answered(_)) {
            page.fill(&leg.at, &Json::checked(&leg.default))?;
        }
    }
    if !errors.is_empty()
        && let Some(at) = &compose.errors
    {
        // Where a service has its own errors, these stand behind them; what is no list is not touched.
        page.append(at, &Json::written(format!("[{}]", errors.join(","))))?;
    }
    Ok(Page { text: page.to_string(), missing })
}

/// Puts the answer of a leg at its place; false, if there is none.
fn place<'a>(
    page: &mut Json<'a>,
    leg: &Leg,
    json: &Json<'a>,
    is_empty: bool,
) -> Result<bool, TooMany> {
    if leg.at.is_whole() {
        // No answer is no page, and a list or a scalar is one only alone.
        if json.is_null() {
            return Ok(true);
        }
        if !is_empty && !json.is_object() {
            return Ok(false);
        }
    }
    page.merge(&leg.at, json)
}
