//! Reads a file's bytes as JSON or YAML, within bounds.
//!
//! JSON has its own parser, because YAML's rejects surrogate pairs such as `\ud83d\ude00`.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::{fmt, io};

use saphyr_parser::{Event, Marker, Parser, ScalarStyle};
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use tollgate_config::{Issue, truncate};

use crate::File;
use crate::node::{Map, Node, Value};

/// Bytes of a document with all its files. GitHub's has 13 MB.
pub const BYTES_MAX: usize = 32 << 20;

/// Values of one file, with its aliases expanded. A real document has one in 20 bytes or more.
const VALUES_MAX: usize = 4_000_000;

/// Bytes of one file's text, with its aliases expanded.
const TEXT_BYTES_MAX: usize = 2 * BYTES_MAX;

/// Levels of nesting, as in `serde_json`. Printing, comparing and dropping a value recurse.
const DEPTH_MAX: usize = 128;

const SYNTAX_HELP: &str = "check this line and those above it, and that the file is complete";

/// The text of a file in UTF-8 or, after a byte order mark, UTF-16. Its line ends are unchanged.
pub(crate) fn decode(file: File<'_>) -> Result<String, Issue> {
    let (valid, is_complete) = match file.bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
            let valid = rest.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            (valid.to_owned(), valid.len() == rest.len())
        }
    };
    // The YAML parser would take a NUL for the end.
    let before = valid.split('\0').next().unwrap_or_default();
    if is_complete && before.len() == valid.len() {
        return Ok(valid);
    }
    let before = unix_lines(before);
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    let at = place(&file.name.into(), before.matches('\n').count() + 1, column);
    Err(at.error("the file contains bytes that are not UTF-8 text", "save the file as UTF-8"))
}

/// The text up to the first invalid unit, and whether that is all.
fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> (String, bool) {
    let units = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
    let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    let is_complete = text.encode_utf16().count() * 2 == bytes.len();
    (text, is_complete)
}

pub(crate) fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Parses JSON or YAML.
pub(crate) fn parse(file: File<'_>) -> Result<Node, Issue> {
    let (text, source) = (unix_lines(&decode(file)?), file.name.into());
    if !text.trim_start().starts_with('{') {
        return yaml(&source, &text);
    }
    /// The YAML parser holds all tokens of a `{ }`, and nobody writes a larger one by hand.
    const FLOW_BYTES_MAX: usize = 1 << 20;
    json(&source, &text).or_else(|issue| match text.len() {
        ..FLOW_BYTES_MAX => yaml(&source, &text).map_err(|_| issue),
        _ => Err(issue),
    })
}

fn place(source: &Rc<str>, line: usize, column: usize) -> Node {
    let number = |count: usize| u32::try_from(count.max(1)).unwrap_or(u32::MAX);
    Node {
        source: Rc::clone(source),
        line: number(line),
        column: number(column),
        value: Value::Null,
    }
}

/// The size of a value with its aliases expanded.
#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
    height: usize,
}

/// A list or mapping that has not ended.
struct Frame {
    start: Node,
    anchor: usize,
    children: Vec<Node>,
    size: Size,
}

pub(crate) fn yaml(source: &Rc<str>, text: &str) -> Result<Node, Issue> {
    let at = |marker: &Marker| place(source, marker.line(), marker.col() + 1);
    let (mut frames, mut anchors) = (Vec::<Frame>::new(), BTreeMap::<usize, (Node, Size)>::new());
    let (mut root, mut total) = (place(source, 1, 1), Size::default());
    let mut parser = Parser::new_from_str(text);
    while let Some(next) = parser.next_event() {
        let (event, span) = next.map_err(|error| {
            at(error.marker())
                .error(format!("invalid YAML: {}", truncate(error.info())), SYNTAX_HELP)
        })?;
        let here = at(&span.start);
        let is_end = matches!(event, Event::SequenceEnd | Event::MappingEnd);
        let (node, anchor, size) = match event {
            Event::Scalar(text, style, anchor, _) => {
                let size = Size { values: 1, bytes: text.len(), height: 0 };
                (Node { value: scalar(&text, style == ScalarStyle::Plain), ..here }, anchor, size)
            }
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                let size = Size { values: 1, bytes: 0, height: 1 };
                total.values += 1;
                check_bounds(&here, total, frames.len())?;
                frames.push(Frame { start: here, anchor, children: Vec::new(), size });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Frame { start, anchor, children, size }) = frames.pop() else { continue };
                let value = match event {
                    Event::SequenceEnd => Value::List(children.into()),
                    _ => mapping(children),
                };
                (Node { value, ..start }, anchor, size)
            }
            Event::Alias(anchor) => {
                let message = "a YAML alias cannot be used inside its own anchor";
                let found = anchors.get(&anchor).ok_or_else(|| here.error(message, "use `$ref`"));
                let (node, size) = found?;
                (Node { value: node.value.clone(), ..here }, 0, *size)
            }
            Event::StreamEnd => break,
            _ => continue,
        };
        if !is_end {
            (total.values, total.bytes) = (total.values + size.values, total.bytes + size.bytes);
        }
        check_bounds(&node, total, frames.len() + size.height)?;
        anchors.extend((anchor > 0).then(|| (anchor, (node.clone(), size))));
        match frames.last_mut() {
            Some(parent) => parent.add(node, size),
            None if node.is_null() => {}
            None if root.is_null() => root = node,
            None => {
                let message = "the file has more than one YAML document";
                return Err(node.error(message, "remove the `---`, or split the file"));
            }
        }
    }
    Ok(root)
}

impl Frame {
    fn add(&mut self, mut node: Node, size: Size) {
        // An absent value has the position of whatever follows it.
        if let Some(before) = self.children.last().filter(|_| node.is_null() && size.bytes == 0) {
            (node.line, node.column) = (before.line, before.column);
        }
        self.children.push(node);
        self.size.values += size.values;
        self.size.bytes += size.bytes;
        self.size.height = self.size.height.max(size.height + 1);
    }
}

fn check_bounds(at: &Node, total: Size, depth: usize) -> Result<(), Issue> {
    if depth > DEPTH_MAX {
        let message = format!("the file is nested more than {DEPTH_MAX} levels deep");
        return Err(at.error(message, "replace nested schemas with `$ref`"));
    }
    if total.values > VALUES_MAX || total.bytes > TEXT_BYTES_MAX {
        let message = "the file is too large after expanding YAML aliases";
        return Err(at.error(message, "replace the aliases with `$ref`, or split the file"));
    }
    Ok(())
}

fn scalar(text: &str, is_plain: bool) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" if is_plain => Value::Null,
        _ => Value::Text { text: text.into(), is_plain },
    }
}

/// Pairs keys and values. Entries from `<<` come last, and take the position of that key.
fn mapping(children: Vec<Node>) -> Value {
    let (mut entries, mut merged) = (Vec::new(), Vec::new());
    let mut children = children.into_iter();
    while let (Some(key), Some(value)) = (children.next(), children.next()) {
        if !matches!(&key.value, Value::Text { text, is_plain: true } if **text == *"<<") {
            entries.push((key, value));
            continue;
        }
        for (name, value) in value.items().iter().chain([&value]).flat_map(Node::entries) {
            merged.push((Node { value: name.value.clone(), ..key.clone() }, value.clone()));
        }
    }
    if !merged.is_empty() {
        let mut seen: BTreeSet<_> =
            entries.iter().map(|(key, _)| key.as_str().to_owned()).collect();
        entries.extend(merged.into_iter().filter(|(key, _)| seen.insert(key.as_str().to_owned())));
    }
    Value::Map(Rc::new(Map::new(entries)))
}

fn json(source: &Rc<str>, text: &str) -> Result<Node, Issue> {
    let (position, values) = (Cell::new((1, 0)), Cell::new(0));
    let reader = CountingReader { rest: text.as_bytes(), position: &position };
    let mut parser = serde_json::Deserializer::from_reader(reader);
    let root = JsonSeed { source, position: &position, values: &values }.deserialize(&mut parser);
    root.and_then(|root| parser.end().map(|()| root)).map_err(|error| {
        let message = error.to_string();
        let message = message.split(" at line ").next().unwrap_or_default();
        place(source, error.line(), error.column())
            .error(format!("invalid JSON: {message}"), SYNTAX_HELP)
    })
}

/// Hands out single bytes and keeps the position of the last, which `serde_json` does not tell.
struct CountingReader<'a> {
    rest: &'a [u8],
    position: &'a Cell<(usize, usize)>,
}

impl io::Read for CountingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let ([byte, rest @ ..], [first, ..]) = (self.rest, buffer) else { return Ok(0) };
        let (line, column) = self.position.get();
        self.position.set(if *byte == b'\n' { (line + 1, 0) } else { (line, column + 1) });
        (*first, self.rest) = (*byte, rest);
        Ok(1)
    }
}

#[derive(Clone, Copy)]
struct JsonSeed<'a> {
    source: &'a Rc<str>,
    position: &'a Cell<(usize, usize)>,
    values: &'a Cell<usize>,
}

impl JsonSeed<'_> {
    fn node(self, value: Value) -> Node {
        let (line, column) = self.position.get();
        // The parser reads one byte beyond a number, which may end the line.
        Node { value, ..place(self.source, line - usize::from(column == 0), column) }
    }

    fn plain<E>(self, value: impl fmt::Display) -> Result<Node, E> {
        Ok(self.node(scalar(&value.to_string(), true)))
    }
}

impl<'de> DeserializeSeed<'de> for JsonSeed<'_> {
    type Value = Node;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Node, D::Error> {
        if self.values.replace(self.values.get() + 1) >= VALUES_MAX {
            return Err(de::Error::custom(format!("more than {VALUES_MAX} values")));
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for JsonSeed<'_> {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(self.node(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        self.plain(value)
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        self.plain(value)
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        self.plain(value)
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        self.plain(format_args!("{value:?}"))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(self.node(scalar(text, false)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node, A::Error> {
        let (start, mut items) = (self.node(Value::Null), Vec::new());
        while let Some(item) = list.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Node { value: Value::List(items.into()), ..start })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let (start, mut entries) = (self.node(Value::Null), Vec::new());
        while let Some(entry) = map.next_entry_seed(self, self)? {
            entries.push(entry);
        }
        Ok(Node { value: Value::Map(Rc::new(Map::new(entries))), ..start })
    }
}
