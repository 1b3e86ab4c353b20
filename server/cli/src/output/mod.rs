//! Output formats: tables for people, JSON or YAML for programs, names for `xargs`.
//!
//! Results go to standard output, diagnostics to standard error.

mod colour;
mod diagnostics;
mod json;
mod names;
mod quantity;
mod table;
pub(super) mod terminal;
mod wrap;
mod write;

use std::fmt::Display;

use clap::{Args, ValueEnum};
use serde::de::DeserializeOwned;

pub(super) use self::colour::{Paint, Tone};
pub use self::diagnostics::Diagnostics;
pub(super) use self::json::JsonOutput;
pub(super) use self::names::{counter_label, limit_name, limit_title};
pub(super) use self::quantity::{
    countdown, held_and_debt, human_count, human_size, limit_quota, quota, window,
};
pub use self::table::sanitize;
pub(super) use self::table::{Cell, Table, cell, human_time};
#[cfg(test)]
pub(super) use self::wrap::{COLUMNS, columns, wrap};
pub(super) use self::write::print_clap;
pub use self::write::{print_err, print_out};
use super::error::{CliError, next};
use super::exit::Cause;

/// How to print. Every command that prints a result has these flags.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Output {
    /// Output format: `table`, `wide`, `json`, `yaml` or `name`
    ///
    /// `table` is shortened to fit a terminal, and `wide` prints all columns in full. `json` and
    /// `yaml` print the admin API's response, whose fields are never renamed. `name` prints one key
    /// or name per line, for `xargs`. `usage --period` also takes `csv`.
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "table")]
    #[arg(hide_possible_values = true, value_parser = clap::builder::EnumValueParser::<Format>::new())]
    output: Format,
    /// Colour the output: `auto`, `always` or `never`
    ///
    /// With `auto`, the first match decides: `NO_COLOR` (off), `CLICOLOR_FORCE` other than `0`
    /// (on), `CLICOLOR=0` (off), `TERM=dumb` (off). Otherwise colour is on only for a terminal.
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    #[arg(hide_possible_values = true)]
    color: colour::ColourChoice,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    #[default]
    Table,
    Wide,
    Json,
    Yaml,
    Name,
    Csv,
}

/// Settings for human-readable output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Style {
    /// All columns, every cell whole.
    pub(super) wide: bool,
    /// Columns of the terminal; nothing where lines may be of any length.
    pub(super) width: Option<usize>,
    /// Colour.
    pub(super) paint: Paint,
}

impl Output {
    /// Whether the format is for people.
    pub(super) fn is_human(self) -> bool {
        matches!(self.output, Format::Table | Format::Wide)
    }

    /// Whether the format is CSV, and the output without it.
    pub(super) fn without_csv(self) -> (bool, Self) {
        let is_csv = self.output == Format::Csv;
        (is_csv, if is_csv { Self { output: Format::Table, ..self } } else { self })
    }

    /// Refuses the format that only one command has.
    pub(super) fn refuse_csv(self) -> Result<(), CliError> {
        if self.output != Format::Csv {
            return Ok(());
        }
        let message = "`-o csv` is only available for `tollgate usage --period`";
        Err(CliError::new(Cause::Usage, message, next::OWN_HELP))
    }

    /// Says that a list is incomplete, unless the result's own fields do.
    pub(super) fn print_more(self, notice: &str) -> Result<(), CliError> {
        match self.output {
            Format::Table | Format::Wide => return print_out(&format!("{notice}\n")),
            // Standard output has only names, for `xargs`.
            Format::Name => print_err(notice),
            Format::Json | Format::Yaml | Format::Csv => {}
        }
        Ok(())
    }

    /// The separator between two results of one command.
    pub(super) fn separator(self) -> &'static str {
        match self.output {
            Format::Json => "", // each is a line
            Format::Yaml => "---\n",
            Format::Table | Format::Wide | Format::Name | Format::Csv => "\n",
        }
    }

    /// The style for the current terminal.
    pub(super) fn style(self) -> Style {
        let is_coloured =
            self.color.is_enabled(|name| std::env::var_os(name), terminal::is_stdout_tty());
        let wide = self.output == Format::Wide;
        let width = if wide { None } else { terminal::width(&std::io::stdout()) };
        Style { wide, width, paint: Paint(is_coloured) }
    }

    /// The text of a result: `names` are its keys or names, `table` makes it readable.
    ///
    /// # Errors
    /// If the result cannot be parsed.
    pub(super) fn text<T: DeserializeOwned>(
        self,
        result: &JsonOutput,
        names: impl FnOnce(&T) -> Vec<String>,
        table: impl FnOnce(&T, &Style) -> String,
    ) -> Result<String, CliError> {
        let mut text = match self.output {
            Format::Json => result.json(),
            Format::Yaml => result.yaml()?,
            Format::Name => lines(&names(&result.read()?)),
            Format::Table | Format::Wide | Format::Csv => {
                self.refuse_csv()?;
                let style = self.style();
                let text = table(&result.read()?, &style);
                match style.width {
                    Some(width) => wrap::wrap(&text, width),
                    None => text,
                }
            }
        };
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        Ok(text)
    }

    /// Prints a result: see [`Self::text`].
    pub(super) fn print<T: DeserializeOwned>(
        self,
        json: &JsonOutput,
        names: impl FnOnce(&T) -> Vec<String>,
        table: impl FnOnce(&T, &Style) -> String,
    ) -> Result<(), CliError> {
        print_out(&self.text(json, names, table)?)
    }
}

impl Style {
    /// The text in its tone.
    pub(super) fn tone(&self, tone: Tone, text: impl Display) -> String {
        self.paint.apply(tone, &text.to_string())
    }
}

/// Prints a node's warnings to standard error.
pub(super) fn print_warnings<'a>(warnings: impl IntoIterator<Item = &'a String>) {
    warnings.into_iter().for_each(|warning| print_err(&format!("warning: {}", sanitize(warning))));
}

fn lines(names: &[String]) -> String {
    names.iter().map(|name| sanitize(name) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(output: Format) -> String {
        let output = Output { output, color: colour::ColourChoice::Never };
        let result = JsonOutput::from_value(&[3, 5]).unwrap();
        let names = |numbers: &Vec<u8>| numbers.iter().map(ToString::to_string).collect();
        let table = |numbers: &Vec<u8>, style: &Style| format!("{numbers:?} {}", style.wide);
        output.text(&result, names, table).unwrap()
    }

    #[test]
    fn one_result_has_every_form() {
        assert_eq!(text(Format::Table), "[3, 5] false\n");
        assert_eq!(text(Format::Wide), "[3, 5] true\n");
        assert_eq!(text(Format::Json), "[3,5]\n");
        assert_eq!(text(Format::Yaml), "- 3\n- 5\n");
        assert_eq!(text(Format::Name), "3\n5\n");
    }

    #[test]
    fn a_name_is_one_line() {
        assert_eq!(lines(&["a\nb".to_owned(), "\u{1b}c".to_owned()]), "a\u{fffd}b\n\u{fffd}c\n");
    }
}
