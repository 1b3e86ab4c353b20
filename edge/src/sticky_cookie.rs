//! Cookies that the edge sets to keep a client on one endpoint or version.
//!
//! The value is a hash, so all edges agree on it without shared state. It is no secret: a client
//! that changes it only chooses another endpoint or version.

use std::hash::Hasher as _;

use http::HeaderValue;
use siphasher::sip::SipHasher13;
use tollgate_core::route::{self, HeaderLookup};

use crate::header_value::value;

/// The name and attributes of an affinity cookie.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StickyCookie {
    /// The cookie's name.
    pub name: Box<str>,
    /// The attributes, each after `; `.
    pub attributes: Box<str>,
    /// Whether it is `Secure`; `None` if that follows the request's scheme.
    pub is_secure: Option<bool>,
}

impl StickyCookie {
    /// The cookie's value for an endpoint's address or a request's ID.
    pub(crate) fn token(source: &[u8]) -> u64 {
        let mut hasher = SipHasher13::new();
        hasher.write(source);
        hasher.finish()
    }

    /// The value in a request, if it has a valid one.
    pub(crate) fn read(&self, headers: &dyn HeaderLookup) -> Option<u64> {
        let line = headers.header_value("cookie")?;
        u64::from_str_radix(route::cookie(&line, &self.name)?, 16).ok()
    }

    /// The `Set-Cookie` header for a value.
    pub(crate) fn header(&self, token: u64, is_https: bool) -> HeaderValue {
        let secure = if self.is_secure.unwrap_or(is_https) { "; Secure" } else { "" };
        value(format!("{}={token:016x}{}{secure}", self.name, self.attributes))
    }
}
