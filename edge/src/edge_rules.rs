//! The answers and protective edits of routes, for requests that another proxy forwards.
//!
//! An edit is protective if the client could otherwise choose a value, or the upstream reveal one.
//! Edits that only add or rename are left out, as are the keys that say where a request goes.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderName, Response};
use tollgate_core::path::{PathOptions, normalize};

use crate::headers::edits::is_other_spelling;
use crate::proxied_request::{ProxiedRequest, RoutePaths};
use crate::request_context::RequestContext;
use crate::template::TemplateVars;
use crate::{
    Action, BodyEdits, BodyReader, DirectResponse, Forward, HeaderTemplate, QueryEdits, Redirect,
    Route, RouteTable,
};

/// What the edge would do on one route, and another proxy does not do by itself.
#[derive(Debug, Default)]
pub struct EdgeRules {
    /// Present if the route forwards no request.
    pub answer: Option<Answer>,
    /// The key of an edit that no other proxy can be told to make.
    pub edge_only_key: Option<&'static str>,
    /// The bound on request bodies, if it is below the default.
    pub body_bytes_max: Option<u64>,
    /// Request headers that must not reach the upstream as the client sent them.
    removed_headers: Vec<HeaderName>,
    set_headers: Vec<(HeaderName, HeaderTemplate)>,
    set_response_headers: Vec<(HeaderName, HeaderTemplate)>,
    removed_parameters: Option<QueryEdits>,
    id: Arc<str>,
    paths: RoutePaths,
}

/// A route's own response.
#[derive(Debug)]
pub enum Answer {
    /// `direct_response`.
    Reply(DirectResponse),
    /// `redirect`.
    Redirect(Redirect),
    /// `compose`.
    Compose,
    /// `show_quotas`.
    Quotas,
}

/// The header edits of one request. No name is both removed and set.
#[derive(Debug, Default)]
pub struct RenderedEdits<'a> {
    /// Request headers to remove.
    pub remove: Vec<&'a str>,
    /// Request headers to overwrite.
    pub set: Vec<(&'a str, String)>,
    /// Response headers to overwrite.
    pub set_in_response: Vec<(&'a str, String)>,
}

impl EdgeRules {
    /// The rules of the routes that have any, by route ID.
    pub fn by_route(table: &RouteTable) -> HashMap<Arc<str>, Self> {
        let mut all = HashMap::new();
        for (matches, route) in table.routes.iter() {
            // A resource's metadata is public, and the proxy may forward its path to an edge.
            if !route.id.ends_with("/resource") {
                let rules = all.entry(Arc::clone(&route.id)).or_insert_with(|| Self::new(route));
                rules.paths.add(matches);
            }
        }
        all.retain(|_, rules| !rules.is_empty());
        all
    }

    fn new(route: &Route) -> Self {
        let mut rules = Self {
            id: Arc::clone(&route.id),
            removed_headers: route.request_headers.remove.clone(),
            set_response_headers: route.response_headers.set.clone(),
            ..Self::default()
        };
        for (name, value) in &route.request_headers.set {
            // Any caller may ask for a decision, so no decision carries an upstream's secret.
            if value.is_sensitive() {
                rules.removed_headers.push(name.clone());
            } else {
                rules.set_headers.push((name.clone(), value.clone()));
            }
        }
        if !route.response_headers.remove.is_empty() {
            rules.edge_only_key = Some("response_headers.remove");
        }
        match &route.action {
            Action::None => {}
            Action::Forward(forward) => rules.add_forward(forward),
            Action::Compose(_) => rules.answer = Some(Answer::Compose),
            Action::Redirect(redirect) => rules.answer = Some(Answer::Redirect(redirect.clone())),
            Action::Reply(reply) => rules.answer = Some(Answer::Reply(reply.clone())),
            Action::Quotas => rules.answer = Some(Answer::Quotas),
        }
        rules
    }

    fn add_forward(&mut self, forward: &Forward) {
        if forward.body_bytes_max < BodyReader::DEFAULT_BYTES {
            self.body_bytes_max = Some(forward.body_bytes_max);
        }
        if let Some(query) = forward.query.as_deref() {
            if !query.set.is_empty() {
                self.edge_only_key = Some("request_query.set");
            } else if !query.remove.is_empty() {
                self.removed_parameters = Some(query.clone());
            }
        }
        let Some(transform) = &forward.transform else { return };
        if transform.response.as_ref().is_some_and(hides_values) {
            self.edge_only_key = Some("response_body");
        }
        if transform.request.as_ref().is_some_and(|edits| !only_drops_usage_option(edits)) {
            self.edge_only_key = Some("request_body");
        }
    }

    fn is_empty(&self) -> bool {
        self.answer.is_none()
            && self.edge_only_key.is_none()
            && self.body_bytes_max.is_none()
            && self.removed_headers.is_empty()
            && self.set_headers.is_empty()
            && self.set_response_headers.is_empty()
            && self.removed_parameters.is_none()
    }

    /// Whether the route gives request headers a value that is no secret.
    pub fn sets_headers(&self) -> bool {
        !self.set_headers.is_empty()
    }

    /// The request headers that the route removes.
    pub fn removed_headers(&self) -> impl Iterator<Item = &str> {
        self.removed_headers.iter().map(HeaderName::as_str)
    }

    /// Whether the route removes a request header that is spelled like this.
    pub fn removes_header(&self, sent: &str) -> bool {
        self.removed_headers().any(|name| name == sent || is_other_spelling(sent, name))
            || self.set_headers.iter().any(|(name, _)| is_other_spelling(sent, name.as_str()))
    }

    /// The route's name for a parameter of this query that it removes.
    pub fn removed_parameter(&self, query: &str) -> Option<&str> {
        self.removed_parameters.as_ref()?.first_removed(query)
    }

    /// The route's header edits for a request.
    pub fn render(&self, request: &ProxiedRequest<'_>) -> RenderedEdits<'_> {
        let render = |template: &HeaderTemplate| {
            let value = self.in_context(request, |ctx| template.render(&TemplateVars::new(ctx)))?;
            Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let mut edits =
            RenderedEdits { remove: self.removed_headers().collect(), ..RenderedEdits::default() };
        for (name, template) in &self.set_headers {
            let name = name.as_str();
            match render(template) {
                Some(value) if !value.is_empty() => {
                    edits.remove.retain(|removed| *removed != name);
                    edits.set.push((name, value));
                }
                // Envoy may skip an empty value, and keep the client's.
                _ => edits.remove.push(name),
            }
        }
        for (name, template) in &self.set_response_headers {
            if let Some(value) = render(template) {
                edits.set_in_response.push((name.as_str(), value));
            }
        }
        edits
    }

    /// The route's fixed response or redirect for a request.
    pub fn response(&self, request: &ProxiedRequest<'_>) -> Option<Response<Bytes>> {
        match self.answer.as_ref()? {
            Answer::Reply(reply) => Some(reply.to_response()),
            Answer::Redirect(redirect) => {
                self.in_context(request, |ctx| redirect.to_response(ctx).ok())?
            }
            Answer::Compose | Answer::Quotas => None,
        }
    }

    fn in_context<R>(
        &self,
        request: &ProxiedRequest<'_>,
        read: impl FnOnce(&RequestContext<'_>) -> R,
    ) -> Option<R> {
        // The decision has accepted the path's forms.
        let path = normalize(request.target, PathOptions::ALL).ok()?;
        request.with_context(&path, &self.id, &self.paths, read)
    }
}

fn hides_values(body: &BodyEdits) -> bool {
    let edits = &body.edits;
    edits.unwrap.is_some()
        || !edits.keep.is_empty()
        || !edits.remove.is_empty()
        || !edits.set.is_empty()
}

/// Removing `/stream_options` protects nothing: it tells ext_proc too not to ask for the usage.
fn only_drops_usage_option(body: &BodyEdits) -> bool {
    let mut others = (*body.edits).clone();
    others.remove.retain(|pointer| !pointer.starts_with("stream_options"));
    others.is_empty() && !body.edits.is_empty()
}
