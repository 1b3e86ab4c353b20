//! Converts requests and claims to CEL values, borrowing strings where possible.

use std::borrow::Cow;
use std::collections::HashMap;

use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelUInt,
};
use cel::common::value::Val;
use serde_json::Value;
use tollgate_core::mcp;
use tollgate_core::query::{Parameter, Syntax, decode, parameters};

use super::binding::Selection;
use super::cel_env::STEP_BYTES;
use crate::{AuthRequest, Claims, Headers};

type Boxed<'a> = Box<dyn Val + 'a>;

/// A collection and its traversal cost in steps.
pub(super) struct SizedValue<'a> {
    pub(super) value: Boxed<'a>,
    pub(super) size: usize,
}

/// Counts what is converted.
struct Converter {
    size: usize,
}

/// A list of texts.
pub(super) fn texts(all: &[Box<str>]) -> SizedValue<'_> {
    let mut converter = Converter { size: 1 };
    let all = all.iter().map(|text| converter.text((**text).into())).collect::<Vec<_>>();
    SizedValue { value: Box::new(CelList::from(all)), size: converter.size }
}

/// Headers by name, each with the values of all its lines: every line as it came and, if it has
/// commas, their members, too. A line `a, b` is the same as two (RFC 9110 §5.3), and what a proxy
/// or an upstream makes of it varies: a policy that denies a value must find it either way.
pub(super) fn headers<'a>(headers: &Headers<'a>, selection: &Selection) -> SizedValue<'a> {
    let mut lists = MultiMap::default();
    for (name, line) in headers.iter().filter(|(name, _)| selection.has(name)) {
        // The authorizer refuses a malformed encoding.
        let decoded = |value: &'a [u8]| {
            let text = || String::from_utf8_lossy(value);
            mcp::decode(name, text()).unwrap_or_else(text)
        };
        lists.add(name.into(), decoded(line));
        if line.contains(&b',') {
            for member in line.split(|byte| *byte == b',') {
                lists.add(name.into(), decoded(member.trim_ascii()));
            }
        }
    }
    lists.into_map()
}

/// Parameters of a target's query by name, each with all its values, decoded as forms are.
pub(super) fn query<'a>(request: &'a AuthRequest<'_>, selection: &Selection) -> SizedValue<'a> {
    let mut lists = MultiMap::default();
    match selection {
        Selection::Named(names) => {
            for name in names {
                for value in request.parameters().values(name, Syntax::Strict) {
                    lists.add(name.to_string().into(), value.into());
                }
            }
        }
        Selection::All => {
            for Parameter { name, value, .. } in parameters(request.query(), Syntax::Strict) {
                lists.add(decode(name), decode(value));
            }
        }
    }
    lists.into_map()
}

/// The token's claims; empty without a token.
pub(super) fn claims<'a>(claims: Option<&'a Claims>, selection: &Selection) -> SizedValue<'a> {
    let mut converter = Converter { size: 1 };
    let claims = claims.into_iter().flatten().filter(|(name, _)| selection.has(name));
    let map = claims.map(|(name, value)| (key(name.as_str().into()), converter.json(value)));
    let map = CelMap::from(map.collect::<HashMap<_, _>>());
    SizedValue { value: Box::new(map), size: converter.size }
}

/// A saved value.
pub(super) fn from_json(value: &Value) -> SizedValue<'_> {
    let mut converter = Converter { size: 0 };
    SizedValue { value: converter.json(value), size: converter.size }
}

/// A variable's value, to be saved.
pub(super) fn to_json(value: &cel::Value) -> Value {
    match value {
        cel::Value::Bool(flag) => (*flag).into(),
        cel::Value::Int(number) => (*number).into(),
        cel::Value::UInt(number) => (*number).into(),
        cel::Value::Float(number) => (*number).into(),
        cel::Value::String(text) => text.as_str().into(),
        cel::Value::List(all) => all.iter().map(to_json).collect(),
        cel::Value::Map(all) => {
            all.map.iter().map(|(name, it)| (name.to_string(), to_json(it))).collect()
        }
        _ => Value::Null,
    }
}

/// Texts by name. Of two with one name, the later counts.
pub(super) fn pairs<'a>(
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
    selection: &Selection,
) -> SizedValue<'a> {
    let mut converter = Converter { size: 1 };
    let pairs = pairs.filter(|(name, _)| selection.has(name));
    let map = pairs.map(|(name, text)| (key(name.into()), converter.text(text.into())));
    let map = CelMap::from(map.collect::<HashMap<_, _>>());
    SizedValue { value: Box::new(map), size: converter.size }
}

/// Names that may come several times.
struct MultiMap<'a> {
    lists: HashMap<Cow<'a, str>, Vec<Boxed<'a>>>,
    converter: Converter,
}

impl Default for MultiMap<'_> {
    fn default() -> Self {
        Self { lists: HashMap::new(), converter: Converter { size: 1 } }
    }
}

impl<'a> MultiMap<'a> {
    fn add(&mut self, name: Cow<'a, str>, text: Cow<'a, str>) {
        let text = self.converter.text(text);
        self.lists.entry(name).or_default().push(text);
    }

    fn into_map(self) -> SizedValue<'a> {
        let list = |(name, texts)| (key(name), Box::new(CelList::from(texts)) as Boxed<'a>);
        let map = CelMap::from(self.lists.into_iter().map(list).collect::<HashMap<_, _>>());
        SizedValue { value: Box::new(map), size: self.converter.size }
    }
}

impl Converter {
    fn text<'a>(&mut self, text: Cow<'a, str>) -> Boxed<'a> {
        self.size += 1 + text.len() / STEP_BYTES;
        Box::new(CelString::from(text))
    }

    /// Recurses as deep as the claims do, which their parser bounds.
    fn json<'a>(&mut self, value: &'a Value) -> Boxed<'a> {
        self.size += 1;
        match value {
            Value::Null => Box::new(CelNull),
            Value::Bool(flag) => Box::new(CelBool::from(*flag)),
            Value::Number(number) => match (number.as_i64(), number.as_u64()) {
                (Some(number), _) => Box::new(CelInt::from(number)),
                (None, Some(number)) => Box::new(CelUInt::from(number)),
                (None, None) => Box::new(CelDouble::from(number.as_f64().unwrap_or(f64::NAN))),
            },
            Value::String(text) => self.text(text.as_str().into()),
            Value::Array(all) => {
                let all = all.iter().map(|value| self.json(value)).collect::<Vec<_>>();
                Box::new(CelList::from(all))
            }
            Value::Object(all) => {
                let all =
                    all.iter().map(|(name, value)| (key(name.as_str().into()), self.json(value)));
                Box::new(CelMap::from(all.collect::<HashMap<_, _>>()))
            }
        }
    }
}

fn key(name: Cow<'_, str>) -> CelMapKey<'_> {
    CelMapKey::String(name.into())
}
