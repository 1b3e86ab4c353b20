//! Imports a file's keys in batches; a rerun after an interruption skips those already imported.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use tollgate_admin_api::keys::IMPORTED_MAX;
use tollgate_admin_api::op;
use tollgate_admin_api::view::KeysImported;
use tollgate_core::text::counted;
use tollgate_core::time::{Clock as _, NANOS_PER_SECOND};
use tollgate_runtime::clock::SystemClock;

use crate::client::{AdminClient, Reply};
use crate::error::CliError;
use crate::exit::Cause;
use crate::importers::{self, KeyFile};
use crate::output::{Diagnostics, Style, print_err, print_warnings, sanitize};

/// The format of a file of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum FileFormat {
    /// CSV with a header line
    Csv,
    /// Kong's declarative configuration
    Kong,
}

impl FileFormat {
    fn from_extension(file: &Path) -> Option<Self> {
        match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "csv" | "tsv" | "txt" => Some(Self::Csv),
            "yaml" | "yml" | "json" => Some(Self::Kong),
            _ => None,
        }
    }
}

/// Keys per call: far below a node's body limit, whatever their attributes.
const BATCH_SIZE: usize = 200;
const _: () = assert!(BATCH_SIZE <= IMPORTED_MAX);

const HELP_COMMAND: &str = "tollgate keys import --help";

/// Arguments of `tollgate keys import`.
#[derive(Clone, Debug, Args)]
pub(super) struct ImportKeysArgs {
    /// CSV file, or Kong's declarative configuration in YAML or JSON
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File format [default: `csv` for `.csv`, `.tsv` and `.txt`; `kong` for `.yaml`, `.yml` and
    /// `.json`]
    #[arg(long, value_name = "FORMAT")]
    from: Option<FileFormat>,
    /// Tier for keys that have none in the file
    #[arg(long, default_value = "")]
    tier: String,
    /// Also import keys that look like placeholders
    #[arg(long)]
    allow_placeholders: bool,
    /// Print the number of new keys without importing them
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn import(client: &AdminClient, import: &ImportKeysArgs) -> Result<(), CliError> {
    let ImportKeysArgs { file, from, allow_placeholders, dry_run, .. } = import;
    let format = from.or_else(|| FileFormat::from_extension(file)).ok_or_else(|| {
        let what = format!(
            "cannot detect the format of {}; pass `--from csv` or `--from kong`",
            sanitize(&file.display().to_string())
        );
        CliError::new(Cause::Usage, what, HELP_COMMAND)
    })?;
    let now = SystemClock::start().wall().as_nanos() / NANOS_PER_SECOND;
    let read = match format {
        FileFormat::Csv => importers::csv_keys(file, *allow_placeholders, now),
        FileFormat::Kong => importers::kong_keys(file, *allow_placeholders, now),
    };
    let KeyFile { keys, notes, .. } = read.map_err(|report| {
        Diagnostics::default().errors(&report);
        CliError::new(
            Cause::Configuration,
            "the file has errors; no API keys were imported",
            HELP_COMMAND,
        )
    })?;
    notes.iter().for_each(|note| print_err(&format!("note: {}", sanitize(note))));
    let uploader = Uploader { client, import, keys: &keys };
    // Each call is atomic; a dry run first ensures that all calls would succeed.
    if !dry_run {
        let nothing = |what: &str| format!("{what}; no API keys were imported");
        uploader.send(true, |_| ()).map_err(|failure| failure.map_message(nothing))?;
    }
    let progress = |all: &KeysImported| {
        if keys.len() > BATCH_SIZE {
            print_err(&format!(
                "note: processed {} of {} API keys",
                all.imported + all.known,
                keys.len()
            ));
        }
    };
    let all = uploader.send(*dry_run, progress)?;
    print_warnings(&all.warnings);
    let none = |_: &KeysImported| Vec::new();
    client.print(&Reply::from_value(&all)?, none, summary)
}

/// Sends keys to a node.
struct Uploader<'a> {
    client: &'a AdminClient,
    import: &'a ImportKeysArgs,
    keys: &'a [importers::KeyEntry],
}

impl Uploader<'_> {
    /// Imports all keys, or previews that. An error reports how many were already imported.
    fn send(
        &self,
        dry_run: bool,
        progress: impl Fn(&KeysImported),
    ) -> Result<KeysImported, CliError> {
        let mut all = KeysImported { dry_run, ..KeysImported::default() };
        let mut warnings = BTreeSet::new();
        for batch in self.keys.chunks(BATCH_SIZE) {
            let part = self.send_batch(batch, dry_run).map_err(|failure| match dry_run {
                true => failure,
                false => failure.map_message(|what| unfinished(what, &all, self.keys)),
            })?;
            all.imported += part.imported;
            all.known += part.known;
            let locate = |warning: &String| with_positions(warning, &self.import.file, batch);
            warnings.extend(part.warnings.iter().map(locate));
            progress(&all);
        }
        all.warnings = warnings.into_iter().collect();
        Ok(all)
    }

    fn send_batch(
        &self,
        batch: &[importers::KeyEntry],
        dry_run: bool,
    ) -> Result<KeysImported, CliError> {
        let ImportKeysArgs { file, tier, allow_placeholders, .. } = self.import;
        let keys = batch
            .iter()
            .map(|it| op::ImportEntry::new(&it.key, it.metadata.to_request(tier)))
            .collect();
        let body = op::ImportKeysRequest { keys, allow_placeholders: *allow_placeholders };
        self.client
            .call(&op::ImportKeys { dry_run, body })
            .map_err(|failure| failure.map_message(|what| with_positions(what, file, batch)))?
            .read()
    }
}

/// The error message for a partial import. A call that got no answer may have been applied.
fn unfinished(what: &str, done: &KeysImported, keys: &[importers::KeyEntry]) -> String {
    let (KeysImported { imported, known, .. }, all) = (done, keys.len());
    let line = keys.get(imported + known).map_or(0, |key| key.line);
    format!(
        "{what}; imported {imported} of {all} API keys, and {known} already existed; the keys from \
         line {line} onward may be missing, so run the import again"
    )
}

/// Rewrites a node's error or warning with the keys' lines in the file and their clients.
fn with_positions(what: &str, file: &Path, sent: &[importers::KeyEntry]) -> String {
    let Some(parts) = what.strip_prefix("keys[") else { return what.to_owned() };
    let file = sanitize(&file.display().to_string());
    let of_one = |part: &str| {
        let (index, why) = part.split_once("]: ")?;
        let key = sent.get(index.parse::<usize>().ok()?)?;
        Some(format!("{file}: line {}: {}", key.line, key.metadata.with_client(why)))
    };
    let parts =
        parts.split("; keys[").map(|part| of_one(part).unwrap_or_else(|| format!("keys[{part}")));
    parts.collect::<Vec<_>>().join("; ")
}

fn summary(all: &KeysImported, _: &Style) -> String {
    let verb = if all.dry_run { "Would import" } else { "Imported" };
    format!("{verb} {}; {} already existed\n", counted(all.imported, "key"), all.known)
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::keys::ExternalSecret;

    use super::*;

    #[test]
    fn refused_key_reports_its_line() {
        let key = |line, client: &str| {
            let key = ExternalSecret::Text("secret-1".to_owned());
            let mut key = importers::KeyEntry { line, key, metadata: Default::default() };
            key.metadata.client = client.to_owned();
            key
        };
        let sent = [key(2, "acme"), key(5, "beta")];
        let locate = |what| with_positions(what, Path::new("keys.csv"), &sent);
        assert_eq!(
            locate("keys[0]: `name` is long; keys[1]: `tier` is long"),
            "keys.csv: line 2: `name` is long (client `acme`); \
             keys.csv: line 5: `tier` is long (client `beta`)"
        );
        for other in ["no node answers", "keys[7]: is wrong"] {
            assert_eq!(locate(other), other);
        }
        let done = KeysImported { imported: 1, ..KeysImported::default() };
        let message = unfinished("no answer", &done, &sent);
        assert!(message.contains("1 of 2") && message.contains("line 5"));
    }
}
