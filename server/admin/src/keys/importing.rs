//! Keys that were made elsewhere: all that come with one call are taken over, or none.

use std::collections::BTreeSet;

use tollgate_api::keys::{IMPORTED_MAX, judge_text};
use tollgate_api::view::KeysImported;
use tollgate_registry::access::Who;
use tollgate_registry::audit::{self, Action, Audit, NOTHING};
use tollgate_registry::{Foreign, Imported, KeyError};

use super::asked::{ImportAsked, ImportedAsked, Judged, read};
use super::word;
use crate::api::{Api, Refused};

/// Warnings in the answer to an import, and refused keys that it explains.
const MESSAGES_MAX: usize = 20;

/// Clients that one audit event names; an import for more clients has several events. Each name has
/// at most 256 bytes, so that no line is too long for a log collector.
const CLIENTS_PER_EVENT: usize = 25;

impl Api {
    /// Takes over keys that were made elsewhere, or says how many would be new.
    pub(crate) async fn import_keys(
        &self,
        who: &Who,
        body: &[u8],
        dry_run: bool,
    ) -> Result<KeysImported, Refused> {
        let request = read(body, "an import is {keys: [{key, of: {client, …}}]}")?;
        let keys = self.judge_foreign(request)?;
        let now = self.wall();
        let tiers: BTreeSet<_> = keys.iter().filter_map(|key| key.wanted.tier.as_deref()).collect();
        let warnings =
            tiers.iter().filter_map(|tier| self.doubt(tier)).take(MESSAGES_MAX).collect();
        let active = self.decider().active();
        let issuing = &active.authorization.issuing;
        let mut imported = self.registry.preview_import(issuing, &keys)?;
        if !dry_run {
            let written = self.registry.import_keys(issuing, &keys, now);
            let unknown = || log(audit::write_unknown, who, &imported);
            let written = audit::awaited(written, KeyError::is_open, unknown).await?;
            imported = written;
            log(audit::write, who, &imported);
        }
        Ok(KeysImported { imported: imported.count(), known: imported.known, warnings, dry_run })
    }

    /// All keys of an import, if each of them can be taken over.
    fn judge_foreign(&self, request: ImportAsked) -> Result<Vec<Foreign>, Refused> {
        let ImportAsked { keys, allow_placeholders } = request;
        if keys.len() > IMPORTED_MAX {
            let message = format!("at most {IMPORTED_MAX} keys come with one call");
            return Err(Refused::bad_request(message));
        }
        let active = self.decider().active();
        let issuing = &active.authorization.issuing;
        let judged = Judged { personal: &active.authorization.personal, now: self.wall() };
        let foreign = |(at, ImportedAsked { key, of }): (usize, ImportedAsked)| {
            let text = judge_text(&key, allow_placeholders).map_err(Refused::bad_request);
            let wanted = text.and_then(|()| judged.wanted(of));
            let wanted = wanted.and_then(|wanted| match self.registry.owner(issuing, &key) {
                Some(owner) if owner != wanted.client => {
                    Err(Refused::conflict(format!("is known here as the key of client `{owner}`")))
                }
                _ => Ok(wanted),
            });
            let wanted = wanted.map_err(|refused| refused.at(&format!("keys[{at}]")))?;
            Ok(Foreign { text: key, wanted })
        };
        let (mut right, mut wrong) = (Vec::with_capacity(keys.len()), Vec::new());
        for key in keys.into_iter().enumerate() {
            match foreign(key) {
                Ok(key) => right.push(key),
                Err(refused) => wrong.push(refused),
            }
        }
        Refused::all(wrong, MESSAGES_MAX).map_or(Ok(right), Err)
    }
}

/// How many keys came to which clients: all of them, over as many events as that takes.
fn log(write: fn(&Audit<'_>), who: &Who, imported: &Imported) {
    let (action, target, all) = (Action::ApiKeysImported, "keys", imported.count());
    let clients: Vec<_> = imported.made.iter().collect();
    for (at, some) in clients.chunks(CLIENTS_PER_EVENT).enumerate() {
        let here: usize = some.iter().map(|(_, count)| **count).sum();
        let names: Vec<_> =
            some.iter().map(|(name, count)| format!("{}={count}", word(name))).collect();
        let parts = clients.len().div_ceil(CLIENTS_PER_EVENT);
        let label = format!("{all} keys that were made elsewhere, part {} of {parts}", at + 1);
        let after = format!("{here} keys: {}", names.join(" "));
        write(&Audit { who, action, target, label: &label, before: &NOTHING, after: &after });
    }
}

#[cfg(test)]
mod tests {
    use tollgate_testing::logs::logged;

    use super::*;

    #[test]
    fn import_events_are_short_and_complete() {
        let client = |number: usize| (format!("{number:0>256}").into(), 2);
        let imported = Imported { made: (0..60).map(client).collect(), known: 3 };
        let ((), lines) = logged(|| log(audit::write, &Who::Anybody, &imported));
        assert_eq!(lines.len(), 3);
        let named: String = lines.iter().map(|line| line["after"].to_string()).collect();
        for (name, _) in imported.made {
            assert!(named.contains(&format!("{name}=2")), "{name}");
        }
        assert!(lines.iter().all(|line| line.to_string().len() < 8_192));
        assert!(lines[0]["label"].to_string().contains("120 keys"), "{}", lines[0]);
        assert!(lines[2]["after"].to_string().contains("20 keys"), "{}", lines[2]);
    }
}
