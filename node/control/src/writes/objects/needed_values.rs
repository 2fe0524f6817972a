//! Words the refusal of a stop whose value is not known, with commands that the operator can paste.

use std::time::Duration;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, Index, SafeValue, differs_in_value};
use meridian_flags::stop_values::{Doubt, default_value};
use meridian_flags::stops::Stop;
use meridian_model::{Role, Shown, Version};

use super::stops::may_name_any_value;
use crate::writes::last_change::{LastChange, undoable_change};
use crate::writes::proposal::Attempt;
use crate::writes::wording::{as_argument, stop_command};
use crate::writes::{Author, approvals};

/// A refusal waits no longer for the history.
const PATIENCE: Duration = Duration::from_secs(1);

/// Each one is read and indexed.
const MAX_EARLIER_DOCUMENTS: usize = 8;

/// More commands would not fit on a screen.
const MAX_FLAGS: usize = 10;

/// A flag before a release changed it.
struct Earlier {
    changed_in: Version,
    version: Version,
    /// `None` if it had the default that it has now.
    default: Option<SafeValue>,
}

/// One finding for each command. `others` are the flags of the request whose values are known.
pub(super) async fn ways_forward(
    attempt: &Attempt<'_>,
    doubts: &[(Id, Doubt)],
    others: &[Id],
) -> Vec<Finding> {
    let at = &attempt.write.at;
    let deadline = tokio::time::Instant::now() + PATIENCE.min(attempt.sender.time_left() / 4);
    let served = attempt.documents.served_indexes(attempt.directory).await.unwrap_or_default();
    let mut findings = Vec::new();
    for (id, doubt) in doubts.iter().take(MAX_FLAGS) {
        let Some(newest) = served.iter().rfind(|document| document.get(id).is_some()) else { continue };
        let earlier = tokio::time::timeout_at(deadline, Box::pin(earlier(attempt, id, newest))).await;
        let earlier = earlier.ok().flatten();
        let is_rolling_out =
            matches!(&served[..], [settled, newest] if differs_in_value(settled, newest, id));
        let undo = if is_rolling_out {
            Some(format!("`meridian rollback {at}` aborts the rollout that changes it"))
        } else {
            tokio::time::timeout_at(deadline, Box::pin(undo(attempt, id))).await.ok().flatten()
        };
        let ways = if may_name_any_value(attempt) {
            stops(attempt, id, *doubt, newest, earlier).into_iter().chain(undo).collect()
        } else {
            ways_without_value(attempt, id, *doubt, undo, earlier)
        };
        findings
            .extend(ways.into_iter().map(|way| Finding::error(rule::STOP_VALUE_NEEDED, way).at(Shown(id))));
    }
    if (1..=MAX_FLAGS).contains(&others.len()) {
        let ids: Vec<_> = others.iter().map(|id| as_argument(id)).collect();
        let way = format!("`meridian flag stop {at} {}` stops the other flags", ids.join(" "));
        findings.push(Finding::error(rule::STOP_VALUE_NEEDED, way));
    }
    findings
}

fn stops(
    attempt: &Attempt<'_>,
    id: &Id,
    doubt: Doubt,
    newest: &Index,
    earlier: Option<Earlier>,
) -> Vec<String> {
    let (option, when) = match (needs_approval(attempt), is_admin(attempt)) {
        (false, _) => ("", ""),
        // With a reason, an admin needs no second person.
        (true, true) => (" --reason TEXT", ""),
        (true, false) => (" --queue", ", once a colleague approves it"),
    };
    let way = |word: Option<&str>, effect: &str| {
        format!("{}{option}` {effect}{when}", stop_command(&attempt.write.at, id, word).trim_end_matches('`'))
    };
    match doubt {
        Doubt::Inverted => vec![
            way(Some("true"), "turns it on for all users, which stops what it guards"),
            way(Some("false"), "turns it off for all users, which releases what it guards"),
        ],
        Doubt::OpensAnother => vec![
            way(Some("true"), "turns it on for all users, so that it keeps everybody out"),
            way(Some("false"), "turns it off for all users, so that it keeps nobody out"),
        ],
        Doubt::NotBoolean => {
            let gives = |value: &SafeValue, which: &str| {
                way(word_for(newest, id, value).as_deref(), &format!("gives {}, {which}", Shown(&value.json)))
            };
            let earlier = earlier.and_then(|it| {
                Some(gives(&it.default?, &format!("the value from before version {}", it.changed_in)))
            });
            let present =
                default_value(newest, id).map(|it| gives(&it, "its present default, which may be the cause"));
            earlier.into_iter().chain(present).chain([way(None, "gives any value of its type")]).collect()
        }
    }
}

/// The rollback of the flag's last change, if that was made in the last day and this token may undo it.
async fn undo(attempt: &Attempt<'_>, id: &Id) -> Option<String> {
    let LastChange { release, old, new, .. } = undoable_change(attempt, id).await.ok()?;
    // Undoing a mitigation is a launch, which is not what the operator has asked for.
    if !approvals::is_recent(attempt, release.time_ms) || approvals::is_mitigation(&old, &new, id) {
        return None;
    }
    let gives = default_value(&old, id).map(|value| format!(", and gives {} by default", Shown(&value.json)));
    Some(format!(
        "`meridian flag rollback {} {}` undoes its change in version {} in all regions{}",
        attempt.write.at,
        as_argument(id),
        release.version,
        gives.unwrap_or_default()
    ))
}

fn needs_approval(attempt: &Attempt<'_>) -> bool {
    attempt.directory.needs_approvals(&attempt.write.at) && approvals::exemption(attempt).is_none()
}

fn is_admin(attempt: &Attempt<'_>) -> bool {
    matches!(&attempt.sender.author, Author::Operator(it) if it.token().may_in(Role::Admin, &attempt.write.at))
}

/// For a token that cannot name a value, because it may not skip the stages.
fn ways_without_value(
    attempt: &Attempt<'_>,
    id: &Id,
    doubt: Doubt,
    undo: Option<String>,
    earlier: Option<Earlier>,
) -> Vec<String> {
    let at = &attempt.write.at;
    let id = as_argument(id);
    let (queue, how) = match attempt.directory.running_rollout(at) {
        _ if needs_approval(attempt) => (" --queue", "once a colleague approves it"),
        Some(_) => (" --queue", "stage by stage"),
        None => ("", "stage by stage"),
    };
    let back = undo.or_else(|| {
        let Earlier { changed_in, version, .. } = earlier?;
        Some(format!(
            "`meridian flag rollback {at} {id} --to {version}{queue}` undoes its change in version {changed_in}, {how}"
        ))
    });
    let (command, state) = if doubt == Doubt::NotBoolean { ("disable", "off") } else { ("enable", "on") };
    let switch = format!(
        "`meridian flag {command} {at} {id}{queue}` turns it {state} {how}; only a token that may skip the stages can name a value"
    );
    back.into_iter().chain([switch]).collect()
}

/// The variant or the JSON with which `--value` gives this value.
fn word_for(newest: &Index, id: &Id, value: &SafeValue) -> Option<String> {
    let gives_it =
        |word: &&String| Stop::named(&[newest], id, word).is_ok_and(|stop| stop.value.json == value.json);
    value.variant.iter().chain([&value.json]).find(gives_it).cloned()
}

/// The last change of the flag's default, or else its last change.
async fn earlier(attempt: &Attempt<'_>, id: &Id, newest: &Index) -> Option<Earlier> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let head = directory.release(at, directory.head(at));
    let suspects =
        std::iter::successors(head, |release| directory.replaced_by(at, release)).filter(|release| {
            let changed = release.provenance.changed.as_ref().filter(|changed| changed.is_complete());
            let is_stop_or_resume = release.provenance.actions.iter().any(|(other, _)| other == id);
            !is_stop_or_resume
                && changed.is_none_or(|changed| changed.first.iter().any(|changed| changed.id == *id))
        });
    let present = default_value(newest, id).map(|value| value.json);
    let mut last_change = None;
    for release in suspects.take(MAX_EARLIER_DOCUMENTS).collect::<Vec<_>>() {
        let Some(replaced) = directory.replaced_by(at, release) else { break };
        let Ok(Ok(before)) = attempt.documents.index_of(replaced).await else { break };
        if before.get(id).is_none() {
            break;
        }
        let default = default_value(&before, id).filter(|value| Some(&value.json) != present.as_ref());
        let found = Earlier { changed_in: release.version, version: replaced.version, default };
        if found.default.is_some() {
            return Some(found);
        }
        if last_change.is_none() && differs_in_value(&before, newest, id) {
            last_change = Some(found);
        }
    }
    last_change
}
