//! Numbers and bounds the waiting reports, and divides them into the pages that are saved.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use tollgate_core::share::has_room;
use tollgate_proto::log::UPDATES_MAX;

use super::report::Report;

/// Ends that may wait, and voids. An outage admits no request, so this is more than can be running.
const ENDS_MAX: usize = 1 << 18;

/// Bytes of the receipts that may wait: about 50,000.
const REFUND_BYTES_MAX: usize = 16 << 20;

/// Bytes of the late costs that may wait: about 300,000.
const COST_BYTES_MAX: usize = 32 << 20;

/// What a shorter cost counts as. Each takes about 200 more bytes of memory, whatever its length, and
/// a full backlog must fit into a sidecar.
const COST_BYTES_MIN: usize = 112;

/// Numbers of a page. A change rewrites only its page, so a long outage does not slow the saving.
const PAGE_LENGTH: u64 = 1_024;

/// The reports that a round takes from the front, and again from further back.
const ROUND_LENGTH: usize = 4 * UPDATES_MAX;

/// The waiting reports of one process.
#[derive(Default)]
pub(super) struct Queue {
    reports: BTreeMap<u64, Report>,
    next_number: u64,
    /// Where the next round goes on.
    cursor: u64,
    ends: usize,
    voids: usize,
    refund_bytes: usize,
    cost_bytes: usize,
    cost_bytes_by_caller: HashMap<u64, usize>,
    /// The reports below this number belong on the disk.
    saved_below: u64,
    /// The pages that may differ from their files.
    changed_pages: BTreeSet<u64>,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.reports.len()
    }

    /// The most reports that the files can lack.
    pub(super) fn unsaved(&self) -> usize {
        self.changed_pages.iter().map(|page| self.reports.range(numbers_of(*page)).count()).sum()
    }

    /// The number that the next report gets.
    pub(super) const fn next_number(&self) -> u64 {
        self.next_number
    }

    pub(super) fn has_room_for(&self, report: &Report) -> bool {
        match report {
            Report::End(_) => self.ends < ENDS_MAX,
            // The first requests of an outage are those that may have been charged.
            Report::Void(_) => self.voids < ENDS_MAX,
            Report::Refund(_) => self.refund_bytes < REFUND_BYTES_MAX,
            Report::Cost(cost) => {
                let own = self.cost_bytes_by_caller.get(&cost.caller).copied().unwrap_or(0);
                has_room(COST_BYTES_MAX, self.cost_bytes + 1, own + 1)
            }
        }
    }

    pub(super) fn push(&mut self, report: Report) {
        self.count(&report, |used, weight| used + weight);
        self.changed_pages.insert(self.next_number / PAGE_LENGTH);
        self.reports.insert(self.next_number, report);
        self.next_number += 1;
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Report> {
        let report = self.reports.remove(&number)?;
        self.count(&report, |used, weight| used - weight);
        self.changed_pages.insert(number / PAGE_LENGTH);
        Some(report)
    }

    /// Applies the report's weight to each total that includes it.
    fn count(&mut self, report: &Report, apply: fn(usize, usize) -> usize) {
        match report {
            Report::End(_) => self.ends = apply(self.ends, 1),
            Report::Void(_) => self.voids = apply(self.voids, 1),
            Report::Refund(receipt) => self.refund_bytes = apply(self.refund_bytes, receipt.len()),
            Report::Cost(cost) => {
                let weight = cost.message.len().max(COST_BYTES_MIN);
                self.cost_bytes = apply(self.cost_bytes, weight);
                let own = self.cost_bytes_by_caller.entry(cost.caller).or_default();
                *own = apply(*own, weight);
                if *own == 0 {
                    self.cost_bytes_by_caller.remove(&cost.caller);
                }
            }
        }
    }

    /// The reports to send next, with their numbers. The oldest are in every round: the ledger may
    /// have executed them, and forgets that after many later bills. The others take turns, so that
    /// one Raft group's outage does not hold up those of the other groups.
    pub(super) fn next_round(&mut self) -> Vec<(u64, Report)> {
        let mut round = Vec::new();
        let mut from = 0;
        for start in [0, self.cursor] {
            for (number, report) in self.reports.range(from.max(start)..).take(ROUND_LENGTH) {
                round.push((*number, report.clone()));
                from = number + 1;
            }
        }
        self.cursor = if round.len() == 2 * ROUND_LENGTH { from } else { 0 };
        round
    }

    /// Makes the reports below `number` belong on the disk, and returns the pages to write.
    pub(super) fn pages_to_save(&mut self, number: u64) -> BTreeSet<u64> {
        self.saved_below = self.saved_below.max(number.min(self.next_number));
        self.changed_pages.clone()
    }

    /// The reports that belong in a page's file. Call [`Self::keep_unsaved`] if writing it fails.
    pub(super) fn take_page(&mut self, page: u64) -> Vec<Report> {
        self.changed_pages.remove(&page);
        let mut reports = Vec::new();
        for (number, report) in self.reports.range(numbers_of(page)) {
            if *number >= self.saved_below {
                self.changed_pages.insert(page);
                break;
            }
            reports.push(report.clone());
        }
        reports
    }

    pub(super) fn keep_unsaved(&mut self, page: u64) {
        self.changed_pages.insert(page);
    }
}

const fn numbers_of(page: u64) -> Range<u64> {
    page * PAGE_LENGTH..(page + 1) * PAGE_LENGTH
}
