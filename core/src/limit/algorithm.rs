//! The rate-limit algorithms, and every rule outside a bucket that differs between them.
//!
//! The store, leases and caches call these methods and name no algorithm. Each match is exhaustive,
//! so the compiler lists the rules that a new algorithm must define. The counting itself is in
//! [`crate::bucket`].

/// How hits are counted against a window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Algorithm {
    /// Windows aligned with the UNIX epoch; a new window starts empty.
    #[default]
    FixedWindow,
    /// At most the limit in any window, wherever it starts.
    SlidingWindow,
    /// A bucket of `burst` hits that refills at the limit's rate.
    TokenBucket {
        /// Hits that the bucket holds.
        burst: u64,
    },
    /// At most the limit in flight. Its hits are slots, which are held and never spent, so it has
    /// no bucket and its window means nothing.
    Concurrent,
}

impl Algorithm {
    /// The name in configuration, APIs and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::FixedWindow => "fixed_window",
            Self::SlidingWindow => "sliding_window",
            Self::TokenBucket { .. } => "token_bucket",
            Self::Concurrent => "concurrent",
        }
    }

    /// The algorithm with this [name](Self::name). Its burst, if it has one, is zero.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [
            Self::FixedWindow,
            Self::SlidingWindow,
            Self::TokenBucket { burst: 0 },
            Self::Concurrent,
        ];
        all.into_iter().find(|algorithm| algorithm.name() == name)
    }

    /// The number in a bucket's key. Stored keys depend on it, so it never changes.
    pub(super) const fn key_tag(self) -> u8 {
        match self {
            Self::FixedWindow => 1,
            Self::SlidingWindow => 2,
            Self::TokenBucket { .. } => 3,
            Self::Concurrent => 4,
        }
    }

    /// The bucket's capacity, if that is a setting apart from the limit.
    pub const fn burst(self) -> Option<u64> {
        match self {
            Self::FixedWindow | Self::SlidingWindow | Self::Concurrent => None,
            Self::TokenBucket { burst } => Some(burst),
        }
    }

    /// Replaces the [burst](Self::burst), if there is one.
    pub(super) fn map_burst(self, map: impl FnOnce(u64) -> u64) -> Self {
        match self {
            Self::FixedWindow | Self::SlidingWindow | Self::Concurrent => self,
            Self::TokenBucket { burst } => Self::TokenBucket { burst: map(burst) },
        }
    }

    /// Whether all capacity returns at the end of the window, and none before. Leases and denials
    /// then end with the window.
    pub const fn resets_at_once(self) -> bool {
        match self {
            Self::FixedWindow => true,
            Self::SlidingWindow | Self::TokenBucket { .. } | Self::Concurrent => false,
        }
    }

    /// Whether capacity returns one hit at a time, at the limit's rate.
    pub const fn refills_steadily(self) -> bool {
        match self {
            Self::FixedWindow | Self::SlidingWindow | Self::Concurrent => false,
            Self::TokenBucket { .. } => true,
        }
    }

    /// Whether a peek is over the limit if one hit would be. A fixed window's peek is over only
    /// once the count exceeds the limit.
    pub(crate) const fn peek_needs_capacity(self) -> bool {
        match self {
            Self::FixedWindow => false,
            Self::SlidingWindow | Self::TokenBucket { .. } | Self::Concurrent => true,
        }
    }

    /// How often a lease should be renewed within a window; `None` if the window does not matter.
    pub(crate) const fn renewals_per_window(self) -> Option<u64> {
        match self {
            // A short window needs time to recall unused hits.
            Self::FixedWindow => Some(16),
            // A leased hit counts from its report, and so for up to one interval too long.
            Self::SlidingWindow => Some(32),
            Self::TokenBucket { .. } | Self::Concurrent => None,
        }
    }
}
