//! Tests of parsing and validating the authorization settings.

use crate::validate::testing::{assert_issues, is_match, parse_in};
use crate::*;

const KEYS: &str = "keys: {secret: '${file:secret}'}, algorithms: [HS256]";

/// A provider, limits and what stands in `more`.
fn read(more: &str) -> Result<Config, Vec<Issue>> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("secret"), "0123456789abcdef0123456789abcdef").unwrap();
    let text = format!(
        "providers:
  corp: {{jwt: {{issuer: 'https://idp.example', audiences: [api], {KEYS}}}}}
limits:
  plan: {{by: [user], rate: 100/m}}
  wide: {{by: [shoe], rate: 100/m}}
{more}"
    );
    parse_in(&text, dir.path())
}

fn errors(more: &str) -> Vec<Issue> {
    read(more).map(drop).unwrap_err()
}

#[test]
fn route_tiers_override_global_tiers() {
    let config = read(
        "routes: [{id: a, match: {path: /a/*}, auth: corp, limits: [plan], tiers: {pro: {plan: 7/m}}}]
tiers: {pro: {plan: 5/m}, big: {plan: 9/m}}",
    )
    .unwrap();
    let (_, rule) = &config.authorization.routes[0];
    let tiers = rule.limits[0].tiers.iter().map(|tier| (&*tier.name, tier.quota.limit));
    let mut tiers: Vec<_> = tiers.collect();
    tiers.sort_unstable();
    // Route settings take precedence over global ones.
    assert_eq!(tiers, [("big", 9), ("pro", 7)]);
}

#[test]
fn routes_share_the_global_tiers() {
    let config = read(
        "routes:
  - {id: a, match: {path: /a}, auth: corp, limits: [plan], tiers: {pro: {plan: 7/m}}}
  - {id: b, match: {path: /b}, auth: corp, limits: [plan]}
tiers: {pro: {plan: 5/m}, big: {plan: 9/m}}",
    )
    .unwrap();
    let tier = |route: usize, name| {
        config.authorization.routes[route].1.limits[0].tiers.find(name).unwrap()
    };
    assert!(std::ptr::eq(tier(0, "big"), tier(1, "big")));
    assert_eq!([0, 1].map(|route| tier(route, "pro").quota.limit), [7, 5]);
}

/// The tier `pro` on the limit `{rate: 600/m, MORE}`: its burst, and the warnings' paths.
fn tier_burst(more: &str, tier: &str) -> Result<(u64, Vec<String>), Vec<Issue>> {
    let text = format!(
        "limits: {{plan: {{rate: 600/m{more}}}}}\ntiers: {{pro: {{plan: {tier}}}}}\n\
         routes: [{{id: a, auth: none, limits: [plan]}}]"
    );
    let config = parse_in(&text, Path::new(""))?;
    let tiers = [&config.authorization.routes[0].1.limits[0], &config.authorization.named[0]];
    assert_eq!(tiers[0].tiers, tiers[1].tiers);
    Ok((
        tiers[0].tiers.find("pro").unwrap().quota.burst(),
        config.warnings.iter().map(|it| it.path.clone()).collect(),
    ))
}

#[test]
fn tier_sets_or_keeps_the_burst() {
    assert_eq!(tier_burst("", "2/m"), Ok((2, vec![])));
    assert_eq!(tier_burst(", burst: 20", "{rate: 2/m, burst: 3}"), Ok((3, vec![])));
    for tier in ["2/m", "{rate: 2/m}"] {
        assert_eq!(tier_burst(", burst: 20", tier), Ok((20, vec!["tiers.pro.plan".to_owned()])));
    }
    for (more, tier, error) in [
        ("", "{rate: 2/m, burst: 0}", "tiers.pro.plan: `burst`, 0"),
        ("", "{rate: 2/m, brust: 2}", "tiers.pro.plan.brust: `burst`"),
        ("", "{rate: 2/s, burst: 2}", "tiers.pro.plan: `N/1m`, `2/s`"),
        (
            ", algorithm: fixed_window",
            "{rate: 2/m, burst: 2}",
            "tiers.pro.plan: `algorithm: token_bucket`",
        ),
    ] {
        let found = tier_burst(more, tier).unwrap_err();
        assert_issues(&found, &[error]);
    }
}

#[test]
fn tier_of_an_unused_limit_warns() {
    let text = "limits: {a: {rate: 1/m}, b: {rate: 1/m}}\ntiers: {pro: {b: 2/m}}\n\
                authorization: {limits: [b]}\nroutes: [{id: r, auth: none, limits: [a]}]";
    let config = Config::parse("t.yaml", text, Path::new("")).unwrap();
    let paths: Vec<_> = config.warnings.iter().map(|warning| &warning.path).collect();
    assert_eq!(paths, ["tiers.pro.b"]);
}

#[test]
fn route_references_must_exist() {
    let route = |route: &str| errors(&format!("routes: [{{id: a, {route}}}]"));
    for (text, message) in [
        ("auth: corb", "routes[0].auth: `corb`, `corp`"),
        ("auth: corp, limits: [plam]", "routes[0].limits[0]: `plam`, `plan`"),
        ("auth: corp, limits: [plan, plan]", "routes[0].limits[1]: `plan`"),
        ("auth: corp, limits: [wide]", "limits.wide.by[0]: `shoe`, `ip`, `user`, `method`"),
        ("auth: corp, tiers: {pro: {plan: 7/m}}", "routes[0].tiers.pro.plan: `plan`, `limits`"),
        (
            "auth: corp, limits: [plan], tiers: {pro: {plan: 7/s}}",
            "routes[0].tiers.pro.plan: `N/1m`, `7/s`",
        ),
        ("auth: corp, match: {methods: [get]}", "routes[0].match.methods[0]: get"),
    ] {
        assert_issues(&route(text), &[message]);
    }
    assert_issues(&errors("tiers: {pro: {plam: 7/m}}"), &["tiers.pro.plam: `plam`, `plan`"]);
    let before = errors("authorization: {limits: [plan]}");
    let message = "authorization.limits[0]: `user`, `ip`, `host`, `method`";
    assert_issues(&before, &[message]);
}

#[test]
fn unreachable_routes_are_refused() {
    let same = "routes: [{id: a, match: {path: '/a/:x'}, auth: corp}, {id: b, match: {path: '/a/:y'}, auth: none}]";
    let message = "routes[1]: routes[0], `a`";
    assert_issues(&errors(same), &[message]);
    let twice = "routes: [{id: a, match: {path: /a}, auth: none}, {id: b, match: {path: /a}, auth: none}, \
                 {id: c, match: {path: /c}, auth: none}, {id: d, match: {path: /a}, auth: none}, \
                 {id: e, match: {path: /c}, auth: none}]";
    let expected = [(1, 0, 'a'), (3, 0, 'a'), (4, 2, 'c')]
        .map(|(route, by, id)| format!("routes[{route}]: routes[{by}], `{id}`"));
    assert_issues(&errors(twice), &expected);
}

#[test]
fn policy_compile_error_has_position() {
    let found = errors("routes: [{id: a, auth: corp, allow: 'identity.user =='}]");
    assert_issues(&found, &["routes[0].allow: 17"]);
}

#[test]
fn cyclic_or_oversized_requirements_are_refused() {
    for (text, message) in [
        ("a: {any: [a]}", "requirements.a: `a`"),
        ("a: {}", "requirements.a: `any`, `all`"),
        (
            "a: {any: [corp], anonymous_tier: free}",
            "requirements.a: `anonymous_tier`, allow_missing",
        ),
        ("a: {any: [corq]}", "requirements.a.any[0]: `corq`"),
    ] {
        assert_issues(&errors(&format!("requirements: {{{text}}}")), &[message]);
    }
    let expected = ["a.all[0]: `x`", "a.all[2]: `y`", "b.any[0]: `z`"]
        .map(|one| format!("requirements.{one}"));
    assert_issues(&errors("requirements: {a: {all: [x, corp, y]}, b: {any: [z, a]}}"), &expected);
    // Few lines that stand for 20 to the power of 7 names.
    let all = |of: &str| vec![of; 20].join(", ");
    let mut text = format!("  r7: {{any: [{}]}}\n", all("corp"));
    for depth in 1..7 {
        let below = format!("r{}", depth + 1);
        text.push_str(&format!("  r{depth}: {{any: [{}]}}\n", all(&below)));
    }
    let found = errors(&format!("requirements:\n{text}"));
    assert!(found.iter().any(|issue| is_match(issue, "requirements.r1: 64")), "{found:?}");
}

#[test]
fn xfcc_requires_trusted_proxies() {
    let certificate = |text: &str| {
        let text = format!("certificate: {{trust: ['spiffe://a/'], {text}}}");
        // The section `providers` is the first of the text.
        let found = Config::parse("t.yaml", &format!("providers: {{m: {{{text}}}}}"), "".as_ref());
        found.map(drop).map_err(|report| report.issues()[0].path.clone())
    };
    assert_eq!(certificate("from: connection"), Ok(()));
    assert_eq!(certificate("from: xfcc, proxies: [10.0.0.0/8]"), Ok(()));
    assert_eq!(certificate("from: xfcc"), Err("providers.m.certificate.proxies".to_owned()));
}

#[test]
fn hmac_never_uses_public_keys() {
    let text = "providers: {a: {jwt: {issuer: 'https://a', audiences: [b], algorithms: [HS256, RS256], keys: {inline: '{\"keys\": []}'}}}}";
    assert!(Config::parse("t.yaml", text, "".as_ref()).is_err());
}

/// The settings of one provider of tokens, or the paths of its errors.
fn jwt(text: &str) -> Result<tollgate_auth::jwt::Settings, Vec<String>> {
    let text = format!("providers: {{a: {{jwt: {{{text}}}}}}}");
    let config = Config::parse("t.yaml", &text, "".as_ref());
    let path = |issue: &Issue| issue.path.clone();
    let config = config.map_err(|report| report.issues().iter().map(path).collect::<Vec<_>>())?;
    match config.authorization.providers.first().map(|provider| &provider.kind) {
        Some(authorization::ProviderSettings::Token { settings, .. }) => Ok(settings.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_tokens_without_aud_omit_audiences() {
    let required = |text: &str| {
        let settings = jwt(&format!("issuer: 'https://a.example', {text}"))?;
        Ok(settings.required.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
    };
    let missing = || Err(vec!["providers.a.jwt.audiences".to_owned()]);
    assert_eq!(required("audiences: [b]"), Ok("exp iss aud sub".to_owned()));
    assert_eq!(required("audiences: [b], clients: [c]"), Ok("exp iss aud sub".to_owned()));
    assert_eq!(required("clients: [c]"), missing());
    assert_eq!(required("clients: [c], required_claims: [aud]"), missing());
    assert!(jwt("issuer: 'https://cognito-idp.eu-west-1.amazonaws.com/a', clients: [c]").is_ok());
    assert_eq!(required("clients: [c], required_claims: [exp]"), Ok("exp".to_owned()));
    assert_eq!(required("required_claims: [exp]"), Ok("exp".to_owned()));
    assert_eq!(required("clients: []"), missing());
    assert_eq!(required("required_claims: [aud]"), missing());
    let empty = "providers.a.jwt.clients[1]".to_owned();
    assert_eq!(required("audiences: [b], clients: [c, '']"), Err(vec![empty]));
}

#[test]
fn issuer_tenant_must_be_in_path() {
    let issuer = |issuer: &str| jwt(&format!("issuer: '{issuer}', audiences: [b], tenants: [a]"));
    assert!(issuer("https://login.example/{tenantid}/v2.0").unwrap().issuer.has_tenants());
    for invalid in [
        "https://{tenant}.example/",
        "{tenant}",
        "https://login.example/{a}/{b}",
        "https://login.example/{}",
    ] {
        let found = issuer(invalid).unwrap_err();
        let is_of_issuer = |issue: &String| issue == "providers.a.jwt.issuer";
        assert!(found.iter().any(is_of_issuer), "{invalid}: {found:?}");
    }
    let guid = "72F988BF-86F1-41AF-91AB-2D7CD011DB47";
    let text = format!("issuer: 'https://a.example', audiences: [b], tenants: [{guid}, Org_A]");
    let tenants = jwt(&text).unwrap().tenants;
    assert_eq!(tenants, [guid.to_ascii_lowercase().as_str(), "Org_A"].map(Into::into));
}

#[test]
fn foreign_claim_syntax_is_a_warning() {
    for (path, is_warned) in [
        ("$.realm_access.roles", true),
        ("/realm_access/roles", true),
        (r"example\.com", true),
        ("groups[*]", true),
        ("https://example.com/roles", false),
        (r#"claims["/a"][0]"#, false),
    ] {
        let jwt =
            format!("issuer: 'https://a.example', audiences: [b], claims: {{roles: ['{path}']}}");
        let text = format!("providers: {{a: {{jwt: {{{jwt}}}}}}}");
        let config = Config::parse("t.yaml", &text, "".as_ref()).unwrap();
        let warned = format!("{:?}", config.warnings).contains("providers.a.jwt.claims.roles[0]");
        assert_eq!(warned, is_warned, "{path}");
    }
}
