//! Sends the keys of a file to a node, some at a time: those that were sent before an interruption are known
//! when it is done again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde_json::json;
use tollgate_api::keys::IMPORTED_MAX;
use tollgate_api::view::KeysImported;

use crate::exit::Cause;
use crate::failure::Failure;
use crate::importers::{self, Keys};
use crate::output::{Answered, Style, clean, words};
use crate::reach::Reach;

/// What a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Form {
    /// Lines of values with commas between them
    Csv,
    /// Kong's declarative configuration
    Kong,
}

impl Form {
    fn of(file: &Path) -> Option<Self> {
        match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "csv" | "tsv" | "txt" => Some(Self::Csv),
            "yaml" | "yml" | "json" => Some(Self::Kong),
            _ => None,
        }
    }
}

/// Keys of one call: far below the bytes that a node takes at once, whatever is known of them.
const SENT_AT_ONCE: usize = 200;
const _: () = assert!(SENT_AT_ONCE <= IMPORTED_MAX);

const AGAIN: &str = "tollgate keys import --help";

/// What is imported, and how.
#[derive(Clone, Debug, Args)]
pub(super) struct Import {
    /// A CSV file, or Kong's declarative configuration in YAML or JSON
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// What the file is; without it, its name's ending tells
    #[arg(long, value_name = "FORM")]
    from: Option<Form>,
    /// The tier of those for which the file says none
    #[arg(long, default_value = "")]
    tier: String,
    /// Take texts, too, that look as if somebody was to replace them, such as $KEY or <your-key>
    #[arg(long)]
    allow_placeholders: bool,
    /// Only say how many would be new
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn import(reach: &Reach, import: &Import) -> Result<(), Failure> {
    let Import { file, from, allow_placeholders, dry_run, .. } = import;
    let form = from.or_else(|| Form::of(file)).ok_or_else(|| {
        let what = format!(
            "what is {}? Say --from csv or --from kong",
            clean(&file.display().to_string())
        );
        Failure::new(Cause::Usage, what, AGAIN)
    })?;
    let read = match form {
        Form::Csv => importers::csv_keys(file, *allow_placeholders),
        Form::Kong => importers::kong_keys(file, *allow_placeholders),
    };
    let Keys { keys, notes } = read.map_err(|report| {
        words(&report.to_string());
        Failure::new(Cause::Configuration, "nothing was imported", AGAIN)
    })?;
    notes.iter().for_each(|note| words(&format!("note: {}", clean(note))));
    let sending = Sending { reach, import, keys: &keys };
    // A node takes all keys of one call or none. Of several calls, none is made unless all would be taken.
    if !dry_run {
        let nothing = |what: &str| format!("{what}; nothing was imported");
        sending.send(true, |_| ()).map_err(|failure| failure.reworded(nothing))?;
    }
    let progress = |all: &KeysImported| {
        if keys.len() > SENT_AT_ONCE {
            words(&format!("{} of {}", all.imported + all.known, keys.len()));
        }
    };
    let all = sending.send(*dry_run, progress)?;
    all.warnings.iter().for_each(|warning| words(&format!("warning: {}", clean(warning))));
    let none = |_: &KeysImported| Vec::new();
    reach.print(&Answered::of(&all)?, none, told)
}

/// Keys on their way to a node.
struct Sending<'a> {
    reach: &'a Reach,
    import: &'a Import,
    keys: &'a [importers::Key],
}

impl Sending<'_> {
    /// Has a node take all of them, or say what would become of them. Where it ends before, the failure says
    /// how many were taken.
    fn send(
        &self,
        dry_run: bool,
        progress: impl Fn(&KeysImported),
    ) -> Result<KeysImported, Failure> {
        let mut all = KeysImported { dry_run, ..KeysImported::default() };
        let mut warnings = BTreeSet::new();
        for some in self.keys.chunks(SENT_AT_ONCE) {
            let part = self.send_some(some, dry_run).map_err(|failure| match all.imported {
                0 => failure,
                _ if dry_run => failure,
                count => failure.reworded(|what| unfinished(what, count, self.keys.len())),
            })?;
            all.imported += part.imported;
            all.known += part.known;
            warnings.extend(part.warnings);
            progress(&all);
        }
        all.warnings = warnings.into_iter().collect();
        Ok(all)
    }

    fn send_some(&self, some: &[importers::Key], dry_run: bool) -> Result<KeysImported, Failure> {
        let Import { file, tier, allow_placeholders, .. } = self.import;
        let with_tier = some.iter().map(|key| {
            let mut of = json!(key.of);
            if key.of.tier.is_empty() {
                of["tier"] = json!(tier);
            }
            json!({"key": key.key, "of": of})
        });
        let mut body = json!({"keys": with_tier.collect::<Vec<_>>()});
        // An older node does not know the field.
        if *allow_placeholders {
            body["allow_placeholders"] = true.into();
        }
        let target = format!("/v1/keys/import?dry_run={dry_run}");
        let answered = self.reach.post(&target, &body.to_string());
        answered.map_err(|failure| failure.reworded(|what| placed(what, file, some)))?.read()
    }
}

/// What a failure says that came after some keys were taken.
fn unfinished(what: &str, count: usize, all: usize) -> String {
    format!(
        "{what}; {count} of {all} keys were imported before that: import the file again to add the rest"
    )
}

/// What a node says of some of these keys, with their lines in the file and their clients.
fn placed(what: &str, file: &Path, sent: &[importers::Key]) -> String {
    let Some(parts) = what.strip_prefix("keys[") else { return what.to_owned() };
    let file = clean(&file.display().to_string());
    let of_one = |part: &str| {
        let (index, why) = part.split_once("]: ")?;
        let key = sent.get(index.parse::<usize>().ok()?)?;
        Some(format!("{file}: line {}: {}", key.line, key.of.told(why)))
    };
    let parts =
        parts.split("; keys[").map(|part| of_one(part).unwrap_or_else(|| format!("keys[{part}")));
    parts.collect::<Vec<_>>().join("; ")
}

fn told(all: &KeysImported, _: &Style) -> String {
    let what = if all.dry_run { "would be imported" } else { "imported" };
    format!("{} {what}, {} known before\n", all.imported, all.known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_node_refuses_has_its_line() {
        let key = |line, client: &str| {
            let key = "secret-1".to_owned();
            let mut key = importers::Key { line, key, of: Default::default() };
            key.of.client = client.to_owned();
            key
        };
        let sent = [key(2, "acme"), key(5, "beta")];
        let told = |what| placed(what, Path::new("keys.csv"), &sent);
        assert_eq!(
            told("keys[0]: `name` is long; keys[1]: `tier` is long"),
            "keys.csv: line 2: `name` is long (client `acme`); \
             keys.csv: line 5: `tier` is long (client `beta`)"
        );
        for other in ["no node answers", "keys[7]: is wrong"] {
            assert_eq!(told(other), other);
        }
    }
}
