//! Dynamic metadata for filters after the rate-limit filter: the request, and the limits'
//! configured metadata.

use std::collections::BTreeSet;

use tollgate_core::decision::{BACKEND_KEY, Code, Decision, MODEL_KEY, QuotaGroup, Status};
use tollgate_core::descriptor::Descriptor;
use tollgate_core::metadata::{Map, Value, merge};
use tollgate_core::plan::{Item, Plan};

use crate::message;
use crate::rls::rate_limit_response::rate_limit::Unit;
use crate::rls::value::Kind;
use crate::rls::{ListValue, RateLimitDescriptor, RateLimitRequest, Struct, Value as WireValue};

/// The domain, the descriptors, the hits and the merged metadata of the limits that have
/// passed. With limits in quota mode, `passedBackends` lists the models that
/// have passed. A denied request has the limit that denied it, too: `deniedBy`, which is not the
/// reference's.
pub fn dynamic_metadata(
    request: &RateLimitRequest,
    descriptors: &[Descriptor<'_>],
    plan: &Plan<'_>,
    decision: &Decision<'_>,
) -> Struct {
    let mut fields = vec![
        ("domain".to_owned(), text(&request.domain)),
        ("descriptors".to_owned(), list(request.descriptors.iter().map(descriptor))),
    ];
    if request.hits_addend > 0 {
        fields.push(("hitsAddend".to_owned(), number(f64::from(request.hits_addend))));
    }
    let mut merged = Map::new();
    let passed = passed_descriptors(descriptors, &decision.statuses);
    for (index, _) in &passed {
        let Some(Item::Counted(range)) = plan.items.get(*index) else { continue };
        let operations = plan.operations.get(range.clone()).unwrap_or_default();
        let limits = operations.iter().filter_map(|operation| operation.limit);
        limits.filter_map(|limit| limit.metadata.as_ref()).for_each(|map| merge(&mut merged, map));
    }
    if !merged.is_empty() {
        fields.push(("metadata".to_owned(), map(&merged)));
    }
    // Without the list, a gateway would take every model for available, so it is sent even empty.
    if decision.statuses.iter().any(Status::is_in_quota_group) {
        fields.push(("passedBackends".to_owned(), models(&passed)));
    }
    if let Some(name) = denied_by(plan, decision) {
        fields.push(("deniedBy".to_owned(), text(name)));
    }
    message!(Struct { fields: fields.into_iter().collect() })
}

/// The index and the group of each descriptor that is neither unlimited, nor over, nor in an
/// exhausted quota group. A limit in shadow mode is never over.
fn passed_descriptors<'a>(
    descriptors: &[Descriptor<'a>],
    statuses: &[Status<'_>],
) -> Vec<(usize, QuotaGroup<'a>)> {
    let all = descriptors.iter().map(|it| QuotaGroup::of(it.entries)).zip(statuses);
    let mut exhausted = BTreeSet::new();
    for (group, status) in all.clone() {
        if status.is_in_quota_group() && status.code == Code::OverLimit {
            exhausted.insert(group);
        }
    }
    let mut passed = Vec::new();
    for (index, (group, status)) in all.enumerate() {
        let is_unlimited = status.current.is_none() && status.remaining > 0;
        let is_exhausted = status.is_in_quota_group() && exhausted.contains(&group);
        if status.code == Code::Ok && !is_unlimited && !is_exhausted {
            passed.push((index, group));
        }
    }
    passed
}

/// Lists each model of these descriptors once.
fn models(descriptors: &[(usize, QuotaGroup<'_>)]) -> WireValue {
    let mut seen = BTreeSet::new();
    let mut models = Vec::new();
    for (_, group) in descriptors {
        if let QuotaGroup::Model { backend, model } = group
            && seen.insert(group)
        {
            let fields =
                vec![(BACKEND_KEY.to_owned(), text(backend)), (MODEL_KEY.to_owned(), text(model))];
            models.push(struct_value(fields));
        }
    }
    list(models.into_iter())
}

/// The name of the limit that denied the request, or its path where it has no name: that of the
/// first descriptor that denies by itself, else of the first that is over.
fn denied_by<'a>(plan: &Plan<'a>, decision: &Decision<'a>) -> Option<&'a str> {
    if decision.overall != Code::OverLimit {
        return None;
    }
    let over = || {
        let all = plan.items.iter().zip(&decision.statuses);
        all.filter(|(_, status)| status.code == Code::OverLimit)
    };
    let (item, status) = over().find(|(_, status)| !status.quota_mode).or_else(|| over().next())?;
    let current = status.current.as_ref()?;
    if let Some(name) = current.name {
        return Some(name);
    }
    let Item::Counted(range) = item else { return None };
    let mut operations = plan.operations.get(range.clone())?.iter();
    // The caller's own limit has neither.
    let matched = operations.find(|operation| operation.quota == current.quota)?;
    Some(matched.limit.map_or("override", |limit| &limit.path))
}

fn descriptor(descriptor: &RateLimitDescriptor) -> WireValue {
    let entry = |key: &str, value: &str| text(&format!("{key}={value}"));
    let entries = descriptor.entries.iter().map(|pair| entry(&pair.key, &pair.value));
    let mut fields = vec![("entries".to_owned(), list(entries))];
    if let Some(limit) = &descriptor.limit {
        let unit = Unit::try_from(limit.unit)
            .map_or_else(|_| limit.unit.to_string(), |unit| unit.as_str_name().to_owned());
        let mut rendered = match (limit.requests_per_unit, limit.unit) {
            (0, 0) => String::new(),
            (0, _) => format!("unit:{unit}"),
            (number, 0) => format!("requests_per_unit:{number}"),
            (number, _) => format!("requests_per_unit:{number} unit:{unit}"),
        };
        rendered.extend(
            limit.unit_multiplier.map(|it| format!(" unit_multiplier:{{value:{}}}", it.value)),
        );
        fields.push(("limit".to_owned(), text(&rendered)));
    }
    if let Some(hits) = &descriptor.hits_addend {
        fields.push(("hitsAddend".to_owned(), number(hits.value as f64)));
    }
    struct_value(fields)
}

fn to_wire(value: &Value) -> WireValue {
    match value {
        Value::Null => message!(WireValue { kind: Some(Kind::NullValue(0)) }),
        Value::Boolean(value) => message!(WireValue { kind: Some(Kind::BoolValue(*value)) }),
        Value::Number(value) => number(*value),
        Value::Text(value) => text(value),
        Value::List(values) => list(values.iter().map(to_wire)),
        Value::Map(values) => map(values),
    }
}

fn map(values: &Map) -> WireValue {
    struct_value(values.iter().map(|(name, value)| (name.to_string(), to_wire(value))).collect())
}

fn struct_value(fields: Vec<(String, WireValue)>) -> WireValue {
    message!(WireValue {
        kind: Some(Kind::StructValue(message!(Struct { fields: fields.into_iter().collect() })))
    })
}

fn list(values: impl Iterator<Item = WireValue>) -> WireValue {
    message!(WireValue {
        kind: Some(Kind::ListValue(message!(ListValue { values: values.collect() })))
    })
}

fn text(text: &str) -> WireValue {
    message!(WireValue { kind: Some(Kind::StringValue(text.to_owned())) })
}

fn number(number: f64) -> WireValue {
    message!(WireValue { kind: Some(Kind::NumberValue(number)) })
}
