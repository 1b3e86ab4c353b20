//! Lists the other ways in which an upstream may read an allowed request.
//!
//! A reading is a route, a method and a target. Nearly all requests have none that matters.

use smallvec::SmallVec;
use tollgate_core::mcp;
use tollgate_core::method_override::{self, Form};
use tollgate_core::request_body::FORM_METHODS_KEY;
use tollgate_core::route::{HeaderLookup as _, Lookalike, Match, RouteRequest};

use super::ROUTE_KEY;
use super::table::{Route, RuleTable, UNNAMED_METHOD};
use crate::body::{self, BodyError};
use crate::introspection::SentPart;
use crate::policy::Terms;
use crate::{AuthRequest, Denial, reasons};

/// Each reading is authorized like a request. An honest request has two or three at most.
const READINGS_MAX: usize = 16;

/// A request as an upstream may read it.
#[derive(Debug)]
pub(super) struct Reading<'a> {
    pub(super) route: &'a Route,
    pub(super) method: &'a str,
    pub(super) target: String,
    pub(super) cause: Cause,
}

/// Why a request has a reading. Of two causes, the later one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// An ordinary request has it: it is a `HEAD`, or its path has a suffix. The reading never
    /// changes the bill. A file is invalid if `HEAD` would lose a guard that cannot be added.
    Ordinary,
    /// The request's spelling, or its method override.
    Spelling,
    /// The application has removed a prefix from the path.
    Mount,
    /// The same, and for the path as sent, this route takes precedence over the request's own.
    MountedRoute,
    /// The request's form may name any method.
    UnreadForm,
}

impl Cause {
    /// The denial of a request whose reading cannot be guarded.
    pub(super) fn refusal(self) -> Denial {
        match self {
            Self::UnreadForm => Denial::with_message(
                reasons::UNREAD_FORM,
                "cannot check this form for a `_method` field; send another Content-Type, such as \
                 application/json",
            ),
            Self::Mount | Self::MountedRoute => Denial::with_message(
                reasons::AMBIGUOUS_ROUTE,
                "the path has other rules with its mount's prefix than without, and both cannot \
                 apply; name the route in the middleware, or let it match both paths",
            ),
            Self::Ordinary | Self::Spelling => Denial::with_message(
                reasons::AMBIGUOUS_ROUTE,
                "the request resembles another route; spell its path, method and parameters \
                 exactly, and send each only once",
            ),
        }
    }
}

impl RuleTable {
    /// The readings of a request on the route `own` that may have further guards.
    pub(super) fn readings<'a>(
        &'a self,
        own: &'a Route,
        request: &AuthRequest<'a>,
        sent: &RouteRequest<'_>,
    ) -> Result<Vec<Reading<'a>>, Denial> {
        let others = if own.depends_on_method() {
            self.other_methods(own, request, sent.query)
        } else {
            Vec::new()
        };
        let mut readings = Vec::new();
        let searches = own.overlap.by_spelling || own.counts_suffix;
        if others.is_empty() && !searches && !own.terms.has_spellings() {
            return Ok(readings);
        }
        let matcher = self.matcher(own, request, sent);
        for (method, cause) in [(request.method, Cause::Ordinary)].into_iter().chain(others) {
            let read = RouteRequest { method, ..*sent };
            let found = match matcher.filter(|_| searches || method != sent.method) {
                Some(matcher) => {
                    self.lookalikes.find(&read, matcher).ok_or_else(|| cause.refusal())?
                }
                None => {
                    SmallVec::from([Lookalike { route: own.index, path: None, is_exact: true }])
                }
            };
            for Lookalike { route, path, is_exact } in found {
                let route = &*self.by_index[route];
                if route.terms.reads_mcp_header && has_malformed_mcp_header(request) {
                    return Err(Cause::Spelling.refusal());
                }
                let path = path.as_deref().unwrap_or(sent.path);
                if let Some(stem) = route.counted_stem(path) {
                    let target = format!("{stem}?{}", sent.query);
                    readings.push(Reading { route, method, target, cause: Cause::Ordinary });
                }
                let respelled = cause.max(Cause::Spelling);
                let cause = if is_exact { cause } else { respelled };
                let may_differ = match route.id == own.id {
                    true if cause == Cause::Ordinary
                        && method != sent.method
                        && !own.terms.overlooks_head =>
                    {
                        continue;
                    }
                    true => method != sent.method && own.terms.reads_method,
                    false => {
                        route.has_guard_beyond(own)
                            || route.terms != Terms::default()
                            || route.sent.contains(&SentPart::Path)
                    }
                };
                if may_differ {
                    let target = format!("{path}?{}", sent.query);
                    readings.push(Reading { route, method, target, cause });
                }
                for target in route.terms.respell(path, sent.query, self.lookalikes.spellings()) {
                    readings.push(Reading { route, method, target, cause: respelled });
                }
                if readings.len() > READINGS_MAX {
                    return Err(cause.refusal());
                }
            }
        }
        Ok(readings)
    }

    /// The conditions that selected the request's route. `None` if a proxy has named the route by
    /// rules that this table does not describe.
    fn matcher<'a>(
        &'a self,
        own: &'a Route,
        request: &AuthRequest<'_>,
        sent: &RouteRequest<'_>,
    ) -> Option<&'a Match> {
        if request.normalized.is_some() || request.context_value(ROUTE_KEY).is_none() {
            return Some(&own.matcher);
        }
        let (matcher, index) = self.routes.find(sent)?;
        // A proxy that does not decode paths takes `/%61dmin` for another path than `/admin`.
        let is_misrouted = || {
            let path = request.target.split('?').next().unwrap_or_default();
            let undecoded = self.routes.find(&RouteRequest { path, ..*sent });
            undecoded.is_some_and(|(_, index)| self.by_index[*index].id == own.id)
        };
        (self.by_index[*index].id == own.id || is_misrouted()).then_some(matcher)
    }

    /// The methods beside its own as which an upstream may run the request.
    fn other_methods(
        &self,
        own: &Route,
        request: &AuthRequest<'_>,
        query: &str,
    ) -> Vec<(&str, Cause)> {
        let mut methods: Vec<(&str, Cause)> = Vec::new();
        let mut add = |names: &str, cause| {
            // Rack drops a final NUL, and a boundary that follows without a line break.
            let words = names.split(|letter: char| letter == ',' || letter <= ' ');
            for name in words.filter_map(|word| word.split("--").next()).map(str::to_uppercase) {
                // A route for `HEAD` without `GET` tells the two apart on purpose.
                let is_get = name == "HEAD"
                    && (request.method != "HEAD" || own.matcher.matches_method("GET"));
                for name in [&*name].into_iter().chain(is_get.then_some("GET")) {
                    let is_new =
                        name != request.method && methods.iter().all(|(it, _)| *it != name);
                    methods
                        .extend(self.methods.get(name).filter(|_| is_new).map(|it| (&**it, cause)));
                }
            }
        };
        for (_, value) in request.headers.iter().filter(|(it, _)| method_override::is_header(it)) {
            for name in String::from_utf8_lossy(value).split(',').map(str::trim) {
                // ASP.NET takes any method from the header.
                let is_named = name.is_empty() || self.methods.contains(&*name.to_uppercase());
                add(if is_named { name } else { UNNAMED_METHOD }, Cause::Spelling);
            }
        }
        // A preflight has the URL of the request that it announces.
        for value in method_override::in_query(query).filter(|_| request.method != "OPTIONS") {
            add(&value, Cause::Spelling);
        }
        match request.method {
            "GET" | "POST" => {}
            "HEAD" => add("HEAD", Cause::Ordinary),
            // Flask and ASP.NET ignore a method's case.
            other if other.bytes().any(|byte| byte.is_ascii_lowercase()) => {
                add(other, Cause::Spelling);
            }
            _ => {}
        }
        if self.lookalikes.spellings().form_methods && is_form(request) {
            match body::entry::<String>(request, FORM_METHODS_KEY) {
                Ok(fields) => add(&fields.join(","), Cause::Spelling),
                Err(BodyError::Unavailable) if request.headers.all("content-length").eq([b"0"]) => {
                }
                _ => add("GET,PUT,PATCH,DELETE", Cause::UnreadForm),
            }
        }
        methods
    }
}

fn is_form(request: &AuthRequest<'_>) -> bool {
    let header = |name| request.headers.header_value(name).unwrap_or_default();
    request.method.eq_ignore_ascii_case("POST")
        && Form::from_content_type(&header("content-type")).is_some()
}

fn has_malformed_mcp_header(request: &AuthRequest<'_>) -> bool {
    request.headers.iter().any(|(name, line)| {
        String::from_utf8_lossy(line)
            .split(',')
            .any(|value| mcp::decode(name, value.into()).is_none())
    })
}
