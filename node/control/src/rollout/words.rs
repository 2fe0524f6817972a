//! The sentences of verdicts. Each names the key, the region and the counts.
//!
//! The log stores only the sentence, so [`meridian_api::released_texts`] and released clients read its first words.

use meridian_api::released_texts::would_only_hold;
use meridian_model::EnvironmentRef;
use meridian_model::rollout::{GuardMode, Rollout, Signal, duration_text};
use meridian_serve::adoption::{SUDDEN_MS, WINDOW_MS};

use super::groups::{Group, proof_ms};
use super::rule::{Counts, Doubt, Verdict};
use super::survey::Survey;

/// Why a rollout does not advance.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) fact: String,
    /// The fact, and the commands that abort or advance where an operator has to choose.
    pub(super) text: String,
}

impl From<String> for Hold {
    fn from(fact: String) -> Self {
        Self { text: fact.clone(), fact }
    }
}

impl Hold {
    /// Puts further reasons before this one, so that none hides another.
    pub(super) fn after(self, reasons: &[String]) -> Self {
        let joined = |last: String| [reasons, &[last]].concat().join("; ");
        Self { fact: joined(self.fact), text: joined(self.text) }
    }
}

/// How far the current stage is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Baking,
    Baked,
    Ended,
}

pub(super) struct Words<'a> {
    pub(super) at: &'a EnvironmentRef,
    pub(super) rollout: &'a Rollout,
    pub(super) survey: &'a Survey,
}

impl Words<'_> {
    /// Why a group is bad.
    pub(super) fn harm(&self, signal: Signal, group: &Group) -> String {
        if signal == Signal::Rejected {
            self.doubt(Doubt::Rejected, group)
        } else {
            self.doubt(Doubt::MayLoop, group)
        }
    }

    pub(super) fn doubt(&self, doubt: Doubt, group: &Group) -> String {
        let Counts { before, present, settled, awaited, failed, short, rounds, .. } = group.counts;
        let version = self.rollout.newest;
        let key = format!("key {} in {}", self.survey.key_name(group.key), group.region);
        let clients = before.max(present);
        let mut text = match doubt {
            Doubt::Rejected => {
                let rejecting = group.counts.rejecting;
                return format!(
                    "{rejecting} of {} clients; {key} says {:?}",
                    clients.max(rejecting),
                    group.rejection
                );
            }
            Doubt::Unconfirmed => {
                let unconfirmed = group.counts.unconfirmed;
                let text = format!(
                    "{unconfirmed} of {clients} clients of {key} have not confirmed version {version}"
                );
                return if group.obstacle.is_empty() {
                    text
                } else {
                    format!("{text}; one says {:?}", group.obstacle)
                };
            }
            Doubt::Restarting => {
                let restarts = group.counts.restarts;
                return format!(
                    "pollers of {key} have fetched version {version} anew {restarts} times, as processes do that restart"
                );
            }
            Doubt::Settling => {
                format!(
                    "{key} had {}; {settled} have lived with version {version} for {}",
                    several(before),
                    self.proof()
                )
            }
            Doubt::Missing | Doubt::BackingOff | Doubt::MayLoop | Doubt::MostFailed => {
                format!("{key} had {}; {present} have version {version}", several(before))
            }
        };
        if awaited > 0 {
            text += &format!(", {awaited} have not fetched it yet");
        }
        if failed > 0 {
            text += &format!(", {failed} ended within {} s of getting it", SUDDEN_MS / 1_000);
        }
        if rounds >= 2 {
            let window = duration_text(WINDOW_MS / 1_000);
            text += &format!(", {short} started on it and ended in the last {window}, {rounds} in a row");
        }
        let mut nodes = self.survey.nodes.iter().filter(|node| node.edge.is_none());
        match nodes.find(|node| node.region == group.region && node.silent_ms.is_some()) {
            Some(silent) => format!("{text}; {} does not answer", silent.name()),
            None => text,
        }
    }

    /// A hold, with the two ways out of it.
    pub(super) fn hold(&self, fact: &str) -> Hold {
        let at = self.at;
        let text = format!(
            "{fact}. Take it back with `meridian rollout abort {at} --reason TEXT`, \
             or go on with `meridian rollout advance {at} --reason TEXT`"
        );
        Hold { fact: fact.to_owned(), text }
    }

    /// What the groups of the current stage have shown.
    pub(super) fn result(&self, groups: &[&Group], phase: Phase) -> String {
        let has_baked = phase != Phase::Baking;
        let no_evidence = if phase == Phase::Ended { "tested nothing" } else { "no evidence yet" };
        let Self { at, rollout, survey } = *self;
        let version = rollout.newest;
        let is_off = |signal| rollout.policy.guards.mode(signal) == GuardMode::Off;
        let verdicts =
            || groups.iter().flat_map(|group| group.verdicts().map(|(signal, it)| (signal, it, *group)));
        let sum =
            |count: fn(&Counts) -> u32| groups.iter().map(|it| u64::from(count(&it.counts))).sum::<u64>();
        let clients = sum(|it| it.before.max(it.present));

        let mut recorded = rollout.verdicts.iter().filter(|verdict| verdict.stage == rollout.stage());
        if let Some(bad) = recorded.clone().find(|it| !would_only_hold(&it.signal.to_string(), &it.reason)) {
            return format!("bad: {}", bad.reason);
        }
        if let Some((signal, _, group)) = verdicts().find(|(_, verdict, _)| *verdict == Verdict::Bad) {
            return format!(
                "{}: {}",
                if is_off(signal) { "not judged" } else { "bad" },
                self.harm(signal, group)
            );
        }
        for (signal, verdict, group) in verdicts() {
            if let Verdict::Unclear(doubt) = verdict
                && (has_baked || doubt != Doubt::Settling)
            {
                return format!(
                    "{}: {}",
                    if is_off(signal) { "not judged" } else { "unclear" },
                    self.doubt(doubt, group)
                );
            }
        }
        if let Some(unclear) = recorded.next() {
            return format!("unclear: {}", unclear.reason);
        }
        if let Some(node) = survey.lost_node(at, rollout) {
            return format!("{no_evidence}: node {node} has restarted, and its counts from before are lost");
        }
        let is_good = groups.iter().any(|group| group.lives == Verdict::Good);
        let is_settling = groups.iter().any(|group| group.lives == Verdict::Unclear(Doubt::Settling));
        let mut text = if is_settling || (!is_good && !has_baked && clients > 0) {
            return format!("baking: {} of {clients} clients have version {version}", sum(|it| it.present));
        } else if is_good {
            let verdict = if is_off(Signal::CrashLoop) { "not judged" } else { "good" };
            let settled = sum(|it| it.settled.saturating_sub(it.settled_addresses));
            format!(
                "{verdict}: {settled} of {clients} clients lived with version {version} for {}",
                self.proof()
            )
        } else if groups.iter().any(|group| group.has_lasted()) {
            format!("{no_evidence}: no process proved that it lived with version {version}")
        } else if groups.is_empty() {
            format!(
                "{no_evidence}: no client stayed with version {version}; evaluations and jobs do not count"
            )
        } else {
            format!("{no_evidence}: no client stayed with version {version}")
        };
        let ended = sum(|it| it.failed.saturating_add(it.short));
        if ended > 0 {
            text += &format!("; {ended} ended");
        }
        let keys =
            groups.iter().filter(|it| it.lives == Verdict::Untested || has_unnamed_pollers(&it.counts));
        let mut untested = keys
            .map(|it| format!("key {} in {}{}", survey.key_name(it.key), it.region, blind_spot(&it.counts)));
        match (untested.next(), untested.count()) {
            (None, _) => text,
            (Some(first), 0) => format!("{text}; untested: {first}"),
            (Some(first), more) => format!("{text}; untested: {first}, and {more} more"),
        }
    }

    pub(super) fn proof(&self) -> String {
        duration_text(proof_ms(self.rollout) / 1_000)
    }
}

fn several(clients: u32) -> String {
    format!("{clients} client{}", if clients == 1 { "" } else { "s" })
}

/// A session that lives says nothing about such pollers of the same key.
fn has_unnamed_pollers(counts: &Counts) -> bool {
    counts.settled_addresses > 0 || counts.has_single_fetches
}

/// Why the nodes cannot see whether the clients of a key live.
fn blind_spot(counts: &Counts) -> &'static str {
    if counts.is_crowded {
        ", which has more session ids than a node counts"
    } else if has_unnamed_pollers(counts) {
        ", which has requests without meridian-client-id or a session id"
    } else if counts.short > 0 {
        ", whose sessions are too short"
    } else {
        ""
    }
}

/// Names the first few, and counts the others. `None` if there are none.
pub(super) fn some_of<T>(all: &[T], name: impl Fn(&T) -> String) -> Option<String> {
    /// Keeps a sentence readable.
    const MAX_NAMED: usize = 3;
    let mut names: Vec<_> = all.iter().take(MAX_NAMED).map(name).collect();
    if all.len() > MAX_NAMED {
        names.push(format!("and {} more", all.len() - MAX_NAMED));
    }
    (!names.is_empty()).then(|| names.join(", "))
}
