//! Tells operators about environments whose newest versions a restore or a recovery may have lost.
//!
//! Clients keep a lost version, with its stops, until the next one replaces it.

use meridian_model::EnvironmentRef;
use meridian_model::state::Directory;
use meridian_proto::admin::Diagnosis;
use meridian_serve::observability::diagnosis::Subject;

/// Whether the environment has had no version since the restore. The data of a restore by a release before 0.7.0 has no lock.
fn is_restored(directory: &Directory, at: &EnvironmentRef) -> bool {
    directory.environment(at).is_some_and(|it| it.is_cut() && directory.was_restored(it))
}

pub(crate) fn diagnoses(directory: &Directory) -> impl Iterator<Item = (EnvironmentRef, Diagnosis)> {
    let restored = directory.environments().filter(|(at, it)| it.head > 0 && is_restored(directory, at));
    restored.map(|(at, _)| {
        let seen = if directory.is_locked(at) {
            format!("{at} is locked since the cluster was restored or recovered, so it takes no change, not even a stop")
        } else {
            format!("{at} has not been published since the cluster was restored or recovered, and its next version lifts lost stops")
        };
        let advice = format!("`meridian reconcile {at}` repeats the lost kill switches");
        let diagnosis = if directory.is_locked(at) { Subject::Restore.needs_human(seen, advice) } else { Subject::Restore.warning(seen, advice) };
        (at.clone(), diagnosis)
    })
}

/// Begins the error about an unknown flag, if a restore may have lost that flag.
pub(crate) fn preface(directory: &Directory, at: &EnvironmentRef) -> Option<String> {
    is_restored(directory, at).then(|| {
        format!("the cluster was restored or recovered, and may have lost flags and kill switches of {at}: ")
    })
}
