//! The memory that this process may use, from Linux's `/proc` and control groups.

use std::fs;
use std::path::Path;

/// The machine's memory, or the lower limit of a container or a systemd unit. `None` without `/proc`.
pub(super) fn allowed_bytes() -> Option<u64> {
    allowed_bytes_in(|path| fs::read_to_string(path).ok())
}

fn allowed_bytes_in(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo"))?;
    let total = machine.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let machine_kib: u64 = total.trim().strip_suffix("kB")?.trim().parse().ok()?;

    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let group = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let mounted = Path::new("/sys/fs/cgroup");
    let version_2 = Path::new(group).ancestors().map(|group| mounted.join(group).join("memory.max"));
    let (_, group) = groups.lines().find_map(|line| line.split_once(":memory:/")).unwrap_or_default();
    let version_1 = Path::new(group).ancestors().map(|group| mounted.join("memory").join(group));
    let files = version_2.chain(version_1.map(|group| group.join("memory.limit_in_bytes")));
    // A group without a limit says `max`.
    let limits = files.filter_map(|file| read(&file)?.trim().parse().ok());
    limits.chain([machine_kib.saturating_mul(1_024)]).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_counts() {
        let machine = ("/proc/meminfo", "MemTotal:  8 kB\n");
        let unit = ("/proc/self/cgroup", "0::/slice/unit\n");
        let old_unit = ("/proc/self/cgroup", "4:memory:/unit\n0::/\n");
        let cases: [(&[(&str, &str)], _); 6] = [
            (&[], None),
            (&[machine, unit, ("/sys/fs/cgroup/slice/unit/memory.max", "max\n")], Some(8_192)),
            (&[machine, unit, ("/sys/fs/cgroup/slice/memory.max", "100\n")], Some(100)),
            (&[machine, ("/sys/fs/cgroup/memory.max", "200\n")], Some(200)),
            (&[machine, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "300\n")], Some(300)),
            (&[machine, old_unit, ("/sys/fs/cgroup/memory/unit/memory.limit_in_bytes", "400\n")], Some(400)),
        ];
        for (files, expected) in cases {
            let read =
                |path: &Path| Some(files.iter().find(|(name, _)| Path::new(name) == path)?.1.to_owned());
            assert_eq!(allowed_bytes_in(read), expected, "{files:?}");
        }
    }
}
