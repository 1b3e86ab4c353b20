//! The parameters of `GET /v1/activity`.

use tollgate_admin_api::endpoint::Operation as _;
use tollgate_admin_api::op;
use tollgate_admin_api::query::encode;
use tollgate_telemetry::activity::{Api, SampleVerdict};

use super::cursor::Cursor;
use crate::error::ApiResult;

tollgate_core::named_enum! {
    /// A part of the answer. Nodes and edges are always in it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    pub(crate) enum Topic {
        Nodes = "nodes",
        Status = "status",
        Traffic = "traffic",
        Limits = "limits",
        Top = "top",
        Counters = "counters",
        Decisions = "decisions",
        Events = "events",
        Upstreams = "upstreams",
        Rollouts = "rollouts",
        Routes = "routes",
    }
}

impl Topic {
    const DEFAULT: [Self; 3] = [Self::Traffic, Self::Top, Self::Counters];
}

/// A valid query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ActivityQuery {
    pub(super) topics: Vec<Topic>,
    /// Text in the name of a limit.
    pub(super) limit: String,
    /// Text in a counter's label, in a decision or in an event.
    pub(super) contains: String,
    /// Empty for all.
    pub(super) verdicts: Vec<SampleVerdict>,
    /// Empty for all.
    pub(super) apis: Vec<Api>,
    pub(super) after: Cursor,
    /// Rows of each list.
    pub(super) rows: usize,
    /// Top keys of each limit.
    pub(super) keys: usize,
}

impl ActivityQuery {
    pub(crate) fn parse(text: &str) -> ApiResult<Self> {
        Self::new(op::Activity::parse("", text, b"")?)
    }

    pub(super) fn new(op: op::Activity) -> ApiResult<Self> {
        let topics = list(op.show.as_deref(), &Topic::ALL, Topic::name);
        Ok(Self {
            topics: if topics.is_empty() { Topic::DEFAULT.to_vec() } else { topics },
            limit: op.limit.unwrap_or_default(),
            contains: op.contains.unwrap_or_default(),
            verdicts: list(op.verdict.as_deref(), &SampleVerdict::ALL, SampleVerdict::name),
            apis: list(op.api.as_deref(), &Api::ALL, Api::name),
            after: Cursor::parse(&op.after.unwrap_or_default())?,
            rows: op.rows,
            keys: op.keys,
        })
    }

    pub(super) fn shows(&self, topic: Topic) -> bool {
        self.topics.contains(&topic)
    }

    /// The query string, for other members.
    pub(super) fn to_text(&self) -> String {
        let topics = Topic::ALL.iter().filter(|topic| self.shows(**topic));
        let topics: Vec<_> = topics.map(|topic| topic.name()).collect();
        let verdicts: Vec<_> = self.verdicts.iter().map(|verdict| verdict.name()).collect();
        let apis: Vec<_> = self.apis.iter().map(|api| api.name()).collect();
        let Self { limit, contains, after, rows, keys, .. } = self;
        format!(
            "show={}&limit={}&contains={}&verdict={}&api={}&after={after}&rows={rows}&keys={keys}",
            topics.join(","),
            encode(limit),
            encode(contains),
            verdicts.join(","),
            apis.join(","),
        )
    }
}

/// The values that a list with commas names, each once.
fn list<T: Copy>(words: Option<&str>, known: &[T], name: fn(T) -> &'static str) -> Vec<T> {
    let is_named = |name| words.unwrap_or_default().split(',').any(|word| word == name);
    known.iter().copied().filter(|value| is_named(name(*value))).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tollgate_admin_api::endpoint::Kind;

    use super::*;

    #[test]
    fn declaration_lists_every_word() {
        let lists = op::Activity::ENDPOINT.params.iter().filter_map(|param| match param.kind {
            Kind::AnyOf(words) => Some(BTreeSet::from_iter(words.iter().copied())),
            _ => None,
        });
        let topics = Topic::ALL.map(Topic::name);
        let verdicts = SampleVerdict::ALL.map(SampleVerdict::name);
        assert_eq!(
            Vec::from_iter(lists),
            [topics.into(), verdicts.into(), BTreeSet::from(Api::ALL.map(Api::name))]
        );
    }
}
