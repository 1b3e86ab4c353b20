//! API keys and revocations over gRPC: converts messages to and from the JSON API's types.

use std::collections::BTreeMap;

use tollgate_admin_api::view::{KeyIssued, KeyRow, RevocationChanged};
use tollgate_auth::KeyStatus;
use tollgate_config::Rate;
use tollgate_proto::v1::{
    self, ApiKey, ApiKeyIssued, ApiKeyStatus, CreateApiKeyRequest, ForgetApiKeyRequest,
    ListApiKeysRequest, ListApiKeysResponse, Revocation, RevokeTokensRequest, RotateApiKeyRequest,
    UpdateApiKeyRequest,
};
use tollgate_registry::access::Actor;

use crate::api::Api;
use crate::error::ApiError;
use crate::keys::{
    CreateKeyRequest, KeyFilter, RequestedStatus, RotateKeyRequest, UpdateKeyRequest,
};
use crate::revocations;

impl Api {
    pub(crate) fn grpc_list_keys(
        &self,
        message: ListApiKeysRequest,
        count: usize,
    ) -> Result<ListApiKeysResponse, ApiError> {
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let filter = KeyFilter {
            client: text(message.client),
            contains: text(message.contains),
            status: status(message.status)?.map(KeyStatus::from),
            after: text(message.page_token),
            count,
        };
        let page = self.list(&filter);
        Ok(ListApiKeysResponse {
            keys: page.keys.into_iter().map(key).collect(),
            next_page_token: page.next.unwrap_or_default(),
        })
    }

    pub(crate) async fn grpc_create_key(
        &self,
        actor: &Actor,
        message: CreateApiKeyRequest,
    ) -> Result<ApiKeyIssued, ApiError> {
        let request = CreateKeyRequest {
            client: message.client,
            name: message.name,
            user: message.user,
            tier: message.tier,
            roles: message.roles,
            scopes: message.scopes,
            limits: rates(message.limits)?,
            expires_seconds: message.expires_seconds,
        };
        self.issue_key(actor, request, message.dry_run).await.map(issued)
    }

    pub(crate) async fn grpc_rotate_key(
        &self,
        actor: &Actor,
        message: RotateApiKeyRequest,
    ) -> Result<ApiKeyIssued, ApiError> {
        let RotateApiKeyRequest { id, overlap_seconds, dry_run } = message;
        let request = RotateKeyRequest { overlap_seconds };
        self.rotate(actor, &id, request, dry_run).await.map(issued)
    }

    pub(crate) async fn grpc_update_key(
        &self,
        actor: &Actor,
        message: UpdateApiKeyRequest,
    ) -> Result<ApiKey, ApiError> {
        let request = UpdateKeyRequest {
            name: message.name,
            tier: message.tier,
            roles: message.roles.map(|roles| roles.texts),
            scopes: message.scopes.map(|scopes| scopes.texts),
            limits: message.limits.map(|limits| rates(limits.rates)).transpose()?,
            expires_seconds: message.expires_seconds,
            status: status(message.status)?,
        };
        let changed = self.update(actor, &message.id, request, message.dry_run).await?;
        Ok(key(changed.after.unwrap_or(changed.before)))
    }

    pub(crate) async fn grpc_delete_key(
        &self,
        actor: &Actor,
        message: ForgetApiKeyRequest,
    ) -> Result<ApiKey, ApiError> {
        let ForgetApiKeyRequest { id, dry_run } = message;
        Ok(key(self.delete_key(actor, &id, dry_run).await?.before))
    }

    pub(crate) async fn grpc_revoke(
        &self,
        actor: &Actor,
        message: RevokeTokensRequest,
    ) -> Result<Revocation, ApiError> {
        let request = revocations::RevokeRequest {
            issuer: message.issuer,
            token: message.token,
            user: message.user,
            issued_before: message.issued_before,
            expires_seconds: message.expires_seconds,
        };
        let RevocationChanged { revocation: row, warnings, .. } =
            self.apply_revocation(actor, request, message.dry_run).await?;
        Ok(Revocation {
            issuer: row.issuer,
            token: row.token.unwrap_or_default(),
            user: row.user.unwrap_or_default(),
            issued_before: row.issued_before.unwrap_or_default(),
            ends_at: row.ends_at.unwrap_or_default(),
            warnings,
        })
    }
}

fn rates(texts: BTreeMap<String, String>) -> Result<BTreeMap<String, Rate>, ApiError> {
    let rate = |(limit, text): (String, String)| {
        let rate = Rate::parse(&text).ok_or_else(|| {
            ApiError::bad_request(format!("`limits.{limit}` is a rate such as 600/m"))
        });
        Ok((limit, rate?))
    };
    texts.into_iter().map(rate).collect()
}

fn status(number: i32) -> Result<Option<RequestedStatus>, ApiError> {
    match ApiKeyStatus::try_from(number) {
        Ok(ApiKeyStatus::Unspecified) => Ok(None),
        Ok(ApiKeyStatus::Active) => Ok(Some(RequestedStatus::Active)),
        Ok(ApiKeyStatus::Suspended) => Ok(Some(RequestedStatus::Suspended)),
        Ok(ApiKeyStatus::Revoked) => Ok(Some(RequestedStatus::Revoked)),
        Err(_) => Err(ApiError::bad_request(format!("`status`: there is no status {number}"))),
    }
}

pub(crate) fn key(row: KeyRow) -> ApiKey {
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
    }
}
