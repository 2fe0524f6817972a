//! Decides publishes, rollbacks and moves of the served pointer.

use std::sync::Arc;

use meridian_proto::formats::ACTIONS_STATE_VERSION;

use super::fleet::By;
use super::{Changes, Directory, State, within};
use crate::audit::truncate;
use crate::bounds;
use crate::document::{Document, Format};
use crate::facts::{Facts, Origin, Provenance};
use crate::ids::{Digest, EnvironmentRef, Name, Version};
use crate::outcome::{Outcome, Refusal};
use crate::project::{Environment, Release};
use crate::rollout::{Overrides, Pace, Policy};
use crate::share::Shared;

/// What the log does with a publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishPlan {
    /// The version in the answer.
    pub version: Version,
    /// The running rollout has this document, so nothing changes.
    pub is_repeat: bool,
    /// The policy of the rollout that begins, if one does.
    pub policy: Option<(Name, Arc<Policy>)>,
}

/// An environment while a command changes it. [`State::store_head`] ends the change.
pub(super) struct Edit<'a> {
    pub(super) at: EnvironmentRef,
    pub(super) head: Environment,
    pub(super) by: By,
    /// For the release that the command is about. Empty without facts.
    pub(super) provenance: Provenance,
    /// The settled version of the rollout that this release supersedes.
    follows: Option<Version>,
    pub(super) changes: &'a mut Changes,
}

impl Edit<'_> {
    fn record_reason(&mut self, overrides: &Overrides) {
        if self.provenance.origin.is_some() {
            self.provenance.reason = truncate(overrides.reason.clone(), bounds::MAX_AUDIT_TEXT_BYTES);
        }
    }
}

/// The fields that a publish and a rollback share.
pub(super) struct Terms {
    pub(super) expect_version: Option<Version>,
    pub(super) message: String,
    pub(super) overrides: Overrides,
}

/// Where the history of a release with a new document continues.
pub(super) enum Lineage {
    Next,
    /// See [`Release::follows`].
    Follows(Version),
    /// See [`Release::rollback_of`].
    Restores(Version),
}

impl Directory {
    /// Decides a publish without making it.
    pub fn plan_publish(
        &self,
        at: &EnvironmentRef,
        digest: Digest,
        format: Format,
        expect_version: Option<Version>,
        pace: &Pace,
        overrides: &Overrides,
    ) -> Result<PublishPlan, Refusal> {
        let head = self.require_environment(at)?;
        self.plan(at, head, (digest, format), expect_version, pace, overrides)
    }

    fn plan(
        &self,
        at: &EnvironmentRef,
        head: &Environment,
        (digest, format): (Digest, Format),
        expect_version: Option<Version>,
        pace: &Pace,
        overrides: &Overrides,
    ) -> Result<PublishPlan, Refusal> {
        // A first version has nothing to go back to, and the settled document nothing to test.
        let is_change =
            || self.settled(at).is_some_and(|settled| (settled.digest, settled.format) != (digest, format));
        let has_stages = |(_, policy): &(_, &Arc<Policy>)| policy.has_stages() && is_change();
        let policy = self.policy_for(at, pace)?.filter(has_stages);
        let next = head.next_version();
        let (version, policy, is_repeat) = match (pace, self.running_rollout(at)) {
            (Pace::Switch(_), None) => return Err(Refusal::RolloutMoved(at.to_string())),
            (Pace::Switch(_), Some(_)) => (next.saturating_add(1), None, false),
            (Pace::Now, _) => (next, None, false),
            (Pace::Policy | Pace::Named(_), None) => (next, policy, false),
            (_, Some(_)) if overrides.replace => (next.saturating_add(1), policy, false),
            (_, Some(running)) => {
                // After a restore, clients may hold lost versions, which only a new version replaces.
                if head.is_cut()
                    || !running.digests.contains(&digest)
                    || self.must_have_format(at, format).is_err()
                {
                    self.must_be_idle(at)?;
                }
                (running.version, None, true)
            }
        };
        check_version(at, head, expect_version)?;
        if !matches!(pace, Pace::Switch(_)) {
            self.must_not_be_reverted(at, digest, overrides)?;
        }
        if policy.is_some() && head.staged.is_none() {
            self.must_have_capacity(Shared::Rollouts, std::slice::from_ref(&at.project), 1)?;
        }
        let policy = policy.map(|(name, policy)| (name.clone(), policy.clone()));
        Ok(PublishPlan { version, is_repeat, policy })
    }

    pub fn must_not_be_reverted(
        &self,
        at: &EnvironmentRef,
        digest: Digest,
        overrides: &Overrides,
    ) -> Result<(), Refusal> {
        match self.reverted_with(at, digest) {
            Some(reverted) if !overrides.again => {
                Err(Refusal::RevertedBefore { environment: at.to_string(), version: reverted.version })
            }
            _ => Ok(()),
        }
    }
}

impl State {
    fn records_actions(&self) -> bool {
        self.directory.state_version() >= ACTIONS_STATE_VERSION
    }

    pub(super) fn edit<'a>(
        &self,
        at: EnvironmentRef,
        by: By,
        facts: Option<&Facts>,
        changes: &'a mut Changes,
    ) -> Result<Edit<'a>, Refusal> {
        let head = self.require_environment(&at)?;
        let changed = facts
            .and_then(|facts| facts.changed.as_ref())
            .filter(|changed| changed.compared_with == head.head);
        let provenance = Provenance {
            origin: facts.map(|facts| facts.origin),
            reason: String::new(),
            twin: None,
            changed: changed.cloned().map(Arc::new),
            undid: facts.map(|facts| facts.undid.clone()).unwrap_or_default(),
            actions: match facts {
                Some(facts) if self.records_actions() => self.directory.actions(&at, facts),
                _ => Vec::new(),
            },
            is_staged: false,
        };
        Ok(Edit { head, at, by, provenance, follows: None, changes })
    }

    pub(super) fn publish(
        &mut self,
        mut edit: Edit<'_>,
        document: Document,
        keep_format: bool,
        pace: Pace,
        settled: Option<Document>,
        Terms { expect_version, message, overrides }: Terms,
    ) -> Result<Outcome, Refusal> {
        let Document { digest, format, .. } = document;
        let plan =
            self.directory.plan(&edit.at, &edit.head, (digest, format), expect_version, &pace, &overrides)?;
        if keep_format {
            self.directory.must_have_format(&edit.at, format)?;
        }
        edit.record_reason(&overrides);
        if let Some(running) = self.directory.running_rollout(&edit.at).cloned() {
            match pace {
                _ if plan.is_repeat => {
                    // The release is gone after 500 switches.
                    let time_ms =
                        self.directory.release(&edit.at, plan.version).map_or(0, |first| first.time_ms);
                    return Ok(Outcome::Published { version: plan.version, time_ms });
                }
                Pace::Switch(settled) => {
                    let has_facts = edit.provenance.origin.is_some();
                    edit.provenance.twin = has_facts.then_some(plan.version);
                    self.add_document(&mut edit, *settled, message.clone(), Lineage::Follows(running.from));
                    edit.provenance.twin = has_facts.then_some(edit.head.head);
                    self.switch_rollout(&mut edit, &running, digest);
                }
                Pace::Now => {
                    self.supersede_rollout(&mut edit, &running, &overrides.reason);
                    edit.follows = Some(running.from);
                }
                Pace::Policy | Pace::Named(_) => {
                    let own = std::mem::take(&mut edit.provenance);
                    edit.provenance.origin = own.origin.and(Some(Origin::Abort));
                    self.replace_rollout(&mut edit, &running, plan.version, settled)?;
                    // The leader has compared with the document of the rollout, which is no longer the one before.
                    edit.provenance = Provenance { changed: None, ..own };
                }
            }
        }
        if let Some((name, policy)) = plan.policy {
            self.begin_rollout(&mut edit, name, policy, digest);
            edit.provenance.is_staged = self.records_actions();
        }
        let outcome = self.add_document(&mut edit, document, message, Lineage::Next);
        self.store_head(edit);
        Ok(outcome)
    }

    pub(super) fn rollback(
        &mut self,
        mut edit: Edit<'_>,
        to_version: Version,
        kept: Option<Document>,
        Terms { expect_version, message, overrides }: Terms,
    ) -> Result<Outcome, Refusal> {
        check_version(&edit.at, &edit.head, expect_version)?;
        edit.record_reason(&overrides);
        let running = self.directory.running_rollout(&edit.at).cloned();
        let to_version = match (to_version, edit.head.head, &running) {
            (0, _, Some(running)) => return self.revert_rollout(edit, running, None, message),
            // An abort that comes after a revert would bring the reverted document back.
            (0, ..) if self.directory.last_rollout(&edit.at).is_some() => {
                return Err(Refusal::RolloutMoved(edit.at.to_string()));
            }
            (0, 0 | 1, _) => return Err(Refusal::NoEarlierVersion(edit.at.to_string())),
            (0, newest, _) => newest - 1,
            (chosen, ..) => chosen,
        };
        let old = self.directory.find_release(&edit.at, to_version)?;
        self.directory.must_not_be_reverted(&edit.at, old.digest, &overrides)?;
        if let Some(running) = running {
            self.supersede_rollout(&mut edit, &running, &format!("rollback to version {to_version}"));
            edit.follows = (self.directory.state_version() >= 5).then_some(running.from);
        }
        let outcome = match kept {
            Some(kept) => self.add_document(&mut edit, kept, message, Lineage::Restores(to_version)),
            None => self.add_copy(&mut edit, &old, message),
        };
        self.store_head(edit);
        Ok(outcome)
    }

    pub(super) fn move_pointer(
        &mut self,
        mut edit: Edit<'_>,
        version: Version,
        regions: Vec<Name>,
    ) -> Result<Outcome, Refusal> {
        self.directory.must_be_idle(&edit.at)?;
        self.directory.find_release(&edit.at, version)?;
        let served = &mut edit.head.served;
        if regions.is_empty() {
            served.move_everywhere(version);
        }
        served.by_region.extend(regions.into_iter().map(|region| (region, version)));
        within(served.by_region.len(), bounds::MAX_REGION_POINTERS + 1, "regions with a pointer")?;
        self.store_head(edit);
        Ok(Outcome::Done)
    }

    pub(super) fn add_document(
        &mut self,
        edit: &mut Edit<'_>,
        document: Document,
        message: String,
        lineage: Lineage,
    ) -> Outcome {
        let (version, time_ms) = edit.head.advance(edit.by.time_ms);
        let Document { digest, format, size_bytes, .. } = document;
        let (rollback_of, follows) = match lineage {
            Lineage::Next => (None, edit.follows),
            Lineage::Follows(version) => (None, Some(version)),
            Lineage::Restores(version) => (Some(version), edit.follows),
        };
        let author = edit.by.actor.clone();
        let provenance = edit.provenance.clone();
        if !self.document_uses.contains_key(&digest) {
            edit.changes.new_documents.push(document);
        }
        let release = Release {
            version,
            digest,
            format,
            size_bytes,
            author,
            message,
            time_ms,
            rollback_of,
            follows,
            provenance,
        };
        self.add_release(edit, release)
    }

    /// Adds a release with the document of `old`.
    pub(super) fn add_copy(&mut self, edit: &mut Edit<'_>, old: &Release, message: String) -> Outcome {
        let (version, time_ms) = edit.head.advance(edit.by.time_ms);
        let (author, rollback_of) = (edit.by.actor.clone(), Some(old.version));
        let provenance = edit.provenance.clone();
        let follows = edit.follows;
        self.add_release(
            edit,
            Release { version, time_ms, author, message, rollback_of, follows, provenance, ..*old },
        )
    }

    fn add_release(&mut self, edit: &mut Edit<'_>, release: Release) -> Outcome {
        let Release { version, time_ms, digest, .. } = release;
        self.allow_again(edit, digest);
        self.put_release(edit.at.clone(), release, edit.changes);
        Outcome::Published { version, time_ms }
    }

    /// Drops old releases last, so that one command never drops a document and adds it again.
    pub(super) fn store_head(&mut self, Edit { at, mut head, changes, .. }: Edit<'_>) {
        head.follow(self.directory.running_rollout(&at).map(Arc::as_ref));
        self.put_environment(at.clone(), head, changes);
        self.forget_old_releases(&at, changes);
        changes.touched.push(at);
    }
}

fn check_version(at: &EnvironmentRef, head: &Environment, expected: Option<Version>) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != head.head => {
            Err(Refusal::VersionConflict { environment: at.to_string(), current: head.head, expected })
        }
        _ => Ok(()),
    }
}
