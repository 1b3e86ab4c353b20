//! How the JSON Schema describes numbers with units.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::*;

impl JsonSchema for HumanDuration {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let units: Vec<_> = DURATION_UNITS.iter().map(|(name, _)| *name).collect();
        json_schema!({
            "type": "string",
            // Looser than the reader, which also wants longer units first.
            "pattern": format!("^([0-9]+({}))+$", units.join("|")),
            "examples": ["15s", "500ms", "1m30s", "1h", "7d"],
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
        let units: Vec<_> = DURATION_UNITS.iter().map(|(name, _)| *name).collect();
        json_schema!({
            "type": ["string", "boolean"],
            "pattern": format!("^(off|([0-9]+({}))+)$", units.join("|")),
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
        let units: Vec<_> = RATE_UNITS.iter().map(|(name, _)| *name).collect();
        let lengths: Vec<_> = DURATION_UNITS.iter().map(|(name, _)| *name).collect();
        let (units, lengths) = (units.join("|"), lengths.join("|"));
        json_schema!({
            "type": "string",
            "pattern": format!("^[0-9]+/({units}|([0-9]+({lengths}))+)$"),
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
        let units: Vec<_> = SIZE_UNITS.iter().map(|(name, _)| *name).collect();
        json_schema!({
            "type": ["integer", "string"],
            "minimum": 0,
            "pattern": format!("^[0-9]+ *({})$", units.join("|")),
            "examples": [65536, "64KiB", "512MiB"],
        })
    }
}
