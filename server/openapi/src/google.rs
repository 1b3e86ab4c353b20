//! The JWT provider that Google's ESPv2 makes of a scheme with `x-google-issuer`.

use tollgate_config::public_issuer_claim;

use crate::node::Node;

/// The keys of a scheme on which its provider depends.
pub(crate) const KEYS: [&str; 4] =
    ["x-google-issuer", "x-google-jwks_uri", "x-google-audiences", "x-google-jwt-locations"];

/// Where Google publishes the keys of a service account as a JWKS.
const SERVICE_ACCOUNT_KEYS: &str = "https://www.googleapis.com/service_accounts/v1/jwk/";

/// The section `jwt` of the provider, or why Tollgate cannot have the same settings. `host` is the
/// document's.
pub(crate) fn jwt(scheme: &Node, host: Option<&str>) -> Result<Node, &'static str> {
    let issuer = scheme.str_at("x-google-issuer").ok_or("`x-google-issuer` is empty")?;
    let audiences = match scheme.str_at("x-google-audiences") {
        Some(list) => list.split(',').map(|audience| audience.trim().to_owned()).collect(),
        None => {
            let host = host.ok_or("it has no `x-google-audiences`, and the document no `host`")?;
            vec![format!("https://{host}")]
        }
    };
    let keys = scheme.str_at("x-google-jwks_uri").map(jwks_url);
    let from = locations(scheme).ok_or(
        "each entry of `x-google-jwt-locations` needs a `header`, `query` or `cookie`, and a \
         `value_prefix` must end with a space",
    )?;
    let jwt = Node::map([
        ("issuer", Some(Node::text(issuer))),
        // ESPv2 accepts the tokens of every organization.
        ("tenants", public_issuer_claim(issuer).map(|_| Node::list([]))),
        ("audiences", Some(Node::texts(&audiences))),
        ("keys", keys.map(|url| Node::map([("url", Some(Node::text(&url)))]))),
        // The tokens of Google and Firebase are ID tokens.
        ("types", Some(Node::texts(&["at+jwt", "JWT", "id_token"]))),
        ("from", Some(from)),
        ("forward", Some(Node::yes())),
    ]);
    // A node would replace `${env:NAME}`, and so send one of its secrets to the document's URL.
    if jwt.to_string().contains("${") {
        return Err("a value has a placeholder that starts with `${`");
    }
    Ok(jwt)
}

/// Tollgate does not read the map of certificates that Google also offers for each account.
fn jwks_url(url: &str) -> String {
    match url.split_once("/x509/") {
        Some((start, account)) if start.starts_with("https://www.googleapis.com/") => {
            format!("{SERVICE_ACCOUNT_KEYS}{account}")
        }
        _ => url.to_owned(),
    }
}

fn locations(scheme: &Node) -> Option<Node> {
    let entry = |key: &str, name: &str, scheme: Option<&str>| {
        Node::map([(key, Some(Node::text(name))), ("scheme", scheme.map(Node::text))])
    };
    let listed = scheme.get("x-google-jwt-locations").map_or(&[][..], Node::items);
    if listed.is_empty() {
        return Some(Node::list([
            entry("header", "authorization", Some("Bearer")),
            entry("header", "x-goog-iap-jwt-assertion", None),
            entry("query", "access_token", None),
        ]));
    }
    let mut from = Vec::new();
    for location in listed {
        let key =
            ["header", "query", "cookie"].into_iter().find(|it| location.get(it).is_some())?;
        let scheme = match location.str_at("value_prefix") {
            Some(prefix) => Some(prefix.strip_suffix(' ')?),
            None => None,
        };
        from.push(entry(key, location.str_at(key)?, scheme));
    }
    Some(Node::list(from))
}
