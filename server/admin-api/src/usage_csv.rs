//! Writes usage totals and balances as CSV that a spreadsheet opens without running anything.

use std::collections::{BTreeMap, BTreeSet};

use crate::view::{CreditBalance, UsageTotal};

/// A header, and a line for each total, sorted. Each label gets a column, such as `label.account`.
/// Columns of later versions follow those, so that none changes its position.
pub fn write(totals: &[UsageTotal]) -> String {
    let mut totals = Vec::from_iter(totals);
    totals.sort_unstable();
    let columns = ["client", "limit", "scope", "date", "start", "end", "used", "closed", "tier"];
    let mut csv = Csv::new(&columns, totals.iter().map(|it| &it.labels), &["quota", "estimated"]);
    for total in totals {
        let [client, start, end, tier] = [&total.client, &total.start, &total.end, &total.tier]
            .map(|it| it.as_deref().unwrap_or_default());
        let (used, closed) = (total.used.to_string(), total.closed.to_string());
        let own = [client, &total.limit, &total.of, &total.date, start, end, &used, &closed, tier];
        let quota = total.quota.map(|quota| quota.to_string()).unwrap_or_default();
        csv.push(&own, &total.labels, &[quota, total.estimated.to_string()]);
    }
    csv.text
}

/// The same for balances.
pub fn write_balances(balances: &[CreditBalance]) -> String {
    let mut balances = Vec::from_iter(balances);
    balances.sort_unstable();
    let labels = balances.iter().map(|it| &it.labels);
    // Readers of the released columns get no other until credits expire.
    let count = if balances.iter().any(|it| it.expired.is_some()) { 4 } else { 3 };
    let names = ["balance", "bought", "spent", "expired"];
    let mut csv = Csv::new(&["client", "limit", "scope"], labels, &names[..count]);
    for CreditBalance { client, limit, of, balance, bought, spent, expired, labels, .. } in balances
    {
        let expired = expired.unwrap_or(0).to_string();
        let numbers = [balance.to_string(), bought.to_string(), spent.to_string(), expired];
        csv.push(&[client.as_deref().unwrap_or_default(), limit, of], labels, &numbers[..count]);
    }
    csv.text
}

/// Lines of texts, labels and numbers.
struct Csv<'a> {
    labels: BTreeSet<&'a String>,
    text: String,
}

impl<'a> Csv<'a> {
    fn new(
        texts: &[&str],
        labels: impl Iterator<Item = &'a BTreeMap<String, String>>,
        numbers: &[&str],
    ) -> Self {
        let labels: BTreeSet<_> = labels.flat_map(BTreeMap::keys).collect();
        let headings: Vec<_> = labels.iter().map(|label| format!("label.{label}")).collect();
        let headings: Vec<_> = headings.iter().map(String::as_str).collect();
        let mut text = String::new();
        push_cells(&mut text, [texts, &headings, numbers].concat().into_iter());
        Self { labels, text: text + "\n" }
    }

    /// The numbers are not escaped, or a debt would become text.
    fn push(&mut self, texts: &[&str], labels: &BTreeMap<String, String>, numbers: &[String]) {
        let values = self.labels.iter().map(|label| labels.get(*label).map_or("", String::as_str));
        push_cells(&mut self.text, texts.iter().copied().chain(values));
        self.text.extend(numbers.iter().flat_map(|number| [",", number]).chain(["\n"]));
    }
}

fn push_cells<'a>(text: &mut String, cells: impl Iterator<Item = &'a str>) {
    for (at, cell) in cells.enumerate() {
        let is_plain = |(at, byte): (usize, &u8)| {
            byte.is_ascii_alphanumeric() || at > 0 && matches!(byte, b'-' | b'_' | b':' | b'.')
        };
        if cell.as_bytes().iter().enumerate().all(is_plain) {
            text.extend([if at == 0 { "" } else { "," }, cell]);
            continue;
        }
        let quote = if cell.contains([',', '"', ';']) { "\"" } else { "" };
        text.extend([if at == 0 { "" } else { "," }, quote]);
        // In some languages a spreadsheet splits at semicolons, and then ignores the quotes.
        for part in cell.split_inclusive(';') {
            let start = part.trim_start_matches(|it: char| it.is_whitespace() || it == '"');
            if start.starts_with(['\'', '=', '+', '-', '@', '＝', '＋', '－', '＠']) {
                text.push('\'');
            }
            for letter in part.chars() {
                text.extend((letter == '"').then_some('"'));
                text.push(if tollgate_core::plan::is_unprintable(letter) {
                    '\u{fffd}'
                } else {
                    letter
                });
            }
        }
        text.push_str(quote);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_starts_a_formula() {
        for (cell, expected) in [
            ("acme", "acme"),
            ("a-b=c", "a-b=c"),
            ("=1+1", "'=1+1"),
            ("'=1+1", "''=1+1"),
            (" @SUM(A1)", "' @SUM(A1)"),
            ("-2,\"x\"", "\"'-2,\"\"x\"\"\""),
            ("a;=cmd", "\"a;'=cmd\""),
            ("\t=1\r\n", "'\u{fffd}=1\u{fffd}\u{fffd}"),
        ] {
            let mut text = String::new();
            push_cells(&mut text, [cell].into_iter());
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn labels_become_columns() {
        let total = |label: &str| UsageTotal {
            labels: [(label.to_owned(), "x".to_owned())].into(),
            used: 7,
            ..UsageTotal::default()
        };
        let text = write(&[total("b"), total("a")]);
        assert!(
            text.ends_with(",tier,label.a,label.b,quota,estimated\n,,,,,,7,false,,x,,,0\n,,,,,,7,false,,,x,,0\n"),
            "{text}"
        );
    }
}
