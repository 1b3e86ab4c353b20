//! A process's CPU time and resident memory, read from `/proc`.
//!
//! Linux only. Only the process itself is read, not its children.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

/// Ticks per second of the times in `/proc/PID/stat`: fixed in the kernel's interface, whatever
/// rate the kernel itself runs at.
const TICKS_PER_SECOND: u64 = 100;

/// CPU time used by all threads since the process began.
///
/// The scheduler's own account (`schedstat`) is exact to the nanosecond but forgets threads that
/// have ended; the process's account (`stat`) keeps them but is rounded down to ticks. Both are
/// lower bounds, so the larger one is nearer to the truth.
pub(crate) fn cpu_time(pid: u32) -> io::Result<Duration> {
    let process = Path::new("/proc").join(pid.to_string());
    let ticks = ticks(&fs::read_to_string(process.join("stat"))?)?;
    let whole = Duration::from_millis(ticks.saturating_mul(1000 / TICKS_PER_SECOND));
    Ok(whole.max(threads_time(&process)?))
}

/// Awaits `work`, and also returns the CPU seconds that each process used meanwhile.
pub(crate) async fn cpu_during<T>(
    pids: &[u32],
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(T, Vec<f64>)> {
    let read = || pids.iter().map(|pid| cpu_time(*pid)).collect::<io::Result<Vec<_>>>();
    let before = read()?;
    let result = work.await?;
    let used = read()?.into_iter().zip(before).map(|(after, before)| after.saturating_sub(before));
    Ok((result, used.map(|time| time.as_secs_f64()).collect()))
}

pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// The resident memory of these processes together.
pub(crate) fn resident_mib(pids: &[u32]) -> io::Result<f64> {
    pids.iter().map(|pid| resident_bytes(*pid).map(mib)).sum()
}

/// Like [`resident_mib`], but processes of one binary count its shared pages once.
pub(crate) fn distinct_mib(pids: &[u32]) -> io::Result<f64> {
    let (mut private, mut files) = (0, BTreeMap::new());
    for &pid in pids {
        private += private_bytes(pid)?;
        let shared = files.entry(fs::read_link(format!("/proc/{pid}/exe"))?).or_default();
        *shared = bytes_of(pid, "RssFile")?.max(*shared);
    }
    Ok(mib(private + files.values().sum::<u64>()))
}

pub(crate) fn resident_bytes(pid: u32) -> io::Result<u64> {
    bytes_of(pid, "VmRSS")
}

/// The most resident memory that there ever was, in bytes.
pub(crate) fn peak_bytes(pid: u32) -> io::Result<u64> {
    bytes_of(pid, "VmHWM")
}

/// Resident bytes that no file backs, so that processes of one binary do not share them.
pub(crate) fn private_bytes(pid: u32) -> io::Result<u64> {
    bytes_of(pid, "RssAnon")
}

/// How often the live threads of these processes have slept.
pub(crate) fn wake_ups(pids: &[u32]) -> io::Result<u64> {
    let mut total = 0;
    for pid in pids {
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            // The thread may have ended.
            total += status_figure(&task?.path(), "voluntary_ctxt_switches").unwrap_or(0);
        }
    }
    Ok(total)
}

/// The TCP segments that all processes have sent.
pub(crate) fn tcp_segments() -> io::Result<u64> {
    let snmp = fs::read_to_string("/proc/net/snmp")?;
    let mut lines = snmp.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    let (names, values) = lines.next().zip(lines.next()).ok_or_else(|| unreadable("snmp"))?;
    let sent = names.zip(values).find(|(name, _)| *name == "OutSegs");
    sent.and_then(|(_, value)| value.parse().ok()).ok_or_else(|| unreadable("OutSegs"))
}

fn bytes_of(pid: u32, figure: &str) -> io::Result<u64> {
    Ok(status_figure(&Path::new("/proc").join(pid.to_string()), figure)? * 1024)
}

fn status_figure(task: &Path, figure: &str) -> io::Result<u64> {
    let status = fs::read_to_string(task.join("status"))?;
    let number = status
        .lines()
        .find_map(|line| line.strip_prefix(figure)?.strip_prefix(':'))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok());
    number.ok_or_else(|| unreadable(figure))
}

/// The live threads whose name begins with `prefix`, by name, each with its time on a CPU.
pub(crate) fn threads(pid: u32, prefix: &str) -> io::Result<Vec<(String, Duration)>> {
    let mut threads = Vec::new();
    for task in fs::read_dir(Path::new("/proc").join(pid.to_string()).join("task"))? {
        let task = task?.path();
        let name = fs::read_to_string(task.join("comm"))?.trim_end().to_owned();
        if name.starts_with(prefix) {
            threads.push((name, thread_time(&task)?));
        }
    }
    threads.sort();
    Ok(threads)
}

/// The live threads' time on a CPU; zero on a kernel that does not account it.
fn threads_time(process: &Path) -> io::Result<Duration> {
    let mut total = Duration::ZERO;
    for task in fs::read_dir(process.join("task"))? {
        total = total.saturating_add(thread_time(&task?.path())?);
    }
    Ok(total)
}

/// One thread's time on a CPU.
fn thread_time(task: &Path) -> io::Result<Duration> {
    match fs::read_to_string(task.join("schedstat")) {
        Ok(schedstat) => {
            let on_cpu = schedstat.split_whitespace().next().and_then(|n| n.parse().ok());
            Ok(Duration::from_nanos(on_cpu.unwrap_or(0)))
        }
        // The thread has ended in the meantime, or the kernel keeps no such account.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Duration::ZERO),
        Err(error) => Err(error),
    }
}

/// `utime` + `stime` of a `stat` line.
fn ticks(stat: &str) -> io::Result<u64> {
    // The name, in parentheses, may itself hold spaces and parentheses; the fields after it start
    // with the third, the state. `utime` is the 14th, `stime` the 15th.
    let (_, fields) = stat.rsplit_once(')').ok_or_else(|| unreadable("stat"))?;
    let mut fields = fields.split_whitespace().skip(11).map(str::parse::<u64>);
    match (fields.next(), fields.next()) {
        (Some(Ok(user)), Some(Ok(system))) => Ok(user.saturating_add(system)),
        _ => Err(unreadable("utime and stime in stat")),
    }
}

fn unreadable(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("cannot read {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_parsing_handles_odd_names() {
        let stat = "42 (a b) c) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15";
        assert_eq!(ticks(stat).unwrap(), 11 + 12);
        assert!(ticks("42 (short) S 1").is_err());
    }

    #[test]
    fn reads_own_cpu_and_memory() {
        let pid = std::process::id();
        let before = cpu_time(pid).unwrap();
        let mut sum = 0_u64;
        // Bounded, but far more than the account's resolution.
        for number in 0..200_000_000_u64 {
            sum = std::hint::black_box(sum.wrapping_add(number));
        }
        assert!(cpu_time(pid).unwrap() > before);
        let resident = resident_bytes(pid).unwrap();
        assert!(resident > 100_000 && peak_bytes(pid).unwrap() > 100_000);
    }
}
