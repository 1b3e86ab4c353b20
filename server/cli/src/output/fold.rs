//! Long lines of text for people, folded to the columns of a terminal. What stands behind a gap goes on below
//! itself, as in a table; a word is never broken, so that a key or a URL stays whole.

/// Columns of a line where no terminal says how many there are.
pub(crate) const COLUMNS: usize = 80;

/// How much further in a line goes on that has no gap.
const INDENT: usize = 2;

/// The same behind what stands alone: a call in the examples of a help, or a long first cell.
pub(super) const INDENT_BELOW: usize = 6;

/// Whether what stands before a gap, which is included, leaves too little room for the rest of its line.
pub(super) fn stands_alone(head: usize, width: usize) -> bool {
    head > width * 2 / 3
}

/// The text in lines of at most `width` columns, as far as its words allow. A command to try next stays one line,
/// because somebody copies it.
pub(crate) fn folded(text: &str, width: usize) -> String {
    let lines = text.split('\n').map(|line| {
        let stays = columns(line) <= width || line.starts_with("next: ");
        if stays { line.to_owned() } else { fold(line, width) }
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn fold(line: &str, width: usize) -> String {
    let begin = line.len() - line.trim_start_matches(' ').len();
    let (head, text) = behind_gap(line, begin);
    let (mut folded, mut at) = (head.to_owned(), columns(head));
    let mut indent = if head.len() == begin { begin + INDENT } else { at };
    if stands_alone(at, width) {
        indent = begin + INDENT_BELOW;
        folded = format!("{}\n{}", head.trim_end(), " ".repeat(indent));
        at = indent;
    }
    for (index, word) in text.split(' ').enumerate() {
        let columns = columns(word);
        if index > 0 && at + 1 + columns > width {
            folded.push_str(&format!("\n{}", " ".repeat(indent)));
            at = indent;
        } else if index > 0 {
            folded.push(' ');
            at += 1;
        }
        folded.push_str(word);
        at += columns;
    }
    folded
}

/// The line up to the end of its first gap, and the rest; without one, up to where it begins.
fn behind_gap(line: &str, begin: usize) -> (&str, &str) {
    let Some(gap) = line[begin..].find("  ") else { return line.split_at(begin) };
    let rest = line[begin + gap..].trim_start_matches(' ');
    line.split_at(line.len() - rest.len())
}

/// Columns that a line takes, without the codes that colour it.
pub(crate) fn columns(line: &str) -> usize {
    let mut is_code = false;
    let shown = line.chars().filter(|c| {
        let is_hidden = is_code || *c == '\u{1b}';
        is_code = is_hidden && *c != 'm';
        !is_hidden
    });
    shown.count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_column_goes_on_below_itself() {
        for (line, expected) in [
            (
                "  -c, --config  the file to read",
                "  -c, --config  the file\n                to read",
            ),
            ("error: one two three four five", "error: one two three four\n  five"),
            ("  a call of some length  and why", "  a call of some length\n        and why"),
            ("next: tollgate serve --config FILE", "next: tollgate serve --config FILE"),
            ("short", "short"),
            ("", ""),
        ] {
            assert_eq!(folded(line, 25), expected);
        }
    }

    #[test]
    fn colours_take_no_columns() {
        let red = "\u{1b}[31mone\u{1b}[0m two";
        assert_eq!(columns(red), 7);
        assert_eq!(folded(red, 7), red);
        assert_eq!(folded(red, 6), "\u{1b}[31mone\u{1b}[0m\n  two");
    }

    proptest! {
        #[test]
        fn no_word_is_lost_or_broken(text in "[ a-zé\n]{0,200}", width in 0..100_usize) {
            let folded = folded(&text, width);
            let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
            prop_assert_eq!(words(&folded), words(&text));
        }
    }
}
