//! HOT PATH: encodes an `AuthorizeResponse`. `prost` would measure its lists again at each level.

use prost::Message as _;

use super::{AuthorizeResponse, CountedLimit, Header, HttpResponse, LimitStatus};
use crate::protobuf::Encoder;

impl AuthorizeResponse {
    /// Appends the message to `buffer`.
    pub fn write_to(mut self, buffer: &mut Vec<u8>) {
        let mut wire = Encoder::new(buffer);
        for status in &std::mem::take(&mut self.statuses) {
            wire.message(5, |wire| write_status(status, wire));
        }
        if let Some(HttpResponse { status, headers, body }) = self.response.take() {
            wire.message(6, |wire| {
                wire.varint(1, status);
                for Header { name, value } in &headers {
                    wire.message(2, |wire| {
                        wire.string(1, name);
                        wire.message(2, |wire| wire.raw(value));
                    });
                }
                wire.string(3, &body);
            });
        }
        self.encode_raw(buffer);
    }
}

fn write_status(status: &LimitStatus, wire: &mut Encoder<'_>) {
    let LimitStatus { verdict, ref limit, remaining, reset_after, quota_mode, remaining_64 } =
        *status;
    wire.varint(1, verdict.cast_unsigned());
    if let Some(limit) = limit {
        wire.message(2, |wire| write_limit(limit, wire));
    }
    wire.varint(3, remaining);
    write_duration(4, reset_after, wire);
    wire.varint(5, quota_mode);
    wire.varint(6, remaining_64);
}

fn write_limit(counted: &CountedLimit, wire: &mut Encoder<'_>) {
    let CountedLimit { ref name, limit, window, algorithm, burst, hidden, limit_64, burst_64 } =
        *counted;
    wire.string(1, name);
    wire.varint(2, limit);
    write_duration(3, window, wire);
    wire.varint(4, algorithm.cast_unsigned());
    wire.varint(5, burst);
    wire.varint(6, hidden);
    wire.varint(7, limit_64);
    wire.varint(8, burst_64);
}

#[inline]
fn write_duration(number: u32, value: Option<prost_types::Duration>, wire: &mut Encoder<'_>) {
    let Some(value) = value else { return };
    wire.message(number, |wire| {
        wire.varint(1, value.seconds.cast_unsigned());
        wire.varint(2, value.nanos.cast_unsigned());
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prost_reads_every_field() {
        let limit = CountedLimit {
            name: "plan".to_owned(),
            limit: 2,
            window: Some(prost_types::Duration { seconds: 3, nanos: 4 }),
            algorithm: 5,
            burst: 6,
            hidden: true,
            limit_64: 1 << 40,
            burst_64: 1 << 41,
        };
        let status = LimitStatus {
            verdict: 7,
            limit: Some(limit),
            remaining: 8,
            reset_after: Some(prost_types::Duration::default()),
            quota_mode: true,
            remaining_64: 1 << 42,
        };
        let headers =
            vec![Header { name: "a".to_owned(), value: vec![0xff; 300] }, Header::default()];
        let message = AuthorizeResponse {
            route: "api".to_owned(),
            statuses: vec![status, LimitStatus::default()],
            response: Some(HttpResponse { status: 429, headers, body: "b".to_owned() }),
            ..AuthorizeResponse::default()
        };
        let mut bytes = Vec::new();
        message.clone().write_to(&mut bytes);
        assert_eq!(AuthorizeResponse::decode(&*bytes), Ok(message));
    }
}
