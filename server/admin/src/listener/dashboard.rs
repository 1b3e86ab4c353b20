//! Serves the dashboard's files, which are public and hold no data, and its sign-in.

use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, ORIGIN, REFERRER_POLICY,
    SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tollgate_registry::access::{
    AccessControl, Caller, SESSION_COOKIE, SESSION_TTL, SignIn, SignInError,
};
use tollgate_service::respond::{self, FullResponse};

use super::browser;
use super::refusal::refuse;
use crate::codes;

/// Where the dashboard is.
pub(super) const ROOT: &str = "/dashboard/";

/// Signs in (POST) and out (DELETE), and says who is signed in (GET).
pub(super) const SESSION: &str = "/dashboard/session";

/// Nothing but the dashboard's own files, and no text is ever parsed as HTML (Trusted Types).
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Each file's path below [`ROOT`], and its text.
const FILES: &[(&str, &str)] = &[
    ("", include_str!("../../dashboard/index.html")),
    ("api.js", include_str!("../../dashboard/api.js")),
    ("app.js", include_str!("../../dashboard/app.js")),
    ("block-dialog.js", include_str!("../../dashboard/block-dialog.js")),
    ("chart.css", include_str!("../../dashboard/chart.css")),
    ("chart.js", include_str!("../../dashboard/chart.js")),
    ("client-link.js", include_str!("../../dashboard/client-link.js")),
    ("clients/details.js", include_str!("../../dashboard/clients/details.js")),
    ("clients/dialogs.js", include_str!("../../dashboard/clients/dialogs.js")),
    ("clients/history.js", include_str!("../../dashboard/clients/history.js")),
    ("clients/search.js", include_str!("../../dashboard/clients/search.js")),
    ("clients/tables.js", include_str!("../../dashboard/clients/tables.js")),
    ("controls.css", include_str!("../../dashboard/controls.css")),
    ("copy.js", include_str!("../../dashboard/copy.js")),
    ("dialog.js", include_str!("../../dashboard/dialog.js")),
    ("dom.js", include_str!("../../dashboard/dom.js")),
    ("format.js", include_str!("../../dashboard/format.js")),
    ("health.js", include_str!("../../dashboard/health.js")),
    ("icon.svg", include_str!("../../dashboard/icon.svg")),
    ("key-dialogs.js", include_str!("../../dashboard/key-dialogs.js")),
    ("key-table.js", include_str!("../../dashboard/key-table.js")),
    ("labels.js", include_str!("../../dashboard/labels.js")),
    ("pages/blocks.js", include_str!("../../dashboard/pages/blocks.js")),
    ("pages/clients.js", include_str!("../../dashboard/pages/clients.js")),
    ("pages/cluster.js", include_str!("../../dashboard/pages/cluster.js")),
    ("pages/configuration.js", include_str!("../../dashboard/pages/configuration.js")),
    ("pages/counters.js", include_str!("../../dashboard/pages/counters.js")),
    ("pages/explain.js", include_str!("../../dashboard/pages/explain.js")),
    ("pages/keys.js", include_str!("../../dashboard/pages/keys.js")),
    ("pages/limits.js", include_str!("../../dashboard/pages/limits.js")),
    ("pages/live.js", include_str!("../../dashboard/pages/live.js")),
    ("pages/overview.js", include_str!("../../dashboard/pages/overview.js")),
    ("pages/rollouts.js", include_str!("../../dashboard/pages/rollouts.js")),
    ("pages/sign-in.js", include_str!("../../dashboard/pages/sign-in.js")),
    ("pages/upstreams.js", include_str!("../../dashboard/pages/upstreams.js")),
    ("quota.js", include_str!("../../dashboard/quota.js")),
    ("resource.js", include_str!("../../dashboard/resource.js")),
    ("style.css", include_str!("../../dashboard/style.css")),
    ("table.css", include_str!("../../dashboard/table.css")),
    ("table.js", include_str!("../../dashboard/table.js")),
    ("theme.js", include_str!("../../dashboard/theme.js")),
    ("widgets.js", include_str!("../../dashboard/widgets.js")),
];

/// The body of a sign-in.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum SignInRequest {
    Link(String),
    Token(String),
}

/// The way to the dashboard from one level above it. It is relative, for proxies that add a prefix.
pub(super) fn redirect() -> FullResponse {
    let mut response = respond::text(StatusCode::FOUND, "dashboard/\n");
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("dashboard/"));
    response
}

/// The file that a request below [`ROOT`] names.
pub(super) fn file(head: &Parts) -> FullResponse {
    let path = head.uri.path().strip_prefix(ROOT);
    let Some((path, text)) = FILES.iter().find(|(name, _)| Some(*name) == path) else {
        return respond::not_found(ROOT);
    };
    if !matches!(head.method, Method::GET | Method::HEAD) {
        return respond::method_not_allowed("GET, HEAD");
    }
    let kind = match path.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    let mut response = respond::text(StatusCode::OK, *text);
    let headers = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        // An upgrade changes the files.
        (CACHE_CONTROL, "no-cache"),
    ];
    response
        .headers_mut()
        .extend(headers.map(|(name, text)| (name, HeaderValue::from_static(text))));
    response
}

/// Reports who is signed in. A missing session is no error, since every first visit has none.
pub(super) fn session(caller: Option<&Caller>) -> FullResponse {
    session_response(caller, None)
}

pub(super) fn sign_in(access: &AccessControl, head: &Parts, body: &Bytes) -> FullResponse {
    let signed_in = match serde_json::from_slice(body) {
        Ok(SignInRequest::Link(secret)) => access.sign_in(SignIn::Link(&secret)),
        Ok(SignInRequest::Token(text)) => access.sign_in(SignIn::Token(&text)),
        // The parser's message could quote the secret.
        Err(_) => {
            let message = "invalid sign-in request: expected a JSON object with either `link` or \
                `token`";
            return respond::error(codes::BAD_REQUEST, message);
        }
    };
    match signed_in {
        Ok((caller, secret)) => {
            let response = session_response(Some(&caller), Some(&secret.header));
            with_cookie(response, head, &secret.cookie, SESSION_TTL.as_secs())
        }
        Err(SignInError::Refused(refusal)) => refuse(&refusal),
        Err(SignInError::Random(_)) => respond::internal(),
    }
}

pub(super) fn sign_out(access: &AccessControl, head: &Parts) -> FullResponse {
    access.sign_out(&head.headers);
    with_cookie(session(None), head, "", 0)
}

fn session_response(caller: Option<&Caller>, header: Option<&str>) -> FullResponse {
    let who = caller.map(|caller| caller.actor.to_string());
    let body =
        json!({ "who": who, "role": caller.and_then(|caller| caller.role), "session": header });
    let mut response = respond::json(StatusCode::OK, body.to_string());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn with_cookie(
    mut response: FullResponse,
    head: &Parts,
    value: &str,
    seconds: u64,
) -> FullResponse {
    let port = browser::authority(head).and_then(|own| own.port_u16()).unwrap_or_default();
    // The page's own scheme counts, since a proxy may have ended TLS.
    let origin = head.headers.get(ORIGIN).map(HeaderValue::as_bytes);
    let secure = if origin.is_some_and(|it| it.starts_with(b"https:")) { "; Secure" } else { "" };
    let cookie = format!(
        "{SESSION_COOKIE}_{port}={value}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Strict{secure}"
    );
    response.headers_mut().extend(HeaderValue::try_from(cookie).ok().map(|it| (SET_COOKIE, it)));
    response
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The most bytes that a first visit may load.
    const BYTES_MAX: usize = 200_000;

    /// Only the linters read these files.
    const NOT_SERVED: [&str; 3] = ["eslint.config.cjs", "tsconfig.json", "types.d.ts"];

    #[test]
    fn every_file_is_served_within_budget() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("dashboard");
        for folder in ["", "clients", "pages"] {
            for entry in root.join(folder).read_dir().unwrap() {
                let path = entry.unwrap().path();
                let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
                let name = name.trim_end_matches("index.html");
                let is_served = FILES.iter().any(|file| file.0 == name);
                assert!(path.is_dir() || is_served || NOT_SERVED.contains(&name), "{name}");
            }
        }
        assert!(FILES.iter().map(|(_, text)| text.len()).sum::<usize>() <= BYTES_MAX);
    }
}
