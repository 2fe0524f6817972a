//! The reference model of one environment. It follows the answers of the cluster, and fails unless:
//!
//! 1. No value that was taken away returns without the refusal or the warning that [`Pin::duty`] demands.
//! 2. Each region serves exactly what the writes and the stages give, so none gets a rollout's content early.
//! 3. Each refusal has a cause, and a kill switch is never refused.
//!
//! Where the manual leaves open whether a value is pinned, the model forgets it.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};

use super::pins::{Change, Duty, Pin};
use super::words::{
    Answer, Cause, Done, Field, LIST, Mode, Pace, STAGES, SWITCH, Seen, Values, What, Write, differences,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Model {
    /// The documents by version.
    pub(super) history: BTreeMap<u64, Values>,
    /// The document of the regions that no rollout has reached.
    pub(super) settled: Values,
    /// The stage of the running rollout, which has the newest document.
    pub(super) stage: Option<usize>,
    pub(super) list: Values,
    pub(super) pins: Vec<Pin>,
    pub(super) queue: Vec<Queued>,
    pub(super) mode: Mode,
    has_source: bool,
    last_publisher: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Queued {
    pub(super) ticket: String,
    pub(super) is_paused: bool,
    by: &'static str,
    field: Field,
    value: u64,
    /// The newest document when the change was queued.
    made_on: Values,
    is_killed: bool,
}

impl Model {
    pub(super) fn version(&self) -> u64 {
        self.history.last_key_value().map_or(0, |(version, _)| *version)
    }

    pub(super) fn newest(&self) -> Values {
        self.history.last_key_value().map(|(_, document)| document.clone()).unwrap_or_default()
    }

    pub(super) fn compare(&self, seen: &Seen) -> Result<()> {
        for (stage, served) in (1..).zip(&seen.served) {
            let due = if self.stage >= Some(stage) { self.newest() } else { self.settled.clone() };
            ensure!(*served == due, "the region of stage {stage} serves {served:?}, not {due:?}");
        }
        ensure!(
            seen.version == self.version(),
            "version {} is the newest, not {}",
            seen.version,
            self.version()
        );
        ensure!(seen.stage == self.stage, "the rollout is in stage {:?}, not {:?}", seen.stage, self.stage);
        ensure!(seen.list == self.list, "the list is {:?}, not {:?}", seen.list, self.list);
        for Pin { object, change: Change { cause, version, .. }, .. } in &self.pins {
            let is_listed = seen.pins.contains(&(object, *cause));
            ensure!(is_listed, "the pin of {object} from version {version} ({cause:?}) is missing");
        }
        Ok(())
    }

    pub(super) fn write(&mut self, write: &Write, answer: &Answer) -> Result<()> {
        match (answer, &write.what) {
            (Answer::Refused { reason, stops }, _) => return self.judge_refusal(write, reason, stops),
            (Answer::Queued { ticket }, &What::Set(field, value)) if write.pace == Pace::Queue => {
                let (ticket, made_on) = (ticket.clone(), self.newest());
                let by = write.by;
                self.queue.push(Queued {
                    ticket,
                    is_paused: false,
                    by,
                    field,
                    value,
                    made_on,
                    is_killed: false,
                });
            }
            (Answer::Queued { .. }, _) => bail!("the write did not ask for the queue"),
            (Answer::Unchanged, _) => {}
            (Answer::Done(done), _) => self.carry_out(write, done)?,
        }
        self.has_source |= write.is_source;
        match &write.what {
            What::Set(field, 0) if field.name == SWITCH && write.pace == Pace::Now => {
                let is_on = self.settled.get(field) == Some(&1) || self.newest().get(field) == Some(&1);
                ensure!(!is_on, "the kill switch leaves {field:?} on");
                for queued in self.queue.iter_mut().filter(|queued| queued.field == *field) {
                    queued.is_killed |= queued.value == 1;
                }
            }
            What::Document(sent) => {
                let (has_source, version) = (self.has_source, self.version());
                let counts = |pin: &Pin| match has_source {
                    true => write.is_source,
                    false => pin.change.last_publisher == Some(write.by),
                };
                let is_new = |pin: &Pin| matches!(answer, Answer::Done(_)) && pin.change.version == version;
                self.pins.retain(|pin| {
                    pin.object == LIST || is_new(pin) || !counts(pin) || !pin.is_adopted_by(sent)
                });
                if matches!(answer, Answer::Done(_)) && !write.is_source {
                    self.last_publisher = Some(write.by);
                }
            }
            What::List { ids, .. } => self.pins.retain(|pin| pin.object != LIST || !pin.is_adopted_by(ids)),
            What::Set(..) | What::Rollback(_) | What::Abort | What::AddId(_) | What::RemoveId(_) => {}
        }
        Ok(())
    }

    pub(super) fn advance(&mut self) {
        self.stage = self.stage.map(|stage| stage + 1).filter(|stage| *stage <= STAGES);
        if self.stage.is_none() {
            self.settled = self.newest();
            self.pins.retain(|pin| !pin.is_ending);
        }
    }

    /// A guard has reverted the rollout.
    pub(super) fn revert(&mut self, version: u64) {
        let change = self.change(Cause::TakenBack, None, version, self.settled.clone());
        self.cut_rollout();
        self.release(change, true, false);
    }

    pub(super) fn restore(&mut self) {
        self.queue.iter_mut().for_each(|queued| queued.is_paused = true);
    }

    /// The queue has made one release of the changes with these tickets, and has dropped the others that were due.
    pub(super) fn drain_queue(&mut self, released: &[String], done: &Done) -> Result<()> {
        let before = self.newest();
        let mut after = before.clone();
        let due: Vec<_> = self.queue.extract_if(.., |queued| !queued.is_paused).collect();
        for queued in due.iter().filter(|queued| released.contains(&queued.ticket)) {
            let Queued { by, field, value, .. } = *queued;
            let has_changed =
                differences(&queued.made_on, &before).iter().any(|it| it.object == field.object);
            ensure!(
                !has_changed && !queued.is_killed,
                "the queue sets {field:?}, although it has changed since"
            );
            after.insert(field, value);
            self.pin_set(&Write::new(by, What::Set(field, value)), field, value, done.version);
        }
        if done.version != self.version() {
            self.stage = (after != before || done.has_schedule).then_some(1);
            self.history.insert(done.version, after);
        }
        Ok(())
    }

    fn judge_refusal(&self, write: &Write, reason: &str, stops: &[&str]) -> Result<()> {
        let Write { what, options, .. } = write;
        let has_cause = match (reason, what) {
            ("unknown-object", What::Set(field, _)) => !self.newest().contains_key(field),
            (_, What::Set(field, 0)) if field.name == SWITCH && write.pace == Pace::Now => false,
            (
                "object-conflict" | "reverted-before",
                What::Document(_) | What::Rollback(_) | What::List { .. },
            ) if !stops.is_empty() => stops.iter().all(|object| options.over != Some(object)),
            ("object-conflict", What::Set(field, _)) => {
                write.pace == Pace::Queue && self.queue.iter().any(|it| it.field.object == field.object)
            }
            ("reverted-before", What::Document(_) | What::Set(..) | What::Rollback(_)) => !options.again,
            ("rollout-running", What::Document(_) | What::Set(..)) => {
                write.pace == Pace::Usual && self.stage.is_some()
            }
            ("rollout-running", What::Rollback(Some(_))) => self.stage.is_some(),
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

    fn carry_out(&mut self, write: &Write, done: &Done) -> Result<()> {
        match &write.what {
            What::Document(sent) => self.replace_document(write, done, sent),
            What::Rollback(Some(version)) => {
                self.replace_document(write, done, &self.history[version].clone())
            }
            What::Rollback(None) if self.stage.is_none() => {
                let earlier = self.history.values().rfind(|it| self.check_content(it, done).is_ok());
                self.replace_document(
                    write,
                    done,
                    &earlier.context("no earlier version is like that")?.clone(),
                )
            }
            What::Rollback(None) | What::Abort => {
                ensure!(self.stage.is_some(), "no rollout was running");
                let abort = Write { what: What::Abort, ..write.clone() };
                self.replace_document(&abort, done, &self.settled.clone())
            }
            &What::Set(field, value) => {
                ensure!(write.pace == Pace::Now || self.stage.is_none(), "a rollout was running");
                self.pin_set(write, field, value, done.version);
                let mut newest = self.newest();
                newest.entry(field).and_modify(|old| *old = value);
                if write.pace == Pace::Now {
                    self.settled.entry(field).and_modify(|old| *old = value);
                } else if newest != self.settled || done.has_schedule {
                    self.stage = Some(1);
                }
                self.history.insert(done.version, newest);
                Ok(())
            }
            What::List { ids, .. } => {
                self.judge_returns(write, ids, done, |pin| pin.object == LIST)?;
                self.pins.retain(|pin| pin.object != LIST || !pin.returns_in(ids));
                self.list = ids.clone();
                Ok(())
            }
            What::AddId(id) | What::RemoveId(id) => {
                let before = self.list.clone();
                match write.what {
                    What::AddId(_) => self.list.insert(*id, 1),
                    _ => self.list.remove(id),
                };
                let change =
                    Change { before, ..self.change(Cause::ByHand, Some(write), 0, self.list.clone()) };
                let ended = self.pins.extract_if(.., |pin| pin.fields == [*id] && pin.returns_in(&self.list));
                if ended.count() == 0 && self.has_source {
                    self.pins.extend(change.pins());
                }
                Ok(())
            }
        }
    }

    /// A publish, an apply, a rollback or an abort that asks for `wanted`.
    fn replace_document(&mut self, write: &Write, done: &Done, wanted: &Values) -> Result<()> {
        let is_document = matches!(write.what, What::Document(_));
        ensure!(!is_document || write.pace != Pace::Usual || self.stage.is_none(), "a rollout was running");
        self.check_content(wanted, done)?;
        // An operator may take back their own newest release, and that pins nothing.
        let is_own_undo = |pin: &Pin| {
            matches!(write.what, What::Rollback(_))
                && (pin.change.by, pin.change.version) == (Some(write.by), self.version())
                && pin.returns_in(&done.document)
        };
        let undoes_own = self.pins.iter().any(is_own_undo);
        self.judge_returns(write, &done.document, done, |pin| pin.object != LIST && !is_own_undo(pin))?;

        let cause = if is_document { Cause::ByHand } else { Cause::TakenBack };
        let is_by_hand = self.has_source && write.pace != Pace::Usual;
        let makes_pins = !write.is_source && !undoes_own && (!is_document || is_by_hand);
        let is_change = done.document != self.settled || done.has_schedule;
        let is_staged = is_document && write.pace != Pace::Now && is_change && !self.history.is_empty();
        let change = self.change(cause, Some(write), done.version, done.document.clone());
        self.cut_rollout();
        self.release(change, makes_pins, is_staged);
        Ok(())
    }

    /// A document differs from the wanted one only in objects that the answer calls kept. Their values come from
    /// the settled document, unless a pinned change is just being rolled out.
    fn check_content(&self, wanted: &Values, done: &Done) -> Result<()> {
        for field in differences(wanted, &done.document) {
            let value = done.document.get(&field);
            ensure!(
                done.kept.contains(&field.object),
                "{field:?} is {value:?}, and the answer does not say so"
            );
            let is_pinned_change =
                |pin: &Pin| pin.fields.contains(&field) && pin.change.after.get(&field) == value;
            let is_tested = value == self.settled.get(&field) || self.pins.iter().any(is_pinned_change);
            ensure!(is_tested, "{field:?} is kept as {value:?}, which the settled document does not have");
        }
        Ok(())
    }

    fn judge_returns(
        &self,
        write: &Write,
        result: &Values,
        done: &Done,
        applies: impl Fn(&Pin) -> bool,
    ) -> Result<()> {
        for pin in self.pins.iter().filter(|pin| applies(pin) && pin.returns_in(result)) {
            let Change { cause, by, version, .. } = pin.change;
            let lacks = match pin.duty(write, result, self.mode) {
                Duty::Stop => "a refusal",
                Duty::Warn if !done.ended.iter().any(|warning| pin.is_named_in(warning)) => "a warning",
                Duty::Warn | Duty::Pass => continue,
            };
            let by = by.unwrap_or("a guard");
            bail!(
                "{:?} returns without {lacks}; {by} pinned it in version {version} ({cause:?})",
                pin.fields
            );
        }
        Ok(())
    }

    /// Ends the running rollout before it is done.
    fn cut_rollout(&mut self) {
        if self.stage.take().is_some() {
            self.pins.iter_mut().for_each(|pin| pin.is_ending = false);
            self.queue.iter_mut().for_each(|queued| queued.is_paused = true);
        }
    }

    /// Makes the result of a change the newest document.
    fn release(&mut self, change: Change, makes_pins: bool, is_staged: bool) {
        let returned = self.end_pins(is_staged, |pin| pin.object != LIST && pin.returns_in(&change.after));
        self.pins
            .extend(change.pins().into_iter().filter(|pin| makes_pins && !returned.contains(&pin.object)));
        if is_staged {
            self.stage = Some(1);
        } else {
            self.settled = change.after.clone();
        }
        self.history.insert(change.version, change.after);
    }

    /// Ends and makes the pins of a change of one field, which reaches both documents of a rollout.
    fn pin_set(&mut self, write: &Write, field: Field, value: u64, version: u64) {
        let returns =
            |pin: &Pin| pin.fields.contains(&field) && pin.change.before.get(&field) == Some(&value);
        let returned = self.end_pins(write.pace != Pace::Now, returns);
        let cause = if (field.name, value) == (SWITCH, 0) { Cause::Off } else { Cause::ByHand };
        if cause == Cause::Off || self.has_source && returned.is_empty() {
            for before in [self.newest(), self.settled.clone()] {
                let mut after = before.clone();
                after.entry(field).and_modify(|old| *old = value);
                self.pins.extend(Change { before, ..self.change(cause, Some(write), version, after) }.pins());
            }
        }
    }

    /// Returns the objects of the ended pins.
    fn end_pins(&mut self, is_staged: bool, ends: impl Fn(&Pin) -> bool) -> Vec<&'static str> {
        let objects = self.pins.iter().filter(|pin| ends(pin)).map(|pin| pin.object).collect();
        self.pins.retain_mut(|pin| {
            pin.is_ending |= ends(pin);
            is_staged || !ends(pin)
        });
        objects
    }

    fn change(&self, cause: Cause, write: Option<&Write>, version: u64, after: Values) -> Change {
        Change {
            cause,
            by: write.map(|write| write.by),
            is_emergency: write.is_some_and(|write| write.pace == Pace::Now),
            version,
            before: self.newest(),
            after,
            last_publisher: self.last_publisher,
        }
    }
}
