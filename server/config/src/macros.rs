//! Macros for the types that a file is decoded into.

/// Declares a section whose keys are all optional. A key's default follows its type after `=`, or
/// else is that of the type.
macro_rules! section {
    ($(#[$($meta:tt)*])* $vis:vis struct $name:ident {
        $($(#[$($key_meta:tt)*])* $key_vis:vis $key:ident: $type:ty $(= $default:expr)?,)+
    }) => {
        #[derive(serde::Deserialize)]
        $(#[$($meta)*])*
        #[serde(default, deny_unknown_fields)]
        $vis struct $name {
            $($(#[$($key_meta)*])* $key_vis $key: $type,)+
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($key: section!(@default $($default)?),)+ }
            }
        }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}

/// Implements `Deserialize` from the methods of a visitor, one for each form of the value. An
/// untagged enum would lose the position and cause of an error.
macro_rules! visit_forms {
    ($type:ident, $deserialize:ident, $expected:literal; $($methods:tt)+) => {
        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                struct Visitor;

                impl<'de> serde::de::Visitor<'de> for Visitor {
                    type Value = $type;

                    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        f.write_str($expected)
                    }

                    $($methods)+
                }
                from.$deserialize(Visitor)
            }
        }
    };
}

pub(crate) use {section, visit_forms};
