//! The same calls as JSON, on the http listener. Routing and documentation share one table of paths.

pub mod request;
pub mod response;

use http::{HeaderMap, HeaderName, StatusCode};
use tollgate_proto::v1::{AbandonRequest, AuthorizeView, RenewHoldsRequest};
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::trace::ContextSource;

use super::{AuthorizeApi, Caller};
use crate::call_info::CallInfo;
use crate::decision_api::DecisionApiError;
use crate::decision_api::json::{json_response, parse, refuse};
use crate::respond::FullResponse;

/// The header in which a caller names its timeout.
static TIMEOUT: HeaderName = HeaderName::from_static("tollgate-timeout-ms");

/// The shortest default timeout of the client libraries that number their calls, but do not send
/// that header. They could fail open if a wait for a slot outlasted it.
const OLDER_TIMEOUT: &str = "500";

/// The operation of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Decides on a request.
    Authorize,
    /// Keeps the holds of running requests.
    Renew,
    /// Ends a request.
    Settle,
    /// Undoes calls whose requests did not run.
    Abandon,
}

/// Every path, each of which takes a POST.
pub const PATHS: [(&str, Verb); 4] = [
    ("/v1/authorize", Verb::Authorize),
    ("/v1/authorize/renew", Verb::Renew),
    ("/v1/authorize/settle", Verb::Settle),
    ("/v1/authorize/abandon", Verb::Abandon),
];

impl AuthorizeApi {
    /// Answers a whole body; a panic costs this call only.
    pub async fn post(&self, verb: Verb, headers: &HeaderMap, body: &[u8]) -> FullResponse {
        let panicked = || Err(DecisionApiError::Internal);
        let result = catch_panic_async(self.dispatch(verb, headers, body), panicked).await;
        result.unwrap_or_else(|failure| refuse(&failure))
    }

    async fn dispatch(
        &self,
        verb: Verb,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<FullResponse, DecisionApiError> {
        Ok(match verb {
            Verb::Authorize => {
                let caller = self.admit(headers)?;
                let parent = self.tracer().parent(headers, ContextSource::Caller);
                let call = CallInfo { parent, ..CallInfo::default() };
                let mut message =
                    parse::<request::Authorize>(body).map_err(without_values)?.into_wire();
                let message = AuthorizeView::new(&mut message);
                let timeout = headers.get(&TIMEOUT).and_then(|millis| millis.to_str().ok());
                let timeout = timeout.or(message.attempt.is_some().then_some(OLDER_TIMEOUT));
                let reply = self.decide(&message, Caller { timeout, ..caller }, call).await?;
                json_response(StatusCode::OK, &response::Authorize::from_wire(&reply))
            }
            Verb::Renew => {
                let caller = self.admit(headers)?;
                let request::Renew { holds } = parse(body)?;
                let lost = self.renew_holds(RenewHoldsRequest { holds }, caller).await?.lost;
                json_response(StatusCode::OK, &response::Renew { lost })
            }
            Verb::Settle => {
                let caller = self.admit(headers)?;
                self.settle_request(parse::<request::Settle>(body)?.into_wire(), caller).await?;
                json_response(StatusCode::OK, &response::Recorded {})
            }
            Verb::Abandon => {
                let request::Abandon { session, sequences } = parse(body)?;
                self.abandon_calls(AbandonRequest { session, sequences }, headers).await?;
                json_response(StatusCode::OK, &response::Recorded {})
            }
        })
    }
}

/// serde quotes a string that stands in the wrong place, and here that may be a credential.
fn without_values(mut error: DecisionApiError) -> DecisionApiError {
    if let DecisionApiError::Unreadable { message, .. } = &mut error
        && let Some(start) = message.find(" \"")
    {
        let end = message.rfind("\", expected ").filter(|end| *end > start);
        message.replace_range(start..end.map_or(message.len(), |end| end + 1), "");
    }
    error
}
