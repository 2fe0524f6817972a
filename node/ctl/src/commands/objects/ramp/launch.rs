//! The calls of a ramp, and its script.

use std::ffi::OsStr;

use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{DescribedOperator, Options, WhenBusy, WriteRequest, WriteResponse};
use meridian_client::proto::reason;
use meridian_client::{Client, Error, Outcome};
use tokio::time::sleep;
use uuid::Uuid;

use super::Ramp;
use super::climb::{LOOK_INTERVAL, Launch, Seen, Step};
use super::flag::Flag;
use crate::commands::rollout::goal::Goal;
use crate::commands::rollout::judgement::Watch;
use crate::commands::rollout::take_back::TakeBack;
use crate::commands::{operators, write};
use crate::error::CommandError;
use crate::flags::Retry;
use crate::output::Output;
use crate::script::Verdict;
use crate::text::clean;
use crate::{findings, shell};

/// Another write was in the way. The next look tells whether it has changed this flag.
const CONFLICTS: [&str; 4] =
    [reason::ROLLOUT_RUNNING, reason::ROLLOUT_MOVED, reason::VERSION_CONFLICT, reason::OBJECT_CONFLICT];

const UNCHECKED: &str = "the percentage stays, without a check";

pub(super) struct OnCluster<'a> {
    pub(super) client: &'a Client,
    pub(super) ramp: &'a Ramp,
    pub(super) operator: DescribedOperator,
    /// As the ramp has found or left it, in the newest version that the ramp has seen.
    pub(super) flag: Flag,
    /// The stop of a colleague or an alert that has ended the ramp.
    pub(super) foreign_stop: Option<String>,
    /// What keeps the share from arriving, such as an unreachable region.
    pub(super) obstacle: Option<String>,
    /// Follows the version with the share, until that has arrived.
    watch: Option<Watch>,
    command: &'a str,
    output: Output,
    last_note: String,
}

impl<'a> OnCluster<'a> {
    pub(super) async fn new(
        client: &'a Client,
        ramp: &'a Ramp,
        flag: Flag,
        command: &'a str,
        output: Output,
    ) -> Result<Self, CommandError> {
        let at = &ramp.environment;
        // An earlier run may have ended before its last step had arrived. The rollout of another change holds no bake time.
        let is_awaited = flag.is_staged || !flag.has_rollout && flag.share(at)?.percent() > 0.0;
        let watch = is_awaited.then(|| Watch::new(at, flag.version, Goal::Done));
        let operator = operators::own(client).await?;
        Ok(Self {
            client,
            ramp,
            operator,
            flag,
            foreign_stop: None,
            obstacle: None,
            watch,
            command,
            output,
            last_note: String::new(),
        })
    }

    pub(super) fn step_request(&self, share: f64) -> Result<WriteRequest, CommandError> {
        let at = &self.ramp.environment;
        let mut options = self.ramp.terms.options(self.flag.version);
        options.automatic = true;
        Ok(write::request(at, What::Objects(self.flag.with_share(at, share)?), options, &Retry::default()))
    }

    pub(super) fn stop_request(&self, reason: &str) -> WriteRequest {
        let mut options = Options::default();
        reason.clone_into(&mut options.reason);
        options.automatic = true;
        // A leader of 0.6.0 stages a stop without `now`, which it refuses to such a token. A newer one ignores both options.
        if self.operator.policy_only {
            options.set_when_busy(WhenBusy::Queue);
        } else {
            options.pace = Some(Pace::Now(true));
        }
        write::request(&self.ramp.environment, What::Objects(self.flag.stop()), options, &Retry::default())
    }

    /// Repeats a call until the cluster answers it.
    async fn insist<T, F: Future<Output = Result<T, Error>>>(
        &self,
        state: &str,
        call: impl Fn() -> F,
    ) -> Result<T, Error> {
        loop {
            match call().await {
                Err(error) if error.is_retryable() => self.output.warn(&format!("{state}: {error}")),
                answer => return answer,
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn look_at_arrival(&mut self) -> Result<Seen, CommandError> {
        let Some(watch) = &mut self.watch else { return Ok(Seen::Everywhere) };
        let judged = match watch.look(self.client).await {
            Ok(judged) => judged,
            Err(error) => return self.unanswered(error),
        };
        if judged.obstacle.is_some() && judged.obstacle != self.obstacle {
            judged.obstacle.iter().for_each(|it| self.output.note(&format!("still waiting: {it}")));
        }
        self.obstacle = judged.obstacle;
        Ok(match judged.result {
            _ if !judged.is_final => Seen::Unsettled,
            Ok(line) => {
                self.output.note(&line);
                self.watch = None;
                Seen::Everywhere
            }
            Err(error) if judged.is_rejected => return Err(error.about(UNCHECKED)),
            // Another write has ended the rollout. If that has kept the share, the newest version brings it.
            Err(_) => {
                *watch = Watch::new(&self.ramp.environment, self.flag.version, Goal::Done);
                Seen::Unsettled
            }
        })
    }

    fn unanswered(&mut self, error: Error) -> Result<Seen, CommandError> {
        if !error.is_retryable() {
            return Err(CommandError::from(error).about(UNCHECKED));
        }
        self.note(&format!("still waiting: {error}"));
        Ok(Seen::Unsettled)
    }

    fn tell(&mut self, written: WriteResponse) {
        let version = written.newest_version;
        let rollout = written.schedule.map(|schedule| format!("; {}", schedule.text)).unwrap_or_default();
        for consequence in written.consequences {
            self.note(format!("{} (version {version}){rollout}", consequence.description).trim_start());
        }
        for warning in written.warnings {
            self.note(&findings::line(&warning.into()));
        }
    }
}

impl Launch for OnCluster<'_> {
    async fn look(&mut self) -> Result<Seen, CommandError> {
        match self.flag.in_version(self.client, &self.ramp.environment, 0).await {
            Ok(flag) if flag.version < self.flag.version => Ok(Seen::Unsettled),
            Ok(flag) if flag.content != self.flag.content => {
                self.foreign_stop = flag.stop;
                Ok(Seen::Changed)
            }
            Ok(flag) => {
                self.flag = flag;
                self.look_at_arrival().await
            }
            Err(Error::NotFound { .. }) => Ok(Seen::Changed),
            Err(error) => self.unanswered(error),
        }
    }

    async fn check(&mut self, share: f64) -> Verdict {
        let share = share.to_string();
        let arguments = [&share, &self.flag.name].map(OsStr::new);
        let limit = self.ramp.run_timeout;
        Verdict::of(shell::run("ramp", self.command, &["{share}", "{flag}"], &arguments, limit).await, limit)
    }

    async fn raise(&mut self, share: f64) -> Result<Step, CommandError> {
        const UNKNOWN: &str = "the outcome of the step is not known yet";
        let client = self.client;
        let version = match client.write(self.step_request(share)?).await {
            Ok(written) => {
                let version = written.newest_version;
                self.tell(written);
                version
            }
            // Settled, and not repeated, because its check would be old when the cluster is back.
            Err(Error::Unknown { request_id, message }) => {
                match self.insist(UNKNOWN, || client.outcome(&request_id, true)).await? {
                    Outcome::Done { version, .. } => version,
                    Outcome::Undecided { .. } | Outcome::Refused { .. } | Outcome::Abandoned => {
                        return Ok(Step::NotMade(message));
                    }
                }
            }
            Err(Error::Refused { reason, .. }) if reason == reason::ROLLOUT_RUNNING => {
                return Ok(Step::NotMade("another rollout is running".to_owned()));
            }
            Err(error) if error.is_retryable() || is_conflict(&error) => {
                return Ok(Step::NotMade(error.to_string()));
            }
            Err(error) => {
                return Err(CommandError::from(error).about(&format!("the step to {share} % is refused")));
            }
        };
        let at = &self.ramp.environment;
        self.flag = self.insist(UNKNOWN, || self.flag.in_version(client, at, version)).await?;
        self.watch = Some(Watch::new(at, version, Goal::Done));
        Ok(Step::Made)
    }

    async fn stop(&mut self, reason: &str) -> Result<(), CommandError> {
        let state = format!("NOT STOPPED, although {reason}");
        let mut request = self.stop_request(reason);
        let written = loop {
            // One id for all attempts, so that a late one cannot undo a resume. A refusal uses it up.
            request.request_id = Uuid::new_v4().to_string();
            match self.insist(&state, || self.client.write(request.clone())).await {
                Ok(written) => break written,
                Err(error) if is_conflict(&error) => self.output.warn(&format!("{state}: {error}")),
                Err(error) => return Err(CommandError::from(error).about(&state)),
            }
            sleep(LOOK_INTERVAL).await;
        };
        let version = written.release.as_ref().map_or(written.newest_version, |release| release.version);
        self.tell(written);
        TakeBack::of_stop(self.client, &self.ramp.environment, version).await.note(self.output);
        Ok(())
    }

    fn note(&mut self, text: &str) {
        if self.last_note != text {
            self.output.note(&clean(text));
            text.clone_into(&mut self.last_note);
        }
    }
}

pub(super) fn is_staged(written: &WriteResponse) -> bool {
    written.queued.is_some() || written.schedule.as_ref().is_some_and(|schedule| schedule.blocks_for_ms > 0)
}

fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::Refused { reason, .. } if CONFLICTS.contains(&reason.as_str()))
}
