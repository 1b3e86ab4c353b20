//! Tests of parsing and validating the authorization settings.

use crate::*;

const KEYS: &str = "keys: {secret: '${file:secret}'}, algorithms: [HS256]";

/// A provider, limits and what stands in `more`.
fn read(more: &str) -> Result<Config, Vec<String>> {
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
    let config = Config::parse("t.yaml", &text, dir.path());
    let line = |issue: &Issue| format!("{}: {}", issue.path, issue.message);
    config.map_err(|report| report.issues().iter().map(line).collect())
}

fn errors(more: &str) -> Vec<String> {
    read(more).map(drop).unwrap_err()
}

#[test]
fn route_tiers_override_global_tiers() {
    let config = read(
        "routes: [{id: a, match: {path: /a/*}, require: corp, limits: [plan], tiers: {pro: {plan: 7/m}}}]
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

/// The tier `pro` on the limit `{rate: 600/m, MORE}`: its burst, and the warnings' paths.
fn tier_burst(more: &str, tier: &str) -> Result<(u32, Vec<String>), String> {
    let text = format!(
        "limits: {{plan: {{rate: 600/m{more}}}}}\ntiers: {{pro: {{plan: {tier}}}}}\n\
         routes: [{{id: a, require: none, limits: [plan]}}]"
    );
    let config =
        Config::parse("t.yaml", &text, Path::new("")).map_err(|report| report.to_string())?;
    let tiers = [&config.authorization.routes[0].1.limits[0], &config.authorization.named[0]];
    assert_eq!(tiers[0].tiers, tiers[1].tiers);
    Ok((
        tiers[0].tiers[0].quota.burst(),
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
        ("", "{rate: 2/m, burst: 0}", "a burst of 0"),
        ("", "{rate: 2/m, brust: 2}", "did you mean `burst`"),
        ("", "{rate: 2/s, burst: 2}", "expected a number in 1m"),
        (", algorithm: fixed_window", "{rate: 2/m, burst: 2}", "`burst` goes with"),
    ] {
        let found = tier_burst(more, tier).unwrap_err();
        assert!(found.contains(error) && found.matches("t.yaml").count() == 1, "{found}");
    }
}

#[test]
fn unused_tier_and_double_charge_warn() {
    let text = "limits: {a: {rate: 1/m}, b: {rate: 1/m}}\ntiers: {pro: {b: 2/m}}\n\
                authorization: {limits: [a, b]}\nroutes: [{id: r, require: none, limits: [a]}]";
    let config = Config::parse("t.yaml", text, Path::new("")).unwrap();
    let paths: Vec<_> = config.warnings.iter().map(|warning| &warning.path).collect();
    assert_eq!(paths, ["tiers.pro.b", "routes[0].limits[0]"]);
}

#[test]
fn route_references_must_exist() {
    let route = |route: &str| errors(&format!("routes: [{{id: a, {route}}}]"));
    for (text, message) in [
        (
            "require: corb",
            "routes[0].require: `corb` is no provider and no requirement; `none` lets everybody pass, \
             `deny` nobody",
        ),
        ("require: corp, limits: [plam]", "routes[0].limits[0]: there is no limit `plam`"),
        ("require: corp, limits: [plan, plan]", "routes[0].limits[1]: this limit is listed twice"),
        (
            "require: corp, limits: [wide]",
            "routes[0].limits[0]: counts by `shoe`, which is not known of a request here; there are ip, \
             user, client, tier, provider, route, host, method",
        ),
        (
            "require: corp, tiers: {pro: {plan: 7/m}}",
            "routes[0].tiers.pro.plan: `plan` is none of the route's `limits`",
        ),
        (
            "require: corp, limits: [plan], tiers: {pro: {plan: 7/s}}",
            "routes[0].tiers.pro.plan: expected a number in 1m, the limit's own length of time, found \
             7/s",
        ),
        (
            "require: corp, match: {methods: [get]}",
            "routes[0].match.methods[0]: expected a method, as `GET`, found \"get\"",
        ),
    ] {
        assert_eq!(route(text), [message], "{text}");
    }
    assert_eq!(errors("tiers: {pro: {plam: 7/m}}"), ["tiers.pro.plam: there is no limit `plam`"]);
    let before = errors("authorization: {limits: [plan]}");
    let message = "authorization.limits[0]: counts by `user`, which is not known of a request here; \
                   there are ip, host, method";
    assert_eq!(before, [message]);
}

#[test]
fn unreachable_routes_are_refused() {
    let same = "routes: [{id: a, match: {path: '/a/:x'}, require: corp}, {id: b, match: {path: '/a/:y'}, require: none}]";
    let message = "routes[1]: never matches: routes[0], `a`, takes all of its requests";
    assert_eq!(errors(same), [message]);
    let twice = "routes: [{id: a, match: {path: /a}, require: none}, {id: b, match: {path: /a}, require: none}, \
                 {id: c, match: {path: /c}, require: none}, {id: d, match: {path: /a}, require: none}, \
                 {id: e, match: {path: /c}, require: none}]";
    let expected = [(1, 0, 'a'), (3, 0, 'a'), (4, 2, 'c')].map(|(route, by, id)| {
        format!("routes[{route}]: never matches: routes[{by}], `{id}`, takes all of its requests")
    });
    assert_eq!(errors(twice), expected);
}

#[test]
fn policy_compile_error_has_position() {
    let found = errors("routes: [{id: a, require: corp, allow: 'identity.user =='}]");
    assert!(found.len() == 1 && found[0].starts_with("routes[0].allow: "), "{found:?}");
}

#[test]
fn cyclic_or_oversized_requirements_are_refused() {
    for (text, message) in [
        ("a: {any: [a]}", "requirements.a: refers to itself"),
        ("a: {}", "requirements.a: expected either `any` or `all`, with at least one name"),
        (
            "a: {any: [corp], anonymous_tier: free}",
            "requirements.a: `anonymous_tier` goes with `allow_missing`",
        ),
        ("a: {any: [corq]}", "requirements.a.any[0]: `corq` is no provider and no requirement"),
    ] {
        assert_eq!(errors(&format!("requirements: {{{text}}}")), [message]);
    }
    let expected = ["a.all[0]: `x`", "a.all[2]: `y`", "b.any[0]: `z`"]
        .map(|one| format!("requirements.{one} is no provider and no requirement"));
    assert_eq!(errors("requirements: {a: {all: [x, corp, y]}, b: {any: [z, a]}}"), expected);
    // Few lines that stand for 20 to the power of 7 names.
    let all = |of: &str| vec![of; 20].join(", ");
    let mut text = format!("  r7: {{any: [{}]}}\n", all("corp"));
    for depth in 1..7 {
        let below = format!("r{}", depth + 1);
        text.push_str(&format!("  r{depth}: {{any: [{}]}}\n", all(&below)));
    }
    let found = errors(&format!("requirements:\n{text}"));
    assert!(
        found.contains(&"requirements.r1: expands to more than 64 names".to_owned()),
        "{found:?}"
    );
}

#[test]
fn xfcc_requires_trusted_proxies() {
    let certificate = |text: &str| {
        let text = format!("certificate: {{trust: ['spiffe://a/'], {text}}}");
        // The section `providers` is the first of the text.
        let found = Config::parse("t.yaml", &format!("providers: {{m: {{{text}}}}}"), "".as_ref());
        found.map(drop).map_err(|report| report.issues()[0].message.clone())
    };
    assert_eq!(certificate("from: connection"), Ok(()));
    assert_eq!(certificate("from: xfcc, proxies: [10.0.0.0/8]"), Ok(()));
    let message = "is empty: any client can write that header; which proxies may?";
    assert_eq!(certificate("from: xfcc"), Err(message.to_owned()));
}

#[test]
fn hmac_never_uses_public_keys() {
    let text = "providers: {a: {jwt: {issuer: 'https://a', audiences: [b], algorithms: [HS256, RS256], keys: {inline: '{\"keys\": []}'}}}}";
    assert!(Config::parse("t.yaml", text, "".as_ref()).is_err());
}

/// The settings of one provider of tokens, or all that is wrong with it.
fn jwt(text: &str) -> Result<tollgate_auth::jwt::Settings, Vec<String>> {
    let text = format!("providers: {{a: {{jwt: {{{text}}}}}}}");
    let config = Config::parse("t.yaml", &text, "".as_ref());
    let line = |issue: &Issue| format!("{}: {}", issue.path, issue.message);
    let config = config.map_err(|report| report.issues().iter().map(line).collect::<Vec<_>>())?;
    match config.authorization.providers.first().map(|provider| &provider.kind) {
        Some(authorization::ProviderSettings::Token { settings, .. }) => Ok(settings.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn clients_take_the_place_of_audiences() {
    let required = |text: &str| {
        let settings = jwt(&format!("issuer: 'https://a.example', {text}"))?;
        Ok(settings.required.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
    };
    let missing =
        || Err(vec!["providers.a.jwt.audiences: is empty: which `aud` is your API's?".to_owned()]);
    assert_eq!(required("audiences: [b]"), Ok("exp iss aud sub".to_owned()));
    assert_eq!(required("audiences: [b], clients: [c]"), Ok("exp iss aud sub".to_owned()));
    assert_eq!(required("clients: [c]"), Ok("exp iss sub".to_owned()));
    assert_eq!(required("clients: [c], require: [exp]"), Ok("exp".to_owned()));
    assert_eq!(required("require: [exp]"), Ok("exp".to_owned()));
    assert_eq!(required("clients: []"), missing());
    assert_eq!(required("require: [aud]"), missing());
    let empty = "providers.a.jwt.clients[1]: is empty: no token would match".to_owned();
    assert_eq!(required("clients: [c, '']"), Err(vec![empty]));
}

#[test]
fn issuer_tenant_must_be_in_path() {
    let issuer = |issuer: &str| jwt(&format!("issuer: '{issuer}', audiences: [b]"));
    assert!(issuer("https://login.example/{tenantid}/v2.0").unwrap().issuer.has_tenants());
    for invalid in [
        "https://{tenant}.example/",
        "{tenant}",
        "https://login.example/{a}/{b}",
        "https://login.example/{}",
    ] {
        let found = issuer(invalid).unwrap_err();
        let is_of_issuer = |issue: &String| issue.starts_with("providers.a.jwt.issuer: ");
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
