//! The reference model of one environment. It follows the answers of the cluster, and fails unless:
//!
//! 1. No value that was taken away returns without the refusal or the warning that [`Pin::duty`] demands.
//! 2. Each region serves exactly what the writes and the stages give, so none gets a rollout's content early.
//! 3. Each refusal has a cause, and a kill switch is never refused.
//! 4. The cluster lists the pins that the model remembers, and no others.
//! 5. A rollback restores only a document that all regions have served, unless an operator overrides that.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};

use super::pins::{Duty, Maker, Pin};
use super::words::{
    Answer, Cause, Done, Field, LIST, Mirror, Mode, OBJECTS, PIPELINE, Pace, STAGES, SWITCH, Seen, Ticket,
    Values, What, Write, differences, part, with,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Model {
    /// The documents by version.
    pub(super) history: BTreeMap<u64, Values>,
    /// The document of the regions that no rollout has reached.
    pub(super) settled: Values,
    /// Each document that has been the settled one, or whose rollout has finished.
    tested: BTreeSet<Values>,
    /// The documents that the running rollout had before a change with `--now` reached both of its documents.
    pub(super) carried: Vec<Values>,
    /// The stage of the running rollout, which has the newest document.
    pub(super) stage: Option<usize>,
    pub(super) list: Values,
    pub(super) pins: Vec<Pin>,
    pub(super) queue: Vec<Queued>,
    pub(super) mode: Mode,
    pub(super) mirror: Mirror,
    pub(super) has_source: bool,
    last_publisher: Option<&'static str>,
    /// The newest release that an operator has made, and that operator.
    pub(super) last_release: Option<(&'static str, u64)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Queued {
    pub(super) ticket: String,
    pub(super) is_paused: bool,
    by: &'static str,
    pub(super) field: Field,
    value: u64,
    /// The object when the change was queued.
    made_on: Values,
}

impl Model {
    pub(super) fn version(&self) -> u64 {
        self.history.last_key_value().map_or(0, |(version, _)| *version)
    }

    pub(super) fn newest(&self) -> Values {
        self.history.last_key_value().map(|(_, document)| document.clone()).unwrap_or_default()
    }

    pub(super) fn compare(&self, seen: &Seen) -> Result<()> {
        ensure!(
            seen.version == self.version(),
            "the newest version is {}, not {}",
            seen.version,
            self.version()
        );
        for (stage, served) in (1..).zip(&seen.served) {
            let due = if self.stage >= Some(stage) { self.newest() } else { self.settled.clone() };
            ensure!(*served == due, "the region of stage {stage} serves {served:?}, not {due:?}");
        }
        ensure!(seen.stage == self.stage, "the rollout is in stage {:?}, not {:?}", seen.stage, self.stage);
        ensure!(seen.list == self.list, "the list is {:?}, not {:?}", seen.list, self.list);
        let pins: BTreeSet<_> =
            self.pins.iter().map(|pin| (pin.object, pin.maker.cause, pin.maker.version)).collect();
        ensure!(seen.pins == pins, "the pins are {:?}, not {pins:?}", seen.pins);
        Ok(())
    }

    /// `read` is the state that the leader has compared the write with. In a race it may be from before the other
    /// write. That decides what the write pins and keeps, and never which pins it must heed.
    pub(super) fn write(&mut self, write: &Write, answer: &Answer, read: &Self) -> Result<()> {
        match answer {
            _ if write.is_mirror() => return self.look(write, answer, read),
            Answer::Refused { .. } => {}
            Answer::Done(done) if done.version > 0 => {
                self.judge_beside_mirror(write, &done.document, read)?
            }
            _ => self.judge_beside_mirror(write, &self.newest(), read)?,
        }
        self.write_as_any(write, answer, read)
    }

    /// The rules that all writers share.
    pub(super) fn write_as_any(&mut self, write: &Write, answer: &Answer, read: &Self) -> Result<()> {
        match (answer, &write.what) {
            (Answer::Refused { reason, stops }, _) => return self.judge_refusal(write, reason, stops),
            (Answer::Queued { ticket }, &What::Set(field, value)) if write.pace == Pace::Queue => {
                let ticket = ticket.clone();
                let made_on = part(&read.newest(), field.object);
                self.queue.push(Queued { ticket, is_paused: false, by: write.by, field, value, made_on });
            }
            (Answer::Unchanged, &What::Set(field, value)) => {
                let is_set = |document: &Values| with(document, field, value) == *document;
                let is_everywhere = write.pace != Pace::Now || is_set(&self.settled);
                ensure!(is_set(&self.newest()) && is_everywhere, "{field:?} is not {value} everywhere");
                self.pin_set(write, field, value, self.version());
            }
            (Answer::Unchanged, What::Document(sent)) if self.stage.is_none() => {
                ensure!(*sent == read.settled || write.options.keep_pins, "no region has that document");
                self.adopt(write, sent, &read.settled, false);
            }
            (Answer::Unchanged, What::Document(_)) if !write.is_source => {
                self.last_publisher = Some(write.by)
            }
            (Answer::Unchanged, What::Document(_) | What::Rollback(_)) => {}
            (Answer::Done(done), _) => {
                self.carry_out(write, done, read)?;
                self.last_release =
                    (done.version > 0).then_some((write.by, done.version)).or(self.last_release);
            }
            (Answer::Queued { .. } | Answer::Unchanged | Answer::Held, _) => {
                bail!("that is not an answer to `{write}`")
            }
        }
        self.has_source |= write.is_source;
        Ok(())
    }

    /// Whether an answer names a release that the running rollout had before the write.
    pub(super) fn is_rolling_out(&self, done: &Done) -> bool {
        let is_released = self.history.get(&done.version) == Some(&done.document);
        let is_staged = done.document == self.newest() || self.carried.contains(&done.document);
        self.stage.is_some() && is_released && is_staged
    }

    pub(super) fn advance(&mut self) {
        self.stage = self.stage.map(|stage| stage + 1).filter(|stage| *stage <= STAGES);
        if self.stage.is_none() {
            self.tested.extend(self.carried.drain(..));
            self.settle(self.newest());
            self.pins.retain(|pin| !pin.is_ending);
        }
    }

    /// A guard has reverted the rollout.
    pub(super) fn revert(&mut self, version: u64) {
        let pins = self.pins_for(self.maker(Cause::TakenBack, None, version), &self.settled);
        self.cut_rollout();
        self.release(version, self.settled.clone(), false);
        self.pins.extend(pins);
    }

    /// A reconciliation has given the served documents new versions.
    pub(super) fn release_again(&mut self, version: u64) {
        let newest = self.newest();
        if self.stage.is_some() {
            self.history.insert(version - 1, self.settled.clone());
        }
        self.history.insert(version, newest);
        self.last_release = None;
    }

    pub(super) fn pause_queue(&mut self, is_paused: bool) {
        self.queue.iter_mut().for_each(|queued| queued.is_paused = is_paused);
    }

    /// The queue has dropped changes, and has made one release of others.
    pub(super) fn drain_queue(&mut self, tickets: &BTreeMap<String, Ticket>, done: &Done) -> Result<()> {
        let before = self.newest();
        let mut after = before.clone();
        for Queued { ticket, by, field, value, made_on, .. } in self.queue.clone() {
            let has_changed = made_on != part(&before, field.object);
            match tickets.get(&ticket) {
                None | Some(Ticket::Waits) => continue,
                Some(Ticket::Released) => {
                    ensure!(!has_changed, "the queue sets {field:?}, although the object has changed since");
                    after.insert(field, value);
                    self.pin_set(&Write::new(by, What::Set(field, value)), field, value, done.version);
                }
                Some(Ticket::Dropped(why)) => {
                    let may_be_reverted =
                        self.history.values().any(|old| *old == with(&before, field, value));
                    let is_off_at_source = self.mirror_refuses(&Write::new(by, What::Set(field, value)));
                    ensure!(
                        has_changed || may_be_reverted || is_off_at_source,
                        "the queue drops {field:?} without a cause: {why}"
                    );
                }
            }
            self.queue.retain(|queued| queued.ticket != ticket);
        }
        if after != before {
            self.stage = Some(1);
            self.history.insert(done.version, after);
        }
        Ok(())
    }

    fn judge_refusal(&self, write: &Write, reason: &str, stops: &[&str]) -> Result<()> {
        let Write { what, pace, options, .. } = write;
        let is_stopped_by = |pin: &Pin| match what {
            What::Document(sent) | What::List { ids: sent, .. } if !options.keep_pins => {
                pin.returns_in(sent) && pin.duty(write, sent, self.mode, &self.pins) == Duty::Stop
            }
            // The value that it would keep is pinned too, or has not passed its stages.
            What::Document(_) => pin.returns_in(&self.settled),
            What::Rollback(_) => pin.duty(write, &self.settled, self.mode, &self.pins) == Duty::Stop,
            _ => false,
        };
        let has_cause = match (reason, what) {
            ("unknown-object", What::Set(field, _)) => !self.newest().contains_key(field),
            (_, What::Set(field, 0)) if field.name == SWITCH && *pace == Pace::Now => false,
            ("object-conflict" | "reverted-before", _) if !stops.is_empty() => stops
                .iter()
                .all(|object| self.pins.iter().any(|pin| pin.object == *object && is_stopped_by(pin))),
            ("object-conflict", What::Set(field, _)) => {
                *pace == Pace::Queue && self.queue.iter().any(|queued| queued.field.object == field.object)
            }
            ("reverted-before", What::Document(_) | What::Set(..) | What::Rollback(_)) => !options.again,
            ("rollout-running", What::Document(_) | What::Set(..) | What::Rollback(Some(_))) => {
                *pace == Pace::Usual && self.stage.is_some()
            }
            ("policy-only", _) => self.pins.iter().any(|pin| pin.maker.cause == Cause::Off),
            ("mirrored", _) => self.mirror_refuses(write),
            ("mass-removal", What::List { ids, expected }) => {
                write.is_mirror()
                    && 2 * expected.keys().filter(|id| !ids.contains_key(id)).count() > expected.len()
            }
            ("no-rollout" | "rollout-moved", What::Abort) => self.stage.is_none(),
            ("rollout-moved" | "no-earlier-version", What::Rollback(None)) => true,
            ("version-conflict", _) => {
                options.expect_version.is_some_and(|version| version != self.version())
            }
            ("id-list-conflict", What::List { expected, .. }) => *expected != self.list,
            _ => false,
        };
        ensure!(has_cause, "the refusal {reason} of `{write}` has no cause");
        Ok(())
    }

    fn carry_out(&mut self, write: &Write, done: &Done, read: &Self) -> Result<()> {
        let is_change = matches!(write.what, What::Document(_) | What::Set(..));
        let may_begin = matches!(write.pace, Pace::Now | Pace::Replace) || self.stage.is_none();
        ensure!(!is_change || may_begin, "`{write}` passes, although a rollout is running");
        match &write.what {
            What::Document(sent) => self.replace_document(write, sent, done, read)?,
            What::Rollback(None) | What::Abort if read.stage.is_some() => {
                let abort = Write { what: What::Abort, ..write.clone() };
                self.replace_document(&abort, &self.settled.clone(), done, &self.clone())?;
            }
            What::Abort => bail!("no rollout was running"),
            What::Rollback(to) => {
                let wanted =
                    self.history.get(&to.unwrap_or(done.rollback_of)).context("an unknown version")?;
                let overrides = write.by != PIPELINE && (write.options.again || self.mode == Mode::Warn);
                ensure!(overrides || self.tested.contains(wanted), "`{write}` skips the stages");
                self.replace_document(write, &wanted.clone(), done, read)?;
            }
            &What::Set(field, value) => {
                let newest = with(&self.newest(), field, value);
                self.pin_set(write, field, value, done.version - u64::from(self.stage.is_some()));
                if write.pace == Pace::Now {
                    self.settle(with(&self.settled, field, value));
                }
                if self.stage.is_some() {
                    self.carried.push(self.newest());
                    self.history.insert(done.version - 1, self.settled.clone());
                } else if newest != self.settled {
                    self.stage = Some(1);
                }
                self.history.insert(done.version, newest);
            }
            What::List { ids, .. } => {
                self.judge_returns(write, ids, done)?;
                self.pins.retain(|pin| pin.object != LIST);
                self.list = ids.clone();
            }
            &What::AddId(id) => self.change_id(write, id, true),
            &What::RemoveId(id) => self.change_id(write, id, false),
        }
        Ok(())
    }

    /// A publish, an apply, a rollback or an abort that asks for `wanted`.
    fn replace_document(&mut self, write: &Write, wanted: &Values, done: &Done, read: &Self) -> Result<()> {
        let result = &done.document;
        for field in differences(wanted, result) {
            let value = result.get(&field);
            ensure!(
                done.kept.contains(&field.object),
                "{field:?} is {value:?}, and the answer does not say so"
            );
            let is_tested = value == read.settled.get(&field) || (field.name, value) == (SWITCH, Some(&0));
            ensure!(is_tested, "{field:?} is kept as {value:?}, which the settled document does not have");
        }

        // An operator who takes back their own newest pin has seen it, and pins nothing with that.
        let is_own = |pin: &Pin| (pin.maker.by, pin.maker.version) == (Some(write.by), read.version());
        let is_seconded =
            |pin: &Pin| pin.maker.cause == Cause::Off && pin.maker.version == read.version() && !is_own(pin);
        let undoes_own = matches!(write.what, What::Rollback(_))
            && !read.pins.iter().any(is_seconded)
            && read.history.values().nth_back(1) == Some(wanted)
            && read.last_release == Some((write.by, read.version()))
            && read.pins.iter().any(is_own);
        let mut informed = write.clone();
        informed.options.based_on = if undoes_own { read.version() } else { write.options.based_on };
        self.judge_returns(&informed, result, done)?;

        let is_document = matches!(write.what, What::Document(_));
        let replaces = write.pace == Pace::Replace && self.stage.is_some();
        let is_by_hand =
            read.has_source && (write.pace == Pace::Now || replaces || read.mirror != Mirror::Absent);
        let cause = if is_document { Cause::ByHand } else { Cause::TakenBack };
        let mut pins = read.pins_for(self.maker(cause, Some(write), done.version), result);
        if write.is_source || undoes_own || is_document && !is_by_hand {
            pins.clear();
        }

        let is_change = *result != self.settled && !self.history.is_empty();
        let is_staged = is_document && write.pace != Pace::Now && is_change;
        self.cut_rollout();
        if is_document {
            self.adopt(write, wanted, result, is_staged);
        }
        if replaces {
            self.history.insert(done.version - 1, self.settled.clone());
        }
        self.release(done.version, result.clone(), is_staged);
        self.pins.extend(pins);
        if is_document && !write.is_source {
            self.last_publisher = Some(write.by);
        }
        Ok(())
    }

    fn judge_returns(&self, write: &Write, result: &Values, done: &Done) -> Result<()> {
        // A write that replaces a rollout can bring a value back to all regions, and has answered for that.
        let is_back =
            |pin: &Pin| pin.object != LIST && pin.returns_in(&self.settled) && pin.returns_in(&self.newest());
        for pin in
            self.pins.iter().filter(|pin| pin.concerns(write) && pin.returns_in(result) && !is_back(pin))
        {
            let lacks = match pin.duty(write, result, self.mode, &self.pins) {
                Duty::Stop => "a refusal",
                Duty::Warn if !done.ended.iter().any(|warning| pin.is_named_in(warning)) => "a warning",
                Duty::Warn | Duty::Pass => continue,
            };
            let Maker { cause, by, version, .. } = pin.maker;
            let by = by.unwrap_or("a guard");
            bail!("{} returns without {lacks}; {by} pinned it in version {version} ({cause:?})", pin.object);
        }
        Ok(())
    }

    /// Ends the pins that the source's files, or else those of the last publisher, no longer contradict.
    fn adopt(&mut self, write: &Write, sent: &Values, result: &Values, is_staged: bool) {
        let Self { has_source, mode, .. } = *self;
        let newest = self.newest();
        self.end_pins(is_staged, |pin| {
            let counts = write.is_source || !has_source && pin.maker.last_publisher == Some(write.by);
            let is_kept = part(sent, pin.object) != part(result, pin.object);
            let is_overwritten = pin.maker.cause == Cause::ByHand
                && pin.taken.iter().any(|(field, _)| newest.get(field) != result.get(field));
            let stops = pin.returns_in(sent) && pin.duty(write, sent, mode, &[]) == Duty::Stop;
            pin.concerns(write)
                && counts
                && (!is_kept || is_overwritten && !stops)
                && pin.is_adopted_by(result)
        });
    }

    pub(super) fn release(&mut self, version: u64, document: Values, is_staged: bool) {
        self.end_pins(is_staged, |pin| pin.object != LIST && pin.returns_in(&document));
        if is_staged {
            self.stage = Some(1);
        } else {
            self.settle(document.clone());
        }
        self.history.insert(version, document);
    }

    pub(super) fn settle(&mut self, document: Values) {
        self.tested.insert(document.clone());
        self.settled = document;
    }

    /// Ends the running rollout before it is done.
    pub(super) fn cut_rollout(&mut self) {
        if self.stage.take().is_some() {
            self.carried.clear();
            self.pins.iter_mut().for_each(|pin| pin.is_ending = false);
            self.pause_queue(true);
        }
    }

    /// Ends and makes the pins of a change of one field, which reaches both documents of a rollout.
    fn pin_set(&mut self, write: &Write, field: Field, value: u64, version: u64) {
        let served = [self.settled.clone(), self.newest()];
        let changes = served.each_ref().map(|old| [old.clone(), with(old, field, value)]);
        self.end_pins(write.pace != Pace::Now, |pin| {
            changes.iter().any(|[old, new]| pin.returns_in(new) && !pin.returns_in(old))
        });
        if (field.name, value) == (SWITCH, 0) {
            // A switch that is off already gets a pin too.
            let maker = self.maker(Cause::Off, Some(write), version);
            let is_as_strong = |pin: &Pin| {
                (pin.object, pin.maker.cause, pin.maker.by) == (field.object, Cause::Off, maker.by)
                    && (pin.maker.is_emergency || !maker.is_emergency)
                    && !pin.is_ending
            };
            if changes.iter().any(|[old, new]| old != new) || !self.pins.iter().any(is_as_strong) {
                self.pins
                    .extend(maker.pin(field.object, &changes.map(|[old, new]| [with(&old, field, 1), new])));
            }
            self.queue.retain(|queued| queued.field.object != field.object);
        } else if self.has_source {
            self.pins.extend(self.maker(Cause::ByHand, Some(write), version).pin(field.object, &changes));
        }
    }

    /// The one pin of the list gathers the last change by hand of each id.
    fn change_id(&mut self, write: &Write, id: Field, is_added: bool) {
        self.list.retain(|other, _| *other != id);
        self.list.extend(is_added.then_some((id, 1)));
        if !self.has_source {
            return;
        }
        let mut taken: Vec<_> =
            self.pins.extract_if(.., |pin| pin.object == LIST).flat_map(|pin| pin.taken).collect();
        taken.retain(|(other, _)| *other != id);
        taken.push((id, (!is_added).then_some(1)));
        let maker = self.maker(Cause::ByHand, Some(write), 0);
        self.pins.push(Pin { taken, ..Pin::empty(LIST, maker) });
    }

    fn end_pins(&mut self, is_staged: bool, ends: impl Fn(&Pin) -> bool) {
        self.pins.retain_mut(|pin| {
            pin.is_ending |= ends(pin);
            is_staged || !ends(pin)
        });
    }

    /// The pins of all that a document takes from the served ones.
    fn pins_for(&self, maker: Maker, document: &Values) -> Vec<Pin> {
        let changes = [self.settled.clone(), self.newest()].map(|old| [old, document.clone()]);
        OBJECTS.into_iter().filter_map(|object| maker.pin(object, &changes)).collect()
    }

    fn maker(&self, cause: Cause, write: Option<&Write>, version: u64) -> Maker {
        Maker {
            cause,
            by: write.map(|write| write.by),
            is_emergency: write.is_some_and(|write| write.pace == Pace::Now),
            is_change_of_object: write.is_some_and(|write| matches!(write.what, What::Set(..))),
            version,
            last_publisher: self.last_publisher,
        }
    }
}
