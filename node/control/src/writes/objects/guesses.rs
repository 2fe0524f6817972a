//! Warns of a safe value that the leader has guessed, because the guess may be the very value that causes the incident.

use std::time::Duration;

use meridian_flags::edits::Change;
use meridian_flags::findings::{Finding, rule};
use meridian_flags::mitigation::known_safe_value;
use meridian_flags::objects::{Id, SafeValue};
use meridian_flags::pins::{held, stop_of};
use meridian_flags::stops::Stop;
use meridian_model::queue::ObjectChange;
use meridian_model::{Shown, Version};
use meridian_proto::documents::SAFE_VALUE;

use super::Derived;
use super::stops::{MAX_WARNINGS, force};
use crate::writes::attempt::Attempt;
use crate::writes::error::stop_command;

/// A stop waits no longer for the history.
const PATIENCE: Duration = Duration::from_secs(1);

/// Each one is read and indexed.
const MAX_EARLIER_DOCUMENTS: usize = 8;

/// The safe value of a flag before a release changed it.
struct Earlier {
    changed_in: Version,
    /// The variant, or the JSON.
    word: String,
}

pub(super) async fn warnings(attempt: &Attempt<'_>, derived: &Derived) -> Vec<Finding> {
    let at = &attempt.write.at;
    let deadline = tokio::time::Instant::now() + PATIENCE.min(attempt.sender.time_left() / 4);
    let mut warnings = Vec::new();
    for id in derived.guessed.iter().take(MAX_WARNINGS) {
        let guesses = derived.draft.documents().filter_map(|edited| SafeValue::of(&edited.new, id));
        let Some(guess) = guesses.last() else { continue };
        let earlier =
            tokio::time::timeout_at(deadline, Box::pin(earlier(attempt, derived, id, &guess))).await;
        let way = match earlier.ok().flatten() {
            Some(Earlier { changed_in, word }) => {
                format!(
                    "{} gives the value from before version {changed_in}",
                    stop_command(at, id, Some(&word))
                )
            }
            None => format!("{} gives another value", stop_command(at, id, None)),
        };
        let text = format!(
            "the leader has guessed the safe value {}, because the flag has no valid {SAFE_VALUE}; {way}",
            Shown(&guess.json)
        );
        warnings.push(Finding::warning(rule::STOP_GUESSED, text).at(Shown(id)));
    }
    let plain = derived.ids.iter().zip(&derived.changes).filter(|(_, it)| **it == ObjectChange::Stop(None));
    warnings.extend(plain.take(MAX_WARNINGS).filter_map(|(id, _)| of_staged_value(attempt, derived, id)));
    warnings
}

/// For a stop that takes the value of a staged one to all regions. That value may be the cure, or a launch.
fn of_staged_value(attempt: &Attempt<'_>, derived: &Derived, id: &Id) -> Option<Finding> {
    let settled = derived.draft.settled.as_ref()?;
    let pins = attempt.pins().all();
    let pin = stop_of(&pins, id)?;
    if known_safe_value(&settled.old, id).is_some() {
        return None;
    }
    let staged = held(&settled.new, pin)?;
    let other = match force(id, None, &[&*settled.old], &pins) {
        Ok(Change::Force(other)) if other.value.json == staged.value.json => return None,
        Ok(Change::Force(other)) => word_for(derived, id, &other.value),
        Ok(_) | Err(_) => None,
    };
    let text = format!(
        "all regions get {}, which has not passed its stages, because the flag has no valid {SAFE_VALUE} and {pin}; {} gives \
         another value",
        Shown(&staged.value.json),
        stop_command(&attempt.write.at, id, other.as_deref())
    );
    Some(Finding::warning(rule::STOP_GUESSED, text).at(Shown(id)))
}

/// The variant or the JSON with which `--value` gives this value.
fn word_for(derived: &Derived, id: &Id, value: &SafeValue) -> Option<String> {
    let gives_it = |word: &String| {
        let stop = Stop::new(&derived.draft.newest.new, id, Some(word));
        stop.ok().flatten().is_some_and(|stop| stop.value.json == value.json)
    };
    value.variant.iter().chain([&value.json]).find(|word| gives_it(word)).cloned()
}

/// `None` if the last changes have left the value alone, or if the flag cannot give the earlier one any more.
async fn earlier(attempt: &Attempt<'_>, derived: &Derived, id: &Id, guess: &SafeValue) -> Option<Earlier> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let newest = directory.release(at, directory.head(at));
    let suspects =
        std::iter::successors(newest, |release| directory.replaced_by(at, release)).filter(|release| {
            let changed = release.provenance.changed.as_ref().filter(|changed| changed.is_complete());
            changed.is_none_or(|changed| changed.first.iter().any(|changed| changed.id == *id))
        });
    for release in suspects.take(MAX_EARLIER_DOCUMENTS).collect::<Vec<_>>() {
        let before = attempt.documents.index_of(directory.replaced_by(at, release)?).await.ok()?.ok()?;
        let value = Stop::new(&before, id, None).ok()??.value;
        if value.json == guess.json {
            continue;
        }
        return Some(Earlier { changed_in: release.version, word: word_for(derived, id, &value)? });
    }
    None
}
