//! The keys of a file of tests, which `docs/guides/test-a-file.md` describes.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use tollgate_config::HumanDuration;

use crate::clients::Clients;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawTest {
    pub(super) name: String,
    #[serde(default)]
    pub(super) at: Option<String>,
    #[serde(default)]
    pub(super) clients: Clients,
    pub(super) steps: Vec<RawStep>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawStep {
    pub(super) after: Option<HumanDuration>,
    pub(super) at: Option<String>,
    pub(super) clients: Option<Clients>,
    pub(super) request: Option<String>,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Option<Value>,
    pub(super) from: Option<String>,
    #[serde(rename = "as")]
    pub(super) credentials: Option<Credentials>,
    pub(super) upstream: Option<Short<RawUpstream>>,
    pub(super) upstreams: BTreeMap<String, Short<RawUpstream>>,
    pub(super) takes: Option<HumanDuration>,
    /// The body of `POST /v1/check`.
    pub(super) check: Option<Map<String, Value>>,
    pub(super) repeat: Option<u32>,
    pub(super) expect: Option<Short<Expected>>,
}

/// The value of `as`.
pub(super) enum Credentials {
    One(Box<RawCredential>),
    Several(Vec<RawCredential>),
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawCredential {
    pub(super) provider: Option<String>,
    pub(super) user: Option<String>,
    pub(super) email: Option<String>,
    pub(super) client: Option<String>,
    pub(super) key: Option<String>,
    pub(super) tier: Option<String>,
    pub(super) roles: Vec<String>,
    pub(super) scopes: Vec<String>,
    pub(super) limits: BTreeMap<String, String>,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) claims: Option<Map<String, Value>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawUpstream {
    pub(super) status: Option<u16>,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Option<Value>,
    #[serde(skip)]
    pub(super) failure: Option<tollgate_edge::NoResponse>,
}

/// The parts of an outcome that a step compares.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Expected {
    pub(super) verdict: Option<Verdict>,
    pub(super) status: Option<u16>,
    pub(super) reason: Option<String>,
    pub(super) route: Option<String>,
    pub(super) limit: Option<String>,
    pub(super) remaining: BTreeMap<String, u64>,
    pub(super) charge: BTreeMap<String, u64>,
    pub(super) delay: Option<HumanDuration>,
    pub(super) headers: BTreeMap<String, Option<String>>,
    pub(super) body: Option<Value>,
    pub(super) upstream: Option<Short<ExpectedUpstream>>,
}

/// The same for the request that an upstream gets.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ExpectedUpstream {
    pub(super) name: Option<String>,
    pub(super) method: Option<String>,
    pub(super) path: Option<String>,
    pub(super) headers: BTreeMap<String, Option<String>>,
    pub(super) body: Option<Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Allowed,
    Denied,
}

/// A mapping, or one word or status that stands for it.
#[derive(Debug, PartialEq)]
pub(super) struct Short<T>(pub(super) T);

/// The short forms of a mapping.
trait ShortForm: Sized {
    const EXPECTED: &str;

    fn from_word(word: &str) -> Option<Self>;

    fn from_status(status: u16) -> Option<Self>;
}

impl ShortForm for Expected {
    const EXPECTED: &str = "`allowed`, `denied`, a status or a mapping";

    fn from_word(word: &str) -> Option<Self> {
        let verdict = match word {
            "allowed" => Verdict::Allowed,
            "denied" => Verdict::Denied,
            _ => return Self::from_status(word.parse().ok()?),
        };
        Some(Self { verdict: Some(verdict), ..Self::default() })
    }

    fn from_status(status: u16) -> Option<Self> {
        Some(Self { status: Some(status), ..Self::default() })
    }
}

impl ShortForm for RawUpstream {
    const EXPECTED: &str = "a status, `unreachable`, `reset`, `timeout` or a mapping";

    fn from_word(word: &str) -> Option<Self> {
        let failure = match word {
            "unreachable" => tollgate_edge::NoResponse::Unreachable,
            "reset" => tollgate_edge::NoResponse::Reset,
            "timeout" => tollgate_edge::NoResponse::Timeout,
            _ => return Self::from_status(word.parse().ok()?),
        };
        Some(Self { failure: Some(failure), ..Self::default() })
    }

    fn from_status(status: u16) -> Option<Self> {
        Some(Self { status: Some(status), ..Self::default() })
    }
}

impl ShortForm for ExpectedUpstream {
    const EXPECTED: &str = "the name of an upstream, or a mapping";

    fn from_word(word: &str) -> Option<Self> {
        Some(Self { name: Some(word.to_owned()), ..Self::default() })
    }

    fn from_status(_: u16) -> Option<Self> {
        None
    }
}

impl<'de, T: ShortForm + Deserialize<'de>> Deserialize<'de> for Short<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(ShortVisitor(PhantomData)).map(Self)
    }
}

struct ShortVisitor<T>(PhantomData<T>);

impl<'de, T: ShortForm + Deserialize<'de>> Visitor<'de> for ShortVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_str<E: de::Error>(self, word: &str) -> Result<T, E> {
        T::from_word(word).ok_or_else(|| E::invalid_value(Unexpected::Str(word), &self))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<T, E> {
        let value = number.try_into().ok().and_then(T::from_status);
        value.ok_or_else(|| E::invalid_value(Unexpected::Unsigned(number), &self))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map))
    }
}

impl<'de> Deserialize<'de> for Credentials {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(CredentialsVisitor)
    }
}

struct CredentialsVisitor;

impl<'de> Visitor<'de> for CredentialsVisitor {
    type Value = Credentials;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping such as `{client: acme}`, or a list of them")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Credentials, A::Error> {
        Box::deserialize(MapAccessDeserializer::new(map)).map(Credentials::One)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Credentials, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Credentials::Several)
    }
}
