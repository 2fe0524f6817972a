//! The rule that judges the clients of one SDK key in one region.
//!
//! They are good when they are still there, and have lived with the version. They are bad when they reject it, or
//! keep dying far more than any control group. Everything between is unclear. The control groups are the key's last
//! hour, the key in regions with the old version, and the region's streams of other environments. A control group
//! can excuse a loss, but it never stands in for a survivor.

/// One key in one region.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    /// The clients that were there when the version arrived.
    pub(super) before: u32,
    /// Those of them that were a minute old, or as old as a shorter proof time.
    pub(super) established: u32,
    /// Those of them that were as old as the proof time.
    pub(super) steady: u32,
    /// Those of them that ended within 15 s of getting the version, or while they owed its confirmation.
    pub(super) failed: u32,
    /// How many of those the network explains: their processes came back, or other environments lost their streams too.
    pub(super) interrupted: u32,
    /// The clients that usually end within a proof time, for any cause.
    pub(super) usual_ends: f64,
    /// The short lives in 10 minutes of the hour before: the lower median, and the maximum.
    pub(super) usual_short: u32,
    pub(super) worst_short: u32,
    /// The clients that have the version now, have had it for the proof time, and have yet to fetch it.
    pub(super) present: u32,
    pub(super) settled: u32,
    pub(super) awaited: u32,
    /// The streams that have just ended at their own deadline. Their clients may be back already.
    pub(super) reconnecting: u32,
    /// Some clients end their streams at a deadline, so they settle only with the first stream that began on the version.
    pub(super) has_deadlines: bool,
    /// The settled ones that are only an address.
    pub(super) settled_addresses: u32,
    /// How often pollers seemed to restart in the last 10 minutes, and at most in 10 minutes of the hour before.
    pub(super) restarts: u32,
    pub(super) worst_restarts: u32,
    /// The short lives that began on the version and ended in the last 10 minutes, and their longest chain.
    pub(super) short: u32,
    pub(super) rounds: u32,
    /// The clients that reject the version, and those of them that accepted the old one.
    pub(super) rejecting: u32,
    pub(super) turned: u32,
    /// The clients whose confirmation is overdue.
    pub(super) unconfirmed: u32,
    /// A node has more pollers than it counts.
    pub(super) is_crowded: bool,
    pub(super) has_single_fetches: bool,
}

/// What the clients of a key are compared with.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Controls {
    /// The same key on the old version.
    pub(super) elsewhere: Counts,
    /// The region's streams of other environments that are 10 minutes old: when the version arrived, and now.
    pub(super) neighbours_before: u32,
    pub(super) neighbours: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Bad,
    Unclear(Doubt),
    Good,
    /// Addresses have kept polling, which does not prove that a process has survived.
    Unproven,
    Untested,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    Missing,
    /// Many are missing after short lives, as processes are while their supervisor waits to restart them.
    BackingOff,
    MayLoop,
    MostFailed,
    /// It never reverts, because many healthy processes behind one address can look the same.
    Restarting,
    Rejected,
    Unconfirmed,
    /// Only time is lacking, as in every stage that still bakes.
    Settling,
}

/// The guard `crash-loop`: whether the clients live on.
pub(super) fn judge_lives(key: &Counts, controls: &Controls) -> Verdict {
    let Controls { elsewhere, neighbours_before, neighbours } = *controls;
    let [before, present, settled, short] = [key.before, key.present, key.settled, key.short].map(f64::from);

    // Counts from elsewhere are scaled down to this region's size, and never up.
    let scale = (before.max(1.0) / f64::from(elsewhere.before.max(1))).min(1.0);
    let lost_elsewhere = f64::from(elsewhere.before.saturating_sub(elsewhere.present)) * scale;
    let short_elsewhere = if elsewhere.rounds >= 2 { f64::from(elsewhere.short) * scale } else { 0.0 };
    let is_disturbed = f64::from(neighbours) < 0.75 * f64::from(neighbours_before);

    // An autoscaler may take a quarter away.
    let excused = ((before / 4.0).round() + lost_elsewhere).min((before / 2.0).floor());
    // A client between two streams is not missing, but the key does not pass before it is back.
    let expected = key.present.saturating_add(key.reconnecting);
    let many_missing = f64::from(expected) < before - excused;
    let unreplaced = if key.failed > 0 { key.established.saturating_sub(expected) } else { 0 };
    let awaits_clients = present < before - excused || (key.failed > 0 && key.present < key.established);
    let lasting = f64::from(key.steady).max(before - key.usual_ends);
    let loops = key.rounds >= 3 && short > 3.0 * short_elsewhere.max(key.worst_short.into()) + 2.0;
    let may_loop = key.rounds >= 2 && short > 3.0 * short_elsewhere.max(key.usual_short.into());
    let most_failed =
        f64::from(key.failed.saturating_sub(key.interrupted)) > (before / 2.0 + key.usual_ends).max(1.0);

    if loops && (many_missing || unreplaced >= 2) && !is_disturbed {
        Verdict::Bad
    } else if many_missing && key.rounds >= 2 {
        Verdict::Unclear(Doubt::BackingOff)
    } else if many_missing || unreplaced > 0 {
        Verdict::Unclear(Doubt::Missing)
    } else if f64::from(key.restarts) > 3.0 * f64::from(key.worst_restarts) + 1.0 {
        Verdict::Unclear(Doubt::Restarting)
    } else if may_loop {
        Verdict::Unclear(Doubt::MayLoop)
    } else if most_failed {
        Verdict::Unclear(Doubt::MostFailed)
    } else if awaits_clients || settled < lasting - excused || (key.settled == 0 && key.awaited > 0) {
        Verdict::Unclear(Doubt::Settling)
    } else if key.settled > key.settled_addresses {
        Verdict::Good
    } else if key.settled > 0 {
        Verdict::Unproven
    } else {
        Verdict::Untested
    }
}

/// Whether so many rejections among the clients of one key in one region are the fault of the version, and not of one machine.
pub(super) fn are_too_many(rejecting: u64, clients: u64) -> bool {
    (rejecting >= 2 && 100 * rejecting >= clients) || (rejecting == 1 && clients == 1)
}

/// The guard `rejected`: whether the clients accept the version. Reports alone never make it good.
pub(super) fn judge_reports(key: &Counts) -> Verdict {
    let clients = u64::from(key.before) + u64::from(key.awaited);
    if are_too_many(key.turned.into(), clients) {
        Verdict::Bad
    } else if key.rejecting > 0 {
        Verdict::Unclear(Doubt::Rejected)
    } else if key.unconfirmed > 0 {
        Verdict::Unclear(Doubt::Unconfirmed)
    } else {
        Verdict::Untested
    }
}
