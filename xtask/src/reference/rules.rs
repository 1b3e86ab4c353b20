//! The ways in which the product constructs error codes, for each table of the page.
//!
//! A code that reaches its constructor through a variable needs a rule for its literal.

/// One way to construct a code.
pub(super) struct Rule {
    /// A path prefix.
    pub(super) scope: &'static str,
    pub(super) codes: Codes,
    /// A file, and a pattern with the `{status}` of these codes. `None` if each use has its own.
    pub(super) status: Option<(&'static str, &'static str)>,
}

pub(super) enum Codes {
    /// The matches of a pattern with `{code}`.
    Pattern(&'static str),
    /// The string literals that an enum's method returns, except those listed.
    Method(&'static str, &'static [&'static str]),
}

/// A function that takes a code, and the calls that pass it a variable.
pub(super) struct Constructor {
    pub(super) name: &'static str,
    /// A pattern for the arguments of a call that a rule matches.
    pub(super) arguments: &'static str,
    /// The file of each other call. Rules match its codes where their literals are.
    pub(super) indirect: &'static [&'static str],
}

pub(super) const DENIAL: &str = "auth/src/denial.rs";
pub(super) const DECIDE_ERROR: &str = "server/service/src/decide/error.rs";
pub(super) const CALL_ERROR: &str = "server/service/src/error.rs";
const AUTHORIZER: &str = "auth/src/authorizer/mod.rs";
const PATH_ERROR: &str = "core/src/path/mod.rs";
const AUTHORIZE: &str = "server/service/src/authorize/mod.rs";
const ENVOY: &str = "server/service/src/authorize/envoy.rs";
const FORWARD_AUTH: &str = "server/service/src/authorize/forward_auth.rs";
const REMOTE: &str = "server/edge-host/src/remote_decider.rs";
const FRAMING: &str = "edge/src/framing/error.rs";
const LIMITS: &str = "server/service/src/authorize/limits.rs";
const REQUEST_CONTEXT: &str = "edge/src/request_context.rs";
const HEAD: &str = "edge/src/framing/head.rs";
const TRANSFORM: &str = "edge/src/transform/mod.rs";
const RESPOND: &str = "server/service/src/respond.rs";
const API_ERROR: &str = "server/admin/src/error.rs";

const STATUS_AND_CODE: &str = r#"(StatusCode::{status}, "{code}""#;
const STRUCT: &str = r#"status: StatusCode::{status}, reason: "{code}""#;
const DENY_MALFORMED: &str = "fn deny_malformed(… Denial::new(DenialKind::{status}";
const FRAMING_MALFORMED: &str = "fn malformed(… status: {status}";
const KEY: &str = "CredentialError::Key(reason) => … DenialKind::{status}";
const POLICY: &str = "PolicyResult::Error(reason) => … DenialKind::{status}";

pub(super) const DENIAL_REASONS: &[Rule] = &[
    rule("", r#"Denial::new(DenialKind::{status}, "{code}""#),
    rule("auth/", r#"CredentialError::Malformed("{code}""#)
        .status(DENIAL, "CredentialError::Malformed(reason) => … DenialKind::{status}"),
    rule("auth/", r#"CredentialError::Refused("{code}""#)
        .status(DENIAL, "CredentialError::Refused(reason) => … DenialKind::{status}"),
    rule("auth/", r#"CredentialError::Suspended("{code}""#)
        .status(DENIAL, "CredentialError::Suspended(reason) => … DenialKind::{status}"),
    rule("auth/", r#"CredentialError::Key("{code}""#).status(DENIAL, KEY),
    rule("auth/src/api_key/", r#"refused("{code}""#).status(DENIAL, KEY),
    rule("auth/", r#"Unavailable("{code}""#)
        .status(DENIAL, "From<Unavailable> … DenialKind::{status}"),
    rule(AUTHORIZER, r#"NO_CREDENTIALS: &str = "{code}""#)
        .status(AUTHORIZER, "DenialKind::{status}, NO_CREDENTIALS"),
    rule(AUTHORIZER, r#"ok_or("{code}""#).status(AUTHORIZER, "fn find_rule(… DenialKind::{status}"),
    rule("auth/", r#"PolicyResult::Error("{code}""#).status(AUTHORIZER, POLICY),
    method("auth/src/policy/mod.rs", "EvalError::reason", &[]).status(AUTHORIZER, POLICY),
    method("auth/src/jwt/error.rs", "JwtError::reason", &[])
        .status(DENIAL, "CredentialError::Token(refused) => … DenialKind::{status}"),
    method(PATH_ERROR, "PathError::reason", &[])
        .status(AUTHORIZER, "DenialKind::{status}, ambiguous.reason()"),
    rule(ENVOY, r#"Err("{code}""#).status(AUTHORIZE, DENY_MALFORMED),
    rule(FORWARD_AUTH, r#"Err("{code}""#).status(AUTHORIZE, DENY_MALFORMED),
    rule(FORWARD_AUTH, r#"ok_or("{code}""#).status(AUTHORIZE, DENY_MALFORMED),
    rule(FORWARD_AUTH, r#"map_err(|_| "{code}""#).status(AUTHORIZE, DENY_MALFORMED),
    rule(REMOTE, r#"unavailable(request, "{code}""#)
        .status(REMOTE, "fn unavailable(… DenialKind::{status}"),
    // Authorization sends no idempotency key, and needs no permission.
    method(
        DECIDE_ERROR,
        "DecideError::reason",
        &[
            "idempotency_conflict",
            "idempotency_full",
            "permission_denied",
            "stale_tokens",
            "unauthenticated",
        ],
    )
    .status(LIMITS, "DenialKind::{status}, error.reason()"),
];

pub(super) const EDGE: &[Rule] = &[
    rule("edge/src/", STATUS_AND_CODE),
    rule("edge/src/", STRUCT),
    rule(FRAMING, r#"status: {status}, reason: "{code}""#),
    rule("edge/src/", r#"::malformed("{code}""#).status(FRAMING, FRAMING_MALFORMED),
    rule(HEAD, r#"=> "{code}""#).status(FRAMING, FRAMING_MALFORMED),
    rule("edge/src/response.rs", r#"record.reason = "{code}""#)
        .status("edge/src/response.rs", "CANCELLED: u16 = {status}"),
    method(PATH_ERROR, "PathError::reason", &[])
        .status(REQUEST_CONTEXT, "StatusCode::{status}, ambiguous.reason()"),
];

pub(super) const HTTP_LISTENER: &[Rule] = &[rule("server/service/src/", STATUS_AND_CODE)];

pub(super) const ADMIN: &[Rule] = &[
    rule("server/admin/src/", STATUS_AND_CODE),
    rule("server/admin/src/", STRUCT),
    rule("server/admin/src/", r#"::unavailable("{code}""#)
        .status(API_ERROR, "fn unavailable(… StatusCode::{status}"),
    rule("server/admin/src/", r#"::not_found("{code}""#)
        .status(API_ERROR, "fn not_found(… StatusCode::{status}"),
    rule("server/src/", STATUS_AND_CODE),
    rule(RESPOND, STATUS_AND_CODE),
    // `internal` and the errors of access have their own rules and statuses.
    method(
        DECIDE_ERROR,
        "DecideError::reason",
        &[
            "idempotency_conflict",
            "idempotency_full",
            "internal",
            "permission_denied",
            "stale_tokens",
            "unauthenticated",
        ],
    )
    .status(CALL_ERROR, "Self::Unavailable(_) => StatusCode::{status}"),
];

pub(super) const CONSTRUCTORS: &[Constructor] = &[
    Constructor {
        name: "Denial::new",
        arguments: r#"(DenialKind::{status}, "{code}""#,
        indirect: &[AUTHORIZER, AUTHORIZER, AUTHORIZER, AUTHORIZER, REMOTE, LIMITS, AUTHORIZE],
    },
    Constructor {
        name: "EdgeError::new",
        arguments: STATUS_AND_CODE,
        indirect: &["edge/src/compose/mod.rs", REQUEST_CONTEXT, TRANSFORM, TRANSFORM],
    },
    Constructor { name: "FramingError::malformed", arguments: r#"("{code}""#, indirect: &[HEAD] },
    Constructor { name: "ApiError::not_found", arguments: r#"("{code}""#, indirect: &[] },
    Constructor { name: "ApiError::unavailable", arguments: r#"("{code}""#, indirect: &[] },
    Constructor {
        name: "respond::error",
        arguments: STATUS_AND_CODE,
        indirect: &[
            API_ERROR,
            "server/admin/src/api.rs",
            "server/admin/src/listener/routes.rs",
            "server/service/src/http/decide.rs",
            "server/src/node/startup_listener.rs",
        ],
    },
];

const fn rule(scope: &'static str, pattern: &'static str) -> Rule {
    Rule { scope, codes: Codes::Pattern(pattern), status: None }
}

const fn method(scope: &'static str, name: &'static str, except: &'static [&'static str]) -> Rule {
    Rule { scope, codes: Codes::Method(name, except), status: None }
}

impl Rule {
    const fn status(self, path: &'static str, pattern: &'static str) -> Self {
        Self { status: Some((path, pattern)), ..self }
    }
}
