//! What one JSON document, such as an event, says about usage.
//!
//! Members come in any order, so they are collected here and judged when the document ends.

use crate::fields::{
    Count, Counts, Field, add_choice, add_counts, has_any, max_counts, parse_count,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Document {
    pub(crate) counts: Counts,
    /// Bedrock's own counts.
    pub(crate) host_counts: Option<Box<Counts>>,
    /// Whether any of its members has a meaning in its format.
    pub(crate) has_field: bool,
    /// Its type or status says that the response goes on.
    pub(crate) is_interim: bool,
    pub(crate) has_choice: bool,
    pub(crate) has_second_choice: bool,
    pub(crate) has_finish_reason: bool,
    /// The length of its generated text.
    pub(crate) delta_bytes: usize,
    /// The length of its text that was not streamed.
    pub(crate) answer_bytes: usize,
    /// Whether it has a sign of reasoning, whose text may be hidden or only a summary.
    pub(crate) has_reasoning: bool,
    /// The combined counts of its choices.
    pub(crate) choice_counts: Option<Box<Counts>>,
    pub(crate) has_media: bool,
    pub(crate) has_error: bool,
    pub(crate) extra: Option<Box<ExtraIterations>>,
}

/// Sums the iterations that Anthropic leaves out of its main counts: compactions, advisors, and the
/// attempts before a fallback.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExtraIterations {
    extra: Counts,
    attempts: Counts,
    has_fallback: bool,
    current: Counts,
    is_extra: bool,
}

impl Document {
    /// Notes an object or array, and returns whether there are fields in it.
    pub(crate) fn enter(&mut self, field: Field) -> bool {
        self.has_field = true;
        self.has_reasoning |= field == Field::Reasoning;
        self.has_choice |= field == Field::Choice;
        self.has_error |= field == Field::Error;
        self.has_media |= field == Field::Media;
        if field == Field::Iteration {
            self.extra.get_or_insert_default().end_iteration();
        }
        matches!(
            field,
            Field::Parent | Field::Choice | Field::Iteration | Field::Call | Field::Reasoning
        )
    }

    /// Notes a scalar; `None` is one that was too long to keep.
    pub(crate) fn set(&mut self, field: Field, text: Option<&[u8]>) {
        self.has_field = true;
        self.has_media |= field == Field::Media;
        self.has_reasoning |= field == Field::Signature && text != Some(b"null");
        let Some(text) = text else { return };
        let string = if let [b'"', inner @ .., b'"'] = text { inner } else { &[] };
        match field {
            // A server may have several names for it, and fill only one.
            Field::Count(count @ (Count::CacheRead | Count::CacheWrite)) => {
                let known = &mut self.counts[count as usize];
                *known = parse_count(text).max(*known);
            }
            Field::HostCount(count) => {
                if let Some(tokens) = parse_count(text) {
                    let known = &mut self.host_counts.get_or_insert_default()[count as usize];
                    *known = Some(tokens).max(*known);
                }
            }
            // The sum is kept apart from the input, which the response may report as well.
            Field::EmbeddingCount => {
                if let Some(tokens) = parse_count(text) {
                    let sum = self.counts[Count::Total as usize].get_or_insert(0);
                    *sum = sum.saturating_add(tokens);
                }
            }
            Field::ChoiceCount(count) => {
                let mut one = Counts::default();
                one[count as usize] = parse_count(text);
                add_choice(self.choice_counts.get_or_insert_default(), &one);
            }
            Field::Count(count) => {
                let known = &mut self.counts[count as usize];
                *known = parse_count(text).or(*known);
            }
            Field::Type => {
                self.is_interim |= !string.is_empty() && !can_end_response(string);
                self.has_error |= matches!(string, b"error" | b"response.failed");
            }
            Field::Status => {
                self.is_interim |= matches!(string, b"queued" | b"in_progress");
                self.has_error |= string == b"failed";
            }
            Field::Error => self.has_error |= !string.is_empty(),
            Field::ChoiceIndex => self.has_second_choice |= text != b"0",
            Field::FinishReason => self.has_finish_reason |= !string.is_empty(),
            Field::Delta => self.delta_bytes += string.len(),
            Field::Answer => self.answer_bytes += string.len(),
            Field::PartType => {
                self.has_reasoning |= matches!(
                    string,
                    b"reasoning" | b"thinking" | b"redacted_thinking" | b"thought"
                );
            }
            Field::Call => self.delta_bytes += text.len(),
            Field::IterationType => {
                let extra = self.extra.get_or_insert_default();
                extra.has_fallback |= string == b"fallback_message";
                extra.is_extra = matches!(string, b"compaction" | b"advisor_message");
            }
            Field::IterationCount(count) => {
                self.extra.get_or_insert_default().current[count as usize] = parse_count(text);
            }
            Field::Parent
            | Field::Choice
            | Field::Iteration
            | Field::Model
            | Field::Media
            | Field::Reasoning
            | Field::Signature => {}
        }
    }

    pub(crate) fn has_usage(&self) -> bool {
        self.counts.iter().any(Option::is_some)
    }

    /// Whether this is the chunk that `include_usage` adds to a chat completion.
    pub(crate) fn is_usage_only(&self) -> bool {
        self.has_usage() && !self.has_choice && !self.has_error
    }
}

impl ExtraIterations {
    /// All billed tokens, given the main counts.
    pub(crate) fn add_to(mut self, mut counts: Counts) -> Counts {
        self.end_iteration();
        if self.has_fallback {
            counts = max_counts(&counts, &self.attempts);
        }
        add_counts(&counts, &self.extra)
    }

    /// An attempt that declined before any output reports its tokens even if it is free
    /// (Anthropic, "Server-side fallback pricing").
    fn end_iteration(&mut self) {
        let current = std::mem::take(&mut self.current);
        if std::mem::take(&mut self.is_extra) {
            self.extra = add_counts(&self.extra, &current);
        } else if self.has_fallback || has_any(&current, &[Count::Output]) {
            self.attempts = add_counts(&self.attempts, &current);
        }
    }
}

fn can_end_response(event_type: &[u8]) -> bool {
    match event_type.strip_prefix(b"response.") {
        Some(outcome) => matches!(outcome, b"completed" | b"incomplete" | b"failed"),
        None => matches!(
            event_type,
            b"message" | b"message_delta" | b"message_stop" | b"interaction.completed"
        ),
    }
}
