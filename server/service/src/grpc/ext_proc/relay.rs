//! Passes the rest of an admitted request through its meter, for as long as anything depends on it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use tokio::time::sleep;
use tollgate_auth::{Denial, Identity};
use tollgate_edge::{RECHECK_INTERVAL, RequestCopy, ResponseKind};
use tollgate_proto::ext_proc::BodySendMode::{self, Buffered, FullDuplexStreamed};
use tollgate_proto::ext_proc::Direction::{Request, Response};
use tollgate_proto::ext_proc::{BodyEdit, Chunk, Head, HeaderEdits, Message, Modes, Reply};
use tollgate_runtime::boxed::out_of_line;

use super::channel::Channel;
use super::charges::Charges;
use super::head::{add_difference, has_ext_authz_decision, to_header_map};
use super::stop::Stop;
use super::{DECIDED_TWICE, Processor};
use crate::authorize::{Admitted, copied_request};
use crate::snapshot::RouteSettings;

const NO_DETAILS: &str = "`response_attributes` of Envoy's ext_proc filter must list \
    response.code_details and upstream.local_address, or Envoy's own errors count as the upstream's";
const NO_HEADERS: &str = "Envoy's ext_proc filter must have `response_header_mode: SEND`";

/// A request that Envoy forwards.
pub(super) struct Relay {
    /// Envoy's modes before the reply to the request's headers, which it may have ignored.
    pub(super) modes: Modes,
    pub(super) is_uploading: bool,
    /// The rate-limit headers, until the response has got them.
    pub(super) response_edits: HeaderEdits,
    pub(super) identity: Option<Arc<Identity>>,
    pub(super) address: Option<IpAddr>,
    /// What a recheck needs of the request; `None` if Envoy has answered it without a decision.
    pub(super) copy: Option<RequestCopy>,
    pub(super) settings: RouteSettings,
    /// Present once the response has begun.
    pub(super) response: Option<ResponseKind>,
}

/// The state that one message can change.
struct Exchange<'a> {
    relay: &'a mut Relay,
    processor: &'a Processor,
    channel: &'a mut Channel,
    charges: &'a mut Option<Box<Charges>>,
}

impl Relay {
    /// Lets Envoy's own response pass, which it has made without asking for a decision.
    pub(super) async fn pass_early_reply(head: &Head, channel: &mut Channel) -> Result<Self, Stop> {
        let modes = head.modes.ok_or(Stop::Done)?;
        channel.send(&Reply::headers(Response, HeaderEdits::default())).await?;
        channel.is_forwarded = true;
        Ok(Self {
            modes,
            is_uploading: false,
            response_edits: HeaderEdits::default(),
            identity: None,
            address: None,
            copy: None,
            settings: RouteSettings::default(),
            response: Some(ResponseKind::Finite),
        })
    }

    /// The mode for a response whose body is needed, or not.
    pub(super) fn response_mode(&self, is_needed: bool) -> BodySendMode {
        let is_kept = is_needed || self.modes.response == FullDuplexStreamed;
        if is_kept { self.modes.response } else { BodySendMode::None }
    }

    pub(super) async fn run(
        mut self,
        processor: &Processor,
        channel: &mut Channel,
        charges: &mut Option<Box<Charges>>,
    ) -> Stop {
        let mut recheck = std::pin::pin!(sleep(RECHECK_INTERVAL));
        let mut has_head = false;
        let mut age = Duration::ZERO;
        while charges.is_some() || self.response != Some(ResponseKind::Finite) || !self.may_end() {
            let message = tokio::select! {
                biased;
                () = &mut recheck => {
                    age += RECHECK_INTERVAL;
                    if let Some(stop) = out_of_line(|| self.recheck(processor, age)).await {
                        return stop;
                    }
                    recheck.set(sleep(RECHECK_INTERVAL));
                    continue;
                }
                message = channel.next() => message,
            };
            let holds = charges.as_ref().is_some_and(|it| it.holds());
            let message = match message {
                Err(Stop::Drained) if !holds && self.may_end() => return Stop::Done,
                Err(stop) => return stop,
                Ok(Message::Body(Response, _)) if !has_head && holds => {
                    return processor.misconfigured(NO_HEADERS);
                }
                Ok(message) => message,
            };
            has_head |= matches!(message, Message::Headers(Response, _));
            let exchange = Exchange { relay: &mut self, processor, channel, charges };
            if let Err(stop) = out_of_line(|| exchange.answer(message)).await {
                return stop;
            }
        }
        Stop::Done
    }

    /// In full duplex, Envoy would silently drop the pieces that are on their way here.
    fn may_end(&self) -> bool {
        self.modes.response != FullDuplexStreamed
            && !(self.modes.request == FullDuplexStreamed && self.is_uploading)
    }

    /// The response that ends a request whose access was withdrawn.
    pub(super) async fn recheck(&self, processor: &Processor, age: Duration) -> Option<Stop> {
        let is_stream = self.response.is_some_and(|kind| kind.is_stream(age));
        let copied = self.copy.as_ref().map(|copy| copied_request(copy, self.address));
        let request = Admitted {
            identity: self.identity.as_deref(),
            address: self.address,
            request: copied.as_ref(),
            age,
            certificate_expiry: None,
            closes_on_expiry: self.settings.closes_on_expiry.unwrap_or(is_stream),
            closes_in_outage: is_stream && !self.settings.fails_open,
        };
        let reasons = processor.service.authorize.recheck(&[request], Duration::ZERO).await;
        Some(Stop::deny(&Denial::new(reasons.into_iter().next()??)))
    }
}

impl Exchange<'_> {
    async fn answer(mut self, message: Message) -> Result<(), Stop> {
        let is_head = matches!(message, Message::Headers(..));
        let (reply, is_last) = match message {
            Message::Headers(Request, _) => return Err(Stop::Unreadable),
            Message::Body(Request, Chunk { data, is_end }) => {
                self.relay.is_uploading = !is_end;
                let body = match self.relay.modes.request {
                    FullDuplexStreamed => BodyEdit::Stream(data, is_end),
                    _ => BodyEdit::Keep,
                };
                (Reply::body(Request, HeaderEdits::default(), body), false)
            }
            Message::Trailers(Request, _) => {
                self.relay.is_uploading = false;
                (Reply::trailers(Request), false)
            }
            Message::Headers(Response, head) => self.read_head(&head),
            Message::Body(Response, chunk) => self.read_chunk(chunk),
            Message::Trailers(Response, trailers) => {
                self.read_trailers(&trailers).await?;
                (Reply::trailers(Response), true)
            }
        };
        if is_last && !is_head {
            self.relay.response = Some(ResponseKind::Finite);
        }
        let metadata = match self.charges.take_if(|_| is_last) {
            Some(mut charges) => self.settle(&mut charges).await,
            None => self.charges.iter_mut().filter_map(|it| it.pending_entry()).collect(),
        };
        self.channel.send(&reply.with_metadata(metadata)).await
    }

    /// The client's next request may go to another node, and must find its slot free there.
    async fn settle(&self, charges: &mut Charges) -> Vec<(String, String)> {
        let holds = charges.holds();
        let metadata = charges.settle();
        let holder = &self.processor.service.holder;
        if holds && let Some(settled) = holder.earlier_ends(self.relay.address) {
            settled.await;
        }
        metadata
    }

    /// Returns the reply, and whether the request can be settled.
    fn read_head(&mut self, head: &Head) -> (Reply, bool) {
        let mut edits = std::mem::take(&mut self.relay.response_edits);
        let is_metered = self.charges.as_ref().is_some_and(|it| it.has_estimates());
        self.relay.response = Some(response_kind(head, is_metered));
        let (mut needs_body, mut is_last) = (false, true);
        // That filter follows ext_proc. An error would only make the client repeat its request.
        let is_charged_twice = has_ext_authz_decision(head);
        if is_charged_twice {
            self.processor.log_misconfigured(DECIDED_TWICE);
        }
        if let Some(charges) = self.charges.as_deref_mut() {
            let status = head.text(":status").and_then(|it| it.parse().ok());
            let status = status.unwrap_or(StatusCode::BAD_GATEWAY);
            if status.is_server_error() && head.attribute("response.code_details").is_none() {
                self.processor.log_misconfigured(NO_DETAILS);
            }
            if let Some(status) = own_error(head, status) {
                let is_reached = head.attribute("upstream.local_address").is_some();
                charges.meter.fail(is_reached, Some(status).filter(StatusCode::is_server_error));
            } else {
                if is_charged_twice {
                    charges.waive();
                }
                let before = to_header_map(head);
                let mut headers = before.clone();
                charges.meter.read_head(status, &mut headers, head.is_end);
                add_difference(&before, &headers, &mut edits);
                needs_body = charges.needs_rest();
                is_last = head.is_end || !charges.holds();
            }
        }
        let request = match self.relay.modes.request {
            FullDuplexStreamed => FullDuplexStreamed,
            _ => BodySendMode::None,
        };
        let modes = Modes { request, response: self.relay.response_mode(needs_body) };
        (Reply::headers(Response, edits).with_modes(modes), is_last)
    }

    fn read_chunk(&self, Chunk { data, is_end }: Chunk) -> (Reply, bool) {
        let mode = self.relay.modes.response;
        let is_last = is_end || mode == Buffered;
        let mut data = Bytes::from(data);
        let mut is_edited = false;
        if let Some(meter) = self.charges.as_ref().map(|it| &it.meter) {
            data = meter.read_data(data, false);
            let rest = if is_last { meter.read_end(None) } else { Bytes::new() };
            is_edited = meter.edits_body();
            if !rest.is_empty() {
                data = [data, rest].concat().into();
            }
        }
        let body = match mode {
            FullDuplexStreamed => BodyEdit::Stream(data.into(), is_end),
            _ if is_edited => BodyEdit::Replace(data.into()),
            _ => BodyEdit::Keep,
        };
        (Reply::body(Response, HeaderEdits::default(), body), is_end)
    }

    async fn read_trailers(&mut self, trailers: &Head) -> Result<(), Stop> {
        let Some(charges) = self.charges.as_ref() else { return Ok(()) };
        let rest = charges.meter.read_end(Some(&to_header_map(trailers)));
        // The other modes have no reply left for the start of an unfinished event.
        if rest.is_empty() || self.relay.modes.response != FullDuplexStreamed {
            return Ok(());
        }
        let body = BodyEdit::Stream(rest.into(), false);
        self.channel.send(&Reply::body(Response, HeaderEdits::default(), body)).await
    }
}

fn response_kind(head: &Head, is_metered: bool) -> ResponseKind {
    if head.text(":status") == Some("101") {
        ResponseKind::Stream
    } else if head.is_end || is_metered || head.text("content-length").is_some() {
        ResponseKind::Finite
    } else {
        ResponseKind::of_unsized(head.text("content-type").unwrap_or_default().as_bytes())
    }
}

/// The status of an error that Envoy sends in place of the upstream's response.
fn own_error(head: &Head, status: StatusCode) -> Option<StatusCode> {
    let details = head.attribute("response.code_details")?;
    match status.as_u16() {
        _ if matches!(details, "via_upstream" | "direct_response") => None,
        400.. => Some(status),
        // A gRPC client gets its error with 200. Other successes are those of a cache or a filter.
        _ if head.text("grpc-status").is_none() => None,
        _ if details.contains("timeout") => Some(StatusCode::GATEWAY_TIMEOUT),
        _ => Some(StatusCode::SERVICE_UNAVAILABLE),
    }
}
