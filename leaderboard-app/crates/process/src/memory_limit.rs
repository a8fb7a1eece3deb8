//! The memory that the system grants this process.

use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// The limit on a system that tells none: a pebibyte.
const UNKNOWN: u64 = 1 << 50;

/// The smallest of the limits of cgroups, of the process and of the machine.
pub fn system_limit() -> u64 {
    if raft_env::is_simulated() {
        return UNKNOWN;
    }
    // These also count stacks and the allocator's reserves, which are mapped and never used.
    let data = getrlimit(Resource::Data).current.map(|bytes| bytes / 4 * 3);
    let address_space = getrlimit(Resource::As).current.map(|bytes| bytes / 2);
    let of_files = cgroup_or_machine_limit(|path| std::fs::read_to_string(path).ok());
    let limits = [data, address_space, of_files];
    limits.into_iter().flatten().fold(UNKNOWN, u64::min)
}

fn cgroup_or_machine_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let of_group = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (mount, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        // The limits of parents apply too, and a container sees its own group at the top.
        let files = Path::new(group).ancestors().map(|it| Path::new(mount).join(it).join(file));
        files.filter_map(|file| read(&file)?.trim().parse::<u64>().ok()).min()
    };
    groups.lines().filter_map(of_group).chain(machine).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limit_is_minimum_of_cgroups_and_machine() {
        let limit = |groups: &str, files: &[(&str, &str)]| {
            let proc = [("/proc/meminfo", "MemTotal:   8 kB\n"), ("/proc/self/cgroup", groups)];
            cgroup_or_machine_limit(|path| {
                let found = proc.iter().chain(files).find(|(name, _)| Path::new(name) == path);
                found.map(|(_, text)| (*text).to_owned())
            })
        };
        let own = ("/sys/fs/cgroup/a/b/memory.max", "max\n");
        assert_eq!(limit("0::/a/b\n", &[own]), Some(8192));
        assert_eq!(limit("0::/a/b\n", &[own, ("/sys/fs/cgroup/a/memory.max", "7\n")]), Some(7));
        assert_eq!(limit("0::/\n", &[("/sys/fs/cgroup/memory.max", "6\n")]), Some(6));
        let (v1, top) =
            ("4:memory:/docker/c\n0::/\n", "/sys/fs/cgroup/memory/memory.limit_in_bytes");
        assert_eq!(limit(v1, &[(top, "5\n")]), Some(5));
        assert_eq!(limit(v1, &[(top, "9223372036854771712\n")]), Some(8192));
        assert_eq!(cgroup_or_machine_limit(|_| None), None);
    }
}
