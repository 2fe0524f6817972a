//! `--wait` and `meridian rollout wait`.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use meridian_api::views::is_running;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{EnvironmentRollout, ListRolloutsRequest};
use meridian_client::{Client, Error};
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::goal::Goal;
use super::judgement::{Judgement, Watch, position_with_hold};
use crate::error::{CommandError, Kind};
use crate::flags;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::{View, line};

/// The default wait beyond the time of the stages, for elections and short holds.
pub(crate) const GRACE: Duration = Duration::from_secs(600);

/// Stages move on ticks, which come once a second.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Args)]
pub struct WaitArgs {
    /// Wait until the change has arrived. The default, `done`, waits until the last stage has baked. `stage` waits for
    /// the first stage, `regions` for all regions, and `clients:99%` also for that percentage of the connected clients.
    /// Exits with 13 if the rollout is reverted, aborted or superseded. Without stages, `done` waits for the clients
    /// that can reject the version, and exits with 13 if they do
    #[arg(long, value_name = "WHAT", num_args = 0..=1, default_missing_value = "done")]
    wait: Option<Goal>,
    /// Wait at most this long, then list what is still behind and exit with 11 [default: 10 minutes, plus up to
    /// twice the bake time of each stage]
    #[arg(long, value_name = "TIME", value_parser = flags::wait_time)]
    wait_for: Option<Duration>,
}

impl WaitArgs {
    pub(crate) fn requested(self) -> Option<Wait> {
        let goal = self.wait.or(self.wait_for.map(|_| Goal::Done))?;
        Some(Wait { goal, limit: self.wait_for })
    }

    /// Prints the change that made a version, and then waits for that version if that was requested.
    pub(crate) async fn show_and_wait(
        self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        change: &impl View,
        output: Output,
    ) -> Result<(), Exit> {
        let Some(wait) = self.requested() else { return output.show(change) };
        output.show_before_wait(change);
        wait.finish(client, at, version, change, output).await
    }
}

/// One line of JSON for both results. The text of the change comes before the wait.
#[derive(Serialize)]
struct AwaitedChange<'a, C> {
    #[serde(flatten)]
    change: &'a C,
    wait: &'a Judgement,
}

impl<C: Serialize> View for AwaitedChange<'_, C> {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.wait.text(now_ms, to)
    }
}

pub(super) async fn run(
    client: &Client,
    at: &EnvironmentName,
    version: Option<u64>,
    mut wait: Wait,
    output: Output,
) -> Result<(), Exit> {
    let version = match version {
        Some(named) => named,
        None => default_version(&wait.read_environment(client, at, output).await?, wait.goal),
    };
    if version == 0 && matches!(wait.goal, Goal::Clients { .. }) {
        let message = format!("{at} has no version that clients could have");
        return Err(CommandError::new(Kind::NotFound, message).hint("publish one first").into());
    } else if version == 0 {
        return show_no_rollout(at, output);
    }
    let judged = wait.follow(client, at, version, output).await?;
    judged.show_as(&judged, output)
}

/// The version of the last rollout, or else the newest one. A question about clients is about what they should have now.
fn default_version(environment: &EnvironmentRollout, goal: Goal) -> u64 {
    let newest = environment.newest_version;
    let Some(last) = &environment.rollout else { return newest };
    // The version after a failed rollout only restores the old document, so its arrival is no success.
    let has_just_failed =
        matches!(last.state(), State::Reverted | State::Aborted) && newest <= last.newest_version + 1;
    if matches!(goal, Goal::Clients { .. }) && !has_just_failed { newest } else { last.version }
}

pub(super) fn show_no_rollout(at: &EnvironmentName, output: Output) -> Result<(), Exit> {
    let none = json!({ "reached": true, "rollout": null });
    output.show(&line(none, |_, _| format!("{at} has had no rollout")))
}

#[derive(Clone, Copy)]
pub(crate) struct Wait {
    pub(super) goal: Goal,
    pub(crate) limit: Option<Duration>,
}

impl Wait {
    /// Reads the last rollout and the newest version. The wait for a leader counts against the limit.
    pub(super) async fn read_environment(
        &mut self,
        client: &Client,
        at: &EnvironmentName,
        output: Output,
    ) -> Result<EnvironmentRollout, Error> {
        const NO_LEADER: &str = "the node cannot reach a leader, so it may not know the last rollout";
        let (project, environment) = at.parts();
        let request = ListRolloutsRequest { project, environment, ..Default::default() };
        let began = Instant::now();
        loop {
            let mut listed = client.rollouts(request.clone()).await?;
            if !listed.may_be_stale {
                self.limit = self.limit.map(|limit| limit.saturating_sub(began.elapsed()));
                return Ok(listed.environments.pop().unwrap_or_default());
            }
            if began.elapsed() >= self.limit.unwrap_or(GRACE) {
                return Err(Error::Unavailable { message: NO_LEADER.to_owned() });
            }
            output.note(&format!("still waiting: {NO_LEADER}"));
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the version that a change has made, and prints the result.
    pub(crate) async fn finish(
        self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        change: &impl View,
        output: Output,
    ) -> Result<(), Exit> {
        let published = format!("{at} version {version} is published, but the wait failed");
        let judged =
            self.follow(client, at, version, output).await.map_err(|error| error.about(&published))?;
        judged.show_as(&AwaitedChange { change, wait: &judged }, output)
    }

    /// Polls until the judgement is final, or the time is over. Notes each step of the rollout.
    pub(crate) async fn follow(
        self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        output: Output,
    ) -> Result<Judgement, CommandError> {
        let began = Instant::now();
        let watch = Watch::new(at, version, self.goal);
        let mut limit = self.limit.unwrap_or(GRACE);
        let mut noted_step = None;
        let mut has_noted_obstacle = false;
        loop {
            match watch.look(client).await {
                Ok(judged) => {
                    if let (None, Some(stages)) = (self.limit, judged.longest_time) {
                        limit = GRACE + stages;
                    }
                    if judged.is_final || began.elapsed() >= limit {
                        return Ok(judged);
                    }
                    if !has_noted_obstacle && let Some(obstacle) = judged.obstacle {
                        output.note(&format!("still waiting: {obstacle}"));
                        has_noted_obstacle = true;
                    }
                    if let Some(rollout) = judged.rollout.filter(|it| is_running(it.state) && !judged.reached)
                    {
                        let step = Some((rollout.state, rollout.stage, rollout.hold.is_empty()));
                        if step != noted_step {
                            output.note(&clean(&position_with_hold(&rollout)));
                        }
                        noted_step = step;
                    }
                }
                Err(error) if !error.is_retryable() => return Err(error.into()),
                Err(error) if began.elapsed() >= limit => return Err(watch.unknown(&error.to_string())),
                Err(error) => output.note(&clean(&format!("still waiting: {error}"))),
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
