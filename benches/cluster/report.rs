//! What a run found: figures over the rounds, what they are beside the node alone, and the goals.
//!
//! Ratios and differences are taken within a round and only then over the rounds.

use std::collections::BTreeMap;

use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::spread::Spread;

use super::cases::{Api, Case};
use super::flood::{Flood, TIMES};
use super::reading::{Figures, name};
use super::rounds::{Asked, Sample};

/// Figures over the rounds, by name.
pub(crate) type Spreads = BTreeMap<String, Spread>;

/// All of one run.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) machine: Machine,
    pub(crate) rounds: u32,
    pub(crate) seconds: f64,
    pub(crate) workers: usize,
    pub(crate) rows: Vec<Row>,
    pub(crate) floods: Vec<FloodRow>,
}

/// One case, asked in one way.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    pub(crate) case: &'static str,
    pub(crate) asked: Asked,
    pub(crate) full: Load,
    /// At half of the rate of `full`.
    pub(crate) half: Load,
    /// None of the node alone.
    pub(crate) goals: Vec<Goal>,
}

/// The figures at one load.
#[derive(Debug, Serialize)]
pub(crate) struct Load {
    pub(crate) figures: Spreads,
    /// Divided by those of the node alone in the same round.
    pub(crate) to_single: Spreads,
}

/// What a figure should be.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Goal {
    pub(crate) name: &'static str,
    pub(crate) bound: f64,
    pub(crate) figure: Spread,
    /// Whether the median is within the bound.
    pub(crate) is_met: bool,
}

/// Floods of one length.
#[derive(Debug, Serialize)]
pub(crate) struct FloodRow {
    pub(crate) asked: u64,
    pub(crate) allowed: Spread,
    pub(crate) denied: Spread,
    pub(crate) denials_per_second: Spread,
    /// Log entries while the limit was spent.
    pub(crate) entries_spending: Spread,
    pub(crate) entries_per_100_denials: Goal,
}

impl Row {
    /// Sums up what was asked in this way; `rounds` has the samples of a case, round by round.
    pub(crate) fn of(case: &Case, asked: Asked, rounds: &[Vec<Sample>]) -> Self {
        let of = |round: &'_ Vec<Sample>, asked| round.iter().position(|one| one.asked == asked);
        let pairs = rounds.iter().filter_map(|round| {
            Some((round.get(of(round, asked)?)?, round.get(of(round, Asked::Single)?)?))
        });
        let pairs: Vec<_> = pairs.collect();
        let full: Vec<_> = pairs.iter().map(|(one, single)| (&one.full, &single.full)).collect();
        let half: Vec<_> = pairs.iter().map(|(one, single)| (&one.half, &single.half)).collect();
        let goals = if asked == Asked::Single { Vec::new() } else { goals(case.api, &full, &half) };
        Self { case: case.name, asked, full: Load::of(&full), half: Load::of(&half), goals }
    }
}

type Pair<'a> = (&'a Figures, &'a Figures);

impl Load {
    fn of(pairs: &[Pair<'_>]) -> Self {
        let names = pairs.first().into_iter().flat_map(|(figures, _)| figures.keys());
        let spread = |name: &String| {
            let values = pairs.iter().filter_map(|(figures, _)| figures.get(name));
            (name.clone(), Spread::of(values.copied()))
        };
        let figures = names.clone().map(spread).collect();
        let ratio = |name: &String| {
            let ratios = pairs.iter().filter_map(|(figures, single)| {
                let single = single.get(name).filter(|single| **single > 0.0)?;
                Some(figures.get(name)? / single)
            });
            let ratios: Vec<_> = ratios.collect();
            (!ratios.is_empty()).then(|| (name.clone(), Spread::of(ratios.into_iter())))
        };
        Self { figures, to_single: names.filter_map(ratio).collect() }
    }
}

fn goals(api: Api, full: &[Pair<'_>], half: &[Pair<'_>]) -> Vec<Goal> {
    let value = |figures: &Figures, name| figures.get(name).copied().unwrap_or_default();
    let rates = full.iter().map(|(figures, _)| value(figures, name::RATE));
    let beyond = full.iter().map(|(all, single)| value(all, name::CPU) - value(single, name::CPU));
    let late = half.iter().map(|(figures, _)| value(figures, name::P99));
    let rate = match api {
        Api::Rls => 50_000.0,
        Api::Stream => 300_000.0,
    };
    vec![
        Goal::at_least("decisions/s", rate, Spread::of(rates)),
        Goal::at_most("p99 ms at half load", 5.0, Spread::of(late)),
        Goal::at_most("CPU µs beyond single", 8.0, Spread::of(beyond)),
    ]
}

impl Goal {
    fn at_least(name: &'static str, bound: f64, figure: Spread) -> Self {
        Self { name, bound, figure, is_met: figure.median >= bound }
    }

    fn at_most(name: &'static str, bound: f64, figure: Spread) -> Self {
        Self { name, bound, figure, is_met: figure.median <= bound }
    }
}

impl FloodRow {
    /// Sums up the floods of each length.
    pub(crate) fn all(floods: &[Flood]) -> Vec<Self> {
        let rows = TIMES.map(|times| {
            let of_length = floods.iter().filter(|flood| flood.times == times);
            of_length.clone().next().map(|flood| {
                let spread = |figure: fn(&Flood) -> f64| Spread::of(of_length.clone().map(figure));
                let entries =
                    spread(|flood| flood.entries_denying * 100.0 / flood.denied.max(1) as f64);
                Self {
                    asked: flood.allowed + flood.denied,
                    allowed: spread(|flood| flood.allowed as f64),
                    denied: spread(|flood| flood.denied as f64),
                    denials_per_second: spread(|flood| {
                        flood.denied as f64 / flood.took.as_secs_f64()
                    }),
                    entries_spending: spread(|flood| flood.entries_spending),
                    entries_per_100_denials: Goal::at_most("entries per 100 denials", 1.0, entries),
                }
            })
        });
        rows.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::cases::CASES;

    fn sample(asked: Asked, rate: f64, cpu: f64) -> Sample {
        let figures = |rate| {
            let all = [(name::RATE, rate), (name::CPU, cpu), (name::P99, 4.0)];
            all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect::<Figures>()
        };
        Sample { asked, full: figures(rate), half: figures(rate / 2.0) }
    }

    #[test]
    fn what_both_sides_meet_in_a_round_is_in_no_ratio() {
        // The second round lies in a slow spell, and the order of a round changes.
        let rounds = [
            vec![sample(Asked::Single, 90_000.0, 6.0), sample(Asked::Leaders, 60_000.0, 15.0)],
            vec![sample(Asked::Leaders, 30_000.0, 30.0), sample(Asked::Single, 45_000.0, 12.0)],
        ];
        let row = Row::of(&CASES[0], Asked::Leaders, &rounds);
        let ratio = row.full.to_single[name::CPU];
        assert_eq!((ratio.min, ratio.max), (2.5, 2.5));
        assert_eq!(row.full.figures[name::RATE].median, 45_000.0);
        let met: Vec<_> = row.goals.iter().map(|goal| (goal.figure.median, goal.is_met)).collect();
        assert_eq!(met, [(45_000.0, false), (4.0, true), (13.5, false)]);
        assert!(Row::of(&CASES[0], Asked::Single, &rounds).goals.is_empty());
    }
}
