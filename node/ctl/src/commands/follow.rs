//! `meridian follow`: keeps a file at the version that its region serves, and reports whether a program takes it.

mod attempts;
mod attributes;
mod file;
mod follower;
mod hook;
mod install;
mod newest;
mod side_files;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use meridian_client::Client;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::CommandError;
use crate::flags::up_to_an_hour;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::view::line;
use file::{FollowedFile, OpenError};
use follower::{Accepted, Follower, Pass};
use install::InstallOutcome;
use newest::Newest;

/// How often the command looks at the file, and repeats a write that failed.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Args)]
pub struct Follow {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// The file to keep up to date
    pub file: PathBuf,
    /// The directory for the copies and records of the file, which several followers may share [default:
    /// $STATE_DIRECTORY, or $XDG_STATE_HOME/meridian/follow, or ~/.local/state/meridian/follow]
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// The region that this machine is in. Its endpoints are preferred, and the file gets a rollout's version no earlier
    /// than this region [default: the label of the first endpoint]
    #[arg(long, value_name = "NAME")]
    pub region: Option<String>,
    /// A shell command that must accept a version before the reload. {} is the path of the new version. Without {}, the
    /// command runs after the file is replaced, and the old file comes back if it fails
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
    /// Leave a change by another program in the file until the next version, and only warn
    #[arg(long)]
    pub keep_edits: bool,
}

/// Runs until a signal, or until a node refuses for good. Without a node the file stays at its version.
pub(crate) async fn run(client: &Client, args: Follow, output: Output) -> Result<(), Exit> {
    let name = args.file.display();
    let cannot_write = |error| {
        CommandError::local(format!("cannot write {name}: {error}")).hint(
            "its directory and the state directory must exist, be writable and have space for four versions",
        )
    };
    let no_signals = |error| CommandError::local(format!("cannot handle signals: {error}"));
    let mut stop = Stop::new().map_err(no_signals)?;
    let mut hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    let no_state =
        |why: String| CommandError::local(why).hint("give --state-dir a directory that this user can write");
    let state_dir = args.state_dir.clone().or_else(side_files::standard_directory);
    let state_dir = state_dir
        .ok_or_else(|| no_state("there is no state directory, because HOME is not set".to_owned()))?;
    let file = FollowedFile::open(&args.file, &args.environment, &state_dir, args.mode, output).map_err(
        |error| match error {
            OpenError::File(error) => cannot_write(error),
            OpenError::State(error) => {
                no_state(format!("cannot use the state directory {}: {error}", state_dir.display()))
            }
        },
    )?;
    let mut newest = Newest::start(client, &args.environment, &file.path, output);
    let mut follower = Follower::new(&args, file, output);
    loop {
        tokio::select! {
            biased;
            () = stop.requested() => return Ok(()),
            () = newest.changed() => {}
            _ = hangup.recv() => {
                output.note(&format!("SIGHUP: looking at {name}"));
                follower.hurry();
            }
            () = tokio::time::sleep(LOOK_INTERVAL) => {}
        }
        if let Some(refusal) = newest.refusal() {
            return Err(refusal.into());
        }
        let reporter = &newest.reporter;
        let pass = follower.pass(|| newest.config(), stop.requested()).await;
        // A difference can begin or end without an attempt. The reporter sends only what is new.
        match follower.accepted() {
            _ if matches!(pass, Ok(Pass::Stopped)) => {}
            Some(Accepted { version, difference: None }) => reporter.recovered(version),
            Some(Accepted { version, difference: Some(reason) }) => {
                reporter.rejected_like_old(version, reason)
            }
            None => {}
        }
        let report = match pass {
            Ok(Pass::Judged(report)) => report,
            Ok(Pass::Idle) => continue,
            Ok(Pass::Stopped) => return Ok(()),
            Err(error) => {
                // A full disk says nothing about the version, so it holds a rollout.
                if newest.config().is_some_and(|config| follower.is_due(&config)) {
                    reporter.obstructed(&format!("cannot write its file: {error}"));
                }
                output.error(&cannot_write(error));
                continue;
            }
        };
        let version = report.version;
        match &report.outcome {
            InstallOutcome::Applied | InstallOutcome::Unchanged | InstallOutcome::Edited => {}
            InstallOutcome::Rejected(reason) if follower.attempts.is_in_doubt() => {
                reporter.rejected_like_old(version, reason)
            }
            InstallOutcome::Rejected(reason) | InstallOutcome::RejectedFirst(reason) => {
                reporter.rejected(version, reason)
            }
            InstallOutcome::RejectedLikeOld(reason) => reporter.rejected_like_old(version, reason),
        }
        output.show(&line(report, |report, _| match &report.outcome {
            InstallOutcome::Applied => match report.difference {
                Some(reason) => format!("the program may not have version {version}, because {reason}"),
                None => format!("{name} has version {version}"),
            },
            InstallOutcome::Unchanged => format!("{name} has version {version} already"),
            InstallOutcome::Edited => format!("{name} keeps a change to version {version}"),
            InstallOutcome::Rejected(reason)
            | InstallOutcome::RejectedLikeOld(reason)
            | InstallOutcome::RejectedFirst(reason) => {
                format!("rejected version {version}: {reason}")
            }
        }))?;
        if follower.attempts.will_retry() {
            output.note(&format!("version {version} is tried again, because this host may be the cause"));
        }
    }
}

pub(super) struct Stop([Signal; 2]);

impl Stop {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
    }

    pub(super) async fn requested(&mut self) {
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
