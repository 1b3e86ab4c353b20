//! Memory and CPU time of the process, under the names that Prometheus clients give them.

use tollgate_runtime::os::process_file;

use super::exposition::Page;
use crate::declare_metrics;

declare_metrics! {
    /// User and system CPU time.
    CPU: Counter = "process_cpu_seconds_total";
    /// Resident memory size in bytes.
    RESIDENT: Gauge = "process_resident_memory_bytes";
    /// Virtual memory size in bytes.
    VIRTUAL: Gauge = "process_virtual_memory_bytes";
}

/// The metrics in Prometheus text format, as far as the system provides them.
pub(crate) fn process() -> String {
    let mut page = Page::default();
    let status = process_file("status");
    for (name, field) in [(RESIDENT, "VmRSS:"), (VIRTUAL, "VmSize:")] {
        if let Some(bytes) = bytes(&status, field) {
            page.family(name);
            page.sample(name, &[], bytes);
        }
    }
    if let Some(seconds) = process_cpu_seconds() {
        page.family(CPU);
        page.sample(CPU, &[], seconds);
    }
    page.into_text()
}

/// The CPU time of this process, if the system provides it.
pub fn process_cpu_seconds() -> Option<f64> {
    cpu_seconds(&process_file("stat"))
}

/// The 14th and 15th fields (proc_pid_stat(5)), in hundredths of a second. The second field, in
/// parentheses, may hold anything.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<u64>);
    Some(ticks.next()?.ok()?.checked_add(ticks.next()?.ok()?)? as f64 / 100.0)
}

fn bytes(status: &str, field: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix(field))?;
    let kibibytes: u64 = value.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_adds_user_and_system() {
        assert_eq!(cpu_seconds("42 (a b) c) S 1 2 3 4 5 6 7 8 9 10 110 15 13 14"), Some(1.25));
        assert_eq!(cpu_seconds(""), None);
    }

    #[test]
    fn a_field_is_read_in_bytes() {
        let status = "Name:\tx\nVmSize:\t  4096 kB\nVmRSS:\t      12 kB\n";
        assert_eq!(
            (bytes(status, "VmRSS:"), bytes(status, "VmSize:")),
            (Some(12_288), Some(4_194_304))
        );
        assert_eq!(bytes(status, "VmHWM:"), None);
    }
}
