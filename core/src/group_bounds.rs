//! How much a group of counters may hold.

/// A group's capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupBounds {
    /// Keys.
    pub keys_max: usize,
    /// Bytes of keys.
    pub bytes_max: usize,
    /// Open reservations.
    pub reservations_max: usize,
}

impl GroupBounds {
    /// Fewer bytes than any counter takes.
    const KEY_BYTES_MIN: usize = 48;

    /// More keys than fit into this many bytes.
    pub const fn keys_within(bytes_max: usize) -> usize {
        bytes_max / Self::KEY_BYTES_MIN
    }

    /// Whether `keys_max` only follows from the bytes, apart from the rounding of a division.
    pub const fn is_bounded_by_bytes(self) -> bool {
        self.keys_max.abs_diff(Self::keys_within(self.bytes_max)) <= 1
    }

    /// The bounds with which a group starts, and from which the number of its shards follows. A store
    /// is rarely full, and every shard takes memory and time. So a group that only its bytes bound
    /// starts with fewer keys, and grows at its first [`Resize`](crate::command::Command::Resize).
    #[must_use]
    pub const fn first(self) -> Self {
        if self.is_bounded_by_bytes() {
            Self { keys_max: self.keys_max / 12, ..self }
        } else {
            self
        }
    }

    /// One of this many equal parts, rounded up.
    #[must_use]
    pub fn divided_by(self, parts: usize) -> Self {
        let each = |whole: usize| whole.div_ceil(parts.max(1));
        Self {
            keys_max: each(self.keys_max),
            bytes_max: each(self.bytes_max),
            reservations_max: each(self.reservations_max),
        }
    }
}
