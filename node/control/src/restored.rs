//! Tells operators about environments whose newest versions a restore or a recovery may have lost.
//!
//! Clients keep a lost version, with its stops, until the next publish replaces it.

use meridian_model::EnvironmentRef;
use meridian_model::state::Directory;
use meridian_proto::admin::Diagnosis;
use meridian_serve::observability::diagnosis::Subject;

/// Whether the environment has not been published since the restore. A purged name is cut too, at a floor of its own.
fn is_restored(directory: &Directory, at: &EnvironmentRef) -> bool {
    directory.environment(at).is_some_and(|it| it.is_cut() && it.version_floor == directory.version_floor())
}

pub(crate) fn diagnoses(directory: &Directory) -> impl Iterator<Item = (EnvironmentRef, Diagnosis)> {
    let restored = directory.environments().filter(|(at, it)| it.head > 0 && is_restored(directory, at));
    restored.map(|(at, _)| {
        let seen = format!(
            "{at} has not been published since the cluster was restored or recovered. Its clients may hold a lost \
             version with kill switches that the next publish lifts"
        );
        let advice = format!(
            "compare `meridian get {at}` with the document of an edge or an agent, repeat the lost kill switches in \
             one `meridian flag stop`, and then publish"
        );
        (at.clone(), Subject::Restore.warning(seen, advice))
    })
}

/// Begins the error about an unknown flag, if a restore may have lost that flag.
pub(crate) fn preface(directory: &Directory, at: &EnvironmentRef) -> Option<String> {
    is_restored(directory, at).then(|| {
        format!("the cluster was restored or recovered, and may have lost flags and kill switches of {at}: ")
    })
}
