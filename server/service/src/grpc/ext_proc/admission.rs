//! Takes a request from its headers to its departure: body, decision, queue and prompt.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use tollgate_auth::{AuthRequest, Denial, SCREENED_KEY, SetCookies, reasons};
use tollgate_edge::{
    BodyReading, BufferBudget, BufferError, EdgeError, PromptReader, RECHECK_INTERVAL, RequestBody,
    strip_body_headers,
};
use tollgate_proto::ext_proc::BodySendMode::{self, Buffered, FullDuplexStreamed, Streamed};
use tollgate_proto::ext_proc::{Direction, Head, Message};
use tollgate_runtime::share::{CallerId, Permit};

use super::allowed::{Allowed, to_allowed};
use super::channel::Channel;
use super::charges::{Charges, Owed};
use super::head::{self, CallMetadata};
use super::relay::Relay;
use super::stop::Stop;
use super::upload::Upload;
use super::{DECIDED_TWICE, Processor};
use crate::authorize::{AuthzResult, copy_request, response};
use crate::holds::PENDING_KEY;
use crate::snapshot::ActiveConfig;

const NO_HEADERS: &str = "Envoy's ext_proc filter must have `request_header_mode: SEND`";
const NO_MODES: &str =
    "Envoy must be version 1.34 or later, and its ext_proc filter not in `observability_mode`";
const NO_ADDRESS: &str = "`request_attributes` of Envoy's ext_proc filter must list source.address";
const NO_BODY: &str = "this route reads the request body, which Envoy's ext_proc filter does not \
    send in time; set `request_body_mode` to BUFFERED or FULL_DUPLEX_STREAMED";
const NO_REPORT: &str = "this route charges a request, but Envoy does not report why one ends; add \
    `tollgate-bill` and the two filters before ext_proc, as in docs/guides/envoy.md#ext_proc";
const TWO_PROCESSORS: &str = "Envoy asks Tollgate about this request with two ext_proc filters; \
    turn off one of them for its route";
const SAME_BILL: &str = "the previous request had the same `tollgate-bill`; make it a new UUID for \
    each request, as in docs/guides/envoy.md#ext_proc";

/// The attribute that is present if another ext_proc filter has asked Tollgate.
const EARLIER_DECISION: &str = "metadata.filter_metadata.tollgate.decision_id";

/// A request that Envoy holds back.
pub(super) struct Admission<'a> {
    processor: &'a Processor,
    call: &'a CallMetadata,
    head: &'a Head,
    channel: &'a mut Channel,
    charges: &'a mut Option<Box<Charges>>,
    /// One configuration reads the body, decides, and prices the response.
    active: Arc<ActiveConfig>,
    upload: Upload,
    /// Counts `head`, which an admitted request no longer needs.
    head_memory: Permit,
    /// What a service has set during screening.
    cookies: SetCookies,
}

impl Admission<'_> {
    /// Returns once Envoy was told to forward the request.
    pub(super) async fn run(
        processor: &Processor,
        call: CallMetadata,
        channel: &mut Channel,
        charges: &mut Option<Box<Charges>>,
    ) -> Result<Relay, Stop> {
        let head = match channel.next().await? {
            Message::Headers(Direction::Request, head) => head,
            Message::Headers(Direction::Response, head) if head::is_early_reply(&head) => {
                return Relay::pass_early_reply(&head, channel).await;
            }
            _ => return Err(processor.misconfigured(NO_HEADERS)),
        };
        let admitted = Self::start(processor, &call, &head, channel, charges).await;
        admitted.map_err(|stop| {
            if !matches!(stop, Stop::Deny(_) | Stop::Fail(_)) {
                return stop;
            }
            let Some(request) = call.request(&head, false) else { return stop };
            stop.formatted(&processor.service.authorize.snapshot().authorization, &request)
        })
    }

    /// Checks the filter's settings, and then admits the request.
    async fn start(
        processor: &Processor,
        call: &CallMetadata,
        head: &Head,
        channel: &mut Channel,
        charges: &mut Option<Box<Charges>>,
    ) -> Result<Relay, Stop> {
        let modes = head.modes.ok_or_else(|| processor.misconfigured(NO_MODES))?;
        if [modes.request, modes.response].contains(&BodySendMode::Grpc) {
            return Err(Stop::Unreadable);
        }
        if head::has_ext_authz_decision(head) {
            return Err(processor.misconfigured(DECIDED_TWICE));
        }
        if head.attribute(EARLIER_DECISION).is_some() {
            return Err(processor.misconfigured(TWO_PROCESSORS));
        }
        if call.info.bill.is_some_and(|bill| processor.service.repeats_bill(bill)) {
            return Err(processor.misconfigured(SAME_BILL));
        }
        // Any other spelling would hide a header from lookups.
        if head.lines.iter().any(|(name, _)| name.bytes().any(|it| it.is_ascii_uppercase())) {
            return Err(processor.refuse(&Denial::new(reasons::HEADER_NAME)));
        }
        let buffers = processor.service.decider.buffers();
        let body = BufferBudget::new(buffers, CallerId::default()).empty();
        let upload = Upload::new(head, modes, call.sends_body_on_demand, body);
        let head_memory = buffers.permit(CallerId::default());
        let active = processor.service.authorize.snapshot();
        let cookies = SetCookies::default();
        Admission { processor, call, head, channel, charges, active, upload, head_memory, cookies }
            .admit()
            .await
    }

    async fn admit(mut self) -> Result<Relay, Stop> {
        let clock = self.processor.service.decider.clock();
        let started = clock.monotonic();
        // Only a body's mode shows that Envoy keeps the stream open until the response ends.
        let sees_end =
            matches!(self.upload.modes.response, Streamed | Buffered | FullDuplexStreamed);
        let request = self.call.request(self.head, sees_end);
        let mut request = request.ok_or_else(|| self.processor.misconfigured(NO_ADDRESS))?;
        self.active.authorization.find_client(&mut request);
        self.identify(CallerId::from_address(request.source))?;
        let head_bytes = self.head.lines.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.head_memory.resize(head_bytes).map_err(BufferError::from)?;
        let reading = self.read_body(&mut request).await?;
        request.context.extend(reading.entries());
        let mut allowed = self.decide(&request).await?;
        if self.charges.as_ref().is_some_and(|it| it.lacks_report()) {
            return Err(self.processor.misconfigured(NO_REPORT));
        }
        self.identify(allowed.caller)?;
        self.wait(allowed.delay).await?;
        if let Some(content_type) = &reading.content_type {
            allowed.request_edits.set(CONTENT_TYPE.as_str(), content_type.as_bytes());
        }
        if let Some(target) = &allowed.target {
            allowed.request_edits.set(":path", target.as_bytes());
        }
        self.start_meter(&mut allowed).await?;
        if self.upload.lacks_path() && allowed.target.is_none() {
            allowed.request_edits.set(":path", request.target.as_bytes());
        }
        let Allowed { request_edits, response_edits, mut metadata, identity, settings, .. } =
            allowed;
        match self.charges.as_mut() {
            Some(charges) => metadata.extend(charges.pending_entry()),
            None => metadata.push((PENDING_KEY.to_owned(), String::new())),
        }
        let modes = self.upload.modes;
        let relay = Relay {
            modes,
            is_uploading: !self.upload.has_ended(),
            response_edits,
            identity,
            address: request.source,
            copy: Some(copy_request(&request, &self.active.authorization.table.kept_headers)),
            settings,
            response: None,
        };
        // No recheck has seen a request that was slow to upload, or that waited in a queue.
        let age = clock.monotonic().since(started);
        if age >= RECHECK_INTERVAL
            && let Some(stop) = Box::pin(relay.recheck(self.processor, age)).await
        {
            return Err(stop);
        }
        let has_estimates = self.charges.as_ref().is_some_and(|it| it.has_estimates());
        let response = relay.response_mode(has_estimates);
        self.upload.forward(self.channel, request_edits, metadata, response).await?;
        self.channel.is_forwarded = true;
        if let Some(charges) = self.charges {
            charges.is_forwarded = true;
        }
        Ok(relay)
    }

    /// Counts all that the request holds for this caller.
    fn identify(&mut self, caller: CallerId) -> Result<(), Stop> {
        self.head_memory.transfer(caller).map_err(BufferError::from)?;
        self.upload.body.transfer(caller)?;
        self.channel.identify(caller)
    }

    /// Refuses a request that its address or its credential condemns.
    async fn screen(&mut self, request: &AuthRequest<'_>) -> Result<(), Stop> {
        let mut denied = Stop::Unreadable;
        let mut deny =
            |result: AuthzResult<'_>| denied = response(request, &result, None, Stop::denied);
        let authorize = &self.processor.service.authorize;
        let screened = tokio::select! {
            biased;
            passed = authorize.screen(&self.active, request, self.call.info.clone(), &mut deny) => passed,
            stop = self.upload.read_ahead(self.channel) => return Err(stop),
        };
        let screened = screened.ok_or(denied)?;
        self.cookies = screened.cookies;
        self.identify(screened.caller)
    }

    /// Reads the values that the decision needs of the body.
    async fn read_body(&mut self, request: &mut AuthRequest<'_>) -> Result<BodyReading, Stop> {
        let Some(reader) = self.active.authorization.body_reader(request).cloned() else {
            return Ok(BodyReading::default());
        };
        let body = if !self.upload.has_body() {
            RequestBody::Whole(b"")
        } else if !reader.needs_body(request.method, &request.headers) {
            RequestBody::Unread
        } else if self.upload.can_read_first() {
            self.upload.bytes_max = reader.bytes_max();
            self.screen(request).await?;
            request.context.push((SCREENED_KEY, ""));
            self.upload.read(self.channel, request.target).await?;
            let body = self.upload.body.take();
            let (reading, body) =
                reader.read_buffered(request.method, &request.headers, body).await;
            self.upload.body = body;
            return Ok(reading);
        } else {
            // The decision denies the request, unless it can do without the values.
            self.processor.log_misconfigured(NO_BODY);
            return Ok(BodyReading::default());
        };
        Ok(reader.read(request.method, &request.headers, body))
    }

    async fn decide(&mut self, request: &AuthRequest<'_>) -> Result<Allowed, Stop> {
        let (service, active, call) = (&self.processor.service, &self.active, self.call);
        let charges = &mut *self.charges;
        let cookies = std::mem::take(&mut self.cookies);
        let decision = async {
            if let Some(earlier) = service.holder.earlier_ends(request.source) {
                earlier.await;
            }
            let mut confirmed = None;
            let respond = |mut result: AuthzResult<'_>| {
                if let Some(owed) = take_owed(&mut result, request, call) {
                    let (own, confirmation) = Charges::new(service, active, owed);
                    (*charges, confirmed) = (Some(Box::new(own)), confirmation);
                }
                result.add_cookies(cookies);
                to_allowed(active, request, &result)
            };
            let info = call.info.clone();
            let allowed = service.authorize.check_under(active, request, info, None, respond).await;
            if let Some(confirmed) = confirmed {
                confirmed.await;
            }
            allowed
        };
        let mut decision = pin!(decision);
        tokio::select! {
            biased;
            allowed = &mut decision => allowed,
            // The ledger may have admitted the request, whose slots must then be freed at once.
            stop = self.upload.read_ahead(self.channel) => {
                // One that waits for a slot must leave the queue instead.
                if !active.authorization.waits_for_slots(request) {
                    drop(decision.await);
                }
                Err(stop)
            }
        }
    }

    /// Holds a queued request back until it is due.
    async fn wait(&mut self, delay: Duration) -> Result<(), Stop> {
        if delay.is_zero() {
            return Ok(());
        }
        let Processor { draining, service, .. } = self.processor;
        tokio::select! {
            biased;
            stop = self.upload.read_ahead(self.channel) => Err(stop),
            is_due = draining.delay(delay, service.drain_timeout) => {
                is_due.then_some(()).ok_or_else(|| EdgeError::shutting_down().into())
            }
        }
    }

    /// Prepares the request of a route whose response is charged.
    async fn start_meter(&mut self, allowed: &mut Allowed) -> Result<(), Stop> {
        let Some(charges) = self.charges.as_deref_mut() else { return Ok(()) };
        if !charges.has_estimates() {
            charges.start(&mut HeaderMap::new(), None);
            return Ok(());
        }
        let before = head::to_header_map(self.head);
        let mut headers = before.clone();
        charges.start(&mut headers, head::caller_deadline(&before));
        let upload = &mut self.upload;
        let is_enforced = charges.enforces_usage();
        let format = charges.meter.usage_format();
        let reader = format.map(|it| PromptReader::new(it, allowed.settings.may_ask, is_enforced));
        let is_short = upload.length.is_some_and(|it| it <= PromptReader::OPTIONAL_BYTES_MAX);
        if let Some(reader) = reader
            && reader.needs_body(&headers, upload.is_upgrade, || is_short || upload.has_ended())?
            && upload.has_body()
        {
            let is_streamed = !upload.can_read_first() && upload.modes.request == Streamed;
            if is_streamed {
                let mut early = headers.clone();
                strip_body_headers(&mut early);
                head::add_difference(&before, &early, &mut allowed.request_edits);
                let edits = std::mem::take(&mut allowed.request_edits);
                upload.release_headers(self.channel, edits).await?;
            }
            if is_streamed || upload.can_read_first() {
                upload.bytes_max = allowed.settings.body_bytes_max;
                upload.read(self.channel, self.head.text(":path").unwrap_or_default()).await?;
                if reader
                    .read(&mut upload.body, upload.bytes_max, &mut headers, &charges.meter)
                    .await?
                {
                    upload.is_changed = true;
                    headers.insert(CONTENT_LENGTH, HeaderValue::from(upload.body.as_ref().len()));
                }
            } else if is_enforced {
                return Err(self.processor.misconfigured(NO_BODY));
            }
            if is_streamed {
                return Ok(());
            }
        }
        head::add_difference(&before, &headers, &mut allowed.request_edits);
        Ok(())
    }
}

/// Takes the holds and the receipt, so that they do not reach Envoy's metadata.
fn take_owed(
    result: &mut AuthzResult<'_>,
    request: &AuthRequest<'_>,
    call: &CallMetadata,
) -> Option<Owed> {
    let (ticket, receipt) = (result.ticket.take(), result.receipt.take());
    let route = result.verdict.route.filter(|_| ticket.is_some() || receipt.is_some())?;
    let (client, bill) = (request.source, call.info.bill);
    Some(Owed { route: Arc::clone(route), ticket, receipt, client, bill })
}
