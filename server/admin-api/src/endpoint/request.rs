//! An operation as text. All operations share this code, so that each adds little to the build.

use tollgate_core::query::{Parameter, Syntax, parameters};

use super::{Endpoint, EndpointOption, Kind};
use crate::query::{decode, encode};

/// A request that does not match its operation's declaration.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRequestError(pub String);

/// The values of an operation's parameters, and its body.
pub struct Request {
    /// The operation's declaration.
    pub endpoint: &'static Endpoint,
    /// A value for each declared parameter.
    pub(crate) values: Vec<String>,
    /// The JSON to send, or nothing.
    pub body: String,
}

impl Request {
    /// Decodes and validates the parameters.
    pub(crate) fn parse(
        endpoint: &'static Endpoint,
        in_path: &str,
        query: &str,
        body: &[u8],
    ) -> Result<Self, InvalidRequestError> {
        let values = read_values(endpoint, in_path, query).map_err(InvalidRequestError)?;
        for option in endpoint.options {
            if let EndpointOption::NoBody(reason) = option
                && !matches!(body.trim_ascii(), b"" | b"{}")
            {
                return Err(InvalidRequestError(format!("this call takes no body: {reason}")));
            }
        }
        Ok(Self { endpoint, values, body: String::new() })
    }

    /// Removes a parameter's value, and returns it.
    pub fn take(&mut self, name: &str) -> String {
        let index = self.endpoint.params.iter().position(|param| param.name == name);
        index.map(|index| std::mem::take(&mut self.values[index])).unwrap_or_default()
    }

    /// The path and the query.
    pub fn target(&self) -> String {
        let mut path = self.endpoint.path.to_owned();
        let mut query = Vec::new();
        for (param, value) in self.endpoint.params.iter().zip(&self.values) {
            if param.is_in_path {
                path = self.endpoint.path_with(&encode(value));
            } else if !value.is_empty() {
                query.push(format!("{}={}", param.name, encode(value)));
            }
        }
        if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) }
    }
}

/// Refuses unknown and repeated names.
fn read_values(endpoint: &Endpoint, in_path: &str, query: &str) -> Result<Vec<String>, String> {
    const EXPECTED: &str = "expected percent-encoded UTF-8";
    let params = endpoint.params;
    let mut values = vec![None; params.len()];
    for Parameter { text, name, value } in parameters(query, Syntax::Strict) {
        let Some((name, value)) = decode(name).zip(decode(value)) else {
            return Err(format!("invalid query parameter `{text}`: {EXPECTED}"));
        };
        let Some(index) = params.iter().position(|it| it.name == name && !it.is_in_path) else {
            let known = Vec::from_iter(params.iter().filter(|it| !it.is_in_path).map(|it| it.name));
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(format!("unknown query parameter `{name}`; supported parameters: {known}"));
        };
        // As an absent parameter, it would make the change that its sender only wants to see.
        if name == "dry_run" && value.is_empty() {
            return Err("`dry_run` needs a value; send `dry_run=true`".to_owned());
        }
        if values[index].replace(value).is_some() {
            return Err(format!("duplicate query parameter `{name}`"));
        }
    }
    let values = params.iter().zip(values).map(|(param, value)| match param.kind {
        _ if !param.is_in_path => param.validate(value.unwrap_or_default()),
        // In a path, `+` is no space.
        Kind::Name => decode(&in_path.replace('+', "%2B"))
            .ok_or_else(|| format!("invalid name `{in_path}`: {EXPECTED}")),
        _ => param.validate(in_path.to_owned()),
    });
    values.collect()
}
