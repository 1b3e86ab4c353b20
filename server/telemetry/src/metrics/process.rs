//! Memory and CPU time of the process, under the names that Prometheus clients give them.

use std::fs;
use std::io::Read as _;

/// Bytes of memory that are in use.
const RESIDENT: &str = "process_resident_memory_bytes";
/// Bytes of address space.
const VIRTUAL: &str = "process_virtual_memory_bytes";

/// User and system time.
const CPU: &str = "process_cpu_seconds_total";

/// Where Linux reports that, in hundredths of a second.
const STAT: &str = "/proc/self/stat";

/// Where it reports memory, in kibibytes.
const STATUS: &str = "/proc/self/status";

/// Bytes that are read of a file; each has less than two thousand.
const FILE_BYTES_MAX: u64 = 16 * 1_024;

/// The metrics in Prometheus text format, as far as the system provides them.
pub(crate) fn process() -> String {
    let cpu = cpu_seconds(&read(STAT)).map(|seconds| {
        format!("# HELP {CPU} User and system CPU time.\n# TYPE {CPU} counter\n{CPU} {seconds}\n")
    });
    let status = read(STATUS);
    let fields = [
        (RESIDENT, "Resident memory size in bytes.", "VmRSS:"),
        (VIRTUAL, "Virtual memory size in bytes.", "VmSize:"),
    ];
    let line = |(name, help, field): (&str, &str, &str)| {
        let bytes = bytes(&status, field)?;
        Some(format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {bytes}\n"))
    };
    fields.into_iter().filter_map(line).chain(cpu).collect()
}

/// Empty if it cannot be read.
fn read(path: &str) -> String {
    let mut text = String::new();
    let _ =
        fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
    text
}

/// The 14th and 15th fields (proc_pid_stat(5)). The second, in parentheses, may hold anything.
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
