//! Reads what a request cost from its response, as the response passes.
//!
//! A [`Scanner`] finds token usage and the values at JSON pointers in bounded memory. Behind Envoy,
//! [`summary_from_envoy`] reads the same from Envoy's report. This crate has no model's
//! vocabulary, and knows no prices.

mod bedrock;
mod document;
mod envoy;
mod event_filter;
mod event_stream;
mod fields;
mod inflater;
mod prefilter;
mod prompt;
mod reader;
mod request;
mod scanner;
mod tally;
#[cfg(test)]
mod tests;
mod tokenizer;

pub use self::envoy::{UnknownKeyError, has_failure_flag, summary_from_envoy};
pub use self::prompt::{guess_prompt, read_prompt};
pub use self::request::{InvalidRequestError, RequestSize, ask_for_usage, request_size};
pub use self::scanner::{BodyHead, Scanner};
