//! Holds a write against the pins of its environment, makes its own pins, and words the warnings about both.
//!
//! The rules are in [`meridian_model::pin`]. A document that cannot be read or indexed gives a warning, and never stops
//! an emergency change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::bounds::MAX_PINS;
use meridian_model::facts::{ChangedIds, Facts, Origin, Seen};
use meridian_model::formats::{Finding, Severity, rule};
use meridian_model::objects::{self, Change, Id, Index, Shown, changed_ids};
use meridian_model::pin::{Cause, Effect, Maker, Met, NewPins, Pin, Step, Writer, names};
use meridian_model::state::Directory;
use meridian_model::{Document, EnvironmentRef, Version};
use meridian_replication::failpoint::planted;

use super::error::as_argument;
use super::mirror;
use super::pipeline::Job;
use super::validation::run;
use super::{Answer, Mode, Pace, WriteError};

/// Further pins are only counted, so that the answer stays small.
const MAX_WARNINGS: usize = 100;

/// The warnings that a release keeps for a retry.
const MAX_RECORDED_WARNINGS: usize = 8;

/// What is kept can meet another pin: the switch may give an object that was taken back, and the settled object may have
/// the switch on.
const KEEP_ROUNDS: usize = 3;

pub(super) type Pins = Vec<(u64, Arc<Pin>)>;

/// What a write does to pins.
#[derive(Default)]
pub(super) struct Verdict {
    /// `None` below state version 4, which has no pins.
    pub(super) facts: Option<Facts>,
    pub(super) met: Vec<Met>,
    pub(super) new: NewPins,
    /// The document with the pinned switches and objects in it.
    pub(super) kept: Option<Document>,
    /// Nothing but what is kept tells the document from the newest one.
    pub(super) is_all_kept: bool,
    /// The documents could not be compared.
    pub(super) is_unchecked: bool,
    /// The objects that the write would switch on, and that a mirror keeps off.
    pub(super) off_at_source: Vec<Id>,
}

impl Verdict {
    /// For a write that a pin can stop.
    pub(super) fn new(mut facts: Option<Facts>, directory: &Directory, at: &EnvironmentRef) -> Self {
        if let Some(facts) = facts.as_mut().filter(|_| !planted("pins-unchecked-race")) {
            let counter = directory.pinning(at).map_or(0, |pinning| pinning.counter);
            facts.seen =
                Some(Seen { counter, rollout: directory.running_rollout(at).map(|running| running.version) });
        }
        Self { facts, ..Self::default() }
    }

    pub(super) fn is_stopped_by_take_back(&self) -> bool {
        self.met.iter().any(|met| met.effect == Effect::Stops && met.pin.cause == Cause::TakenBack)
    }

    /// Whether the operator has named all that a take-back took, which is as good as `again`.
    pub(super) fn lifts_take_back(&self) -> bool {
        let mut returning = self
            .met
            .iter()
            .filter(|met| met.pin.cause == Cause::TakenBack && met.effect != Effect::Adopted)
            .peekable();
        returning.peek().is_some() && returning.all(|met| met.effect == Effect::Overridden)
    }
}

/// All that holding a whole document against pins needs, so that it can run off the async threads.
pub(super) struct Meeting {
    pub(super) writer: Writer,
    pub(super) pins: Pins,
    /// Puts the pinned state into the document, instead of being stopped.
    pub(super) keeps: bool,
    /// The cause of the pins that the write makes, if it makes any.
    pub(super) makes: Option<(Cause, Maker)>,
    pub(super) head: Version,
    pub(super) follows_mirror: bool,
}

impl Job<'_> {
    /// Holds a published document against pins. It costs nothing if there are none, and the write makes none.
    pub(super) async fn meet_pins(
        &self,
        directory: &Directory,
        document: &Document,
        makes: Option<Cause>,
        verdict: &mut Verdict,
    ) -> Result<(), WriteError> {
        let Some(origin) = verdict.facts.as_ref().map(|facts| facts.origin) else { return Ok(()) };
        let has_pins = directory.pins(&self.write.at).any(|(_, pin)| !pin.is_of_list());
        // Few writes come from sources or under a policy, and their releases are those that operators look into.
        let records_ids = origin.is_source() || directory.policy_of(&self.write.at).is_some();
        if has_pins || makes.is_some() || records_ids {
            let meeting = self.meeting(directory, origin, makes);
            Box::pin(self.meet(directory, meeting, document, verdict)).await?;
        }
        Ok(())
    }

    pub(super) fn meeting(&self, directory: &Directory, origin: Origin, makes: Option<Cause>) -> Meeting {
        Meeting {
            writer: self.writer(directory, origin),
            pins: self.pins(directory),
            keeps: self.write.options.keep_pins,
            makes: makes.map(|cause| (cause, self.maker(origin))),
            head: directory.environment(&self.write.at).map_or(0, |environment| environment.head),
            follows_mirror: directory.follows_mirror(&self.write.at),
        }
    }

    pub(super) async fn meet(
        &self,
        directory: &Directory,
        meeting: Meeting,
        document: &Document,
        verdict: &mut Verdict,
    ) -> Result<(), WriteError> {
        if self.write.options.mode == Mode::Commit {
            self.check_leader()?;
        }
        let Ok(next) = self.index(document).await? else {
            verdict.is_unchecked = meeting.makes.is_some() || !meeting.pins.is_empty();
            return Ok(());
        };
        let served = match self.served_indexes(directory).await {
            Err(WriteError::Read(_) | WriteError::Index(_)) => Vec::new(),
            served => served?,
        };
        let begun = std::mem::take(verdict);
        *verdict = run(self.turn().await?, move || Ok(meeting.hold(&served, next, begun))).await?;
        Ok(())
    }

    pub(super) fn refuse_pinned(&self, verdict: &Verdict) -> Result<(), WriteError> {
        if !self.write.options.keep_pins && (verdict.kept.is_none() || verdict.is_all_kept) {
            self.refuse_off_at_source(&verdict.off_at_source)?;
        }
        let pins = Vec::from_iter(verdict.met.iter().filter(|met| met.effect == Effect::Stops).cloned());
        if pins.is_empty() || self.write.options.mode == Mode::Plan {
            return Ok(());
        }
        Err(WriteError::Pinned { at: self.write.at.clone(), pins })
    }

    /// Puts a verdict into the answer and into the facts for the log.
    pub(super) fn record(
        &self,
        directory: &Directory,
        verdict: Verdict,
        answer: &mut Answer,
    ) -> Option<Facts> {
        let Verdict { facts, met, new, is_unchecked, off_at_source, .. } = verdict;
        let mut facts = facts?;
        let at = &self.write.at;
        let warnings = warnings(at, &met, &facts.principal);
        let undid =
            warnings.iter().filter(|warning| warning.rule == rule::PIN_ENDED).take(MAX_RECORDED_WARNINGS);
        facts.undid = undid.map(|warning| warning.message.clone()).collect();
        facts.ended_pins = met.iter().filter(|met| met.effect.ends_pin()).map(|met| met.number).collect();
        answer.warnings.extend(warnings);
        let is_full = !new.pins.is_empty()
            && directory.pins(at).count() + new.pins.len() > MAX_PINS + facts.ended_pins.len();
        let lacks_pins = is_unchecked || is_full || new.left_out > 0;
        facts.pauses_mirror =
            lacks_pins && directory.follows_mirror(at) && self.write.options.mirror.is_none();
        answer.warnings.extend(mirror::warnings(at, &off_at_source, facts.pauses_mirror).take(MAX_WARNINGS));
        if is_unchecked {
            let text = format!(
                "the documents could not be compared, so this write was not held against pins and made none: look at \
                 `meridian pin list {at}`"
            );
            answer.warnings.push(warning(rule::PIN_UNCHECKED, text));
        }
        if new.left_out > 0 {
            let text =
                format!("{} changed objects get no pin, because one write makes only so many", new.left_out);
            answer.warnings.push(warning(rule::PIN_FULL, text));
        }
        if is_full {
            let text = format!(
                "{at} keeps {MAX_PINS} pins, so its oldest end: remove those that are settled with `meridian pin remove`"
            );
            answer.warnings.push(warning(rule::PIN_FULL, text));
        }
        let unused = self
            .write
            .options
            .over
            .iter()
            .filter(|word| !directory.pins(at).any(|(_, pin)| names(word, &pin.id)));
        answer.warnings.extend(unused.take(MAX_WARNINGS).map(|word| {
            warning(
                rule::PIN_UNUSED,
                format!("{} is not pinned: `meridian pin list {at}` lists the pins", Shown(word)),
            )
        }));
        facts.new_pins = new.pins;
        answer.pins = met;
        Some(facts)
    }

    /// Whether facts are worth a log entry without a release.
    pub(super) fn changes_pins(&self, facts: &Facts) -> bool {
        let source = self.view().directory.pinning(&self.write.at).and_then(|pinning| pinning.source);
        facts.origin.is_source() && source != Some(facts.origin)
            || !facts.new_pins.is_empty()
            || !facts.ended_pins.is_empty()
            || !facts.takes.is_empty()
            || !facts.drops.is_empty()
    }

    pub(super) fn pins(&self, directory: &Directory) -> Pins {
        directory.pins(&self.write.at).map(|(number, pin)| (number, pin.clone())).collect()
    }

    pub(super) fn writer(&self, directory: &Directory, origin: Origin) -> Writer {
        let options = &self.write.options;
        Writer {
            origin,
            principal: self.sender.author.principal(),
            // A program that has fetched the newest version has not decided to undo what is pinned in it.
            based_on: options
                .based_on
                .max(options.expect_version)
                .filter(|_| !self.sender.author.is_policy_only()),
            over: options.over.clone(),
            again: options.again,
            keeps: options.keep_pins,
            pinning: directory.pinning(&self.write.at).cloned().unwrap_or_default(),
        }
    }

    pub(super) fn maker(&self, origin: Origin) -> Maker {
        let options = &self.write.options;
        let texts = [&options.reason, &options.message].into_iter().filter(|text| !text.is_empty());
        // The console has one field for both.
        let texts = texts.take(if options.reason == options.message { 1 } else { 2 });
        Maker {
            origin,
            is_emergency: options.pace == Pace::Now,
            by: self.sender.author.name(),
            principal: self.sender.author.principal(),
            reason: Vec::from_iter(texts.map(String::as_str)).join("; "),
        }
    }
}

impl Meeting {
    /// Blocks. `served` is empty if those documents cannot be compared.
    fn hold(self, served: &[Arc<Index>], mut next: Arc<Index>, mut verdict: Verdict) -> Verdict {
        let indexes = Vec::from_iter(served.iter().map(Arc::as_ref));
        verdict.met = self.writer.meet_document(&self.pins, &indexes, &next);
        let sent = next.clone();
        let mut stopping = Vec::new();
        for _ in 0..if self.keeps { KEEP_ROUNDS } else { 0 } {
            let Some(kept) = keep(&verdict.met, served, &next) else { break };
            next = Arc::new(kept);
            stopping.extend(verdict.met.into_iter().filter(|met| met.effect == Effect::Stops));
            verdict.met = self.writer.meet_document(&self.pins, &indexes, &next);
        }
        if !stopping.is_empty() {
            verdict.met = after_keeping(stopping, verdict.met);
        }
        if self.follows_mirror
            && let Some(newest) = served.last()
        {
            // Off wins over what a pin keeps, too.
            let (off, pins) = match self.writer.origin {
                Origin::Mirror => (&sent, &[][..]),
                _ => (newest, &self.pins[..]),
            };
            verdict.off_at_source = mirror::switched_on(off, &next, pins);
            let switch = |id: &Id| {
                let is_stopped = off.get(id).is_some_and(|object| object.is_stopped);
                (id.clone(), if is_stopped { Change::Stop } else { Change::Switch(false) })
            };
            let switches = verdict.off_at_source.iter().filter(|_| self.keeps).map(switch);
            next = edited(&next, &Vec::from_iter(switches)).map_or(next, Arc::new);
        }
        if !Arc::ptr_eq(&sent, &next) {
            verdict.kept = Some(Document::seal(next.format(), next.document().clone()));
        }
        let Some(newest) = served.last() else {
            verdict.is_unchecked = self.makes.is_some() && self.head > 0;
            return verdict;
        };
        let changed = changed_ids(newest, &next);
        verdict.is_all_kept = verdict.kept.is_some() && changed.is_empty();
        if let Some(facts) = &mut verdict.facts {
            facts.changed = Some(ChangedIds::new(self.head, &changed));
        }
        if let Some((cause, maker)) = &self.makes {
            let mut ids = BTreeSet::from_iter(changed.into_iter().map(|changed| changed.id));
            if let [settled, _] = served {
                ids.extend(changed_ids(settled, &next).into_iter().map(|changed| changed.id));
            }
            let steps = Vec::from_iter(served.iter().map(|old| Step { old, new: &next }));
            ids.iter().for_each(|id| verdict.new.add_fields(maker, *cause, id, &steps));
        }
        verdict
    }
}

/// The document with the state of each pin that stops it. `None` if no pin does, or if that gives no valid document.
fn keep(met: &[Met], served: &[Arc<Index>], next: &Index) -> Option<Index> {
    // Only the settled document may go to all regions.
    let from = if planted("keep-pins-from-rollout") { served.last() } else { served.first() };
    let stopping = Vec::from_iter(met.iter().filter(|met| met.effect == Effect::Stops).map(|met| &met.pin));
    let ids: BTreeSet<&Id> = stopping.iter().map(|pin| &pin.id).collect();
    let changes = ids.into_iter().map(|id| {
        let is_switch = stopping.iter().all(|pin| pin.id != *id || pin.cause == Cause::Off)
            && next.get(id).is_some_and(|object| object.enabled.is_some());
        let is_stop = stopping.iter().any(|pin| pin.id == *id && pin.is_stop());
        let off = if is_stop { Change::Stop } else { Change::Switch(false) };
        let change = if is_switch { off } else { Change::AsIn(from?.clone()) };
        Some((id.clone(), change))
    });
    edited(next, &changes.collect::<Option<Vec<_>>>()?)
}

/// `None` without changes, or if they give no valid document.
fn edited(next: &Index, changes: &[(Id, Change)]) -> Option<Index> {
    if changes.is_empty() {
        return None;
    }
    let options = meridian_model::formats::Options {
        accepted: &Default::default(),
        id_lists: &[],
        is_cancelled: &|| false,
    };
    let (kept, _warnings) =
        objects::check(next, changes, objects::edit(next, changes).ok()?, options).ok()?;
    Some(kept)
}

/// Joins the pins for which [`keep`] has changed a document with those that the changed document meets.
fn after_keeping(stopping: Vec<Met>, mut met: Vec<Met>) -> Vec<Met> {
    // The files have not adopted what the leader has put in.
    let kept_ids = BTreeSet::from_iter(stopping.iter().map(|met| met.pin.id.clone()));
    met.retain(|met| met.effect != Effect::Adopted || !kept_ids.contains(&met.pin.id));
    // A kept object may differ from the one in a running rollout. That must not end the pin for which it is kept.
    let numbers = BTreeSet::from_iter(stopping.iter().map(|met| met.number));
    met.retain(|met| {
        met.effect == Effect::Stops || met.pin.cause != Cause::ByHand || !numbers.contains(&met.number)
    });
    let kept = stopping.into_iter().map(|met| Met { effect: Effect::Kept, ..met });
    // What the changed document does to a pin comes last, and so wins.
    BTreeMap::from_iter(kept.chain(met).map(|met| (met.number, met))).into_values().collect()
}

pub(super) fn warnings(at: &EnvironmentRef, met: &[Met], principal: &str) -> Vec<Finding> {
    let mut all = met.iter().filter_map(|Met { pin, effect, .. }| {
        let (rule, message) = match effect {
            Effect::Kept if pin.cause == Cause::Off => {
                (rule::PIN_KEPT, format!("it stays off, because {pin}"))
            }
            Effect::Kept => (rule::PIN_KEPT, format!("it stays as it is, because {pin}")),
            Effect::Stops | Effect::Adopted => return None,
            Effect::Overridden if pin.principal == principal => return None,
            // An operator who names a flag may still not know that a colleague has switched it off, or why.
            Effect::Undone | Effect::Overridden => {
                (rule::PIN_ENDED, format!("this undoes a pinned change: {pin}{}", way_back(at, pin)))
            }
        };
        Some(Finding { path: Shown(&pin.id).to_string(), rule, message, severity: Severity::Warning })
    });
    let mut shown = Vec::from_iter(all.by_ref().take(MAX_WARNINGS));
    if let more @ 1.. = all.count() {
        shown.push(warning(
            rule::DOCUMENT_MORE,
            format!("{more} more pins are undone or kept: see `meridian audit tail`"),
        ));
    }
    shown
}

/// The command that brings a pinned change back.
fn way_back(at: &EnvironmentRef, pin: &Pin) -> String {
    let id = as_argument(&pin.id);
    match pin.cause {
        _ if pin.is_of_list() => String::new(),
        _ if pin.is_stop() => format!("; `meridian flag stop {at} {id} --now --reason TEXT` puts it back"),
        Cause::Off => format!("; `meridian flag disable {at} {id} --now --reason TEXT` puts it back"),
        Cause::TakenBack | Cause::ByHand => {
            format!(
                "; `meridian flag rollback {at} {id} --to {} --now --reason TEXT` puts it back",
                pin.version
            )
        }
    }
}

/// Replaces the warnings about undone pins with those of the stored release, if they differ. They do for a retry,
/// because its first attempt has ended the pins.
pub(super) fn warn_as_recorded(answer: &mut Answer) {
    let Some(release) = &answer.release else { return };
    let recorded = &release.provenance.undid;
    let own =
        answer.warnings.iter().filter(|warning| warning.rule == rule::PIN_ENDED).take(MAX_RECORDED_WARNINGS);
    if !own.map(|warning| &warning.message).eq(recorded) {
        answer.pins.clear();
        answer.warnings.retain(|warning| warning.rule != rule::PIN_ENDED);
        answer.warnings.splice(..0, recorded.iter().map(|text| warning(rule::PIN_ENDED, text.clone())));
    }
}

fn warning(rule: &'static str, message: String) -> Finding {
    Finding::at_root(Severity::Warning, rule, message)
}
