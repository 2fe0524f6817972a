//! Re-executes this program in new mount, network and PID namespaces.
//!
//! When the inner program exits, the kernel removes its processes, network devices, mounts and loop devices.
//! The outer program removes the files and cgroups.
//!
//! The inner program's stdin closes when the outer one is interrupted or dies. It then has a grace period.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::facility::Facility;
use crate::{cgroup, tool};

/// Time to flush the recording.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The arguments of `unshare`, whose child dies with it.
const NAMESPACES: [&str; 9] =
    ["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "private", "--"];

const PRIVILEGED: &str = "start the container with --privileged";

const TOOLS: [&str; 5] = ["unshare", "nsenter", "ip", "mount", "umount"];

/// An option that this program gives to itself.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Isolation {
    /// Scratch directory of the inner program; set by the outer one
    #[arg(long, hide = true, value_name = "DIR")]
    isolated: Option<PathBuf>,
}

impl Isolation {
    /// Returns the scratch directory if this is the inner program.
    pub(crate) fn files(&self) -> Option<&Path> {
        self.isolated.as_deref()
    }
}

/// Returns the reason why this machine cannot isolate a run.
pub(crate) fn skip_reason() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("namespaces need root: run the command with sudo".to_owned());
    }
    if let Some(missing) = TOOLS.into_iter().find(|tool| !tool::exists(tool)) {
        return Some(format!("{missing} is not on PATH: run `apt-get install iproute2 util-linux mount`"));
    }
    if let Err(error) = File::options().read(true).write(true).open("/dev/net/tun") {
        return Some(format!(
            "there are no TUN devices (/dev/net/tun: {error}): run `modprobe tun`, or {PRIVILEGED}"
        ));
    }
    tool::run("unshare", |unshare| unshare.args(NAMESPACES).arg("true"))
        .err()
        .map(|error| format!("this machine refuses namespaces ({error:#}): {PRIVILEGED}"))
}

/// Runs the inner program with a scratch directory below `parent`. Returns its exit code.
pub(crate) async fn enter(parent: &Path, needed: impl IntoIterator<Item = Facility>) -> anyhow::Result<u8> {
    needed.into_iter().for_each(Facility::prepare);
    let files = tempfile::Builder::new().prefix("meridian-chaos-").tempdir_in(parent);
    let files = files.with_context(|| format!("cannot make a directory in {}", parent.display()))?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut inner = Command::new("unshare")
        .args(NAMESPACES)
        .arg(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .arg("--isolated")
        .arg(files.path())
        .stdin(Stdio::piped())
        // An interrupt from the terminal is for the outer program only.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .context("cannot make namespaces")?;
    // `wait` would close stdin if it stayed in the child.
    let stdin = inner.stdin.take();
    let ended = tokio::select! {
        ended = inner.wait() => Some(ended),
        _ = interrupted.recv() => None,
        _ = terminated.recv() => None,
    };
    drop(stdin);
    let ended = match ended {
        Some(ended) => ended,
        None => end(&mut inner).await,
    };
    cgroup::remove_all(files.path())?;
    files.close().context("cannot remove the files of the run")?;
    let code = ended.context("cannot wait for the run")?.code();
    code.and_then(|code| u8::try_from(code).ok()).context("the run was killed")
}

/// Gives a file of the machine another text, for the inner program and its children alone.
pub(crate) fn replace_file(path: &str, text: &str, files: &Path) -> anyhow::Result<()> {
    let file = files.join(Path::new(path).file_name().context("a file has a name")?);
    std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
    tool::run("mount", |mount| mount.arg("--bind").arg(&file).arg(path)).map(drop)
}

/// Waits for the grace period, then kills the inner program.
async fn end(inner: &mut Child) -> io::Result<ExitStatus> {
    if let Ok(ended) = timeout(GRACE_PERIOD, inner.wait()).await {
        return ended;
    }
    inner.kill().await?;
    inner.wait().await
}

/// Returns when stdin closes. Aborts the process if it outlives the grace period.
pub(crate) async fn asked_to_end() {
    let (asked, probed) = oneshot::channel();
    let watch = std::thread::Builder::new().name("end".to_owned()).spawn(move || {
        // A read error counts as closed.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = asked.send(());
        std::thread::park_timeout(GRACE_PERIOD);
        std::process::abort();
    });
    if watch.is_ok() {
        // The thread sends before it ends.
        let _ = probed.await;
    }
}
