//! Probes the kernel features and tools that faults need. A kernel may list a feature that does not work.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde::Serialize;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep};

use crate::cgroup::{Cgroup, Controller, Hierarchy, Share};
use crate::disk::{Disk, control};
use crate::network::{Network, Quality};
use crate::output::note;
use crate::tool;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Facility {
    /// Namespaces with TUN devices, and a router between them. Every run needs it.
    Network,
    /// ext4 on loop devices, whose power can be cut.
    Disk,
    /// Processor throttling by cgroups.
    Cpu,
    /// The OOM killer of cgroups.
    Memory,
    /// libfaketime.
    Clock,
    /// strace, which makes system calls of a process slow or fail.
    Trace,
}

/// The observation or the error of each probe.
#[derive(Debug, Default)]
pub(crate) struct Facilities(BTreeMap<Facility, Result<String, String>>);

impl Facility {
    pub(crate) const ALL: [Self; 6] =
        [Self::Network, Self::Disk, Self::Cpu, Self::Memory, Self::Clock, Self::Trace];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Network => "namespaces, tun, router",
            Self::Disk => "loop devices, power cuts",
            Self::Cpu => "cpu control group",
            Self::Memory => "memory control group",
            Self::Clock => "libfaketime",
            Self::Trace => "strace injection",
        }
    }

    /// Does what cannot be done inside the namespaces. After a failure, the probe reports the way out.
    pub(crate) fn prepare(self) {
        let controller = match self {
            Self::Cpu => Controller::Cpu,
            Self::Memory => Controller::Memory,
            Self::Network | Self::Disk | Self::Clock | Self::Trace => return,
        };
        if let Ok(hierarchy) = Hierarchy::of_this_process(controller)
            && let Err(error) = hierarchy.prepare()
        {
            note(&format!("cannot prepare the {}: {error:#}", self.name()));
        }
    }
}

impl Facilities {
    /// Probes the facilities, with scratch files in `files`.
    pub(crate) async fn find(wanted: impl IntoIterator<Item = Facility>, files: &Path) -> Self {
        let mut found = BTreeMap::new();
        for facility in wanted {
            let seen = match facility {
                Facility::Network => network(files).await,
                Facility::Disk => disk(files).await,
                Facility::Cpu => cpu(files).await,
                Facility::Memory => memory(files).await,
                Facility::Clock => clock(),
                Facility::Trace => trace(files),
            };
            found.insert(facility, seen.map_err(|error| format!("{error:#}")));
        }
        Self(found)
    }

    pub(crate) fn none(why: &str) -> Self {
        Self(Facility::ALL.map(|facility| (facility, Err(why.to_owned()))).into())
    }

    /// Returns the reason why a facility is unusable.
    pub(crate) fn skip_reason(&self, facility: Facility) -> Option<String> {
        match self.0.get(&facility) {
            Some(Ok(_)) => None,
            Some(Err(why)) => Some(why.clone()),
            None => Some("it was not tried".to_owned()),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Facility, &Result<String, String>)> {
        self.0.iter().map(|(facility, found)| (*facility, found))
    }
}

/// Checks a delay and a one-way cut between two hosts.
async fn network(files: &Path) -> anyhow::Result<String> {
    const DELAY: Duration = Duration::from_millis(20);
    const PROOF_TIMEOUT: Duration = Duration::from_millis(200);
    let names = ["here", "there"].map(str::to_owned);
    let network = Network::create(&names, |_| Quality { delay: DELAY, ..Quality::default() }, files, 0)?;
    let (there, back) = ((1, 2), (2, 1));
    let probed = network.probe(there, 20, PROOF_TIMEOUT).await?;
    ensure!(probed.arrived == probed.sent, "{} of {} datagrams arrived", probed.arrived, probed.sent);
    ensure!(probed.median >= DELAY, "a route of {DELAY:?} took {:?}", probed.median);
    network.change([there], |route| route.is_cut = true);
    let (cut, open) =
        (network.probe(there, 5, PROOF_TIMEOUT).await?, network.probe(back, 5, PROOF_TIMEOUT).await?);
    ensure!(cut.arrived == 0 && open.arrived == open.sent, "a cut in one direction cuts both, or none");
    let took_ms = probed.median.as_secs_f64() * 1e3;
    Ok(format!("a route of 20 ms takes {took_ms:.1} ms; a cut stops one direction and leaves the other"))
}

async fn disk(files: &Path) -> anyhow::Result<String> {
    ensure!(tool::exists("mkfs.ext4"), "mkfs.ext4 is not on PATH: run `apt-get install e2fsprogs`");
    let mount_point = files.join("tried");
    std::fs::create_dir_all(&mount_point)?;
    let disk = Disk::create(&files.join("tried.img"), &mount_point)
        .context("a run needs loop devices, which a container has with --privileged")?;
    Ok(control::run(disk).await?.to_string())
}

/// Checks that a busy process is throttled.
async fn cpu(files: &Path) -> anyhow::Result<String> {
    const PERCENT: u32 = 10;
    let group = Cgroup::create(files, Share::Cpu { percent: PERCENT })?;
    let mut busy = tokio::process::Command::new("sh");
    let mut busy = busy.args(["-c", "while :; do :; done"]).kill_on_drop(true).spawn()?;
    group.add(busy.id().context("a process that was just started has a number")?)?;
    let deadline = Instant::now() + Duration::from_secs(2);
    while group.throttled()? == 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(50)).await;
    }
    busy.kill().await?;
    let throttled = group.throttled()?;
    let version = group.version();
    group.remove()?;
    ensure!(throttled > 0, "a busy process was not held back");
    Ok(format!("a process with {PERCENT} % of a processor had to wait ({version})"))
}

/// Checks that a process is killed at its memory limit.
async fn memory(files: &Path) -> anyhow::Result<String> {
    let group = Cgroup::create(files, Share::Memory { bytes: 16 << 20 })?;
    // Waits for stdin, so that it allocates only after joining the group.
    let script = "read go && exec dd if=/dev/zero of=/dev/null bs=64M count=1";
    let mut greedy = tokio::process::Command::new("sh");
    let greedy = greedy.args(["-c", script]).stdin(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut greedy = greedy.spawn()?;
    group.add(greedy.id().context("a process that was just started has a number")?)?;
    greedy.stdin.take().context("it has an input")?.write_all(b"\n").await?;
    let ended = greedy.wait().await?;
    let killed = group.killed()?;
    let version = group.version();
    group.remove()?;
    ensure!(killed > 0, "a process with 16 MB took 64 MB and ended with {ended}");
    Ok(format!("a process that took more than it may was killed ({version})"))
}

pub(crate) fn faketime() -> anyhow::Result<PathBuf> {
    let directories = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64", "/usr/lib"];
    let library = directories.iter().map(|dir| Path::new(dir).join("faketime/libfaketimeMT.so.1"));
    let library = library.into_iter().find(|path| path.exists());
    library.context("libfaketime is not installed: run `apt-get install libfaketime`")
}

/// Checks that libfaketime shifts the output of `date`.
fn clock() -> anyhow::Result<String> {
    let library = faketime()?;
    let seconds = |command: &mut Command| -> anyhow::Result<i64> {
        let output = command.arg("+%s").output().context("cannot run date")?;
        String::from_utf8_lossy(&output.stdout).trim().parse().context("date tells no time")
    };
    let now = seconds(&mut Command::new("date"))?;
    let faked = seconds(Command::new("date").env("LD_PRELOAD", library).env("FAKETIME", "+1h"))?;
    ensure!((3_590..3_610).contains(&(faked - now)), "an hour more became {} s", faked - now);
    Ok("a process sees its clock an hour ahead".to_owned())
}

/// Checks that strace can make a sync fail.
fn trace(files: &Path) -> anyhow::Result<String> {
    ensure!(tool::exists("strace"), "strace is not installed: run `apt-get install strace`");
    let output = Command::new("strace")
        .args(["-f", "-o", "/dev/null", "-e", "trace=fsync", "-e", "inject=fsync:error=EIO"])
        .args(["dd", "if=/dev/zero", "bs=1", "count=1", "conv=fsync"])
        .arg(format!("of={}", files.join("synced").display()))
        .env("LC_ALL", "C")
        .output()
        .context("cannot run strace")?;
    let reported = String::from_utf8_lossy(&output.stderr);
    if output.status.success() || !reported.contains("Input/output error") {
        bail!("a sync that was to fail did not: {}", reported.trim());
    }
    Ok("a sync fails on demand".to_owned())
}
