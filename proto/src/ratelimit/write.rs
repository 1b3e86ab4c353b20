//! The core's decision to `RateLimitResponse`.

use std::time::Duration;

use tollgate_core::decision::{Code, CurrentLimit, Decision, Status};
use tollgate_core::limit::Unit;

use crate::limit_headers::ceil_seconds;
use crate::protobuf::Encoder;
use crate::rls::RateLimitResponse;
use crate::rls::rate_limit_response::rate_limit::Unit as WireUnit;
use crate::rls::rate_limit_response::{Code as WireCode, DescriptorStatus, RateLimit};

/// Builds the response: one status per descriptor, in request order.
pub fn response(decision: &Decision<'_>) -> RateLimitResponse {
    RateLimitResponse {
        overall_code: code(decision.overall).into(),
        statuses: decision.statuses.iter().map(status).collect(),
        ..RateLimitResponse::default()
    }
}

/// Encodes the same response.
pub fn encode_response(decision: &Decision<'_>, response: &mut Encoder<'_>) {
    response.varint(1, code(decision.overall) as u32);
    for status in &decision.statuses {
        response.message(2, |wire| {
            wire.varint(1, code(status.code) as u32);
            if let Some(current) = &status.current {
                wire.message(2, |limit| {
                    limit.varint(1, current.quota.limit);
                    limit.varint(2, window_unit(current) as u32);
                    limit.string(3, current.name.map_or("", |name| name));
                });
            }
            wire.varint(3, status.remaining);
            if let Some(current) = &status.current {
                wire.duration(4, Duration::from_secs(ceil_seconds(current.reset_after)));
            }
        });
    }
}

fn status(status: &Status<'_>) -> DescriptorStatus {
    DescriptorStatus {
        code: code(status.code).into(),
        current_limit: status.current.as_ref().map(limit),
        limit_remaining: status.remaining,
        duration_until_reset: status.current.as_ref().map(|at| whole_seconds(at.reset_after)),
        ..DescriptorStatus::default()
    }
}

fn limit(current: &CurrentLimit<'_>) -> RateLimit {
    RateLimit {
        name: current.name.map(|name| name.to_string()).unwrap_or_default(),
        requests_per_unit: current.quota.limit,
        unit: window_unit(current).into(),
    }
}

/// Envoy tells clients the unit's length as the window, and none where the unit is not known
/// (source/extensions/filters/http/ratelimit/ratelimit_headers.cc).
fn window_unit(current: &CurrentLimit<'_>) -> WireUnit {
    current.quota.window.whole_unit().map_or(WireUnit::Unknown, unit)
}

fn whole_seconds(duration: Duration) -> crate::rls::Duration {
    let seconds = i64::try_from(ceil_seconds(duration)).unwrap_or(i64::MAX);
    crate::rls::Duration { seconds, nanos: 0 }
}

fn code(code: Code) -> WireCode {
    match code {
        Code::Ok => WireCode::Ok,
        Code::OverLimit => WireCode::OverLimit,
    }
}

fn unit(unit: Unit) -> WireUnit {
    match unit {
        Unit::Second => WireUnit::Second,
        Unit::Minute => WireUnit::Minute,
        Unit::Hour => WireUnit::Hour,
        Unit::Day => WireUnit::Day,
        Unit::Week => WireUnit::Week,
        Unit::Month => WireUnit::Month,
        Unit::Year => WireUnit::Year,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::limit::{Quota, Window};

    use super::*;

    #[test]
    fn response_has_all_envoy_fields() {
        let name: Arc<str> = Arc::from("per-user");
        let current = CurrentLimit {
            quota: Quota::per_unit(5, Unit::Minute),
            name: Some(&name),
            reset_after: Duration::from_millis(36_001),
        };
        let counted = Status {
            code: Code::OverLimit,
            current: Some(current),
            remaining: 0,
            available: 2,
            quota_mode: false,
            shadow: false,
        };
        let free = Status {
            code: Code::Ok,
            current: None,
            remaining: u32::MAX,
            available: u32::MAX,
            quota_mode: false,
            shadow: false,
        };
        let decision = Decision {
            overall: Code::OverLimit,
            shadowed: false,
            statuses: vec![counted, free],
            retry_after: None,
            exceeds_limit: false,
        };
        let wire = response(&decision);
        assert_eq!(wire.overall_code(), WireCode::OverLimit);
        let [first, second] = &wire.statuses[..] else { panic!("two statuses") };
        let limit = first.current_limit.as_ref().unwrap();
        assert_eq!((limit.requests_per_unit, limit.unit()), (5, WireUnit::Minute));
        assert_eq!((limit.name.as_str(), first.limit_remaining), ("per-user", 0));
        assert_eq!(first.duration_until_reset.as_ref().unwrap().seconds, 37);
        assert_eq!((second.limit_remaining, &second.current_limit), (u32::MAX, &None));
        assert_eq!(second.duration_until_reset, None);
    }

    #[test]
    fn irregular_window_reports_unknown_unit() {
        let wire_unit = |window| {
            let quota = Quota { window, ..Quota::per_unit(20, Unit::Second) };
            limit(&CurrentLimit { quota, name: None, reset_after: Duration::ZERO }).unit()
        };
        for base in Unit::ALL {
            let length = Duration::from_secs(base.seconds().into());
            assert_eq!(wire_unit(Window::from_duration(length).unwrap()), unit(base));
            for other in [length * 5, length * 2, length * 3 / 2, length + Duration::from_millis(1)]
            {
                let actual = wire_unit(Window::from_duration(other).unwrap());
                assert_eq!(actual, WireUnit::Unknown, "{other:?}");
            }
        }
        assert_eq!(
            wire_unit(Window::from_duration(Duration::from_millis(100)).unwrap()),
            WireUnit::Unknown
        );
    }
}
