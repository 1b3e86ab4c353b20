//! The configuration that requests are decided by, and its atomic replacement.

mod active_config;
mod auth_config;
mod client_terms;
mod config_history;
mod lag;
mod publisher;
mod route_settings;
mod store;
mod value_sources;

pub use self::active_config::{ActiveConfig, UnavailableDomains};
pub use self::auth_config::Authorization;
pub use self::client_terms::RecordUse;
pub(crate) use self::config_history::{PreviousConfig, Replaced};
pub(crate) use self::lag::Lag;
pub use self::publisher::{FileConfig, Publisher, Update, XdsLimits};
pub use self::route_settings::RouteSettings;
pub use self::store::ConfigStore;
pub use self::value_sources::ValueSources;
