//! What a route changes about queries, bodies and statuses, and the form of its errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderValue, Method};
use serde_json::Value;
use tollgate_auth::HeaderSource;
use tollgate_core::route::{Match, PathPattern};
use tollgate_edge::{
    BodyEdits, ErrorFormat, Forward, JsonTemplate, QueryEdits, Scope, Statuses, StatusesOf,
    TextTemplate, Transform,
};
use tollgate_json::{Edits, Pointer};

use super::Validator;
use super::actions::status;
use crate::document::Trail;
use crate::raw::{
    CHANGED_BYTES, RawBodyEdits, RawErrorFormat, RawOthers, RawQueryEdits, RawRoute, STATUSES,
};
use crate::report::excerpt;

impl Validator<'_> {
    /// What is forwarded, with what the route changes about it beside headers.
    pub(super) fn changed(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawRoute,
        matches: Option<&Match>,
        forward: Forward,
    ) -> Forward {
        let Some(Match { path, .. }) = matches else { return forward };
        let mut edits = |key, edits: &Option<RawBodyEdits>| {
            edits.as_ref().map(|edits| self.body_edits(&trail.key(key), edits, path))
        };
        let transform = Transform {
            request: edits("request_body", &raw.request_body),
            response: edits("response_body", &raw.response_body),
            statuses: self.statuses(&trail.key("response_status"), &raw.response_status),
        };
        let query = raw.request_query.as_ref();
        let query = query.map(|edits| self.query_edits(&trail.key("request_query"), edits, path));
        let is_changed = transform != Transform::default();
        Forward {
            query: query.map(Box::new),
            transform: is_changed.then(|| Box::new(transform)),
            ..forward
        }
    }

    /// Refuses changes to messages of an upstream that the route does not have.
    pub(super) fn is_changed_by_upstream(&mut self, trail: &Trail<'_>, raw: &RawRoute) {
        if raw.upstream.is_some() {
            return;
        }
        let message = match &raw.compose {
            Some(_) => "goes with `upstream`; each leg has `response_body` and `response_status`",
            None => "goes with `upstream`, which is not set",
        };
        for (key, is_set) in [
            ("request_query", raw.request_query.is_some()),
            ("request_body", raw.request_body.is_some()),
            ("response_body", raw.response_body.is_some()),
            ("response_status", !raw.response_status.is_empty()),
        ] {
            if is_set && !self.document.is_told(&trail.key("upstream")) {
                self.issues.push(self.document.issue(&trail.key(key), message));
            }
        }
    }

    pub(super) fn body_edits(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawBodyEdits,
        path: &PathPattern,
    ) -> BodyEdits {
        let pointers = |this: &mut Self, key, all: &[String]| -> Vec<Pointer> {
            let section = trail.key(key);
            let all = all.iter().enumerate();
            all.filter_map(|(at, text)| this.pointer(&section.index(at), text)).collect()
        };
        let (keep, remove) =
            (pointers(self, "keep", &raw.keep), pointers(self, "remove", &raw.remove));
        let mut rename = Vec::new();
        for (from, to) in &raw.rename {
            let section = trail.key("rename");
            let at = section.key(from);
            if to.is_empty() || to.starts_with('/') {
                let message = "expected the new name alone: a member stays where it is";
                self.issues.push(self.document.issue(&at, message));
            }
            rename.extend(self.pointer(&at, from).map(|from| (from, to.as_str().into())));
        }
        let mut set = Vec::new();
        for (place, value) in &raw.set {
            let section = trail.key("set");
            let at = section.key(place);
            let value = self.json(&at, value, path, Scope::Body);
            set.extend(self.pointer(&at, place).zip(value));
        }
        let edits = Edits {
            unwrap: self.place(&trail.key("unwrap"), &raw.unwrap),
            keep,
            remove,
            rename,
            set,
            wrap: self.place(&trail.key("wrap"), &raw.wrap),
        };
        let bytes_max = self.size(&trail.key("bytes_max"), raw.bytes_max, CHANGED_BYTES) as u64;
        BodyEdits { edits, bytes_max, passes_others: raw.others == RawOthers::Pass }
    }

    /// One place; nothing, if the text is empty.
    pub(super) fn place(&mut self, trail: &Trail<'_>, text: &str) -> Option<Pointer> {
        let found = if text.is_empty() { None } else { self.pointer(trail, text) }?;
        if !found.is_single() {
            self.issues.push(self.document.issue(trail, "is one place: `*` stands for several"));
        }
        Some(found)
    }

    fn pointer(&mut self, trail: &Trail<'_>, text: &str) -> Option<Pointer> {
        let wrong = |wrong| format!("{wrong}, found \"{}\"", excerpt(text));
        let found = Pointer::parse(text).map_err(wrong);
        found.map_err(|message| self.issues.push(self.document.issue(trail, message))).ok()
    }

    fn json(
        &mut self,
        trail: &Trail<'_>,
        value: &Value,
        path: &PathPattern,
        scope: Scope<'_>,
    ) -> Option<JsonTemplate> {
        match JsonTemplate::parse(value, path, scope) {
            Ok(made) => {
                self.is_of_identity(trail, made.identity().iter());
                Some(made)
            }
            Err(wrong) => {
                self.issues.push(self.document.issue(trail, wrong.to_string()));
                None
            }
        }
    }

    /// Refuses names of somebody that nobody knows.
    pub(super) fn is_of_identity<'a>(
        &mut self,
        trail: &Trail<'_>,
        names: impl Iterator<Item = &'a Arc<str>>,
    ) {
        for name in names {
            if let Err(wrong) = HeaderSource::parse(name) {
                self.issues.push(self.document.issue(trail, wrong.to_string()));
            }
        }
    }

    fn query_edits(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawQueryEdits,
        path: &PathPattern,
    ) -> QueryEdits {
        let mut values = |key, all: &BTreeMap<String, String>| {
            let mut made = Vec::new();
            for (name, text) in all {
                let section = trail.key(key);
                let at = section.key(name);
                match TextTemplate::parse(text, path, Scope::Body) {
                    Ok(value) => {
                        self.is_of_identity(&at, value.identity());
                        made.push((name.as_str().into(), value));
                    }
                    Err(wrong) => self.issues.push(self.document.issue(&at, wrong.to_string())),
                }
            }
            made
        };
        let (set, add) = (values("set", &raw.set), values("add", &raw.add));
        let renamed =
            raw.rename.iter().map(|(from, to)| (from.as_str().into(), to.as_str().into()));
        let remove = raw.remove.iter().map(|name| name.as_str().into()).collect();
        QueryEdits { remove, rename: renamed.collect(), set, add }
    }

    pub(super) fn statuses(&mut self, trail: &Trail<'_>, raw: &BTreeMap<String, u64>) -> Statuses {
        let mut all = Vec::new();
        for (of, to) in raw {
            let at = trail.key(of);
            let Some(of) = StatusesOf::parse(of) else {
                let message =
                    format!("expected a status as `404` or `5xx`, found \"{}\"", excerpt(of));
                self.issues.push(self.document.issue(&at, message));
                continue;
            };
            self.whole(&at, *to, STATUSES);
            all.push((of, status(*to)));
        }
        all.into_iter().collect()
    }

    pub(super) fn error_format(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawErrorFormat,
        path: &PathPattern,
    ) -> Option<ErrorFormat> {
        let body = self.json(&trail.key("body"), &raw.body, path, Scope::Error);
        let kind = match &*raw.content_type {
            "" if raw.body == RawErrorFormat::default().body => "application/problem+json",
            "" => "application/json",
            kind => kind,
        };
        let content_type = HeaderValue::from_str(kind).ok();
        if content_type.is_none() {
            let message =
                format!("expected a media type, found \"{}\"", excerpt(&raw.content_type));
            self.issues.push(self.document.issue(&trail.key("content_type"), message));
        }
        Some(ErrorFormat { body: body?, content_type: content_type? })
    }

    /// A method; nothing, if the text is empty.
    pub(super) fn method(&mut self, trail: &Trail<'_>, text: &str) -> Option<Method> {
        if text.is_empty() {
            return None;
        }
        let is_upper = text.bytes().all(|byte| byte.is_ascii_uppercase());
        let found = Method::try_from(text).ok().filter(|_| is_upper);
        let found = found.filter(|method| ![Method::CONNECT, Method::TRACE].contains(method));
        if found.is_none() {
            let message = format!("expected a method as `POST`, found \"{}\"", excerpt(text));
            self.issues.push(self.document.issue(trail, message));
        }
        found
    }
}
