//! Finds a request that asks one of Google's APIs to leave out the usage ("System parameters").

use tollgate_core::query::Syntax;
use tollgate_core::response::UsageFormat;

use super::{ResponseCost, UsageSource};
use crate::AuthRequest;

/// Whether the request has a field mask without the whole usage that `cost` reads.
pub(super) fn masks_usage(cost: &ResponseCost, request: &AuthRequest<'_>) -> bool {
    let names: &[&str] = match cost.usage {
        Some(UsageSource::Format(UsageFormat::Gemini | UsageFormat::GeminiEmbeddings)) => {
            &["*", "usageMetadata", "usage_metadata"]
        }
        Some(UsageSource::Format(UsageFormat::GeminiInteractions)) => &["*", "usage"],
        _ => return false,
    };
    let omits = |mask: &str| !mask.split(',').any(|field| names.contains(&field.trim()));
    request.headers.all("x-goog-fieldmask").any(|mask| omits(&String::from_utf8_lossy(mask)))
        || ["fields", "$fields"]
            .iter()
            .flat_map(|name| request.parameters().values_read_as(name, Syntax::Lenient))
            .any(omits)
}
