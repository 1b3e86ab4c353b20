//! Parses YAML into JSON values, without Python.

use anyhow::{Context as _, bail, ensure};
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use serde_json::{Map, Value};

type Events<'a> = Parser<'a, StrInput<'a>>;

/// The first document of a YAML text, without aliases: our own files have none.
pub(crate) fn document(text: &str) -> anyhow::Result<Value> {
    let mut events = Parser::new_from_str(text);
    loop {
        match next(&mut events)? {
            Event::StreamStart | Event::DocumentStart(_) => {}
            first => return value(&mut events, first),
        }
    }
}

fn next<'a>(events: &mut Events<'a>) -> anyhow::Result<Event<'a>> {
    let (event, _) = events.next_event().context("the text ends too early")??;
    Ok(event)
}

fn value<'a>(events: &mut Events<'a>, first: Event<'a>) -> anyhow::Result<Value> {
    match first {
        // Numbers, `true` and `null` are written as in JSON; everything else is text.
        Event::Scalar(text, ScalarStyle::Plain, ..) => {
            Ok(serde_json::from_str(&text).unwrap_or_else(|_| Value::from(&*text)))
        }
        Event::Scalar(text, ..) => Ok(Value::from(&*text)),
        Event::SequenceStart(..) => {
            let mut elements = Vec::new();
            loop {
                match next(events)? {
                    Event::SequenceEnd => return Ok(Value::Array(elements)),
                    element => elements.push(value(events, element)?),
                }
            }
        }
        Event::MappingStart(..) => {
            let mut entries = Map::new();
            loop {
                let key = match next(events)? {
                    Event::MappingEnd => return Ok(Value::Object(entries)),
                    Event::Scalar(key, ..) => key.into_owned(),
                    other => bail!("{other:?} as a key"),
                };
                let first = next(events)?;
                let value = value(events, first)?;
                ensure!(!entries.contains_key(&key), "`{key}` is there twice");
                entries.insert(key, value);
            }
        }
        other => bail!("{other:?} in a document"),
    }
}
