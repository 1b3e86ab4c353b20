// Labels for the codes of the admin API. A code without a label is shown as words.

import { capitalize, words } from "./format.js";

export const API_NAMES = {
  rls: "Envoy rate limits",
  json: "Rate limits over HTTP",
  native: "Decision API",
  ext_authz: "External authorization",
  ext_proc: "External processing",
  forward_auth: "Forward auth",
  authorize: "Authorize",
  edge: "Edge proxy",
};

/** @type {Record<string, string>} */
const STATES = {
  allow: "Allowed",
  deny: "Denied",
  shadow: "Would deny",
  closed: "Healthy",
  open: "Circuit open",
  half_open: "Circuit half-open",
  down: "Health check failing",
  idle: "Not started",
  known: "Valid",
  warn: "Warning",
};

/** The reasons of decisions, as in docs/reference/errors.md. Some codes have two causes. @type {Record<string, string>} */
export const REASONS = {
  algorithm: "JWT algorithm not allowed",
  ambiguous_value: "conflicting values for a limit's key",
  audience: "token audience not allowed",
  backslash: "backslash in the path",
  binding_mismatch: "token is bound to another client certificate",
  binding_without_certificate: "token requires a client certificate",
  blocked: "caller is blocked",
  certificate_name_control: "control character in the client certificate's name",
  certificate_name_too_long: "client certificate name too long",
  certificate_not_base64: "Client-Cert header is not base64",
  certificate_not_trusted: "client certificate not trusted",
  certificate_not_utf8: "client certificate header is not UTF-8",
  certificate_not_x509: "invalid client certificate",
  certificate_repeated: "duplicate Client-Cert header",
  certificate_too_long: "client certificate header too long",
  certificate_without_name: "client certificate has no name",
  certificate_xfcc: "malformed X-Forwarded-Client-Cert header",
  client: "token client not allowed",
  client_ip: "client address not allowed",
  client_provider: "client's record does not accept this provider",
  client_suspended: "client suspended",
  clocks_disagree: "clocks disagree on the time",
  control_character: "control character or space in the path",
  credential_in_query: "credential must be in a header, not the query",
  deadline_exceeded: "deadline exceeded",
  deep: "JWT nested too deeply",
  early: "token not valid yet",
  empty_segment: "“..” after an empty path segment",
  encoded_slash: "encoded slash in the path",
  encoded_twice: "double-encoded path",
  encoding: "invalid encoding in the path or JWT",
  encrypted: "encrypted JWTs are not supported",
  edge_route: "route is only for the edge",
  end_not_reported: "proxy does not report the end of requests",
  expired: "token expired",
  expired_key: "API key expired",
  extension: "unsupported JWT header extension",
  failed: "policy evaluation failed",
  failed_before: "too many failed authentications",
  feature_level: "feature level of the cluster too low",
  foreign_token: "token belongs to another issuer",
  form: "credential is not a JWT",
  fragment: "fragment in the request target",
  header_name: "invalid header name",
  header_twice: "duplicate forwarding header",
  host: "missing or invalid host",
  inactive_token: "token not active",
  internal: "internal error",
  introspection_failed: "issuer or service did not answer",
  introspection_throttled: "too many unknown tokens",
  invalid_cost: "invalid cost",
  invalid_value: "unreadable value for a limit's key",
  issuer: "JWT has no valid issuer",
  json: "invalid JSON",
  keys_not_fetched: "JWKS not fetched yet",
  keys_not_refreshed: "JWKS refresh failed",
  keys_too_old: "JWKS out of date",
  large: "JWT has too many fields",
  disk_fault: "cannot write to the disk",
  ledger_full: "counter store full",
  lifetime: "JWT lifetime too long",
  limit: "rate limit exceeded",
  long: "credential too long",
  member: "invalid token claim or header parameter",
  missing: "policy reads a missing claim or header",
  missing_claim: "required token claim missing",
  missing_value: "no value for a limit's key",
  named_in_connection: "Connection header names an identity header",
  needs_reservation: "concurrency limit needs a reservation",
  no_attributes: "Envoy sent no request attributes",
  no_host: "proxy sent no host header",
  no_http_request: "Envoy sent no HTTP request",
  no_leader: "no reachable cluster leader",
  no_limit: "no limit applies",
  no_method: "proxy sent no X-Forwarded-Method",
  no_node: "agent cannot reach a node",
  no_provider: "internal error (unknown provider)",
  no_room: "request memory exhausted",
  no_route: "no route matches",
  no_session: "service names no caller",
  no_uri: "proxy sent no X-Forwarded-Uri",
  not_a_path: "request target is not a path",
  not_access_token: "not an access token",
  not_ascii: "non-ASCII character in the path",
  not_bool: "policy did not return a boolean",
  ambiguous_route: "request resembles another route",
  unread_form: "form may override the method",
  not_recheckable: "allowed by an older node",
  proxy_refused: "proxy has no valid token",
  not_canonical: "path is not normalized",
  not_configured: "edge has no decision service",
  not_judged: "internal error (no decision)",
  not_loaded: "no configuration loaded",
  nothing_shown: "no credential was sent",
  other_issuer: "issuer named another issuer",
  other_route: "path matches routes ambiguously",
  overloaded: "cluster overloaded",
  panic: "internal error (panic)",
  policy: "denied by the route's policy",
  removed: "node was removed from the cluster",
  repeated_member: "duplicate field in the JWT",
  reservations_full: "too many open reservations",
  reserved_header: "client sent a reserved header",
  revoked: "token revoked",
  revoked_key: "API key revoked",
  route: "route denies all requests",
  route_mismatch: "edge and node have different routes",
  scope: "required scope missing",
  service_forbidden: "denied by the service",
  service_unauthenticated: "service asks for a login",
  semicolon: "semicolon in the path",
  several_credentials: "more than one credential was sent",
  signature: "invalid JWT signature",
  stale_keys: "node's API keys are out of date",
  stale_revocations: "node's revocations are out of date",
  suspended_key: "API key suspended",
  tenant: "JWT tenant not allowed",
  timed_out: "cluster timed out",
  too_costly: "policy exceeded its evaluation budget",
  too_long_for_service: "request too long for the service",
  type: "JWT type not allowed, or type error in the policy",
  undecided: "edge cannot reach a node",
  unknown_date: "clocks disagree on the date",
  unknown_domain: "unknown rate-limit domain",
  unknown_issuer: "unknown JWT issuer",
  unknown_key: "unknown API key or JWT signing key",
  unknown_route: "proxy named an unknown route",
  unreadable: "malformed authorization request or response",
  unreadable_credential: "invalid character in the credential",
  unreadable_header: "forwarding header is not UTF-8",
  unsupported_binding: "unsupported token binding",
  untyped_token: "issuer named no token type",
  unusable_claim: "token claim cannot be used for a limit",
  value_unavailable: "proxy did not supply the body",
};

/** @param {string} code */
export function stateLabel(code) {
  return STATES[code] ?? capitalize(words(code));
}

/** @param {string} code */
export function reasonLabel(code) {
  return REASONS[code] ?? words(code);
}

/** A session's `who`, such as `dashboard:1000` or `token:ID:NAME`. @param {string} who */
export function callerLabel(who) {
  return who
    .replace(/^(socket|dashboard):/, "uid ")
    .replace(/^certificate:/, "certificate ")
    .replace(/^token:(\w+):(.*)/, "$2 (token $1)");
}

/** A log line in which the number in `who` is marked as a user ID. @param {string} text */
export function eventText(text) {
  return text.replace(/ who=(socket|dashboard):(?=\d)/, " who=$1:uid:");
}
