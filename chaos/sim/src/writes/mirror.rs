//! The model's rules for a mirror, and for the operators beside it:
//!
//! 1. What the source has off is off in all regions after a look, unless the mirror is paused.
//! 2. No operator switches that on, unless the mirror is paused or a pin says that the switch was set here.
//! 3. A look takes all that is not pinned, or has a cause to wait. It makes no pin.
//! 4. A look aborts a rollout only if it would bring one of that rollout's objects back as it was settled.

use anyhow::{Result, bail, ensure};

use super::model::Model;
use super::words::{Answer, Field, LIST, Mirror, SWITCH, Values, What, Write, differences, part, with};

/// With this many releases in an hour, a mirror's document waits a minute.
const BUSY_RELEASES: usize = 60;

impl Model {
    pub(super) fn set_mirror(&mut self, mirror: Mirror) {
        self.mirror = mirror;
        self.has_source = mirror != Mirror::Absent;
    }

    pub(super) fn look(&mut self, write: &Write, answer: &Answer, read: &Self) -> Result<()> {
        let sent = match (answer, &write.what) {
            (Answer::Refused { .. }, _) => return self.write_as_any(write, answer, read),
            (Answer::Held, _) if self.mirror == Mirror::Paused => return Ok(()),
            _ if self.mirror != Mirror::Following => {
                bail!("`{write}` passes, although the mirror is {:?}", self.mirror)
            }
            (_, What::List { ids, .. }) => {
                self.follow_list(ids);
                return Ok(());
            }
            (_, What::Document(sent)) => sent,
            _ => bail!("a mirror does not send `{write}`"),
        };
        ensure!(
            write.options.expect_version == Some(self.version()),
            "`{write}` passes after another release"
        );
        let off = [&self.settled, &self.newest()].map(|served| switched_on(sent, served)).concat();
        match answer {
            Answer::Done(done) if done.is_held && done.rollback_of > 0 && off.is_empty() => {
                let is_taken_back = |field: &Field| {
                    part(sent, field.object) == part(&self.settled, field.object)
                        || read.pinned.contains(field.object)
                };
                let carried = differences(&self.settled, &self.newest());
                ensure!(carried.iter().any(is_taken_back), "`{write}` aborts, and takes nothing back");
                self.cut_rollout();
                self.release(done.version, self.settled.clone(), false);
                return Ok(());
            }
            Answer::Done(done) if done.is_held => {
                ensure!(!off.is_empty(), "`{write}` is held, and releases something other than switches");
                self.switch_off(&off, done.version);
                return Ok(());
            }
            _ if !off.is_empty() => bail!("{off:?} is off at the source, and does not go off at once"),
            Answer::Held => {
                let has_cause = self.stage.is_some()
                    || self.history.len() >= BUSY_RELEASES
                    // The value that it would keep is pinned too.
                    || read.pinned.iter().any(|object| *object != LIST);
                ensure!(has_cause, "`{write}` waits without a cause");
                return Ok(());
            }
            _ => self.write_as_any(write, answer, read)?,
        }
        for field in differences(sent, &self.newest()) {
            let is_pinned = read.pinned.contains(field.object);
            ensure!(is_pinned, "{field:?} differs from the source, and has no pin");
        }
        Ok(())
    }

    /// Judges the write of an operator that has made `result` of the newest document.
    pub(super) fn judge_beside_mirror(&self, write: &Write, result: &Values, read: &Self) -> Result<()> {
        ensure!(!write.is_source || self.mirror == Mirror::Absent, "`{write}` passes beside a mirror");
        let is_abort = self.stage.is_some() && matches!(write.what, What::Abort | What::Rollback(None));
        if self.mirror != Mirror::Following || is_abort {
            return Ok(());
        }
        for field in switched_on(&self.newest(), result) {
            let is_pinned = self.pinned.contains(field.object) || read.pinned.contains(field.object);
            ensure!(is_pinned, "`{write}` sets {field:?}, which the source has off");
        }
        Ok(())
    }

    /// Whether the refusal `mirrored` has a cause.
    pub(super) fn mirror_refuses(&self, write: &Write) -> bool {
        let newest = self.newest();
        let switches_on = match &write.what {
            _ if write.is_source => return self.mirror != Mirror::Absent && !write.is_mirror(),
            What::Document(sent) => !write.options.keep_pins && !switched_on(&newest, sent).is_empty(),
            &What::Set(field, value) => !switched_on(&newest, &with(&newest, field, value)).is_empty(),
            What::Rollback(_) => self.history.values().any(|old| !switched_on(&newest, old).is_empty()),
            What::Abort | What::List { .. } | What::AddId(_) | What::RemoveId(_) => false,
        };
        switches_on && self.mirror == Mirror::Following
    }

    fn switch_off(&mut self, off: &[Field], version: u64) {
        let served = [self.settled.clone(), self.newest()];
        let [settled, newest] = served
            .each_ref()
            .map(|old| off.iter().fold(old.clone(), |document, field| with(&document, *field, 0)));
        off.iter().for_each(|field| self.protections.forget_incident(field.object));
        self.queue.retain(|queued| off.iter().all(|field| field.object != queued.field.object));
        if self.stage.is_some() {
            self.carried.push(self.newest());
            self.history.insert(version - 1, settled.clone());
        }
        self.settle(settled);
        self.history.insert(version, newest);
    }

    /// The ids that were changed by hand stay as they are, until the source agrees with all of them.
    fn follow_list(&mut self, sent: &Values) {
        let own = std::mem::replace(&mut self.list, sent.clone());
        for id in &self.protections.ids {
            self.list.remove(id);
            self.list.extend(own.get_key_value(id));
        }
        if self.list == *sent {
            self.protections.forget(LIST);
        }
    }
}

/// The switches that are off in `off` and on in `other`.
fn switched_on(off: &Values, other: &Values) -> Vec<Field> {
    let is_switched = |field: &Field| field.name == SWITCH && off[field] == 0 && other.get(field) == Some(&1);
    off.keys().copied().filter(is_switched).collect()
}
