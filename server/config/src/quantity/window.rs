//! A limit's window as text: a length, a unit of the calendar, or `never`.

use serde::{Serialize, Serializer, de};
use tollgate_core::limit::Window;

use super::HumanDuration;
use crate::macros::visit_forms;

/// The value of `window`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WindowText {
    Length(HumanDuration),
    /// A window that has a [name](Window::name).
    Named(Window),
}

impl Serialize for WindowText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Length(length) => length.serialize(serializer),
            Self::Named(window) => window.name().serialize(serializer),
        }
    }
}

visit_forms! {
    WindowText, deserialize_str,
    "a duration such as `15s` or `1h`, or `day`, `week`, `month`, `year` or `never`";

    fn visit_str<E: de::Error>(self, text: &str) -> Result<WindowText, E> {
        let length = || HumanDuration::parse(text).map(WindowText::Length);
        let window = Window::from_name(text).map(WindowText::Named).or_else(length);
        window.ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
    }
}
