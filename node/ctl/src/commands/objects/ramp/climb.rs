//! The order of a ramp. A share rises only straight after a passed check that began when the share had baked.
//!
//! A step that is not made at once is dropped, and needs another check. So none waits in a queue, where it would outlive the ramp.

use std::time::Duration;

use tokio::time::{Instant, sleep};

#[cfg(test)]
use super::tests::planted;
use crate::error::CommandError;
use crate::script::Verdict;

/// Stages move once a second.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Plan<'a> {
    /// They rise.
    pub(super) steps: &'a [f64],
    pub(super) bake: Duration,
    pub(super) every: Duration,
    /// How much longer than its bake time a step may take.
    pub(super) limit: Option<Duration>,
}

/// The flag and its check.
pub(super) trait Launch {
    async fn look(&mut self) -> Result<Seen, CommandError>;
    async fn check(&mut self, share: f64) -> Verdict;
    /// Changes the flag only if it is as the last look or step has left it. Returns when the outcome is certain.
    async fn raise(&mut self, share: f64) -> Result<Step, CommandError>;
    /// Returns when the stop is committed.
    async fn stop(&mut self, reason: &str) -> Result<(), CommandError>;
    fn note(&mut self, text: &str);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Seen {
    Everywhere,
    /// The share has not arrived in all regions yet, or no current node answers.
    Unsettled,
    /// By another write than the ramp's.
    Changed,
}

pub(super) enum Step {
    Made,
    /// With the reason.
    NotMade(String),
}

/// Each text continues "the check".
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    Done,
    NotBegun(String),
    Stopped(String),
    Overtaken,
    Late,
}

/// Begins with the served share, and bakes it anew, because it cannot know what an earlier process has seen.
pub(super) async fn climb(
    launch: &mut impl Launch,
    plan: &Plan<'_>,
    mut share: f64,
) -> Result<End, CommandError> {
    let mut step_began = Instant::now();
    let mut baked_at = planted("restart-skips-bake").then_some(step_began);
    let mut run_at = step_began;
    let mut could_pass = false;
    let mut is_first_run = true;
    loop {
        match launch.look().await? {
            Seen::Changed if !planted("ignores-colleague") => return Ok(End::Overtaken),
            Seen::Unsettled if !planted("bakes-in-stages") => {}
            _ => {
                let bake = if share == 0.0 { Duration::ZERO } else { plan.bake };
                baked_at.get_or_insert(Instant::now() + bake);
            }
        }
        let has_baked = || baked_at.is_some_and(|at| at <= Instant::now());
        if run_at <= Instant::now() || has_baked() != could_pass {
            could_pass = has_baked();
            let verdict = match launch.check(share).await {
                Verdict::NoResult(_) if planted("silence-passes") => Verdict::Passed,
                verdict => verdict,
            };
            could_pass |= planted("early-run-passes") && has_baked();
            run_at = Instant::now() + plan.every;
            match verdict {
                Verdict::Failed(why) if share == 0.0 => return Ok(End::NotBegun(why)),
                Verdict::Broken(why) if is_first_run => return Ok(End::NotBegun(why)),
                Verdict::Failed(why) => {
                    launch.stop(&format!("at {share} % the check of the ramp {why}")).await?;
                    return Ok(End::Stopped(why));
                }
                Verdict::NoResult(why) | Verdict::Broken(why) => {
                    let rule =
                        if share == 0.0 { "; the first step needs exit 0 for {share} = 0" } else { "" };
                    launch.note(&format!("at {share} %: no result, because the check {why}{rule}"));
                }
                Verdict::Passed if baked_at.is_none() => {
                    launch.note(&format!(
                        "at {share} %: fine so far; the bake time begins when all regions have it"
                    ));
                }
                Verdict::Passed if !could_pass => launch.note(&format!("at {share} %: fine so far")),
                Verdict::Passed => match plan.steps.iter().find(|step| **step > share) {
                    Some(&next) => match launch.raise(next).await? {
                        Step::Made => {
                            share = next;
                            step_began = Instant::now();
                            baked_at = None;
                        }
                        Step::NotMade(why) => {
                            launch.note(&format!("at {share} %: the next step waits: {why}"))
                        }
                    },
                    // An alert may have stopped the flag during the last run.
                    None if launch.look().await? == Seen::Everywhere => return Ok(End::Done),
                    None => {}
                },
            }
            is_first_run = false;
        }
        if plan.limit.is_some_and(|limit| step_began.elapsed() >= plan.bake + limit) {
            return Ok(End::Late);
        }
        sleep(LOOK_INTERVAL.min(plan.every).max(LOOK_INTERVAL / 10)).await;
    }
}

#[cfg(not(test))]
fn planted(_: &str) -> bool {
    false
}
