//! Resource use of this process, from Linux's `/proc`.

use std::fs;

pub(crate) struct Process {
    pub(super) resident_bytes: u64,
    pub(crate) open_descriptors: u64,
    pub(super) cpu_seconds: f64,
}

impl Process {
    /// `None` without `/proc`.
    pub(crate) fn read() -> Option<Self> {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let descriptors = fs::read_dir("/proc/self/fd").ok()?.count() as u64;
        Some(Self {
            resident_bytes: resident_bytes(&status)?,
            open_descriptors: descriptors,
            cpu_seconds: cpu_seconds(&fs::read_to_string("/proc/self/stat").ok()?)?,
        })
    }
}

/// Sums fields 14 and 15. Field 2 is a name in parentheses that may contain any character.
fn cpu_seconds(stat: &str) -> Option<f64> {
    /// `USER_HZ`, which does not depend on the kernel's tick rate.
    const TICKS_PER_S: f64 = 100.0;
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks = fields.split_ascii_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().ok());
    Some(ticks.sum::<Option<u64>>()? as f64 / TICKS_PER_S)
}

/// From a line such as `VmRSS:      1234 kB`.
fn resident_bytes(status: &str) -> Option<u64> {
    let rest = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = rest.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_parsed_from_status() {
        for (status, expected) in [
            ("Name:\tmeridian\nVmRSS:\t   1234 kB\nThreads:\t9\n", Some(1_263_616)),
            ("Name:\tmeridian\n", None),
            ("VmRSS:\t-1 kB\n", None),
            ("VmRSS:\t99999999999999999999 kB\n", None),
            ("VmRSS:\t18446744073709551615 kB\n", None),
        ] {
            assert_eq!(resident_bytes(status), expected, "{status:?}");
        }
    }

    #[test]
    fn cpu_time_is_parsed_after_any_process_name() {
        for (stat, expected) in [
            ("7 (a) b) c) S 1 7 7 0 -1 4194560 1 0 0 0 250 50 0 0 20 0 9 0 1 2 3", Some(3.0)),
            ("7 (a) S 1 7 7 0 -1 4194560 1 0 0 0 x 50", None),
            ("7 a", None),
        ] {
            assert_eq!(cpu_seconds(stat), expected, "{stat}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn process_is_readable_on_linux() {
        assert!(Process::read().is_some_and(|it| it.resident_bytes > 0 && it.open_descriptors > 2));
    }
}
