//! Normalizes a path with the forms that its own route tolerates.
//!
//! The route follows from the path, so the path is first read with the forms of all routes. If that
//! leads to a route without forms of its own, the request is treated as if no route had any.

use super::spellings::lower_case;
use super::{RouteRequest, Routes};
use crate::path::{NormalizedPath, PathError, PathOptions, normalize};

impl<T> Routes<T> {
    /// Normalizes the `target` of `request`, whose path and query are ignored. All routes tolerate
    /// the `common` forms.
    ///
    /// # Errors
    /// [`PathError`] if upstreams could read the path in several ways.
    #[inline]
    pub fn normalize<'t, 'r>(
        &self,
        target: &'t str,
        common: PathOptions,
        request: impl FnOnce() -> RouteRequest<'r>,
    ) -> Result<NormalizedPath<'t>, PathError> {
        let strict = normalize(target, common);
        if strict.as_ref().is_ok_and(|path| !path.segments_changed)
            || self.path_forms == PathOptions::default()
        {
            return strict;
        }
        self.normalize_for_route(target, common, &request()).unwrap_or(strict)
    }

    /// `None` if the request is not for a route with forms of its own.
    #[cold]
    fn normalize_for_route<'t>(
        &self,
        target: &'t str,
        common: PathOptions,
        request: &RouteRequest<'_>,
    ) -> Option<Result<NormalizedPath<'t>, PathError>> {
        let lenient = normalize(target, common.union(self.path_forms)).ok()?;
        let query = lenient.query.unwrap_or_default();
        let find = |path: &str| self.find_ranked(&RouteRequest { path, query, ..*request });
        let (rank, own, _) = find(lenient.matched())?;
        if own.path_forms == PathOptions::default() {
            return None;
        }
        let path = match normalize(target, common.union(own.path_forms)) {
            Ok(path) if find(path.matched())?.0 == rank => path,
            Ok(_) => return None,
            Err(error) => return Some(Err(error)),
        };
        // `/admin%2Fx` on the route `/*` must not pass by the route `/admin/*`. That route's method
        // and conditions do not matter, because they have other spellings too.
        let passes_by = |reading: &str| {
            self.paths_before(rank, &RouteRequest { path: reading, ..*request })
                .any(|other| other.matches(reading) && !other.matches(path.matched()))
        };
        // `/admin;.css` is no style sheet. A slash may leave the pattern: `/:id` is to hold one.
        let cuts = path.other_splits(PathOptions { encoded_slash: true, ..common });
        if cuts.iter().any(|cut| !own.path.matches(cut))
            || path
                .other_splits(common)
                .iter()
                .any(|it| passes_by(it) || passes_by(&lower_case(it)))
        {
            return Some(Err(PathError::OtherRoute));
        }
        Some(Ok(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::{Match, PathPattern};

    #[test]
    fn forms_hold_only_on_their_route() {
        let none = PathOptions::default();
        let routes = [
            ("/s3/*", PathOptions { dot_segments: true, ..PathOptions::ALL }),
            ("/s3/admin/*", none),
            ("/projects/:id/issues", PathOptions { encoded_slash: true, ..none }),
            ("/s3/keyed/*", PathOptions::ALL),
            ("/css/{name}.css", PathOptions { semicolon: true, ..none }),
            ("/*", none),
        ];
        let routes = routes.map(|(path, path_forms)| {
            (Match { path: PathPattern::parse(path).unwrap(), path_forms, ..Match::default() }, ())
        });
        let routes = Routes::new(routes.into()).unwrap();
        let request = RouteRequest::new("a", "", "GET");
        let forwarded = |target| {
            let path = routes.normalize(target, none, || request)?;
            let request = RouteRequest { path: path.matched(), ..request };
            routes.find_unambiguous(&request, &path.alternatives()?)?;
            Ok(path.path.into_owned())
        };
        for kept in ["/s3/a//b;c%2F%2520", "/s3/a/../b/.", "/s3/a%09b", "/projects/a%2Fb/issues"] {
            assert_eq!(forwarded(kept), Ok(kept.to_owned()));
        }
        for (target, expected) in [
            ("/a//b/../c", "/a/c"),
            ("/a%2Fb", "encoded_slash"),
            ("/a/../s3/b%2Fc", "encoded_slash"),
            ("/projects/a;b/issues", "semicolon"),
            ("/css/a;b.css", "other_route"),
            ("/s3/a%00", "control_character"),
            ("/s3/..%2Fa", "encoded_slash"),
            ("/s3/admin/a;b", "semicolon"),
            ("/s3/admin%2Fa", "other_route"),
            ("/s3/keyed%5Ca", "other_route"),
            ("/s3/%2FAdmin;x/a", "other_route"),
            ("/s3/admin%253B/a", "other_route"),
            ("/s3/admin%09/a", "other_route"),
            ("/s3/.%09./a", "other_route"),
            ("/s3//admin/a", "other_route"),
            ("/s3/a/../admin", "other_route"),
            ("/s3/a%2Fb/../c", "other_route"),
            ("/s3/../a", "other_route"),
        ] {
            let found = forwarded(target).unwrap_or_else(|it: PathError| it.reason().to_owned());
            assert_eq!(found, expected, "{target}");
        }
    }
}
