//! The core's decision to `RateLimitResponse`.

use std::time::Duration;

use tollgate_core::decision::{Code, CurrentLimit, Decision, Status};
use tollgate_core::limit::{Unit, Window};
use tollgate_core::time::NANOS_PER_SECOND;

use crate::large::saturate;
use crate::limit_headers::ceil_seconds;
use crate::message;
use crate::protobuf::Encoder;
use crate::rls::rate_limit_response::rate_limit::Unit as WireUnit;
use crate::rls::rate_limit_response::{Code as WireCode, DescriptorStatus, RateLimit};
use crate::rls::{RateLimitResponse, UInt32Value};

/// Builds the response: one status per descriptor, in request order.
///
/// `reads_multiplier` says whether the caller knows `unit_multiplier`. It is called only for a
/// window that needs one.
pub fn response(decision: &Decision<'_>, reads_multiplier: &dyn Fn() -> bool) -> RateLimitResponse {
    message!(RateLimitResponse {
        overall_code: code(decision.overall).into(),
        statuses: decision.statuses.iter().map(|one| status(one, reads_multiplier)).collect()
    })
}

/// Encodes the same response.
pub fn encode_response(
    decision: &Decision<'_>,
    reads_multiplier: &dyn Fn() -> bool,
    response: &mut Encoder<'_>,
) {
    response.varint(1, code(decision.overall) as u32);
    for status in &decision.statuses {
        response.message(2, |wire| {
            wire.varint(1, code(status.code) as u32);
            if let Some(current) = &status.current {
                wire.message(2, |limit| {
                    let (unit, multiplier) = wire_window(current.quota.window, reads_multiplier);
                    limit.varint(1, saturate(current.quota.limit));
                    limit.varint(2, unit as u32);
                    limit.string(3, current.name.map_or("", |name| name));
                    if let Some(multiplier) = multiplier {
                        limit.message(4, |wrapper| wrapper.varint(1, multiplier));
                    }
                });
            }
            wire.varint(3, saturate(status.remaining));
            if let Some(current) = &status.current {
                wire.duration(4, Duration::from_secs(ceil_seconds(current.reset_after)));
            }
            wire.varint(6, u32::from(status.is_over_in_shadow));
        });
    }
}

/// Encodes the response's copy of the request's `quota_mode`.
#[inline]
pub fn encode_quota_mode(quota_mode: i32, response: &mut Encoder<'_>) {
    response.varint(8, quota_mode.cast_unsigned());
}

fn status(status: &Status<'_>, reads_multiplier: &dyn Fn() -> bool) -> DescriptorStatus {
    message!(DescriptorStatus {
        code: code(status.code).into(),
        current_limit: status.current.as_ref().map(|current| limit(current, reads_multiplier)),
        limit_remaining: saturate(status.remaining),
        duration_until_reset: status.current.as_ref().map(|at| whole_seconds(at.reset_after)),
        shadow_over_limit: status.is_over_in_shadow,
    })
}

fn limit(current: &CurrentLimit<'_>, reads_multiplier: &dyn Fn() -> bool) -> RateLimit {
    let (unit, unit_multiplier) = wire_window(current.quota.window, reads_multiplier);
    message!(RateLimit {
        name: current.name.map(|name| name.to_string()).unwrap_or_default(),
        requests_per_unit: saturate(current.quota.limit),
        unit: unit.into(),
        unit_multiplier: unit_multiplier.map(|value| message!(UInt32Value { value })),
    })
}

/// A window's unit and multiplier. Envoy reports their product to clients, and no window if the
/// unit is unknown (source/extensions/filters/http/ratelimit/ratelimit_headers.cc). A caller that
/// skips the multiplier would report the bare unit, so it gets no unit either.
#[inline]
fn wire_window(window: Window, reads_multiplier: &dyn Fn() -> bool) -> (WireUnit, Option<u32>) {
    match window.whole_unit() {
        Some(whole) => (unit(whole), None),
        None if window.is_endless() => (WireUnit::Unknown, None),
        None => factor(window).filter(|_| reads_multiplier()).unwrap_or((WireUnit::Unknown, None)),
    }
}

/// Divides a window by the longest unit that leaves no remainder. Units above a day are not used,
/// because a reader may take them for calendar periods.
fn factor(window: Window) -> Option<(WireUnit, Option<u32>)> {
    [Unit::Day, Unit::Hour, Unit::Minute, Unit::Second].into_iter().find_map(|base| {
        let length = u64::from(base.seconds()) * NANOS_PER_SECOND;
        let multiplier = u32::try_from(window.nanos() / length).ok()?;
        window.nanos().is_multiple_of(length).then_some((unit(base), Some(multiplier)))
    })
}

fn whole_seconds(duration: Duration) -> crate::rls::Duration {
    let seconds = i64::try_from(ceil_seconds(duration)).unwrap_or(i64::MAX);
    message!(crate::rls::Duration { seconds, nanos: 0 })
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

    use tollgate_core::limit::Quota;

    use super::*;

    #[test]
    fn response_has_all_envoy_fields() {
        let name: Arc<str> = Arc::from("per-user");
        let current = CurrentLimit {
            quota: Quota::per_unit(5, Unit::Minute),
            name: Some(&name),
            reset_after: Duration::from_millis(36_001),
            is_hidden: false,
        };
        let counted = Status {
            code: Code::OverLimit,
            current: Some(current),
            remaining: 0,
            available: 2,
            quota_mode: false,
            shadow: false,
            is_over_in_shadow: false,
            is_held: false,
        };
        let free = Status {
            code: Code::Ok,
            current: None,
            remaining: 1 << 40,
            available: 1 << 40,
            quota_mode: false,
            shadow: false,
            is_over_in_shadow: false,
            is_held: false,
        };
        let decision = Decision {
            overall: Code::OverLimit,
            shadowed: false,
            statuses: vec![counted, free],
            retry_after: None,
            exceeds_limit: false,
        };
        let wire = response(&decision, &|| true);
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
    fn multiplier_goes_only_to_its_readers() {
        let wire = |millis, reads_multiplier: bool| {
            let window = Window::from_duration(Duration::from_millis(millis)).unwrap();
            wire_window(window, &|| reads_multiplier)
        };
        for base in Unit::ALL {
            let millis = u64::from(base.seconds()) * 1_000;
            assert_eq!([wire(millis, true), wire(millis, false)], [(unit(base), None); 2]);
        }
        for (millis, expected) in [
            (15_000, (WireUnit::Second, Some(15))),
            (90_000, (WireUnit::Second, Some(90))),
            (300_000, (WireUnit::Minute, Some(5))),
            (36 * 3_600_000, (WireUnit::Hour, Some(36))),
            (60 * 86_400_000, (WireUnit::Day, Some(60))),
            (100, (WireUnit::Unknown, None)),
            (60_001, (WireUnit::Unknown, None)),
        ] {
            assert_eq!(wire(millis, true), expected);
            assert_eq!(wire(millis, false), (WireUnit::Unknown, None));
        }
    }
}
