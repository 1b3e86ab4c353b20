//! No process serves as if valuable state had never existed.
//!
//! Each case damages a copy of prepared directories. It must end with all acknowledged data, or,
//! without an intact majority, with a refusal that names the file. `TOLLGATE_CASES` sets the number
//! of cases, and `TOLLGATE_SEED` repeats their choices.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use tollgate_tests::process::Process;
use tollgate_tests::seed::Seed;
use tollgate_tests::wait::{self, Probe};

use super::site::{Node, Site, TIMEOUT, copy, remove, retry, stop};

/// Cases for which it pays to prepare a site.
const CASES_PER_SITE: usize = 50;

const SITES_MAX: usize = 5;

/// A single node writes a snapshot when its starts have left this many segments.
const STARTS_FOR_SNAPSHOT: usize = 17;

/// The folders in which a site keeps its prepared states, oldest first, with their sales.
const STATES: [(&str, u64); 5] =
    [("first", 2), ("before-kill", 3), ("killed", 4), ("before-stop", 5), ("stopped", 6)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Flip,
    Cut,
    Zero,
    Delete,
    OlderCopy,
}

#[test]
fn single_node_keeps_its_data_or_refuses() -> anyhow::Result<()> {
    run_sites(None, super::cases(80)?.div_ceil(2))
}

#[test]
fn os_cluster_repairs_itself_or_refuses() -> anyhow::Result<()> {
    run_sites(Some("os"), super::cases(8)?.div_ceil(4))
}

#[test]
fn disk_cluster_repairs_itself_or_refuses() -> anyhow::Result<()> {
    run_sites(Some("disk"), super::cases(8)?.div_ceil(4))
}

/// Members store each other's addresses, so cases that run at once need a site each.
fn run_sites(durability: Option<&'static str>, cases: usize) -> anyhow::Result<()> {
    let mut seed = Seed::printed()?;
    let sites = cases.div_ceil(CASES_PER_SITE).min(SITES_MAX);
    let mut threads = Vec::new();
    for _ in 0..sites {
        let seed = Seed::new(seed.number());
        threads.push(std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(run_site(durability, cases.div_ceil(sites), seed))
        }));
    }
    let results =
        threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a site panicked"))?);
    let failures: Vec<_> = results.filter_map(Result::err).map(|it| format!("{it:#}")).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

async fn run_site(durability: Option<&str>, cases: usize, mut seed: Seed) -> anyhow::Result<()> {
    let site = Site::new(durability)?;
    prepare(&site).await?;
    for _ in 0..cases {
        let seed = &mut Seed::new(seed.number());
        let state = [2, 4][seed.below(2)];
        let (name, sales) = STATES[state];
        site.copy(name, "data")?;
        let damaged = damage_nodes(&site, state, seed)?;
        let case = format!("{name}, {damaged:?}");
        let outcome = judge(&site, &damaged, sales).await.context(case.clone())?;
        println!("case: {outcome}: {case}");
    }
    Ok(())
}

/// Writes the [`STATES`], in which every group has a snapshot and several segments.
async fn prepare(site: &Site) -> anyhow::Result<()> {
    let first = &site.nodes[0];
    let mut processes = site.start(0).await?;
    first.sell(1).await?;
    if site.nodes.len() == 1 {
        for _ in 0..STARTS_FOR_SNAPSHOT {
            stop(processes).await?;
            processes = site.start(1).await?;
        }
    } else {
        let snapshot = site.dir.path().join("snapshot");
        let output = first.command(None)?.args(["cluster", "snapshot"]).arg(&snapshot).output()?;
        ensure!(output.status.success(), "{output:?}");
        processes.clear();
        remove(&site.dir.path().join("data"))?;
        processes
            .push(Process::start("a", first.serve(None)?.arg("--recover-from").arg(snapshot))?);
        first.expect_sales(1).await?;
        for node in &site.nodes[1..] {
            processes.push(node.launch()?);
            node.expect_sales(1).await?;
        }
    }
    for (name, sales) in STATES {
        if processes.is_empty() {
            processes = site.start(sales - 1).await?;
        }
        first.sell(sales).await?;
        match name {
            "first" | "stopped" => stop(std::mem::take(&mut processes)).await?,
            "killed" => processes.clear(),
            _ => {}
        }
        // A running node may delete a file meanwhile.
        retry("a copy", async || site.copy("data", name)).await?;
    }
    Ok(())
}

/// Damages one file or folder on each of some nodes, often of the same kind on all.
fn damage_nodes(
    site: &Site,
    state: usize,
    seed: &mut Seed,
) -> anyhow::Result<BTreeMap<PathBuf, Harm>> {
    let count = 1 + seed.below(site.nodes.len());
    let shared = (seed.below(2) == 0).then(|| seed.number());
    let mut damaged = BTreeMap::new();
    for node in site.nodes.iter().cycle().skip(seed.below(site.nodes.len())).take(count) {
        let seed = &mut Seed::new(shared.unwrap_or_else(|| seed.number()));
        let mut kinds = BTreeMap::new();
        list_kinds(&node.data, &mut kinds)?;
        let kinds = Vec::from_iter(kinds.into_values());
        loop {
            let paths = &kinds[seed.below(kinds.len())];
            let path = &paths[seed.below(paths.len())];
            let harm =
                [Harm::Flip, Harm::Cut, Harm::Zero, Harm::Delete, Harm::OlderCopy][seed.below(5)];
            // A folder is tied to the others at each start, and then only once a second.
            let older = STATES[seed.below(if path.is_dir() { state - 1 } else { state })].0;
            let relative = path.strip_prefix(site.dir.path().join("data"))?;
            if apply(harm, path, &site.dir.path().join(older).join(relative), seed)? {
                damaged.insert(relative.to_owned(), harm);
                break;
            }
        }
    }
    Ok(damaged)
}

/// All files and folders, by their names without numbers.
fn list_kinds(dir: &Path, kinds: &mut BTreeMap<String, Vec<PathBuf>>) -> anyhow::Result<()> {
    let mut paths = Vec::from_iter(fs::read_dir(dir)?.flatten().map(|entry| entry.path()));
    paths.sort();
    for path in paths {
        if path.is_dir() {
            list_kinds(&path, kinds)?;
        }
        kinds.entry(kind(&path)).or_default().push(path);
    }
    Ok(())
}

fn kind(path: &Path) -> String {
    path.to_string_lossy().replace(char::is_numeric, "")
}

/// False if the harm changes nothing.
fn apply(harm: Harm, path: &Path, older: &Path, seed: &mut Seed) -> anyhow::Result<bool> {
    match harm {
        Harm::Delete => return remove(path).map(|()| true),
        Harm::OlderCopy if older.is_dir() => return copy(older, path).map(|()| true),
        _ if path.is_dir() => return Ok(false),
        _ => {}
    }
    let whole = fs::read(path)?;
    let Some(last) = whole.iter().rposition(|byte| *byte != 0) else { return Ok(false) };
    let at = if seed.below(8) == 0 { 0 } else { seed.below(last + 1) };
    let mut bytes = whole.clone();
    match harm {
        Harm::Flip => bytes[at] ^= 1 << seed.below(8),
        Harm::Cut => bytes.truncate(at),
        Harm::Zero => bytes[at..=[last, last.min(at + 511)][seed.below(2)]].fill(0),
        Harm::Delete | Harm::OlderCopy => {
            // A file that did not exist then gets the content of its predecessor.
            let siblings =
                older.parent().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten();
            let siblings = siblings.flatten().map(|entry| entry.path());
            let found = siblings
                .filter(|it| kind(it) == kind(older))
                .max_by_key(|it| (it == older, it.clone()));
            let Some(found) = found else { return Ok(false) };
            bytes = fs::read(found)?;
        }
    }
    fs::write(path, &bytes)?;
    Ok(bytes != whole)
}

/// Starts the site, and waits for an acceptable outcome.
async fn judge(
    site: &Site,
    damaged: &BTreeMap<PathBuf, Harm>,
    sales: u64,
) -> anyhow::Result<&'static str> {
    let mut processes = site.launch()?;
    wait::until("all data or a refusal", TIMEOUT, async || {
        let mut waiting = None;
        for node in &site.nodes {
            match probe(node, sales).await {
                Probe::Ready(()) => {}
                Probe::NotYet(state) => waiting = Some(state),
                Probe::Never(reason) => return Probe::Never(reason),
            }
        }
        let Some(state) = waiting else { return Probe::Ready("whole") };
        let exit = processes.iter_mut().find_map(|process| process.exited().ok()?);
        let mut lines =
            processes.iter().flat_map(|it| [it.stdout().all(), it.stderr().all()].concat());
        let is_refused = lines.any(|line| damaged.keys().any(|path| is_refusal(&line, path)));
        match exit {
            Some(exit) if site.nodes.len() == 1 && is_refused && !exit.success() => {
                Probe::Ready("refused")
            }
            Some(exit) => Probe::Never(format!("a process ended with {exit}")),
            None if lacks_majority(damaged) && is_refused => Probe::Ready("refused"),
            None => Probe::NotYet(state),
        }
    })
    .await
}

/// Whether two members may have lost the same group. An older group 0 puts all groups in doubt.
fn lacks_majority(damaged: &BTreeMap<PathBuf, Harm>) -> bool {
    ["0", "1", "2"].into_iter().any(|group| {
        let affected = damaged.iter().filter(|&(path, &harm)| {
            path.iter().nth(2).is_none_or(|name| name == group)
                || path.ends_with("0") && harm == Harm::OlderCopy
        });
        affected.count() > 1
    })
}

async fn probe(node: &Node, sales: u64) -> Probe<()> {
    if node.is_listening() {
        node.probe_sales(sales).await
    } else {
        Probe::NotYet("no listener".into())
    }
}

/// Whether a line names the file, its folder and both ways back.
fn is_refusal(line: &str, path: &Path) -> bool {
    let names = [path.parent().map(Path::as_os_str), path.file_name()];
    line.contains("--recover-from")
        && line.contains("tollgate salvage")
        && names.iter().flatten().all(|name| line.contains(&*name.to_string_lossy()))
}
