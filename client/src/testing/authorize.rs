//! The fake's keys and verdicts.

use http::{HeaderMap, StatusCode};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::reservation::HOLD_MAX;
use tollgate_proto::v1;

use super::config::FakeConfig;
use super::{Fake, Ledger, RecordedCall, Route, bad_request};
use crate::auth::{
    self, Authorize, Denial, Details, End, Hold, Identity, Permit, Receipt, Request, Settlement,
    Verdict,
};
use crate::layer::{HeaderStyle, headers};
use crate::{Error, Ticket};

impl Fake {
    /// Adds an API key. Requests send it in `x-api-key`, or as a bearer token.
    #[must_use]
    pub fn key(self, key: &str, identity: Identity) -> Self {
        self.lock().ledger.config.keys.insert(key.into(), identity);
        self
    }

    /// Adds a route. Its holds expire after an hour on the fake's clock.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use tollgate_client::Authorize as _;
    /// use tollgate_client::auth::{Identity, Request, Verdict};
    /// use tollgate_client::testing::{Fake, Route};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), tollgate_client::Error> {
    /// let fake = Fake::new()
    ///     .limit("plan", 1, Duration::from_secs(60))
    ///     .route("api", Route::new().limit("plan"))
    ///     .key("secret", Identity::of_client("acme"));
    /// let request = Request::route("api").header("x-api-key", "secret");
    /// assert!(matches!(fake.authorize(request.clone()).await?, Verdict::Allowed(_)));
    /// assert!(matches!(fake.authorize(request).await?, Verdict::Denied(_)));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn route(self, id: &str, route: Route) -> Self {
        self.lock().ledger.config.routes.insert(id.to_owned(), route);
        self
    }

    fn decide(
        &self,
        ledger: &mut Ledger,
        request: &v1::AuthorizeRequest,
    ) -> Result<Verdict, Error> {
        if !request.route.is_empty() && !ledger.config.routes.contains_key(&request.route) {
            let message =
                format!("no route has the ID `{}`; add it with `Fake::route`", request.route);
            return Err(bad_request(message));
        }
        let (mut route, mut details) = match admit(&ledger.config, request) {
            Ok(admitted) => admitted,
            Err(denial) => return Ok(Verdict::Denied(denial)),
        };
        let counted = route.deduct(&request.counted, &details.identity);
        let Some(check) = route.check(&ledger.config, &details.identity, &request.ip) else {
            return Ok(Verdict::Allowed(Permit::new(details, Vec::new())));
        };
        let (decision, ticket) = if route.needs_hold(&ledger.config) {
            ledger.reserve(&check.hold_for(HOLD_MAX))?
        } else {
            (ledger.check(&check)?, None)
        };
        let mut fields = HeaderMap::new();
        headers::add(&mut fields, &decision, HeaderStyle::default());
        details.statuses = decision.statuses().to_vec();
        if !decision.allowed() {
            headers::add_retry(&mut fields, headers::retry(&decision));
            let mut denial = deny(request, StatusCode::TOO_MANY_REQUESTS, "limit");
            denial.response.headers_mut().extend(fields);
            denial.identity = Some(details.identity);
            denial.statuses = details.statuses;
            return Ok(Verdict::Denied(denial));
        }
        let lines = fields.iter().map(|(name, value)| v1::Header {
            name: name.to_string(),
            value: value.as_bytes().to_vec(),
        });
        let mut permit = Permit::new(details, lines.collect());
        permit.counted = counted;
        if let Some(ticket) = ticket {
            let estimate = route.budget.map_or(0, |budget| budget.estimate);
            permit.add_hold(FakeHold { fake: self.clone(), ticket, estimate }, Vec::new());
        }
        Ok(Verdict::Allowed(permit))
    }
}

impl Authorize for Fake {
    fn is_same(&self, other: &Self) -> bool {
        std::ptr::eq(&raw const *self.0, &raw const *other.0)
    }

    async fn authorize(&self, request: Request) -> Result<Verdict, Error> {
        let call = RecordedCall::Authorize(Box::new(request.clone()));
        self.execute(call, |ledger| self.decide(ledger, &request.message))
            .or_else(|error| Verdict::from_error(error, auth::is_grpc(&request.message)))
    }
}

/// Applies everything but the limits.
fn admit(
    config: &FakeConfig,
    request: &v1::AuthorizeRequest,
) -> Result<(Route, Details), Box<Denial>> {
    let found = if request.route.is_empty() {
        let matching = config.routes.iter().filter(|(_, route)| {
            route.prefix.as_ref().is_some_and(|prefix| request.path.starts_with(prefix))
        });
        matching.max_by_key(|(_, route)| &route.prefix)
    } else {
        config.routes.get_key_value(&request.route)
    };
    let (id, route) = found.ok_or_else(|| deny(request, StatusCode::NOT_FOUND, "no_route"))?;
    let unauthenticated = |reason| deny(request, StatusCode::UNAUTHORIZED, reason);
    let mut identity = match request.headers.iter().find_map(credential) {
        Some(key) => config.keys.get(key).cloned().ok_or_else(|| unauthenticated("unknown_key"))?,
        None if route.allows_missing => Identity { is_anonymous: true, ..Identity::default() },
        None => return Err(unauthenticated("nothing_shown")),
    };
    if !request.include_claims {
        identity.claims_json = None;
    }
    match route.objection(&identity) {
        Some(_) if identity.is_anonymous => Err(unauthenticated("nothing_shown")),
        Some(reason) => Err(deny(request, StatusCode::FORBIDDEN, reason)),
        None => Ok((route.clone(), Details { identity, route: id.clone(), ..Details::default() })),
    }
}

fn credential(header: &v1::Header) -> Option<&[u8]> {
    match header.name.to_ascii_lowercase().as_str() {
        "x-api-key" => Some(&header.value),
        "authorization" => header.value.strip_prefix(b"Bearer "),
        _ => None,
    }
}

fn deny(request: &v1::AuthorizeRequest, status: StatusCode, reason: &str) -> Box<Denial> {
    Box::new(Denial {
        reason: reason.to_owned(),
        response: auth::error_response(status, auth::is_grpc(request)),
        identity: None,
        statuses: Vec::new(),
        decision_id: String::new(),
    })
}

struct FakeHold {
    fake: Fake,
    ticket: Ticket,
    estimate: u64,
}

impl Hold for FakeHold {
    fn settle(self: Box<Self>, settlement: &Settlement) -> Option<Receipt> {
        let has_failed =
            settlement.status.map_or(settlement.end == End::Failed, |it| it.as_u16() >= 400);
        let cost = match &settlement.usage {
            Some(usage) => usage.input.saturating_add(usage.output).min(HITS_MAX),
            None if has_failed || settlement.end == End::NotStarted => 0,
            None => self.estimate,
        };
        let mut state = self.fake.lock();
        state.record(RecordedCall::Settle(settlement.clone()));
        // Only an expired hold fails, and it has nothing left to free.
        drop(state.ledger.commit(&self.ticket, cost));
        None
    }
}
