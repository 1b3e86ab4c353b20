//! Validates a route's query, body and status transforms, and its error format.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderValue, Method};
use serde_json::Value;
use tollgate_auth::HeaderSource;
use tollgate_core::route::{Match, PathPattern};
use tollgate_edge::{
    BodyEdits, ErrorFormat, Forward, JsonTemplate, QueryEdits, Scope, StatusMap, StatusMatch,
    TextTemplate, Transform,
};
use tollgate_json::{Edits, Pointer};

use super::Validator;
use super::actions::status;
use crate::document::KeyPath;
use crate::raw::{
    RawBodyEdits, RawErrorFormat, RawNonJson, RawQueryEdits, RawRoute, STATUSES, TRANSFORM_BYTES,
};
use crate::report::excerpt;

impl Validator<'_> {
    /// Adds the route's query, body and status transforms to `forward`.
    pub(super) fn with_transforms(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawRoute,
        matches: Option<&Match>,
        forward: Forward,
    ) -> Forward {
        let Some(Match { path, .. }) = matches else { return forward };
        let (request, response) = (raw.request_body.as_ref(), raw.response_body.as_ref());
        let transform = Transform {
            request: request
                .map(|raw| self.request_edits(&key_path.key("request_body"), raw, path)),
            response: response
                .map(|raw| self.body_edits(&key_path.key("response_body"), raw, path)),
            statuses: self.statuses(&key_path.key("response_status"), &raw.response_status),
        };
        let query = raw.request_query.as_ref();
        let query =
            query.map(|edits| self.query_edits(&key_path.key("request_query"), edits, path));
        let is_changed = transform != Transform::default();
        Forward {
            query: query.map(Box::new),
            transform: is_changed.then(|| Box::new(transform)),
            ..forward
        }
    }

    /// Rejects transforms on a route that has no upstream.
    pub(super) fn check_transform_upstream(&mut self, key_path: &KeyPath<'_>, raw: &RawRoute) {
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
            if is_set && !self.document.is_reported(&key_path.key("upstream")) {
                self.issues.push(self.document.issue(&key_path.key(key), message));
            }
        }
    }

    /// Edits that a client cannot evade by spelling or structure.
    fn request_edits(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawBodyEdits,
        path: &PathPattern,
    ) -> BodyEdits {
        let mut body = self.body_edits(key_path, raw, path);
        if !raw.exact_names {
            body.edits.ignore_case();
        }
        BodyEdits { checks_shape: !body.passes_non_json, ..body }
    }

    pub(super) fn body_edits(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawBodyEdits,
        path: &PathPattern,
    ) -> BodyEdits {
        let pointers = |this: &mut Self, key, all: &[String]| -> Vec<Pointer> {
            let section = key_path.key(key);
            let all = all.iter().enumerate();
            all.filter_map(|(at, text)| this.pointer(&section.index(at), text)).collect()
        };
        let (keep, remove) =
            (pointers(self, "keep", &raw.keep), pointers(self, "remove", &raw.remove));
        let mut rename = Vec::new();
        for (from, to) in &raw.rename {
            let section = key_path.key("rename");
            let at = section.key(from);
            if to.is_empty() || to.starts_with('/') {
                let message = "expected the new name alone: a member stays where it is";
                self.issues.push(self.document.issue(&at, message));
            }
            rename.extend(self.pointer(&at, from).map(|from| (from, to.as_str().into())));
        }
        let mut set = Vec::new();
        for (target, value) in &raw.set {
            let section = key_path.key("set");
            let at = section.key(target);
            let value = self.json_template(&at, value, path, Scope::Body);
            set.extend(self.pointer(&at, target).zip(value));
        }
        let edits = Edits {
            unwrap: self.single_pointer(&key_path.key("unwrap"), &raw.unwrap),
            keep,
            remove,
            rename,
            set,
            wrap: self.single_pointer(&key_path.key("wrap"), &raw.wrap),
        };
        let bytes_max =
            self.size(&key_path.key("bytes_max"), raw.bytes_max, TRANSFORM_BYTES) as u64;
        let passes_non_json = raw.others == RawNonJson::Pass;
        BodyEdits { edits, bytes_max, passes_non_json, checks_shape: false }
    }

    /// A JSON pointer without wildcards; `None` if the text is empty.
    pub(super) fn single_pointer(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<Pointer> {
        let parsed = if text.is_empty() { None } else { self.pointer(key_path, text) }?;
        if !parsed.is_single() {
            self.issues.push(self.document.issue(key_path, "is one place: `*` stands for several"));
        }
        Some(parsed)
    }

    fn pointer(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<Pointer> {
        let error = |error| format!("{error}, found \"{}\"", excerpt(text));
        let parsed = Pointer::parse(text).map_err(error);
        parsed.map_err(|message| self.issues.push(self.document.issue(key_path, message))).ok()
    }

    fn json_template(
        &mut self,
        key_path: &KeyPath<'_>,
        value: &Value,
        path: &PathPattern,
        scope: Scope<'_>,
    ) -> Option<JsonTemplate> {
        match JsonTemplate::parse(value, path, scope) {
            Ok(parsed) => {
                self.check_identity_vars(key_path, parsed.identity().iter());
                Some(parsed)
            }
            Err(error) => {
                self.issues.push(self.document.issue(key_path, error.to_string()));
                None
            }
        }
    }

    /// Rejects unknown identity variables.
    pub(super) fn check_identity_vars<'a>(
        &mut self,
        key_path: &KeyPath<'_>,
        names: impl Iterator<Item = &'a Arc<str>>,
    ) {
        for name in names {
            self.check_claim_path(key_path, name);
            if let Err(error) = HeaderSource::parse(name) {
                self.issues.push(self.document.issue(key_path, error.to_string()));
            }
        }
    }

    fn query_edits(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawQueryEdits,
        path: &PathPattern,
    ) -> QueryEdits {
        let mut values = |key, all: &BTreeMap<String, String>| {
            let mut parsed = Vec::new();
            for (name, text) in all {
                let section = key_path.key(key);
                let at = section.key(name);
                match TextTemplate::parse(text, path, Scope::Body) {
                    Ok(value) => {
                        self.check_identity_vars(&at, value.identity());
                        parsed.push((name.as_str().into(), value));
                    }
                    Err(error) => self.issues.push(self.document.issue(&at, error.to_string())),
                }
            }
            parsed
        };
        let (set, add) = (values("set", &raw.set), values("add", &raw.add));
        let renamed =
            raw.rename.iter().map(|(from, to)| (from.as_str().into(), to.as_str().into()));
        let remove = raw.remove.iter().map(|name| name.as_str().into()).collect();
        QueryEdits { remove, rename: renamed.collect(), set, add, exact_names: raw.exact_names }
    }

    pub(super) fn statuses(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &BTreeMap<String, u64>,
    ) -> StatusMap {
        let mut all = Vec::new();
        for (from, to) in raw {
            let at = key_path.key(from);
            let Some(from) = StatusMatch::parse(from) else {
                let message =
                    format!("expected a status as `404` or `5xx`, found \"{}\"", excerpt(from));
                self.issues.push(self.document.issue(&at, message));
                continue;
            };
            self.integer(&at, *to, STATUSES);
            all.push((from, status(*to)));
        }
        all.into_iter().collect()
    }

    pub(super) fn error_format(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawErrorFormat,
        path: &PathPattern,
    ) -> Option<ErrorFormat> {
        let body = self.json_template(&key_path.key("body"), &raw.body, path, Scope::Error);
        let kind = match &*raw.content_type {
            "" if raw.body == RawErrorFormat::default().body => "application/problem+json",
            "" => "application/json",
            kind => kind,
        };
        let content_type = HeaderValue::from_str(kind).ok();
        if content_type.is_none() {
            let message =
                format!("expected a media type, found \"{}\"", excerpt(&raw.content_type));
            self.issues.push(self.document.issue(&key_path.key("content_type"), message));
        }
        Some(ErrorFormat::new(body?, content_type?))
    }

    /// A method; nothing, if the text is empty.
    pub(super) fn method(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<Method> {
        if text.is_empty() {
            return None;
        }
        let is_upper = text.bytes().all(|byte| byte.is_ascii_uppercase());
        let parsed = Method::try_from(text).ok().filter(|_| is_upper);
        let parsed = parsed.filter(|method| ![Method::CONNECT, Method::TRACE].contains(method));
        if parsed.is_none() {
            let message = format!("expected a method as `POST`, found \"{}\"", excerpt(text));
            self.issues.push(self.document.issue(key_path, message));
        }
        parsed
    }
}
