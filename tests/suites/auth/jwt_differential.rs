//! The same tokens for Tollgate and for Envoy's own `jwt_authn`: Tollgate never takes one that
//! Envoy refuses, but for an integer as an ID, and `null` for an optional claim.
//!
//! It refuses many that Envoy takes: those without `exp` or for no audience, of another `typ`, with
//! `crit`, `b64` or `zip`, from the future, with padding.

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::http;
use tollgate_tests::issuer::{self, AUDIENCE, ISSUER, Issuer};
use tollgate_tests::upstream::Upstream;

use crate::auth::fixture::node;

/// Changes of a good token's text that are tried.
const MUTATIONS: usize = 400;

fn jwt_authn(issuer: &Issuer) -> anyhow::Result<Value> {
    Ok(json!({
        "name": "envoy.filters.http.jwt_authn",
        "typed_config": {
            "@type":
                "type.googleapis.com/envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication",
            "providers": {"corp": {
                "issuer": ISSUER,
                "audiences": [AUDIENCE],
                "clock_skew_seconds": 30,
                "local_jwks": {"inline_string": issuer.keys()?.to_string()},
            }},
            "rules": [{"match": {"prefix": "/"}, "requires": {"provider_name": "corp"}}],
        },
    }))
}

/// Validly signed tokens with unusual content.
fn odd_tokens(issuer: &Issuer) -> anyhow::Result<Vec<String>> {
    let now = issuer::now();
    let good = json!({"iss": ISSUER, "aud": AUDIENCE, "sub": "ann", "iat": now, "exp": now + 600});
    let values = [
        json!(null),
        json!(0),
        json!(-1),
        json!(1e300),
        json!(1.5),
        json!(u64::MAX),
        json!(true),
        json!(""),
        json!("x"),
        json!([]),
        json!([ISSUER]),
        json!([AUDIENCE]),
        json!([AUDIENCE, 1]),
        json!({}),
        json!(now - 31),
        json!(now - 3_600),
        json!(now + 3_600),
    ];
    let (header, payload) = (r#"{"alg":"ES256","kid":"k1"}"#, good.to_string());
    let mut tokens = vec![issuer.sign_raw(header, &payload)?];
    for claim in ["iss", "aud", "sub", "iat", "exp", "nbf", "jti"] {
        for value in &values {
            let is_numeric_id =
                matches!(claim, "sub" | "jti") && (value.is_i64() || value.is_u64());
            if is_numeric_id || matches!(claim, "iat" | "nbf" | "jti") && value.is_null() {
                continue;
            }
            let mut claims = good.clone();
            claims[claim] = value.clone();
            tokens.push(issuer.sign_raw(header, &claims.to_string())?);
        }
    }
    for header in [
        r#"{"alg":"none"}"#,
        r#"{"alg":"ES256"}"#,
        r#"{"alg":"ES256","kid":"other"}"#,
        r#"{"alg":"ES256","kid":1}"#,
        r#"{"alg":"ES384","kid":"k1"}"#,
        r#"{"alg":"HS256","kid":"k1"}"#,
        r#"{"alg":"es256","kid":"k1"}"#,
        r#"{"alg":"ES256","alg":"ES256","kid":"k1"}"#,
        r#"{"alg":"ES256","kid":"k1","typ":"dpop+jwt"}"#,
        r#"{"alg":"ES256","kid":"k1","crit":["x"],"x":1}"#,
        r#"{"alg":"ES256","kid":"k1","b64":false,"crit":["b64"]}"#,
        r#"{"alg":"ES256","kid":"k1","zip":"DEF"}"#,
        r#"["ES256"]"#,
        "",
    ] {
        tokens.push(issuer.sign_raw(header, &payload)?);
    }
    for payload in [
        payload.replacen('{', r#"{"iss":"x","#, 1),
        format!("{payload} "),
        format!("{payload}x"),
        String::new(),
    ] {
        tokens.push(issuer.sign_raw(header, &payload)?);
    }
    Ok(tokens)
}

/// A good token with one letter changed, taken out or put in.
fn mutate(good: &str, number: usize) -> String {
    const LETTERS: &[u8] = b"AQgw059azZ-_.=+/ ~";
    let at = number.wrapping_mul(2_654_435_761) % good.len();
    let letter = char::from(LETTERS[number % LETTERS.len()]);
    let (before, behind) = good.split_at(at);
    match number % 3 {
        0 => format!("{before}{letter}{}", &behind[1..]),
        1 => format!("{before}{}", &behind[1..]),
        _ => format!("{before}{letter}{behind}"),
    }
}

#[tokio::test]
async fn never_accepts_what_envoy_refuses() -> anyhow::Result<()> {
    let name = "auth::jwt_differential::never_accepts_what_envoy_refuses";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let issuer = Issuer::new("k1")?;
    let started = node(&issuer)?.http("forward_auth: {proxies: [127.0.0.1]}").start();
    let node = started.await?;
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "none");
    let envoy = Envoy::start(&binary, &bootstrap.first_filter(jwt_authn(&issuer)?)).await?;
    let good = issuer.token("ann", &json!({}))?;
    let mut tokens = odd_tokens(&issuer)?;
    tokens.extend((0..MUTATIONS).map(|number| mutate(&good, number)));
    tokens.push(good);
    let (mut both, mut stricter) = (0, 0);
    for token in tokens {
        let credential = format!("Bearer {token}");
        let theirs = envoy.get("/", &[("authorization", &credential)]).await?.status == 200;
        let headers = [
            ("authorization", &*credential),
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", "/orders/1"),
        ];
        let ours = http::get(node.http_addr(), "/auth/forward", &headers).await?;
        let is_ours = ours.status == 200;
        ensure!(theirs || !is_ours, "Tollgate takes what Envoy refuses: {token}");
        both += usize::from(is_ours);
        stricter += usize::from(theirs && !is_ours);
    }
    // A test in which nothing is accepted would prove nothing.
    ensure!(both >= 2 && stricter >= 5, "{both} counted for both, {stricter} for Envoy only");
    Ok(())
}
