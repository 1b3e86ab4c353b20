//! Codec for durable counters, in snapshots and in a single node's journal.

use std::sync::Arc;

use prost::Message as _;
use tollgate_core::bill::Bill;
use tollgate_core::bucket::{
    Account, Bucket, BucketSnapshot, Grant, Grants, InvalidBucketError, Line, MARKS_MAX, Mark,
    Notice, PlainSnapshot, RESETS_MAX, Refundable, Rollover, WindowTotal, exact_list,
};
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Day, Portion, QuotaSource};
use tollgate_core::reservation::{Reservation, ReservationId};
use tollgate_core::store::DurableCounter;
use tollgate_core::time::{LogTime, Wall};

use super::archive::ArchiveRecord;
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{
    narrow, read_portion, read_text, read_thresholds, required, write_thresholds,
};

/// A journal's record of one counter, or of one admission.
#[derive(Clone, Debug)]
pub struct JournalRecord {
    /// The counter's key.
    pub key: Key,
    /// In place of a counter: an admission, with its state unless it has ended.
    pub admission: Option<(ReservationId, Option<Reservation>)>,
    /// In place of a counter: the new state of a bill.
    pub bill: Option<Bill>,
    counter: Option<DurableCounter>,
    is_partial: bool,
    archive: ArchiveRecord,
}

/// How a journal records a top-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopUpRecords {
    /// With all earlier ones of its counter, as feature levels below 24 require.
    WholeList,
    /// By itself.
    Single,
}

impl JournalRecord {
    /// Appends the record that turns `before` into `after`.
    pub fn encode(
        key: Key,
        before: Option<&DurableCounter>,
        after: Option<&DurableCounter>,
        top_ups: TopUpRecords,
        buffer: &mut Vec<u8>,
    ) {
        let accounts =
            before.and_then(DurableCounter::account).zip(after.and_then(DurableCounter::account));
        let mut message = match accounts.and_then(|(old, new)| write_change(old, new, top_ups)) {
            Some(change) => {
                let account = Some(Box::new(change));
                wire::DurableCounter { account, is_partial: true, ..Default::default() }
            }
            None => after.map(write_without_archive).unwrap_or_default(),
        };
        ArchiveRecord::write(before, after, &mut message);
        // A vector has no bound to exceed.
        let _ = wire::DurableCounter { key: Some(key.into()), ..message }.encode(buffer);
    }

    /// Appends the record of an admission's state, or of its end.
    pub fn encode_admission(id: ReservationId, state: Option<&Reservation>, buffer: &mut Vec<u8>) {
        let key = Some(Key::from_halves(id.high(), id.low()).into());
        let bytes = state.map(|it| wire::Reservation::from(it).encode_to_vec()).unwrap_or_default();
        let _ = wire::DurableCounter { key, admission: Some(bytes), ..Default::default() }
            .encode(buffer);
    }

    /// Appends the record of a bill. Earlier versions read it as the removal of an unknown counter.
    pub fn encode_bill(bill: &Bill, buffer: &mut Vec<u8>) {
        let (key, bill) =
            (Some(wire::Key::default()), Some(wire::Bill::from(bill).encode_to_vec()));
        let _ = wire::DurableCounter { key, bill, ..Default::default() }.encode(buffer);
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// [`MalformedError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedError> {
        let mut message = wire::DurableCounter::decode(bytes)?;
        let archive = ArchiveRecord::take(&mut message)?;
        let key = Key::from(required("durable.key", message.key)?);
        let (id, is_partial) =
            (ReservationId::from_halves(key.high(), key.low()), message.is_partial);
        let admission = match message.admission.as_deref() {
            None => None,
            Some([]) => Some((id, None)),
            Some(bytes) => Some((id, Some(wire::Reservation::decode(bytes)?.try_into()?))),
        };
        let bill =
            message.bill.as_deref().map(|it| wire::Bill::decode(it)?.try_into()).transpose()?;
        let counter = message.account.is_some().then(|| read_counter(message)).transpose()?;
        Ok(Self { key, admission, bill, counter, is_partial, archive })
    }

    /// The counter without its label and history, if the record leaves those out.
    pub fn partial(&self) -> Option<&DurableCounter> {
        self.counter.as_ref().filter(|_| self.is_partial)
    }

    /// The counter after this record. A partial record without a counter before it is one that a
    /// compaction repeats in full.
    pub fn apply(self, before: Option<&DurableCounter>) -> Option<DurableCounter> {
        let mut counter = self.counter?;
        if self.is_partial {
            let (before, Bucket::Account(new)) = (before?, &mut counter.bucket) else {
                return None;
            };
            let old = before.account()?;
            new.past.clone_from(&old.past);
            new.past_lines.clone_from(&old.past_lines);
            let added = new.grants().pop();
            new.grants.clone_from(&old.grants);
            if let Some(added) = added
                && new.grant_with_id_of(&added).is_none()
            {
                new.remember(&added);
            }
            (counter.text, counter.domain) = (Arc::clone(&before.text), before.domain);
        }
        self.archive.apply(before, &mut counter);
        Some(counter)
    }
}

/// Encodes a counter without its key.
pub(super) fn write_counter(counter: &DurableCounter) -> wire::DurableCounter {
    let mut message = write_without_archive(counter);
    ArchiveRecord::write(None, Some(counter), &mut message);
    message
}

fn write_without_archive(counter: &DurableCounter) -> wire::DurableCounter {
    wire::DurableCounter {
        account: counter.account().map(|account| Box::new(account.into())),
        text: counter.text.to_string(),
        domain: counter.domain.0,
        ..Default::default()
    }
}

pub(super) fn read_counter(
    mut message: wire::DurableCounter,
) -> Result<DurableCounter, MalformedError> {
    let archive = ArchiveRecord::take(&mut message)?;
    let account = Account::try_from(*required("durable.account", message.account)?)?;
    let plain = PlainSnapshot::Account(Box::new(account));
    let bucket = Bucket::from_snapshot(BucketSnapshot { plain, penalty: None })?;
    let (text, domain) = (read_text(message.text)?.into(), DomainTag(message.domain));
    let mut counter = DurableCounter { bucket, text, domain };
    archive.apply(None, &mut counter);
    Ok(counter)
}

/// Encodes `new` without the lists that `old` has already; `None` if those have changed.
fn write_change(old: &Account, new: &Account, top_ups: TopUpRecords) -> Option<wire::Account> {
    if old.past != new.past || old.past_lines != new.past_lines {
        return None;
    }
    if old.grants == new.grants {
        return Some(write_recent(new));
    }
    match top_ups {
        TopUpRecords::WholeList => None,
        TopUpRecords::Single => Some(write_with_grants(new, &[new.grant_added_since(old)?])),
    }
}

/// Encodes what a charge changes on most days.
fn write_recent(account: &Account) -> wire::Account {
    let notice = |notice: &Notice| wire::Notice {
        at: notice.at.as_nanos(),
        threshold: notice.threshold.and_then(Portion::percent).map(|percent| percent as u32),
        threshold_hits: notice.threshold.and_then(Portion::hits).unwrap_or(0),
        window: Some(notice.window.into()),
        quota: notice.quota,
    };
    let write_noted = |noted: u8| match noted {
        _ if account.thresholds.is_some() => noted.into(),
        0 => 0,
        Notice::EXHAUSTED.. => 100,
        _ => 80,
    };
    let rollover = |&Rollover { unused, idle_windows, idle_hits, cap, from, has_hits }| {
        wire::Rollover { unused, cap, from: from.as_nanos(), idle_windows, idle_hits, has_hits }
    };
    wire::Account {
        thresholds: write_thresholds(account.thresholds.as_ref()),
        rollover: account.rollover.as_deref().map(rollover),
        expiring: account.expiring.as_deref().unwrap_or_default().to_vec(),
        window: Some(account.window.into()),
        hits: account.hits,
        limit: account.limit,
        source: account.source.0,
        is_endless: account.is_endless,
        notifies: account.notifies,
        keeps_old_days: account.keeps_old_days,
        itemizes_totals: account.itemizes_totals,
        has_exact_refunds: account.has_exact_refunds,
        denied_limit: account.denied_limit,
        start_spent: account.start_spent,
        start_paid_until: account.start_paid_until,
        start_removed: account.start_removed,
        lines: Line::pack(&account.lines),
        hits_before_day: account.hits_before_day.to_vec(),
        threshold: write_noted(account.noted),
        granted: account.granted,
        hits_at_top_up: account.hits_at_top_up,
        cleared_at: account.cleared_at.as_nanos(),
        refundable: account.refundable.iter().map(wire::Refundable::from).collect(),
        marks: account.marks.iter().map(wire::Mark::from).collect(),
        purged_at: account.purged_at.as_nanos(),
        first_hits: account.first_hits,
        kept_days: account.kept_days.into(),
        day: account.day.0.into(),
        day_hits: account.day_hits,
        notices: account.notices.iter().map(notice).collect(),
        notices_dropped: account.notices_dropped,
        kept_until: account.kept_until.as_nanos(),
        other_limits: account.other_thresholds.iter().map(|(limit, _)| *limit).collect(),
        other_thresholds: account.other_thresholds.iter().map(|(_, it)| write_noted(*it)).collect(),
        ..Default::default()
    }
}

/// Encodes the same, and these top-ups.
fn write_with_grants(account: &Account, grants: &[Grant]) -> wire::Account {
    let times = grants.iter().map(|grant| grant.at.as_nanos());
    let expiries = grants.iter().map(|grant| grant.expires.map_or(0, Wall::as_nanos));
    let names = grants.iter().map(|grant| grant.name.to_string());
    wire::Account {
        top_up_ids: grants.iter().map(|grant| grant.id).collect(),
        top_up_hits: grants.iter().map(|grant| grant.hits).collect(),
        top_up_times: times.skip_while(|at| *at == 0).collect(),
        top_up_expiries: expiries.skip_while(|at| *at == 0).collect(),
        top_up_names: names.skip_while(String::is_empty).collect(),
        ..write_recent(account)
    }
}

impl From<&Account> for wire::Account {
    fn from(account: &Account) -> Self {
        Self {
            past: account.past.as_deref().unwrap_or_default().to_vec(),
            past_lines: account.past_lines.as_deref().unwrap_or_default().to_vec(),
            ..write_with_grants(account, &account.grants())
        }
    }
}

impl TryFrom<wire::Account> for Account {
    type Error = MalformedError;

    fn try_from(mut message: wire::Account) -> Result<Self, MalformedError> {
        if message.top_up_ids.len() != message.top_up_hits.len()
            || message.other_limits.len() != message.other_thresholds.len()
            || message.refundable.len() > RESETS_MAX
            || message.marks.len() > MARKS_MAX
        {
            return Err(InvalidBucketError::Account.into());
        }
        let grants = Grants::new(&read_grants(&mut message));
        let thresholds = read_thresholds(message.thresholds)?;
        let has_own = thresholds.is_some();
        let read_noted = |found: u32| match found {
            _ if has_own => narrow("account.threshold", found),
            0 => Ok(0),
            100.. => Ok(Notice::EXHAUSTED | 1),
            _ => Ok(1),
        };
        let rollover = |wire::Rollover { unused, cap, from, idle_windows, idle_hits, has_hits }| {
            let from = Wall::from_nanos(from);
            Box::new(Rollover { unused, idle_windows, idle_hits, cap, from, has_hits })
        };
        Ok(Self {
            thresholds,
            rollover: message.rollover.map(rollover),
            expiring: (!message.expiring.is_empty()).then(|| message.expiring.into()),
            window: required("account.window", message.window)?.try_into()?,
            hits: message.hits,
            limit: message.limit,
            source: QuotaSource(message.source),
            is_endless: message.is_endless,
            notifies: message.notifies,
            keeps_old_days: message.keeps_old_days,
            itemizes_totals: message.itemizes_totals,
            has_exact_refunds: message.has_exact_refunds,
            denied_limit: message.denied_limit,
            start_spent: message.start_spent,
            start_paid_until: message.start_paid_until,
            start_removed: message.start_removed,
            lines: exact_list(Line::unpack(&message.lines).ok_or(InvalidBucketError::Account)?),
            past_lines: (!message.past_lines.is_empty()).then(|| message.past_lines.into()),
            hits_before_day: exact_list(message.hits_before_day),
            noted: read_noted(message.threshold)?,
            granted: message.granted,
            hits_at_top_up: message.hits_at_top_up,
            cleared_at: LogTime::from_nanos(message.cleared_at),
            refundable: exact_list(message.refundable.into_iter().map(Refundable::from)),
            marks: exact_list(message.marks.into_iter().map(Mark::from)),
            purged_at: LogTime::from_nanos(message.purged_at),
            first_hits: message.first_hits,
            kept_days: narrow("account.kept_days", message.kept_days)?,
            archive: None,
            day: Day(narrow("account.day", message.day)?),
            day_hits: message.day_hits,
            past: (!message.past.is_empty()).then(|| message.past.into()),
            grants,
            notices: exact_list(
                message.notices.into_iter().map(read_notice).collect::<Result<Vec<_>, _>>()?,
            ),
            notices_dropped: message.notices_dropped,
            kept_until: Wall::from_nanos(message.kept_until),
            other_thresholds: (message.other_limits.into_iter().zip(message.other_thresholds))
                .map(|(limit, it)| Ok((limit, read_noted(it)?)))
                .collect::<Result<_, MalformedError>>()?,
        })
    }
}

fn read_grants(message: &mut wire::Account) -> Vec<Grant> {
    let top_ups = message.top_up_ids.iter().zip(&message.top_up_hits);
    let mut grants: Vec<_> =
        top_ups.map(|(&id, &hits)| Grant { id, hits, ..Grant::default() }).collect();
    for grant in grants.iter_mut().rev() {
        grant.at = Wall::from_nanos(message.top_up_times.pop().unwrap_or(0));
        grant.name = message.top_up_names.pop().unwrap_or_default().into();
        grant.expires = message.top_up_expiries.pop().filter(|at| *at > 0).map(Wall::from_nanos);
    }
    grants
}

fn read_notice(notice: wire::Notice) -> Result<Notice, MalformedError> {
    let invalid = |found| MalformedError::OutOfRange { what: "notice.threshold", found };
    let threshold = match (notice.threshold.map(u64::from), notice.threshold_hits) {
        (Some(percent), _) => Some(Portion::from_percent(percent).ok_or(invalid(percent))?),
        (None, 0) => None,
        (None, hits) => Some(read_portion(hits)?),
    };
    let window = required("notice.window", notice.window)?.try_into()?;
    Ok(Notice { at: Wall::from_nanos(notice.at), threshold, window, quota: notice.quota })
}

impl From<&Refundable> for wire::Refundable {
    fn from(Refundable { after, until, lasting, expiring }: &Refundable) -> Self {
        let expiring = expiring.as_deref().unwrap_or_default().to_vec();
        Self { after: after.as_nanos(), until: until.as_nanos(), lasting: *lasting, expiring }
    }
}

impl From<wire::Refundable> for Refundable {
    fn from(wire::Refundable { after, until, lasting, expiring }: wire::Refundable) -> Self {
        let (after, until) = (LogTime::from_nanos(after), LogTime::from_nanos(until));
        Self { after, until, lasting, expiring: (!expiring.is_empty()).then(|| expiring.into()) }
    }
}

impl From<&Mark> for wire::Mark {
    fn from(&Mark { at, cleared_at, window, spent, total }: &Mark) -> Self {
        let (at, cleared_at) = (at.as_nanos(), cleared_at.as_nanos());
        Self { at, cleared_at, window: window.as_nanos(), spent, total }
    }
}

impl From<wire::Mark> for Mark {
    fn from(wire::Mark { at, cleared_at, window, spent, total }: wire::Mark) -> Self {
        let (at, cleared_at) = (LogTime::from_nanos(at), LogTime::from_nanos(cleared_at));
        Self { at, cleared_at, window: Wall::from_nanos(window), spent, total }
    }
}

impl From<WindowTotal> for wire::WindowTotal {
    fn from(window: WindowTotal) -> Self {
        let (starts, ends) = (window.starts.as_nanos(), window.ends.as_nanos());
        Self { starts, ends, first_day: window.first_day.0.into(), hits: window.hits }
    }
}

impl TryFrom<wire::WindowTotal> for WindowTotal {
    type Error = MalformedError;

    fn try_from(window: wire::WindowTotal) -> Result<Self, MalformedError> {
        let (starts, ends) = (Wall::from_nanos(window.starts), Wall::from_nanos(window.ends));
        let first_day = Day(narrow("window.first_day", window.first_day)?);
        Ok(Self { starts, ends, first_day, hits: window.hits })
    }
}
