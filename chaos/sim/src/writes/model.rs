//! The reference model of one environment. It follows the answers of the cluster, and fails unless:
//!
//! 1. No write undoes one of the [`Protections`] without an override.
//! 2. Each region serves exactly what the writes and the stages give, so none gets a rollout's content early.
//! 3. Each refusal has a cause, and a kill switch is never refused.
//! 4. The cluster pins only objects that were edited or taken back, and a file of the source ends those pins.
//! 5. A rollback restores only a document that all regions have served, unless an operator overrides that.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};

use super::pins::Protections;
use super::words::{
    Answer, Cause, Done, Field, LIST, Mirror, OBJECTS, Pace, STAGES, SWITCH, Seen, Ticket, Values, What,
    Write, differences, part, with,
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
    pub(super) protections: Protections,
    /// The pins that the cluster has listed last.
    pub(super) pins: BTreeSet<(&'static str, Cause, u64)>,
    /// The objects that may have a pin now.
    pub(super) pinned: BTreeSet<&'static str>,
    pub(super) queue: Vec<Queued>,
    pub(super) mirror: Mirror,
    pub(super) has_source: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Queued {
    pub(super) ticket: String,
    pub(super) is_paused: bool,
    pub(super) field: Field,
    value: u64,
    /// The newest version when the change was queued.
    made_on: u64,
    /// Somebody has switched its object off since.
    is_taken_back: bool,
    /// A later write of its object's switch may have replaced it, without changing a document.
    is_overruled: bool,
}

impl Model {
    pub(super) fn version(&self) -> u64 {
        self.history.last_key_value().map_or(0, |(version, _)| *version)
    }

    pub(super) fn newest(&self) -> Values {
        self.history.last_key_value().map(|(_, document)| document.clone()).unwrap_or_default()
    }

    pub(super) fn compare(&mut self, seen: &Seen) -> Result<()> {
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
        let pinned: BTreeSet<_> = seen.pins.iter().map(|(object, ..)| *object).collect();
        ensure!(
            pinned.is_subset(&self.pinned),
            "the pins are {:?}, and may be of {:?}",
            seen.pins,
            self.pinned
        );
        self.pinned = pinned;
        self.pins.clone_from(&seen.pins);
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
                let made_on = read.version();
                self.overrule(field);
                self.queue.push(Queued {
                    ticket,
                    is_paused: false,
                    field,
                    value,
                    made_on,
                    is_taken_back: false,
                    is_overruled: false,
                });
            }
            (Answer::Unchanged, &What::Set(field, value)) => {
                let is_set = |document: &Values| with(document, field, value) == *document;
                let is_everywhere = write.pace != Pace::Now || is_set(&self.settled);
                ensure!(is_set(&self.newest()) && is_everywhere, "{field:?} is not {value} everywhere");
                self.edit(field, value, false);
            }
            (Answer::Unchanged, What::Document(sent)) if self.stage.is_none() => {
                ensure!(*sent == read.settled || write.merges(), "no region has that document");
                self.follow_file(write, sent, &self.newest(), read);
            }
            (Answer::Unchanged, What::Document(sent)) => self.follow_file(write, sent, &self.newest(), read),
            (Answer::Unchanged, What::Rollback(_)) => {}
            (Answer::Done(done), _) => self.carry_out(write, done, read)?,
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
        }
    }

    /// A guard has reverted the rollout.
    pub(super) fn revert(&mut self, version: u64) {
        let newest = self.newest();
        self.cut_rollout();
        self.take_back(&newest, &self.settled.clone());
        self.release(version, self.settled.clone(), false);
    }

    /// A reconciliation has given the served documents new versions.
    pub(super) fn release_again(&mut self, version: u64) {
        let newest = self.newest();
        if self.stage.is_some() {
            self.history.insert(version - 1, self.settled.clone());
        }
        self.history.insert(version, newest);
    }

    pub(super) fn pause_queue(&mut self, is_paused: bool) {
        self.queue.iter_mut().for_each(|queued| queued.is_paused = is_paused);
    }

    /// The queue has dropped changes, and has made one release of others.
    pub(super) fn drain_queue(&mut self, tickets: &BTreeMap<String, Ticket>, done: &Done) -> Result<()> {
        let before = self.newest();
        let mut after = before.clone();
        for Queued { ticket, field, value, made_on, is_taken_back, is_overruled, .. } in self.queue.clone() {
            let since = || self.history.range(made_on..).map(|(_, document)| document).chain([&after]);
            let has_changed = since().any(|it| part(it, field.object) != part(&before, field.object));
            match tickets.get(&ticket) {
                None | Some(Ticket::Waits) => continue,
                Some(Ticket::Released) => {
                    ensure!(
                        !is_taken_back,
                        "the queue sets {field:?}, although its object was switched off since"
                    );
                    after.insert(field, value);
                    self.edit(field, value, before.get(&field) != Some(&value));
                }
                Some(Ticket::Dropped(why)) => {
                    let may_be_reverted =
                        self.history.values().any(|old| *old == with(&before, field, value));
                    let is_off_at_source = self.mirror_refuses(&Write::new("queue", What::Set(field, value)));
                    ensure!(
                        has_changed || is_overruled || may_be_reverted || is_off_at_source,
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
        let is_stopped_by = |object: &&str| match what {
            What::Document(sent) => {
                let differs = |served: &Values| part(served, object) != part(sent, object);
                self.pinned.contains(object) && (differs(&self.settled) || differs(&self.newest()))
            }
            What::List { ids, .. } => self.protections.ids.iter().any(|id| ids.get(id) != self.list.get(id)),
            _ => false,
        };
        let has_cause = match (reason, what) {
            ("unknown-object", What::Set(field, _)) => !self.newest().contains_key(field),
            (_, What::Set(field, 0)) if field.name == SWITCH && *pace == Pace::Now => false,
            ("object-conflict" | "reverted-before", _) if !stops.is_empty() => {
                stops.iter().all(is_stopped_by)
            }
            ("object-conflict", What::Set(field, _)) => {
                *pace == Pace::Queue && self.queue.iter().any(|queued| queued.field == *field)
            }
            ("reverted-before", What::Document(_) | What::Set(..) | What::Rollback(_)) => !options.again,
            ("rollout-running", What::Document(_) | What::Set(..) | What::Rollback(Some(_))) => {
                *pace == Pace::Usual && self.stage.is_some()
            }
            ("mirrored", _) => self.mirror_refuses(write),
            ("mass-removal", What::List { ids, expected }) => {
                write.is_mirror()
                    && 2 * expected.keys().filter(|id| !ids.contains_key(id)).count() > expected.len()
            }
            ("no-rollout" | "rollout-moved", What::Abort) => self.stage.is_none(),
            ("rollout-moved" | "no-earlier-version", What::Rollback(None)) => true,
            ("version-conflict", _) => {
                let newest = self.newest();
                let is_older = |sent: &Values, old: &Values| {
                    differences(old, &newest).iter().any(|field| sent.get(field) == old.get(field))
                };
                let undoes_publish = matches!(what, What::Document(sent) if self.history.values().any(|old| is_older(sent, old)));
                options.expect_version.map_or(undoes_publish && !write.is_source, |it| it != self.version())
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
                ensure!(write.options.again || self.tested.contains(wanted), "`{write}` skips the stages");
                self.replace_document(write, &wanted.clone(), done, read)?;
            }
            &What::Set(field, value) => {
                let newest = with(&self.newest(), field, value);
                self.edit(field, value, newest != self.newest());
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
                let is_kept = self.protections.ids.iter().all(|id| ids.get(id) == self.list.get(id));
                ensure!(is_kept || write.overrides(LIST), "`{write}` undoes a change by hand");
                self.protections.forget(LIST);
                self.pinned.remove(LIST);
                self.list = ids.clone();
            }
            &What::AddId(id) => self.change_id(id, true),
            &What::RemoveId(id) => self.change_id(id, false),
        }
        Ok(())
    }

    /// A publish, an apply, a rollback or an abort that asks for `wanted`.
    fn replace_document(&mut self, write: &Write, wanted: &Values, done: &Done, read: &Self) -> Result<()> {
        let result = &done.document;
        let is_document = matches!(write.what, What::Document(_));
        let has_stages = is_document && write.pace != Pace::Now;
        for field in differences(wanted, result) {
            let value = result.get(&field);
            ensure!(
                done.kept.contains(&field.object),
                "{field:?} is {value:?}, and the answer does not say so"
            );
            let is_old = self.history.values().any(|old| old.get(&field) == wanted.get(&field));
            ensure!(is_old || write.options.keep_pins, "`{write}` drops its own change of {field:?}");
            let is_tested = value == read.settled.get(&field) || (field.name, value) == (SWITCH, Some(&0));
            ensure!(
                is_tested || has_stages && value == read.newest().get(&field),
                "{field:?} is kept as {value:?}, which the settled document does not have"
            );
        }

        let newest = self.newest();
        let replaces = write.pace == Pace::Replace && self.stage.is_some();
        let is_staged = has_stages && *result != self.settled && !self.history.is_empty();
        if is_document {
            self.protections.judge_file(write, &newest, result, |field| self.has_returned(field))?;
        } else if matches!(write.what, What::Rollback(_)) {
            self.protections.judge_rollback(write, wanted, result)?;
        }
        if !write.is_source && (!is_document || self.has_source || read.has_source) {
            for served in [&self.settled, &newest, &read.settled, &read.newest()] {
                self.pinned.extend(differences(served, result).iter().map(|field| field.object));
            }
        }
        self.cut_rollout();
        if is_document {
            self.follow_file(write, wanted, result, read);
        } else {
            self.protections.forget_changed(&newest, result);
            self.protections.forget_changed(&self.settled, result);
            self.protections.forget_changed(&read.newest(), result);
            if !write.is_source && read.newest() == newest {
                self.take_back(&newest, result);
            }
        }
        if is_document && write.is_source && !has_stages && !write.options.keep_pins {
            // The pin of a disabled flag waits for a file that has the flag.
            self.pinned.retain(|object| part(result, object).is_empty() || done.kept.contains(object));
        }
        if replaces {
            self.history.insert(done.version - 1, self.settled.clone());
        }
        self.release(done.version, result.clone(), is_staged);
        Ok(())
    }

    /// Ends the protections that a file has met or overridden. A publish beside a source is an edit.
    fn follow_file(&mut self, write: &Write, sent: &Values, result: &Values, read: &Self) {
        let is_edit = !write.is_source && self.has_source && read.has_source;
        for object in OBJECTS {
            let is_kept = part(sent, object) != part(result, object);
            if !is_edit && (!is_kept || write.overrides(object)) {
                self.protections.forget(object);
            } else if write.overrides(object) || write.options.again {
                self.protections.forget_incident(object);
            }
        }
        if is_edit {
            let seen = differences(&read.newest(), result);
            for field in
                differences(&self.newest(), result).into_iter().chain(differences(&self.settled, result))
            {
                self.protections.held.remove(&field);
                self.protections.held.extend(seen.contains(&field).then_some((field, Some(write.by))));
            }
        }
    }

    /// Whether a field has a value that it had before, so that its edits may have cancelled each other.
    fn has_returned(&self, field: Field) -> bool {
        let mut values: Vec<_> = self.history.values().map(|document| document.get(&field)).collect();
        values.dedup();
        values.split_last().is_some_and(|(newest, earlier)| earlier.contains(newest))
    }

    fn take_back(&mut self, newest: &Values, result: &Values) {
        self.protections.take_back(newest, result);
        self.pinned.extend(differences(newest, result).iter().map(|field| field.object));
    }

    pub(super) fn release(&mut self, version: u64, document: Values, is_staged: bool) {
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
            self.protections.forget_changed(&self.newest(), &self.settled);
        }
    }

    /// Call it before the edit is in the history.
    fn edit(&mut self, field: Field, value: u64, is_change: bool) {
        // Two releases of a switch during a rollout may lie between a disabling and the document before it.
        let earlier = self.history.values().rev().take(3).cloned().collect();
        self.protections.edit(field, value, is_change, earlier);
        self.pinned.insert(field.object);
        self.overrule(field);
        if (field.name, value) == (SWITCH, 0) {
            for queued in self.queue.iter_mut().filter(|queued| queued.field.object == field.object) {
                queued.is_taken_back |= (queued.field, queued.value) != (field, value);
            }
        }
    }

    fn overrule(&mut self, field: Field) {
        for queued in &mut self.queue {
            queued.is_overruled |= field.name == SWITCH && queued.field.object == field.object;
        }
    }

    fn change_id(&mut self, id: Field, is_added: bool) {
        self.list.retain(|other, _| *other != id);
        self.list.extend(is_added.then_some((id, 1)));
        self.protections.ids.insert(id);
        self.pinned.insert(LIST);
    }
}
