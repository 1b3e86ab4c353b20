//! Readable descriptions of a route's transforms.

use super::{BodyEdits, QueryEdits};

/// Describes each kind of edit with the names that it affects.
fn join_edits(all: impl IntoIterator<Item = (&'static str, Vec<String>)>) -> String {
    let all = all.into_iter().filter(|(_, paths)| !paths.is_empty());
    let all = all.map(|(verb, paths)| format!("{verb} {}", paths.join(", ")));
    all.collect::<Vec<_>>().join("; ")
}

impl BodyEdits {
    pub(crate) fn describe(&self) -> String {
        let edits = &self.edits;
        let rename = edits.rename.iter().map(|(from, to)| format!("{from} to {to}"));
        join_edits([
            ("unwrap", edits.unwrap.iter().map(ToString::to_string).collect()),
            ("keep", edits.keep.iter().map(ToString::to_string).collect()),
            ("remove", edits.remove.iter().map(ToString::to_string).collect()),
            ("rename", rename.collect()),
            ("set", edits.set.iter().map(|(path, _)| path.to_string()).collect()),
            ("wrap in", edits.wrap.iter().map(ToString::to_string).collect()),
        ])
    }
}

impl QueryEdits {
    pub(crate) fn describe(&self) -> String {
        let names = |all: &[(Box<str>, _)]| all.iter().map(|(name, _)| name.to_string()).collect();
        join_edits([
            ("remove", self.remove.iter().map(ToString::to_string).collect()),
            ("rename", self.rename.iter().map(|(from, to)| format!("{from} to {to}")).collect()),
            ("set", names(&self.set)),
            ("add", names(&self.add)),
        ])
    }
}
