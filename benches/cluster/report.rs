//! A run's results: statistics over the rounds, ratios to the single node, and goals.
//!
//! Ratios and differences are taken within a round and only then over the rounds.

use std::collections::BTreeMap;

use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::spread::Spread;

use super::cases::{Api, Case};
use super::flood::{FloodResult, TIMES};
use super::measurement::{Stats, name};
use super::rounds::{Sample, Target};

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

/// One case against one target.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    pub(crate) case: &'static str,
    #[serde(rename = "asked")]
    pub(crate) target: Target,
    pub(crate) full: Load,
    /// At half of the rate of `full`.
    pub(crate) half: Load,
    /// Empty for the single node.
    pub(crate) goals: Vec<Goal>,
}

/// The figures at one load.
#[derive(Debug, Serialize)]
pub(crate) struct Load {
    pub(crate) figures: Spreads,
    /// Divided by those of the single node in the same round.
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
    #[serde(rename = "asked")]
    pub(crate) requests: u64,
    pub(crate) allowed: Spread,
    pub(crate) denied: Spread,
    pub(crate) denials_per_second: Spread,
    /// Log entries while the limit was spent.
    pub(crate) entries_spending: Spread,
    pub(crate) entries_per_100_denials: Goal,
}

impl Row {
    /// Summarizes one target; `rounds` has a case's samples, round by round.
    pub(crate) fn from_rounds(case: &Case, target: Target, rounds: &[Vec<Sample>]) -> Self {
        let index_of =
            |round: &'_ Vec<Sample>, target| round.iter().position(|one| one.target == target);
        let pairs = rounds.iter().filter_map(|round| {
            Some((
                round.get(index_of(round, target)?)?,
                round.get(index_of(round, Target::Single)?)?,
            ))
        });
        let pairs: Vec<_> = pairs.collect();
        let full: Vec<_> = pairs.iter().map(|(one, single)| (&one.full, &single.full)).collect();
        let half: Vec<_> = pairs.iter().map(|(one, single)| (&one.half, &single.half)).collect();
        let goals =
            if target == Target::Single { Vec::new() } else { goals(case.api, &full, &half) };
        Self {
            case: case.name,
            target,
            full: Load::from_pairs(&full),
            half: Load::from_pairs(&half),
            goals,
        }
    }
}

type Pair<'a> = (&'a Stats, &'a Stats);

impl Load {
    fn from_pairs(pairs: &[Pair<'_>]) -> Self {
        let names = pairs.first().into_iter().flat_map(|(stats, _)| stats.keys());
        let spread = |name: &String| {
            let values = pairs.iter().filter_map(|(stats, _)| stats.get(name));
            (name.clone(), Spread::from_values(values.copied()))
        };
        let stats = names.clone().map(spread).collect();
        let ratio = |name: &String| {
            let ratios = pairs.iter().filter_map(|(stats, single)| {
                let single = single.get(name).filter(|single| **single > 0.0)?;
                Some(stats.get(name)? / single)
            });
            let ratios: Vec<_> = ratios.collect();
            (!ratios.is_empty()).then(|| (name.clone(), Spread::from_values(ratios.into_iter())))
        };
        Self { figures: stats, to_single: names.filter_map(ratio).collect() }
    }
}

fn goals(api: Api, full: &[Pair<'_>], half: &[Pair<'_>]) -> Vec<Goal> {
    let value = |stats: &Stats, name| stats.get(name).copied().unwrap_or_default();
    let rates = full.iter().map(|(stats, _)| value(stats, name::RATE));
    let cpu = full.iter().map(|(stats, _)| value(stats, name::CPU));
    let late = half.iter().map(|(stats, _)| value(stats, name::P99));
    let (rate, micros) = match api {
        Api::Rls => (60_000.0, 20.0),
        Api::Stream => (100_000.0, 12.0),
    };
    vec![
        Goal::at_least("decisions/s", rate, Spread::from_values(rates)),
        Goal::at_most("p99 ms at half load", 5.0, Spread::from_values(late)),
        Goal::at_most("CPU µs, nodes summed", micros, Spread::from_values(cpu)),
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
    pub(crate) fn all(floods: &[FloodResult]) -> Vec<Self> {
        let rows = TIMES.map(|times| {
            let of_length = floods.iter().filter(|flood| flood.times == times);
            of_length.clone().next().map(|flood| {
                let spread = |figure: fn(&FloodResult) -> f64| {
                    Spread::from_values(of_length.clone().map(figure))
                };
                let entries =
                    spread(|flood| flood.entries_denying * 100.0 / flood.denied.max(1) as f64);
                Self {
                    requests: flood.allowed + flood.denied,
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

    fn sample(target: Target, rate: f64, cpu: f64) -> Sample {
        let stats = |rate| {
            let all = [(name::RATE, rate), (name::CPU, cpu), (name::P99, 4.0)];
            all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect::<Stats>()
        };
        Sample { target, full: stats(rate), half: stats(rate / 2.0) }
    }

    #[test]
    fn shared_noise_cancels_out_of_ratios() {
        // The second round lies in a slow spell, and the order of a round changes.
        let rounds = [
            vec![sample(Target::Single, 90_000.0, 6.0), sample(Target::Leaders, 60_000.0, 15.0)],
            vec![sample(Target::Leaders, 30_000.0, 30.0), sample(Target::Single, 45_000.0, 12.0)],
        ];
        let row = Row::from_rounds(&CASES[0], Target::Leaders, &rounds);
        let ratio = row.full.to_single[name::CPU];
        assert_eq!((ratio.min, ratio.max), (2.5, 2.5));
        assert_eq!(row.full.figures[name::RATE].median, 45_000.0);
        let results: Vec<_> =
            row.goals.iter().map(|goal| (goal.figure.median, goal.is_met)).collect();
        assert_eq!(results, [(45_000.0, false), (4.0, true), (22.5, false)]);
        assert!(Row::from_rounds(&CASES[0], Target::Single, &rounds).goals.is_empty());
    }
}
