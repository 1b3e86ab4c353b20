//! Writes usage totals, balances and plans as CSV that a spreadsheet opens without running anything.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::view::{CreditBalance, PlanRow, UsageTotal};

/// The starts of texts such as `MAR-1`, which a spreadsheet reads as dates.
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

/// Who reads a CSV file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// A program, which takes names as they are.
    Program,
    /// A spreadsheet, which would make the clients `00123` and `123` the same number.
    Spreadsheet,
}

impl Reader {
    /// The reader that the parameter `format` names; `None` for JSON.
    pub fn of_format(format: Option<&str>) -> Option<Self> {
        match format {
            Some("csv") => Some(Self::Program),
            Some("spreadsheet") => Some(Self::Spreadsheet),
            _ => None,
        }
    }
}

/// A header, and a line for each total, sorted. Each label gets a column, such as `label.account`.
/// Columns of later versions follow those, so that none changes its position.
pub fn write(totals: &[UsageTotal], reader: Reader) -> String {
    let mut totals = Vec::from_iter(totals);
    totals.sort_unstable();
    let columns = ["client", "limit", "scope", "date", "start", "end", "used", "closed", "tier"];
    let mut later = vec!["quota", "estimated"];
    // Readers of the released columns get no other until there is a correction.
    let has_corrections = totals.iter().any(|it| it.corrected_at.is_some());
    if has_corrections {
        later.push("corrected_at");
    }
    let mut csv = Csv::new(reader, &columns, totals.iter().map(|it| &it.labels), &later);
    for total in totals {
        csv.name(total.client.as_deref().unwrap_or_default());
        csv.name(&total.limit);
        csv.name(&total.of);
        csv.text(&total.date);
        csv.text(total.start.as_deref().unwrap_or_default());
        csv.text(total.end.as_deref().unwrap_or_default());
        csv.number(Some(total.used));
        csv.text(if total.closed { "true" } else { "false" });
        csv.name(total.tier.as_deref().unwrap_or_default());
        csv.labels(&total.labels);
        csv.number(total.quota);
        csv.number(Some(total.estimated));
        if has_corrections {
            csv.text(total.corrected_at.as_deref().unwrap_or_default());
        }
        csv.end_line();
    }
    csv.written
}

/// The same for balances.
pub fn write_balances(balances: &[CreditBalance], reader: Reader) -> String {
    let mut balances = Vec::from_iter(balances);
    balances.sort_unstable();
    let mut later = vec!["balance", "bought", "spent"];
    // Readers of the released columns get no other until credits expire.
    let has_expiries = balances.iter().any(|it| it.expired.is_some());
    if has_expiries {
        later.push("expired");
    }
    let labels = balances.iter().map(|it| &it.labels);
    let mut csv = Csv::new(reader, &["client", "limit", "scope"], labels, &later);
    for balance in balances {
        csv.name(balance.client.as_deref().unwrap_or_default());
        csv.name(&balance.limit);
        csv.name(&balance.of);
        csv.labels(&balance.labels);
        csv.number(Some(balance.balance));
        csv.number(Some(balance.bought));
        csv.number(Some(balance.spent));
        if has_expiries {
            csv.number(Some(balance.expired.unwrap_or(0)));
        }
        csv.end_line();
    }
    csv.written
}

/// The same for plans. Those of one client or key keep their order, because two can start in one
/// second.
pub fn write_plans(plans: &[PlanRow], reader: Reader) -> String {
    let mut plans = Vec::from_iter(plans);
    plans.sort_by_key(|&plan| (&plan.client, &plan.key));
    let columns = ["client", "key", "start", "end", "tier", "limits", "billing_day", "status"];
    let mut csv = Csv::new(reader, &columns, plans.iter().map(|it| &it.labels), &[]);
    for plan in plans {
        let limits = plan.limits.iter().map(|(limit, quota)| format!("{limit}={quota}"));
        csv.name(&plan.client);
        csv.name(plan.key.as_deref().unwrap_or_default());
        csv.text(&plan.start);
        csv.text(plan.end.as_deref().unwrap_or_default());
        csv.name(plan.tier.as_deref().unwrap_or_default());
        csv.text(&Vec::from_iter(limits).join(" "));
        csv.number(plan.billing_day);
        csv.text(&plan.status);
        csv.labels(&plan.labels);
        csv.end_line();
    }
    csv.written
}

/// Lines of cells. Each cell is followed by a comma until its line ends.
struct Csv<'a> {
    reader: Reader,
    labels: Vec<&'a String>,
    written: String,
}

impl<'a> Csv<'a> {
    fn new(
        reader: Reader,
        columns: &[&str],
        labels: impl Iterator<Item = &'a BTreeMap<String, String>>,
        later_columns: &[&str],
    ) -> Self {
        let labels: BTreeSet<_> = labels.flat_map(BTreeMap::keys).collect();
        let mut csv =
            Self { reader, labels: labels.iter().copied().collect(), written: String::new() };
        columns.iter().for_each(|column| csv.text(column));
        labels.iter().for_each(|label| csv.text(&format!("label.{label}")));
        later_columns.iter().for_each(|column| csv.text(column));
        csv.end_line();
        csv
    }

    fn text(&mut self, text: &str) {
        self.written.push_str(&escape(text));
        self.written.push(',');
    }

    /// A text that somebody has chosen, and that identifies something.
    fn name(&mut self, name: &str) {
        let cell = escape(name);
        let (quote, rest) = cell.split_at(usize::from(cell.starts_with('"')));
        self.written.push_str(quote);
        if self.reader == Reader::Spreadsheet && !rest.starts_with('\'') && may_be_converted(name) {
            self.written.push('\'');
        }
        self.written.push_str(rest);
        self.written.push(',');
    }

    /// A number is not escaped, or a negative one would become text.
    fn number(&mut self, number: Option<impl ToString>) {
        if let Some(number) = number {
            self.written.push_str(&number.to_string());
        }
        self.written.push(',');
    }

    fn labels(&mut self, labels: &BTreeMap<String, String>) {
        for at in 0..self.labels.len() {
            self.name(labels.get(self.labels[at]).map_or("", String::as_str));
        }
    }

    fn end_line(&mut self) {
        self.written.pop();
        self.written.push('\n');
    }
}

/// Whether a spreadsheet may read a text as a number, a date, a time or a truth value.
fn may_be_converted(text: &str) -> bool {
    let text = text.trim().to_lowercase();
    // A currency sign, a bracket or a decimal point can precede a number.
    let start = text.trim_start_matches(|letter: char| !letter.is_alphanumeric());
    let is_date = MONTHS.iter().any(|it| start.starts_with(it)) && text.contains(char::is_numeric);
    start.starts_with(char::is_numeric) || is_date || text == "true" || text == "false"
}

/// The cell for a text, which starts no formula.
fn escape(text: &str) -> Cow<'_, str> {
    let is_plain = |(at, byte): (usize, &u8)| {
        byte.is_ascii_alphanumeric() || at > 0 && matches!(byte, b'-' | b'_' | b':' | b'.')
    };
    if text.as_bytes().iter().enumerate().all(is_plain) {
        return text.into();
    }
    let quote = if text.contains([',', '"', ';']) { "\"" } else { "" };
    let mut cell = quote.to_owned();
    // In some languages a spreadsheet splits at semicolons, and then ignores the quotes.
    for part in text.split_inclusive(';') {
        let start = part.trim_start_matches(|it: char| it.is_whitespace() || it == '"');
        if start.starts_with(['\'', '=', '+', '-', '@', '＝', '＋', '－', '＠']) {
            cell.push('\'');
        }
        for letter in part.chars() {
            if letter == '"' {
                cell.push('"');
            }
            cell.push(if tollgate_core::plan::is_unprintable(letter) {
                '\u{fffd}'
            } else {
                letter
            });
        }
    }
    (cell + quote).into()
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
            assert_eq!(escape(cell), expected);
        }
    }

    #[test]
    fn only_a_spreadsheet_gets_names_marked() {
        for (client, marked) in [
            ("00123", "'00123"),
            ("1e5", "'1e5"),
            ("1,5", "\"'1,5\""),
            ("-5", "'-5"),
            ("$.5", "'$.5"),
            ("<a1>", "<a1>"),
            ("MAR-1", "'MAR-1"),
            ("True", "'True"),
            ("cus_1042", "cus_1042"),
            ("market", "market"),
        ] {
            let totals = [UsageTotal { client: Some(client.into()), ..UsageTotal::default() }];
            let line = |reader| write(&totals, reader).lines().last().unwrap().to_owned();
            assert_eq!(line(Reader::Spreadsheet), format!("{marked},,,,,,0,false,,,0"));
            assert_eq!(line(Reader::Program), format!("{},,,,,,0,false,,,0", escape(client)));
        }
    }

    #[test]
    fn correction_is_a_negative_number() {
        let total = UsageTotal { used: 7, ..UsageTotal::default() };
        let correction = UsageTotal { used: -2, corrected_at: Some("t".into()), ..total.clone() };
        let text = write(&[correction, total], Reader::Program);
        let expected = ",estimated,corrected_at\n,,,,,,7,false,,,0,\n,,,,,,-2,false,,,0,t\n";
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn labels_become_columns() {
        let total = |label: &str| UsageTotal {
            labels: [(label.to_owned(), "x".to_owned())].into(),
            used: 7,
            ..UsageTotal::default()
        };
        let text = write(&[total("b"), total("a")], Reader::Program);
        assert!(
            text.ends_with(",tier,label.a,label.b,quota,estimated\n,,,,,,7,false,,x,,,0\n,,,,,,7,false,,,x,,0\n"),
            "{text}"
        );
    }
}
