//! Tells who has changed an object since a version.

use std::sync::Arc;

use meridian_model::facts::{ChangedId, ObjectEdit};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Release, Shown, Version};
use meridian_proto::text::utc;

/// The releases after a version, oldest first.
pub(super) struct Since(Vec<Arc<Release>>);

impl Since {
    pub(super) fn new(directory: &Directory, at: &EnvironmentRef, version: Version) -> Self {
        Self(directory.releases(at, version.saturating_add(1)..Version::MAX).cloned().collect())
    }

    /// Whether this author may have edited an object after a version. A switch is no edit, because it conflicts with nothing.
    pub(super) fn has_change_by(&self, author: &str, id: &str, version: Version) -> bool {
        let mut own = self.0.iter().filter(|release| release.version > version && release.author == author);
        own.any(|release| {
            let changed = release.provenance.changed.as_ref().filter(|changed| changed.is_complete());
            let is_edit =
                |it: &ChangedId| *it.id == *id && !matches!(it.edit, ObjectEdit::On | ObjectEdit::Off);
            changed.is_none_or(|changed| changed.first.iter().any(is_edit))
        })
    }

    pub(super) fn may_have_changed(&self, id: &str) -> bool {
        self.0.iter().any(|release| has_changed(release, id) != Some(false))
    }

    /// Continues a sentence that begins with the object. `version` is the one that these releases follow, or a later one.
    pub(super) fn changed(&self, id: &str, version: Version) -> String {
        let later = &self.0[self.0.partition_point(|release| release.version <= version)..];
        format!("changed after version {version}{}", culprit(id, later).unwrap_or_default())
    }
}

/// Continues a sentence that begins with an object.
pub(super) fn not_kept(version: Version) -> String {
    format!("cannot be compared with version {version}, which is not in the history")
}

/// `None` if the release does not tell, because its record is missing or incomplete.
fn has_changed(release: &Release, id: &str) -> Option<bool> {
    let changed = release.provenance.changed.as_ref()?;
    let is_named = changed.first.iter().any(|changed| *changed.id == *id);
    (is_named || changed.is_complete()).then_some(is_named)
}

/// Who changed an object last, when and why. Absent if the releases do not tell.
fn culprit(id: &str, later: &[Arc<Release>]) -> Option<String> {
    let has = |release: &Release| has_changed(release, id);
    let mut suspects = later.iter().rev().filter(|release| has(release) != Some(false));
    let release = suspects.next().filter(|newest| has(newest).is_some() || suspects.next().is_none())?;
    let (message, reason) = (&release.message, &release.provenance.reason);
    let is_repeated =
        message.strip_suffix(&**reason).is_some_and(|rest| rest.is_empty() || rest.ends_with(": "));
    let why =
        [message, reason].into_iter().take(if is_repeated { 1 } else { 2 }).filter(|text| !text.is_empty());
    let why: String = why.map(|text| format!(": {}", Shown(text))).collect();
    Some(format!(", in version {} by {} at {}{why}", release.version, release.author, utc(release.time_ms)))
}
