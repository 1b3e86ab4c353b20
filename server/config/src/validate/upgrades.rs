//! Validates the protocols to which a route's requests may switch.

use tollgate_edge::{Forward, Protocol};

use super::Field;
use crate::is_header_name;
use crate::raw::lengths::UPGRADES_MAX;
use crate::report::excerpt;

/// The protocols in which a client would send further HTTP requests.
const HTTP_CARRIERS: [&str; 4] = ["h2c", "h2", "http", "tls"];

pub(super) fn check_upgrades(list: &Field<'_>, forward: &Forward) {
    if forward.upgrades.is_empty() || !list.check_len(forward.upgrades.len(), UPGRADES_MAX) {
        return;
    }
    for (field, text) in list.items(&forward.upgrades) {
        // Drafts of HTTP/2 had names such as `h2c-14`.
        let name = text.split(['/', '-']).next().unwrap_or_default();
        if text.contains('*') || !text.splitn(2, '/').all(is_header_name) {
            field.expected("one protocol, such as `SPDY/3.1`", text);
        } else if HTTP_CARRIERS.iter().any(|carrier| carrier.eq_ignore_ascii_case(name)) {
            field.reject(
                format!("an upgrade to `{}` would let requests bypass all routes", excerpt(text)),
                "remove it; for HTTP/2, set `protocol: http2` on the upstream",
            );
        }
    }
    if forward.services().all(|service| service.protocol == Protocol::Http2) {
        let help = "use an upstream with `protocol: http1` on this route";
        list.reject("an HTTP/2 connection cannot be upgraded", help);
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::testing::errors_in;

    #[test]
    fn protocols_that_carry_http_are_refused() {
        let errors = |protocol, upgrades| {
            errors_in(&format!(
                "upstreams: {{a: {{endpoints: ['a:1'], protocol: {protocol}}}}}
routes: [{{id: a, auth: none, upstream: {{service: a, upgrades: [{upgrades}]}}}}]"
            ))
        };
        assert_eq!(errors("http1", "SPDY/3.1, tcp, websocket"), []);
        assert_eq!(errors("http1", "H2C, h2c-14, HTTP/2.0, TLS/1.2, 'a, h2c', '*', ''").len(), 7);
        assert_eq!(errors("http2", "tcp").len(), 1);
    }
}
