//! A part of a quota as text: a number of hits, or a percentage.

use serde::{Serialize, Serializer, de};
use tollgate_core::limit::Portion;

use crate::macros::visit_forms;

/// The value of `rollover`, or an entry of `thresholds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PortionText(pub(crate) Portion);

impl Serialize for PortionText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.hits() {
            Some(hits) => hits.serialize(serializer),
            None => serializer.collect_str(&self.0),
        }
    }
}

visit_forms! {
    PortionText, deserialize_any,
    "a positive number of hits such as `1000`, or a whole percentage such as `50%`";

    fn visit_u64<E: de::Error>(self, hits: u64) -> Result<PortionText, E> {
        let portion = Portion::from_hits(hits).map(PortionText);
        portion.ok_or_else(|| E::invalid_value(de::Unexpected::Unsigned(hits), &self))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<PortionText, E> {
        let portion = match text.strip_suffix('%') {
            Some(percent) => percent.trim_end().parse().ok().and_then(Portion::from_percent),
            None => text.parse().ok().and_then(Portion::from_hits),
        };
        portion.map(PortionText).ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
    }
}
