//! The cookies that a service sets when it allows a request, such as a renewed session.

/// Values of `Set-Cookie`. They belong to the one request for which the service was called.
#[derive(Clone, Default)]
pub struct SetCookies(Vec<String>);

impl SetCookies {
    /// Bytes of the cookies of one answer. No client could send more of them back.
    const BYTES_MAX: usize = 16 << 10;

    /// Cookies of one answer.
    const COUNT_MAX: usize = 16;

    /// `None` if the lines exceed the bounds. A part of them could be half a session.
    pub(crate) fn new(lines: &[&str]) -> Option<Self> {
        let bytes: usize = lines.iter().map(|line| line.len()).sum();
        if lines.len() > Self::COUNT_MAX || bytes > Self::BYTES_MAX {
            return None;
        }
        Some(Self(lines.iter().map(|line| (*line).to_owned()).collect()))
    }

    /// Whether there are none.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds those of a later answer, which replace the cookies of their names.
    #[inline]
    pub fn merge(&mut self, later: Self) {
        if later.is_empty() {
            return;
        }
        self.0.retain(|line| later.0.iter().all(|other| name(other) != name(line)));
        self.0.extend(later.0);
    }

    /// The values, in the order in which they were set.
    pub fn into_lines(self) -> Vec<String> {
        self.0
    }
}

// Omits the values, which are credentials.
tollgate_core::partial_debug!(SetCookies { .. });

fn name(line: &str) -> &str {
    line.split_once('=').map_or("", |(name, _)| name.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_answer_replaces_cookies_by_name() {
        let mut cookies = SetCookies::new(&["a=1", "b=1"]).unwrap();
        cookies.merge(SetCookies::new(&["a=2; Path=/", "a=3; Path=/x"]).unwrap());
        assert!(!format!("{cookies:?}").contains("a="));
        assert_eq!(cookies.into_lines(), ["b=1", "a=2; Path=/", "a=3; Path=/x"]);
    }

    #[test]
    fn too_many_cookies_are_refused_together() {
        assert!(SetCookies::new(&["a=1"; 16]).is_some());
        assert!(SetCookies::new(&["a=1"; 17]).is_none());
        assert!(SetCookies::new(&[&*"a".repeat(9 << 10); 2]).is_none());
    }
}
