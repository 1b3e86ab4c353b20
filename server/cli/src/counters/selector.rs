//! Selects one counter by its key, or by its label as the tables print it.

use std::net::Ipv6Addr;

use clap::Args;
use ipnet::Ipv6Net;
use tollgate_admin_api::op;
use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::Counters;

use crate::client::AdminClient;
use crate::error::{CliError, next};
use crate::exit::Cause;
use crate::output::{counter_label, sanitize};

/// Rows that a search for a label reads. The node matches substrings, and scans once per page.
const CANDIDATES_MAX: usize = 10_000;

/// The argument that names a counter.
#[derive(Debug, Args)]
pub(super) struct CounterSelector {
    /// Key or label of the counter, such as `plan client=acme`, as `counters find` prints them
    #[arg(value_name = "COUNTER", required = true)]
    words: Vec<String>,
}

impl CounterSelector {
    /// The key or label. A label needs no quotes in a shell, and `ip` can be any address of a /64.
    pub(super) fn text(&self) -> String {
        let counted = |word: &str| {
            let address = word.strip_prefix("ip=")?.parse::<Ipv6Addr>().ok()?;
            Some(format!("ip={}", Ipv6Net::new(address, 64).ok()?.trunc()))
        };
        let words = self.words.iter().flat_map(|words| words.split(' '));
        Vec::from_iter(words.map(|word| counted(word).unwrap_or_else(|| word.to_owned()))).join(" ")
    }

    /// The counter's key.
    pub(super) fn resolve(&self, client: &AdminClient) -> Result<String, CliError> {
        let text = self.text();
        if parse_key(&text).is_some() {
            return Ok(text);
        }
        let op = op::FindCounters {
            domain: None,
            contains: Some(text.clone()),
            over: false,
            after: None,
            limit: CANDIDATES_MAX,
        };
        only_match(&client.fetch_list(&op)?.read()?, &text)
    }
}

/// Labels are not unique: the limits of one rule share one, and values may contain spaces.
fn only_match(found: &Counters, label: &str) -> Result<String, CliError> {
    let mut rows = found
        .counters
        .iter()
        .filter(|row| row.label == label || counter_label(&row.label) == label);
    let message = match (rows.next(), rows.next(), &found.next) {
        (Some(row), None, None) => return Ok(row.key.clone()),
        (None, _, None) => format!("no active counter has the key or label `{label}`"),
        _ => format!("several counters match `{label}`; pass the counter's key instead"),
    };
    Err(CliError::new(Cause::Usage, sanitize(&message), next::COUNTERS))
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::view::CounterRow;

    use super::*;

    #[test]
    fn address_selects_its_network() {
        let selector = CounterSelector { words: vec!["logins ip=2001:db8::4".to_owned()] };
        assert_eq!(selector.text(), "logins ip=2001:db8::/64");
    }

    #[test]
    fn label_selects_exactly_one_counter() {
        let labels =
            ["tollgate limit=plan client=ab", "tollgate limit=plan client=a", "d a=b", "d a=b"];
        let rows = labels.iter().enumerate().map(|(key, label)| CounterRow {
            key: key.to_string(),
            label: (*label).to_owned(),
            ..CounterRow::default()
        });
        let mut found = Counters { counters: rows.collect(), ..Counters::default() };
        for (label, key) in
            [("plan client=a", Some("1")), (labels[0], Some("0")), ("plan", None), ("d a=b", None)]
        {
            assert_eq!(only_match(&found, label).ok().as_deref(), key, "{label}");
        }
        found.next = Some("3".to_owned());
        assert!(only_match(&found, "plan client=a").is_err());
    }
}
