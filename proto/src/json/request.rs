//! `RateLimitRequest` from JSON.

use std::fmt;

use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

use super::number::Unsigned;
use super::object::Object;
use crate::message;
use crate::rls;
use crate::rls::rate_limit_descriptor::{Entry, RateLimitOverride};
use crate::rls::rate_limit_response::rate_limit::Unit;

/// Maximum length of an error message, which quotes the input.
const ERROR_BYTES_MAX: usize = 512;

/// Reads a request. The caller bounds the text's length.
///
/// # Errors
/// A message of at most 512 bytes with line and column, if the text is not a JSON
/// `RateLimitRequest`.
pub fn parse_request(text: &[u8]) -> Result<rls::RateLimitRequest, String> {
    match serde_json::from_slice(text) {
        Ok(Object(request)) => Ok(Request::into_wire(request)),
        Err(error) => Err(error_message(&error)),
    }
}

/// Formats the error, truncating a long one but keeping its position.
fn error_message(error: &serde_json::Error) -> String {
    let mut text = error.to_string();
    if text.len() > ERROR_BYTES_MAX {
        let position = format!("… at line {} column {}", error.line(), error.column());
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX - position.len()));
        text.push_str(&position);
    }
    text
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    domain: Option<String>,
    descriptors: Option<Vec<Object<Descriptor>>>,
    #[serde(alias = "hitsAddend")]
    hits_addend: Option<Unsigned<u32>>,
    #[serde(alias = "quotaMode")]
    quota_mode: Option<ModeNumber>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Descriptor {
    entries: Option<Vec<Object<Pair>>>,
    limit: Option<Object<Limit>>,
    #[serde(alias = "hitsAddend")]
    hits_addend: Option<Unsigned<u64>>,
    #[serde(alias = "isNegativeHits")]
    is_negative_hits: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Pair {
    key: Option<String>,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Limit {
    #[serde(alias = "requestsPerUnit")]
    requests_per_unit: Option<Unsigned<u32>>,
    unit: Option<UnitNumber>,
    #[serde(alias = "unitMultiplier")]
    unit_multiplier: Option<Unsigned<u32>>,
}

/// A unit by name or by number; any number is kept, to be validated with the rest of the message.
struct UnitNumber(i32);

impl<'de> Deserialize<'de> for UnitNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let visitor = EnumVisitor {
            expected: "one of the units SECOND, MINUTE, HOUR, DAY, WEEK, MONTH or YEAR",
            number_of: |name| Unit::from_str_name(name).map(i32::from),
        };
        deserializer.deserialize_any(visitor).map(Self)
    }
}

/// The same for a quota mode.
struct ModeNumber(i32);

impl<'de> Deserialize<'de> for ModeNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let visitor = EnumVisitor {
            expected: "one of the quota modes DEFAULT, CHECK_AND_CONSUME, CHECK or CONSUME",
            number_of: |name| {
                rls::QuotaMode::ALL.into_iter().find(|it| it.name() == name).map(i32::from)
            },
        };
        deserializer.deserialize_any(visitor).map(Self)
    }
}

struct EnumVisitor {
    expected: &'static str,
    number_of: fn(&str) -> Option<i32>,
}

impl Visitor<'_> for EnumVisitor {
    type Value = i32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<i32, E> {
        (self.number_of)(name).ok_or_else(|| E::invalid_value(de::Unexpected::Str(name), &self))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<i32, E> {
        i32::try_from(number).map_err(|_| E::invalid_value(de::Unexpected::Unsigned(number), &self))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<i32, E> {
        i32::try_from(number).map_err(|_| E::invalid_value(de::Unexpected::Signed(number), &self))
    }
}

impl Request {
    fn into_wire(self) -> rls::RateLimitRequest {
        let descriptors = self.descriptors.unwrap_or_default();
        message!(rls::RateLimitRequest {
            domain: self.domain.unwrap_or_default(),
            descriptors: descriptors.into_iter().map(|Object(one)| one.into_wire()).collect(),
            hits_addend: self.hits_addend.map_or(0, |hits| hits.0),
            quota_mode: self.quota_mode.map_or(0, |mode| mode.0),
        })
    }
}

impl Descriptor {
    fn into_wire(self) -> rls::RateLimitDescriptor {
        let entries = self.entries.unwrap_or_default();
        let entry = |Object(pair): Object<Pair>| {
            message!(Entry {
                key: pair.key.unwrap_or_default(),
                value: pair.value.unwrap_or_default(),
            })
        };
        let limit = |Object(limit): Object<Limit>| {
            message!(RateLimitOverride {
                requests_per_unit: limit.requests_per_unit.map_or(0, |number| number.0),
                unit: limit.unit.map_or(0, |unit| unit.0),
                unit_multiplier: limit
                    .unit_multiplier
                    .map(|it| message!(rls::UInt32Value { value: it.0 })),
            })
        };
        message!(rls::RateLimitDescriptor {
            entries: entries.into_iter().map(entry).collect(),
            limit: self.limit.map(limit),
            hits_addend: self.hits_addend.map(|hits| message!(rls::UInt64Value { value: hits.0 })),
            is_negative_hits: self.is_negative_hits.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<rls::RateLimitRequest, String> {
        parse_request(text.as_bytes())
    }

    #[test]
    fn all_name_and_number_forms_parse() {
        let camel = r#"{"domain":"d","hitsAddend":"2","descriptors":[{"entries":[{"key":"a","value":"b"}],
            "limit":{"requestsPerUnit":5.0,"unit":"MINUTE","unitMultiplier":4},
            "hitsAddend":3,"isNegativeHits":true}]}"#;
        let snake = r#"{"domain":"d","hits_addend":2,"descriptors":[{"entries":[{"key":"a","value":"b"}],
            "limit":{"requests_per_unit":"5","unit":2,"unit_multiplier":"4"},
            "hits_addend":"3","is_negative_hits":true}]}"#;
        let parsed = parse(camel).unwrap();
        assert_eq!(parsed, parse(snake).unwrap());
        assert_eq!(parsed.hits_addend, 2);
        let descriptor = &parsed.descriptors[0];
        let limit = message!(RateLimitOverride {
            requests_per_unit: 5,
            unit: 2,
            unit_multiplier: Some(message!(rls::UInt32Value { value: 4 })),
        });
        assert_eq!(descriptor.limit, Some(limit));
        assert_eq!(descriptor.hits_addend, Some(message!(rls::UInt64Value { value: 3 })));
        assert!(descriptor.is_negative_hits);
    }

    #[test]
    fn null_is_treated_as_absent() {
        let parsed = parse(r#"{"domain":"d","descriptors":null,"hitsAddend":null}"#).unwrap();
        assert_eq!(parsed, message!(rls::RateLimitRequest { domain: "d".into() }));
    }

    #[test]
    fn array_is_refused_as_message() {
        for text in [
            r#"["d"]"#,
            r#"{"descriptors":[[[{"key":"a"}]]]}"#,
            r#"{"descriptors":[{"entries":[["a","b"]]}]}"#,
            r#"{"descriptors":[{"limit":[5,"MINUTE"]}]}"#,
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains("sequence, expected an object at line 1"), "{text}: {error}");
        }
    }

    #[test]
    fn long_error_is_truncated() {
        let long = "ä".repeat(450_000);
        for text in [format!(r#"{{"{long}":1}}"#), format!(r#"{{"hitsAddend":"{long}"}}"#)] {
            let error = parse(&text).unwrap_err();
            assert!((500..=512).contains(&error.len()), "{}", error.len());
            assert!(error.contains("… at line 1 column 90"), "{error}");
        }
    }

    #[test]
    fn errors_state_problem_and_position() {
        for (text, part) in [
            ("", "line 1 column 0"),
            (r#"{"domian":"d"}"#, "`domian`"),
            (r#"{"hitsAddend":-1}"#, "`-1`"),
            (r#"{"hitsAddend":4294967296}"#, "4294967296"),
            (r#"{"hitsAddend":1.5}"#, "`1.5`"),
            (r#"{"domain":"d","domain":"e"}"#, "`domain`"),
            (r#"{"descriptors":[{"limit":{"unit":"FORTNIGHT"}}]}"#, "SECOND"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
