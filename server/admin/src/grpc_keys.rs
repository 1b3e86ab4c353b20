//! API keys and revocations over gRPC: messages to what the JSON API is asked, and its answers to messages.

use std::collections::BTreeMap;

use tollgate_api::view::{KeyIssued, KeyRow};
use tollgate_auth::KeyStatus;
use tollgate_config::Rate;
use tollgate_proto::v1::{
    self, ApiKey, ApiKeyIssued, ApiKeyStatus, CreateApiKeyRequest, ForgetApiKeyRequest,
    ListApiKeysRequest, ListApiKeysResponse, Revocation, RevokeTokensRequest, RotateApiKeyRequest,
    UpdateApiKeyRequest,
};
use tollgate_registry::access::Who;

use super::api::{Api, Refused};
use super::keys::{Asked, ChangeAsked, Listed, RotationAsked, StatusAsked};
use super::revocations;

impl Api {
    pub(super) fn list_messages(
        &self,
        message: ListApiKeysRequest,
        count: usize,
    ) -> Result<ListApiKeysResponse, Refused> {
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let listed = Listed {
            client: text(message.client),
            contains: text(message.contains),
            status: status(message.status)?.map(KeyStatus::from),
            after: text(message.page_token),
            count,
        };
        let page = self.list(&listed);
        Ok(ListApiKeysResponse {
            keys: page.keys.into_iter().map(key).collect(),
            next_page_token: page.next.unwrap_or_default(),
        })
    }

    pub(super) async fn create_message(
        &self,
        who: &Who,
        message: CreateApiKeyRequest,
    ) -> Result<ApiKeyIssued, Refused> {
        let asked = Asked {
            client: message.client,
            name: message.name,
            user: message.user,
            tier: message.tier,
            roles: message.roles,
            scopes: message.scopes,
            limits: rates(message.limits)?,
            expires_seconds: message.expires_seconds,
        };
        self.issue_key(who, asked, message.dry_run).await.map(issued)
    }

    pub(super) async fn rotate_message(
        &self,
        who: &Who,
        message: RotateApiKeyRequest,
    ) -> Result<ApiKeyIssued, Refused> {
        let RotateApiKeyRequest { id, overlap_seconds, dry_run } = message;
        let asked = RotationAsked { overlap_seconds };
        self.rotate(who, &id, asked, dry_run).await.map(issued)
    }

    pub(super) async fn update_message(
        &self,
        who: &Who,
        message: UpdateApiKeyRequest,
    ) -> Result<ApiKey, Refused> {
        let asked = ChangeAsked {
            name: message.name,
            tier: message.tier,
            roles: message.roles.map(|roles| roles.texts),
            scopes: message.scopes.map(|scopes| scopes.texts),
            limits: message.limits.map(|limits| rates(limits.rates)).transpose()?,
            expires_seconds: message.expires_seconds,
            status: status(message.status)?,
        };
        let changed = self.update(who, &message.id, asked, message.dry_run).await?;
        Ok(key(changed.after.unwrap_or(changed.before)))
    }

    pub(super) async fn forget_message(
        &self,
        who: &Who,
        message: ForgetApiKeyRequest,
    ) -> Result<ApiKey, Refused> {
        let ForgetApiKeyRequest { id, dry_run } = message;
        Ok(key(self.forget_key(who, &id, dry_run).await?.before))
    }

    pub(super) async fn revoke_message(
        &self,
        who: &Who,
        message: RevokeTokensRequest,
    ) -> Result<Revocation, Refused> {
        let asked = revocations::Asked {
            issuer: message.issuer,
            token: message.token,
            user: message.user,
            issued_before: message.issued_before,
            expires_seconds: message.expires_seconds,
        };
        let row = self.take_back(who, asked, message.dry_run).await?.revocation;
        Ok(Revocation {
            issuer: row.issuer,
            token: row.token.unwrap_or_default(),
            user: row.user.unwrap_or_default(),
            issued_before: row.issued_before.unwrap_or_default(),
            ends_at: row.ends_at.unwrap_or_default(),
        })
    }
}

fn rates(texts: BTreeMap<String, String>) -> Result<BTreeMap<String, Rate>, Refused> {
    let rate = |(limit, text): (String, String)| {
        let rate = Rate::parse(&text).ok_or_else(|| {
            Refused::bad_request(format!("`limits.{limit}` is a rate such as 600/m"))
        });
        Ok((limit, rate?))
    };
    texts.into_iter().map(rate).collect()
}

fn status(number: i32) -> Result<Option<StatusAsked>, Refused> {
    match ApiKeyStatus::try_from(number) {
        Ok(ApiKeyStatus::Unspecified) => Ok(None),
        Ok(ApiKeyStatus::Active) => Ok(Some(StatusAsked::Active)),
        Ok(ApiKeyStatus::Suspended) => Ok(Some(StatusAsked::Suspended)),
        Ok(ApiKeyStatus::Revoked) => Ok(Some(StatusAsked::Revoked)),
        Err(_) => Err(Refused::bad_request(format!("`status`: there is no status {number}"))),
    }
}

pub(super) fn key(row: KeyRow) -> ApiKey {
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
