//! Upstream status remapping: `{404: 204, 5xx: 502}`.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap};
use http::{Response, StatusCode};

use super::strip_body_headers;
use crate::response::ResponseBody;
use crate::status_match::StatusMatch;

/// Maps an upstream's statuses to those that the client receives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatusMap(Vec<(StatusMatch, StatusCode)>);

impl FromIterator<(StatusMatch, StatusCode)> for StatusMap {
    fn from_iter<I: IntoIterator<Item = (StatusMatch, StatusCode)>>(all: I) -> Self {
        let mut all: Vec<_> = all.into_iter().collect();
        all.sort_by_key(|(pattern, _)| *pattern);
        Self(all)
    }
}

impl StatusMap {
    /// Whether every status stays.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A readable description of the mapping.
    pub(crate) fn describe(&self) -> String {
        let one = |(pattern, to): &(StatusMatch, StatusCode)| match pattern {
            StatusMatch::Exact(status) => format!("{} becomes {}", status.as_u16(), to.as_u16()),
            StatusMatch::Class(class) => format!("{class}xx becomes {}", to.as_u16()),
        };
        self.0.iter().map(one).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn map(&self, status: StatusCode) -> StatusCode {
        self.0.iter().find(|(pattern, _)| pattern.matches(status)).map_or(status, |(_, to)| *to)
    }

    /// Remaps a response's status.
    pub(crate) fn apply(&self, mut response: Response<ResponseBody>) -> Response<ResponseBody> {
        let status = self.map(response.status());
        if status == response.status() {
            return response;
        }
        *response.status_mut() = status;
        if !has_body(status) {
            let (mut head, _) = response.into_parts();
            without_body(&mut head.headers);
            return ResponseBody::local(Response::from_parts(head, Bytes::new()));
        }
        response
    }
}

/// Whether an answer with this status may have a body.
pub(crate) fn has_body(status: StatusCode) -> bool {
    ![StatusCode::NO_CONTENT, StatusCode::RESET_CONTENT, StatusCode::NOT_MODIFIED].contains(&status)
}

/// Removes the headers of a dropped body.
fn without_body(headers: &mut HeaderMap) {
    headers.remove(CONTENT_TYPE);
    strip_body_headers(headers);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_status_overrides_its_class() {
        let code = |status| StatusCode::from_u16(status).unwrap();
        let rules = [("5xx", 502), ("404", 204), ("503", 503)];
        let statuses: StatusMap = rules
            .iter()
            .map(|(pattern, to)| (StatusMatch::parse(pattern).unwrap(), code(*to)))
            .collect();
        for (status, expected) in [(200, 200), (404, 204), (500, 502), (503, 503), (599, 502)] {
            assert_eq!(statuses.map(code(status)), expected, "{status}");
        }
        for text in ["", "xx", "1xx", "6xx", "44", "101", "600", "4x4", "+20", "5", "2000"] {
            assert_eq!(StatusMatch::parse(text), None, "{text}");
        }
    }
}
