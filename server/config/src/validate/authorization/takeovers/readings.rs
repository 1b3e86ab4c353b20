//! Finds the requests of laxer routes that an upstream may read as a guarded route's.
//!
//! The authorizer adds the guards of most such readings to a request. These are the ones for which
//! that could deny an honest request, so that the file must say what its upstreams do.

use tollgate_core::route::{Reach, SampleRequest, Shared};

use super::guarded_route::{Guard, GuardedRoute};
use super::{Subject, Takeovers, describe};

/// The methods that a form's `_method` field can name.
const FORM_METHODS: [&str; 4] = ["DELETE", "PUT", "PATCH", "GET"];

/// The formats that Rails takes from a suffix, `?format=` or `Accept`.
const FORMATS: [&str; 3] = ["json", "xml", "csv"];

const FORM_HELP: &str = "if an upstream may take the method from that field, as Rails and Laravel \
                         do, add `form_methods: true` to `authorization`, which denies such forms \
                         behind a proxy that does not send Tollgate their bodies; if none does, \
                         add `form_methods: false`";

/// A request that loses a guard, with the route that it gets.
struct Evasion<'a> {
    entry: usize,
    taker: &'a GuardedRoute<'a>,
    guard: &'a Guard<'a>,
    request: SampleRequest,
}

impl<'a> Takeovers<'a> {
    pub(super) fn check_readings(&mut self, subject: Subject<'a, '_>) {
        self.check_head(subject);
        self.check_encoded_slashes(subject);
        if self.raw.authorization.path_suffixes {
            self.check_formats(subject);
        } else if self.is_open_question("path_suffixes") {
            self.check_suffixes(subject);
        }
        if self.is_open_question("form_methods") {
            self.check_forms(subject);
        }
    }

    /// Whether this key of `authorization` has neither a value nor an error.
    fn is_open_question(&self, key: &str) -> bool {
        let section = self.root.key("authorization");
        let field = section.key(key);
        !self.root.document().is_set(&["authorization", key])
            && !field.is_reported()
            && !self.reported.contains(&field.path())
    }

    /// Upstreams answer `HEAD` with the handler of `GET`.
    fn check_head(&mut self, subject: Subject<'a, '_>) {
        let matcher = self.rivals.matcher(subject.entry);
        if matcher.matches_method("HEAD")
            || !subject.route.guards.iter().any(Guard::needs_own_route)
        {
            return;
        }
        for entry in subject.neighbours.iter().copied() {
            // A route for `HEAD` without `GET` tells the two apart on purpose.
            if self.rivals.matcher(entry).matches_method("GET")
                && let Some((taker, missing)) = self.laxer(entry, subject)
                && let Some(guard) = missing.into_iter().find(|it| it.needs_own_route())
                && let Some(request) =
                    self.with_method(Reach { entry, method: "HEAD" }, "GET", subject)
            {
                let message = describe(&format!("`{request}`"), taker, guard, subject.route);
                let help = "to keep that guard, add `HEAD` to `methods`; if `HEAD` needs none, \
                            give it a route of its own with `methods: [HEAD]`";
                let section = self.root.key("routes");
                let route = section.index(subject.route.index);
                return self.reject_once(&route.key("match").key("methods"), message, help);
            }
        }
    }

    fn check_forms(&mut self, subject: Subject<'a, '_>) {
        let section = self.root.key("authorization");
        let field = section.key("form_methods");
        let id = subject.route.id;
        let takes_post = self.rivals.matcher(subject.entry).matches_method("POST");
        if takes_post && subject.route.forwards && self.table.judges_method(id) {
            let message = format!(
                "route `{id}` judges the method, but a form with the field `_method` passes as a \
                 `POST`"
            );
            return self.reject_once(&field, message, FORM_HELP);
        }
        for entry in subject.neighbours.iter().copied() {
            let matcher = self.rivals.matcher(entry);
            if !matcher.matches_method("POST") || takes_post && subject.entry <= entry {
                continue;
            }
            let Some((taker, missing)) = self.laxer(entry, subject) else { continue };
            for method in FORM_METHODS {
                if (entry > subject.entry || !matcher.matches_method(method))
                    && let Some(request) =
                        self.with_method(Reach { entry, method: "POST" }, method, subject)
                {
                    let request = format!("`{request}` with the form field `_method={method}`");
                    let message = describe(&request, taker, missing[0], subject.route);
                    return self.reject_once(&field, message, FORM_HELP);
                }
            }
        }
    }

    fn check_suffixes(&mut self, subject: Subject<'a, '_>) {
        let Some(path) = self.rivals.matcher(subject.entry).path.example() else { return };
        let spellings = match path.strip_suffix('/') {
            Some("") => return,
            Some(bare) => vec![bare.to_owned()],
            None => FORMATS.iter().map(|format| format!("{path}.{format}")).collect(),
        };
        for spelling in spellings {
            // A route for `/app.json` says that this is not `/app`.
            if let Some(Evasion { entry, taker, guard, request }) =
                self.with_path(&spelling, subject)
                && !self.rivals.matcher(entry).path.is_literal()
            {
                let message = describe(&format!("`{request}`"), taker, guard, subject.route);
                let help = format!(
                    "if an upstream may read it as `{path}`, as Rails does, add `path_suffixes: \
                     true` to `authorization`; if none does, add `path_suffixes: false`"
                );
                let section = self.root.key("authorization");
                return self.reject_once(&section.key("path_suffixes"), message, help);
            }
        }
    }

    /// An upstream that reads suffixes also serves `/export.csv` as `/export?format=csv`.
    fn check_formats(&mut self, subject: Subject<'a, '_>) {
        let pattern = &self.rivals.matcher(subject.entry).path;
        let text = pattern.to_string();
        if let Some((bare, format)) = text.rsplit_once('.')
            && pattern.is_template()
            && FORMATS.contains(&format)
            && let Some(path) = pattern.example()
            && let Some((path, _)) = path.rsplit_once('.')
            && let Some(Evasion { entry, taker, guard, request }) = self.with_path(path, subject)
            && !self.rivals.matcher(entry).path.is_template()
        {
            let request = format!("`{request}?format={format}`");
            let message = describe(&request, taker, guard, subject.route);
            let help = format!(
                "to keep that guard, write `path: [\"{text}\", \"{bare}\"]`; if `{bare}` needs \
                 none, give it a route of its own with `path: \"{bare}\"`"
            );
            let section = self.root.key("routes");
            self.reject_once(&section.index(subject.route.index).key("match"), message, help);
        }
    }

    /// A parameter with `%2F` spans several segments for an upstream that decodes it. Such a request
    /// gets 400 if it would pass an earlier route, so only later ones are at risk.
    fn check_encoded_slashes(&mut self, subject: Subject<'a, '_>) {
        let priority = self.rivals.matcher(subject.entry).priority;
        for at in 0..self.slash_tolerant.partition_point(|it| *it < subject.entry) {
            let entry = self.slash_tolerant[at];
            if self.rivals.matcher(entry).priority != priority {
                continue;
            }
            let Some((taker, missing)) = self.laxer(entry, subject) else { continue };
            for method in self.shared_methods(entry, subject.entry) {
                let [one, other] = [entry, subject.entry].map(|entry| Reach { entry, method });
                let Shared::Request(request) = self.rivals.decoded(one, other, subject.neighbours)
                else {
                    continue;
                };
                let request = format!("`{request}` with `%2F` in place of a slash");
                let message = describe(&request, taker, missing[0], subject.route);
                let waive = self.raise(&[entry], priority.saturating_add(1), &[subject.entry]);
                let help = format!(
                    "if the upstream decodes `%2F` before it routes, give this route that guard \
                     too, or remove `encoded_slash`; if it does not, {waive}"
                );
                let section = self.root.key("routes");
                self.reject_once(
                    &section.index(taker.index).key("allow_path_forms"),
                    message,
                    help,
                );
                break;
            }
        }
    }

    /// A request that reaches `sent`, and would reach the subject with `method`.
    fn with_method(
        &mut self,
        sent: Reach<'_>,
        method: &str,
        subject: Subject<'a, '_>,
    ) -> Option<SampleRequest> {
        let meant = Reach { entry: subject.entry, method };
        match self.rivals.shared(sent, meant, subject.neighbours) {
            Shared::Request(request) => Some(request),
            Shared::TakenBy(_) => None,
        }
    }

    /// What happens to a request of the subject that is sent with another path.
    fn with_path(&self, path: &str, subject: Subject<'a, '_>) -> Option<Evasion<'a>> {
        if self.rivals.matcher(subject.entry).path.matches(path) {
            return None;
        }
        for method in self.shared_methods(subject.entry, subject.entry) {
            let reach = Reach { entry: subject.entry, method };
            if let Some((entry, request)) = self.rivals.winner(reach, path, subject.neighbours)
                && let Some((taker, missing)) = self.laxer(entry, subject)
            {
                return Some(Evasion { entry, taker, guard: missing[0], request });
            }
        }
        None
    }
}
