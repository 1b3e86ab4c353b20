//! HOT PATH: a request that may go on, to its upstream and back.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, EXPECT, HOST, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri};
use hyper::upgrade::OnUpgrade;

use crate::answer::Answer;
use crate::asked::Asked;
use crate::decide::{Decide, Leave};
use crate::exchange::{Edge, Message, Serving, told};
use crate::failure::Failure;
use crate::framing::Answering;
use crate::grpc::is_grpc;
use crate::header_value::value;
use crate::headers::forwarded::{self, Came};
use crate::headers::{hop, leave_out, trace};
use crate::on_route::{OnRoute, Trying};
use crate::protocol::Protocol;
use crate::rewrite::{UNCLEAR, rewritten};
use crate::routing::RoutedRequest;
use crate::table::Forward;
use crate::template::Facts;
use crate::upstream::{Answered, Call, Failed, Head, Tried, Tunnel, Upload};

const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The client's side of a WebSocket upgrade that the upstream has not accepted yet.
struct PendingUpgrade<'a> {
    /// Receives the tunnel once the upstream accepts.
    tunnel: &'a RefCell<Option<Tunnel>>,
    client: OnUpgrade,
    answering: &'a Answering,
}

impl<D: Decide> Edge<D> {
    pub(crate) async fn forward(
        &self,
        asked: &RoutedRequest<'_>,
        forward: &Forward,
        message: Message,
        leave: Leave,
        serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        let Message { mut headers, wanted, upgrade, edited } = message;
        let service = self.version(forward, asked, &leave, &headers, &mut serving.record.served);
        serving.record.service = Some(Arc::clone(&service.name));
        let target = target(forward, asked, &leave)?;
        let uri = Uri::try_from(target).map_err(|_| UNCLEAR)?;
        let deadline = headers.get(GRPC_TIMEOUT).and_then(grpc_timeout);
        let on_route =
            OnRoute { forward, client: asked.client, deadline, trailers: wanted.trailers };
        self.tell_upstream(&mut headers, asked, &serving.line.came, forward, &leave);
        let mut head =
            Head { method: forward.method.as_ref().unwrap_or(asked.method).clone(), uri, headers };
        let is_h1 = service.protocol == Protocol::Http1;
        if let (Some(client), Some(answering), &Method::GET, true) =
            (upgrade, serving.answering, asked.method, is_h1)
        {
            switching(&mut head.headers);
            let upgrade = PendingUpgrade { tunnel: serving.line.tunnel(), client, answering };
            let (record, nothing) = (serving.record, Upload::nothing());
            let mut trying = Trying { record: &mut *record, tried: Tried::default() };
            let switch = self.switch(on_route.call(service), &head, upgrade, &mut trying.tried);
            // Seldom, and long: in a box, what waits for answers stays short.
            let answered = Box::pin(self.guarded(&on_route, service, &nothing, switch)).await;
            drop(trying);
            record.judge(&answered, deadline);
            return Ok(told(answered?, asked, leave));
        }
        // Streams of gRPC are silent for good reason.
        let silence = serving.line.silence.filter(|_| !is_grpc(&head.headers));
        let upload = |body| Upload::new(body, forward.body_bytes_max, &self.clock, silence);
        let upload = match &edited {
            // Only as long as it may have to be sent again.
            Some(edited) => edited,
            None => {
                let upload = serving.unread.take().map_or_else(Upload::nothing, upload);
                &*serving.upload.insert(upload)
            }
        };
        let record = serving.record;
        let call = on_route.call(service);
        let answered = if forward.breakers.is_empty() {
            self.ask(call, &head, upload, record).await
        } else {
            let ask = self.ask(call, &head, upload, record);
            Box::pin(self.guarded(&on_route, service, upload, ask)).await
        };
        record.judge(&answered, deadline);
        let answered = match (answered, forward.fallback.as_deref()) {
            (Err(failed), Some(fallback))
                if failed.is_of_upstream()
                    && !record.has_reached
                    && upload.is_kept()
                    && !fallback.is(service) =>
            {
                Box::pin(self.fall_back(&on_route, fallback, failed, &head, upload, record)).await
            }
            (answered, _) => answered,
        };
        Ok(told(answered?, asked, leave))
    }

    /// Asks an upstream to speak WebSocket. Only its word opens the tunnel: until then, whatever else the
    /// client has sent is a request like any other (CVE-2026-2833).
    async fn switch(
        &self,
        call: Call<'_>,
        head: &Head,
        upgrade: PendingUpgrade<'_>,
        tried: &mut Tried,
    ) -> Result<Response<Answer>, Failed> {
        let PendingUpgrade { tunnel, client, answering } = upgrade;
        let mut response = match self.upstreams.switch(call, head, tried).await? {
            Answered::Stays(response) => Answer::relayed(response),
            Answered::Switched(response, upstream) => {
                answering.open_tunnel();
                tunnel.replace(Some(Tunnel { client, upstream }));
                Answer::here(response.map(|()| Bytes::new()))
            }
        };
        hop::leave_response(response.headers_mut());
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            switching(response.headers_mut());
        }
        Ok(response)
    }

    /// Tells the upstream who asks, and where it came in.
    pub(crate) fn tell_upstream(
        &self,
        headers: &mut HeaderMap,
        asked: &RoutedRequest<'_>,
        came: &Came,
        forward: &Forward,
        leave: &Leave,
    ) {
        forwarded::tell(headers, came, asked);
        let prefix = forward.target.as_ref().and_then(|target| target.prefix(&asked.path.path));
        prefix.into_iter().for_each(|prefix| forwarded::tell_prefix(headers, prefix));
        trace::pass(headers, asked.id, &self.ids);
        headers.insert(HOST, host(asked, forward));
        asked.route.request_headers.apply(headers, asked);
        // Last, so that nothing else stands in their place.
        identify(headers, leave);
    }
}

/// Says who asks, in place of whatever stands there. Whether the client goes on is known here: nobody is asked to wait
/// for it.
pub(crate) fn identify(headers: &mut HeaderMap, leave: &Leave) {
    leave_out(headers, |name| {
        name == EXPECT || leave.reserved.has(name) || leave.remove.iter().any(|one| *one == name)
    });
    for (name, value) in &leave.set {
        headers.insert(name, value.clone());
    }
}

/// The host that an upstream is asked for. Without one, many refuse a request: whoever has named none asks for that
/// of the first server, as checks of its health do.
pub(crate) fn host(asked: &Asked<'_>, forward: &Forward) -> HeaderValue {
    match (&forward.host, forward.service.endpoints.first()) {
        (Some(host), _) => host.clone(),
        (None, Some(server)) if asked.host.is_empty() => value(&**server),
        _ => asked.authority.clone(),
    }
}

/// Says that this message is about another protocol.
fn switching(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
}

/// How long whoever speaks gRPC waits: digits and a unit.
fn grpc_timeout(value: &HeaderValue) -> Option<Duration> {
    let (number, unit) = value.to_str().ok()?.split_at_checked(value.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok().filter(|_| number.len() <= 8)?;
    let nanos = match unit {
        "H" => 3_600_000_000_000,
        "M" => 60_000_000_000,
        "S" => 1_000_000_000,
        "m" => 1_000_000,
        "u" => 1_000,
        "n" => 1,
        _ => return None,
    };
    Some(Duration::from_nanos(number.saturating_mul(nanos)))
}

/// Path and query of what is asked for next: those that were judged, or what `target` makes of them, without
/// the parameters that are `hidden`, spelled as they came.
fn target(forward: &Forward, asked: &Asked<'_>, leave: &Leave) -> Result<String, Failure> {
    let hidden = &*leave.hidden_parameters;
    let target = rewritten(forward.target.as_ref(), asked, hidden)?;
    Ok(match &forward.query {
        Some(edits) => {
            let facts = Facts { identity: &leave.identity, hidden, ..Facts::of(asked) };
            edits.apply(&target, &facts)
        }
        None => target,
    })
}
