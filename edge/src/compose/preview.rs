//! What the legs of a request would ask, without asking it.

use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderValue, Method};
use tollgate_core::path::canonical;
use tollgate_core::route::Match;

use crate::asked::Asked;
use crate::client::Client;
use crate::header_value::value;
use crate::proxies::Source;
use crate::table::{Composition, Leg, Route, Table};
use crate::template::Facts;

/// A request that nobody has sent.
#[derive(Clone, Copy, Debug)]
pub struct Preview<'a> {
    /// How it would ask.
    pub method: &'a str,
    /// The host.
    pub host: &'a str,
    /// Path and query.
    pub target: &'a str,
    /// Whom it would come from.
    pub client: Option<IpAddr>,
    /// What is known of [`Route::identity`].
    pub identity: &'a [(Arc<str>, Box<str>)],
}

impl Composition {
    /// The legs, each with what it would ask for: as it is written, if that needs an answer or a value which is not
    /// there.
    pub fn preview<'s>(
        &'s self,
        table: &Table,
        matches: &Match,
        route: &Route,
        request: &Preview<'_>,
    ) -> Vec<(&'s Leg, String)> {
        let path = canonical(request.target, table.tolerated).ok();
        let (method, from) =
            (Method::try_from(request.method).unwrap_or_default(), Client::default());
        let (authority, id) = (value(request.host), HeaderValue::from_static(""));
        let target = |leg: &Leg| {
            let asked = Asked {
                method: &method,
                path: path.as_ref()?,
                host: request.host,
                authority: &authority,
                matches,
                route_id: &route.id,
                client: request.client,
                from: &from,
                source: &Source::Connection,
                id: &id,
            };
            let facts = Facts { identity: request.identity, ..Facts::of(&asked) };
            leg.target.of(&facts, table.tolerated).ok()
        };
        self.legs
            .iter()
            .map(|leg| (leg, target(leg).unwrap_or_else(|| leg.target.to_string())))
            .collect()
    }
}

impl Leg {
    /// For people, what it changes about the answer of its service.
    pub fn changes(&self) -> Vec<String> {
        let all = [("status", self.statuses.in_words()), ("body", self.response.in_words())];
        let all = all.into_iter().filter(|(_, text)| !text.is_empty());
        all.map(|(what, text)| format!("{what}: {text}")).collect()
    }
}
