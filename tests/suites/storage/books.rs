//! The books balance under load and kills: grants minus spending is the balance, a total is the sum
//! of the acknowledged charges, and a denied request is on no bill.

use std::cell::Cell;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tollgate_tests::seed::Seed;

use super::site::{Site, charge, parse, retry};

const CALLERS: usize = 4;

/// Acknowledged charges between kills.
const CHARGES: u64 = 60;

const LIMITS: [&str; 2] = ["credits", "metered"];

/// What a caller knows of one client. It leaves the client at the first unknown outcome, so a total
/// can have only two values.
#[derive(Debug, Default)]
struct Account {
    client: String,
    granted: u64,
    /// For each of the [`LIMITS`].
    charged: [u64; 2],
    unknown: [u64; 2],
    denials: u64,
}

#[derive(Default)]
struct Load {
    charges: Cell<u64>,
    is_over: Cell<bool>,
}

#[tokio::test]
async fn single_node_balances_across_kills() -> anyhow::Result<()> {
    run(&Site::new(None)?).await
}

#[tokio::test]
async fn cluster_balances_across_kills() -> anyhow::Result<()> {
    run(&Site::new(Some("os"))?).await
}

async fn run(site: &Site) -> anyhow::Result<()> {
    let mut seed = Seed::printed()?;
    let mut processes = site.start(0).await?;
    let load = Load::default();
    let callers = try_join_all((0..CALLERS).map(|_| call(site, &load, Seed::new(seed.number()))));
    let kills = async {
        for count in [1, 2, 3, 0] {
            load.charges.set(0);
            retry("charges", async || {
                (load.charges.get() >= CHARGES).then_some(()).context("too few")
            })
            .await?;
            let first = seed.below(processes.len());
            let victims =
                (first..first + count.min(processes.len())).map(|at| at % site.nodes.len());
            victims.clone().try_for_each(|at| processes[at].kill())?;
            for at in victims {
                processes[at] = site.nodes[at].launch()?;
            }
        }
        load.is_over.set(true);
        anyhow::Ok(())
    };
    let (accounts, ()) = tokio::try_join!(callers, kills)?;
    let accounts = Vec::from_iter(accounts.into_iter().flatten());
    ensure!(accounts.iter().any(|account| account.denials > 0), "no request was denied");
    for node in &site.nodes {
        let export = retry("an export", async || {
            parse(&node.admin("/v1/usage/history?limit=1000", None).await?)
        })
        .await?;
        let totals = export["totals"].as_array().context("no totals")?;
        for account in &accounts {
            let used = LIMITS.map(|limit| {
                let rows = totals
                    .iter()
                    .filter(|it| it["limit"] == limit && it["client"] == *account.client);
                rows.filter_map(|row| row["used"].as_i64()).sum::<i64>().cast_unsigned()
            });
            let with_unknown = [0, 1].map(|at| account.charged[at] + account.unknown[at]);
            ensure!(used == account.charged || used == with_unknown, "{used:?} for {account:?}");
            let balance = retry("a balance", async || node.balance(&account.client).await).await?;
            ensure!(balance + used[0] == account.granted, "{balance} and {used:?} for {account:?}");
        }
    }
    Ok(())
}

async fn call(site: &Site, load: &Load, mut seed: Seed) -> anyhow::Result<Vec<Account>> {
    let mut accounts = Vec::new();
    while !load.is_over.get() {
        let node = &site.nodes[seed.below(site.nodes.len())];
        let mut account = Account { client: format!("c{:x}", seed.number()), ..Account::default() };
        let mut needs_credits = true;
        while !load.is_over.get() && account.unknown == [0; 2] {
            if std::mem::take(&mut needs_credits) {
                node.top_up(&account.client, 10, account.granted).await?;
                account.granted += 10;
            }
            let limit = seed.below(LIMITS.len());
            let hits = 1 + seed.number() % 5;
            let response =
                node.decide("/v1/check", &charge(LIMITS[limit], &account.client, hits)).await;
            match response.map(|response| response.status.as_u16()) {
                Ok(200) => {
                    account.charged[limit] += hits;
                    load.charges.set(load.charges.get() + 1);
                }
                Ok(429) => {
                    account.denials += 1;
                    needs_credits = true;
                }
                _ => account.unknown[limit] = hits,
            }
        }
        accounts.push(account);
    }
    Ok(accounts)
}
