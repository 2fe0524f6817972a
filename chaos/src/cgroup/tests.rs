//! A directory stands in for the kernel's file system. It shows what is written where, and enforces nothing.

#![allow(clippy::unwrap_used)]
use tempfile::TempDir;

use super::*;

const RUN: &str = "/tmp/meridian-chaos-x";

struct StandIn(TempDir);

impl StandIn {
    fn with(files: &[(&str, &str)]) -> Self {
        let stand_in = Self(tempfile::tempdir().unwrap());
        stand_in.add("", files);
        stand_in
    }

    fn add(&self, group: impl AsRef<Path>, files: &[(&str, &str)]) {
        for (name, text) in files {
            let path = self.0.path().join(&group).join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    fn version_2(&self, controller: Controller, own: &str) -> Hierarchy {
        let mount =
            format!("35 24 0:30 / {} rw shared:9 - cgroup2 cgroup2 rw,nsdelegate", self.0.path().display());
        Hierarchy::find(controller, &mount, &format!("1:name=systemd:/other\n0::{own}\n")).unwrap()
    }

    fn text(&self, name: impl AsRef<Path>) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }
}

/// A job of a service below systemd, as on a hosted runner.
fn runner() -> StandIn {
    StandIn::with(&[
        ("cgroup.controllers", "cpuset cpu io memory pids\n"),
        ("cgroup.subtree_control", "cpuset cpu memory pids\n"),
        ("system.slice/cgroup.type", "domain\n"),
        ("system.slice/cgroup.subtree_control", "cpuset memory pids\n"),
        ("system.slice/runner.service/cgroup.subtree_control", ""),
        ("system.slice/runner.service/cgroup.procs", ""),
    ])
}

#[test]
fn memory_of_version_2_is_limited_beside_the_service_without_swap() {
    let machine = runner();
    let hierarchy = machine.version_2(Controller::Memory, "/system.slice/runner.service");
    hierarchy.prepare().unwrap();
    let group = Cgroup::unlimited(hierarchy, Path::new(RUN)).unwrap();
    assert_eq!(group.dir, machine.0.path().join("system.slice/meridian-chaos-x"));
    let events = "max 9\noom 3\noom_kill 2\noom_group_kill 0\n";
    machine.add(
        &group.dir,
        &[("memory.max", ""), ("memory.swap.max", ""), ("cgroup.procs", ""), ("memory.events", events)],
    );
    group.limit(Share::Memory { bytes: 65_536 }).unwrap();
    group.add(41).unwrap();
    group.release(41).unwrap();
    let written =
        ["memory.max", "memory.swap.max", "cgroup.procs"].map(|name| machine.text(group.dir.join(name)));
    assert_eq!(written, ["65536\n", "0\n", "41\n"]);
    assert_eq!(machine.text("system.slice/runner.service/cgroup.procs"), "41\n");
    assert_eq!(group.killed().unwrap(), 2);
    assert_eq!(machine.text("cgroup.subtree_control"), "cpuset cpu memory pids\n");

    fs::remove_file(group.dir.join("memory.swap.max")).unwrap();
    group.limit(Share::Memory { bytes: 65_536 }).unwrap();
}

#[test]
fn cpu_of_version_2_is_limited_below_the_nearest_group_that_has_it() {
    let machine = runner();
    let hierarchy = machine.version_2(Controller::Cpu, "/system.slice/runner.service");
    let group = Cgroup::unlimited(hierarchy, Path::new(RUN)).unwrap();
    assert_eq!(group.dir, machine.0.path().join("meridian-chaos-x"));
    machine.add(&group.dir, &[("cpu.max", ""), ("cpu.stat", "nr_periods 9\nnr_throttled 4\n")]);
    group.limit(Share::Cpu { percent: 5 }).unwrap();
    assert_eq!(machine.text(group.dir.join("cpu.max")), "5000 100000\n");
    assert_eq!(group.throttled().unwrap(), 4);
}

#[test]
fn processes_leave_the_top_of_a_container_but_not_the_root_of_a_machine() {
    for (kind, moved) in [(Some("domain\n"), "1\n17\n"), (None, "")] {
        let top = StandIn::with(&[
            ("cgroup.controllers", "cpu memory\n"),
            ("cgroup.subtree_control", ""),
            ("cgroup.procs", "1\n17\n"),
            ("init/cgroup.procs", ""),
        ]);
        top.add("", kind.map(|kind| ("cgroup.type", kind)).as_slice());
        let hierarchy = top.version_2(Controller::Memory, "/");
        assert!(hierarchy.parent().unwrap_err().to_string().contains("--privileged"));
        hierarchy.prepare().unwrap();
        assert_eq!(top.text("init/cgroup.procs"), moved);
        assert_eq!(top.text("cgroup.subtree_control"), "+memory\n");
    }
}

#[test]
fn threaded_group_is_not_a_parent() {
    let machine = runner();
    machine.add("system.slice", &[("cgroup.type", "domain threaded\n"), ("cgroup.subtree_control", "cpu\n")]);
    assert_eq!(machine.version_2(Controller::Cpu, "/system.slice").parent().unwrap(), machine.0.path());
}

#[test]
fn missing_controller_names_the_way_out_and_moves_nothing() {
    let top = StandIn::with(&[("cgroup.controllers", "cpuset hugetlb\n"), ("cgroup.type", "domain\n")]);
    let hierarchy = top.version_2(Controller::Cpu, "/");
    hierarchy.prepare().unwrap();
    assert!(!top.0.path().join("init").exists());
    assert!(hierarchy.parent().unwrap_err().to_string().contains("have no cpu controller: give it"));
    let unmounted = Hierarchy::find(Controller::Cpu, "24 1 8:1 / / rw - ext4 /dev/sda1 rw", "0::/\n");
    assert!(unmounted.unwrap_err().to_string().contains("mount -t cgroup2"));
}

#[test]
fn version_1_is_preferred_and_found_below_the_root_of_its_mount() {
    let mounts = "30 24 0:26 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n\
                  31 24 0:27 / /sys/fs/cgroup/cpuset rw - cgroup cgroup rw,cpuset\n\
                  32 24 0:28 /docker/1f /sys/fs/cgroup/cpu,cpuacct rw master:3 - cgroup cgroup rw,cpu,cpuacct\n";
    let hierarchy =
        Hierarchy::find(Controller::Cpu, mounts, "3:cpuset:/\n2:cpu,cpuacct:/docker/1f/job\n0::/\n");
    assert_eq!(hierarchy.unwrap().parent().unwrap(), Path::new("/sys/fs/cgroup/cpu,cpuacct/job"));
    assert!(Hierarchy::find(Controller::Memory, mounts, "0::/../outside\n").is_err());
}
