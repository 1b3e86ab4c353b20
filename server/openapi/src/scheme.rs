//! Chooses a provider for each security scheme that an operation uses.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_config::{Issue, did_you_mean, excerpt};

use crate::document::Document;
use crate::google;
use crate::names::{fit, is_name, slug, with_hash};
use crate::node::Node;
use crate::note_once;
use crate::operation::Operation;
use crate::options::Settings;
use crate::scheme_record::{SchemeRecord, definition, is_jwt};
use crate::security::SchemeUse;

/// As many as a configuration may have providers.
const SCHEMES_MAX: usize = 64;

/// Names that `auth` and the requirements' names give another meaning.
const RESERVED: [&str; 3] = ["none", "deny", "anonymous"];

/// The schemes that Tollgate can verify, by their names in the document.
pub(crate) type Schemes = BTreeMap<String, Scheme>;

pub(crate) struct Scheme {
    /// The API's name and the scheme's, which no other document has.
    pub(crate) own_name: String,
    /// The same, unless the user has named a provider.
    pub(crate) provider: String,
    /// The provider's settings, unless the user has named an existing one.
    pub(crate) suggestion: Option<Suggestion>,
    /// Whether the credential is a static secret, for which Tollgate has API keys.
    is_key: bool,
    /// Whether the credential needs `own_name` as a scope.
    pub(crate) needs_own_scope: bool,
}

pub(crate) struct Suggestion {
    pub(crate) settings: Node,
    pub(crate) comment: &'static str,
    /// What the settings assume of the credentials, where the document does not say it.
    guess: Option<&'static str>,
}

impl Scheme {
    /// The section `api_key` of the suggested provider, which says where the key is.
    pub(crate) fn key_location(&self) -> Option<&Node> {
        self.suggestion.as_ref()?.settings.get("api_key")
    }
}

pub(crate) fn read_all(
    document: &mut Document<'_>,
    operations: &[Operation],
    settings: &Settings<'_>,
    record: &mut SchemeRecord,
    notes: &mut Vec<String>,
) -> Result<Schemes, Issue> {
    let uses = operations.iter().flat_map(|operation| operation.demand.uses());
    let mut used = BTreeMap::new();
    for one in uses {
        let name = &one.name;
        used.entry(name.as_str()).or_insert(one);
        if used.len() > SCHEMES_MAX {
            let message = format!("the operations use more than {SCHEMES_MAX} security schemes");
            return Err(name.error(message, "merge some of them"));
        }
    }
    check_flags(&used, settings, &document.root.source)?;
    let declared = document.schemes()?;
    let mut schemes = Schemes::new();
    for (text, SchemeUse { name, definition, .. }) in &used {
        let chosen = settings.all.providers.get(*text);
        let own_name = own_name(text, &used, &settings.name);
        let provider = chosen.unwrap_or(&own_name).clone();
        let node = definition.as_ref().or(declared.get(text));
        let node = node.map(|it| document.resolve(it, "a security scheme")).transpose()?;
        let suggestion = match &node {
            Some(node) if node.get("x-google-issuer").is_some() => {
                suggest_for_google(text, node, &document.root, notes)
            }
            Some(node) => suggest(node, &provider)?,
            None if chosen.is_some() => None,
            None => {
                let message = format!("the security scheme `{}` is not declared", excerpt(text));
                let help = "declare it, and check that the file is complete; or pass `--provider \
                            SCHEME=PROVIDER`";
                return Err(name.error(message, help));
            }
        };
        if chosen.is_none() {
            // The routes report a scheme that nothing verifies.
            let Some(suggestion) = &suggestion else { continue };
            if let Some(guess) = suggestion.guess {
                let name = excerpt(text);
                let note = format!(
                    "guessed that the tokens of `{name}` are {guess}; `--provider {name}=PROVIDER` \
                     overrides this"
                );
                note_once(notes, note);
            }
        }
        let is_key = suggestion.as_ref().is_some_and(|it| it.settings.get("api_key").is_some());
        let mut scheme = Scheme { own_name, provider, suggestion, is_key, needs_own_scope: false };
        if let Some(node) = &node {
            record_definition(text, &scheme, node, settings, record)?;
        }
        scheme.suggestion.take_if(|_| chosen.is_some());
        schemes.insert((*text).to_owned(), scheme);
    }
    separate_names(&mut schemes);
    separate_keys(&mut schemes, operations, record, notes);
    Ok(schemes)
}

fn check_flags(
    used: &BTreeMap<&str, &SchemeUse>,
    settings: &Settings<'_>,
    source: &str,
) -> Result<(), Issue> {
    for (scheme, provider) in &settings.all.providers {
        let (message, help) = if !is_name(provider) || RESERVED.contains(&&**provider) {
            let help = "name a provider of tollgate.yaml".to_owned();
            (format!("`--provider` has the invalid name `{}`", excerpt(provider)), help)
        } else if settings.flags.providers.contains_key(scheme) && !used.contains_key(&**scheme) {
            let help = did_you_mean(scheme, used.keys().copied());
            let help = help.unwrap_or("name a scheme as the document's `security` does".to_owned());
            (format!("`--provider` names `{}`, which no operation uses", excerpt(scheme)), help)
        } else {
            continue;
        };
        let mut issue = Issue::with_file(source, message);
        issue.help = Some(help);
        return Err(issue);
    }
    Ok(())
}

/// The name of a scheme's provider and scope, which no other scheme gets by accident.
fn own_name(scheme: &str, used: &BTreeMap<&str, &SchemeUse>, api: &str) -> String {
    let own = slug(scheme);
    let is_taken = used.keys().any(|other| *other != scheme && slug(other) == own);
    let name = format!("{api}.{own}");
    if own.is_empty() || is_taken { with_hash(&name, scheme) } else { fit(&name) }
}

/// Refuses a changed definition, because the old provider would stay in force.
fn record_definition(
    name: &str,
    scheme: &Scheme,
    node: &Node,
    settings: &Settings<'_>,
    record: &mut SchemeRecord,
) -> Result<(), Issue> {
    let Scheme { own_name, provider, suggestion, .. } = scheme;
    let new = definition(node);
    let last_provider = settings.saved.get("provider").and_then(|it| it.str_at(name));
    let has_same_provider = last_provider.unwrap_or(own_name) == provider;
    let old = record.definitions.insert(own_name.clone(), new.clone());
    let Some(old) = old.filter(|old| *old != new && has_same_provider) else { return Ok(()) };
    let message = format!(
        "the security scheme `{}` has changed from `{}` to `{}`, but the provider `{provider}` \
         would stay in force",
        excerpt(name),
        excerpt(&old),
        excerpt(&new)
    );
    let wanted = suggestion.as_ref().map(|it| format!(" to `{}`", it.settings));
    let help = format!(
        "change the provider in tollgate.yaml{}, remove `{own_name}` from `schemes` in this line, \
         and import again; or name another provider with `--provider`",
        wanted.unwrap_or_default()
    );
    Err(settings.saved.error(message, help))
}

/// The provider for a scheme; `None` if Tollgate has no such kind.
fn suggest(scheme: &Node, provider: &str) -> Result<Option<Suggestion>, Issue> {
    let field = |key: &str| {
        let message = format!("the security scheme has no `{key}`");
        let help = "add it, and check that the file is complete";
        scheme.get(key).ok_or_else(|| scheme.error(message, help))?.expect_str(&format!("`{key}`"))
    };
    let invalid = |key: &str, expected: &str| {
        let value = scheme.get(key).unwrap_or(scheme);
        let message =
            format!("invalid `{key}` of a security scheme: `{}`", excerpt(value.as_str()));
        Err(value.error(message, format!("expected {expected}")))
    };
    let one = |key: &str, value: Node| Node::map([(key, Some(value))]);
    let key = |from: Node| one("api_key", one("from", Node::list([from])));
    let authorization = |name: &str| {
        let entries = [("header", "authorization"), ("scheme", name)];
        key(Node::map(entries.map(|(key, value)| (key, Some(Node::text(value))))))
    };
    let jwt = (jwt_provider(provider), "set both variables, or write the values of your tokens");
    let basic = (authorization("Basic"), "the password is an API key; the user is ignored");
    let mut guess = None;
    let (settings, comment) = match field("type")? {
        "oauth2" | "openIdConnect" => {
            guess = Some("JWTs");
            jwt
        }
        // Swagger 2.0 has this type instead of `http`.
        "basic" => basic,
        "http" => match &*field("scheme")?.to_ascii_lowercase() {
            "bearer" if is_jwt(scheme) => jwt,
            "bearer" => {
                guess = Some("API keys");
                (authorization("Bearer"), "API keys; for an issuer's tokens, pass `--provider`")
            }
            "basic" => basic,
            _ => return Ok(None),
        },
        "apiKey" => match (field("in")?, field("name")?) {
            ("header", name) if name.eq_ignore_ascii_case("authorization") => (
                key(one("header", Node::text(name))),
                "if a word such as `Bearer` precedes the key, add it as `scheme`",
            ),
            (place @ ("header" | "query" | "cookie"), name) => {
                (key(one(place, Node::text(name))), "keys from `tollgate keys create`")
            }
            _ => return invalid("in", "`header`, `query` or `cookie`"),
        },
        "mutualTLS" => (
            one("certificate", one("trust", Node::texts(&["spiffe://example.invalid/"]))),
            "write the names in your clients' certificates",
        ),
        _ => return invalid("type", "`apiKey`, `http`, `mutualTLS`, `oauth2` or `openIdConnect`"),
    };
    Ok(Some(Suggestion { settings, comment, guess }))
}

fn suggest_for_google(
    name: &str,
    scheme: &Node,
    root: &Node,
    notes: &mut Vec<String>,
) -> Option<Suggestion> {
    match google::jwt(scheme, root.str_at("host")) {
        Ok(jwt) => Some(Suggestion {
            settings: Node::map([("jwt", Some(jwt))]),
            comment: "accepts the same tokens as ESPv2",
            guess: None,
        }),
        Err(cause) => {
            note_once(notes, format!("cannot convert the scheme `{}`: {cause}", excerpt(name)));
            None
        }
    }
}

fn jwt_provider(name: &str) -> Node {
    let variable = |suffix: &str| {
        let name = name.to_ascii_uppercase().replace(['-', '.'], "_");
        let start = if name.starts_with(|it: char| it.is_ascii_digit()) { "_" } else { "" };
        format!("${{env:{start}{name}_{suffix}}}")
    };
    let jwt = Node::map([
        ("issuer", Some(Node::text(&variable("ISSUER")))),
        ("audiences", Some(Node::texts(&[variable("AUDIENCE")]))),
    ]);
    Node::map([("jwt", Some(jwt))])
}

/// Gives the clients of JWTs a prefix if there is another scheme, and their users if that names
/// users too.
fn separate_names(schemes: &mut Schemes) {
    if schemes.len() < 2 {
        return;
    }
    let shares_users = schemes.values().filter(|scheme| !scheme.is_key).count() > 1;
    let mut by_issuer = BTreeMap::new();
    for Scheme { provider, suggestion, .. } in schemes.values_mut() {
        if let Some(suggestion) = suggestion
            && let Some(jwt) = suggestion.settings.get("jwt")
        {
            // Names have at most as many bytes as prefixes.
            let prefix = Node::text(&format!("{provider:.63}:"));
            let issuer = jwt.str_at("issuer").unwrap_or_default().to_owned();
            let prefix = by_issuer.entry(issuer).or_insert(prefix).clone();
            let user_prefix = shares_users.then(|| prefix.clone());
            let claims = [("user_prefix", user_prefix), ("client_prefix", Some(prefix))];
            if jwt.str_at("issuer").is_some_and(|issuer| issuer.starts_with("${")) {
                suggestion.comment =
                    "set both variables; providers of one issuer need the same prefixes";
            }
            let jwt = jwt.with(&[("claims", Some(Node::map(claims)))]);
            suggestion.settings = Node::map([("jwt", Some(jwt))]);
        }
    }
}

/// Every `api_key` provider accepts every key, so only a scope can keep other keys out.
/// `--provider` waives it, unless an operation has ever taken this kind of key and not another.
fn separate_keys(
    schemes: &mut Schemes,
    operations: &[Operation],
    record: &mut SchemeRecord,
    notes: &mut Vec<String>,
) {
    let keys = |names: &mut dyn Iterator<Item = &str>| -> BTreeSet<String> {
        let found = names.filter_map(|name| schemes.get(name)).filter(|scheme| scheme.is_key);
        found.map(|scheme| scheme.own_name.clone()).collect()
    };
    let all = keys(&mut schemes.keys().map(String::as_str));
    for operation in operations {
        let own = keys(&mut operation.demand.uses().map(|it| it.name.as_str()));
        if own != all {
            record.separate.extend(own);
        }
    }
    for (name, scheme) in schemes.iter_mut().filter(|(_, scheme)| scheme.is_key) {
        let (name, Scheme { own_name, provider, .. }) = (excerpt(name), &*scheme);
        let needs_own_scope = scheme.suggestion.is_some() || record.separate.contains(own_name);
        let note = if needs_own_scope {
            format!(
                "keys for `{name}` need a scope: `tollgate keys create --client NAME --scope \
                 {own_name}`"
            )
        } else {
            format!("every credential that `{provider}` accepts counts as a key for `{name}`")
        };
        note_once(notes, note);
        scheme.needs_own_scope = needs_own_scope;
    }
}
