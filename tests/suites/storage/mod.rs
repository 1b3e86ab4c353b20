//! Stored balances and records under damage, kills and rollbacks.

mod books;
mod crashes;
mod damage;
mod default_dir;
mod missing;
mod mixed;
mod moved;
mod released;
mod site;

/// The number of cases that `TOLLGATE_CASES` asks for.
fn cases(default: usize) -> anyhow::Result<usize> {
    Ok(std::env::var("TOLLGATE_CASES").map_or(Ok(default), |count| count.parse())?)
}
