//! `meridian follow`: keeps a file at the version that its region serves, and reports whether a program takes it.

mod file;
mod hook;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use meridian_client::{Client, Event};
use serde::Serialize;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::CommandError;
use crate::flags::up_to_an_hour;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::line;
use file::FollowedFile;

/// The pause after a failed write. A full disk says nothing about the version, so it holds a rollout.
const WRITE_RETRY: Duration = Duration::from_secs(5);

const OLD_TOO: &str = "; it fails with the old file too";

#[derive(Clone, Debug, Args)]
pub struct Follow {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// The file to keep up to date
    pub file: PathBuf,
    /// A shell command that must succeed before the file is replaced. {} is the path of the new version
    #[arg(long, value_name = "COMMAND")]
    pub check: Option<String>,
    /// A shell command that runs after the file is replaced. If it fails, the old file comes back
    #[arg(long, value_name = "COMMAND")]
    pub reload: Option<String>,
    /// Reject a version whose check takes longer
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = up_to_an_hour)]
    pub check_timeout: Duration,
    /// Reject a version whose reload takes longer
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = up_to_an_hour)]
    pub reload_timeout: Duration,
    /// The file's permissions, e.g. 640 [default: those of the existing file, or by the umask]
    #[arg(long, value_name = "OCTAL", value_parser = mode)]
    pub mode: Option<u32>,
}

#[derive(Serialize)]
struct Report {
    version: u64,
    #[serde(flatten)]
    verdict: Verdict,
}

#[derive(Serialize)]
#[serde(tag = "result", content = "reason", rename_all = "lowercase")]
enum Verdict {
    Applied,
    Unchanged,
    Rejected(String),
    /// The same command fails with the old file, so the version is not the cause.
    #[serde(rename = "rejected")]
    RejectedLikeOld(String),
}

/// Runs until a signal, or until a node refuses for good. Without a node the file stays as it is.
pub(crate) async fn run(client: &Client, args: Follow, output: Output) -> Result<(), Exit> {
    let name = args.file.display();
    let cannot_write = |error| {
        CommandError::local(format!("cannot write {name}: {error}"))
            .hint("its directory must exist, be writable and have room for three versions")
    };
    let mut stop =
        Stop::new().map_err(|error| CommandError::local(format!("cannot handle signals: {error}")))?;
    let file = FollowedFile::open(&args.file, args.mode).map_err(cannot_write)?;
    if args.check.as_ref().is_some_and(|check| !check.contains("{}")) {
        output.note("warning: the check does not see the new version, because it has no {}");
    }
    let (project, environment) = args.environment.parts();
    let mut watch = client.watch(&project, &environment, 0).patched(None);
    let reporter = watch.manual_reports();
    let mut alarm = watch.stale_alarm();
    let mut pending = None;
    let mut has_rejected = false;
    loop {
        tokio::select! {
            biased;
            () = stop.requested() => return Ok(()),
            never = output.tell_staleness(&mut alarm) => match never {},
            event = watch.next() => match event? {
                Event::Config(config) => pending = Some(config),
                Event::Connected { endpoint } => output.note(&format!("following at {endpoint}")),
                Event::Disconnected { endpoint, why, .. } => {
                    output.note(&format!("lost {endpoint}: {}; {name} stays as it is", clean(&why)));
                }
            },
            () = tokio::time::sleep(WRITE_RETRY), if pending.is_some() => {}
        }
        let Some(config) = &pending else { continue };
        let version = config.release.version;
        let verdict = match install(&args, &file, &config.document, &mut stop).await {
            Ok(Some(verdict)) => verdict,
            Ok(None) => return Ok(()),
            Err(error) => {
                reporter.obstructed(&format!("cannot write its file: {error}"));
                output.error(&cannot_write(error));
                continue;
            }
        };
        let verdict = match verdict {
            // Without a file, this host has taken no version yet.
            Verdict::Rejected(reason) if has_rejected && !file.path.exists() => {
                Verdict::RejectedLikeOld(reason + "; the version before failed too")
            }
            verdict => verdict,
        };
        has_rejected = matches!(verdict, Verdict::Rejected(_) | Verdict::RejectedLikeOld(_));
        pending = None;
        match &verdict {
            Verdict::Applied | Verdict::Unchanged => reporter.applied(version),
            Verdict::Rejected(reason) => reporter.rejected(version, reason),
            Verdict::RejectedLikeOld(reason) => reporter.rejected_like_old(version, reason),
        }
        output.show(&line(Report { version, verdict }, |report, _| match &report.verdict {
            Verdict::Applied => format!("{name} has version {version}"),
            Verdict::Unchanged => format!("{name} has version {version} already"),
            Verdict::Rejected(reason) | Verdict::RejectedLikeOld(reason) => {
                format!("rejected version {version}: {reason}")
            }
        }))?;
    }
}

/// `None` if a signal ends the check. A signal does not end a reload, because the next start would find the file
/// up to date and never reload.
async fn install(
    args: &Follow,
    file: &FollowedFile,
    document: &[u8],
    stop: &mut Stop,
) -> io::Result<Option<Verdict>> {
    let old = file.read()?;
    if old.as_deref() == Some(document) {
        return Ok(Some(Verdict::Unchanged));
    }
    let staged = file.stage(document)?;
    let check = async |path: &Path| hook::run("check", args.check.as_deref(), path, args.check_timeout).await;
    let checks = async {
        let reason = check(&staged).await.err()?;
        // A copy, because a check may change its file.
        let old = old.as_deref().and_then(|old| file.stage(old).ok());
        let old_too = match &old {
            Some(old) => check(old).await.is_err(),
            None => false,
        };
        Some(if old_too { Verdict::RejectedLikeOld(reason + OLD_TOO) } else { Verdict::Rejected(reason) })
    };
    tokio::select! {
        () = stop.requested() => return Ok(None),
        rejected = checks => if rejected.is_some() {
            return Ok(rejected);
        },
    }
    file.replace(staged, old.as_deref())?;
    let reload = || hook::run("reload", args.reload.as_deref(), &file.path, args.reload_timeout);
    let Err(mut reason) = reload().await else { return Ok(Some(Verdict::Applied)) };
    // A first file stays, because the program may need it to start.
    if old.is_some() {
        if let Err(error) = file.restore() {
            reason += &format!("; the old file cannot be restored: {error}");
        } else if reload().await.is_err() {
            return Ok(Some(Verdict::RejectedLikeOld(reason + OLD_TOO)));
        }
    }
    Ok(Some(Verdict::Rejected(reason)))
}

struct Stop([Signal; 2]);

impl Stop {
    fn new() -> io::Result<Self> {
        Ok(Self([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
    }

    async fn requested(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

fn mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text, 8).ok().filter(|mode| (0o400..=0o777).contains(mode));
    mode.ok_or("write three octal digits that let the owner read, such as 640")
}
