//! Lets several decisions on one request count it once at each limit, at its highest fixed
//! cost. Each distinct cost from the response is charged besides, unless the request line has
//! selected both routes.
//!
//! Nested middleware asks more than once, maybe at different nodes, so the caller carries a mark for
//! each charge. The marks need no secret: that caller could as well not ask.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use smallvec::SmallVec;
use tollgate_auth::{Denial, LimitInput, ROUTE_KEY, RouteLimit, reasons};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::KeySecret;

/// The context key for the marks of earlier decisions.
pub(crate) const KEY: &str = "tollgate.counted";

/// A counter's hash, and its hits or the hash of its price's inputs.
/// Base64 pads no multiple of three, so texts can be concatenated.
const MARK_BYTES: usize = 24;
pub(super) const MARK_CHARS: usize = MARK_BYTES / 3 * 4;

/// Eight routes with the most limits.
const MARKS_MAX: usize = 256;

/// Takes the place of the price in a mark's key. No text has this byte.
const ANY_PRICE: u8 = 0xfe;

const UNKEYED: KeySecret = KeySecret::new([0; 16]);

/// The marks of a text, if it is valid.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    if text.is_empty() {
        return Some(Vec::new());
    }
    let marks = STANDARD.decode(text).ok()?;
    (marks.len() % MARK_BYTES == 0 && marks.len() <= MARKS_MAX * MARK_BYTES).then_some(marks)
}

/// The marks of a request's earlier decisions, and the text that gets those of this one.
pub(super) struct Marks<'a> {
    pub(super) earlier: Vec<u8>,
    pub(super) text: &'a mut String,
}

impl Marks<'_> {
    /// Marks and returns the part of `cost` that is not charged yet.
    pub(super) fn add<'e>(
        &mut self,
        limit: &RouteLimit,
        entries: impl Iterator<Item = Entry<'e>>,
        cost: u64,
        input: &LimitInput<'_>,
    ) -> Result<Option<u64>, Box<Denial>> {
        let price = limit.response_cost().map(|cost| cost.expression.source());
        // One write, because SipHash is slow for many short ones. No text has the byte 0xff.
        let mut bytes = SmallVec::<u8, 128>::from([u8::from(limit.is_shadow)]);
        for text in entries.map(|entry| entry.value).chain(price) {
            bytes.extend(text.as_bytes());
            bytes.push(0xff);
        }
        let key = mark_key(&bytes);
        let amount = price
            .and_then(|_| limit.price_inputs(input))
            .map_or(cost, |it| UNKEYED.fingerprint(&it).low());
        let rest = match self.find(key) {
            None => cost,
            // A second hold would be settled with the whole usage too.
            Some(inputs) if price.is_some() && inputs != amount && !limit.is_shadow => {
                return Err(refusal(
                    limit,
                    "reads a value that has changed since an earlier decision on this request; \
                     apply that limit only once",
                ));
            }
            Some(hits) if price.is_some() || hits >= cost => return Ok(None),
            Some(hits) => cost - hits,
        };
        if let Some(price) = price
            && !limit.is_shadow
            && input.request.context_value(ROUTE_KEY).is_none()
        {
            // Only a rewrite gives a request line two routes, and nobody has asked for both prices.
            bytes.truncate(bytes.len() - price.len() - 1);
            bytes.push(ANY_PRICE);
            let priced = mark_key(&bytes);
            if self.find(priced).is_some() {
                return Err(refusal(
                    limit,
                    "differs between the routes of the path as sent and the rewritten one; name \
                     the route in the middleware",
                ));
            }
            self.push(priced, 0);
        }
        self.push(key, amount);
        Ok(Some(rest))
    }

    /// The highest amount of the earlier marks with this key.
    fn find(&self, key: MarkKey) -> Option<u64> {
        let (marks, _) = self.earlier.as_chunks::<8>().0.as_chunks::<3>();
        let own = marks.iter().filter(|mark| mark.starts_with(&key));
        own.map(|[.., amount]| u64::from_le_bytes(*amount)).max()
    }

    fn push(&mut self, [high, low]: MarkKey, amount: u64) {
        let mut text = [0; MARK_CHARS];
        let mark = [high, low, amount.to_le_bytes()];
        if STANDARD.encode_slice(mark.as_flattened(), &mut text).is_ok() {
            self.text.push_str(str::from_utf8(&text).unwrap_or_default());
        }
    }
}

type MarkKey = [[u8; 8]; 2];

fn mark_key(bytes: &[u8]) -> MarkKey {
    let key = UNKEYED.fingerprint(bytes);
    [key.high(), key.low()].map(u64::to_le_bytes)
}

#[cold]
fn refusal(limit: &RouteLimit, fault: &str) -> Box<Denial> {
    let message = format!("the cost of the limit `{}` {fault}", limit.name);
    Box::new(Denial::with_message(reasons::INVALID_COST, &message))
}
