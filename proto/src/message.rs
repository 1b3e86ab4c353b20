//! Struct expressions for Envoy's messages, which `envoy-types` marks as non-exhaustive.

/// Builds a message from a struct expression. Fields that it leaves out keep their defaults.
///
/// ```
/// use tollgate_proto::{message, rls};
///
/// let seconds = 60;
/// let minute = message!(rls::Duration { seconds });
/// assert_eq!((minute.seconds, minute.nanos), (60, 0));
/// assert_eq!(message!(rls::Duration { nanos: 5, ..minute }).seconds, 60);
/// ```
#[macro_export]
macro_rules! message {
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
    ($type:path { $($field:ident $(: $value:expr)?),+ $(,)? }) => {
        $crate::message!($type { $($field $(: $value)?,)+ ..<$type>::default() })
    };
    ($type:path { $($field:ident $(: $value:expr)?,)+ ..$base:expr }) => {{
        let mut message: $type = $base;
        $(message.$field = $crate::message!(@value $field $($value)?);)+
        message
    }};
}
