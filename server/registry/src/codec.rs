//! Encodes and decodes the values of records.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use tollgate_auth::{
    ApiKey, Client, KeyQuota, KeySecret, KeyStatus, PepperId, QuotaOverride, SecretHash,
    SecretOrigin,
};
use tollgate_core::time::{NANOS_PER_SECOND, Wall, saturating_nanos};
use tollgate_proto::large;
use tollgate_proto::records as message;

/// Converts between a table's values and their stored bytes.
pub(super) struct Codec<T> {
    pub(super) encode: fn(&T) -> Vec<u8>,
    pub(super) decode: fn(id: &[u8], value: &[u8]) -> Option<T>,
}

pub(super) const BYTES: Codec<Vec<u8>> =
    Codec { encode: Vec::clone, decode: |_, value| Some(value.to_vec()) };

pub(super) const API_KEY: Codec<ApiKey> =
    Codec { encode: encode_key, decode: |id, value| decode_key(str::from_utf8(id).ok()?, value) };

pub(super) const CLIENT: Codec<Client> = Codec {
    encode: encode_client,
    decode: |id, value| Some(decode_client(str::from_utf8(id).ok()?, value)),
};

/// The codec of a Protobuf message. A corrupt record reads as absent.
pub(super) const fn strict<T: Message + Default>() -> Codec<T> {
    Codec { encode: T::encode_to_vec, decode: |_, value| T::decode(value).ok() }
}

/// Like [`strict`], but a corrupt record reads as empty, so that it can be replaced or swept.
pub(super) const fn lenient<T: Message + Default>() -> Codec<T> {
    Codec {
        encode: T::encode_to_vec,
        decode: |_, value| Some(T::decode(value).unwrap_or_default()),
    }
}

/// The ID of an imported key's lookup record.
pub(super) fn imported_id(sealed: &SecretHash) -> [u8; 36] {
    let mut id = [0; 36];
    id[..4].copy_from_slice(&sealed.pepper.0.to_be_bytes());
    id[4..].copy_from_slice(sealed.digest());
    id
}

/// A moment of whole seconds.
pub(super) const fn from_seconds(seconds: u64) -> Wall {
    Wall::from_nanos(seconds.saturating_mul(NANOS_PER_SECOND))
}

/// The whole seconds of a moment.
pub(super) const fn seconds(wall: Wall) -> u64 {
    wall.as_nanos() / NANOS_PER_SECOND
}

fn text(text: String) -> Option<Box<str>> {
    (!text.is_empty()).then(|| text.into_boxed_str())
}

fn texts(texts: Vec<String>) -> Vec<Box<str>> {
    texts.into_iter().map(String::into_boxed_str).collect()
}

/// The value of a key's record.
fn encode_key(key: &ApiKey) -> Vec<u8> {
    let optional = |text: &Option<Box<str>>| text.as_deref().unwrap_or_default().to_owned();
    let texts = |texts: &[Box<str>]| texts.iter().map(|text| text.to_string()).collect();
    let secret = |secret: &KeySecret| message::Secret {
        pepper: secret.hash.pepper.0,
        digest: secret.hash.digest().to_vec(),
        imported: secret.is_imported(),
        imported_as_sha256: secret.origin == SecretOrigin::ImportedSha256,
        created: seconds(secret.created),
        until: secret.until.map(seconds),
    };
    let status = match key.status {
        KeyStatus::Active if key.allow_from.is_empty() => message::Status::Active,
        KeyStatus::Active => message::Status::Restricted,
        KeyStatus::Suspended => message::Status::Suspended,
        KeyStatus::Revoked => message::Status::Revoked,
    };
    message::ApiKey {
        name: key.name.to_string(),
        client: key.client.to_string(),
        user: optional(&key.user),
        tier: optional(&key.tier),
        roles: texts(&key.roles),
        scopes: texts(&key.scopes),
        overrides: key.overrides.iter().map(encode_quota).collect(),
        status: status.into(),
        secrets: key.secrets.iter().map(secret).collect(),
        created: seconds(key.created),
        expires: key.expires.map(seconds),
        labels: key.labels.clone().into_iter().collect(),
        allow_from: key.allow_from.iter().map(ToString::to_string).collect(),
    }
    .encode_to_vec()
}

/// Decodes a key record. A corrupt one gives `None` and authenticates nobody.
pub(super) fn decode_key(id: &str, value: &[u8]) -> Option<ApiKey> {
    let key = message::ApiKey::decode(value).ok()?;
    let secret = |secret: message::Secret| {
        let origin = if secret.imported_as_sha256 {
            SecretOrigin::ImportedSha256
        } else if secret.imported {
            SecretOrigin::ImportedText
        } else {
            SecretOrigin::Minted
        };
        Some(KeySecret {
            hash: SecretHash::new(PepperId(secret.pepper), &secret.digest)?,
            origin,
            created: from_seconds(secret.created),
            until: secret.until.map(from_seconds),
        })
    };
    // An unknown status from a later version is not treated as active.
    let status = match message::Status::try_from(key.status) {
        Ok(message::Status::Active | message::Status::Restricted) => KeyStatus::Active,
        Ok(message::Status::Suspended) => KeyStatus::Suspended,
        Ok(message::Status::Revoked) | Err(_) => KeyStatus::Revoked,
    };
    Some(ApiKey {
        id: id.into(),
        name: key.name.into(),
        client: key.client.into(),
        user: text(key.user),
        tier: text(key.tier),
        roles: texts(key.roles),
        scopes: texts(key.scopes),
        overrides: key.overrides.into_iter().map(decode_quota).collect(),
        labels: key.labels.into_iter().collect(),
        allow_from: key.allow_from.iter().map(|it| it.parse().ok()).collect::<Option<_>>()?,
        status,
        secrets: key.secrets.into_iter().map(secret).collect::<Option<_>>()?,
        created: from_seconds(key.created),
        expires: key.expires.map(from_seconds),
    })
}

/// The value of a client's record.
fn encode_client(client: &Client) -> Vec<u8> {
    let earlier_days = client.earlier_billing_days.iter();
    message::Client {
        tier: client.tier.as_deref().unwrap_or_default().to_owned(),
        quotas: client.quotas.iter().map(encode_quota).collect(),
        billing_day: client.billing_day.map_or(0, Into::into),
        earlier_billing_days: earlier_days
            .map(|(day, end)| ((*day).into(), seconds(*end)))
            .collect(),
        labels: client.labels.clone().into_iter().collect(),
        providers: client.providers.iter().map(ToString::to_string).collect(),
        suspended: client.is_suspended,
        deleted: client.is_deleted,
        created: seconds(client.created),
        changed: seconds(client.changed),
    }
    .encode_to_vec()
}

/// Decodes a client's record. A corrupt one accepts no provider.
pub(super) fn decode_client(name: &str, value: &[u8]) -> Client {
    let client = message::Client::decode(value).unwrap_or_default();
    let mut earlier_billing_days = BTreeMap::new();
    for (day, end) in client.earlier_billing_days {
        if let Ok(day) = u8::try_from(day) {
            earlier_billing_days.insert(day, from_seconds(end));
        }
    }
    Client {
        name: name.into(),
        tier: text(client.tier),
        quotas: client.quotas.into_iter().map(decode_quota).collect(),
        billing_day: u8::try_from(client.billing_day).ok().filter(|day| *day > 0),
        earlier_billing_days,
        labels: client.labels.into_iter().collect(),
        providers: texts(client.providers),
        is_suspended: client.suspended,
        is_deleted: client.deleted,
        created: from_seconds(client.created),
        changed: from_seconds(client.changed),
    }
}

pub(super) fn encode_quota(own: &QuotaOverride) -> message::QuotaOverride {
    let limit = own.limit.to_string();
    let KeyQuota::Rate { hits, per, burst } = own.quota else {
        return message::QuotaOverride { limit, unlimited: true, ..Default::default() };
    };
    let window_nanos = saturating_nanos(per);
    let ((hits, hits_64), (burst, burst_64)) =
        (large::split(hits), burst.map(large::split).unzip());
    let burst_64 = burst_64.unwrap_or(0);
    message::QuotaOverride { limit, hits, window_nanos, burst, unlimited: false, hits_64, burst_64 }
}

pub(super) fn decode_quota(own: message::QuotaOverride) -> QuotaOverride {
    let message::QuotaOverride { limit, hits, window_nanos, burst, unlimited, .. } = own;
    let (hits, burst) =
        (large::join(hits, own.hits_64), burst.map(|it| large::join(it, own.burst_64)));
    let rate = KeyQuota::Rate { hits, per: Duration::from_nanos(window_nanos), burst };
    QuotaOverride { limit: limit.into(), quota: if unlimited { KeyQuota::Unlimited } else { rate } }
}
