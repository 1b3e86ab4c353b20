//! Tables: columns as wide as their widest cell, cut to the terminal's width where there is one so
//! that rows stay apart, nothing from a client that a terminal would obey.

use std::borrow::Cow;
use std::collections::HashSet;

use tollgate_core::plan::is_unprintable;

use super::Style;
use super::colour::Tone;
use super::fold::{INDENT_BELOW, stands_alone};

/// Columns that a cut cell keeps at least, its mark included.
const CUT_WIDTH_MIN: usize = 8;

/// Between two columns.
const GAP: &str = "  ";

/// What is in one place of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    text: String,
    tone: Option<Tone>,
}

impl Cell {
    /// A cell in a tone, if there is one.
    pub(crate) fn toned(text: impl Into<String>, tone: Option<Tone>) -> Self {
        Self { text: clean(&text.into()), tone }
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

/// A column: what its heading said of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Column {
    /// Of numbers: they stand on the right, and are never cut.
    right: bool,
    /// Never cut: somebody copies it.
    whole: bool,
    /// Only in wide tables.
    wide: bool,
    /// Only where no cell has to be cut for it.
    spare: bool,
}

/// What is left of a cell that is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kept {
    Start,
    End,
    Both,
    /// What follows so many characters, with which all cells begin.
    Behind(usize),
}

/// A table in the making.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<Cell>>,
}

impl Table {
    /// A table with these headings. Before its name a heading may have `+` for a column of wide
    /// tables only or `~` for one that is left out where a terminal has no room for all, then `>` for
    /// one of numbers or `=` for one that is never cut.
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
            |index: &usize, what: fn(&Column) -> bool| self.columns.get(*index).is_some_and(what);
        let all = (0..self.columns.len()).filter(|index| style.wide || !is(index, |it| it.wide));
        let mut shown: Vec<_> = all.collect();
        if style.width.is_some_and(|width| line_width(&self.widths(&shown, None)) > width) {
            shown.retain(|index| !is(index, |it| it.spare));
        }
        let widths = self.widths(&shown, style.width);
        let kept: Vec<_> =
            shown.iter().zip(&widths).map(|(index, width)| self.kept(*index, *width)).collect();
        let mut text = String::new();
        for row in &self.rows {
            let cells = shown.iter().zip(widths.iter().zip(&kept));
            let cells = cells.filter_map(|(index, (width, kept))| {
                Some((row.get(*index)?, self.columns.get(*index)?, (*width, *kept)))
            });
            text.push_str(&line(cells, style));
            text.push('\n');
        }
        text
    }

    /// The width of each shown column: of its widest cell, or less where the line would be wider
    /// than the terminal. What cannot be cut makes it wider all the same.
    fn widths(&self, shown: &[usize], most: Option<usize>) -> Vec<usize> {
        let widest = |index: &usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(*index));
            cells.map(Cell::width).max().unwrap_or(0)
        };
        let mut widths: Vec<_> = shown.iter().map(widest).collect();
        let Some(most) = most else { return widths };
        let mut excess = line_width(&widths).saturating_sub(self.room(shown, &widths, most));
        while excess > 0 {
            let cuttable = shown.iter().zip(&mut widths);
            let cuttable = cuttable
                .filter(|(index, width)| **width > CUT_WIDTH_MIN && self.is_cuttable(**index));
            let Some((_, width)) = cuttable.max_by_key(|(_, width)| **width) else { break };
            *width -= 1;
            excess -= 1;
        }
        widths
    }

    fn is_cuttable(&self, index: usize) -> bool {
        self.columns.get(index).is_some_and(|it| !it.right && !it.whole)
    }

    /// What a line may take of a terminal with `most` columns. If the first cell leaves the others no room, they
    /// get a line of their own when it is folded.
    fn room(&self, shown: &[usize], widths: &[usize], most: usize) -> usize {
        let least = shown.iter().zip(widths).map(|(index, width)| {
            if self.is_cuttable(*index) { CUT_WIDTH_MIN.min(*width) } else { *width }
        });
        let least: Vec<_> = least.collect();
        let head = least.first().map_or(0, |first| first + GAP.len());
        if line_width(&least) <= most || !stands_alone(head, most) {
            return most;
        }
        head + most.saturating_sub(INDENT_BELOW)
    }

    /// What tells most cells of a column apart once they are cut: counters of one limit begin alike.
    fn kept(&self, index: usize, width: usize) -> Kept {
        let cells = || self.rows.iter().filter_map(move |row| row.get(index));
        let apart =
            |kept| cells().map(|cell| cut(&cell.text, width, kept)).collect::<HashSet<_>>().len();
        let mut best = (Kept::Start, apart(Kept::Start));
        // The first row is the headings.
        let shared = shared_start(cells().skip(1).map(|cell| cell.text.as_str()));
        for kept in [Kept::End, Kept::Both, Kept::Behind(shared)] {
            let apart = apart(kept);
            if apart > best.1 {
                best = (kept, apart);
            }
        }
        best.0
    }
}

/// How many characters all texts begin with.
fn shared_start<'a>(mut texts: impl Iterator<Item = &'a str>) -> usize {
    let Some(first) = texts.next() else { return 0 };
    texts.fold(first.chars().count(), |most, text| {
        let pairs = first.chars().zip(text.chars()).take(most);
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
    let (wide, spare) = (heading.starts_with('+'), heading.starts_with('~'));
    let column = Column { right, whole, wide, spare };
    (column, Cell::toned(name, Some(Tone::Heading)))
}

fn line<'a>(
    cells: impl Iterator<Item = (&'a Cell, &'a Column, (usize, Kept))>,
    style: &Style,
) -> String {
    let mut line = String::new();
    // Padding is written before the next cell, so that no line ends with it.
    let mut padding = 0;
    for (cell, column, (width, kept)) in cells {
        let text = cut(&cell.text, width, kept);
        let free = width.saturating_sub(text.chars().count());
        if column.right {
            padding += free;
        }
        line.push_str(&" ".repeat(padding));
        match cell.tone {
            Some(tone) if !text.is_empty() => line.push_str(&style.paint.of(tone, &text)),
            _ => line.push_str(&text),
        }
        padding = GAP.len() + if column.right { 0 } else { free };
    }
    line
}

fn cut(text: &str, width: usize, kept: Kept) -> Cow<'_, str> {
    let length = text.chars().count();
    if length <= width {
        return Cow::Borrowed(text);
    }
    let room = width.saturating_sub(1);
    let first = match kept {
        Kept::Start => room,
        Kept::End => 0,
        Kept::Both => room / 2,
        Kept::Behind(shared) if shared + room < length => {
            let part: String = text.chars().skip(shared).take(room.saturating_sub(1)).collect();
            return Cow::Owned(format!("…{part}…"));
        }
        // All that follows has room.
        Kept::Behind(_) => 0,
    };
    let start: String = text.chars().take(first).collect();
    let end: String = text.chars().skip(length - (room - first)).collect();
    Cow::Owned(format!("{start}…{end}"))
}

/// A cell for something that may be absent.
pub(crate) fn cell<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A length of time in its two greatest units.
pub(crate) fn span(seconds: f64) -> String {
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

/// Text without characters that a terminal obeys: values come from clients.
pub fn clean(text: &str) -> String {
    text.replace(is_unprintable, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Paint;

    const PLAIN: Style = Style { wide: false, width: None, paint: Paint(false) };

    #[test]
    fn columns_line_up_and_numbers_stand_on_the_right() {
        let mut table = Table::new(&["NAME", ">HITS", "WHY"]);
        table.row(["a".to_owned(), "10".into(), "x".into()]);
        table.row(["änne".to_owned(), "7".into(), cell::<u8>(None)]);
        let expected = "NAME  HITS  WHY\na       10  x\nänne     7  -\n";
        assert_eq!(table.text(&PLAIN, "none"), expected);
        assert_eq!(Table::new(&["NAME"]).text(&PLAIN, "none"), "none\n");
    }

    #[test]
    fn a_table_shrinks_to_the_terminal_and_keeps_what_somebody_copies() {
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
    fn nothing_is_cut_that_has_room_on_a_line_of_its_own() {
        let mut table = Table::new(&["=ID", "ISSUER", "UNTIL"]);
        let (issuer, until) = ("https://idp.example.com", "2026-12-21T22:42:46Z");
        table.row(["i".repeat(64), issuer.to_owned(), until.to_owned()]);
        let text = |width| table.text(&Style { width: Some(width), ..PLAIN }, "");
        assert!(text(80).ends_with(&format!("  {issuer}  {until}\n")), "{}", text(80));
        assert!(text(40).contains('…'), "{}", text(40));
    }

    #[test]
    fn spare_columns_go_before_a_cell_is_cut() {
        let mut table = Table::new(&["=KEY", "LABEL", "~>LIMIT", ">HITS"]);
        table.row(["k", "user=alice", "100", "7"].map(str::to_owned));
        let text = |width| table.text(&Style { width, ..PLAIN }, "");
        for width in [None, Some(28)] {
            assert_eq!(text(width), "KEY  LABEL       LIMIT  HITS\nk    user=alice    100     7\n");
        }
        assert_eq!(text(Some(27)), "KEY  LABEL       HITS\nk    user=alice     7\n");
    }

    #[test]
    fn rows_that_differ_stay_apart_when_they_are_cut() {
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
    fn a_length_of_time_reads_in_its_greatest_units() {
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
            assert_eq!(span(seconds), text);
        }
    }

    #[test]
    fn a_value_cannot_drive_the_terminal() {
        let mut table = Table::new(&["NAME"]);
        table.row(["\u{1b}[31mred\n".to_owned()]);
        assert_eq!(table.text(&PLAIN, ""), "NAME\n\u{fffd}[31mred\u{fffd}\n");
        assert_eq!(clean("a\u{202e}b\u{2028}c\u{2066}d\u{200f}é"), "a�b�c�d�é");
    }
}
