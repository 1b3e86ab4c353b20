//! Validates the `telemetry` section.

use tollgate_telemetry::statistics::TimeUnit;
use tollgate_telemetry::statistics::statsd::Mogrifier;

use super::listeners::{listener_address, refuse_overlap};
use super::{Field, overlap};
use crate::Listeners;
use crate::raw::lengths::STATSD_TAGS_MAX;
use crate::raw::{RawRatelimitPrometheus, RawStatsd, RawStatsdProtocol, RawTelemetry, RawTimeUnit};
use crate::telemetry::{Protocol, RatelimitPrometheus, Statsd, Telemetry};

pub(super) fn validate(root: &Field<'_>, raw: &RawTelemetry, listeners: &Listeners) -> Telemetry {
    let section = root.key("telemetry");
    Telemetry {
        log_format: raw.log_format,
        log_level: raw.log_level,
        statsd: statsd(&section.key("statsd"), &raw.statsd),
        ratelimit_prometheus: ratelimit_prometheus(
            &section.key("ratelimit_prometheus"),
            &raw.ratelimit_prometheus,
            listeners,
        ),
    }
}

fn statsd(section: &Field<'_>, raw: &RawStatsd) -> Option<Statsd> {
    if raw.host.is_empty() {
        section.key("host").error("`statsd.host` is empty: expected a host name or an IP address");
    }
    let port = section.key("port").integer(raw.port);
    let interval = section.key("flush_interval").duration(raw.flush_interval);
    let is_empty = |(key, value): (&String, &String)| key.is_empty() || value.is_empty();
    if raw.tags.iter().any(is_empty) {
        section.key("tags").error("a StatsD tag must have a non-empty name and value");
    }
    section.key("tags").check_len(raw.tags.len(), STATSD_TAGS_MAX);
    section.key("mogrifiers").check_len(raw.mogrifiers.len(), STATSD_TAGS_MAX);
    let is_dogstatsd = raw.protocol == RawStatsdProtocol::Dogstatsd;
    if !raw.mogrifiers.is_empty() && !is_dogstatsd {
        section.key("mogrifiers").error("`mogrifiers` requires `protocol: dogstatsd`");
    }
    let mogrifiers = mogrifiers(&section.key("mogrifiers"), raw);
    let protocol = match raw.protocol {
        RawStatsdProtocol::Off => return None,
        RawStatsdProtocol::StatsdTcp => Protocol::StatsdTcp,
        RawStatsdProtocol::StatsdUdp => Protocol::StatsdUdp,
        RawStatsdProtocol::Dogstatsd => Protocol::Dogstatsd,
    };
    Some(Statsd {
        protocol,
        host: raw.host.clone(),
        port: u16::try_from(port).unwrap_or(u16::MAX),
        flush_interval: interval,
        tags: raw.tags.clone().into_iter().collect(),
        mogrifiers,
        is_explicit: true,
    })
}

fn mogrifiers(section: &Field<'_>, raw: &RawStatsd) -> Vec<Mogrifier> {
    let all = section.items(&raw.mogrifiers).take(STATSD_TAGS_MAX).filter_map(|(field, one)| {
        field.check(Mogrifier::new(&one.pattern, &one.name, one.tags.clone().into_iter().collect()))
    });
    all.collect()
}

fn ratelimit_prometheus(
    section: &Field<'_>,
    raw: &RawRatelimitPrometheus,
    listeners: &Listeners,
) -> Option<RatelimitPrometheus> {
    if !raw.path.starts_with('/') {
        section.key("path").expected("a path that starts with `/`", &raw.path);
    }
    if raw.address.is_empty() {
        return None;
    }
    let address = listener_address(section, &raw.address)?;
    let Listeners { decide, http, admin, .. } = *listeners;
    let others = [("grpc", decide), ("http", http), ("admin", Some(admin))].into_iter();
    let others = others.filter_map(|(name, taken)| Some((name, taken?)));
    for (name, taken) in others.chain(listeners.edges().map(|(taken, _)| ("edge", taken))) {
        // An address that is not bound cannot conflict.
        let is_served = name != "grpc" || listeners.decide_socket.is_none();
        if is_served && overlap(address, taken) && !section.section("listeners").has_errors() {
            refuse_overlap(section, address, name, taken);
        }
    }
    let unit = match raw.response_time {
        RawTimeUnit::Seconds => TimeUnit::Seconds,
        RawTimeUnit::Milliseconds => TimeUnit::Milliseconds,
    };
    Some(RatelimitPrometheus { address, path: raw.path.clone(), unit })
}
