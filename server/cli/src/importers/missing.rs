//! The markers that exports write in place of a missing value.
//!
//! Taken as text, `NULL` would make one user, client or role of all rows that have none.

/// From SQL clients, `COPY`, spreadsheets and scripts. Case matters: `Null` and `Nan` are names.
const MARKERS: [&str; 24] = [
    "NULL",
    "null",
    "\\N",
    "(NULL)",
    "(null)",
    "<NULL>",
    "<null>",
    "[NULL]",
    "[null]",
    "{NULL}",
    "{}",
    "[]",
    "<nil>",
    "None",
    "NaN",
    "NaT",
    "<NA>",
    "#N/A",
    "#NULL!",
    "N/A",
    "n/a",
    "undefined",
    "0000-00-00",
    "0000-00-00 00:00:00",
];

/// Words, in any case, that are markers in some files and names in others.
const AMBIGUOUS: [&str; 8] = ["null", "nil", "none", "nan", "na", "n/a", "\\n", "-"];

/// Whether a text stands for no value.
pub(crate) fn is_missing(text: &str) -> bool {
    MARKERS.contains(&text)
}

/// Whether a text stands for no value unless it is a name.
pub(super) fn may_be_missing(text: &str) -> bool {
    is_missing(text) || AMBIGUOUS.iter().any(|word| word.eq_ignore_ascii_case(text))
}
