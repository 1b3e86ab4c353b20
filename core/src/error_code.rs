//! Declared error codes, from which `docs/reference/errors.md` is generated.
//!
//! Constructors of errors take an [`ErrorCode`], so no response has an undocumented code.

use std::fmt;

/// A stable code with its HTTP status and one cause. Several causes may share a name.
///
/// It is one pointer wide, because the results of hot functions contain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorCode(#[doc(hidden)] pub &'static (u16, &'static str, &'static str));

impl ErrorCode {
    /// The HTTP status.
    #[inline]
    pub const fn status(self) -> u16 {
        self.0.0
    }

    /// The name in responses, logs and metrics.
    #[inline]
    pub const fn name(self) -> &'static str {
        self.0.1
    }

    /// The declaration's doc comment.
    pub const fn cause(self) -> &'static str {
        self.0.2.trim_ascii()
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Declares [`ErrorCode`]s as `NAME = STATUS "code",` below a doc comment with the cause.
///
/// `list NAME { … }` declares constants and a public list of them. An `enum` gets the method
/// `error_code` and the list `CODES`.
#[macro_export]
macro_rules! declare_errors {
    ($(#[$about:meta])* $vis:vis list $list:ident {
        $($(#[doc = $cause:literal])+ $constant:ident = $status:literal $name:literal,)+
    }) => {
        $($(#[doc = $cause])+
        $vis const $constant: $crate::error_code::ErrorCode =
            $crate::declare_errors!(@code $status $name $($cause)+);)+

        // The list has copies, so that the compiler reports an unused constant.
        $(#[$about])*
        pub const $list: &[$crate::error_code::ErrorCode] =
            &[$($crate::declare_errors!(@code $status $name $($cause)+)),+];
    };
    ($(#[$about:meta])* $vis:vis enum $enum:ident {
        $($(#[doc = $cause:literal])+ $(#[error $message:tt])?
        $variant:ident $(($field:ty))? = $status:literal $name:literal,)+
    }) => {
        $(#[$about])*
        $vis enum $enum {
            $($(#[doc = $cause])+ $(#[error $message])? $variant $(($field))?,)+
        }

        impl $enum {
            /// The codes of all variants.
            $vis const CODES: &[$crate::error_code::ErrorCode] =
                &[$($crate::declare_errors!(@code $status $name $($cause)+)),+];

            /// The variant's code.
            #[inline]
            $vis const fn error_code(&self) -> $crate::error_code::ErrorCode {
                match self {
                    $(Self::$variant { .. } => {
                        $crate::declare_errors!(@code $status $name $($cause)+)
                    })+
                }
            }
        }
    };
    (@code $status:literal $name:literal $($cause:literal)+) => {
        $crate::error_code::ErrorCode(&($status, $name, concat!($($cause),+)))
    };
}
