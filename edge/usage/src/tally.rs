//! Combines a response's documents into its usage, and decides whether that usage is final.
//!
//! Usage that is wrongly final makes an abort cheap, so a doubtful end needs confirmation.

use tollgate_core::response::{Usage, UsageFormat};

use crate::document::Document;
use crate::fields::{Count, Counts, Field, add_counts, has_any, parse_model};
use crate::tokenizer::Visitor;

const INPUT_PARTS: [Count; 3] = [Count::Input, Count::CacheRead, Count::CacheWrite];

#[derive(Debug)]
pub(crate) struct Tally {
    format: UsageFormat,
    current: Document,
    counts: Counts,
    extra: Counts,
    /// As JSON.
    model: Vec<u8>,
    documents: u64,
    deltas: u64,
    has_second_choice: bool,
    has_finish_reason: bool,
    finality: Finality,
    was_usage_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finality {
    /// There are no counts, or they are known to be outdated.
    Interim,
    /// The counts cover all output so far.
    Running,
    /// The counts are final if the body ends here.
    Likely,
    Final,
}

impl Tally {
    pub(crate) fn new(format: UsageFormat) -> Self {
        Self {
            format,
            current: Document::default(),
            counts: Counts::default(),
            extra: Counts::default(),
            model: Vec::new(),
            documents: 0,
            deltas: 0,
            has_second_choice: false,
            has_finish_reason: false,
            finality: Finality::Interim,
            was_usage_only: false,
        }
    }

    pub(crate) fn has_model(&self) -> bool {
        !self.model.is_empty()
    }

    /// Counts an event with generated text, which is at least one token.
    pub(crate) fn add_delta(&mut self) {
        self.deltas += 1;
        self.finality = Finality::Interim;
    }

    /// The upstream has marked the end of its answer.
    pub(crate) fn confirm(&mut self) {
        if self.finality != Finality::Interim {
            self.finality = Finality::Final;
        }
    }

    /// A JSON body has ended. If it had one document, it was no stream.
    pub(crate) fn end_json(&mut self) {
        if self.documents == 1 {
            self.confirm();
        }
    }

    /// Ends an event, and returns whether it had nothing but usage.
    pub(crate) fn end_event(&mut self) -> bool {
        self.keep_unfinished();
        std::mem::take(&mut self.was_usage_only)
    }

    /// The numbers of a document that broke off are lower bounds.
    fn keep_unfinished(&mut self) {
        let document = std::mem::take(&mut self.current);
        if document.has_usage() && self.finality != Finality::Final {
            self.merge(&document);
            self.finality = Finality::Interim;
        }
    }

    /// Counts are cumulative, so a zero after a real count is a placeholder. Only a new division of
    /// the input can empty one of its parts.
    fn merge(&mut self, document: &Document) {
        if let Some(extra) = &document.extra {
            self.extra = extra.sum();
        }
        let restates_input = has_any(&document.counts, &INPUT_PARTS);
        for (at, (known, new)) in self.counts.iter_mut().zip(document.counts).enumerate() {
            let may_drop = restates_input && INPUT_PARTS.iter().any(|part| *part as usize == at);
            *known = if new > Some(0) || may_drop { new.or(*known) } else { known.or(new) };
        }
    }

    /// Judges a document with usage, before it is merged.
    fn finality_of(&self, document: &Document) -> Finality {
        let is_first = self.counts == Counts::default();
        let has = |count| document.counts[count as usize].is_some();
        let has_output = |counts| has_any(counts, &[Count::Output, Count::Total]);
        let is_empty = !has_output(&self.counts) && !has_output(&document.counts);
        match self.format {
            _ if document.is_interim => Finality::Interim,
            UsageFormat::OpenAiEmbeddings => Finality::Final,
            UsageFormat::Gemini if !self.has_finish_reason => Finality::Running,
            UsageFormat::Gemini if self.has_second_choice => Finality::Likely,
            UsageFormat::Gemini => Finality::Final,
            _ if !has(Count::Output) && !has(Count::Total) => Finality::Running,
            UsageFormat::OpenAiResponses => Finality::Final,
            UsageFormat::Anthropic if self.has_finish_reason => Finality::Final,
            UsageFormat::Anthropic => Finality::Likely,
            UsageFormat::OpenAiChat if !document.has_choice => Finality::Final,
            // Some servers put zeros into every event, until the real usage follows.
            UsageFormat::OpenAiChat if is_empty && !is_first && self.deltas > 0 => {
                Finality::Interim
            }
            // Usage that first appears after the text is no running count.
            UsageFormat::OpenAiChat if is_first && self.deltas > 0 && !document.has_delta => {
                Finality::Final
            }
            UsageFormat::OpenAiChat if !self.has_finish_reason => Finality::Running,
            UsageFormat::OpenAiChat if is_first => Finality::Final,
            // With running counts, one choice can finish while others go on.
            UsageFormat::OpenAiChat => Finality::Likely,
        }
    }

    pub(crate) fn finish(mut self, is_complete: bool) -> Option<Usage> {
        self.keep_unfinished();
        if self.counts == Counts::default() && self.deltas == 0 {
            return None;
        }
        let [input, output, cache_read, cache_write, reasoning, tool_input, total] =
            add_counts(&self.counts, &self.extra).map(Option::unwrap_or_default);
        let (input, output) = match self.format {
            // Some compatible servers count reasoning only in the total.
            UsageFormat::OpenAiChat => (input, output.max(total.saturating_sub(input))),
            UsageFormat::OpenAiResponses => (input, output),
            UsageFormat::OpenAiEmbeddings => (input.max(total), 0),
            UsageFormat::Anthropic => {
                (input.saturating_add(cache_read).saturating_add(cache_write), output)
            }
            UsageFormat::Gemini => {
                (input.saturating_add(tool_input), output.saturating_add(reasoning))
            }
        };
        let is_final =
            self.finality == Finality::Final || is_complete && self.finality == Finality::Likely;
        let output = if is_final { output } else { output.max(self.deltas) };
        let model = parse_model(&self.model).unwrap_or_default();
        Some(Usage { input, output, cache_read, cache_write, reasoning, model, is_final })
    }
}

impl Visitor for Tally {
    fn enter(&mut self, pointer: &[u8]) -> bool {
        Field::at(self.format, pointer).is_some_and(|field| self.current.enter(field))
    }

    fn scalar(&mut self, pointer: &[u8], text: Option<&[u8]>) {
        match (Field::at(self.format, pointer), text) {
            (Some(Field::Model), Some(name @ [b'"', _, _, ..])) => name.clone_into(&mut self.model),
            (Some(field), _) => self.current.set(field, text),
            (None, _) => {}
        }
    }

    fn end_document(&mut self) {
        let document = std::mem::take(&mut self.current);
        self.documents += 1;
        self.was_usage_only = document.is_usage_only();
        self.has_second_choice |= document.has_second_choice;
        self.has_finish_reason |= document.has_finish_reason;
        if document.has_delta {
            self.add_delta();
        }
        if document.has_usage() {
            self.finality = self.finality_of(&document);
            self.merge(&document);
        } else if document.has_finish_reason && self.finality == Finality::Running {
            self.finality = Finality::Likely;
        }
    }
}
