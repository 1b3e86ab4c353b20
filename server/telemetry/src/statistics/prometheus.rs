//! Renders the part of `/metrics` that is counted outside the process's recorder.

use std::time::Duration;

use super::histogram::BOUNDS;
use super::{CallTotals, Statistics};
use crate::metrics::exposition::Page;
use crate::metrics::{
    ABANDONED, ANSWER_SECONDS, LATE, LEG_SECONDS, LIMIT_HITS, LIMITS_OVERFLOWN, ROUTE_MISMATCHES,
    SHADOWED, UNKNOWN_DOMAIN,
};

/// The exported buckets: 10 µs to 1 s.
const EXPORTED_RANGE: (Duration, Duration) = (Duration::from_micros(10), Duration::from_secs(1));

/// Writes all statistics to `page`.
pub(crate) fn write(page: &mut Page, statistics: &Statistics) {
    limits(page, statistics);
    page.family(SHADOWED);
    page.sample(SHADOWED, &[], statistics.shadowed());
    let apis = [
        ("rls", statistics.rls.totals()),
        ("json", statistics.json.totals()),
        ("ext_authz", statistics.authorization.totals()),
        ("native", statistics.decision_api.totals()),
    ];
    let edge = ("edge", statistics.edge.totals());
    latencies(page, &apis.iter().copied().chain([edge]).collect::<Vec<_>>());
    page.family(LEG_SECONDS);
    for ((route, leg), totals) in statistics.legs.totals() {
        histogram(page, LEG_SECONDS, &[("route", &route), ("leg", &leg)], &totals);
    }
    page.family(LATE);
    // Callers of /json send none.
    for (api, totals) in apis.iter().filter(|(api, _)| *api != "json") {
        page.sample(LATE, &[("api", api)], totals.late);
    }
    page.family(ABANDONED);
    for (api, totals) in &apis {
        page.sample(ABANDONED, &[("api", api)], totals.abandoned);
    }
    page.family(UNKNOWN_DOMAIN);
    for (domain, count) in statistics.unknown_domains.all() {
        page.sample(UNKNOWN_DOMAIN, &[("domain", &domain)], count);
    }
    page.family(ROUTE_MISMATCHES);
    for one in statistics.route_mismatches.all() {
        let labels = [("edge", &*one.edge), ("route", &one.route)];
        page.sample(ROUTE_MISMATCHES, &labels, one.requests);
    }
}

fn limits(page: &mut Page, statistics: &Statistics) {
    page.family(LIMIT_HITS);
    for limit in statistics.limits.all() {
        let hits = limit.counters.read();
        let outcomes = [
            ("within", hits.within),
            ("near", hits.near),
            ("over", hits.over),
            ("shadow_over", hits.shadow),
            ("refunded", hits.refunded),
        ];
        for (outcome, hits) in outcomes {
            let labels = [("domain", &*limit.domain), ("limit", &limit.name), ("outcome", outcome)];
            page.sample(LIMIT_HITS, &labels, hits);
        }
    }
    page.family(LIMITS_OVERFLOWN);
    page.sample(LIMITS_OVERFLOWN, &[], statistics.limits.overflowed());
}

fn latencies(page: &mut Page, apis: &[(&str, CallTotals)]) {
    page.family(ANSWER_SECONDS);
    for (api, totals) in apis {
        histogram(page, ANSWER_SECONDS, &[("api", api)], totals);
    }
}

fn histogram(page: &mut Page, name: &str, labels: &[(&str, &str)], totals: &CallTotals) {
    let (times, (least, most), bucket) =
        (&totals.latency, EXPORTED_RANGE, format!("{name}_bucket"));
    let mut sample = |le: &str, count| {
        page.sample(&bucket, &[labels, &[("le", le)]].concat(), count);
    };
    for bound in BOUNDS.iter().filter(|bound| (least..=most).contains(*bound)) {
        sample(&bound.as_secs_f64().to_string(), times.within(*bound));
    }
    sample("+Inf", times.count());
    page.sample(&format!("{name}_sum"), labels, times.sum_seconds());
    page.sample(&format!("{name}_count"), labels, times.count());
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::hit_stats::HitStats;
    use tollgate_core::time::{ManualClock, Wall};

    use super::*;
    use crate::metrics::exposition::tests::read;
    use crate::statistics::Origin;

    #[test]
    fn every_counter_is_exported() {
        let statistics = Statistics::default();
        let name = "d\"\n.k_\\";
        let limit =
            statistics.limits.get_or_insert(Origin::Request, "d\"\n", name, || vec!["k_\\".into()]);
        let hits = HitStats { total: 9, within: 4, near: 1, over: 5, shadow: 2, refunded: 3 };
        limit.counters.add(&hits);
        statistics.count_shadowed();
        statistics.unknown_domains.count("nobody", 2);
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let mut call =
            statistics.rls.stopwatch(Arc::clone(&clock) as _).start(Some(Duration::from_millis(1)));
        clock.advance(Duration::from_millis(2));
        call.finish();

        let mut page = Page::default();
        write(&mut page, &statistics);
        let samples = read(&page.into_text()).unwrap();
        let value = |metric: &str, expected: &[(&str, &str)]| {
            let mut found = samples.iter().filter(|(name, labels, _)| {
                name == metric && expected.iter().all(|(label, value)| labels[*label] == *value)
            });
            let value = found.next().unwrap().2.clone();
            assert!(found.next().is_none(), "{metric} {expected:?}");
            value
        };
        for (outcome, hits) in
            [("within", "4"), ("near", "1"), ("over", "5"), ("shadow_over", "2"), ("refunded", "3")]
        {
            let labels = [("domain", "d\"\n"), ("limit", name), ("outcome", outcome)];
            assert_eq!(value(LIMIT_HITS, &labels), hits);
        }
        let bucket = format!("{ANSWER_SECONDS}_bucket");
        for (le, count) in [("0.00001", "0"), ("0.001", "0"), ("0.0025", "1"), ("+Inf", "1")] {
            assert_eq!(value(&bucket, &[("api", "rls"), ("le", le)]), count, "{le}");
        }
        assert_eq!(value(&format!("{ANSWER_SECONDS}_sum"), &[("api", "rls")]), "0.002");
        assert_eq!(value(LATE, &[("api", "rls")]), "1");
        assert_eq!(value(SHADOWED, &[]), "1");
        assert_eq!(value(UNKNOWN_DOMAIN, &[("domain", "nobody")]), "2");
    }
}
