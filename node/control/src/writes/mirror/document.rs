//! Decides what becomes of a mirror's document: it is released, it changes nothing, or it is held and only its
//! switches pass.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_flags::findings::rule;
use meridian_flags::formats;
use meridian_flags::harmless::is_safe_when_off;
use meridian_flags::objects::{Connection, Index, Object};
use meridian_flags::pins::is_switched_here;
use meridian_flags::stops::{abandonment, is_inverted, is_running_experiment};
use meridian_model::facts::Origin;
use meridian_model::mirror::Mirror;
use meridian_model::pin::Numbered;
use meridian_model::published::{Publication, Published, flag_hash};
use meridian_model::queue::ObjectChange;
use meridian_model::{Document, Format, Refusal, Shown};
use meridian_proto::formats::without_byte_order_mark;

use super::take_back::propose_take_back;
use super::{State, SyncStatus, propose_everywhere};
use crate::writes::documents::Documents;
use crate::writes::log::Log;
use crate::writes::pins::PinCheck;
use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::publish::propose_publish;
use crate::writes::schemas;
use crate::writes::validation::{Valid, id_lists, validate};
use crate::writes::{NamedChange, Objection, Write, WriteError, approvals, judge, queue};

/// Longer than a replica of the source lags. A source that stays older was restored, and its kill switches must work.
const OLDER_PATIENCE: Duration = Duration::from_secs(600);

/// A small project may lose this many objects at once, although they are more than half.
const MAX_FREE_REMOVALS: usize = 3;

/// After this many releases in an hour, a document waits a minute. The 1,000 kept releases then last 16 hours, even if
/// the source changes at each sync.
const RELEASES_PER_HOUR: usize = 60;
const MINUTE_MS: u64 = 60_000;

/// A source's document.
pub(super) enum Sent {
    Valid(Valid, Arc<Index>),
    /// It has an index if it is JSON.
    Invalid(SyncStatus, Option<Arc<Index>>),
}

pub(super) async fn read_sent(
    log: &Log<'_>,
    documents: &Documents<'_>,
    format: Format,
    content: &Bytes,
) -> Result<Sent, WriteError> {
    let hold = match validate(log, documents, format, content).await {
        Ok(valid) => {
            return Ok(match documents.index(&valid.document).await? {
                Ok(index) => Sent::Valid(valid, index),
                Err(too_many) => Sent::Invalid(SyncStatus::new(State::Held, too_many), None),
            });
        }
        Err(error) => hold_for(log.write, error)?,
    };
    let content = content.slice_ref(without_byte_order_mark(content));
    let index = documents.run(move || {
        let is_json = formats::check(Format::Json, &content).is_accepted();
        Ok(is_json.then(|| formats::index(format, content).ok()).flatten())
    });
    Ok(Sent::Invalid(hold, index.await?.map(Arc::new)))
}

pub(super) async fn propose_mirrored(
    attempt: &Attempt<'_>,
    mirror: &Mirror,
    sent: &Sent,
    has_space: bool,
) -> Result<Proposal, WriteError> {
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    let current = directory.find_environment(at)?.head;
    if let Some(expected) = options.expect_version.filter(|expected| *expected != current) {
        return Err(Refusal::VersionConflict { environment: at.to_string(), current, expected }.into());
    }
    let index = match sent {
        Sent::Valid(_, index) | Sent::Invalid(_, Some(index)) => index,
        Sent::Invalid(hold, None) => return Ok(Proposal::nothing(directory, at).held(hold.clone())),
    };
    let served = attempt.documents.served_indexes(directory).await?;
    let mut switches = switches(index, &served, &attempt.pins().all());
    // One switch that needs an approval must not hold the others back.
    if directory.needs_approvals(at) && approvals::exemption(attempt).is_none() {
        let is_safe =
            |name: &str| served.iter().all(|it| it.get(name).is_none() || is_safe_when_off(it, &name.into()));
        switches.retain(|named| named.change.switch() == Some(false) && is_safe(&named.name));
    }
    let order = index.order();
    if order.is_some_and(|order| order < mirror.order) {
        // An upgrade of Unleash can lower its revision. The pins stay, because this may also be a replica that lags.
        if let Sent::Valid(valid, _) = sent
            && switches.is_empty()
            && matches!(compare(attempt, &valid.document).await, Ok(Compared::Same(_)))
        {
            return Ok(Proposal::nothing(directory, at));
        }
        let text = format!(
            "the source gives an older document than before: if it was restored, run `meridian mirror resume {at}`"
        );
        let is_restored = attempt.syncs.lasted(at, State::Older) >= OLDER_PATIENCE;
        let switches = if is_restored { switches } else { Vec::new() };
        return Ok(propose_switches(attempt, switches).await?.held(SyncStatus::new(State::Older, text)));
    }
    let is_staged = directory.policy_of(at).is_some_and(|(_, policy)| policy.has_stages());
    let taken = match sent {
        Sent::Invalid(hold, _) => Err(hold.clone()),
        Sent::Valid(..) if !has_space => Err(SyncStatus::new(
            State::Held,
            "the voters' disks have space only for emergency changes, such as disabling a flag: see `meridian doctor`",
        )),
        // The stages would delay them.
        Sent::Valid(..) if is_staged && !switches.is_empty() => {
            Err(SyncStatus::new(State::Waiting, "switches go first"))
        }
        Sent::Valid(valid, _) => match propose_whole(attempt, valid, index, &served).await {
            Ok(taken) => taken,
            Err(error) => Err(hold_for(attempt.write, error)?),
        },
    };
    let mut proposal = match taken {
        Ok(proposal) => proposal,
        Err(hold) => propose_switches(attempt, switches).await?.held(hold),
    };
    if proposal.receipt.hold.is_some() {
        switch_off_under_stops(attempt, index, &mut proposal);
    }
    let has_stop = directory.pins(at).any(|(_, pin)| pin.stop.is_some());
    attempt.syncs.set_source(at, has_stop.then(|| index.clone()));
    if let Some(facts) = &mut proposal.facts {
        facts.order = order;
    }
    Ok(proposal)
}

async fn propose_whole(
    attempt: &Attempt<'_>,
    valid: &Valid,
    sent: &Index,
    served: &[Arc<Index>],
) -> Result<Result<Proposal, SyncStatus>, WriteError> {
    let wanted = match compare(attempt, &valid.document).await? {
        Compared::Same(unchanged) => return Ok(Ok(*unchanged)),
        Compared::Differs(wanted) => wanted,
    };
    if let Some(take_back) = Box::pin(propose_take_back(attempt, &wanted)).await? {
        return Ok(Ok(take_back));
    }
    let newest = served.last().map(Arc::as_ref);
    let hold = hold_removal(attempt, sent, newest);
    let hold = hold.or_else(|| wait_for_lists(attempt, sent, newest));
    match hold.or_else(|| wait_for_turn(attempt)) {
        Some(hold) => Ok(Err(hold)),
        None => {
            let mut proposal = propose_publish(attempt, valid).await?;
            Box::pin(schemas::remove_inherited(attempt, &mut proposal)).await?;
            Ok(judge(attempt, &mut proposal).await?.map_or(Ok(proposal), Err))
        }
    }
}

/// A source's document beside the newest release, once the pins are kept. Layout and order do not count.
enum Compared {
    Same(Box<Proposal>),
    /// With the pins kept.
    Differs(Document),
}

async fn compare(attempt: &Attempt<'_>, document: &Document) -> Result<Compared, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let mut pin_check = PinCheck::new(pins.facts(Origin::Mirror), directory, at);
    pins.check_publish(document, &mut pin_check).await?;
    let met = pins.met(&pin_check);
    judge::refuse(attempt.write, Vec::from_iter(judge::pinned(attempt.write, &met, false)))?;
    let changed = pin_check.facts.changed.as_ref();
    // After a restore, clients may hold lost versions, which only a new version replaces.
    if changed.is_none_or(|changed| changed.total > 0) || directory.find_environment(at)?.is_cut() {
        return Ok(Compared::Differs(pin_check.kept.unwrap_or_else(|| document.clone())));
    }
    // An abort would need the pins that the running rollout makes needless.
    if directory.running_rollout(at).is_some() {
        pin_check.ruling.leave_pins();
    }
    let mut proposal = Proposal::nothing(directory, at);
    proposal.facts = Some(pins.record(pin_check, &mut proposal.receipt));
    Ok(Compared::Same(Box::new(proposal)))
}

/// Holds under every policy, because a broken source often looks like an empty one.
fn hold_removal(attempt: &Attempt<'_>, sent: &Index, newest: Option<&Index>) -> Option<SyncStatus> {
    let Write { at, options, .. } = attempt.write;
    let pinned: BTreeSet<_> = attempt.directory.listed_pins(at).map(|pin| &pin.id).collect();
    let before = newest.map_or(&[][..], Index::objects);
    // The source never had an object that was added by hand.
    let is_gone = |object: &&Object| sent.get(&object.id).is_none() && !pinned.contains(&object.id);
    let gone = before.iter().filter(is_gone).count();
    let is_filled = |objects: &[Object]| objects.iter().any(|object| object.of_type.is_evaluated());
    let problem = if !is_filled(sent.objects()) && (newest.is_none() || is_filled(before)) {
        "the source has no flags".to_owned()
    } else if gone > MAX_FREE_REMOVALS.max(before.len() / 2) {
        format!("{gone} of {} objects are gone at the source", before.len())
    } else {
        return None;
    };
    (!options.accepted.has(rule::CHANGE_REMOVED))
        .then(|| held_until_accepted(attempt.write, &problem, "removed"))
}

/// SDKs take a missing list as empty, so "not in this list" would pass all users.
fn wait_for_lists(attempt: &Attempt<'_>, sent: &Index, newest: Option<&Index>) -> Option<SyncStatus> {
    attempt.write.options.mirror.filter(|mirror| mirror.lists_pending)?;
    let lists = id_lists(attempt.write, attempt.directory);
    let mut named = sent.references().iter().filter(|reference| reference.connection == Connection::List);
    let missing = named.find(|reference| {
        !lists.iter().any(|list| Some(list.as_str()) == reference.to.strip_prefix("list/"))
            && newest.is_none_or(|newest| newest.references_to(&reference.to).next().is_none())
    })?;
    Some(SyncStatus::new(State::Waiting, format_args!("the document waits for {}", Shown(&missing.to))))
}

fn wait_for_turn(attempt: &Attempt<'_>) -> Option<SyncStatus> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let is_within = |back: usize, span_ms: u64| {
        let release = directory.releases(at, 0..u64::MAX).nth_back(back);
        release.is_some_and(|release| attempt.now_ms.abs_diff(release.time_ms) < span_ms)
    };
    let text = match directory.running_rollout(at) {
        Some(running) => format!("the document waits for the rollout of version {}", running.version),
        None if queue::is_due(directory, at) => "the queued changes go first".to_owned(),
        None if is_within(0, MINUTE_MS) && is_within(RELEASES_PER_HOUR - 1, 60 * MINUTE_MS) => {
            format!("the document waits a minute, because the last hour had {RELEASES_PER_HOUR} versions")
        }
        None => return None,
    };
    Some(SyncStatus::new(State::Waiting, text))
}

async fn propose_switches(attempt: &Attempt<'_>, changes: Vec<NamedChange>) -> Result<Proposal, WriteError> {
    if changes.is_empty() {
        return Ok(Proposal::nothing(attempt.directory, &attempt.write.at));
    }
    let is_off = changes.iter().all(|named| named.change.switch() != Some(true));
    let reason = if is_off { "off at the source" } else { "switched at the source" };
    Ok(Proposal { follows_switch_off: is_off, ..propose_everywhere(attempt, changes, reason).await? })
}

/// A stop hides the source's switch, so the switch goes into the stop while the document waits.
fn switch_off_under_stops(attempt: &Attempt<'_>, sent: &Index, proposal: &mut Proposal) {
    let pins = attempt.pins();
    let at = &attempt.write.at;
    let settled = attempt.directory.running_rollout(at).and(Some(Published::Off));
    for (id, published) in pins.published_at(attempt.directory.head(at)) {
        if published == Published::On && sent.get(&id).is_some_and(|object| object.enabled == Some(false)) {
            let off = Publication { flag: flag_hash(&id), settled, newest: Published::Off };
            // Of two publications of one flag, the later one counts.
            proposal.facts.get_or_insert_with(|| pins.facts(Origin::Mirror)).publications.push(off);
        }
    }
}

/// The hold for a proposal that has objections.
pub(super) async fn judge(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<Option<SyncStatus>, WriteError> {
    let objections = judge::objections(attempt, proposal).await?;
    judge::refuse(attempt.write, objections).err().map(|error| hold_for(attempt.write, error)).transpose()
}

/// Turns a refusal into a hold. Other errors say nothing about the document.
fn hold_for(write: &Write, error: WriteError) -> Result<SyncStatus, WriteError> {
    let at = &write.at;
    let first = if let WriteError::Objections(objections) = &error { objections.first() } else { None };
    Ok(match first {
        Some(unaccepted @ Objection::Unaccepted { .. }) => {
            held_until_accepted(write, &error.to_string(), &unaccepted.names().join(","))
        }
        Some(Objection::Pinned { .. }) => SyncStatus::new(
            State::Held,
            format_args!("{error}; the source's document is invalid with that: see `meridian pin list {at}`"),
        ),
        _ if error.is_refusal() => SyncStatus::new(State::Held, error),
        _ => return Err(error),
    })
}

fn held_until_accepted(write: &Write, problem: &str, checks: &str) -> SyncStatus {
    let command = format!("meridian mirror resume {} --accept {checks}", write.at);
    SyncStatus::new(State::Held, format_args!("{problem}: if that is intended, run `{command}`"))
}

/// The objects that are off at the source, and on in a region. For an object that stops something by being on, both
/// directions are urgent, and an operator's switch goes first.
fn switches(sent: &Index, served: &[Arc<Index>], pins: &[Numbered]) -> Vec<NamedChange> {
    let change = |object: &Object| {
        let is_on = object.enabled?;
        let runs = |index: &Arc<Index>| {
            is_running_experiment(index, &object.id)
                && index.get(&object.id).is_some_and(|it| it.enabled == Some(true))
        };
        if let Some(patch) = abandonment(sent, object)
            && served.iter().any(runs)
        {
            return Some(NamedChange {
                name: object.id.to_string(),
                change: ObjectChange::Merge(patch.into()),
            });
        }
        let states = || served.iter().filter_map(|index| index.get(&object.id)).map(|here| here.enabled);
        if states().all(|state| state != Some(!is_on)) || states().any(|state| state.is_none()) {
            return None;
        }
        let change = if is_inverted(sent, &object.id) {
            if is_switched_here(&object.id, pins) {
                return None;
            }
            ObjectChange::Switch(is_on)
        } else if is_on {
            return None;
        } else if object.is_stopped {
            ObjectChange::Stop(None)
        } else {
            ObjectChange::Switch(false)
        };
        Some(NamedChange { name: object.id.to_string(), change })
    };
    sent.objects().iter().filter_map(change).collect()
}
