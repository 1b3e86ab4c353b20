//! API keys and revocations over gRPC: converts messages to and from the JSON API's types.
//!
//! A feature that restricts or filters keys has a method of its own. A node refuses an unknown method,
//! but ignores an unknown field: it would leave a key unrestricted, or list all as unused.

use tollgate_admin_api::op::{self, RequestedStatus};
use tollgate_admin_api::view::{KeyIssued, KeyRow, RevocationChanged};
use tollgate_auth::KeyStatus;
use tollgate_proto::v1::{
    self, ApiKey, ApiKeyIssued, ApiKeyStatus, CreateApiKeyRequest, ForgetApiKeyRequest,
    GetApiKeyRequest, ListApiKeysRequest, ListApiKeysResponse, ListUnusedApiKeysRequest,
    Revocation, RevokeTokensRequest, RotateApiKeyRequest, SetApiKeyNetworksRequest,
    UpdateApiKeyLabelsRequest, UpdateApiKeyRequest,
};

use super::{RpcResult, count};
use crate::api::Api;
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle as _, ROWS_DEFAULT, non_empty};

pub(super) async fn list(
    api: &Api,
    call: &Call,
    message: ListApiKeysRequest,
) -> RpcResult<ListApiKeysResponse> {
    page(api, call, message, 0).await
}

pub(super) async fn list_unused(
    api: &Api,
    call: &Call,
    message: ListUnusedApiKeysRequest,
) -> RpcResult<ListApiKeysResponse> {
    if message.unused_seconds == 0 {
        let message = "`unused_seconds` is required; `ListApiKeys` lists all keys";
        return Err(ApiError::bad_request(message).into());
    }
    page(api, call, message.list.unwrap_or_default(), message.unused_seconds).await
}

async fn page(
    api: &Api,
    call: &Call,
    message: ListApiKeysRequest,
    unused_seconds: u32,
) -> RpcResult<ListApiKeysResponse> {
    let limit = count(message.page_size, ROWS_DEFAULT, "page_size")?;
    let op = op::ListKeys {
        client: non_empty(message.client),
        contains: non_empty(message.contains),
        status: status(message.status)?.map(|it| KeyStatus::from(it).name().to_owned()),
        unused_seconds: unused_seconds as usize,
        old_pepper: false,
        after: non_empty(message.page_token),
        limit,
    };
    let page = api.keys().handle(op, call).await?;
    Ok(ListApiKeysResponse {
        keys: page.keys.into_iter().map(key).collect(),
        next_page_token: page.next.unwrap_or_default(),
        warnings: page.warnings,
    })
}

pub(super) async fn show(api: &Api, call: &Call, message: GetApiKeyRequest) -> RpcResult<ApiKey> {
    Ok(key(api.keys().handle(op::ShowKey { id: message.id }, call).await?))
}

pub(super) async fn create(
    api: &Api,
    call: &Call,
    message: CreateApiKeyRequest,
) -> RpcResult<ApiKeyIssued> {
    let body = op::CreateKeyRequest {
        client: message.client,
        name: message.name,
        user: message.user,
        tier: message.tier,
        roles: message.roles,
        scopes: message.scopes,
        limits: message.limits,
        expires_seconds: message.expires_seconds,
        idempotency_key: message.idempotency_key,
        ..Default::default()
    };
    Ok(issued(api.keys().handle(op::CreateKey { dry_run: message.dry_run, body }, call).await?))
}

pub(super) async fn rotate(
    api: &Api,
    call: &Call,
    message: RotateApiKeyRequest,
) -> RpcResult<ApiKeyIssued> {
    let RotateApiKeyRequest { id, overlap_seconds, dry_run, idempotency_key } = message;
    let body = op::RotateKeyRequest { overlap_seconds, idempotency_key };
    Ok(issued(api.keys().handle(op::RotateKey { id, dry_run, body }, call).await?))
}

pub(super) async fn update(
    api: &Api,
    call: &Call,
    message: UpdateApiKeyRequest,
) -> RpcResult<ApiKey> {
    let body = op::UpdateKeyRequest {
        name: message.name,
        tier: message.tier,
        roles: message.roles.map(|roles| roles.texts),
        scopes: message.scopes.map(|scopes| scopes.texts),
        limits: message.limits.map(|limits| limits.rates),
        expires_seconds: message.expires_seconds,
        status: status(message.status)?,
        ..Default::default()
    };
    change(api, call, op::ChangeKey { id: message.id, dry_run: message.dry_run, body }).await
}

pub(super) async fn update_labels(
    api: &Api,
    call: &Call,
    message: UpdateApiKeyLabelsRequest,
) -> RpcResult<ApiKey> {
    let UpdateApiKeyLabelsRequest { id, labels, dry_run } = message;
    let labels = labels.into_iter().map(|(name, value)| (name, Some(value))).collect();
    let body = op::UpdateKeyRequest { labels, ..Default::default() };
    change(api, call, op::ChangeKey { id, dry_run, body }).await
}

pub(super) async fn set_networks(
    api: &Api,
    call: &Call,
    message: SetApiKeyNetworksRequest,
) -> RpcResult<ApiKey> {
    let SetApiKeyNetworksRequest { id, allow_from, dry_run } = message;
    let body = op::UpdateKeyRequest { allow_from: Some(allow_from), ..Default::default() };
    change(api, call, op::ChangeKey { id, dry_run, body }).await
}

async fn change(api: &Api, call: &Call, op: op::ChangeKey) -> RpcResult<ApiKey> {
    let changed = api.keys().handle(op, call).await?;
    Ok(key(changed.after.unwrap_or(changed.before)))
}

pub(super) async fn delete(
    api: &Api,
    call: &Call,
    message: ForgetApiKeyRequest,
) -> RpcResult<ApiKey> {
    let ForgetApiKeyRequest { id, dry_run } = message;
    Ok(key(api.keys().handle(op::ForgetKey { id, dry_run }, call).await?.before))
}

pub(super) async fn revoke(
    api: &Api,
    call: &Call,
    message: RevokeTokensRequest,
) -> RpcResult<Revocation> {
    let body = op::RevokeRequest {
        issuer: message.issuer,
        token: message.token,
        user: message.user,
        issued_before: message.issued_before,
        expires_seconds: message.expires_seconds,
    };
    let RevocationChanged { revocation: row, warnings, .. } =
        api.revocations().handle(op::Revoke { dry_run: message.dry_run, body }, call).await?;
    Ok(Revocation {
        issuer: row.issuer,
        token: row.token.unwrap_or_default(),
        user: row.user.unwrap_or_default(),
        issued_before: row.issued_before.unwrap_or_default(),
        ends_at: row.ends_at.unwrap_or_default(),
        warnings,
    })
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
        labels: row.labels,
        allow_from: row.allow_from,
        last_used_at: row.last_used_at.unwrap_or_default(),
        never_used: row.is_never_used,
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
