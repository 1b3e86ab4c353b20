//! For people, what a route changes.

use super::{BodyEdits, QueryEdits};

/// Which parts of something are changed in which way.
fn listed(all: impl IntoIterator<Item = (&'static str, Vec<String>)>) -> String {
    let all = all.into_iter().filter(|(_, places)| !places.is_empty());
    let all = all.map(|(verb, places)| format!("{verb} {}", places.join(", ")));
    all.collect::<Vec<_>>().join("; ")
}

impl BodyEdits {
    pub(crate) fn in_words(&self) -> String {
        let edits = &self.edits;
        let rename = edits.rename.iter().map(|(from, to)| format!("{from} to {to}"));
        listed([
            ("unwrap", edits.unwrap.iter().map(ToString::to_string).collect()),
            ("keep", edits.keep.iter().map(ToString::to_string).collect()),
            ("remove", edits.remove.iter().map(ToString::to_string).collect()),
            ("rename", rename.collect()),
            ("set", edits.set.iter().map(|(place, _)| place.to_string()).collect()),
            ("wrap in", edits.wrap.iter().map(ToString::to_string).collect()),
        ])
    }
}

impl QueryEdits {
    pub(crate) fn in_words(&self) -> String {
        let names = |all: &[(Box<str>, _)]| all.iter().map(|(name, _)| name.to_string()).collect();
        listed([
            ("remove", self.remove.iter().map(ToString::to_string).collect()),
            ("rename", self.rename.iter().map(|(from, to)| format!("{from} to {to}")).collect()),
            ("set", names(&self.set)),
            ("add", names(&self.add)),
        ])
    }
}
