//! Writes usage totals as CSV that a spreadsheet opens without running anything.

use std::collections::BTreeSet;

use crate::view::UsageTotal;

const COLUMNS: [&str; 9] =
    ["client", "limit", "scope", "date", "start", "end", "used", "closed", "tier"];

/// A header, and a line for each total, sorted. Each label gets a column, such as `label.account`.
pub fn write(totals: &[UsageTotal]) -> String {
    let mut totals = Vec::from_iter(totals);
    totals.sort_unstable();
    let labels: BTreeSet<_> = totals.iter().flat_map(|total| total.labels.keys()).collect();
    let headings: Vec<_> = labels.iter().map(|label| format!("label.{label}")).collect();
    let mut text = String::new();
    push_line(&mut text, COLUMNS.into_iter().chain(headings.iter().map(String::as_str)));
    for total in totals {
        let [client, start, end, tier] = [&total.client, &total.start, &total.end, &total.tier]
            .map(|it| it.as_deref().unwrap_or_default());
        let (used, closed) = (total.used.to_string(), total.closed.to_string());
        let own = [client, &total.limit, &total.of, &total.date, start, end, &used, &closed, tier];
        let values = labels.iter().map(|label| total.labels.get(*label).map_or("", String::as_str));
        push_line(&mut text, own.into_iter().chain(values));
    }
    text
}

fn push_line<'a>(text: &mut String, cells: impl Iterator<Item = &'a str>) {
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
    text.push('\n');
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
            push_line(&mut text, [cell].into_iter());
            assert_eq!(text, format!("{expected}\n"));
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
            text.ends_with(",tier,label.a,label.b\n,,,,,,7,false,,x,\n,,,,,,7,false,,,x\n"),
            "{text}"
        );
    }
}
