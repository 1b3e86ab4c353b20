//! Converts a caller's identity to what operators see of it, and back for `explain`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_admin_api::view::CallerView;
use tollgate_auth::{Identity, QuotaOverride};
use tollgate_config::{KeyQuotaText, excerpt};

use crate::error::{ApiError, ApiResult};

pub(crate) fn view(identity: &Identity) -> CallerView {
    let text = |text: &Option<Box<str>>| text.as_deref().map(str::to_owned);
    CallerView {
        provider: Some(identity.provider.to_string()),
        user: text(&identity.user),
        client: text(&identity.client),
        tier: text(&identity.tier),
        roles: texts(&identity.roles),
        scopes: texts(&identity.scopes),
        limits: rates(&identity.overrides),
        labels: identity.labels.as_deref().cloned().unwrap_or_default(),
    }
}

pub(crate) fn texts(texts: &[Box<str>]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}

/// Quota overrides as rates such as `600/m`, by the name of their limit.
pub(crate) fn rates(overrides: &[QuotaOverride]) -> BTreeMap<String, String> {
    let rate = |own: &QuotaOverride| KeyQuotaText(own.quota).to_string();
    overrides.iter().map(|own| (own.limit.to_string(), rate(own))).collect()
}

/// The identity that an operator describes.
pub(crate) fn identity(caller: &CallerView) -> ApiResult<Identity> {
    let text = |text: &Option<String>| text.as_deref().filter(|it| !it.is_empty()).map(Box::from);
    let texts = |texts: &[String]| texts.iter().map(|text| text.as_str().into()).collect();
    let quota = |(limit, text): (&String, &String)| {
        let KeyQuotaText(quota) = text.parse().map_err(|message: String| {
            ApiError::bad_request(message).at(&format!("caller.limits.{}", excerpt(limit)))
        })?;
        Ok(QuotaOverride { limit: limit.as_str().into(), quota })
    };
    Ok(Identity {
        provider: caller.provider.as_deref().unwrap_or_default().into(),
        user: text(&caller.user),
        client: text(&caller.client),
        tier: text(&caller.tier),
        roles: texts(&caller.roles),
        scopes: texts(&caller.scopes),
        overrides: caller.limits.iter().map(quota).collect::<ApiResult<_>>()?,
        labels: (!caller.labels.is_empty()).then(|| Arc::new(caller.labels.clone())),
        ..Identity::default()
    })
}
