//! Tests of path encodings through each proxy convention.

use std::path::Path;

use futures_util::FutureExt as _;
use tollgate_auth::Authorizer;
use tollgate_config::Config;
use tollgate_core::time::Wall;

use super::*;

const CONFIG: &str = "
authorization:
  allow_path_forms: [encoded_slash, double_encoding, empty_segments]
  path_suffixes: false
routes:
  - {id: sum, match: {path: /a+b}, auth: none}
  - {id: admin, match: {path: /admin/*}, auth: none}
  - {id: version, match: {path: '~/v%2B[0-9]+/.*'}, auth: none}
  - {id: files, match: {path: /files/*}, auth: none, allow: \"!request.path.startsWith('/files/own+')\"}
  - {id: all, auth: none}
";

/// The route of an allowed request, or the denial's reason.
fn route_for(authorizer: &Authorizer, auth: &AuthRequest<'_>) -> Result<String, &'static str> {
    let verdict = authorizer.authorize(auth, Wall::default()).now_or_never().unwrap();
    verdict.outcome.map(|_| verdict.route.unwrap().to_string()).map_err(|denied| denied.reason)
}

#[test]
fn all_proxies_route_paths_alike() {
    let config = Config::parse("t.yaml", CONFIG, Path::new("")).unwrap();
    let authorization = authorization(&config.authorization, &SharedAuthState::none());
    for (target, expected) in [
        ("/a+b", Ok("sum")),
        ("/a%2Bb?x=/../y", Ok("sum")),
        ("/%61%2bb/", Ok("sum")),
        ("/a%20b", Ok("all")),
        ("/%61dmin/x", Ok("admin")),
        ("/admin%2Fx", Ok("all")),
        ("/v+1/x", Ok("version")),
        ("/v%2b1/x", Ok("version")),
        ("/files/x%252Fy", Ok("files")),
        ("/files//x", Ok("files")),
        ("/files/own+", Err("policy")),
        ("/files/own%2B/x", Err("policy")),
        ("/files/own%252B", Err("policy")),
        ("/files//own+", Err("policy")),
        ("/%2561dmin", Err("other_route")),
        ("//admin", Err("other_route")),
        ("/x/%252e%252e/admin", Err("other_route")),
        ("/x/../admin", Err("not_canonical")),
    ] {
        let expected = expected.map(str::to_owned);
        let auth = AuthRequest { method: "GET", host: "shop", target, ..AuthRequest::default() };
        assert_eq!(route_for(&authorization.authorizer, &auth), expected, "{target}");
        let request = http::Request::builder().header("host", "shop");
        let head = request.uri(format!("/auth/envoy{target}")).body(()).unwrap().into_parts().0;
        let auth = ProxyKind::Envoy.parse_request(&head).unwrap();
        assert_eq!(
            route_for(&authorization.authorizer, &auth),
            expected,
            "Envoy over HTTP: {target}"
        );
        let head = http::Request::builder()
            .header("x-forwarded-method", "GET")
            .header("x-forwarded-host", "shop")
            .header("x-forwarded-uri", target);
        let head = head.body(()).unwrap().into_parts().0;
        let auth = ProxyKind::Forward.parse_request(&head).unwrap();
        assert_eq!(route_for(&authorization.authorizer, &auth), expected, "forward-auth: {target}");
    }
}
