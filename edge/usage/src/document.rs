//! What one JSON document, such as an event, says about usage.
//!
//! Members come in any order, so they are collected here and judged when the document ends.

use crate::fields::{Counts, Field, add_counts, parse_count};

#[derive(Debug, Default)]
pub(crate) struct Document {
    pub(crate) counts: Counts,
    /// Its type or status says that the response goes on.
    pub(crate) is_interim: bool,
    pub(crate) has_choice: bool,
    pub(crate) has_second_choice: bool,
    pub(crate) has_finish_reason: bool,
    pub(crate) has_delta: bool,
    has_error: bool,
    pub(crate) extra: Option<Box<ExtraIterations>>,
}

/// Sums the iterations that Anthropic leaves out of its main counts: compactions and advisors.
#[derive(Debug, Default)]
pub(crate) struct ExtraIterations {
    earlier: Counts,
    current: Counts,
    is_extra: bool,
}

impl Document {
    /// Notes an object or array, and returns whether there are fields in it.
    pub(crate) fn enter(&mut self, field: Field) -> bool {
        self.has_choice |= field == Field::Choice;
        self.has_error |= field == Field::Error;
        if field == Field::Iteration {
            let extra = self.extra.get_or_insert_default();
            **extra = ExtraIterations { earlier: extra.sum(), ..ExtraIterations::default() };
        }
        matches!(field, Field::Parent | Field::Choice | Field::Iteration)
    }

    /// Notes a scalar; `None` is one that was too long to keep.
    pub(crate) fn set(&mut self, field: Field, text: Option<&[u8]>) {
        let Some(text) = text else {
            self.has_delta |= field == Field::Delta;
            return;
        };
        let string = if let [b'"', inner @ .., b'"'] = text { inner } else { &[] };
        match field {
            Field::Count(count) => {
                let known = &mut self.counts[count as usize];
                *known = parse_count(text).or(*known);
            }
            Field::Type => self.is_interim |= !string.is_empty() && !can_end_response(string),
            Field::Status => self.is_interim |= matches!(string, b"queued" | b"in_progress"),
            Field::Error => self.has_error |= !string.is_empty(),
            Field::ChoiceIndex => self.has_second_choice |= text != b"0",
            Field::FinishReason => self.has_finish_reason |= !string.is_empty(),
            Field::Delta => self.has_delta |= !string.is_empty(),
            Field::IterationType => {
                self.extra.get_or_insert_default().is_extra =
                    matches!(string, b"compaction" | b"advisor_message");
            }
            Field::IterationCount(count) => {
                self.extra.get_or_insert_default().current[count as usize] = parse_count(text);
            }
            Field::Parent | Field::Choice | Field::Iteration | Field::Model => {}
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
    pub(crate) fn sum(&self) -> Counts {
        if self.is_extra { add_counts(&self.earlier, &self.current) } else { self.earlier }
    }
}

fn can_end_response(event_type: &[u8]) -> bool {
    match event_type.strip_prefix(b"response.") {
        Some(outcome) => matches!(outcome, b"completed" | b"incomplete" | b"failed"),
        None => matches!(event_type, b"message" | b"message_delta" | b"message_stop"),
    }
}
