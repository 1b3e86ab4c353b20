//! Authenticates, authorizes and limits requests by the routes of `tollgate.yaml`, in one call.
//!
//! [`AuthorizeLayer`](crate::layer::AuthorizeLayer) does this for any `tower` HTTP service.
//!
//! ```
//! use tollgate_client::Authorize as _;
//! use tollgate_client::auth::{Request, Usage, Verdict};
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), tollgate_client::Error> {
//! # let (client, key) = (tollgate_client::testing::Fake::new(), "");
//! # let client = client.route("chat", tollgate_client::testing::Route::new());
//!
//! match client.authorize(Request::route("chat").header("x-api-key", key)).await? {
//!     Verdict::Allowed(permit) => {
//!         println!("hello, {:?}", permit.identity().client);
//!         permit.report_usage(Usage::new(120, 450));
//!         permit.complete(http::StatusCode::OK).await;
//!     }
//!     Verdict::Denied(denial) => println!("respond with {:?}", denial.response),
//!     Verdict::Unavailable(outage) => println!("{}: {:?}", outage.cause, outage.response),
//! }
//! # Ok(())
//! # }
//! ```

mod admission;
mod ending;
#[cfg(feature = "axum")]
mod extract;
mod identity;
mod permit;
mod request;
mod verdict;

pub(crate) use admission::Details;
pub use admission::{Admission, Usage};
pub use ending::KeepGuard;
pub use identity::Identity;
pub use permit::{End, Permit, Settlement};
pub(crate) use permit::{Hold, Receipt};
pub use request::Request;
pub use verdict::{Denial, Outage, Verdict};
pub(crate) use verdict::{error_response, is_grpc};

use crate::Error;

/// Decides whether a request may run. [`Client`](crate::Client) and
/// [`Fake`](crate::testing::Fake) implement it.
pub trait Authorize: Clone + Send + Sync + 'static {
    /// Verifies the request's credentials, applies its route's policies, and charges its limits. It
    /// never fails open. If a limit queues the request, this waits for its turn, which does not
    /// count towards the timeout.
    ///
    /// Retries count once. If you drop the future, or a call without a decision may have been
    /// charged, the client frees its slots and refunds its billed hits in the background.
    ///
    /// # Errors
    /// [`Error::Refused`] for a mistake of this service, such as an unknown route, or a token
    /// without the permission `authorize`. A user's invalid key is a [`Verdict::Denied`].
    fn authorize(&self, request: Request) -> impl Future<Output = Result<Verdict, Error>> + Send;

    /// Whether `other` asks the same Tollgate. Nested layers of such count a request only once.
    fn is_same(&self, other: &Self) -> bool {
        let _ = other;
        false
    }

    /// Receives an error that no caller would see; see [`on_error`](crate::Builder::on_error).
    fn report_error(&self, error: &Error) {
        let _ = error;
    }
}

/// Whether a header has an item for each policy, link, cookie or header, whoever has added it.
pub(crate) fn is_list_header(name: &str) -> bool {
    matches!(name, "ratelimit" | "ratelimit-policy" | "link" | "set-cookie" | "vary")
}
