//! The report of every driver: notes and tables, as text or JSON.
//!
//! A driver adds each round's figures to a row, and the report summarizes them over the rounds.
//! Tables, rows and columns appear in the order of their first use.

use std::fmt;

use serde_json::{Value, json};

use super::difference::Difference;
use super::spread::Spread;

#[derive(Debug, Default)]
pub(crate) struct Report {
    notes: Vec<String>,
    /// The rows of each title.
    tables: Vec<(String, Vec<(Labels, Row)>)>,
}

/// The headings and texts of the columns that identify a row.
type Labels = Vec<(&'static str, String)>;

/// The figures of one row, by heading.
#[derive(Debug, Default)]
pub(crate) struct Row(Vec<(String, Cell)>);

#[derive(Debug, Default)]
struct Cell {
    summary: Summary,
    /// One value per round.
    values: Vec<f64>,
}

/// The way in which a table prints a figure's rounds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Summary {
    #[default]
    Median,
    /// The median, minimum and maximum.
    Range,
    Min,
    Max,
    /// The median, and whether it reaches this goal.
    AtLeast(f64),
    /// The median, and whether it stays within this goal.
    AtMost(f64),
    /// A percentage, with its confidence interval.
    Difference,
}

impl Report {
    /// Adds a line above the tables.
    pub(crate) fn note(&mut self, note: impl Into<String>) {
        self.notes.push(note.into());
    }

    /// Finds or adds the row with these labels, each a heading and a text.
    pub(crate) fn row(&mut self, title: &str, labels: &[(&'static str, &str)]) -> &mut Row {
        let labels = labels.iter().map(|&(heading, text)| (heading, text.to_owned())).collect();
        entry(entry(&mut self.tables, title.to_owned()), labels)
    }

    pub(crate) fn to_json(&self) -> Value {
        let row = |(labels, row): &(Labels, Row)| {
            let labels = labels.iter().map(|(heading, text)| (*heading, json!(text)));
            let cells = row.0.iter().map(|(heading, cell)| (heading.as_str(), cell.to_json()));
            labels.chain(cells).collect::<Value>()
        };
        let tables = self
            .tables
            .iter()
            .map(|(title, rows)| (title, rows.iter().map(row).collect::<Value>()));
        json!({"notes": self.notes, "tables": tables.collect::<Value>()})
    }
}

impl Row {
    /// Adds one round's value of a figure.
    pub(crate) fn add(&mut self, heading: &str, value: f64, summary: Summary) -> &mut Self {
        let cell = entry(&mut self.0, heading.to_owned());
        cell.summary = summary;
        cell.values.push(value);
        self
    }

    pub(crate) fn median(&mut self, heading: &str, value: f64) -> &mut Self {
        self.add(heading, value, Summary::Median)
    }

    pub(crate) fn range(&mut self, heading: &str, value: f64) -> &mut Self {
        self.add(heading, value, Summary::Range)
    }

    /// Adds one round's values of two binaries, and their difference.
    pub(crate) fn compare(&mut self, this: f64, against: f64) {
        self.median("this", this).median("against", against);
        self.add("difference", (this / against - 1.0) * 100.0, Summary::Difference);
    }
}

impl Cell {
    fn spread(&self) -> Spread {
        Spread::from_values(self.values.iter().copied())
    }

    /// The goal, and whether the median meets it.
    fn goal(&self) -> Option<(f64, bool)> {
        match self.summary {
            Summary::AtLeast(goal) => Some((goal, self.spread().median >= goal)),
            Summary::AtMost(goal) => Some((goal, self.spread().median <= goal)),
            _ => None,
        }
    }

    fn to_json(&self) -> Value {
        let mut object = match self.summary {
            Summary::Difference => json!(Difference::new(&self.values)),
            _ => json!(self.spread()),
        };
        if let Some((goal, is_met)) = self.goal() {
            object["goal"] = json!(goal);
            object["is_met"] = json!(is_met);
        }
        object
    }

    fn to_text(&self) -> String {
        let Spread { median, min, max } = self.spread();
        let decimals = match median.abs() {
            _ if self.values.iter().all(|value| value.fract() == 0.0) => 0,
            100.0.. => 0,
            0.1.. => 2,
            _ => 3,
        };
        let [median, min, max] = [median, min, max].map(|value| format!("{value:.decimals$}"));
        match (self.summary, self.goal()) {
            (_, Some((goal, true))) => format!("{median} (goal {goal}: met)"),
            (_, Some((goal, false))) => format!("{median} (goal {goal}: missed)"),
            (Summary::Range, _) => format!("{median} ({min}-{max})"),
            (Summary::Min, _) => min,
            (Summary::Max, _) => max,
            (Summary::Difference, _) => Difference::new(&self.values).to_string(),
            _ => median,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.notes.iter().try_for_each(|note| writeln!(out, "{note}"))?;
        for (title, rows) in &self.tables {
            writeln!(out, "\n{title}")?;
            lines(rows).iter().try_for_each(|line| writeln!(out, "{}", line.trim_end()))?;
        }
        Ok(())
    }
}

/// A table's headings and rows, with labels aligned left and figures right.
fn lines(rows: &[(Labels, Row)]) -> Vec<String> {
    let mut columns: Vec<((&str, bool), Vec<String>)> = Vec::new();
    for (at, (labels, row)) in rows.iter().enumerate() {
        let labels = labels.iter().map(|(heading, text)| (*heading, true, text.clone()));
        let cells = row.0.iter().map(|(heading, cell)| (heading.as_str(), false, cell.to_text()));
        for (heading, is_label, text) in labels.chain(cells) {
            let column = entry(&mut columns, (heading, is_label));
            column.resize(rows.len(), String::new());
            column[at] = text;
        }
    }
    let mut lines = vec![String::new(); rows.len() + 1];
    for ((heading, is_label), mut texts) in columns {
        texts.insert(0, heading.to_owned());
        let width = texts.iter().map(|text| text.chars().count()).max().unwrap_or_default();
        for (line, text) in lines.iter_mut().zip(texts) {
            let text =
                if is_label { format!("{text:<width$}  ") } else { format!("{text:>width$}  ") };
            line.push_str(&text);
        }
    }
    lines
}

/// Finds or appends a key in a map that keeps its insertion order.
fn entry<K: PartialEq, V: Default>(map: &mut Vec<(K, V)>, key: K) -> &mut V {
    let at = map.iter().position(|(known, _)| *known == key).unwrap_or(map.len());
    if at == map.len() {
        map.push((key, V::default()));
    }
    &mut map[at].1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_head_stands_above_its_columns() {
        let mut report = Report::default();
        for value in [1.5, 4.0, 2.0] {
            report.row("T", &[("case", "a")]).range("µs", value);
            report.row("T", &[("case", "longer")]).add("most", value * 100.0, Summary::Max);
        }
        let table = "
T
case                  µs  most
a       2.00 (1.50-4.00)
longer                     400
";
        assert_eq!(report.to_string(), table);
        let row = json!({"case": "a", "µs": {"median": 2.0, "min": 1.5, "max": 4.0}});
        assert_eq!(report.to_json()["tables"]["T"][0], row);
    }

    #[test]
    fn difference_is_taken_per_round() {
        let mut report = Report::default();
        // The machine is twice as slow in every second round, for both.
        for (this, against) in [(102.0, 100.0), (204.0, 200.0), (101.0, 100.0), (206.0, 200.0)] {
            report.row("", &[]).compare(this, against);
        }
        assert!(report.to_string().ends_with(" +2.00 % (+1.00 to +3.00)\n"), "{report}");
    }
}
