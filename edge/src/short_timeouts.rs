//! Finds the routes whose timeouts say more about the route than about its service.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crate::route_table::{Action, ResponseTimeout, Route};
use crate::upstream::is_much_shorter;

/// Marks the routes that wait much less for a service than another route does. Their timeouts must
/// not eject endpoints that the other route still has use for.
pub fn mark_short_timeouts(routes: &mut [&mut Route]) {
    let mut longest = HashMap::<Arc<str>, Duration>::new();
    for forward in routes.iter().flat_map(|route| route.action.forwards()) {
        for service in forward.services() {
            let timeout = match forward.response_timeout {
                ResponseTimeout::Inherit => service.response_timeout,
                ResponseTimeout::After(timeout) | ResponseTimeout::Short(timeout) => timeout,
                ResponseTimeout::Off => Duration::MAX,
            };
            // A route for long polls does not make the service's own timeout short.
            let timeout = timeout.min(service.response_timeout);
            let longest = longest.entry(Arc::clone(&service.name)).or_default();
            *longest = timeout.max(*longest);
        }
    }
    for route in routes {
        if let Action::Forward(forward) = &mut route.action
            && let ResponseTimeout::After(timeout) = forward.response_timeout
            && forward
                .services()
                .filter_map(|service| longest.get(&service.name))
                .any(|longest| is_much_shorter(timeout, *longest))
        {
            forward.response_timeout = ResponseTimeout::Short(timeout);
        }
    }
}
