//! API keys and revocations over gRPC: converts messages to and from the JSON API's types.

use std::collections::BTreeMap;

use tollgate_admin_api::view::{KeyIssued, KeyRow, RevocationChanged};
use tollgate_auth::KeyStatus;
use tollgate_config::{KeyQuotaText, excerpt};
use tollgate_proto::v1::{
    self, ApiKey, ApiKeyIssued, ApiKeyStatus, CreateApiKeyRequest, ForgetApiKeyRequest,
    GetApiKeyRequest, ListApiKeysRequest, ListApiKeysResponse, Revocation, RevokeTokensRequest,
    RotateApiKeyRequest, UpdateApiKeyRequest,
};
use tollgate_registry::access::Actor;
use tonic::Request;

use super::{RpcResult, count};
use crate::api::Api;
use crate::error::{ApiError, ApiResult};
use crate::keys::{
    CreateKeyRequest, KeyFilter, RequestedStatus, RotateKeyRequest, UpdateKeyRequest,
};
use crate::request::{ROWS_DEFAULT, Write, non_empty};
use crate::revocations;

pub(super) fn list(api: &Api, message: ListApiKeysRequest) -> RpcResult<ListApiKeysResponse> {
    let count = count(message.page_size, ROWS_DEFAULT, "page_size")?;
    let filter = KeyFilter {
        client: non_empty(message.client),
        contains: non_empty(message.contains),
        status: status(message.status)?.map(KeyStatus::from),
        after: non_empty(message.page_token),
        count,
    };
    let page = api.keys().list(&filter);
    Ok(ListApiKeysResponse {
        keys: page.keys.into_iter().map(key).collect(),
        next_page_token: page.next.unwrap_or_default(),
    })
}

pub(super) fn show(api: &Api, message: &GetApiKeyRequest) -> RpcResult<ApiKey> {
    Ok(key(api.keys().show(&message.id)?))
}

pub(super) async fn create(
    api: &Api,
    actor: &Actor,
    call: Request<CreateApiKeyRequest>,
) -> RpcResult<ApiKeyIssued> {
    let (metadata, _, message) = call.into_parts();
    let request = CreateKeyRequest {
        client: message.client,
        name: message.name,
        user: message.user,
        tier: message.tier,
        roles: message.roles,
        scopes: message.scopes,
        limits: rates(message.limits)?,
        expires_seconds: message.expires_seconds,
        idempotency_key: message.idempotency_key,
    };
    let write = Write { actor, dry_run: message.dry_run };
    Ok(issued(api.keys().create(write, &metadata.into_headers(), request).await?))
}

pub(super) async fn rotate(
    api: &Api,
    actor: &Actor,
    call: Request<RotateApiKeyRequest>,
) -> RpcResult<ApiKeyIssued> {
    let (metadata, _, message) = call.into_parts();
    let RotateApiKeyRequest { id, overlap_seconds, dry_run, idempotency_key } = message;
    let request = RotateKeyRequest { overlap_seconds, idempotency_key };
    let write = Write { actor, dry_run };
    Ok(issued(api.keys().rotate(write, &metadata.into_headers(), &id, request).await?))
}

pub(super) async fn update(
    api: &Api,
    actor: &Actor,
    message: UpdateApiKeyRequest,
) -> RpcResult<ApiKey> {
    let request = UpdateKeyRequest {
        name: message.name,
        tier: message.tier,
        roles: message.roles.map(|roles| roles.texts),
        scopes: message.scopes.map(|scopes| scopes.texts),
        limits: message.limits.map(|limits| rates(limits.rates)).transpose()?,
        expires_seconds: message.expires_seconds,
        status: status(message.status)?,
    };
    let write = Write { actor, dry_run: message.dry_run };
    let changed = api.keys().update(write, &message.id, request).await?;
    Ok(key(changed.after.unwrap_or(changed.before)))
}

pub(super) async fn delete(
    api: &Api,
    actor: &Actor,
    message: ForgetApiKeyRequest,
) -> RpcResult<ApiKey> {
    let ForgetApiKeyRequest { id, dry_run } = message;
    Ok(key(api.keys().delete(Write { actor, dry_run }, &id).await?.before))
}

pub(super) async fn revoke(
    api: &Api,
    actor: &Actor,
    message: RevokeTokensRequest,
) -> RpcResult<Revocation> {
    let request = revocations::RevokeRequest {
        issuer: message.issuer,
        token: message.token,
        user: message.user,
        issued_before: message.issued_before,
        expires_seconds: message.expires_seconds,
    };
    let RevocationChanged { revocation: row, warnings, .. } =
        api.revocations().create(Write { actor, dry_run: message.dry_run }, request).await?;
    Ok(Revocation {
        issuer: row.issuer,
        token: row.token.unwrap_or_default(),
        user: row.user.unwrap_or_default(),
        issued_before: row.issued_before.unwrap_or_default(),
        ends_at: row.ends_at.unwrap_or_default(),
        warnings,
    })
}

fn rates(texts: BTreeMap<String, String>) -> ApiResult<BTreeMap<String, KeyQuotaText>> {
    let rate = |(limit, text): (String, String)| {
        let rate = text.parse::<KeyQuotaText>().map_err(|message| {
            ApiError::bad_request(message).at(&format!("limits.{}", excerpt(&limit)))
        });
        Ok((limit, rate?))
    };
    texts.into_iter().map(rate).collect()
}

fn status(number: i32) -> ApiResult<Option<RequestedStatus>> {
    match ApiKeyStatus::try_from(number) {
        Ok(ApiKeyStatus::Unspecified) => Ok(None),
        Ok(ApiKeyStatus::Active) => Ok(Some(RequestedStatus::Active)),
        Ok(ApiKeyStatus::Suspended) => Ok(Some(RequestedStatus::Suspended)),
        Ok(ApiKeyStatus::Revoked) => Ok(Some(RequestedStatus::Revoked)),
        Err(_) => Err(ApiError::bad_request(format!(
            "invalid `status` {number}: expected a value of `ApiKeyStatus`"
        ))),
    }
}

fn key(row: KeyRow) -> ApiKey {
    let status = match row.status.as_str() {
        "active" => ApiKeyStatus::Active,
        "suspended" => ApiKeyStatus::Suspended,
        _ => ApiKeyStatus::Revoked,
    };
    v1::ApiKey {
        id: row.id,
        name: row.name,
        client: row.client,
        user: row.user.unwrap_or_default(),
        tier: row.tier.unwrap_or_default(),
        roles: row.roles,
        scopes: row.scopes,
        limits: row.limits,
        status: status.into(),
        created_at: row.created_at,
        expires_at: row.expires_at.unwrap_or_default(),
        expired: row.is_expired,
        warnings: row.warnings,
    }
}

fn issued(issued: KeyIssued) -> ApiKeyIssued {
    ApiKeyIssued {
        api_key: Some(key(issued.issued)),
        key: issued.key.unwrap_or_default(),
        ends_with_node: issued.end_with_node,
        repeated: issued.repeated,
    }
}
