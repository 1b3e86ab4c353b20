//! Itemizes a metered counter's totals: the tier and quota of their hits, and the estimated part.
//!
//! Lines follow the changes of the totals, and never decide anything. Hits from before feature
//! level 16 are in no line.

use std::collections::BTreeMap;
use std::sync::Arc;

use thin_vec::ThinVec;

use super::history::{read, write};
use super::{Account, DAYS_MAX, WINDOWS_MAX, edit, exact_list};
use crate::limit::{Day, Quota};
use crate::time::{NANOS_PER_SECOND, Wall};

/// Terms that one total tells apart. The least recent ones then share a line without terms.
const TERMS_MAX: usize = 8;

/// Lines of one counter.
const LINES_MAX: usize = (WINDOWS_MAX + DAYS_MAX as usize + 2) * (TERMS_MAX + 1);

/// Bytes of a tier's name that are kept.
const TIER_BYTES_MAX: usize = 128;

// The flags of a packed line.
const IS_DAY: u64 = 1;
const SAME_TERMS: u64 = 2;
const HAS_TERMS: u64 = 4;

/// The hits of one total that had the same terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The total.
    pub span: Span,
    /// The terms; `None` if they are unknown.
    pub terms: Option<Terms>,
    /// Hits, less refunds.
    pub hits: u64,
    /// The part of the hits that was not measured.
    pub estimated: u64,
}

/// Names one of a counter's totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Span {
    /// A local date.
    Day(Day),
    /// The window that starts at this second since the UNIX epoch.
    Window(u64),
}

/// The plan under which a hit was admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The caller's tier, if it had one.
    pub tier: Option<Arc<str>>,
    /// The caller's quota; `None` if it was unlimited.
    pub quota: Option<u64>,
}

impl Span {
    /// The window with this start.
    pub const fn window(starts: Wall) -> Self {
        Self::Window(starts.as_nanos() / NANOS_PER_SECOND)
    }
}

impl Terms {
    /// The terms of a charge.
    pub fn new(tier: Option<&Arc<str>>, quota: &Quota) -> Self {
        let bounded = |tier: &Arc<str>| match tier.floor_char_boundary(TIER_BYTES_MAX) {
            length if length < tier.len() => tier[..length].into(),
            _ => Arc::clone(tier),
        };
        let tier = tier.filter(|tier| !tier.is_empty()).map(bounded);
        Self { tier, quota: (!quota.is_unlimited()).then_some(quota.limit) }
    }
}

impl Line {
    /// Encodes lines as varints. Each has its flags, its span as the difference to the one before,
    /// its hits and its estimated hits. New terms follow: the quota plus one, and the tier's length
    /// and text.
    pub fn pack(lines: &[Self]) -> Vec<u8> {
        let (mut bytes, mut last_span, mut last_terms) = (Vec::new(), 0, &None);
        for Self { span, terms, hits, estimated } in lines {
            let (mut flags, span) = match *span {
                Span::Day(day) => (IS_DAY, day.0.into()),
                Span::Window(starts) => (0, starts),
            };
            let new_terms = terms.as_ref().filter(|_| terms != last_terms);
            flags |=
                if terms == last_terms { SAME_TERMS } else { new_terms.map_or(0, |_| HAS_TERMS) };
            for number in [flags, span.wrapping_sub(last_span), *hits, *estimated] {
                write(number, &mut bytes);
            }
            if let Some(Terms { tier, quota }) = new_terms {
                let tier = tier.as_deref().unwrap_or_default();
                write(quota.map_or(0, |quota| quota.saturating_add(1)), &mut bytes);
                write(tier.len() as u64, &mut bytes);
                bytes.extend(tier.as_bytes());
            }
            last_span = span;
            last_terms = terms;
        }
        bytes
    }

    /// Reads what [`Self::pack`] wrote; `None` for other bytes.
    pub fn unpack(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let (mut lines, mut at, mut terms) = (Vec::new(), 0_u64, None);
        while !bytes.is_empty() && lines.len() < LINES_MAX {
            let flags = read(&mut bytes)?;
            at = at.wrapping_add(read(&mut bytes)?);
            let span = match flags & IS_DAY {
                0 => Span::Window(at),
                _ => Span::Day(Day(at.try_into().ok()?)),
            };
            let (hits, estimated) = (read(&mut bytes)?, read(&mut bytes)?);
            if flags & HAS_TERMS != 0 {
                let quota = read(&mut bytes)?.checked_sub(1);
                let length = read(&mut bytes).filter(|it| *it <= TIER_BYTES_MAX as u64)?;
                let tier = str::from_utf8(bytes.split_off(..length as usize)?).ok()?;
                terms = Some(Terms { tier: (length > 0).then(|| tier.into()), quota });
            } else if flags & SAME_TERMS == 0 {
                terms = None;
            }
            lines.push(Self { span, terms: terms.clone(), hits, estimated });
        }
        bytes.is_empty().then_some(lines)
    }

    /// The lines of a total of `hits`, the most recently used last. The first has the hits that no
    /// other has, if there are any.
    pub fn of_total(lines: &[Self], span: Span, hits: u64) -> Vec<Self> {
        let mut rest = Self { span, terms: None, hits, estimated: 0 };
        let mut found = Vec::new();
        for line in lines.iter().filter(|line| line.span == span) {
            if line.terms.is_some() {
                rest.hits = rest.hits.saturating_sub(line.hits);
                found.push(line.clone());
            } else {
                rest.estimated = line.estimated;
            }
        }
        found.splice(..0, (rest.hits > 0).then_some(rest));
        found
    }

    /// The whole of a total, with the terms of its latest hit.
    pub fn sum(lines: &[Self], span: Span, hits: u64) -> Self {
        let mut own = lines.iter().filter(|line| line.span == span);
        let estimated = own.clone().map(|line| line.estimated).fold(0, u64::saturating_add);
        Self { span, terms: own.next_back().and_then(|line| line.terms.clone()), hits, estimated }
    }
}

impl Account {
    /// The lines of all totals, ordered by their spans.
    pub fn all_lines(&self) -> Vec<Line> {
        let mut lines = self.past_lines.as_deref().and_then(Line::unpack).unwrap_or_default();
        lines.extend_from_slice(&self.lines);
        lines.sort_by_key(|line| line.span);
        lines
    }

    /// Books the changes of the totals since `before` under `terms`.
    pub(crate) fn itemize(&mut self, before: &Self, terms: &Terms) {
        if !self.itemizes_totals {
            return;
        }
        let spans @ [day, window] = self.latest_spans();
        if spans == before.latest_spans() && self.past == before.past {
            return edit(&mut self.lines, |lines| {
                follow(lines, day, before.day_hits, self.day_hits, terms);
                follow(lines, window, before.window.hits, self.window.hits, terms);
            });
        }
        let (mut lines, earlier) = (ThinVec::from(self.all_lines()), before.totals());
        for (span, hits) in self.totals() {
            follow(&mut lines, span, earlier.get(&span).copied().unwrap_or(0), hits, terms);
        }
        self.set_lines(lines.into());
    }

    /// Records the terms under which the first limit of a pair has passed on a whole cost. After a
    /// lowered quota, the totals would otherwise show overage beside unused hits.
    pub(crate) fn note_exhausted(&mut self, quota: &Quota, terms: &Terms) {
        let is_exhausted = !quota.is_unlimited() && self.hits >= self.capacity_under(quota);
        if self.has_final_totals() && is_exhausted && self.window.hits > 0 {
            let span = Span::window(self.window.starts);
            let line = Line { span, terms: Some(terms.clone()), hits: 0, estimated: 0 };
            edit(&mut self.lines, |lines| add(lines, line));
        }
    }

    /// Changes how many of the hits that were charged at `at` count as estimated.
    pub(super) fn mark_estimated(&mut self, terms: &Terms, hits: i64, at: Wall, utc_offset: i16) {
        let (mut lines, windows) = (self.all_lines(), self.history().windows);
        let window = windows.iter().find(|window| at < window.ends).unwrap_or(&self.window);
        for span in [Span::Day(Day::at(at, utc_offset)), Span::window(window.starts)] {
            if let Some(line) = find(&mut lines, span, terms) {
                line.estimated = line.estimated.saturating_add_signed(hits).min(line.hits);
            }
        }
        self.set_lines(lines);
    }

    /// Moves the lines of later dates, and of the windows from `first`, to the latest ones.
    pub(super) fn redate_lines(&mut self, first: Wall) {
        let ([day, window], mut lines) = (self.latest_spans(), ThinVec::new());
        for line in self.all_lines() {
            let span = match line.span {
                Span::Day(_) => line.span.min(day),
                span if span >= Span::window(first) => window,
                span => span,
            };
            add(&mut lines, Line { span, ..line });
        }
        self.set_lines(lines.into());
    }

    const fn latest_spans(&self) -> [Span; 2] {
        [Span::Day(self.day), Span::window(self.window.starts)]
    }

    fn totals(&self) -> BTreeMap<Span, u64> {
        let history = self.history();
        let days = history.days.iter().map(|(day, hits)| (Span::Day(*day), *hits));
        days.chain(history.windows.iter().map(|it| (Span::window(it.starts), it.hits))).collect()
    }

    /// Stores the lines whose totals are still kept.
    fn set_lines(&mut self, mut lines: Vec<Line>) {
        let (totals, latest) = (self.totals(), self.latest_spans());
        lines.retain(|line| totals.contains_key(&line.span));
        self.lines = exact_list(lines.extract_if(.., |line| latest.contains(&line.span)));
        self.past_lines = (!lines.is_empty()).then(|| Line::pack(&lines).into());
    }
}

/// Applies the change of one total to its lines.
fn follow(lines: &mut ThinVec<Line>, span: Span, before: u64, after: u64, terms: &Terms) {
    if after > before {
        let terms = Some(terms.clone());
        return add(lines, Line { span, terms, hits: after - before, estimated: 0 });
    }
    let mut refunded = before - after;
    while refunded > 0
        && let Some(line) = find(lines, span, terms)
    {
        let taken = refunded.min(line.hits);
        refunded -= taken;
        line.hits -= taken;
        line.estimated = line.estimated.min(line.hits);
        if line.hits == 0 {
            let emptied = line.clone();
            lines.retain(|line| *line != emptied);
        }
    }
}

/// The total's line with hits and these terms, or else its latest with hits.
fn find<'a>(lines: &'a mut [Line], span: Span, terms: &Terms) -> Option<&'a mut Line> {
    let own = lines.iter_mut().filter(|line| line.span == span && line.hits > 0);
    own.max_by_key(|line| line.terms.as_ref() == Some(terms))
}

/// Adds the hits to the line of their terms, which becomes the total's last.
fn add(lines: &mut ThinVec<Line>, mut new: Line) {
    let span = new.span;
    if let Some(at) = lines.iter().position(|it| it.span == span && it.terms == new.terms) {
        let same = lines.remove(at);
        new.hits = new.hits.saturating_add(same.hits);
        new.estimated = new.estimated.saturating_add(same.estimated);
    }
    let is_before = |it: &Line| it.span < span || it.span == span && new.terms.is_some();
    lines.insert(lines.partition_point(is_before), new);
    let has_terms = |at: &usize| lines[*at].span == span && lines[*at].terms.is_some();
    if let Some(oldest) = (0..lines.len()).filter(has_terms).nth_back(TERMS_MAX) {
        let oldest = lines.remove(oldest);
        add(lines, Line { terms: None, ..oldest });
    }
}
