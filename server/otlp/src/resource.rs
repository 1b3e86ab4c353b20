//! The resource: who sends the spans and metrics.

use opentelemetry::{InstrumentationScope, Key, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, SdkProvidedResourceDetector};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Tollgate's own attributes, replaced by `service` and then by `OTEL_RESOURCE_ATTRIBUTES` and
/// `OTEL_SERVICE_NAME`.
pub(crate) fn resource(instance: &str, service: &[KeyValue]) -> Resource {
    let own = [
        KeyValue::new("service.name", "tollgate"),
        KeyValue::new("service.version", VERSION),
        KeyValue::new("service.instance.id", instance.to_owned()),
    ];
    let builder = Resource::builder_empty().with_attributes(own).with_attributes(service.to_vec());
    let builder = builder.with_detector(Box::new(EnvResourceDetector::new()));
    // This detector invents a name where the variables have none.
    let named = Resource::builder_empty().with_detector(Box::new(SdkProvidedResourceDetector));
    match named.build().get(&Key::new("service.name")) {
        Some(name) if !name.as_str().starts_with("unknown_service") => {
            builder.with_service_name(name)
        }
        _ => builder,
    }
    .build()
}

pub(crate) fn scope() -> InstrumentationScope {
    InstrumentationScope::builder("tollgate").with_version(VERSION).build()
}
