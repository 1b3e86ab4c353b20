//! Text tables. Columns fit their widest cell, are truncated to the terminal's width so that rows
//! stay distinguishable, and have control characters removed.

use std::borrow::Cow;
use std::collections::HashSet;

use tollgate_core::plan::is_unprintable;

use super::Style;
use super::colour::Tone;
use super::wrap::{INDENT_BELOW, needs_own_line};

/// The minimum width of a truncated cell, ellipsis included.
const TRUNCATED_WIDTH_MIN: usize = 8;

/// Between two columns.
const GAP: &str = "  ";

/// One table cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    text: String,
    tone: Option<Tone>,
}

impl Cell {
    /// A cell in a tone, if there is one.
    pub(crate) fn toned(text: impl Into<String>, tone: Option<Tone>) -> Self {
        Self { text: sanitize(&text.into()), tone }
    }

    fn width(&self) -> usize {
        self.text.chars().count()
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::toned(text, None)
    }
}

/// A column's options, parsed from its heading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Column {
    /// Numeric: right-aligned and never truncated.
    right: bool,
    /// Never truncated, because users copy it.
    whole: bool,
    /// Only in wide tables.
    wide: bool,
    /// Dropped before any cell is truncated.
    optional: bool,
}

/// Which part of a truncated cell remains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Truncation {
    KeepStart,
    KeepEnd,
    KeepEnds,
    /// The text after a common prefix of this length.
    SkipPrefix(usize),
}

/// A table under construction.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<Cell>>,
}

impl Table {
    /// A table with these headings. Before its name a heading may have `+` for a column of wide
    /// tables only or `~` for one that is left out where a terminal has no room for all, then `>`
    /// for one of numbers or `=` for one that is never cut. An empty heading hides its column.
    pub(crate) fn new(headings: &[&str]) -> Self {
        let (columns, names) = headings.iter().map(|heading| column(heading)).unzip();
        Self { columns, rows: vec![names] }
    }

    /// Adds a row.
    pub(crate) fn row<C: Into<Cell>>(&mut self, cells: impl IntoIterator<Item = C>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// The table as text, or `empty` where no row was added.
    pub(crate) fn text(&self, style: &Style, empty: &str) -> String {
        if self.rows.len() < 2 {
            return format!("{empty}\n");
        }
        let is =
            |index: &usize, test: fn(&Column) -> bool| self.columns.get(*index).is_some_and(test);
        let all = (0..self.columns.len()).filter(|index| style.wide || !is(index, |it| it.wide));
        let mut visible: Vec<_> = all.filter(|index| self.rows[0][*index].width() > 0).collect();
        if style.width.is_some_and(|width| line_width(&self.widths(&visible, None)) > width) {
            visible.retain(|index| !is(index, |it| it.optional));
        }
        let widths = self.widths(&visible, style.width);
        let mode: Vec<_> = visible
            .iter()
            .zip(&widths)
            .map(|(index, width)| self.best_truncation(*index, *width))
            .collect();
        let mut text = String::new();
        for row in &self.rows {
            let cells = visible.iter().zip(widths.iter().zip(&mode));
            let cells = cells.filter_map(|(index, (width, mode))| {
                Some((row.get(*index)?, self.columns.get(*index)?, (*width, *mode)))
            });
            text.push_str(&line(cells, style));
            text.push('\n');
        }
        text
    }

    /// The width of each shown column: of its widest cell, or less where the line would be wider
    /// than the terminal. What cannot be cut makes it wider all the same.
    fn widths(&self, visible: &[usize], max: Option<usize>) -> Vec<usize> {
        let widest = |index: &usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(*index));
            cells.map(Cell::width).max().unwrap_or(0)
        };
        let mut widths: Vec<_> = visible.iter().map(widest).collect();
        let Some(max) = max else { return widths };
        let mut excess = line_width(&widths).saturating_sub(self.available(visible, &widths, max));
        while excess > 0 {
            let cuttable = visible.iter().zip(&mut widths);
            let cuttable = cuttable.filter(|(index, width)| {
                **width > TRUNCATED_WIDTH_MIN && self.can_truncate(**index)
            });
            let Some((_, width)) = cuttable.max_by_key(|(_, width)| **width) else { break };
            *width -= 1;
            excess -= 1;
        }
        widths
    }

    fn can_truncate(&self, index: usize) -> bool {
        self.columns.get(index).is_some_and(|it| !it.right && !it.whole)
    }

    /// The width available to a line on a terminal with `max` columns. If the first cell leaves the
    /// others no room, they get a line of their own when it is folded.
    fn available(&self, visible: &[usize], widths: &[usize], max: usize) -> usize {
        let min = visible.iter().zip(widths).map(|(index, width)| {
            if self.can_truncate(*index) { TRUNCATED_WIDTH_MIN.min(*width) } else { *width }
        });
        let min: Vec<_> = min.collect();
        let head = min.first().map_or(0, |first| first + GAP.len());
        if line_width(&min) <= max || !needs_own_line(head, max) {
            return max;
        }
        head + max.saturating_sub(INDENT_BELOW)
    }

    /// The truncation that keeps the most cells distinct: counters of one limit share a prefix.
    fn best_truncation(&self, index: usize, width: usize) -> Truncation {
        let cells = || self.rows.iter().filter_map(move |row| row.get(index));
        let distinct = |mode| {
            cells().map(|cell| truncate(&cell.text, width, mode)).collect::<HashSet<_>>().len()
        };
        let mut best = (Truncation::KeepStart, distinct(Truncation::KeepStart));
        // The first row is the headings.
        let shared = common_prefix_len(cells().skip(1).map(|cell| cell.text.as_str()));
        for mode in [Truncation::KeepEnd, Truncation::KeepEnds, Truncation::SkipPrefix(shared)] {
            let distinct = distinct(mode);
            if distinct > best.1 {
                best = (mode, distinct);
            }
        }
        best.0
    }
}

/// How many characters all texts begin with.
fn common_prefix_len<'a>(mut texts: impl Iterator<Item = &'a str>) -> usize {
    let Some(first) = texts.next() else { return 0 };
    texts.fold(first.chars().count(), |max, text| {
        let pairs = first.chars().zip(text.chars()).take(max);
        pairs.take_while(|(one, other)| one == other).count()
    })
}

/// Columns of a line whose cells are so wide.
fn line_width(widths: &[usize]) -> usize {
    widths.iter().sum::<usize>() + GAP.len() * widths.len().saturating_sub(1)
}

fn column(heading: &str) -> (Column, Cell) {
    let rest = heading.trim_start_matches(['+', '~']);
    let name = rest.trim_start_matches(['>', '=']);
    let (right, whole) = (rest.starts_with('>'), rest.starts_with('='));
    let (wide, optional) = (heading.starts_with('+'), heading.starts_with('~'));
    let column = Column { right, whole, wide, optional };
    (column, Cell::toned(name, Some(Tone::Heading)))
}

fn line<'a>(
    cells: impl Iterator<Item = (&'a Cell, &'a Column, (usize, Truncation))>,
    style: &Style,
) -> String {
    let mut line = String::new();
    // Padding is written before the next cell, so that no line ends with it.
    let mut padding = 0;
    for (cell, column, (width, mode)) in cells {
        let text = truncate(&cell.text, width, mode);
        let free = width.saturating_sub(text.chars().count());
        if column.right {
            padding += free;
        }
        line.push_str(&" ".repeat(padding));
        match cell.tone {
            Some(tone) if !text.is_empty() => line.push_str(&style.paint.apply(tone, &text)),
            _ => line.push_str(&text),
        }
        padding = GAP.len() + if column.right { 0 } else { free };
    }
    line
}

fn truncate(text: &str, width: usize, mode: Truncation) -> Cow<'_, str> {
    let length = text.chars().count();
    if length <= width {
        return Cow::Borrowed(text);
    }
    let available = width.saturating_sub(1);
    let first = match mode {
        Truncation::KeepStart => available,
        Truncation::KeepEnd => 0,
        Truncation::KeepEnds => available / 2,
        Truncation::SkipPrefix(shared) if shared + available < length => {
            let part: String =
                text.chars().skip(shared).take(available.saturating_sub(1)).collect();
            return Cow::Owned(format!("…{part}…"));
        }
        // All that follows has room.
        Truncation::SkipPrefix(_) => 0,
    };
    let start: String = text.chars().take(first).collect();
    let end: String = text.chars().skip(length - (available - first)).collect();
    Cow::Owned(format!("{start}…{end}"))
}

/// A cell for something that may be absent.
pub(crate) fn cell<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A duration in its two largest units.
pub(crate) fn human_time(seconds: f64) -> String {
    let whole = seconds.ceil() as u64;
    match whole {
        _ if seconds < 60.0 => format!("{}s", (seconds * 10.0).ceil() / 10.0),
        0..3_600 => format!("{}m {}s", whole / 60, whole % 60),
        3_600..86_400 => format!("{}h {}m", whole / 3_600, whole / 60 % 60),
        _ => format!("{}d {}h", whole / 86_400, whole / 3_600 % 24),
    }
    .replace(" 0s", "")
    .replace(" 0m", "")
    .replace(" 0h", "")
}

/// Replaces control characters, since values come from clients.
pub fn sanitize(text: &str) -> String {
    text.replace(is_unprintable, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Paint;

    const PLAIN: Style = Style { wide: false, width: None, paint: Paint(false) };

    #[test]
    fn columns_align_with_numbers_right() {
        let mut table = Table::new(&["NAME", ">HITS", "WHY"]);
        table.row(["a".to_owned(), "10".into(), "x".into()]);
        table.row(["änne".to_owned(), "7".into(), cell::<u8>(None)]);
        let expected = "NAME  HITS  WHY\na       10  x\nänne     7  -\n";
        assert_eq!(table.text(&PLAIN, "none"), expected);
        assert_eq!(Table::new(&["NAME"]).text(&PLAIN, "none"), "none\n");
    }

    #[test]
    fn shrinking_preserves_keys_and_numbers() {
        let mut table = Table::new(&["=KEY", "LABEL", ">HITS", "PATH", "+WIDE"]);
        let row = ["0123456789abcdef", "a label of some length", "1234567890", "a.path", "w"];
        table.row(row.map(str::to_owned));
        let text = |width| table.text(&Style { width, ..PLAIN }, "");
        let whole = text(None);
        let longest = whole.lines().map(str::len).max().unwrap();
        assert!(!whole.contains("WIDE") && !whole.contains('…'), "{whole}");
        assert_eq!(text(Some(longest)), whole);
        for width in [longest - 1, longest - 10] {
            let text = text(Some(width));
            let widest = text.lines().map(|line| line.chars().count()).max().unwrap();
            assert_eq!(widest, width, "{text}");
            assert!(text.contains(row[0]) && text.contains(row[2]), "{text}");
        }
        let narrow = text(Some(1));
        assert!(narrow.contains("a label…  1234567890  a.path"), "{narrow}");
        let wide = table.text(&Style { wide: true, ..PLAIN }, "");
        assert!(wide.contains("WIDE") && wide.contains(row[1]), "{wide}");
    }

    #[test]
    fn wrapping_is_preferred_to_truncation() {
        let mut table = Table::new(&["=ID", "ISSUER", "UNTIL"]);
        let (issuer, until) = ("https://idp.example.com", "2026-12-21T22:42:46Z");
        table.row(["i".repeat(64), issuer.to_owned(), until.to_owned()]);
        let text = |width| table.text(&Style { width: Some(width), ..PLAIN }, "");
        assert!(text(80).ends_with(&format!("  {issuer}  {until}\n")), "{}", text(80));
        assert!(text(40).contains('…'), "{}", text(40));
    }

    #[test]
    fn optional_columns_drop_before_truncation() {
        let mut table = Table::new(&["=KEY", "LABEL", "~>LIMIT", ">HITS"]);
        table.row(["k", "user=alice", "100", "7"].map(str::to_owned));
        let text = |width| table.text(&Style { width, ..PLAIN }, "");
        for width in [None, Some(28)] {
            assert_eq!(text(width), "KEY  LABEL       LIMIT  HITS\nk    user=alice    100     7\n");
        }
        assert_eq!(text(Some(27)), "KEY  LABEL       HITS\nk    user=alice     7\n");
    }

    #[test]
    fn truncated_rows_stay_distinct() {
        for labels in [
            ["edge user=alice path=/login", "edge user=bobby path=/login"],
            ["edge limit=demo client=alice", "edge limit=demo client=bobby"],
            [
                "edge client=a-very-long-name x=alice y=1",
                "edge client=a-very-long-name x=bobby y=2",
            ],
            ["a same-middle-of-some-length z", "b same-middle-of-some-length z"],
            // As Envoy Gateway has it: two rules of one route, one client.
            [
                "eg/http route/backend/rule/0 rule-0-match-0=alice@example.com",
                "eg/http route/backend/rule/0 rule-1-match-0=alice@example.com",
            ],
        ] {
            let mut table = Table::new(&["=KEY", "LABEL"]);
            labels.iter().for_each(|label| table.row(["k".to_owned(), (*label).to_owned()]));
            let text = table.text(&Style { width: Some(20), ..PLAIN }, "");
            let rows: Vec<_> = text.lines().skip(1).collect();
            assert!(rows[0] != rows[1] && rows[0].contains('…'), "{text}");
            assert!(rows.iter().all(|row| row.chars().count() <= 20), "{text}");
        }
    }

    #[test]
    fn colour_moves_no_column() {
        let mut table = Table::new(&["NAME", ">HITS", "WHY"]);
        let cells = ["a", "10", "over"].map(|text| Cell::toned(text, Some(Tone::Bad)));
        table.row(cells);
        let painted = table.text(&Style { paint: Paint(true), ..PLAIN }, "");
        assert!(painted.contains("\u{1b}[31m"), "{painted:?}");
        let mut plain = painted;
        for code in ["\u{1b}[31m", "\u{1b}[1m", "\u{1b}[0m"] {
            plain = plain.replace(code, "");
        }
        assert_eq!(plain, table.text(&PLAIN, ""));
    }

    #[test]
    fn duration_uses_largest_units() {
        for (seconds, text) in [
            (0.0, "0s"),
            (0.001, "0.1s"),
            (1.0, "1s"),
            (59.91, "60s"),
            (60.0, "1m"),
            (90.5, "1m 31s"),
            (3_600.0, "1h"),
            (5_400.0, "1h 30m"),
            (31_536_000.0, "365d"),
            (90_000.0, "1d 1h"),
        ] {
            assert_eq!(human_time(seconds), text);
        }
    }

    #[test]
    fn a_value_cannot_drive_the_terminal() {
        let mut table = Table::new(&["NAME"]);
        table.row(["\u{1b}[31mred\n".to_owned()]);
        assert_eq!(table.text(&PLAIN, ""), "NAME\n\u{fffd}[31mred\u{fffd}\n");
        assert_eq!(sanitize("a\u{202e}b\u{2028}c\u{2066}d\u{200f}é"), "a�b�c�d�é");
    }
}
