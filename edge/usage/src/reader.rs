//! Collects usage and selected values from JSON, whether it is a body or the data of events.

use serde_json::Value;
use tollgate_core::response::{Output, ResponseSelection, ResponseSummary, UsageFormat};

use crate::prefilter::Prefilter;
use crate::tally::Tally;
use crate::tokenizer::{Tokenizer, Visitor};

/// How many events are tokenized just to find the model. Some streams start with a preamble.
const MODEL_EVENTS_MAX: u8 = 3;

#[derive(Clone, Debug)]
pub(crate) struct Reader {
    prefilter: Prefilter,
    tokenizer: Tokenizer,
    found: Found,
    model_events_left: u8,
    is_done: bool,
    /// An event with running counts that has not been tokenized, or nothing.
    deferred: Vec<u8>,
    deferred_usage_bytes: usize,
}

#[derive(Clone, Debug)]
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
            is_done: false,
            deferred: Vec::new(),
            deferred_usage_bytes: 0,
        }
    }

    /// See [`Tally::read_headers`].
    pub(crate) fn read_headers<'a>(&mut self, header: impl Fn(&str) -> Option<&'a [u8]>) {
        if let Some(tally) = &mut self.found.tally {
            tally.read_headers(header);
        }
    }

    /// See [`Tally::fail`].
    pub(crate) fn fail(&mut self) {
        self.found.tally.iter_mut().for_each(Tally::fail);
    }

    /// Reads the whole data of an event, and returns whether it had nothing but usage.
    pub(crate) fn event(&mut self, data: &[u8]) -> bool {
        let (data, seeks_model) = (data.trim_ascii(), self.model_events_left > 0);
        if data.starts_with(b"[DONE]") {
            self.is_done = true;
            self.read_deferred();
            self.found.tally.iter_mut().for_each(Tally::confirm);
        } else if !seeks_model && !self.prefilter.may_match(data) {
            self.skim(data);
        } else if !seeks_model && let Some(usage_bytes) = self.prefilter.running_usage_bytes(data) {
            self.defer(data, usage_bytes);
        } else {
            self.feed(data);
            return self.end_event();
        }
        false
    }

    /// Reads an event that has neither usage nor a selected value.
    fn skim(&mut self, data: &[u8]) {
        let bytes = self.prefilter.delta_bytes(data);
        if bytes == 0 && self.prefilter.may_have_error_or_hidden_work(data) {
            self.feed(data);
            self.end_event();
            return;
        }
        self.read_deferred();
        let Some(tally) = &mut self.found.tally else { return };
        if bytes > 0 {
            tally.add_delta(bytes);
        }
        if bytes == 0 || self.prefilter.has_finish_reason(data) {
            tally.end_text();
        }
    }

    /// See [`Tally::awaits_usage`].
    pub(crate) fn awaits_usage(&self, is_json: bool) -> bool {
        !self.is_done && self.found.tally.as_ref().is_some_and(|it| it.awaits_usage(is_json))
    }

    /// Gemini and vLLM put usage into every event. If two events differ only in digits from there
    /// on, the second updates every count, so the first need not be tokenized.
    fn defer(&mut self, data: &[u8], usage_bytes: usize) {
        let old = &self.deferred[self.deferred.len() - self.deferred_usage_bytes..];
        let new = &data[data.len() - usage_bytes..];
        // Without branches, the compiler vectorizes this.
        let is_alike = old.iter().zip(new).fold(old.len() == new.len(), |is_alike, (old, new)| {
            is_alike & ((old == new) | (old.is_ascii_digit() & new.is_ascii_digit()))
        });
        if is_alike
            && !old.is_empty()
            && let Some(tally) = &mut self.found.tally
        {
            // The running counts cover its length.
            tally.add_delta(0);
        } else {
            self.read_deferred();
        }
        data.clone_into(&mut self.deferred);
        self.deferred_usage_bytes = usage_bytes;
    }

    fn read_deferred(&mut self) {
        if !self.deferred.is_empty() {
            self.tokenizer.feed(&self.deferred, &mut self.found);
            self.end_event();
            self.deferred.clear();
            self.deferred_usage_bytes = 0;
        }
    }

    /// Reads a piece of a body or of a large event.
    pub(crate) fn feed(&mut self, piece: &[u8]) {
        self.read_deferred();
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

    /// Ends an event whose content could not be decoded, and may have been any output.
    pub(crate) fn end_unreadable_event(&mut self) {
        self.end_event();
        self.found.tally.iter_mut().for_each(Tally::add_opaque);
    }

    /// Ends a JSON body that was read completely.
    pub(crate) fn end_json(&mut self) {
        self.tokenizer.end(&mut self.found);
        self.found.tally.iter_mut().for_each(Tally::end_json);
    }

    /// Ends a JSON body that broke off.
    pub(crate) fn cut_json(&mut self) {
        self.tokenizer.cut(&mut self.found);
        if let Some(tally) = &mut self.found.tally {
            tally.cut_json();
        }
    }

    pub(crate) fn finish(
        mut self,
        is_complete: bool,
        shows_text: bool,
        summary: &mut ResponseSummary,
    ) {
        self.read_deferred();
        let Found { tally, members } = self.found;
        summary.is_done = self.is_done;
        if let Some(tally) = &tally {
            tally.describe(shows_text, summary);
        }
        // The text in an error's body is not charged.
        let is_error =
            summary.status >= Some(300) || summary.has_failed && summary.output == Output::None;
        let tally = tally.filter(|tally| !is_error || tally.has_counts_or_deltas());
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

    fn long_scalar(&mut self, pointer: &[u8], bytes: usize) {
        self.tally.iter_mut().for_each(|tally| tally.long_scalar(pointer, bytes));
    }

    fn end_document(&mut self) {
        self.tally.iter_mut().for_each(Tally::end_document);
    }
}
