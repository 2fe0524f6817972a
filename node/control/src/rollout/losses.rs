//! Remembers the clients that a rollout has lost. Otherwise the next version would pass their empty stage untested.

use meridian_model::KeyId;
use meridian_model::bounds::MAX_LOSSES;
use meridian_model::rollout::Loss;

use super::groups::Group;
use super::judge::Evidence;
use super::rule::{Counts, Verdict};

/// A group of the stage that has lost many clients, and that the log does not know yet.
pub(super) fn unrecorded(evidence: &Evidence<'_>, groups: &[Group]) -> Option<(Loss, String)> {
    let Evidence { rollout, survey, .. } = *evidence;
    if rollout.losses.len() >= MAX_LOSSES {
        return None;
    }
    groups.iter().find_map(|group| {
        let Counts { established: clients, failed, present, .. } = group.counts;
        let is_known = rollout.losses.iter().any(|loss| is_of(loss, group) && loss.clients >= clients);
        let is_doubted = matches!(group.lives, Verdict::Bad | Verdict::Unclear(_));
        if is_known || !is_doubted || failed == 0 || present >= needed(clients) {
            return None;
        }
        let is_canary = rollout.is_canary_stage();
        let loss = Loss {
            version: rollout.version,
            region: group.region.clone(),
            key: group.key,
            clients,
            is_canary,
        };
        Some((loss, format!("key {} has {present} of its {clients} clients", survey.key_name(group.key))))
    })
}

/// Why the stage waits for the clients of an earlier rollout, if it does.
pub(super) fn awaited(evidence: &Evidence<'_>, groups: &[Group]) -> Option<String> {
    let Evidence { rollout, survey, ticks, .. } = *evidence;
    let earlier =
        rollout.losses.iter().filter(|loss| loss.version != rollout.version && rollout.is_stage_of(loss));
    // The clients of a revoked key cannot come back.
    let mut earlier =
        earlier.filter(|loss| survey.directory.key_by_id(KeyId(loss.key.to_be_bytes())).is_some());
    earlier.find_map(|loss| {
        let counts =
            groups.iter().find(|group| is_of(loss, group)).map(|group| group.counts).unwrap_or_default();
        let back = counts.present.saturating_add(counts.awaited).saturating_add(counts.reconnecting);
        let state = if back < needed(loss.clients) {
            format!("{back} are back; start them again, unless they are gone permanently")
        } else if counts.settled < needed(loss.clients) && rollout.has_baked(ticks) {
            format!("{} have lived with version {} for long enough", counts.settled, rollout.newest)
        } else {
            return None;
        };
        let Loss { version, region, clients, .. } = loss;
        let clients = format!("{clients} client{}", if *clients == 1 { "" } else { "s" });
        let key = survey.key_name(loss.key);
        Some(format!("key {key} in {region} had {clients} until it got version {version}, and {state}"))
    })
}

fn is_of(loss: &Loss, group: &Group) -> bool {
    (&loss.region, loss.key) == (&group.region, group.key)
}

/// An autoscaler may take a quarter away.
fn needed(clients: u32) -> u32 {
    clients - clients / 4
}
