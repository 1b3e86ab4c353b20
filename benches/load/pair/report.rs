//! The report: one object, and the table made from it.

use std::fmt;

use serde::Serialize;

use super::difference::Difference;
use crate::machine::Machine;
use crate::spread::Spread;

/// All of one run.
#[derive(Debug, Serialize)]
pub struct Report {
    machine: Machine,
    this: String,
    against: String,
    rows: Vec<Row>,
}

/// One figure under one load.
#[derive(Debug, Serialize)]
pub struct Row {
    load: String,
    figure: &'static str,
    /// The median over the rounds, as the next one.
    this: f64,
    against: f64,
    difference_percent: Difference,
}

impl Report {
    /// The rows of two servers, which `names` describes: this one, and the other.
    pub fn new(machine: Machine, names: [String; 2], rows: Vec<Row>) -> Self {
        let [this, against] = names;
        Self { machine, this, against, rows }
    }
}

impl Row {
    /// Of the figures of each round: this build's, and the other's.
    pub fn from_rounds(load: &str, figure: &'static str, rounds: &[[f64; 2]]) -> Self {
        let median =
            |side: usize| Spread::from_values(rounds.iter().map(|round| round[side])).median;
        Self {
            load: load.to_owned(),
            figure,
            this: median(0),
            against: median(1),
            difference_percent: Difference::from_rounds(rounds),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machine, this, against, rows } = self;
        writeln!(out, "{machine}\nthis:    {this}\nagainst: {against}")?;
        writeln!(
            out,
            "medians; the difference within a round, and where it lies with 95 % certainty\n"
        )?;
        let [load, figure, this, against] = ["", "figure", "this", "against"];
        writeln!(out, "{load:<32} {figure:<20} {this:>10} {against:>10}  difference")?;
        for Row { load, figure, this, against, difference_percent } in rows {
            writeln!(
                out,
                "{load:<32} {figure:<20} {this:>10.2} {against:>10.2}  {difference_percent}"
            )?;
        }
        Ok(())
    }
}
