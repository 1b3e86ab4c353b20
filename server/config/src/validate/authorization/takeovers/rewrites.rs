//! Finds the routes whose `upstream.path` leads to the path of a guarded route on the same server.

use tollgate_core::route::{Reach, SampleRequest};

use super::{Subject, Takeovers, describe};

/// An entry that replaces one literal prefix of the path by another.
pub(super) struct PrefixRewrite {
    entry: usize,
    /// The prefix that it removes, with its last slash.
    from: String,
    /// The prefix that it adds, likewise.
    to: String,
    neighbours: Vec<usize>,
}

impl<'a> Takeovers<'a> {
    pub(super) fn prefix_rewrites(&self) -> Vec<PrefixRewrite> {
        let mut all = Vec::new();
        for entry in self.rivals.ranks() {
            let Some(route) = self.route(entry) else { continue };
            let target = route.rewrite.split('?').next().unwrap_or_default();
            let Some(to) = target.strip_suffix('*') else { continue };
            let pattern = &self.rivals.matcher(entry).path;
            let text = pattern.to_string();
            // A parameter in the prefix can have any value, so its example serves.
            let Some(example) = pattern.example() else { continue };
            let from = format!("{}/", example.trim_end_matches('/'));
            if text.ends_with("/*") && !to.contains(':') && from != to {
                let neighbours = self.rivals.neighbours(entry);
                all.push(PrefixRewrite { entry, from, to: to.to_owned(), neighbours });
            }
        }
        all
    }

    pub(super) fn check_rewrites(&mut self, subject: Subject<'a, '_>, all: &[PrefixRewrite]) {
        // A route that rewrites too guards its own prefix, not a path of the upstream.
        if all.is_empty() || !subject.route.rewrite.is_empty() {
            return;
        }
        let matcher = self.rivals.matcher(subject.entry);
        let Some(path) = matcher.path.example() else { return };
        for rewrite in all {
            if self.rivals.matcher(rewrite.entry).priority > matcher.priority {
                continue;
            }
            let Some((taker, missing)) = self.laxer(rewrite.entry, subject) else { continue };
            let Some(request) = self.rewritten_to(&path, rewrite, subject) else { continue };
            let sent = format!("`{request}`, which the upstream receives as `{path}`,");
            let message = describe(&sent, taker, missing[0], subject.route);
            let waive = self.raise(&[rewrite.entry], matcher.priority.saturating_add(1), &[]);
            let help = format!(
                "to keep that guard, give it to route `{}` too, or deny those paths below `{}` \
                 with a route of their own; if such requests need none, {waive}",
                taker.id, rewrite.from
            );
            let section = self.root.key("routes");
            let route = section.index(taker.index);
            self.reject_once(&route.key("upstream").key("path"), message, help);
        }
    }

    /// A request that `rewrite` takes and forwards as the subject's `path`.
    fn rewritten_to(
        &self,
        path: &str,
        rewrite: &PrefixRewrite,
        subject: Subject<'a, '_>,
    ) -> Option<SampleRequest> {
        let sent = format!("{}{}", rewrite.from, path.strip_prefix(&rewrite.to)?);
        // A denial of everything else, or of a part of this prefix, names no path of an upstream.
        let is_around = self.rivals.matcher(subject.entry).path.matches(&sent);
        let is_within = rewrite.from != "/" && path.starts_with(&rewrite.from);
        if subject.route.denies && (is_around || is_within) {
            return None;
        }
        for method in self.shared_methods(rewrite.entry, subject.entry) {
            let direct = Reach { entry: subject.entry, method };
            let detour = Reach { entry: rewrite.entry, method };
            if let Some((guarded, meant)) = self.rivals.winner(direct, path, subject.neighbours)
                && let Some((taker, request)) =
                    self.rivals.winner(detour, &sent, &rewrite.neighbours)
                && guarded == subject.entry
                && taker == rewrite.entry
                && (meant.host.is_none() || request.host.is_none() || meant.host == request.host)
            {
                return Some(request);
            }
        }
        None
    }
}
