//! Collects usage and selected values from JSON, whether it is a body or the data of events.

use serde_json::Value;
use tollgate_core::response::{ResponseSelection, ResponseSummary, UsageFormat};

use crate::prefilter::Prefilter;
use crate::tally::Tally;
use crate::tokenizer::{Tokenizer, Visitor};

/// How many events are tokenized just to find the model. Some streams start with a preamble.
const MODEL_EVENTS_MAX: u8 = 3;

#[derive(Debug)]
pub(crate) struct Reader {
    prefilter: Prefilter,
    tokenizer: Tokenizer,
    found: Found,
    model_events_left: u8,
}

#[derive(Debug)]
struct Found {
    tally: Option<Tally>,
    members: Vec<(Box<str>, Option<String>)>,
}

impl Reader {
    pub(crate) fn new(selection: &ResponseSelection) -> Self {
        let members = selection.pointers.iter().map(|pointer| (pointer.clone(), None)).collect();
        Self {
            prefilter: Prefilter::new(selection),
            // Without `alt=sse`, Gemini streams its events as the elements of an array.
            tokenizer: Tokenizer::new(selection.usage == Some(UsageFormat::Gemini)),
            found: Found { tally: selection.usage.map(Tally::new), members },
            model_events_left: MODEL_EVENTS_MAX,
        }
    }

    /// Reads the whole data of an event, and returns whether it had nothing but usage.
    pub(crate) fn event(&mut self, data: &[u8]) -> bool {
        if data.trim_ascii_start().starts_with(b"[DONE]") {
            self.found.tally.iter_mut().for_each(Tally::confirm);
        } else if self.model_events_left > 0 || self.prefilter.may_match(data) {
            self.feed(data);
            return self.end_event();
        } else if self.prefilter.has_delta(data) {
            self.found.tally.iter_mut().for_each(Tally::add_delta);
        }
        false
    }

    /// Reads a piece of a body or of a large event.
    pub(crate) fn feed(&mut self, piece: &[u8]) {
        self.tokenizer.feed(piece, &mut self.found);
    }

    /// Ends an event that was fed in pieces, and returns whether it had nothing but usage.
    pub(crate) fn end_event(&mut self) -> bool {
        self.tokenizer.end(&mut self.found);
        let has_model = self.found.tally.as_ref().is_none_or(Tally::has_model);
        self.model_events_left =
            if has_model { 0 } else { self.model_events_left.saturating_sub(1) };
        self.found.tally.as_mut().is_some_and(Tally::end_event)
    }

    /// Ends a JSON body that was read completely.
    pub(crate) fn end_json(&mut self) {
        self.tokenizer.end(&mut self.found);
        self.found.tally.iter_mut().for_each(Tally::end_json);
    }

    pub(crate) fn finish(self, is_complete: bool, summary: &mut ResponseSummary) {
        let Found { tally, members } = self.found;
        summary.usage = tally.and_then(|tally| tally.finish(is_complete));
        summary.members =
            members.into_iter().filter_map(|(pointer, value)| Some((pointer, value?))).collect();
    }
}

impl Visitor for Found {
    fn enter(&mut self, pointer: &[u8]) -> bool {
        self.tally.as_mut().is_some_and(|tally| tally.enter(pointer))
            || self.members.iter().any(|(selected, _)| {
                matches!(selected.as_bytes().strip_prefix(pointer), Some([b'/', ..]))
            })
    }

    fn scalar(&mut self, pointer: &[u8], text: Option<&[u8]>) {
        if let Some(tally) = &mut self.tally {
            tally.scalar(pointer, text);
        }
        for (selected, value) in &mut self.members {
            if selected.as_bytes() == pointer
                && let Some(text) = text
                && serde_json::from_slice(text).is_ok_and(|parsed: Value| !parsed.is_null())
            {
                *value = Some(String::from_utf8_lossy(text).into_owned());
            }
        }
    }

    fn end_document(&mut self) {
        self.tally.iter_mut().for_each(Tally::end_document);
    }
}
