//! Parses query strings: percent-decoded, with unknown and repeated names refused.

use tollgate_admin_api::query::SCANNED_ROWS_MAX;

use super::{ROWS_DEFAULT, ROWS_MAX};
use crate::error::{ApiError, ApiResult};

/// The pairs of a query.
#[derive(Debug)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Parses a query whose names must all be in `allowed`.
    pub(crate) fn parse(text: &str, allowed: &[&str]) -> ApiResult<Self> {
        let mut pairs: Vec<(String, String)> = Vec::new();
        for part in text.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let both = decode(name).zip(decode(value));
            let (name, value) = both.ok_or_else(|| {
                ApiError::bad_request(format!(
                    "invalid query parameter `{part}`: expected percent-encoded UTF-8"
                ))
            })?;
            if !allowed.contains(&name.as_str()) {
                let allowed =
                    if allowed.is_empty() { "none".to_owned() } else { allowed.join(", ") };
                let message =
                    format!("unknown query parameter `{name}`; supported parameters: {allowed}");
                return Err(ApiError::bad_request(message));
            }
            if pairs.iter().any(|(other, _)| *other == name) {
                return Err(ApiError::bad_request(format!("duplicate query parameter `{name}`")));
            }
            pairs.push((name, value));
        }
        Ok(Self(pairs))
    }

    /// The value of `name`; one that is empty counts as absent.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// A boolean; absent is false.
    pub(crate) fn flag(&self, name: &str) -> ApiResult<bool> {
        match self.text(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => Err(ApiError::bad_request(format!(
                "`{name}` must be `true` or `false`, found `{other}`"
            ))),
        }
    }

    /// The number of rows that `limit` requests.
    pub(crate) fn page_size(&self) -> ApiResult<usize> {
        self.count("limit", ROWS_DEFAULT, ROWS_MAX)
    }

    /// Like [`Self::page_size`], for a list that scans the ledger for each page.
    pub(crate) fn scanned_page_size(&self) -> ApiResult<usize> {
        self.count("limit", ROWS_DEFAULT, SCANNED_ROWS_MAX)
    }

    /// A count from one to `max`.
    pub(crate) fn count(&self, name: &str, default: usize, max: usize) -> ApiResult<usize> {
        let Some(text) = self.text(name) else { return Ok(default) };
        let count = text.parse().ok().filter(|count| (1..=max).contains(count));
        count.ok_or_else(|| {
            ApiError::bad_request(format!(
                "`{name}` must be an integer from 1 to {max}, found `{text}`"
            ))
        })
    }
}

pub(super) fn decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        rest = after;
        match first {
            b'+' => bytes.push(b' '),
            b'%' => {
                let (digits, after) = rest.split_at_checked(2)?;
                let both =
                    (char::from(digits[0]).to_digit(16)?, char::from(digits[1]).to_digit(16)?);
                bytes.push(u8::try_from(both.0 * 16 + both.1).ok()?);
                rest = after;
            }
            other => bytes.push(*other),
        }
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::query::encode;

    use super::*;

    #[test]
    fn encoded_value_round_trips() {
        let value = "d user=a&b%+ä\n/…";
        let query =
            Query::parse(&format!("contains={}&over=true", encode(value)), &["contains", "over"]);
        let query = query.unwrap();
        assert_eq!(query.text("contains"), Some(value));
        assert!(query.flag("over").unwrap());
        assert_eq!(Query::parse("a=b+c", &["a"]).unwrap().text("a"), Some("b c"));
    }

    #[test]
    fn invalid_queries_are_refused() {
        for text in ["x=1", "a=1&a=2", "a=%", "a=%4", "a=%zz", "a=%ff"] {
            assert!(Query::parse(text, &["a"]).is_err(), "{text}");
        }
        let query = Query::parse("n=0&m=11&s=yes&e=", &["n", "m", "s", "e"]).unwrap();
        assert!(query.count("n", 5, 10).is_err() && query.count("m", 5, 10).is_err());
        assert!(query.flag("s").is_err());
        assert_eq!(query.count("e", 5, 10).unwrap(), 5);
    }
}
