//! What a repair of the clock does to the windows of evictable counters.

use super::{Bucket, Compact, Kind, PlainBucket};
use crate::time::Wall;

/// A step of epoch time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockStep {
    pub(crate) from: Wall,
    pub(crate) to: Wall,
}

impl ClockStep {
    /// The end of a window after the step. A bucket does not know its window's length, so the end
    /// stays unless that would more than double the wait. Otherwise the wait stays.
    pub(crate) fn window_end(self, end: Wall) -> Wall {
        let wait = end.since(self.from);
        if self.from.since(self.to) > wait { end.min(self.to.plus(wait)) } else { end }
    }
}

impl Bucket {
    /// Moves the end of a fixed window, which keeps its hits. Other algorithms follow log time.
    pub(crate) fn follow_step(&mut self, step: ClockStep) {
        let plain = match self {
            Self::Plain(plain) => plain,
            Self::Penalised(penalised) => &mut penalised.inner,
            Self::Account(_) => return,
        };
        if let PlainBucket::Compact(compact) = plain
            && compact.kind == Kind::FixedWindow
        {
            let end = step.window_end(Wall::from_nanos(compact.at));
            *compact = Compact::fixed_window(end.as_nanos(), compact.number());
        }
    }
}
