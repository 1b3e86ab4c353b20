//! How the JSON Schema describes numbers with units.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::*;

/// These units and the long spellings, as alternatives of a regular expression.
fn time_units(units: &[(&str, u64)]) -> String {
    let names = units.iter().map(|(name, _)| *name).chain(LONG_UNITS.map(|(name, _)| name));
    names.collect::<Vec<_>>().join("|")
}

impl JsonSchema for HumanDuration {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            // Looser than the reader, which also wants longer units first.
            "pattern": format!("^([0-9]+({}))+$", time_units(&DURATION_UNITS)),
            "examples": ["15s", "500ms", "1m30s", "1h", "7d"],
        })
    }
}

impl JsonSchema for WindowText {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Window".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "pattern": format!("^(day|week|month|year|never|([0-9]+({}))+)$", time_units(&DURATION_UNITS)),
            "examples": ["15s", "1h", "month", "never"],
        })
    }
}

impl JsonSchema for super::PortionText {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Portion".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "anyOf": [
                {"type": "integer", "minimum": 1, "maximum": tollgate_core::descriptor::HITS_MAX},
                {"type": "string", "pattern": "^[1-9][0-9]*%$", "examples": ["50%"]},
            ],
        })
    }
}

impl JsonSchema for Timeout {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Timeout".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["string", "boolean"],
            "pattern": format!("^(off|([0-9]+({}))+)$", time_units(&DURATION_UNITS)),
            "examples": ["15s", "1m30s", "off"],
        })
    }
}

impl JsonSchema for Rate {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Rate".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "pattern": format!("^{}$", rate_pattern()),
            "examples": ["600/m", "50000/s", "100/15s"],
        })
    }
}

impl JsonSchema for ByteSize {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Size".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["integer", "string"],
            "minimum": 0,
            "pattern": format!("^{}$", size_pattern()),
            "examples": [65536, "64KiB", "512MiB"],
        })
    }
}

impl JsonSchema for SizeLimit {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "SizeLimit".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["integer", "string", "boolean"],
            "minimum": 0,
            "pattern": format!("^(off|{})$", size_pattern()),
            "examples": [65536, "64KiB", "off"],
        })
    }
}

impl JsonSchema for KeyQuotaText {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "KeyQuota".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "pattern": format!("^({}(,burst=[0-9]+)?|[0-9]{{1,9}}|unlimited)$", rate_pattern()),
            "examples": ["600/m", "600/m,burst=20", "16", "unlimited"],
        })
    }
}

fn rate_pattern() -> String {
    let (units, lengths) = (time_units(&RATE_UNITS), time_units(&DURATION_UNITS));
    format!("[0-9]+r?/({units}|([0-9]+({lengths}))+)")
}

fn size_pattern() -> String {
    let either_case = |c: char| ['[', c.to_ascii_uppercase(), c.to_ascii_lowercase(), ']'];
    let units = SIZE_UNITS.iter().chain(&OTHER_SIZE_UNITS);
    let units: Vec<String> =
        units.map(|(name, _)| name.chars().flat_map(either_case).collect()).collect();
    format!("[0-9]+ *({})", units.join("|"))
}
