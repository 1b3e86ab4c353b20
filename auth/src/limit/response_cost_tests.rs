//! Tests of what each end of a request is charged.

use tollgate_core::time::Wall;

use super::CostBasis::{CostFailed, Incomplete, NoUsage, NotSent, Response, UpstreamError};
use super::*;
use crate::{AuthRequest, Identity, LimitInput, Policy};

const HELD: u64 = 50;
const CHAT: Option<UsageSource> = Some(UsageSource::Format(UsageFormat::OpenAiChat));

fn settle(
    source: &str,
    usage: Option<UsageSource>,
    response: &ResponseSummary,
) -> (u64, CostBasis) {
    let expression = Arc::new(Expression::compile(source, ResultType::Cost).unwrap());
    let request = &AuthRequest { target: "/a?n=3", ..AuthRequest::default() };
    let identity = &Identity { tier: Some("pro".into()), ..Identity::default() };
    let input = LimitInput { request, identity, route: "r", now: Wall::default() };
    let saved = input.evaluate(|context| expression.save(context));
    let cost = ResponseCost { expression, usage, estimate: EstimateSource::Route };
    cost.settle(
        &Estimate {
            limit: String::new(),
            hits: HELD,
            saved,
            price: None,
            price_checksum: None,
            has_deadline: false,
        },
        response,
    )
}

#[test]
fn unreported_embedding_costs_its_prompt() {
    let source = || Some(UsageSource::Format(UsageFormat::GeminiEmbeddings));
    let mut ended = response(200, true, None);
    ended.prompt = Some(Prompt { tokens: 7, ..Prompt::default() });
    assert_eq!(settle("usage.total", source(), &ended), (7, CostBasis::Approximated));
    ended.prompt = Some(Prompt { tokens: 7, has_hidden_work: true, ..Prompt::default() });
    assert_eq!(settle("usage.total", source(), &ended), (HELD, NoUsage));
}

fn response(status: u16, is_complete: bool, usage: Option<Usage>) -> ResponseSummary {
    ResponseSummary {
        reached_upstream: true,
        status: Some(status),
        is_complete,
        usage,
        ..Default::default()
    }
}

fn used(output: u64, is_final: bool) -> Option<Usage> {
    Some(Usage { output, is_final, ..Usage::default() })
}

#[test]
fn each_end_has_its_charge() {
    let unanswered = ResponseSummary { reached_upstream: true, ..Default::default() };
    for (response, expected) in [
        (response(200, true, used(7, true)), (7, Response)),
        (response(200, true, used(0, true)), (0, Response)),
        (response(200, false, used(7, true)), (7, Response)),
        (response(500, true, used(7, true)), (7, Response)),
        (response(500, true, None), (0, UpstreamError)),
        (ResponseSummary::default(), (0, NotSent)),
        (unanswered, (HELD, Incomplete)),
        (response(200, false, used(7, false)), (HELD, Incomplete)),
        (response(200, false, used(70, false)), (70, Incomplete)),
        (response(200, true, None), (HELD, NoUsage)),
    ] {
        assert_eq!(settle("usage.total", CHAT, &response), expected, "{response:?}");
    }
    assert_eq!(
        settle("1 - usage.total", CHAT, &response(200, true, used(7, true))),
        (HELD, CostFailed)
    );
}

#[test]
fn whole_number_has_either_type() {
    for text in ["2", "2.0"] {
        let members = vec![("/n".into(), text.to_owned())];
        let priced = ResponseSummary { members, ..response(200, true, None) };
        for cost in ["response.body['/n'] * 100", "response.body['/n'] * 100.0"] {
            assert_eq!(settle(cost, None, &priced), (200, Response));
        }
    }
}

#[test]
fn failure_pays_only_reported_usage() {
    let failed = |usage| ResponseSummary { has_failed: true, ..response(200, true, usage) };
    assert_eq!(settle("usage.total + 1", CHAT, &failed(None)), (0, UpstreamError));
    assert_eq!(settle("usage.total", CHAT, &failed(used(7, false))), (7, Response));
}

#[test]
fn status_cost_counts_errors_too() {
    for (status, hits) in [(401, 1), (200, 0), (500, 0)] {
        let aborted = response(status, false, None);
        assert_eq!(settle("response.status == 401 ? 1 : 0", None, &aborted), (hits, Response));
    }
}

#[test]
fn abort_cannot_hide_a_member() {
    let cost = "'/cost' in response.body ? response.body['/cost'] : 0";
    assert_eq!(settle(cost, None, &response(200, false, None)), (HELD, Incomplete));
    assert_eq!(settle(cost, None, &response(200, true, None)), (0, Response));
}

#[test]
fn done_completes_members_but_no_trailers() {
    let members = vec![("/n".into(), "7".to_owned())];
    let done = ResponseSummary { members, is_done: true, ..response(200, false, None) };
    let member = Some(UsageSource::Member("/n".into()));
    assert_eq!(settle("usage.total", member, &done), (7, Response));
    assert_eq!(settle("response.body['/n']", None, &done), (7, Response));
    assert_eq!(settle("'n' in response.trailers ? 9 : 0", None, &done), (HELD, Incomplete));
}

#[test]
fn cost_reads_the_saved_request() {
    let cost = "identity.tier == 'pro' ? usage.total * int(request.query['n'][0]) : 0";
    assert_eq!(settle(cost, CHAT, &response(200, true, used(7, true))), (21, Response));
}

#[test]
fn fractions_round_up_without_noise() {
    let members = vec![("/cost".into(), "0.00025".to_owned())];
    let priced = ResponseSummary { members, ..response(200, true, None) };
    assert_eq!(
        settle(
            "double(usage.total) * 1000000.0",
            Some(UsageSource::Member("/cost".into())),
            &priced
        ),
        (250, Response)
    );
    for (tokens, hits) in [(100, 110), (101, 112)] {
        let response = response(200, true, used(tokens, true));
        assert_eq!(settle("double(usage.total) * 1.1", CHAT, &response).0, hits);
    }
}

#[test]
fn invalid_header_costs_the_estimate() {
    for (value, hits) in [("12", 12), ("0.2", 1), ("-1", HELD), ("NaN", HELD), ("1e99", HITS_MAX)] {
        let headers = vec![("x-cost".into(), value.to_owned())];
        let response = ResponseSummary { headers, ..response(200, true, None) };
        assert_eq!(
            settle("usage.total", Some(UsageSource::Header("x-cost".into())), &response).0,
            hits
        );
    }
}

#[test]
fn only_costs_read_the_response() {
    assert!(Policy::compile("response.status == 200").is_err());
    assert!(Expression::compile("usage.total", ResultType::Number).is_err());
    assert!(Expression::compile("size(response.headers)", ResultType::Cost).is_err());
    assert!(Policy::compile("claims.all_uses.exists(usage, usage.kind == 'a')").is_ok());
}
