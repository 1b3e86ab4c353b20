//! Renders the report as a table.

use std::fmt;

use tollgate_benches::spread::Spread;

use super::measurement::{name, node_stat_name};
use super::nodes::NAMES;
use super::report::{FloodRow, Goal, Load, Report, Row, Spreads};
use super::rounds::Target;

/// A column: a figure of one load.
struct Column {
    head: String,
    width: usize,
    load: fn(&Row) -> &Load,
    name: String,
    decimals: usize,
    /// With the least and the greatest behind the median.
    has_spread: bool,
}

fn full(row: &Row) -> &Load {
    &row.full
}

fn half(row: &Row) -> &Load {
    &row.half
}

fn column(
    head: &str,
    width: usize,
    load: fn(&Row) -> &Load,
    name: impl Into<String>,
    decimals: usize,
) -> Column {
    Column { head: head.to_owned(), width, load, name: name.into(), decimals, has_spread: false }
}

/// How fast it is.
fn speed() -> Vec<Column> {
    vec![
        Column { has_spread: true, ..column("decisions/s", 25, full, name::RATE, 0) },
        column("p50 ms", 9, full, name::P50, 2),
        column("p99", 8, full, name::P99, 2),
        column("p99.9", 8, full, name::P999, 2),
        column("half: /s", 10, half, name::RATE, 0),
        column("p50 ms", 9, half, name::P50, 2),
        Column { has_spread: true, ..column("p99", 24, half, name::P99, 2) },
        column("p99.9", 8, half, name::P999, 2),
    ]
}

/// What it costs.
fn cost() -> Vec<Column> {
    let mut columns =
        vec![Column { has_spread: true, ..column("CPU µs", 24, full, name::CPU, 2) }];
    let of_nodes = |of: &'static str, decimals| {
        NAMES.map(|node| column(node, 7, full, node_stat_name(of, node), decimals))
    };
    columns.extend(of_nodes(name::CPU, 2));
    columns.extend([
        column("driver", 8, full, name::DRIVER_CPU, 2),
        column("half: CPU", 11, half, name::CPU, 2),
        column("groups", 8, full, name::PARTS, 2),
        column("batch", 7, full, name::BATCH, 1),
        column("entries", 9, full, name::ENTRIES, 3),
        column("RSS MiB", 9, full, name::RSS, 0),
    ]);
    columns.extend(of_nodes(name::RSS, 0));
    columns
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machine, rounds, seconds, workers, rows, floods } = self;
        writeln!(out, "{machine}")?;
        writeln!(
            out,
            "{rounds} rounds of {seconds} s at full load and {seconds} s at half of the reached rate; \
             {workers} worker(s) a node; median (min-max)\n\
             the driver, three nodes and the single one share the machine; `÷ single` is taken within \
             a round"
        )?;
        if !rows.is_empty() {
            write_table(out, rows, &speed())?;
            writeln!(out, "\nfor each decision: CPU µs (sum, nodes), groups asked, log entries")?;
            write_table(out, rows, &cost())?;
            write_goals(out, rows)?;
            write_warnings(out, rows)?;
        }
        write_floods(out, floods)
    }
}

fn target_name(target: Target) -> &'static str {
    match target {
        Target::Single => "single",
        Target::Leaders => "leaders",
        Target::AllNodes => "all nodes",
    }
}

fn write_table(out: &mut fmt::Formatter<'_>, rows: &[Row], columns: &[Column]) -> fmt::Result {
    write!(out, "\n{:<20}{:<10}", "case", "asked")?;
    for Column { head, width, .. } in columns {
        write!(out, "{head:>width$}")?;
    }
    writeln!(out)?;
    for row in rows {
        write!(out, "{:<20}{:<10}", row.case, target_name(row.target))?;
        write_cells(out, row, columns, |load| &load.figures, None)?;
        if row.target != Target::Single {
            write!(out, "{:<20}{:<10}", "", "÷ single")?;
            write_cells(out, row, columns, |load| &load.to_single, Some(2))?;
        }
    }
    Ok(())
}

fn write_cells(
    out: &mut fmt::Formatter<'_>,
    row: &Row,
    columns: &[Column],
    stats: fn(&Load) -> &Spreads,
    decimals: Option<usize>,
) -> fmt::Result {
    for column in columns {
        let width = column.width;
        let spread = stats((column.load)(row)).get(&column.name);
        let decimals = decimals.unwrap_or(column.decimals);
        let cell = spread.map(|spread| cell(spread, decimals, column.has_spread));
        write!(out, "{:>width$}", cell.unwrap_or_default())?;
    }
    writeln!(out)
}

fn cell(spread: &Spread, decimals: usize, has_spread: bool) -> String {
    let Spread { median, min, max } = spread;
    if has_spread {
        format!("{median:.decimals$} ({min:.decimals$}-{max:.decimals$})")
    } else {
        format!("{median:.decimals$}")
    }
}

fn write_goals(out: &mut fmt::Formatter<'_>, rows: &[Row]) -> fmt::Result {
    writeln!(out, "\n{:<20}{:<10}goals, judged by the median", "case", "asked")?;
    for row in rows.iter().filter(|row| !row.goals.is_empty()) {
        let goals: Vec<_> = row.goals.iter().map(format_goal).collect();
        writeln!(out, "{:<20}{:<10}{}", row.case, target_name(row.target), goals.join("; "))?;
    }
    Ok(())
}

fn format_goal(goal: &Goal) -> String {
    let Goal { name, bound, figure, is_met } = goal;
    let verdict = if *is_met { "met" } else { "missed" };
    format!("{name} {:.2} of {bound} {verdict}", figure.median)
}

/// Prints what makes a row unreliable.
fn write_warnings(out: &mut fmt::Formatter<'_>, rows: &[Row]) -> fmt::Result {
    for row in rows {
        for (what, name) in [("failed calls", name::FAILED), ("elections", name::ELECTIONS)] {
            let most = |load: &Load| load.figures.get(name).map_or(0.0, |spread| spread.max);
            let most = most(&row.full).max(most(&row.half));
            if most > 0.0 {
                let (case, target) = (row.case, target_name(row.target));
                writeln!(out, "{case}, {target}: up to {most} {what} in a reading")?;
            }
        }
    }
    Ok(())
}

fn write_floods(out: &mut fmt::Formatter<'_>, floods: &[FloodRow]) -> fmt::Result {
    if floods.is_empty() {
        return Ok(());
    }
    writeln!(out, "\nflood: one client over its limit of 1000 an hour, at all nodes")?;
    let [requests, allowed, denied, rate] = ["asked", "allowed", "denied", "denials/s"];
    writeln!(
        out,
        "{requests:>8}{allowed:>9}{denied:>9}{rate:>25}  log entries to spend the limit; for 100 denials"
    )?;
    for row in floods {
        let entries = &row.entries_per_100_denials;
        writeln!(
            out,
            "{:>8}{:>9}{:>9}{:>25}  {}; {} of {} {}",
            row.requests,
            row.allowed.median,
            row.denied.median,
            cell(&row.denials_per_second, 0, true),
            row.entries_spending.median,
            cell(&entries.figure, 3, true),
            entries.bound,
            if entries.is_met { "met" } else { "missed" },
        )?;
    }
    Ok(())
}
