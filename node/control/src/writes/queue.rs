//! Queues changes of objects, and releases each step when nothing holds it back any more.

pub(super) mod overtaken;
mod plan;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::formats::change::Accepted;
use meridian_flags::objects::Index;
use meridian_flags::pins::only_stops;
use meridian_flags::pins::{Maker, stop_of};
use meridian_model::bounds::{MAX_QUEUE_BYTES, MAX_QUEUED_CHANGE_BYTES, MAX_QUEUED_CHANGES};
use meridian_model::command::Amendment;
use meridian_model::facts::{ChangedIds, DroppedChange, Facts, Origin};
use meridian_model::issuer::Principal;
use meridian_model::queue::plan::Approval;
use meridian_model::queue::{Intent, ObjectChange, QueuedChange, QueuedObject, ticket};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Mutation, Refusal, RequestId, Shown, Version};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::View;
use uuid::Uuid;

use self::overtaken::value_digests;
pub(crate) use self::plan::after_each;
use super::attempt::{Attempt, Prepared};
use super::error::as_argument;
use super::objects::message::what_was_done;
use super::objects::{Derived, preview};
use super::pipeline::Job;
use super::{
    Author, Conflict, Effect, Mode, NamedChange, Options, Pace, Queued, Receipt, Sender, What, Write,
    WriteError, Writes,
};

/// The actor in the audit log, and the author of the release.
const ACTOR: &str = "queue";

const ROUND_INTERVAL: Duration = Duration::from_millis(250);

/// For checking a full queue of a large document. The next round begins anew.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);

/// The part of a message that names the objects of one queued change.
const MAX_NAMED_BYTES: usize = 256;

type Numbered = (u64, Arc<QueuedChange>);

/// What the leader finds about a queued change that is due.
enum Verdict {
    Fits,
    GoesFirst,
    /// With the reason.
    Dropped(String),
}

/// `receipt` describes the change as it would be made on the newest document. `drops` are the changes that it overtakes.
pub(super) async fn enqueue(
    attempt: &Attempt<'_>,
    derived: &Derived,
    drops: Vec<DroppedChange>,
    mut receipt: Receipt,
) -> Result<Prepared, WriteError> {
    let directory = attempt.directory;
    let Write { at, id, options, .. } = attempt.write;
    let Author::Operator(operator) = &attempt.sender.author else { return Err(Refusal::Stale.into()) };
    let Derived { draft, ids, changes, .. } = derived;
    let digests = value_digests(draft.newest.old.clone(), ids.clone()).await?;
    let objects = ids.iter().zip(changes).zip(digests).map(|((id, change), digest)| QueuedObject {
        id: id.clone(),
        digest,
        change: change.clone(),
    });
    let change = QueuedChange {
        ticket: ticket(*id),
        token: *operator.hash(),
        by: attempt.sender.author.name(),
        principal: attempt.sender.author.principal(),
        objects: objects.collect(),
        message: options.message.clone(),
        overrides: options.overrides(),
        time_ms: 0,
        is_paused: false,
        plan: plan::plan(attempt, derived).await?,
        halt: None,
    };
    if change.size_bytes() > MAX_QUEUED_CHANGE_BYTES {
        return Err(WriteError::Invalid(format!(
            "the change takes {} bytes, and a queued one may take {MAX_QUEUED_CHANGE_BYTES}: merge single fields, \
                 split it, or wait with `meridian rollout wait {at}`",
            change.size_bytes()
        )));
    }
    let queue = directory.queue(at).filter(|(number, _)| drops.iter().all(|it| it.number != *number));
    let queue: Vec<_> = queue.map(|(_, other)| &**other).collect();
    if let Some(problem) = why_full(&queue, &change) {
        return Err(Conflict::QueueFull { at: at.clone(), problem }.into());
    }
    let place = place_in_queue(attempt.write, directory);
    receipt.effect = Effect::Queued(Queued { others: queue.len(), ..place });
    receipt.entry = Some((0, Arc::new(change.clone())));
    let amendment = Amendment::Enqueue(Box::new(change));
    let mutation =
        Some(Mutation::Amend { environment: at.clone(), amendment, reason: options.reason.clone() });
    Ok(Prepared { mutation, facts: Some(Facts { drops, ..attempt.pins().facts(Origin::Queue) }), receipt })
}

fn why_full(queue: &[&QueuedChange], change: &QueuedChange) -> Option<String> {
    if queue.len() >= MAX_QUEUED_CHANGES {
        return Some(format!("holds its {MAX_QUEUED_CHANGES} changes"));
    }
    // Long waits leave space for the changes that only wait for a rollout.
    let planned: Vec<_> = queue.iter().copied().chain([change]).filter(|it| !it.plan.is_plain()).collect();
    let planned_bytes: usize = planned.iter().map(|it| it.size_bytes()).sum();
    if !change.plan.is_plain()
        && (planned.len() > MAX_QUEUED_CHANGES / 4 * 3 || planned_bytes > MAX_QUEUE_BYTES / 4 * 3)
    {
        return Some(format!(
            "holds as many requests, schedules and ramps as it can, namely {}",
            planned.len() - 1
        ));
    }
    let queued_bytes: usize = queue.iter().map(|other| other.size_bytes()).sum();
    (queued_bytes + change.size_bytes() > MAX_QUEUE_BYTES)
        .then(|| format!("holds {queued_bytes} of its {MAX_QUEUE_BYTES} bytes"))
}

pub(super) fn place_in_queue(write: &Write, directory: &Directory) -> Queued {
    let Write { at, id, .. } = write;
    let running = directory.running_rollout(at);
    Queued {
        behind: directory.last_rollout(at).map_or(0, |rollout| rollout.version),
        others: directory.queue(at).filter(|(_, change)| change.ticket != ticket(*id)).count(),
        begins_in_s: running.filter(|it| !it.waits_for_operator()).map(|it| it.left_s(directory.ticks())),
        ticket: ticket(*id),
    }
}

/// The entry that a write has made, with its number.
pub(super) fn entry_of(write: &Write, directory: &Directory) -> Option<Numbered> {
    let found = directory.queue(&write.at).find(|(_, change)| change.ticket == ticket(write.id));
    found.map(|(number, change)| (number, change.clone()))
}

/// An object has one queued change, because a second one was made without seeing the first. A closing step allows corrections.
pub(super) fn must_not_be_queued(attempt: &Attempt<'_>, derived: &Derived) -> Result<(), WriteError> {
    let at = &attempt.write.at;
    for (_, change) in attempt.directory.queue(at).filter(|(_, change)| !change.plan.is_closing()) {
        if let Some(object) = change.objects.iter().find(|object| derived.ids.contains(&object.id)) {
            let problem = format!(
                "has a change in the queue, by {}: wait for it, or drop it with `meridian queue remove {at} {}`",
                change.by,
                as_argument(&object.id)
            );
            return Err(Conflict::Objects(vec![(object.id.clone(), problem)]).into());
        }
    }
    Ok(())
}

/// A stop or a switch to off drops the queued changes of its flag, because one of them could switch it on.
pub(super) fn overtake(
    attempt: &Attempt<'_>,
    derived: &Derived,
    receipt: &mut Receipt,
) -> Vec<DroppedChange> {
    let Write { at, options, .. } = attempt.write;
    let intents: BTreeMap<_, _> =
        derived.ids.iter().zip(derived.changes.iter().map(ObjectChange::intent)).collect();
    // An alert repeats its stop while the flag's correction waits. That correction cannot undo the stop.
    let repeated = if options.is_automatic && derived.draft.changed.is_empty() {
        only_stops(&attempt.pins().all())
    } else {
        Vec::new()
    };
    let is_in_the_way = |object: &&QueuedObject| {
        matches!(intents.get(&object.id), Some(Intent::Off | Intent::Stop))
            && (matches!(object.change.intent(), Intent::Resume | Intent::On)
                || stop_of(&repeated, &object.id).is_none())
    };
    let mut drops = Vec::new();
    for (number, change) in
        attempt.directory.queue(at).filter(|(_, change)| !change.only_stops() && !change.plan.is_closing())
    {
        if let Some(QueuedObject { id, .. }) = change.objects.iter().find(is_in_the_way) {
            let text = format!("the change of {} that {} has queued is dropped", Shown(id), change.by);
            receipt.warnings.push(Finding::warning(rule::QUEUE_DROPPED, text).at(id));
            let mut why = format!("{} switched {} off", attempt.sender.author.name(), Shown(id));
            if !attempt.write.options.reason.is_empty() {
                why = format!("{why}: {}", attempt.write.options.reason);
            }
            drops.push(DroppedChange { number, why });
        }
    }
    drops
}

pub(super) fn is_due(directory: &Directory, at: &EnvironmentRef) -> bool {
    due_changes(directory, at).next().is_some()
}

fn due_changes<'a>(
    directory: &'a Directory,
    at: &'a EnvironmentRef,
) -> impl Iterator<Item = (u64, &'a Arc<QueuedChange>)> {
    let is_free = directory.running_rollout(at).is_none() && !directory.is_locked(at);
    directory.queue(at).filter(move |(_, change)| is_free && directory.wait_of(change).is_none())
}

/// A staged write waits for a queue that is due, because it would hold that up for another rollout.
pub(super) fn let_queue_go_first(attempt: &Attempt<'_>) -> Result<(), WriteError> {
    let at = &attempt.write.at;
    let is_operator = matches!(attempt.sender.author, Author::Operator(_));
    if is_operator && attempt.write.options.mode == Mode::Commit && is_due(attempt.directory, at) {
        return Err(WriteError::Busy(format!(
            "the queued changes of {at} go first: see `meridian queue list {at}`"
        )));
    }
    Ok(())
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

/// What a queued change does, and its message: `flag/banner on: winter sale`.
pub(crate) fn describe(change: &QueuedChange) -> String {
    let Some(ramp) = &change.plan.ramp else { return with_message(done_to(&change.objects), change) };
    let mut shares: Vec<_> =
        ramp.shares.iter().skip(1).map(|share| (f64::from(*share) / 100.0).to_string()).collect();
    shares.dedup();
    let id = change.objects.first().map_or("", |object| &object.id);
    with_message(format!("{} ramp {} %", Shown(id), shares.join(", ")), change)
}

/// The part of a release's message for one queued change: `flag/banner on (ann): winter sale`.
pub(super) fn describe_release(change: &QueuedChange) -> String {
    let approval = match &change.plan.approval {
        Approval::Given { by, .. } => format!(", approved by {by}"),
        Approval::NotAsked | Approval::Wanted | Approval::Waived => String::new(),
    };
    with_message(format!("{} (queued by {}{approval})", done_to(&change.objects), change.by), change)
}

/// The pins of a queued change are those of its operator.
pub(super) fn maker(change: &QueuedChange) -> Maker {
    let reason = if change.message.is_empty() { &change.overrides.reason } else { &change.message };
    Maker {
        origin: Origin::Queue,
        is_emergency: false,
        by: change.by.clone(),
        principal: change.principal.clone(),
        reason: reason.clone(),
    }
}

fn done_to<'a>(objects: impl IntoIterator<Item = &'a QueuedObject>) -> String {
    what_was_done(objects.into_iter().map(|object| (&*object.id, &object.change)), MAX_NAMED_BYTES)
}

fn with_message(done: String, change: &QueuedChange) -> String {
    if change.message.is_empty() { done } else { format!("{done}: {}", change.message) }
}
