//! Validates what a request pays a limit: at admission, or from its response.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderName;
use tollgate_auth::{
    Cost, EstimateSource, HoldSettings, ResponseCost, ResultType, RouteLimit, UsageSource,
};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::response::{ResponseSelection, UsageFormat};
use tollgate_json::Pointer;

use super::Field;
use super::expressions::Expressions;
use crate::raw::{
    OUTPUT_TOKENS_DEFAULT, Ranged, RawConfig, RawCost, RawLimit, RawLimitUse, RawMode,
    RawOnUnavailable, RawReserve, RawRoute,
};
use crate::report::excerpt;

/// The timeout of OpenAI's and Anthropic's clients.
const HOLD_FOR_DEFAULT: Duration = Duration::from_secs(600);

/// Members of a body that one route's costs read; the scanner compares each with every key.
const POINTERS_MAX: usize = 16;

/// The hits that the entry at `field` takes at admission, and its settings if it only holds them.
pub(super) fn validate(
    field: &Field<'_>,
    entry: &RawLimitUse,
    limit: &RawLimit,
    expressions: &Expressions,
) -> (Cost, Option<Arc<HoldSettings>>) {
    let hold = |cost| Arc::new(HoldSettings { cost, hold_for: HOLD_FOR_DEFAULT });
    let total = (!entry.usage.is_empty()).then(|| RawCost::Expression("usage.total".to_owned()));
    let written = entry.cost.as_ref().or(total.as_ref());
    let cost = hits(&field.key("cost"), written, ResultType::Cost, expressions);
    if is_invalid(&field.key("cost")) || is_invalid(&field.key("usage")) {
        return (Cost::One, None);
    }
    let reads_usage = matches!(&cost, Cost::Expression(cost) if cost.inputs().has_usage);
    let usage = usage_source(field, &entry.usage, reads_usage);
    let expression = match cost {
        Cost::Expression(expression) if expression.inputs().has_response => expression,
        cost => {
            if entry.reserve.is_some() && entry.usage.is_empty() {
                let help = "add `usage`, or a `cost` that reads `response`; or remove `reserve`";
                field.key("reserve").reject("`reserve` requires a cost from the response", help);
            }
            return (cost, limit.concurrent.map(|_| hold(None)));
        }
    };
    refuse_conflicts(field, &entry.name, limit);
    let is_tokens = matches!(usage, Some(UsageSource::Format(_)));
    if usage.is_some() && !is_tokens && expression.inputs().has_model_usage {
        let message = "`cost` reads a part of `usage` that is always empty for a single number";
        field.key("cost").reject(message, "read `usage.total`");
        return (Cost::One, None);
    }
    let largest = expression.largest_constant().map(|hits| hits.min(HITS_MAX));
    let mut estimate = EstimateSource::Route;
    let held = match (&entry.reserve, largest) {
        (Some(raw), _) => {
            if matches!(raw, RawReserve::Estimate(_)) {
                estimate = EstimateSource::Body;
            }
            reserve(field, raw, is_tokens, expressions)
        }
        (None, Some(0 | 1)) => Cost::One,
        (None, Some(hits)) => Cost::Fixed(hits),
        (None, None) if is_tokens => {
            estimate = EstimateSource::BodyIfReadable;
            Cost::Fixed(OUTPUT_TOKENS_DEFAULT)
        }
        (None, None) => {
            refuse_without_estimate(field, entry);
            Cost::One
        }
    };
    if let Some(largest) = largest {
        warn_of_overrun(field, entry, &held, largest);
    }
    (held, Some(hold(Some(ResponseCost { expression, usage, estimate }))))
}

/// Checks the held limits of the route at `field` together, and gives them its `hold_for`.
pub(super) fn validate_route(
    field: &Field<'_>,
    raw: &RawConfig,
    route: &RawRoute,
    limits: &mut [RouteLimit],
) {
    let (section, key) = (field.key("limits"), field.key("hold_for"));
    let is_held = limits.iter().any(|limit| limit.hold.is_some());
    if let Some(written) = route.hold_for {
        let hold_for = key.duration(written);
        for hold in limits.iter_mut().filter_map(|limit| limit.hold.as_mut()) {
            Arc::make_mut(hold).hold_for = hold_for;
        }
        if !is_held && limits.len() >= route.limits.len() {
            let message =
                "`hold_for` has no effect without a concurrency limit or a cost from the response";
            key.warn(message, "remove `hold_for`");
        }
    }
    if is_held && raw.counter_store.max_reservations.unchecked == 0 {
        let message =
            "the route holds slots or estimates, but `counter_store.max_reservations` is 0";
        section.reject(message, "allow one reservation for each request in flight");
    }
    let costs = || limits.iter().filter_map(RouteLimit::response_cost);
    let selection = ResponseCost::selection(costs());
    if costs()
        .any(|it| matches!(it.usage, Some(UsageSource::Format(it)) if Some(it) != selection.usage))
    {
        section.reject(
            "the route's limits have different `usage` formats",
            "use one route for each API",
        );
    }
    if selection.pointers.len() > POINTERS_MAX {
        let found = selection.pointers.len();
        section.error(format!(
            "costs may read at most {POINTERS_MAX} members of the body, found {found}"
        ));
    }
    for pointer in selection.pointers.iter().filter(|it| Pointer::parse(it).is_err()) {
        section.error(format!("a cost reads the invalid JSON pointer `{}`", excerpt(pointer)));
    }
    if route.request_body.is_some() && costs().any(|cost| cost.is_estimated_from_request()) {
        let message =
            "the estimate reads the body as the client sent it, before `request_body` edits it";
        section.warn(
            message,
            "if the edits change the output cap or the prompt, give `reserve` a number",
        );
    }
    if selection != ResponseSelection::default() && route.has_action() && route.upstream.is_none() {
        let message =
            "a cost that reads the response's headers, body or trailers requires `upstream`";
        section.reject(message, "on this route, read only `response.status`");
    }
}

fn hits(
    field: &Field<'_>,
    raw: Option<&RawCost>,
    result: ResultType,
    expressions: &Expressions,
) -> Cost {
    match raw {
        None | Some(RawCost::Hits(1)) => Cost::One,
        Some(RawCost::Hits(hits)) => {
            Cost::Fixed(field.in_range(Ranged { value: *hits, min: 0, max: HITS_MAX }))
        }
        Some(RawCost::Expression(text)) if let Ok(number) = text.parse() => {
            hits(field, Some(&RawCost::Hits(number)), result, expressions)
        }
        Some(RawCost::Expression(text)) if text.parse::<f64>().is_ok() => {
            field.expected("a whole number of hits, or a CEL expression", text);
            Cost::One
        }
        Some(RawCost::Expression(text)) => {
            expressions.refuse_former_names(field, text);
            field.check(expressions.expression(text, result)).map_or(Cost::One, Cost::Expression)
        }
    }
}

/// The estimate, or with `from_request` the default output cap.
fn reserve(
    entry: &Field<'_>,
    raw: &RawReserve,
    is_tokens: bool,
    expressions: &Expressions,
) -> Cost {
    let field = entry.key("reserve");
    match raw {
        RawReserve::Cost(cost) => {
            let held = hits(&field, Some(cost), ResultType::Number, expressions);
            if held == Cost::Fixed(0) && !is_invalid(&field) {
                field.error("`reserve` must be at least 1");
            }
            held
        }
        RawReserve::Estimate(estimate) => {
            if !estimate.from_request {
                field.reject(
                    "`from_request` must be true",
                    "for a fixed estimate, write `reserve: 4096`",
                );
            } else if !is_tokens && !is_invalid(&entry.key("usage")) {
                let help = "set `usage` to a format such as `openai_chat`, or write a number";
                field.reject("`from_request` requires the `usage` of a language model", help);
            }
            Cost::Fixed(field.key("default").in_range(estimate.default.into()))
        }
    }
}

/// Refuses a cost without an upper bound, for which only the operator can name an estimate.
fn refuse_without_estimate(field: &Field<'_>, entry: &RawLimitUse) {
    if is_invalid(field) || is_invalid(&field.key("usage")) || is_invalid(&field.key("cost")) {
        return;
    }
    field.key(if entry.usage.is_empty() { "cost" } else { "usage" }).reject(
        "this cost has no upper bound and no estimate, so parallel requests could overspend",
        "add `reserve` with the cost of a large request, such as `reserve: 100`; `reserve: 1` \
         lets requests start while any hit is left",
    );
}

/// Warns of a `reserve` that is below the `largest` price.
fn warn_of_overrun(field: &Field<'_>, entry: &RawLimitUse, held: &Cost, largest: u64) {
    let held = match (held, &entry.reserve) {
        (Cost::Expression(_), _) | (_, Some(RawReserve::Estimate(_))) => return,
        (Cost::Fixed(hits), _) => *hits,
        (Cost::One, _) => 1,
    };
    if held >= largest || is_invalid(field) || is_invalid(&field.key("reserve")) {
        return;
    }
    let message = format!(
        "a request holds only {held} but can cost more, so parallel requests can overspend"
    );
    let help = format!("write `reserve: {largest}`");
    field.key(if entry.usage.is_empty() { "cost" } else { "usage" }).warn(message, help);
}

fn usage_source(entry: &Field<'_>, text: &str, is_read: bool) -> Option<UsageSource> {
    let field = entry.key("usage");
    let formats = UsageFormat::ALL.map(UsageFormat::name).join("`, `");
    let help =
        format!("set `usage` to `{formats}`, `header:NAME`, `trailer:NAME` or `body:/POINTER`");
    let source = UsageSource::parse(text).filter(|source| match source {
        UsageSource::Header(name) | UsageSource::Trailer(name) => {
            HeaderName::try_from(&**name).is_ok()
        }
        UsageSource::Format(_) | UsageSource::Member(_) => true,
    });
    match (&source, text) {
        (None, "") if is_read => {
            entry.key("cost").reject("`cost` reads `usage`, but its source is not set", help);
        }
        (None, "") => {}
        (None, _) => field.reject(format!("unknown source of usage `{}`", excerpt(text)), help),
        (Some(_), _) if is_read => {}
        (Some(_), _) => field.reject(
            "`usage` has no effect, because `cost` does not read it",
            "remove `cost` to charge `usage.total`",
        ),
    }
    source
}

/// Refuses settings under which a limit cannot hold an estimate.
fn refuse_conflicts(field: &Field<'_>, name: &str, limit: &RawLimit) {
    let conflicts = [
        ("concurrent", limit.concurrent.is_some()),
        ("wait", limit.wait.is_some() && limit.concurrent.is_none()),
        ("mode", limit.mode.is_some_and(|mode| mode != RawMode::Exact)),
        ("on_unavailable: local", limit.on_unavailable == Some(RawOnUnavailable::Local)),
    ];
    for (setting, _) in conflicts.into_iter().filter(|(_, is_set)| *is_set) {
        field.reject(
            format!("limit `{name}` has `{setting}`, so it cannot have a cost from the response"),
            "define a second limit without that setting for this cost",
        );
    }
}

fn is_invalid(field: &Field<'_>) -> bool {
    field.is_reported() || field.has_errors()
}
