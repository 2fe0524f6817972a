//! Stores mirrors in the row of an environment's pins. The texts of pauses are hashed state.

use super::fleet::By;
use super::{Changes, Directory, State};
use crate::audit::{action, truncate};
use crate::bounds::MAX_AUDIT_TEXT_BYTES;
use crate::command::Mutation;
use crate::facts::{Facts, Origin};
use crate::ids::EnvironmentRef;
use crate::mirror::{Mirror, MirrorChange, Pause};

impl Directory {
    pub fn mirror(&self, at: &EnvironmentRef) -> Option<&Mirror> {
        self.pinning(at)?.mirror.as_ref()
    }

    pub fn mirrors(&self) -> impl Iterator<Item = (&EnvironmentRef, &Mirror)> {
        self.pinnings().filter_map(|(at, pinning)| Some((at, pinning.mirror.as_ref()?)))
    }

    /// Whether the environment has a mirror that is not paused.
    pub fn follows_mirror(&self, at: &EnvironmentRef) -> bool {
        self.mirror(at).is_some_and(|mirror| mirror.pause.is_none())
    }

    /// Whether the leader has prepared a write before a change of the mirror, or before a release beside one.
    pub(super) fn is_stale_for_mirror(
        &self,
        at: &EnvironmentRef,
        mutation: &Mutation,
        facts: &Facts,
    ) -> bool {
        let Some(mirror) = self.mirror(at) else { return facts.origin == Origin::Mirror };
        let head = self.environment(at).map(|environment| environment.head);
        // The mirror's switches make no pin, so nothing else would keep this write from undoing one.
        let is_overtaken = matches!(mutation, Mutation::Publish { .. } | Mutation::Rollback { .. })
            && facts.changed.as_ref().is_some_and(|changed| Some(changed.compared_with) != head);
        is_overtaken
            || facts.origin == Origin::Apply
            || facts.origin == Origin::Mirror && mirror.pause.is_some()
            || facts.order.is_some_and(|order| order < mirror.order)
    }
}

impl State {
    pub(super) fn change_mirror(
        &mut self,
        at: &EnvironmentRef,
        change: MirrorChange,
        reason: String,
        by: &By,
        changes: &mut Changes,
    ) {
        self.edit_pinning(at, changes, |pinning| match (change, &mut pinning.mirror) {
            (MirrorChange::Add(source), mirror) => {
                let pause = mirror.take().and_then(|old| old.pause);
                *mirror = Some(Mirror { source, pause, order: 0, accepted: Vec::new() });
                pinning.source = Some(Origin::Mirror);
            }
            (_, None) => {}
            (MirrorChange::Remove, mirror) => {
                *mirror = None;
                pinning.source = None;
            }
            (MirrorChange::Pause, Some(mirror)) => mirror.pause = Some(pause(&by.actor, reason, by.time_ms)),
            (MirrorChange::Resume { accepted }, Some(mirror)) => {
                *mirror = Mirror { source: mirror.source, pause: None, order: 0, accepted };
            }
            (MirrorChange::EndAcceptance, Some(mirror)) => mirror.accepted.clear(),
        });
    }

    pub(super) fn take_mirror_facts(
        &mut self,
        at: &EnvironmentRef,
        facts: &Facts,
        time_ms: u64,
        changes: &mut Changes,
    ) {
        if let Some(order) = facts.order {
            self.edit_mirror(at, changes, |mirror| mirror.order = order);
        }
        if facts.pauses_mirror {
            self.pause_mirror(at, "a change by hand has left objects without a pin", time_ms, changes);
        }
    }

    /// After a restore, the mirror's next release would replace a lost kill switch in the clients that still hold it.
    pub(super) fn pause_mirrors(&mut self, time_ms: u64, changes: &mut Changes) {
        for at in self.directory.mirrors().map(|(at, _)| at.clone()).collect::<Vec<_>>() {
            self.pause_mirror(&at, "a restore or a recovery may have lost pins", time_ms, changes);
        }
    }

    fn pause_mirror(&mut self, at: &EnvironmentRef, reason: &str, time_ms: u64, changes: &mut Changes) {
        if self.directory.follows_mirror(at) {
            changes.audit(action::PAUSE_MIRROR, at, reason.to_owned());
            let pause = pause("the cluster", reason.to_owned(), time_ms);
            self.edit_mirror(at, changes, |mirror| mirror.pause = Some(pause));
        }
    }

    fn edit_mirror(&mut self, at: &EnvironmentRef, changes: &mut Changes, edit: impl FnOnce(&mut Mirror)) {
        self.edit_pinning(at, changes, |pinning| pinning.mirror.as_mut().map_or((), edit));
    }
}

fn pause(by: &str, reason: String, time_ms: u64) -> Pause {
    let by = truncate(by.to_owned(), MAX_AUDIT_TEXT_BYTES);
    Pause { by, reason: truncate(reason, MAX_AUDIT_TEXT_BYTES), time_ms }
}
