//! Messages for the oracle's tests: ordinary ones, invalid ones, and damaged encodings of both.

use proptest::collection::{btree_map, hash_map, vec};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use prost::Message as _;
use tollgate_proto::authorization::{
    self as authz, Address, AddressOf, AttributeContext, HeaderMap, HeaderValue, HttpAttributes,
    Peer, SocketAddress,
};
use tollgate_proto::message;
use tollgate_proto::rls::rate_limit_descriptor::{Entry, RateLimitOverride};
use tollgate_proto::rls::{RateLimitDescriptor, RateLimitRequest, UInt32Value, UInt64Value};
use tollgate_proto::v1::{self, subject::Kind};

/// The configuration that the messages refer to.
pub(super) const CONFIG: &str = r#"
limits:
  all: {rate: 3/m, algorithm: fixed_window}
  user: {by: [user], rate: 2/m, burst: 4}
  pair: {by: [user, ip], limit: 3, window: 90s, algorithm: sliding_window}
providers:
  mesh: {certificate: {trust: ["spiffe://prod/"]}}
  keys: {api_key: {}}
authorization: {form_methods: false}
routes:
  - {id: open, match: {path: /open/*}, auth: none, limits: [all]}
  - {id: mesh, match: {path: /mesh/*}, auth: mesh, limits: [pair], allow: "request.method == 'GET'"}
  - {id: keys, match: {path: /keys/*}, auth: keys}
"#;

/// One of these texts; rarely an empty or a long one.
fn text(usual: &'static [&'static str]) -> impl Strategy<Value = String> + Clone {
    prop_oneof![
        40 => select(usual).prop_map(str::to_owned),
        1 => Just(String::new()),
        1 => (45..70_usize).prop_map(|count| "é".repeat(count)),
    ]
}

fn hits() -> impl Strategy<Value = u64> {
    prop_oneof![10 => 0..4_u64, 1 => any::<u64>()]
}

/// The entries of a descriptor, mostly of a limit of [`CONFIG`].
fn entries() -> impl Strategy<Value = Vec<(String, String)>> {
    let limits: &[(&str, &[&str])] =
        &[("all", &[]), ("user", &["user"]), ("pair", &["user", "ip"]), ("user", &["other"])];
    (select(limits), text(&["a", "b"])).prop_map(|((name, keys), value)| {
        let values = keys.iter().map(|key| ((*key).to_owned(), value.clone()));
        [("limit".to_owned(), name.to_owned())].into_iter().chain(values).collect()
    })
}

fn count() -> impl Strategy<Value = usize> {
    prop_oneof![20 => 1..4_usize, 1 => 0..13_usize]
}

pub(super) fn rate_limit() -> impl Strategy<Value = Vec<u8>> {
    let limit = (0..5_u32, 0..9, weighted(0.3, select(&[0, 1, 5, 60, 400, u32::MAX][..])));
    let limit = limit.prop_map(|(requests_per_unit, unit, unit_multiplier)| {
        message!(RateLimitOverride {
            requests_per_unit,
            unit,
            unit_multiplier: unit_multiplier.map(|value| message!(UInt32Value { value })),
        })
    });
    let descriptor =
        (entries(), weighted(0.2, limit), weighted(0.2, hits()), prop::bool::weighted(0.1));
    let descriptor = descriptor.prop_map(|(entries, limit, hits, is_negative_hits)| {
        message!(RateLimitDescriptor {
            entries: entries
                .into_iter()
                .map(|(key, value)| message!(Entry { key, value }))
                .collect(),
            limit,
            hits_addend: hits.map(|value| message!(UInt64Value { value })),
            is_negative_hits,
        })
    });
    let descriptors = (vec(descriptor, 12), count()).prop_map(|(all, count)| all[..count].to_vec());
    let quota_mode = prop_oneof![0..4, Just(0), -1..5];
    (text(&["tollgate", "tollgate", "other"]), descriptors, 0..3_u32, quota_mode).prop_map(
        |(domain, descriptors, hits_addend, quota_mode)| {
            message!(RateLimitRequest { domain, descriptors, hits_addend, quota_mode })
                .encode_to_vec()
        },
    )
}

pub(super) fn authorization() -> impl Strategy<Value = Vec<u8>> {
    let names =
        text(&["content-type", "x-user-id", "x-auth-a", "x-api-key", "cookie", "accept", "X-Up"]);
    let headers = (vec((names, text(&["application/grpc", "a"])), 0..3), any::<bool>());
    let target =
        (text(&["GET", "POST"]), text(&["/open/a?b", "/mesh/a", "/keys/a", "/", "/open/../a"]));
    let http = (target, text(&["a.example"]), headers).prop_map(
        |((method, path), host, (lines, is_raw))| {
            let mut http = message!(HttpAttributes { method, path, host, id: "7".into() });
            if is_raw {
                let raw = |(key, value): (_, String)| {
                    message!(HeaderValue { key, raw_value: value.into() })
                };
                http.header_map =
                    Some(message!(HeaderMap { headers: lines.into_iter().map(raw).collect() }));
            } else {
                http.headers = lines.into_iter().collect();
            }
            message!(authz::Request { time: Some(Default::default()), http: Some(http) })
        },
    );
    let peer = || {
        (text(&["10.0.0.1", "::1"]), text(&["spiffe://prod/a", "spiffe://test/a"])).prop_map(
            |(address, principal)| {
                let socket = Address::SocketAddress(message!(SocketAddress { address }));
                message!(Peer {
                    address: Some(message!(AddressOf { address: Some(socket) })),
                    principal
                })
            },
        )
    };
    let context =
        hash_map(text(&["route", "identity", "env"]), text(&["open", "identity.user"]), 0..2);
    (weighted(0.9, peer()), peer(), weighted(0.95, http), context).prop_map(
        |(source, destination, request, context_extensions)| {
            let destination = Some(destination);
            let attributes =
                message!(AttributeContext { source, destination, request, context_extensions });
            message!(authz::CheckRequest { attributes: Some(attributes) }).encode_to_vec()
        },
    )
}

pub(super) fn stream_check() -> impl Strategy<Value = Vec<u8>> {
    let named = entries().prop_map(|entries| {
        Kind::Limit(v1::NamedLimit {
            name: entries[0].1.clone(),
            values: entries[1..].iter().cloned().collect(),
            tier: String::new(),
        })
    });
    let unknown = (text(&["none", "pair"]), btree_map(text(&["user", "ip"]), text(&["a"]), 0..3));
    let descriptor =
        (entries(), weighted(0.2, hits())).prop_map(|(entries, hits)| v1::Descriptor {
            entries: entries.into_iter().map(|(key, value)| v1::Entry { key, value }).collect(),
            hits,
        });
    let descriptors = (text(&["tollgate", "other"]), vec(descriptor, 12), count());
    let kind = prop_oneof![
        5 => named,
        1 => (unknown, text(&["", "pro"])).prop_map(|((name, values), tier)| {
            Kind::Limit(v1::NamedLimit { name, values, tier })
        }),
        4 => descriptors.prop_map(|(domain, all, count)| {
            Kind::Descriptors(v1::Descriptors { domain, descriptors: all[..count].to_vec() })
        }),
        1 => Just(Kind::Inline(v1::InlineLimit::default())),
    ];
    let timeout = (-1..3_i64).prop_map(|seconds| prost_types::Duration { seconds, nanos: 0 });
    let check = (
        weighted(0.97, kind),
        weighted(0.3, hits()),
        weighted(0.1, text(&["k"])),
        weighted(0.2, timeout.clone()),
        weighted(0.1, timeout),
    );
    let check = check.prop_map(|(kind, hits, key, timeout, max_wait)| v1::CheckRequest {
        subject: Some(v1::Subject { kind }),
        hits,
        idempotency_key: key.unwrap_or_default(),
        timeout,
        max_wait,
    });
    (any::<u64>(), weighted(0.97, check))
        .prop_map(|(id, check)| v1::CheckStreamRequest { id, check }.encode_to_vec())
}

/// Mostly a message as it is; else one with a changed byte, a cut, further bytes, or merged with
/// another.
pub(super) fn damaged<S>(message: impl Fn() -> S) -> impl Strategy<Value = Vec<u8>>
where
    S: Strategy<Value = Vec<u8>> + 'static,
{
    prop_oneof![
        10 => message(),
        3 => (message(), any::<Index>(), any::<u8>()).prop_map(|(mut bytes, at, byte)| {
            if !bytes.is_empty() {
                *at.get_mut(&mut bytes) = byte;
            }
            bytes
        }),
        1 => (message(), any::<Index>()).prop_map(|(bytes, at)| bytes[..at.index(bytes.len() + 1)].to_vec()),
        1 => (message(), vec(any::<u8>(), 1..5)).prop_map(|(bytes, more)| [bytes, more].concat()),
        1 => (message(), message()).prop_map(|(one, other)| [one, other].concat()),
    ]
}
