//! The leader's task that releases each queued step when nothing holds it back any more, and the previews of such steps.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_flags::formats::change::Accepted;
use meridian_flags::objects::Index;
use meridian_model::facts::{ChangedIds, DroppedChange, Facts, Origin};
use meridian_model::issuer::Principal;
use meridian_model::queue::QueuedChange;
use meridian_model::queue::plan::Approval;
use meridian_model::{EnvironmentRef, Refusal, RequestId, Shown, Version};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::View;
use uuid::Uuid;

use super::objects::preview;
use super::pipeline::Job;
use super::queue::{Numbered, due_changes, is_due, overtaken};
use super::{Mode, NamedChange, Options, Pace, Receipt, Sender, What, Write, WriteError, Writes};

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
        let mut compared = BTreeMap::new();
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
            compared.retain(|at, _| queues.contains(at));
            for at in &queues {
                let seen = (directory.head(at), directory.pinning(at).map(|pinning| pinning.counter));
                if compared.get(at) != Some(&seen) && self.drop_overtaken(&view, at).await.is_ok() {
                    compared.insert(at.clone(), seen);
                }
                if is_due(directory, at)
                    && let Err(error) = self.release_queue(at).await
                {
                    tracing::warn!(environment = %at, %error, "the queue was not released in this round");
                }
            }
        }
    }

    async fn drop_overtaken(&self, view: &View, at: &EnvironmentRef) -> Result<(), WriteError> {
        if overtaken::watched(&view.directory, at).next().is_none() {
            return Ok(());
        }
        let sender = Sender::of_cluster(ACTOR, RELEASE_TIMEOUT);
        let newest = view.directory.find_release(at, view.directory.head(at))?;
        let write = write_of(at, newest.version, &[]);
        let job = Job::new(&self.0, &sender, &write);
        let Ok(index) = job.documents.index_of(&newest).await? else { return Ok(()) };
        let found = overtaken::in_document(&view.directory, at, index).await?;
        let drops = found.into_iter().map(|(number, _, id)| DroppedChange {
            number,
            why: format!("{} changed {}", newest.author, Shown(&id)),
        });
        let drops: Vec<_> = drops.collect();
        if drops.is_empty() {
            return Ok(());
        }
        // The log takes the drops only while this version is the newest.
        let changed = Some(ChangedIds::new(newest.version, &[]));
        // A drop of the queue's own raises an alert.
        let is_automatic = matches!(newest.provenance.origin, Some(Origin::Revert | Origin::Mirror));
        let facts = job.on(view).pins().facts(if is_automatic { Origin::Queue } else { Origin::Objects });
        job.log.amend(Facts { drops, changed, ..facts }).await
    }

    /// The newest document with the next step of each of these changes. Any member answers.
    pub(crate) async fn with_next_steps(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
        changes: &[&QueuedChange],
    ) -> Result<Arc<Index>, WriteError> {
        let mut write = write_of(at, view.directory.head(at), changes);
        write.options.mode = Mode::DryRun;
        let job = Job::new(&self.0, sender, &write);
        Ok(preview(&job.on(view), &named_changes(changes)).await?.1)
    }

    /// Describes a queued change as if it were made now. Any member answers.
    pub(crate) async fn preview_queued(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
        change: &QueuedChange,
    ) -> Result<Receipt, WriteError> {
        let mut write = write_of(at, view.directory.head(at), &[change]);
        write.options.mode = Mode::DryRun;
        let job = Job::new(&self.0, sender, &write);
        Ok(preview(&job.on(view), &named_changes(&[change])).await?.0)
    }

    /// Holds no turn while it checks, so that a long queue delays no kill switch.
    async fn release_queue(&self, at: &EnvironmentRef) -> Result<(), WriteError> {
        let sender = Sender::of_cluster(ACTOR, RELEASE_TIMEOUT);
        self.handle().barrier(RELEASE_TIMEOUT).await?;
        let view = self.handle().catalog().view();
        let head = view.directory.find_environment(at)?.head;
        let mut fit = Vec::new();
        let mut mitigations = Vec::new();
        let mut drops = Vec::new();
        for (number, change) in due_changes(&view.directory, at) {
            match self.judge(&view, &sender, at, change).await? {
                Verdict::Fits => fit.push((number, change.clone())),
                Verdict::GoesFirst => mitigations.push((number, change.clone())),
                Verdict::Dropped(why) => drops.push(DroppedChange { number, why }),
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
            let job = Job::new(&self.0, &sender, &write);
            job.log.amend(Facts { drops, ..job.on(&view).pins().facts(Origin::Queue) }).await?;
        }
        let release = async |queued: &[Numbered]| {
            let write = write_of(at, head, &queued.iter().map(|(_, change)| &**change).collect::<Vec<_>>());
            write.check()?;
            Job::new(&self.0, &sender, &write).releasing(queued).run().await.map(drop)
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
        change: &QueuedChange,
    ) -> Result<Verdict, WriteError> {
        let directory = &view.directory;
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
        let write = write_of(at, head, &[change]);
        let job = Job::new(&self.0, sender, &write);
        // A stop takes nothing from the document on which it was made.
        if !change.only_stops()
            && !change.plan.is_closing()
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
        match job.check(view).await {
            // The cluster has no capacity for another rollout now, which is not the fault of this change.
            Err(error @ WriteError::Refused(Refusal::LimitReached { .. } | Refusal::ShareReached { .. })) => {
                Err(error)
            }
            Err(error) if error.is_refusal() => {
                Ok(Verdict::Dropped(format!("the leader refuses it now: {error}")))
            }
            checked => {
                let goes_first = job.on(view).begins_mitigation(checked?).await?;
                Ok(if goes_first { Verdict::GoesFirst } else { Verdict::Fits })
            }
        }
    }
}

/// One write with all of these changes. It is refused if one of their objects changes after `head`.
fn write_of(at: &EnvironmentRef, head: Version, changes: &[&QueuedChange]) -> Write {
    let mut accepted: Vec<_> =
        changes.iter().flat_map(|change| change.overrides.accepted.iter().cloned()).collect();
    accepted.sort_unstable();
    accepted.dedup();
    let options = Options {
        based_on: Some(head),
        is_approved: changes
            .iter()
            .all(|change| change.plan.approval != Approval::NotAsked || change.plan.steps_done > 0),
        pace: if changes.iter().any(|change| change.plan.is_now) { Pace::Now } else { Pace::Policy },
        accepted: Accepted(accepted),
        again: changes.iter().any(|change| change.overrides.again),
        // The audit has the reason of each change from when it was queued.
        reason: match changes {
            [only] => only.overrides.reason.clone(),
            _ => String::new(),
        },
        ..Options::default()
    };
    let what = What::Objects { changes: named_changes(changes), format: None };
    Write { at: at.clone(), id: RequestId(Uuid::new_v4().into_bytes()), what, options }
}

fn named_changes(changes: &[&QueuedChange]) -> Vec<NamedChange> {
    let objects = changes.iter().flat_map(|change| &change.objects);
    objects.map(|object| NamedChange { name: object.id.to_string(), change: object.change.clone() }).collect()
}
