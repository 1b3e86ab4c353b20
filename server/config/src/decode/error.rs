//! Decode errors: serde's messages reworded for configuration files, with their position.

use std::fmt::Display;

use serde::de::{self, Expected, Unexpected};

use super::Skipped;
use super::describe::{describe_expected, describe_found};
use super::unknown_key::Advice;
use crate::document::{KeyPath, Node, Position};
use crate::report::excerpt;
use crate::schema;
use crate::spelling::foreign_keys::section_advice;
use crate::suggest::did_you_mean;

/// A decoding failure. Boxed, because serde returns it from everywhere.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.message)]
pub(super) struct DecodeError(pub(super) Box<ErrorDetails>);

/// A decoding error, with its position once that is known.
#[derive(Debug)]
pub(super) struct ErrorDetails {
    pub(super) message: String,
    pub(super) help: Option<String>,
    /// The key that is missing; the path ends in its name.
    pub(super) missing: Option<String>,
    /// The keys of the mapping, if the error is an unknown key.
    known_keys: Option<&'static [&'static str]>,
    pub(super) at: Option<ErrorLocation>,
}

/// The node that an error is about.
#[derive(Debug)]
pub(super) struct ErrorLocation {
    pub(super) path: String,
    /// The path of the key that an unknown one most likely stands for.
    pub(super) suggestion: Option<String>,
    pub(super) position: Position,
    /// The address of the node that is left out for the next try.
    pub(super) cause: usize,
}

impl DecodeError {
    fn new(message: impl Into<String>) -> Self {
        let (message, help, missing, known_keys, at) = (message.into(), None, None, None, None);
        Self(Box::new(ErrorDetails { message, help, missing, known_keys, at }))
    }

    pub(super) fn missing(name: &str) -> Self {
        let mut error = Self::new(format!("missing required key `{name}`"));
        error.0.missing = Some(name.to_owned());
        error
    }

    /// The value is none of the allowed words.
    pub(super) fn none_of(candidates: &[&str], found: &str) -> Self {
        Self::new(format!("expected {}, found {found}", one_of(candidates)))
    }

    /// Lists the keys of the mapping that was expected.
    pub(super) fn with_keys(self, keys: &[&str]) -> Self {
        self.with_help(format!("write a mapping with some of these keys: {}", keys.join(", ")))
    }

    fn with_help(mut self, help: impl Into<String>) -> Self {
        self.0.help = Some(help.into());
        self
    }

    /// Explains a value of the wrong shape in its section's terms, where there is advice for it. A
    /// scalar's own hint, such as to drop its quotes, is more precise.
    pub(super) fn with_section_advice(self, key_path: &KeyPath<'_>, node: &Node) -> Self {
        let is_own = self.0.at.is_none() && self.0.missing.is_none() && self.0.known_keys.is_none();
        let has_hint = self.0.help.is_some() && node.as_text().is_some();
        match section_advice(key_path).filter(|_| is_own && !has_hint) {
            Some(advice) => self.with_help(advice),
            None => self,
        }
    }

    /// Attaches this node's location, unless an inner node's is already attached.
    pub(super) fn at(mut self, key_path: &KeyPath<'_>, position: Position, cause: &Node) -> Self {
        if self.0.at.is_some() {
            return self;
        }
        let path = match &self.0.missing {
            Some(name) => {
                let key_path = key_path.key(name);
                self.0.help =
                    schema::summary(&key_path).map(|text| format!("add `{name}`: {text}"));
                key_path.to_string()
            }
            None => key_path.to_string(),
        };
        let mut suggestion = None;
        if let (KeyPath::Key(parent, _), Some(known)) = (key_path, self.0.known_keys) {
            let Advice { key, help } = Advice::new(key_path, known);
            suggestion = key.map(|name| parent.key(name).to_string());
            self.0.help = Some(help);
        }
        let cause = Skipped::address(cause);
        self.0.at = Some(ErrorLocation { path, suggestion, position, cause });
        self
    }
}

impl de::Error for DecodeError {
    /// serde has no place for a fix, so the message has it after a semicolon.
    fn custom<T: Display>(message: T) -> Self {
        let message = message.to_string();
        match message.rsplit_once("; ") {
            Some((problem, fix)) => Self::new(problem).with_help(fix),
            None => Self::new(message),
        }
    }

    fn invalid_type(unexpected: Unexpected<'_>, expectation: &dyn Expected) -> Self {
        let expectation = describe_expected(expectation);
        let error =
            Self::new(format!("expected {expectation}, found {}", describe_found(unexpected)));
        match unexpected {
            Unexpected::Str(text) if is_quoted_value(text, &expectation) => {
                error.with_help(format!("write `{text}` without quotes"))
            }
            Unexpected::Map if expectation == "a list" => {
                error.with_help("write a list, with `- ` before each entry")
            }
            _ if expectation == "a list" => error.with_help("write a list in brackets: `[a, b]`"),
            Unexpected::Seq if expectation == "a mapping" => {
                error.with_help("write each entry as `NAME: VALUE`, without `- ` or brackets")
            }
            Unexpected::Seq if expectation == "a string" => {
                error.with_help("write one value, without `- ` or brackets")
            }
            Unexpected::Map if expectation == "a string" => error.with_help(
                "write one value; put it in quotes if it starts with `{` or contains `: `",
            ),
            _ => error,
        }
    }

    fn invalid_value(unexpected: Unexpected<'_>, expectation: &dyn Expected) -> Self {
        Self::new(format!(
            "expected {}, found {}",
            describe_expected(expectation),
            describe_found(unexpected)
        ))
    }

    fn unknown_variant(variant: &str, candidates: &'static [&'static str]) -> Self {
        hint(
            Self::none_of(candidates, &describe_found(Unexpected::Str(variant))),
            variant,
            candidates,
        )
    }

    fn unknown_field(field: &str, candidates: &'static [&'static str]) -> Self {
        let mut error = Self::new(format!("unknown key `{}`", excerpt(field)));
        error.0.known_keys = Some(candidates);
        error
    }

    fn missing_field(field: &'static str) -> Self {
        Self::missing(field)
    }
}

fn hint(error: DecodeError, word: &str, candidates: &'static [&'static str]) -> DecodeError {
    match did_you_mean(word, candidates.iter().copied()) {
        Some(help) => error.with_help(help),
        None => error,
    }
}

fn one_of(candidates: &[&str]) -> String {
    let quoted: Vec<_> = candidates.iter().map(|word| format!("`{word}`")).collect();
    match quoted.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} or {last}", others.join(", ")),
        None => "nothing".to_owned(),
    }
}

/// Whether `text` would have the expected type without its quotes.
fn is_quoted_value(text: &str, expectation: &str) -> bool {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_boolean = matches!(text, "true" | "false");
    (is_number && expectation.contains("number")) || (is_boolean && expectation == "true or false")
}
