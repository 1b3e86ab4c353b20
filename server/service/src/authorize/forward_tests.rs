//! Requests that proxies ask about over HTTP.

use futures_util::FutureExt as _;
use http::Request;
use tollgate_auth::Kind;
use tollgate_config::Config;
use tollgate_core::time::Wall;

use super::*;

fn head(uri: &str, headers: &[(&str, &str)]) -> Parts {
    let mut request = Request::builder().method("PUT").uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(()).unwrap().into_parts().0
}

const FORWARDED: [(&str, &str); 5] = [
    ("x-forwarded-method", "DELETE"),
    ("x-forwarded-proto", "https"),
    ("x-forwarded-host", "api.shop"),
    ("x-forwarded-uri", "/a/../b?c=d"),
    ("x-forwarded-for", "1.1.1.1, 10.0.0.7"),
];

#[test]
fn each_form_tells_of_the_request_in_its_own_way() {
    let envoy = head("/auth/envoy/a/../b?c=d", &[("host", "api.shop")]);
    let asked = Form::of(envoy.uri.path()).unwrap().asked(&envoy).unwrap();
    assert_eq!((asked.method, asked.host, asked.target), ("PUT", "api.shop", "/a/../b?c=d"));
    for path in ["/auth/forward", "/auth/nginx"] {
        let head = head(path, &FORWARDED);
        let asked = Form::of(path).unwrap().asked(&head).unwrap();
        assert_eq!((asked.method, asked.scheme, asked.host), ("DELETE", "https", "api.shop"));
        assert_eq!(asked.target, "/a/../b?c=d");
        // The nearest proxy has written the last one.
        assert_eq!(asked.source, Some([10, 0, 0, 7].into()));
    }
    for path in ["/auth/", "/auth/other", "/auth/envoyx", "/auth/forward/x", "/authenvoy"] {
        assert_eq!(Form::of(path), None, "{path}");
    }
}

/// E16: a header that stands there twice may be the client's.
#[test]
fn what_is_missing_or_said_twice_is_refused() {
    for (name, word) in [
        ("x-forwarded-method", "no_method"),
        ("x-forwarded-host", "no_host"),
        ("x-forwarded-uri", "no_uri"),
    ] {
        let without: Vec<_> = FORWARDED.into_iter().filter(|(one, _)| *one != name).collect();
        let told = head("/auth/forward", &without);
        assert_eq!(Form::Forward.asked(&told).unwrap_err(), word);
        let twice = [&FORWARDED[..], &[(name, "x")]].concat();
        let told = head("/auth/forward", &twice);
        assert_eq!(Form::Forward.asked(&told).unwrap_err(), "header_twice");
    }
}

/// E8: what Envoy takes for a failure of ours, its `failure_mode_allow` would let pass.
#[test]
fn nginx_and_envoy_are_told_only_what_they_take() {
    for kind in Kind::ALL {
        let denied = Denied::new(kind, "any");
        let status = kind.status();
        assert_eq!(Form::Forward.refuse(&denied).status(), status);
        let answer = Form::Nginx.refuse(&denied);
        assert_eq!(answer.status(), if status == 401 { 401 } else { 403 });
        assert_eq!(answer.headers()[STATUS], status.to_string().as_str());
        let answer = Form::Envoy.refuse(&denied);
        assert_eq!(answer.status(), if status >= 500 { 403 } else { status });
        assert_eq!(answer.headers().contains_key(STATUS), status >= 500);
    }
}

/// What each form answers to a request with these headers that comes from nobody.
fn answers(lines: Vec<(&str, &[u8])>) -> [Answer; 3] {
    let text = "routes: [{id: open, require: none}]";
    let config = Config::parse("t.yaml", text, std::path::Path::new("")).unwrap();
    let routes = config.authorization.routes.clone();
    let authorizer =
        tollgate_auth::Authorizer::new(routes, Vec::new(), Default::default()).unwrap();
    let headers = Headers::by_line(lines);
    let asked = Asked { host: "a", target: "/", headers, ..Asked::default() };
    [Form::Envoy, Form::Forward, Form::Nginx].map(|form| {
        let verdict = authorizer.judge(&asked, Wall::default()).now_or_never().unwrap();
        let headers = vec![("Retry-After", "1".to_owned())];
        let answered = Answered { verdict, headers, id: super::super::DecisionId(1) };
        form.answer(&asked, &answered)
    })
}

#[test]
fn headers_that_nobody_may_bring_are_named_or_emptied() {
    let [envoy, forward, nginx] = answers(Vec::new());
    assert_eq!(envoy.status(), 200);
    let removed = envoy.headers()[TO_REMOVE].to_str().unwrap();
    assert!(removed.contains("x-user-id") && removed.contains("x_user_id"), "{removed}");
    assert!(!envoy.headers().contains_key("x-user-id"));
    for answer in [forward, nginx] {
        assert_eq!(answer.headers()["x-user-id"], "");
    }
}

/// Traefik and Caddy take away what they are to copy and an answer lacks; nginx has little room for answers.
#[test]
fn what_a_proxy_would_take_away_is_in_its_answer() {
    let lines = vec![
        ("authorization", &b"Basic eDp5"[..]),
        ("cookie", b"a=1"),
        ("cookie", b"b=\xfc"),
        ("accept", b"*/*"),
    ];
    let [envoy, forward, nginx] = answers(lines);
    assert_eq!(forward.headers()["authorization"], "Basic eDp5");
    assert_eq!(forward.headers()["cookie"].as_bytes(), b"a=1; b=\xfc");
    assert!(!forward.headers().contains_key("accept"));
    for answer in [envoy, nginx] {
        assert!(!answer.headers().contains_key("cookie"), "{answer:?}");
        assert!(!answer.headers().contains_key("authorization"), "{answer:?}");
    }
}
