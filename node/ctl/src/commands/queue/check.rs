//! `meridian queue check`: runs the check of ramps, and tells the cluster. The cluster makes their steps (ADR 0062).

use std::collections::HashMap;
use std::ffi::OsStr;
use std::time::Duration;

use clap::Args;
use meridian_api::views::{QueuedChange, WaitsFor};
use meridian_client::proto::admin::ListRolloutsRequest;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Edit, Objects, Options, PassRamp, Selection, WriteRequest};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::commands::rollout::goal::Goal;
use crate::commands::rollout::judgement::Watch;
use crate::commands::rollout::take_back::TakeBack;
use crate::commands::{environments, write};
use crate::error::{CommandError, Kind};
use crate::flags::{self, Retry};
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::script::{self, Verdict};
use crate::text::clean;
use crate::{findings, shell};

/// A bake ends on a tick, of which there is one a second.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Another write was in the way of a stop.
const CONFLICTS: [&str; 3] = [reason::ROLLOUT_MOVED, reason::VERSION_CONFLICT, reason::OBJECT_CONFLICT];

#[derive(Clone, Debug, Args)]
pub struct Check {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name that ramps give to --require
    name: Name,
    /// The shell command: 0 passes, 1 stops the flag, and any other exit code waits. {share} stands for the served
    /// percentage, and {flag} for the name
    #[arg(long, value_name = "CMD", value_parser = script::command)]
    run: String,
    /// Keep checking all present and future ramps, instead of checking each once
    #[arg(long)]
    follow: bool,
    /// The time between the end of a run and the next one. A run also begins when a bake time ends
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = flags::up_to_an_hour)]
    every: Duration,
    /// Kill the command if it takes longer than this
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = flags::up_to_a_day)]
    run_timeout: Duration,
}

pub(crate) struct Checker<'a> {
    pub(crate) client: &'a Client,
    pub(crate) at: &'a EnvironmentName,
    pub(crate) command: &'a str,
    pub(crate) every: Duration,
    pub(crate) timeout: Duration,
    pub(crate) output: Output,
}

/// What the check remembers of one ramp.
#[derive(Default)]
pub(crate) struct Progress {
    last_run: Option<Run>,
    /// What keeps the percentage from arriving, such as an unreachable region.
    obstacle: Option<String>,
    /// Set while clients reject the newest version.
    pub(crate) rejection: Option<CommandError>,
}

struct Run {
    ended: Instant,
    /// The steps that were done when it began, and whether the last one had baked and arrived.
    saw: (u32, bool),
    note: String,
}

pub(super) async fn run(client: &Client, check: Check, output: Output) -> Result<(), Exit> {
    let at = &check.environment;
    let checker =
        Checker { client, at, command: &check.run, every: check.every, timeout: check.run_timeout, output };
    // Dropping the loop kills a run that is under way.
    tokio::select! {
        ended = check_all(&checker, &check) => Ok(ended?),
        code = shell::interrupted() => Err(Exit::Code(code)),
    }
}

async fn check_all(checker: &Checker<'_>, check: &Check) -> Result<(), CommandError> {
    let at = checker.at;
    let mut runs = HashMap::<u64, Progress>::new();
    let mut ramps = Vec::new();
    loop {
        match environments::details(checker.client, Some(at), |_| true).await {
            Ok(mut details) => ramps = details.environments.pop().map(|it| it.queue).unwrap_or_default(),
            // The known ramps are still checked, so that their stop is ready when the cluster is back.
            Err(error) if error.is_retryable() && check.follow => checker.output.warn(&error.to_string()),
            Err(error) => return Err(CommandError::from(error).hint_if_missing(at)),
        }
        ramps.retain(|change| {
            change.ramp.as_ref().is_some_and(|ramp| ramp.check.as_deref() == Some(check.name.as_str()))
        });
        runs.retain(|number, _| ramps.iter().any(|change| change.number == *number));
        let mut failures = Vec::new();
        for change in &ramps {
            failures.extend(checker.check_if_due(change, runs.entry(change.number).or_default()).await?);
        }
        if !check.follow {
            if ramps.is_empty() {
                checker.output.note(&format!("no ramp of {at} needs the check {}", check.name));
            }
            let failed = CommandError::new(Kind::RolloutEnded, failures.join("; ")).reason("stopped");
            return if failures.is_empty() { Ok(()) } else { Err(failed) };
        }
        failures.iter().for_each(|failure| checker.output.note(&clean(failure)));
        sleep(LOOK_INTERVAL).await;
    }
}

impl Checker<'_> {
    /// Runs the check, and acts on its verdict. Returns why the ramp has ended, if the check has failed.
    pub(crate) async fn check_if_due(
        &self,
        change: &QueuedChange,
        progress: &mut Progress,
    ) -> Result<Option<String>, CommandError> {
        let (Some(id), Some(share)) = (change.ids.first(), change.share()) else { return Ok(None) };
        // A paused ramp does not show whether it has baked, so its passes only keep its flag under watch.
        let has_baked = matches!(change.waits_for, WaitsFor::Check | WaitsFor::Rollout);
        let had_arrived = progress.last_run.as_ref().is_some_and(|run| run.saw == (change.steps_done, true));
        let can_pass = has_baked && (share == 0.0 || had_arrived || self.has_arrived(progress).await);
        let saw = (change.steps_done, can_pass);
        let last = &mut progress.last_run;
        if last.as_ref().is_some_and(|run| run.saw == saw && run.ended.elapsed() < self.every) {
            return Ok(None);
        }
        let note = match self.verdict(id, share).await {
            Verdict::Failed(why) => return self.fail(change, id, share, &why).await.map(Some),
            Verdict::NoResult(why) | Verdict::Broken(why) => {
                let rule = if share == 0.0 { "; the first step needs exit 0 for {share} = 0" } else { "" };
                format!("no result, because the check {why}{rule}")
            }
            Verdict::Passed => {
                let mut pass = PassRamp::default();
                (pass.number, pass.steps_done, pass.has_baked) = (change.number, saw.0, saw.1);
                // It is not repeated, because it would be old when the cluster is back.
                match self.amend(Amendment::PassRamp(pass), String::new()).await {
                    Ok(()) if saw.1 => "passed".to_owned(),
                    Ok(()) => "fine so far".to_owned(),
                    Err(error) => format!("passed, but the cluster has not taken that: {}", error.message),
                }
            }
        };
        let note = format!("{id} at {share} %: {note}");
        if last.as_ref().is_none_or(|run| run.note != note) {
            self.output.note(&clean(&note));
        }
        *last = Some(Run { ended: Instant::now(), saw, note });
        Ok(None)
    }

    /// A check says nothing about a percentage that a region lacks, or that clients reject.
    async fn has_arrived(&self, progress: &mut Progress) -> bool {
        let (project, environment) = self.at.parts();
        let look = async {
            let mut listed = self
                .client
                .rollouts(ListRolloutsRequest { project, environment, ..Default::default() })
                .await?;
            let newest = listed.environments.pop().unwrap_or_default().newest_version;
            Watch::new(self.at, newest, Goal::Done).look(self.client).await
        };
        let Ok(judged) = look.await else { return false };
        let has_arrived = judged.is_final && judged.result.is_ok();
        progress.rejection = if judged.is_final && judged.is_rejected { judged.result.err() } else { None };
        let obstacle = progress.rejection.as_ref().map(|error| error.message.clone()).or(judged.obstacle);
        if let Some(new) = obstacle.as_ref().filter(|it| Some(*it) != progress.obstacle.as_ref()) {
            self.output.note(&clean(&format!("still waiting: {new}")));
        }
        progress.obstacle = obstacle;
        has_arrived
    }

    pub(crate) async fn verdict(&self, id: &str, share: f64) -> Verdict {
        let name = id.split_once('/').map_or(id, |(_, name)| name);
        let share = share.to_string();
        let arguments = [OsStr::new(&share), OsStr::new(name)];
        Verdict::of(
            shell::run("ramp", self.command, &["{share}", "{flag}"], &arguments, self.timeout).await,
            self.timeout,
        )
    }

    /// A flag without users has caused no failure, and needs no stop.
    async fn fail(
        &self,
        change: &QueuedChange,
        id: &str,
        share: f64,
        why: &str,
    ) -> Result<String, CommandError> {
        if share > 0.0 {
            return self.stop(id, share, why).await;
        }
        self.remove(change, format!("at 0 % its check {why}")).await?;
        Ok(format!("the ramp of {id} does not begin, because its check {why}"))
    }

    pub(crate) async fn remove(&self, change: &QueuedChange, reason: String) -> Result<(), CommandError> {
        let mut selection = Selection::default();
        selection.objects.push(change.number.to_string());
        self.amend(Amendment::RemoveQueued(selection), reason).await
    }

    /// Returns when the stop is committed, which also drops the ramp. The text says what has happened.
    pub(crate) async fn stop(&self, id: &str, share: f64, why: &str) -> Result<String, CommandError> {
        let reason = format!("at {share} % the check of the ramp {why}");
        let state = format!("NOT STOPPED, although {reason}");
        let mut request = stop_request(self.at, id, &reason);
        // One id for all attempts, so that a late one cannot undo a resume.
        request.request_id = Uuid::new_v4().to_string();
        let written = loop {
            match self.client.write(request.clone()).await {
                Ok(written) => break written,
                Err(error) if error.is_retryable() => self.output.warn(&format!("{state}: {error}")),
                // A refusal uses the id up.
                Err(Error::Refused { reason, message, .. }) if CONFLICTS.contains(&reason.as_str()) => {
                    self.output.warn(&format!("{state}: {message}"));
                    request.request_id = Uuid::new_v4().to_string();
                }
                Err(error) => return Err(CommandError::from(error).about(&state)),
            }
            sleep(LOOK_INTERVAL).await;
        };
        let version = written.release.as_ref().map_or(written.newest_version, |release| release.version);
        for consequence in written.consequences {
            self.output.note(&clean(&format!("{} (version {version})", consequence.description)));
        }
        written.warnings.into_iter().for_each(|warning| self.output.note(&findings::line(&warning.into())));
        TakeBack::of_stop(self.client, self.at, version).await.note(self.output);
        Ok(format!("{id} is stopped, because at {share} % its check {why}"))
    }

    async fn amend(&self, amendment: Amendment, reason: String) -> Result<(), CommandError> {
        environments::amend(self.client, self.at, amendment, reason, &Retry::default()).await.map(drop)
    }
}

pub(crate) fn stop_request(at: &EnvironmentName, id: &str, reason: &str) -> WriteRequest {
    let mut stop = Edit::default();
    id.clone_into(&mut stop.id);
    stop.active = Some(false);
    let mut objects = Objects::default();
    objects.edits = vec![stop];
    let mut options = Options::default();
    reason.clone_into(&mut options.reason);
    options.automatic = true;
    write::request(at, What::Objects(objects), options, &Retry::default())
}
