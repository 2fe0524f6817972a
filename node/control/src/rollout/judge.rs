//! Decides what happens to a running rollout: revert, else hold, else advance.
//!
//! Only the behaviour of clients reverts a rollout. Silence holds it, whatever the modes of the guards are.

use std::collections::{BTreeMap, BTreeSet};

use meridian_api::released_texts::WOULD_HOLD;
use meridian_model::rollout::{GuardMode, Rollout, Signal, Step, duration_text};
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::admin::ServiceLevel;
use meridian_replication::failpoint::planted;
use meridian_serve::config::Slo;

use super::groups::{Group, is_in_stage, proof_ms};
use super::losses;
use super::rule::{Doubt, Verdict};
use super::survey::{NodeCounts, Survey};
use super::words::{Hold, Phase, Words};

/// A silent node is ignored after this time, because its clients use the other nodes of its region.
const IGNORE_SILENT_MS: u64 = 10_000;

/// A key must be clear for this part of the proof time, which is a minute of ten, so that it does not pass at its
/// first lucky moment.
const CLEAR_DIVISOR: u64 = 10;

/// Processes that back off return together, so their key must be clear for this many times as long. Six minutes outlast the
/// longest back-off of Kubernetes.
const BACK_OFF_FACTOR: u64 = 6;

/// Clients get a version, and edges report, this much later than the log begins a stage.
const ARRIVAL_SLACK_MS: u64 = 4_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Propose(Step, String),
    Hold(Hold),
    /// The stage bakes, or waits for an operator.
    Wait,
}

pub(super) struct Evidence<'a> {
    pub(super) at: &'a EnvironmentRef,
    pub(super) rollout: &'a Rollout,
    /// Read before the survey, so that the survey covers the whole bake time.
    pub(super) ticks: u64,
    /// Its names are those that the rollouts remove.
    pub(super) survey: &'a Survey,
    pub(super) levels: &'a [ServiceLevel],
}

/// What a leader has seen of one stage. A new leader judges all keys again.
#[derive(Default)]
pub(super) struct Seen {
    /// When it first saw the stage, and first saw it baked.
    since_ms: Option<u64>,
    baked_at_ms: Option<u64>,
    /// Until when each doubted group must stay clear, and the last doubt.
    doubted: BTreeMap<(Name, u64), (u64, String)>,
    /// Each group as it was when it passed. It can still revert.
    passed: BTreeMap<(Name, u64), Group>,
}

impl Evidence<'_> {
    /// `now_ms` is any steady clock.
    pub(super) fn judge(&self, seen: &mut Seen, now_ms: u64) -> Decision {
        let Self { at, rollout, survey, ticks, .. } = *self;
        let mut groups = survey.groups(at, rollout);
        let mut findings = Vec::new();
        for signal in Signal::ALL {
            let finding = match signal {
                Signal::CrashLoop | Signal::Rejected => {
                    let bad = groups.iter().find(|group| group.verdicts().contains(&(signal, Verdict::Bad)));
                    bad.map(|group| self.words().harm(signal, group))
                }
                Signal::MissingName => self.missing_name(),
                Signal::ServiceLevel => self.service_level(),
            };
            let Some(reason) = finding.map(|finding| format!("{signal}: {finding}")) else { continue };
            match self.mode(signal) {
                GuardMode::On if signal.reverts() => return Decision::Propose(Step::Revert(signal), reason),
                GuardMode::On => findings.push(reason),
                GuardMode::Watch if !self.is_recorded(signal) => {
                    return Decision::Propose(Step::Verdict(signal), reason);
                }
                GuardMode::Watch | GuardMode::Off => {}
            }
        }
        let current = survey.of_stage(at, rollout, rollout.stage());
        let silence = if planted("advance-unseen") { None } else { self.silence(&current) };
        // No key passes on the counts of a part of its nodes.
        if let Some(reason) = silence.or_else(|| self.blindness(&current)) {
            return Decision::Hold(self.words().hold(&reason).after(&findings));
        }
        groups.retain(|group| is_in_stage(rollout, &group.region));
        let minds_losses = self.mode(Signal::CrashLoop) == GuardMode::On;
        if minds_losses && let Some((loss, reason)) = losses::unrecorded(self, &groups) {
            return Decision::Propose(Step::Lost(loss), reason);
        }
        let awaited = if minds_losses { losses::awaited(self, &groups) } else { None };
        let unpassed = self.pass(groups, seen, now_ms);
        let missing: Vec<_> = rollout.missing_checks().into_iter().map(Name::as_str).collect();
        if let Some(Decision::Hold(hold)) = unpassed {
            Decision::Hold(hold.after(&findings))
        } else if !findings.is_empty() {
            Decision::Hold(findings.join("; ").into())
        } else if let Some(reason) = awaited {
            Decision::Hold(self.words().hold(&reason))
        } else if let Some(decision) = unpassed {
            decision
        } else if !rollout.has_baked(ticks) && !planted("advance-unbaked") {
            Decision::Wait
        } else if let Some(reason) = self.untested_canary(seen) {
            Decision::Hold(self.words().hold(&reason))
        } else if let Some(first) = missing.first() {
            let missing = missing.join(", ");
            Decision::Hold(
                format!("waits for {missing}; run `meridian rollout check {at} {first} --run CMD`").into(),
            )
        } else if rollout.may_advance(ticks) || planted("advance-unbaked") {
            let result = self.words().result(&seen.passed.values().collect::<Vec<_>>(), Phase::Ended);
            Decision::Propose(Step::Baked { stage: rollout.stage() }, result)
        } else {
            Decision::Wait
        }
    }

    /// Lets the groups of the stage pass that are clear. Returns what to do about the others, if there are any.
    fn pass(&self, groups: Vec<Group>, seen: &mut Seen, now_ms: u64) -> Option<Decision> {
        let has_baked = self.rollout.has_baked(self.ticks);
        let clear_ms = proof_ms(self.rollout) / CLEAR_DIVISOR;
        let is_newly_seen = now_ms < *seen.since_ms.get_or_insert(now_ms) + clear_ms;
        let due_ms = has_baked.then(|| *seen.baked_at_ms.get_or_insert(now_ms) + clear_ms + ARRIVAL_SLACK_MS);
        let mut hold = None;
        let mut waits = false;
        for group in groups {
            let place = (group.region.clone(), group.key);
            let next_stream_ms = if group.counts.has_deadlines { proof_ms(self.rollout) } else { 0 };
            let is_late = due_ms.is_some_and(|due_ms| now_ms >= due_ms + next_stream_ms);
            let doubt = |mode| {
                group.verdicts().into_iter().find_map(|(signal, verdict)| match verdict {
                    Verdict::Unclear(doubt) if self.mode(signal) == mode => Some((signal, doubt)),
                    _ => None,
                })
            };
            let (holding, watching) = (doubt(GuardMode::On), doubt(GuardMode::Watch));
            if let Some(passed) = seen.passed.get_mut(&place) {
                if matches!(passed.lives, Verdict::Untested | Verdict::Unproven)
                    && group.has_lasted()
                    && holding.is_none()
                {
                    *passed = group;
                }
                continue;
            }
            // A key of short jobs is never clear for long, and does not make the stage good.
            let must_stay_clear = group.lives != Verdict::Untested;
            if let Some((signal, doubt)) = holding {
                waits = true;
                if doubt != Doubt::Settling || is_late {
                    let reason = self.words().doubt(doubt, &group);
                    let reason =
                        if doubt == Doubt::Rejected { format!("{signal}: {reason}") } else { reason };
                    hold.get_or_insert_with(|| self.words().hold(&reason));
                    let factor = if doubt == Doubt::BackingOff { BACK_OFF_FACTOR } else { 1 };
                    let earlier_ms = seen.doubted.get(&place).map_or(0, |(until_ms, _)| *until_ms);
                    seen.doubted.insert(place, (earlier_ms.max(now_ms + factor * clear_ms), reason));
                }
            } else if let Some((until_ms, reason)) =
                seen.doubted.get(&place).filter(|it| now_ms < it.0 && must_stay_clear)
            {
                let left = duration_text((until_ms - now_ms).div_ceil(1_000));
                hold = hold.or_else(|| {
                    Some(format!("must stay clear for {left} more, after this: {reason}").into())
                });
            } else if !has_baked || is_newly_seen || (watching.is_some() && !is_late) {
                waits = true;
            } else if let Some((signal, doubt)) = watching.filter(|(signal, _)| !self.is_recorded(*signal)) {
                let reason = format!("{signal}{WOULD_HOLD}{}", self.words().doubt(doubt, &group));
                return Some(Decision::Propose(Step::Verdict(signal), reason));
            } else {
                seen.doubted.remove(&place);
                seen.passed.insert(place, group);
            }
        }
        hold.map(Decision::Hold).or((waits && !planted("advance-unbaked")).then_some(Decision::Wait))
    }

    fn words(&self) -> Words<'_> {
        Words { at: self.at, rollout: self.rollout, survey: self.survey }
    }

    fn mode(&self, signal: Signal) -> GuardMode {
        self.rollout.policy.guards.mode(signal)
    }

    fn is_recorded(&self, signal: Signal) -> bool {
        self.rollout.verdicts.iter().any(|verdict| verdict.signal == signal)
    }

    /// Why the counts of a node that answers are useless. That does not matter if no guard may act on them.
    fn blindness(&self, current: &[NodeCounts<'_>]) -> Option<String> {
        if [Signal::CrashLoop, Signal::Rejected].iter().all(|signal| self.mode(*signal) != GuardMode::On) {
            return None;
        }
        let (node, _) = current.iter().find(|(node, counts)| {
            let trial = counts.and_then(|counts| counts.trial.as_ref());
            !node.is_drained && trial.is_some_and(|trial| trial.is_truncated)
        })?;
        Some(format!(
            "{} in {} has more keys in running rollouts than fit into its answer; wait for other rollouts to end",
            node.name(),
            node.region
        ))
    }

    /// A canary stage exists only to test, so it does not end without a survivor.
    fn untested_canary(&self, seen: &Seen) -> Option<String> {
        let Self { at, rollout, survey, .. } = *self;
        let has_lasted = seen.passed.values().any(Group::has_lasted);
        if !rollout.is_canary_stage() || has_lasted || self.mode(Signal::CrashLoop) != GuardMode::On {
            return None;
        }
        let clients = |on_edges: bool| {
            let analyses =
                survey.analyses(at, rollout).into_iter().filter(|(node, _)| node.edge.is_some() == on_edges);
            let keys = analyses.flat_map(|(_, analysis)| &analysis.keys).filter(|counts| counts.is_canary);
            keys.map(|counts| u64::from(counts.present)).sum::<u64>()
        };
        let version = rollout.newest;
        Some(match (clients(false), clients(true)) {
            (0, 0) => format!(
                "no client of a canary key has got a change with version {version}; start one with a key from \
                 `meridian key create {at} --canary`"
            ),
            (0, on_edges) => format!(
                "all {on_edges} clients of canary keys are on edges, which cannot serve them version {version}; \
                 connect one to a member"
            ),
            (1.., _) => format!(
                "no client of a canary key has lived with version {version} for {} yet",
                self.words().proof()
            ),
        })
    }

    fn missing_name(&self) -> Option<String> {
        let (environment, version) = (self.at.to_string(), self.rollout.version);
        let since_ms = self.survey.directory.release(self.at, version).map_or(0, |release| release.time_ms);
        let mut sessions = BTreeMap::<&str, BTreeSet<u64>>::new();
        for used in self.survey.names.iter().filter(|used| used.environment == environment) {
            let misses = used.misses.iter().filter(|miss| miss.release_ms >= since_ms);
            sessions.entry(&used.id).or_default().extend(misses.map(|miss| miss.session));
        }
        let (id, sessions) = sessions.into_iter().find(|(_, sessions)| sessions.len() >= 2)?;
        let name = id.split_once('/').map_or(id, |(_, name)| name);
        Some(format!(
            "at least {} applications ask for {name:?}, which is not in version {version}",
            sessions.len()
        ))
    }

    /// An alert lasts for up to 30 minutes after its last error, so the shortest window says whether the errors go on.
    fn service_level(&self) -> Option<String> {
        let level = self.levels.iter().find(|level| {
            level.alert == "page"
                && level.burn_rates.first().is_some_and(|shortest| shortest.rate > 1.0)
                && level.project.is_empty()
                && [Slo::Reads, Slo::Latency].iter().any(|slo| slo.name() == level.slo)
                && level.region.parse().is_ok_and(|region| is_in_stage(self.rollout, &region))
        })?;
        Some(format!("`{}` of {} has the alert `page`", level.slo, level.region))
    }

    fn silence(&self, current: &[NodeCounts<'_>]) -> Option<String> {
        let Self { rollout, survey, .. } = *self;
        let members = || survey.nodes.iter().filter(|node| node.edge.is_none());
        if members().all(|node| node.silent_ms.is_some()) {
            return Some("no node answers".to_owned());
        }
        let named = rollout.policy.regions(rollout.stage());
        let regions: BTreeSet<_> = named.iter().chain(current.iter().map(|(node, _)| &node.region)).collect();
        regions.into_iter().find_map(|region| {
            let mut nodes: Vec<_> =
                current.iter().filter(|(node, _)| node.region == *region).copied().collect();
            if nodes.is_empty() {
                let silent = members().find(|node| node.silent_ms.is_some() && !node.is_drained)?;
                return Some(format!(
                    "{} does not answer, and the edges of {region} may follow it",
                    silent.name()
                ));
            }
            // Edges have to answer only for a region without members, because they come and go.
            let has_members = nodes.iter().any(|(node, _)| node.edge.is_none());
            nodes.retain(|(node, _)| !node.is_drained && node.edge.is_none() == has_members);
            region_silence(region, &nodes, rollout)
        })
    }
}

/// Why the nodes that have to answer for a region do not show what it does.
fn region_silence(region: &Name, nodes: &[NodeCounts<'_>], rollout: &Rollout) -> Option<String> {
    let version = rollout.newest;
    let serves = |&(_, counts): &NodeCounts<'_>| {
        counts.is_some_and(
            |it| if rollout.is_canary_stage() { it.trial.is_some() } else { it.serves >= version },
        )
    };
    let serving = || nodes.iter().filter(|answer| serves(answer));
    if nodes.is_empty() {
        None
    } else if nodes.iter().all(|(node, _)| node.silent_ms.is_some()) {
        Some(format!("no node of {region} answers"))
    } else if serving().next().is_none() {
        Some(format!("no node of {region} has confirmed that it serves version {version}"))
    } else if serving().all(|(node, _)| node.is_unsteady) {
        Some(format!("the nodes of {region} do not answer steadily"))
    } else {
        let (node, _) =
            nodes.iter().find(|(node, _)| node.silent_ms.is_some_and(|ms| ms < IGNORE_SILENT_MS))?;
        Some(format!("{} in {region} does not answer", node.name()))
    }
}

#[cfg(test)]
pub(super) mod tests;
