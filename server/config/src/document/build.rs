//! Builds the tree from parser events, without recursion and checking every bound before
//! allocating.
//!
//! Aliases are expanded immediately, so readers of the tree never see them; each expansion counts
//! against the bounds. Merge keys are resolved when their mapping ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, Tag as RawTag};

use super::key_path::{push_index, push_key};
use super::{
    DEPTH_MAX, Document, FILE_BYTES_MAX, Kind, NODES_MAX, Node, Position, SYNTAX_ERROR, Scalar,
    TEXT_BYTES_MAX, Tag, merge, tag,
};
use crate::report::{Issue, Issues, Report, SourceText, excerpt, truncate};

/// The tree of `text`, which came from `source`.
///
/// # Errors
/// The text is not a single YAML document with known tags within the bounds. Only the first syntax
/// error is reported, because what follows it is ambiguous.
pub(crate) fn parse(source: &str, text: &str) -> Result<Document, Report> {
    let mut builder = Builder::new(source);
    match builder.run(text) {
        Ok(()) => {}
        Err(issue) => builder.issues.push(issue),
    }
    let Builder { source, root, spent, issues, .. } = builder;
    let empty = || scalar_node(Position::new(1, 1), "", true, None);
    let root = root.unwrap_or_else(empty);
    let text = SourceText::new(text);
    let Cost { nodes, text_bytes } = spent;
    let document = Document {
        source,
        text: text.clone(),
        root,
        nodes,
        text_bytes,
        included: Vec::new(),
        is_offline: false,
    };
    issues.into_result(document).map_err(|report| report.with_text(&text))
}

struct Builder {
    source: Arc<str>,
    frames: Vec<Frame>,
    anchors: BTreeMap<usize, Anchored>,
    /// Everything made so far, copies for anchors included.
    spent: Cost,
    /// The start of the current document.
    document_start: Position,
    /// Where the text ends. The parser puts what is missing there behind a line break that need not
    /// be in the file.
    end: Position,
    root: Option<Node>,
    issues: Issues,
}

/// A collection that has not ended.
struct Frame {
    anchor: usize,
    position: Position,
    /// Nesting depth below this collection.
    height: usize,
    /// The cost of the nodes built before this one.
    spent_before: Cost,
    content: Content,
}

enum Content {
    Sequence(Vec<Node>),
    Mapping { entries: Vec<(Node, Node)>, key: Option<Node> },
}

/// An anchored node and the cost of expanding it.
struct Anchored {
    node: Node,
    cost: Cost,
    height: usize,
}

/// The cost of storing or copying nodes.
#[derive(Clone, Copy, Default)]
struct Cost {
    nodes: usize,
    text_bytes: usize,
}

impl Cost {
    /// A scalar or the head of a collection.
    fn single(text: &str) -> Self {
        Self { nodes: 1, text_bytes: text.len() }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            nodes: self.nodes.saturating_add(other.nodes),
            text_bytes: self.text_bytes.saturating_add(other.text_bytes),
        }
    }

    fn since(self, earlier: Self) -> Self {
        Self { nodes: self.nodes - earlier.nodes, text_bytes: self.text_bytes - earlier.text_bytes }
    }
}

impl Builder {
    fn new(source: &str) -> Self {
        Self {
            source: source.into(),
            frames: Vec::new(),
            anchors: BTreeMap::new(),
            spent: Cost::default(),
            document_start: Position::new(1, 1),
            end: Position::new(1, 1),
            root: None,
            issues: Issues::default(),
        }
    }

    fn run(&mut self, text: &str) -> Result<(), Issue> {
        if text.len() > FILE_BYTES_MAX {
            let message =
                format!("the file is larger than the maximum of {} MiB", FILE_BYTES_MAX >> 20);
            return Err(Issue::with_file(&self.source, message));
        }
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        self.refuse_nul(text)?;
        self.end = Position::after(text);
        let mut parser = Parser::new_from_str(text);
        while let Some(next) = parser.next_event() {
            let (event, span) = next.map_err(|error| self.syntax_error(&error))?;
            if matches!(event, Event::StreamEnd) {
                break;
            }
            self.on_event(event, span)?;
        }
        Ok(())
    }

    /// The parser treats NUL as end of input and would silently drop the rest.
    fn refuse_nul(&self, text: &str) -> Result<(), Issue> {
        let Some(at) = text.find('\0') else {
            return Ok(());
        };
        let before = &text[..at];
        let message = "YAML does not allow NUL characters";
        Err(self.issue(Position::after(before), message).with_help("save the file as UTF-8"))
    }

    fn on_event(&mut self, event: Event<'_>, span: Span) -> Result<(), Issue> {
        let position = self.position(span.start);
        if self.frames.is_empty() && self.has_value() && is_value(&event) {
            let issue = self.issue(self.document_start, "the file has more than one YAML document");
            return Err(issue.with_help("remove the `---`, or split the file"));
        }
        match event {
            Event::DocumentStart(_) => {
                self.document_start = position;
                Ok(())
            }
            Event::Scalar(text, style, anchor, tag) => {
                let tag = self.scalar_tag(position, tag.as_deref())?;
                let cost = Cost::single(&text);
                self.spend(cost, position)?;
                let node = scalar_node(position, &text, style == ScalarStyle::Plain, tag);
                self.close(node, anchor, cost, 0)
            }
            Event::SequenceStart(anchor, tag) => {
                self.collection_tag(position, tag.as_deref(), "seq")?;
                self.open(anchor, position, Content::Sequence(Vec::new()))
            }
            Event::MappingStart(anchor, tag) => {
                self.collection_tag(position, tag.as_deref(), "map")?;
                self.open(anchor, position, Content::Mapping { entries: Vec::new(), key: None })
            }
            Event::SequenceEnd | Event::MappingEnd => self.end_collection(),
            Event::Alias(anchor) => self.expand_alias(anchor, position),
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => Ok(()),
        }
    }

    /// Whether there is a document already. Those that hold nothing do not count: templates leave
    /// them at the beginning and at the end of files.
    fn has_value(&self) -> bool {
        self.root.as_ref().is_some_and(|root| !root.is_null())
    }

    fn open(&mut self, anchor: usize, position: Position, content: Content) -> Result<(), Issue> {
        if self.frames.len() >= DEPTH_MAX {
            return Err(self.too_deep(position));
        }
        let spent_before = self.spent;
        self.spend(Cost::single(""), position)?;
        self.frames.push(Frame { anchor, position, height: 0, spent_before, content });
        Ok(())
    }

    fn end_collection(&mut self) -> Result<(), Issue> {
        let Some(frame) = self.frames.pop() else {
            return Ok(());
        };
        let kind = match frame.content {
            Content::Sequence(elements) => Kind::Sequence(elements),
            Content::Mapping { entries, .. } => Kind::Mapping(self.finish_mapping(entries)),
        };
        let node = Node { kind, position: frame.position };
        let cost = self.spent.since(frame.spent_before);
        self.close(node, frame.anchor, cost, frame.height + 1)
    }

    fn finish_mapping(&mut self, entries: Vec<(Node, Node)>) -> Vec<(Node, Node)> {
        for (key, first) in merge::duplicates(&entries) {
            let name = key.as_text().unwrap_or_default();
            let message =
                format!("duplicate key `{}`, first set on line {}", excerpt(name), first.line);
            let mut issue =
                self.issue(key.position, message).with_help("remove one of the two keys");
            push_key(&mut issue.path, name);
            self.issues.push(issue);
        }
        merge::resolve(entries).unwrap_or_else(|position| {
            let message = "the merge key `<<` requires a mapping or a list of mappings";
            self.issues.push(self.issue(position, message));
            Vec::new()
        })
    }

    /// Adds a complete node to its parent, and saves a copy if it has an anchor.
    fn close(&mut self, node: Node, anchor: usize, cost: Cost, height: usize) -> Result<(), Issue> {
        if anchor > 0 {
            self.spend(cost, node.position)?;
            self.anchors.insert(anchor, Anchored { node: node.clone(), cost, height });
        }
        self.add(node, height);
        Ok(())
    }

    fn expand_alias(&mut self, anchor: usize, position: Position) -> Result<(), Issue> {
        let Some(anchored) = self.anchors.get(&anchor) else {
            return Err(self.issue(position, "a YAML alias cannot be used inside its own anchor"));
        };
        let (cost, height) = (anchored.cost, anchored.height);
        if self.frames.len() + height > DEPTH_MAX {
            return Err(self.too_deep(position));
        }
        self.spend(cost, position)?;
        if let Some(anchored) = self.anchors.get(&anchor) {
            let node = anchored.node.clone();
            self.add(node, height);
        }
        Ok(())
    }

    fn add(&mut self, mut node: Node, height: usize) {
        let Some(frame) = self.frames.last_mut() else {
            if !self.has_value() {
                self.root = Some(node);
            }
            return;
        };
        frame.height = frame.height.max(height);
        match &mut frame.content {
            Content::Sequence(elements) => elements.push(node),
            Content::Mapping { entries, key } => match key.take() {
                None => *key = Some(node),
                Some(key) => {
                    // An absent value has no useful position of its own.
                    if node.is_null() && node.as_text() == Some("") {
                        node.position = key.position;
                    }
                    entries.push((key, node));
                }
            },
        }
    }

    fn spend(&mut self, cost: Cost, position: Position) -> Result<(), Issue> {
        self.spent = self.spent.plus(cost);
        if self.spent.nodes > NODES_MAX {
            let message =
                format!("the file has more than {NODES_MAX} values after expanding YAML aliases");
            return Err(self.issue(position, message));
        }
        if self.spent.text_bytes > TEXT_BYTES_MAX {
            let max = TEXT_BYTES_MAX >> 20;
            let message = format!("the file is larger than {max} MiB after expanding YAML aliases");
            return Err(self.issue(position, message));
        }
        Ok(())
    }

    fn scalar_tag(&self, position: Position, tag: Option<&RawTag>) -> Result<Option<Tag>, Issue> {
        let parsed =
            tag.map(|raw| tag::scalar_tag(raw).ok_or_else(|| self.unknown_tag(position, raw)));
        parsed.transpose()
    }

    fn collection_tag(
        &self,
        position: Position,
        tag: Option<&RawTag>,
        expected: &str,
    ) -> Result<(), Issue> {
        match tag {
            Some(raw) if !tag::is_collection_tag(raw, expected) => {
                Err(self.unknown_tag(position, raw))
            }
            _ => Ok(()),
        }
    }

    fn unknown_tag(&self, position: Position, tag: &RawTag) -> Issue {
        let RawTag { handle, suffix } = tag;
        // Anything but a word may be a password that starts with `!`.
        let suffix = if suffix.chars().all(char::is_alphabetic) { suffix.as_str() } else { "…" };
        let message = format!("unsupported YAML tag `{}`", excerpt(&format!("{handle}{suffix}")));
        self.issue(position, message).with_help("put a value that starts with `!` in quotes")
    }

    fn too_deep(&self, position: Position) -> Issue {
        self.issue(position, format!("the YAML is nested more than {DEPTH_MAX} levels deep"))
    }

    fn syntax_error(&self, error: &ScanError) -> Issue {
        let position = self.position(*error.marker());
        // The scanner looks ahead, so its own limit may trigger before ours.
        if error.info() == "recursion limit exceeded" {
            return self.too_deep(position);
        }
        let message = format!("{SYNTAX_ERROR}: {}", truncate(error.info()));
        self.issue(position, message)
    }

    /// The parser counts columns from 0.
    fn position(&self, marker: Marker) -> Position {
        let number = |count| u32::try_from(count).unwrap_or(u32::MAX);
        Position::new(number(marker.line()), number(marker.col() + 1)).min(self.end)
    }

    /// An issue at the parser's current path.
    fn issue(&self, position: Position, message: impl Into<String>) -> Issue {
        Issue {
            line: position.line,
            column: position.column,
            path: self.path(),
            ..Issue::with_file(&self.source, message)
        }
    }

    fn path(&self) -> String {
        let mut path = String::new();
        for frame in &self.frames {
            match &frame.content {
                Content::Sequence(elements) => push_index(&mut path, elements.len()),
                Content::Mapping { key: Some(key), .. } => {
                    push_key(&mut path, key.as_text().unwrap_or("?"));
                }
                Content::Mapping { key: None, .. } => {}
            }
        }
        path
    }
}

fn scalar_node(position: Position, text: &str, plain: bool, tag: Option<Tag>) -> Node {
    Node { kind: Kind::Scalar(Scalar { text: text.into(), plain, tag }), position }
}

/// Whether an event starts an explicit value. The parser emits an empty scalar for an empty
/// document.
fn is_value(event: &Event<'_>) -> bool {
    match event {
        Event::Scalar(text, style, ..) => !text.is_empty() || *style != ScalarStyle::Plain,
        Event::SequenceStart(..) | Event::MappingStart(..) | Event::Alias(_) => true,
        _ => false,
    }
}
