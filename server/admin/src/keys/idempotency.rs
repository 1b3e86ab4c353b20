//! Creates or rotates an API key at most once for each idempotency key.

use std::collections::BTreeMap;
use std::time::Duration;

use http::HeaderMap;
use http::header::AUTHORIZATION;
use serde_json::{Value, json};
use tollgate_admin_api::op::{self, CreateKeyRequest};
use tollgate_admin_api::view::KeyIssued;
use tollgate_auth::minted::MintedToken;
use tollgate_proto::v1;
use tollgate_registry::{IdempotentIssue, IssuedKey};

use super::request::parse_quota;
use super::{KeyHandler, OVERLAP_DEFAULT};
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, Write};

/// The shortest idempotency key that alone protects a secret: a UUID's hexadecimal digits.
const UNGUESSABLE_BYTES_MIN: usize = 32;

impl Handle<op::CreateKey> for KeyHandler<'_> {
    async fn handle(self, op: op::CreateKey, call: &Call) -> ApiResult<KeyIssued> {
        let write = call.write(op.dry_run);
        let mut request = op.body;
        let field = std::mem::take(&mut request.idempotency_key);
        let CreateKeyRequest {
            client,
            name,
            user,
            tier,
            roles,
            scopes,
            limits,
            labels,
            allow_from,
            expires_seconds,
            idempotency_key: _,
        } = &request;
        // Two spellings of one quota are the same request.
        let mut quotas = BTreeMap::new();
        for (name, text) in limits {
            quotas.insert(name, parse_quota(name, text)?.to_string());
        }
        let mut parameters =
            json!(["create", client, name, user, tier, roles, scopes, quotas, expires_seconds]);
        if !labels.is_empty() || !allow_from.is_empty() {
            parameters = json!([parameters, labels, allow_from]);
        }
        let issue = self.idempotent_call(&field, &call.headers, &parameters)?;
        self.once(write, issue.as_ref(), self.add(write, call.caller.role, issue.as_ref(), request))
            .await
    }
}

impl Handle<op::RotateKey> for KeyHandler<'_> {
    async fn handle(self, op: op::RotateKey, call: &Call) -> ApiResult<KeyIssued> {
        let write = call.write(op.dry_run);
        let op::RotateKey { id, body: request, .. } = &op;
        let overlap = request.overlap_seconds.map_or(OVERLAP_DEFAULT, Duration::from_secs);
        let parameters = json!(["rotate", id, overlap.as_secs()]);
        let issue = self.idempotent_call(&request.idempotency_key, &call.headers, &parameters)?;
        self.once(
            write,
            issue.as_ref(),
            self.replace_secret(write, call.caller.role, issue.as_ref(), id, overlap),
        )
        .await
    }
}

impl KeyHandler<'_> {
    /// Receipts store the hash of `parameters`, so their form must not change between versions.
    fn idempotent_call(
        &self,
        field: &str,
        headers: &HeaderMap,
        parameters: &Value,
    ) -> ApiResult<Option<IdempotentIssue>> {
        let Some(key) = idempotency_key(field, headers)? else { return Ok(None) };
        let token = token_secret(headers);
        let has_pepper = self.decider.active().authorization.issuing.peppers.has_any();
        if token.is_none() && !has_pepper && key.len() < UNGUESSABLE_BYTES_MIN {
            return Err(ApiError::bad_request(format!(
                "without an admin token or a pepper, the idempotency key must have at least \
                 {UNGUESSABLE_BYTES_MIN} characters, because it protects the secret; use a random UUID"
            )));
        }
        Ok(Some(IdempotentIssue::new(key, token.unwrap_or_default(), &parameters.to_string())?))
    }

    /// Runs `attempt`, unless an earlier or a concurrent one has succeeded.
    async fn once(
        &self,
        Write { dry_run, .. }: Write<'_>,
        call: Option<&IdempotentIssue>,
        attempt: impl Future<Output = ApiResult<KeyIssued>>,
    ) -> ApiResult<KeyIssued> {
        let Some(call) = call else { return attempt.await };
        if let Some(earlier) = self.repeat(call, dry_run)? {
            return Ok(earlier);
        }
        if !dry_run {
            self.registry.sweep_receipts(call, self.decider.ledger().wall()).await;
        }
        attempt.await.or_else(|error| self.repeat(call, dry_run)?.ok_or(error))
    }

    fn repeat(&self, call: &IdempotentIssue, dry_run: bool) -> ApiResult<Option<KeyIssued>> {
        let now = self.decider.ledger().wall();
        let earlier =
            self.registry.issued_before(&self.decider.active().authorization.issuing, call, now)?;
        Ok(earlier.map(|IssuedKey { key, text }| KeyIssued {
            repeated: true,
            ..self.issued(self.row(&key, now), (!dry_run).then_some(text))
        }))
    }
}

/// The key in the body's field or in the header, which the IETF draft quotes and Stripe does not.
fn idempotency_key<'a>(field: &'a str, headers: &'a HeaderMap) -> ApiResult<Option<&'a str>> {
    let invalid = || ApiError::bad_request(v1::FieldErrorKind::InvalidKey.to_string());
    let mut key = field;
    for value in headers.get_all("idempotency-key") {
        let text = value.to_str().unwrap_or_default();
        let text = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
        if text.is_empty() {
            return Err(invalid());
        }
        if !key.is_empty() && key != text {
            return Err(ApiError::bad_request("the request has two idempotency keys; send one"));
        }
        key = text;
    }
    v1::idempotency_key(key).ok().ok_or_else(invalid)
}

/// The secret of the caller's admin token, which the listener has verified.
fn token_secret(headers: &HeaderMap) -> Option<&str> {
    let token = headers.get(AUTHORIZATION)?.to_str().ok()?.split_whitespace().next_back()?;
    Some(MintedToken::parse(token)?.secret)
}
