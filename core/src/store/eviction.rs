//! Leaving a full shard.
//!
//! Until a shard is full, one limit may use all of it. Then the limit that would hold the most, the
//! newcomer counted in, makes room: with equal shares it is the one that is furthest over its own. So
//! whoever can make any number of keys of one limit takes nothing from limits that hold less.
//!
//! The victim is the first bucket in reach that has ended, else the emptiest; if that one is nearly empty, the
//! reach is short. One whose limit is spent is never given up for its own limit (that would re-open it): if
//! there is no other, the newcomer is refused. For another limit it may go, and is counted apart. Buckets of
//! the request that asks for room stay.
//!
//! Members of a cluster must choose alike, so [`Shard::victim_by_domain`] is how earlier versions choose,
//! for charges that one of them might have to execute.

use super::asked::Asked;
use super::cold::Standing;
use super::domains::{DomainNumber, Measure};
use super::shard::{Refused, Shard};
use super::slots::{FULL, Slot};
use crate::key::{DomainTag, Key};
use crate::time::Now;

/// Places looked at for the best victim. Bounds the cost of an insertion into a full shard, unless the limit
/// that has to make room has no bucket there.
const REACH: u16 = 256;

/// Spent buckets of its own limit that are met before a newcomer is refused: so many in a row are hardly met
/// by chance.
const SPENT_MAX: usize = 64;

/// Victims that one charge may claim. A sliding window is the largest newcomer; the longest text and
/// the most that a window grows by at once are each less than this many of the smallest slots.
const VICTIMS_MAX: usize = 32;

/// Victims that are nearly empty are taken without looking much further: an eighth of their limit.
const NEARLY_EMPTY: u8 = 32;

/// Places looked at for a bucket that has ended before a nearly empty one goes: where a fifth has, it is hardly
/// ever missed.
const ENDED_REACH: u16 = 16;

/// What room is wanted for.
pub(super) struct Room<'a> {
    /// Keys more.
    keys: usize,
    /// Bytes more.
    bytes: usize,
    /// For whom.
    domain: DomainTag,
    /// Whether limits have shares, or domains as in earlier versions.
    is_by_limit: bool,
    /// Keys of the same request, which stay.
    pinned: &'a [Key],
}

impl<'a> Room<'a> {
    /// Room for so many keys and bytes more, which `request` needs.
    pub(super) fn new(request: &Asked<'_>, keys: usize, bytes: usize, pinned: &'a [Key]) -> Self {
        let is_by_limit = request.quota.has_share_per_limit();
        Self { keys, bytes, domain: request.domain, is_by_limit, pinned }
    }
}

/// Whose buckets have to make room.
enum Yielding {
    /// Those of the newcomer's own limit, which holds the most. None that is spent.
    Own(DomainNumber),
    /// Those of each limit that holds the most.
    Most {
        of: Measure,
        held: usize,
        /// Whether spent ones stay: the newcomer, the first of its limit, needs as much as any limit holds.
        spares_spent: bool,
    },
}

impl Shard {
    /// Gives up buckets until what is wanted fits.
    pub(super) fn make_room(&mut self, room: &Room<'_>, now: Now) -> Result<(), Refused> {
        for _ in 0..VICTIMS_MAX {
            let lacks_keys = self.keys().saturating_add(room.keys) > self.bounds.keys_max;
            let lacks_bytes = self.bytes.saturating_add(room.bytes) > self.bounds.bytes_max;
            let lack = match (lacks_keys, lacks_bytes) {
                (true, _) => Measure::Keys,
                (false, true) => Measure::Bytes,
                (false, false) => return Ok(()),
            };
            let victim = if room.is_by_limit {
                self.victim(room, lack, now)
            } else {
                self.victim_by_domain(room, now)
            };
            let Some(victim) = victim else { break };
            self.give_up(victim, now);
        }
        self.stats.refused += 1;
        Err(Refused)
    }

    /// The place to free where `lack` is what the shard is short of.
    fn victim(&mut self, room: &Room<'_>, lack: Measure, now: Now) -> Option<u16> {
        let yielding = self.yielding(room, lack);
        let (mut best, mut spent): (Option<(u8, u16)>, _) = (None, 0);
        for step in 0..self.slots.places() {
            let is_good = best.is_some_and(|(fill, _)| fill <= NEARLY_EMPTY);
            if step >= ENDED_REACH && is_good
                || step >= REACH && (best.is_some() || spent >= SPENT_MAX)
            {
                break;
            }
            let at = self.advance_hand();
            let Some(slot) = self.slots.at(at).filter(|slot| !room.pinned.contains(&slot.key))
            else {
                continue;
            };
            // Nobody loses anything by either.
            if slot.standing == Standing::AsUnknown || slot.has_ended(&self.beginning, now) {
                return Some(at);
            }
            if !self.yields(slot, &yielding) {
                continue;
            }
            if slot.fill == FULL && yielding.spares_spent() {
                spent += 1;
                continue;
            }
            if best.is_none_or(|(fill, _)| slot.fill < fill) {
                best = Some((slot.fill, at));
            }
        }
        best.map(|(_, at)| at)
    }

    fn yielding(&self, room: &Room<'_>, of: Measure) -> Yielding {
        let wanted = match of {
            Measure::Keys => room.keys,
            Measure::Bytes => room.bytes,
        };
        let own = self.domains.number(room.domain);
        let own_held = own.map_or(0, |own| self.domains.held(own, of)).saturating_add(wanted);
        let held = self.domains.most(of);
        match own {
            Some(own) if held <= own_held => Yielding::Own(own),
            _ => Yielding::Most { of, held, spares_spent: held <= own_held },
        }
    }

    fn yields(&self, slot: &Slot, yielding: &Yielding) -> bool {
        match yielding {
            Yielding::Own(own) => slot.domain == *own,
            Yielding::Most { of, held, .. } => self.domains.held(slot.domain, *of) == *held,
        }
    }

    /// The place to free as earlier versions choose it: a domain that holds its share or more makes room
    /// itself, one that holds less takes it from one that holds more.
    fn victim_by_domain(&mut self, room: &Room<'_>, now: Now) -> Option<u16> {
        let own = self.domains.number(room.domain);
        let domains = (self.domains.count() + usize::from(own.is_none())).max(1);
        let keys_share = (self.bounds.keys_max / domains).max(1);
        let bytes_share = (self.bounds.bytes_max / domains).max(1);
        let held = |shard: &Self, domain| {
            let held = |measure| shard.domains.held(domain, measure);
            (held(Measure::Keys), held(Measure::Bytes))
        };
        let under_share = own.is_none_or(|own| {
            let (keys, bytes) = held(self, own);
            keys < keys_share && bytes < bytes_share
        });
        let mut best: Option<(u8, u16)> = None;
        for _ in 0..REACH.min(self.slots.places()) {
            let at = self.advance_hand();
            let Some(slot) = self.slots.at(at) else { continue };
            if room.pinned.contains(&slot.key) {
                continue;
            }
            if slot.standing == Standing::AsUnknown || slot.has_ended(&self.beginning, now) {
                return Some(at);
            }
            let may_leave = if Some(slot.domain) == own {
                slot.fill < FULL
            } else {
                let (keys, bytes) = held(self, slot.domain);
                under_share && (keys > keys_share || bytes > bytes_share)
            };
            if !may_leave {
                continue;
            }
            if slot.fill <= NEARLY_EMPTY {
                return Some(at);
            }
            if best.is_none_or(|(fill, _)| slot.fill < fill) {
                best = Some((slot.fill, at));
            }
        }
        best.map(|(_, at)| at)
    }

    fn give_up(&mut self, at: u16, now: Now) {
        let Some(slot) = self.slots.at(at) else {
            return;
        };
        if slot.has_ended(&self.beginning, now) {
            self.stats.expired += 1;
        } else if slot.fill == FULL && slot.standing != Standing::AsUnknown {
            self.stats.evicted_over_limit += 1;
            self.loosen();
        } else {
            self.stats.evicted_live += 1;
            self.loosen();
        }
        self.remove(at);
    }
}

impl Yielding {
    const fn spares_spent(&self) -> bool {
        match self {
            Self::Own(_) => true,
            Self::Most { spares_spent, .. } => *spares_spent,
        }
    }
}
