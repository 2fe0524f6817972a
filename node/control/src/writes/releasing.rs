//! The leader's task that releases each queued step when nothing holds it back any more.

use std::convert::Infallible;
use std::slice::from_ref;
use std::time::Duration;

use meridian_flags::formats::change::Accepted;
use meridian_model::facts::{DroppedChange, Facts, Origin};
use meridian_model::issuer::Principal;
use meridian_model::{EnvironmentRef, Refusal, RequestId, Shown, Version};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::View;
use uuid::Uuid;

use super::pipeline::Job;
use super::queue::{Numbered, due_changes, is_due, is_urgent, overtaken};
use super::steps::named;
use super::{Options, Pace, Sender, What, Write, WriteError, Writes, harmlessness};

/// The actor in the audit log, and the author of the release.
const ACTOR: &str = "queue";

const ROUND_INTERVAL: Duration = Duration::from_millis(250);

/// For checking a full queue of a large document. The next round begins anew.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);

/// What the leader finds about a queued change that is due.
enum Verdict {
    Fits,
    GoesFirst,
    /// With the reason.
    Dropped(String),
}

impl Writes {
    /// The leader's task that releases each step that is due.
    pub(crate) async fn release_queues(&self) -> Infallible {
        let mut ticks = meridian_serve::ticks(ROUND_INTERVAL);
        let mut counted_ms = self.handle().now_ms();
        loop {
            ticks.tick().await;
            if self.handle().check_leader().is_err() {
                continue;
            }
            let view = self.handle().catalog().view();
            let directory = &view.directory;
            let queues = directory.queues();
            counted_ms = self.0.interventions.count_halts(directory, &queues, counted_ms);
            for at in &queues {
                if is_due(directory, at)
                    && let Err(error) = self.release_queue(at).await
                {
                    tracing::warn!(environment = %at, %error, "the queue was not released in this round");
                }
            }
        }
    }

    /// Holds no turn while it checks, so that a long queue delays no kill switch.
    async fn release_queue(&self, at: &EnvironmentRef) -> Result<(), WriteError> {
        let sender = Sender::of_cluster(ACTOR, RELEASE_TIMEOUT);
        self.handle().barrier(RELEASE_TIMEOUT).await?;
        let due = due_changes(&self.handle().catalog().view().directory, at);
        if !due.iter().any(|(_, change)| is_urgent(change)) {
            return self.release(&sender, at, due).await;
        }
        // Each goes alone, and none waits for one that fails.
        let mut result = Ok(());
        for urgent in due {
            result = result.and(self.release(&sender, at, vec![urgent]).await);
        }
        result
    }

    /// Drops those of the changes that no longer fit, and makes one release of as many others as can share it.
    async fn release(
        &self,
        sender: &Sender,
        at: &EnvironmentRef,
        due: Vec<Numbered>,
    ) -> Result<(), WriteError> {
        let view = self.handle().catalog().view();
        let head = view.directory.find_environment(at)?.head;
        let mut fit = Vec::new();
        let mut mitigations = Vec::new();
        let mut drops = Vec::new();
        for entry in
            due.into_iter().filter(|(number, change)| view.directory.queued(at, *number) == Some(change))
        {
            match self.judge(&view, sender, at, &entry).await? {
                Verdict::Fits => fit.push(entry),
                Verdict::GoesFirst => mitigations.push(entry),
                Verdict::Dropped(why) => drops.push(DroppedChange { number: entry.0, why }),
            }
        }
        // Mitigations get a rollout of their own, because a check or an alert may abort one that also has a launch.
        let mut fit = if mitigations.is_empty() { fit } else { mitigations };
        // The log renews one entry in a release, and a release has one pace.
        let goes_alone = |(_, change): &Numbered| !change.plan.later.is_empty() || change.plan.is_now;
        if fit.first().is_some_and(goes_alone) {
            fit.truncate(1);
        } else {
            fit.retain(|it| !goes_alone(it));
        }
        if !drops.is_empty() {
            let write = write_of(at, head, &[]);
            let job = Job::new(&self.0, sender, &write);
            job.log.amend(Facts { drops, ..job.on(&view).pins().facts(Origin::Queue) }).await?;
        }
        let release = async |queued: &[Numbered]| {
            let write = write_of(at, head, queued);
            write.check()?;
            Job::new(&self.0, sender, &write).releasing(queued).run().await.map(drop)
        };
        match &fit[..] {
            [] => Ok(()),
            [_] => release(&fit).await,
            // Changes that fit alone may clash. The others are then checked again after the first.
            [_, ..] => match release(&fit).await {
                Err(error) if error.is_refusal() => release(&fit[..1]).await,
                released => released,
            },
        }
    }

    async fn judge(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
        entry: &Numbered,
    ) -> Result<Verdict, WriteError> {
        let (directory, change) = (&view.directory, &entry.1);
        // A token that has only expired or was rotated has made its change in good standing. The log itself drops the
        // changes of a revoked sign-in, and from state version 9 on those of any token.
        let is_revoked = change.plan.is_plain()
            && !Principal::is_meant_by(&change.principal)
            && self.access().auth.operator(&change.token).is_none()
            && !directory.has_expired(&change.token)
            && !directory.operators().any(|operator| operator.principal() == change.principal);
        if is_revoked {
            return Ok(Verdict::Dropped(format!("the token of {} was revoked", change.by)));
        }
        let head = directory.find_environment(at)?.head;
        let write = write_of(at, head, from_ref(entry));
        let job = Job::new(&self.0, sender, &write).releasing(from_ref(entry));
        if change.basis.is_none()
            && !is_urgent(change)
            && let Ok(newest) = job.documents.index_of(&*directory.find_release(at, head)?).await?
        {
            let queued = change.clone();
            let changed = offload(move || overtaken::changed_object(&queued, &newest)).await;
            if let Some(id) = changed.map_err(|_| WriteError::Interrupted)? {
                return Ok(Verdict::Dropped(format!(
                    "{} has changed since: make the change again",
                    Shown(&id)
                )));
            }
        }
        let attempt = job.on(view);
        match job.check(view).await {
            // The cluster has no capacity for another rollout now, which is not the fault of this change.
            Err(error @ WriteError::Refused(Refusal::LimitReached { .. } | Refusal::ShareReached { .. })) => {
                Err(error)
            }
            Err(error) if error.is_refusal() => {
                Ok(Verdict::Dropped(format!("the leader refuses it now: {}", overtaken::cause(&error))))
            }
            Err(error) => Err(error),
            Ok(checked)
                if change.is_harmless() && harmlessness::of_proposal(&attempt, &checked).await?.is_none() =>
            {
                Ok(Verdict::Dropped(
                    "it was harmless when it was queued, but could now give users something new".to_owned(),
                ))
            }
            Ok(checked) => {
                let goes_first = !is_urgent(change) && attempt.begins_mitigation(checked).await?;
                Ok(if goes_first { Verdict::GoesFirst } else { Verdict::Fits })
            }
        }
    }
}

/// One write with all of these changes. It is refused if one of their objects changes after `head`.
pub(super) fn write_of(at: &EnvironmentRef, head: Version, queued: &[Numbered]) -> Write {
    let changes: Vec<_> = queued.iter().map(|(_, change)| change).collect();
    let is_closing = changes.iter().any(|change| change.plan.is_closing());
    let mut accepted: Vec<_> =
        changes.iter().flat_map(|change| change.overrides.accepted.iter().cloned()).collect();
    accepted.sort_unstable();
    accepted.dedup();
    let pace = if changes.iter().any(|change| change.plan.is_now) {
        Pace::Now
    } else if is_closing {
        Pace::Unstaged
    } else {
        Pace::Policy
    };
    let options = Options {
        based_on: Some(head),
        pace,
        accepted: Accepted(accepted),
        again: is_closing || changes.iter().any(|change| change.overrides.again),
        // The audit has the reason of each change from when it was queued.
        reason: match changes[..] {
            [only] => only.overrides.reason.clone(),
            _ => String::new(),
        },
        ..Options::default()
    };
    let what =
        What::Objects { changes: changes.iter().flat_map(|change| named(change)).collect(), format: None };
    Write { at: at.clone(), id: RequestId(Uuid::new_v4().into_bytes()), what, options }
}
