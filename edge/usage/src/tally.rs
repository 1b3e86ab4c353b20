//! Combines a response's documents into its usage, and decides whether that usage is final.
//!
//! Usage that is wrongly final makes an abort cheap, so a doubtful end needs confirmation.

use tollgate_core::response::{Output, ResponseSummary, Usage, UsageFormat};

use crate::document::{Document, ExtraIterations};
use crate::fields::bedrock;
use crate::fields::{
    BYTES_PER_TOKEN, Count, Counts, Field, add_choice, has_any, max_counts, parse_model,
};
use crate::tokenizer::Visitor;

const INPUT_PARTS: [Count; 3] = [Count::Input, Count::CacheRead, Count::CacheWrite];

#[derive(Clone, Debug)]
pub(crate) struct Tally {
    format: UsageFormat,
    current: Document,
    counts: Counts,
    extra: Option<Box<ExtraIterations>>,
    /// Bedrock's own counts. They are final, but the model's may have parts that they lack.
    host_counts: Option<Box<Counts>>,
    /// As JSON.
    model: Vec<u8>,
    documents: u64,
    deltas: u64,
    /// The length of all generated text.
    text_bytes: u64,
    /// The latest event suggests that no more text follows.
    has_text_ended: bool,
    has_error: bool,
    has_media: bool,
    has_reasoning: bool,
    /// Whether the output of all choices together was reported, which overrules their own counts.
    has_overall_usage: bool,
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
            extra: None,
            host_counts: None,
            model: Vec::new(),
            documents: 0,
            deltas: 0,
            text_bytes: 0,
            has_text_ended: false,
            has_error: false,
            has_media: false,
            has_reasoning: false,
            has_overall_usage: false,
            has_second_choice: false,
            has_finish_reason: false,
            finality: Finality::Interim,
            was_usage_only: false,
        }
    }

    pub(crate) fn has_model(&self) -> bool {
        !self.model.is_empty()
    }

    pub(crate) fn has_counts_or_deltas(&self) -> bool {
        self.counts != Counts::default()
            || self.host_counts.is_some()
            || self.current.has_usage()
            || self.deltas > 0
    }

    /// Reads the counts that the format has in a response's headers.
    pub(crate) fn read_headers<'a>(&mut self, header: impl Fn(&str) -> Option<&'a [u8]>) {
        if self.format != UsageFormat::Bedrock {
            return;
        }
        let mut head = Document::default();
        for (name, count) in bedrock::HEADERS {
            head.set(Field::HostCount(count), header(name));
        }
        self.host_counts = head.host_counts;
    }

    /// Notes an error that the upstream has sent outside of any document.
    pub(crate) const fn fail(&mut self) {
        self.has_error = true;
    }

    /// Notes output whose tokens cannot be told.
    pub(crate) const fn add_opaque(&mut self) {
        self.has_media = true;
    }

    fn is_final(&self) -> bool {
        self.finality == Finality::Final || self.host_counts.is_some()
    }

    /// Counts an event with generated text, which is at least one token.
    pub(crate) fn add_delta(&mut self, bytes: usize) {
        self.text_bytes += bytes as u64;
        self.has_text_ended = false;
        self.deltas += 1;
        self.finality = Finality::Interim;
    }

    /// Notes an event without text, or with a finish reason.
    pub(crate) fn end_text(&mut self) {
        self.has_text_ended |= self.deltas > 0;
    }

    /// Whether only the usage seems to be missing. A JSON body without deltas is a finished answer.
    pub(crate) fn awaits_usage(&self, is_json: bool) -> bool {
        !self.is_final() && (self.has_text_ended || is_json && self.deltas == 0)
    }

    /// Sets the summary's `has_failed` and `output`. With `shows_text`, all output comes as deltas.
    pub(crate) fn describe(&self, shows_text: bool, summary: &mut ResponseSummary) {
        let has_error = self.has_error || self.current.has_error;
        summary.has_failed |= has_error;
        if let Some(prompt) = &mut summary.prompt {
            prompt.has_hidden_work |=
                self.has_media || self.has_reasoning && !has_any(&self.counts, &[Count::Reasoning]);
        }
        if self.has_media {
            summary.output = Output::Opaque;
        } else if self.deltas > 0 {
            summary.output = Output::Text;
        } else if shows_text || has_error {
            summary.output = Output::None;
        }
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

    /// A JSON body has broken off. Gemini and legacy completions write answers like deltas.
    pub(crate) fn cut_json(&mut self) {
        self.current.answer_bytes += self.current.delta_bytes;
    }

    /// Ends an event, and returns whether it had nothing but usage.
    pub(crate) fn end_event(&mut self) -> bool {
        self.keep_unfinished();
        std::mem::take(&mut self.was_usage_only)
    }

    /// The numbers of a document that broke off are lower bounds.
    fn keep_unfinished(&mut self) {
        let document = std::mem::take(&mut self.current);
        self.text_bytes += document.answer_bytes as u64;
        if document.has_usage() && self.finality != Finality::Final {
            self.merge(&document);
            self.finality = Finality::Interim;
        }
    }

    /// Counts are cumulative, so a zero after a real count is a placeholder. Only a new division of
    /// the input can empty one of its parts.
    fn merge(&mut self, document: &Document) {
        if let Some(extra) = &document.extra {
            self.extra = Some(extra.clone());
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
            UsageFormat::OpenAiEmbeddings | UsageFormat::GeminiEmbeddings => Finality::Final,
            UsageFormat::Gemini if !self.has_finish_reason => Finality::Running,
            UsageFormat::Gemini if self.has_second_choice => Finality::Likely,
            UsageFormat::Gemini => Finality::Final,
            _ if !has(Count::Output) && !has(Count::Total) => Finality::Running,
            UsageFormat::OpenAiResponses | UsageFormat::GeminiInteractions => Finality::Final,
            UsageFormat::Anthropic | UsageFormat::Bedrock if self.has_finish_reason => {
                Finality::Final
            }
            UsageFormat::Anthropic | UsageFormat::Bedrock => Finality::Likely,
            UsageFormat::OpenAiChat if !document.has_choice => Finality::Final,
            // Some servers put zeros into every event, until the real usage follows.
            UsageFormat::OpenAiChat if is_empty && !is_first && self.deltas > 0 => {
                Finality::Interim
            }
            // Usage that first appears after the text is no running count.
            UsageFormat::OpenAiChat if is_first && self.deltas > 0 && document.delta_bytes == 0 => {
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
        if !self.has_counts_or_deltas() && self.text_bytes < BYTES_PER_TOKEN {
            return None;
        }
        let is_final = self.is_final() || is_complete && self.finality == Finality::Likely;
        let mut counts = self.extra.map_or(self.counts, |extra| extra.add_to(self.counts));
        if let Some(host_counts) = &self.host_counts {
            counts = max_counts(&counts, host_counts);
        }
        let [input, output, cache_read, cache_write, reasoning, tool_input, total] =
            counts.map(Option::unwrap_or_default);
        let (input, output) = match self.format {
            // Some compatible servers count reasoning only in the total.
            UsageFormat::OpenAiChat => {
                let input = whole_input(&counts);
                (input, output.max(total.saturating_sub(input)))
            }
            UsageFormat::OpenAiResponses => (whole_input(&counts), output),
            UsageFormat::OpenAiEmbeddings | UsageFormat::GeminiEmbeddings => (input.max(total), 0),
            UsageFormat::Anthropic | UsageFormat::Bedrock => {
                (input.saturating_add(cache_read).saturating_add(cache_write), output)
            }
            // Only embeddings have a total here.
            UsageFormat::Gemini => {
                (input.saturating_add(tool_input).max(total), output.saturating_add(reasoning))
            }
            UsageFormat::GeminiInteractions => {
                (input.saturating_add(tool_input), output.saturating_add(reasoning))
            }
        };
        let output = match self.finality {
            _ if is_final => output,
            Finality::Running | Finality::Likely if output >= self.deltas => output,
            _ => output.max(self.deltas).max(self.text_bytes / BYTES_PER_TOKEN),
        };
        let model = parse_model(&self.model).unwrap_or_default();
        Some(Usage { input, output, cache_read, cache_write, reasoning, model, is_final })
    }
}

/// The input of one of OpenAI's formats, with its cached tokens. Gateways to Anthropic and Bedrock
/// may leave those out. That shows in the total, or in a part that exceeds the whole.
fn whole_input(counts: &Counts) -> u64 {
    let [input, output, cache_read, cache_write, reasoning, _, total] =
        counts.map(Option::unwrap_or_default);
    let cached = cache_read.saturating_add(cache_write);
    let only_in_total = total.saturating_sub(input).saturating_sub(output);
    if cache_read > input || only_in_total == cached && only_in_total != reasoning {
        input.saturating_add(cached)
    } else if cache_write > input {
        input.saturating_add(cache_write)
    } else {
        input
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

    fn long_scalar(&mut self, pointer: &[u8], bytes: usize) {
        // Without its quotes.
        match Field::at(self.format, pointer) {
            Some(Field::Delta | Field::Call) => self.current.delta_bytes += bytes - 2,
            Some(Field::Answer) => self.current.answer_bytes += bytes - 2,
            _ => {}
        }
    }

    fn end_document(&mut self) {
        let document = std::mem::take(&mut self.current);
        self.documents += 1;
        self.was_usage_only = document.is_usage_only();
        self.has_second_choice |= document.has_second_choice;
        self.has_finish_reason |= document.has_finish_reason;
        self.has_error |= document.has_error;
        self.has_media |= document.has_media;
        // Bedrock passes on the JSON of any model, and that of a new one may have text anywhere.
        self.has_media |= self.format == UsageFormat::Bedrock && !document.has_field;
        if let Some(counts) = &document.host_counts {
            let known = self.host_counts.get_or_insert_default();
            **known = max_counts(known, counts);
        }
        self.has_reasoning |= document.has_reasoning;
        self.text_bytes += document.answer_bytes as u64;
        match document.delta_bytes {
            0 => self.end_text(),
            bytes => self.add_delta(bytes),
        }
        self.has_text_ended |= document.has_finish_reason;
        if document.has_usage() {
            self.finality = self.finality_of(&document);
            self.merge(&document);
            self.has_overall_usage |= has_any(&document.counts, &[Count::Output, Count::Total]);
        } else if document.has_finish_reason && self.finality == Finality::Running {
            self.finality = Finality::Likely;
        }
        if let Some(counts) = &document.choice_counts
            && document.has_finish_reason
            && has_any(counts, &[Count::Output])
            && !self.has_overall_usage
        {
            add_choice(&mut self.counts, counts);
            // Other choices may go on.
            self.finality = Finality::Likely;
        }
    }
}
