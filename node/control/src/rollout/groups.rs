//! Sums the counts of all nodes by region and key, with the baselines of nodes that have restarted or are silent.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::rollout::{Rollout, Signal};
use meridian_model::{EnvironmentRef, KeyId, Name};
use meridian_proto::raft::KeptCounts;
use meridian_proto::relay::{Baseline, KeyCounts, TrialCounts};
use meridian_serve::adoption::{WINDOW_MS, WINDOWS};

use super::rule::{Controls, Counts, Verdict, judge_lives, judge_reports};
use super::survey::{Node, Survey};

/// Ticks may be this far ahead of the uptime of a node that started just before the stage.
const TICK_SLACK_MS: u64 = 2_000;

/// The clients of one key in one region that get the version, with the verdicts on them.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) region: Name,
    pub(super) key: u64,
    pub(super) counts: Counts,
    pub(super) lives: Verdict,
    pub(super) reports: Verdict,
    /// What one of the clients says about the version, and about its own machine.
    pub(super) rejection: String,
    pub(super) obstacle: String,
}

impl Group {
    /// Whether a client or an address has had the version for the proof time.
    pub(super) fn has_lasted(&self) -> bool {
        matches!(self.lives, Verdict::Good | Verdict::Unproven)
    }

    pub(super) fn verdicts(&self) -> [(Signal, Verdict); 2] {
        [(Signal::Rejected, self.reports), (Signal::CrashLoop, self.lives)]
    }
}

/// The time for which a client must have had the version.
pub(super) fn proof_ms(rollout: &Rollout) -> u64 {
    rollout.bake_s().saturating_mul(1_000).min(WINDOW_MS)
}

/// Whether the current stage judges the clients of a region.
pub(super) fn is_in_stage(rollout: &Rollout, region: &Name) -> bool {
    rollout.is_canary_stage() || rollout.policy.stage_of(region) == rollout.stage()
}

impl Survey {
    /// The nodes that answer about this rollout, with their counts.
    pub(super) fn analyses(&self, at: &EnvironmentRef, rollout: &Rollout) -> Vec<(&Node, &TrialCounts)> {
        let answers = self.answers(at, rollout.newest, Some(rollout)).into_iter();
        let analyses = answers.filter_map(|(node, counts)| Some((node, counts?.trial.as_ref()?)));
        analyses.filter(|(_, analysis)| analysis.rollout == rollout.version).collect()
    }

    /// Adds the baselines of this survey to the kept ones. `ticks` must be older than the survey.
    pub(super) fn keep(&mut self, at: &EnvironmentRef, rollout: &Rollout, ticks: u64) {
        let environment = at.to_string();
        let stage_ms = (rollout.baked_ticks + ticks.saturating_sub(rollout.since_tick)).saturating_mul(1_000);
        let mut newer = Vec::new();
        for (node, analysis) in
            self.analyses(at, rollout).into_iter().filter(|(_, analysis)| analysis.is_exposed)
        {
            let runs = || self.kept.of(&environment, rollout.version).filter(|kept| kept.node == node.id);
            let known = runs().find(|kept| kept.boot == node.boot);
            // Edges come and go, so a young one has not lost anything.
            let is_lost = node.edge.is_none()
                && runs().next().is_none()
                && node.uptime_ms.saturating_add(TICK_SLACK_MS) < stage_ms
                && is_in_stage(rollout, &node.region);
            let lost_in_stage =
                known.map_or(if is_lost { rollout.stage() } else { 0 }, |it| it.lost_in_stage);
            let earlier = known.map_or(&[][..], |known| &known.keys);
            let keys = if lost_in_stage > 0 { peaks(analysis, earlier) } else { baselines(analysis) };
            if node.edge.is_none() || known.is_some() || !keys.is_empty() {
                newer.push(KeptCounts {
                    environment: environment.clone(),
                    rollout: rollout.version,
                    node: node.id,
                    boot: node.boot,
                    region: node.region.to_string(),
                    lost_in_stage,
                    neighbours_before: analysis.neighbours_before,
                    keys,
                    uptime_ms: node.uptime_ms,
                });
            }
        }
        newer.into_iter().for_each(|counts| self.kept.merge(counts));
    }

    /// A member that has restarted in this stage, and whose earlier numbers no member has.
    pub(super) fn lost_node(&self, at: &EnvironmentRef, rollout: &Rollout) -> Option<u64> {
        let mut kept = self.kept.of(&at.to_string(), rollout.version);
        kept.find(|kept| kept.lost_in_stage == rollout.stage()).map(|kept| kept.node)
    }

    /// The groups of all stages that have begun.
    pub(super) fn groups(&self, at: &EnvironmentRef, rollout: &Rollout) -> Vec<Group> {
        let mut sums = BTreeMap::<(Name, u64), Sum<'_>>::new();
        let mut elsewhere = BTreeMap::<u64, Sum<'_>>::new();
        let mut regions = BTreeMap::<Name, Controls>::new();
        let mut kept: BTreeMap<_, _> =
            self.kept.of(&at.to_string(), rollout.version).map(|it| ((it.node, it.boot), it)).collect();
        for (node, analysis) in self.analyses(at, rollout) {
            // The peaks of a node that has lost its numbers replace its baselines.
            let run = (node.id, node.boot);
            let is_lost = kept.get(&run).is_some_and(|kept| kept.lost_in_stage > 0);
            let region = regions.entry(node.region.clone()).or_default();
            add(&mut region.neighbours, analysis.neighbours);
            if !is_lost {
                kept.remove(&run);
                add(&mut region.neighbours_before, analysis.neighbours_before);
            }
            for counts in &analysis.keys {
                let place = || (node.region.clone(), counts.key);
                if counts.is_exposed {
                    let sum = sums.entry(place()).or_default();
                    sum.add_living(counts);
                    sum.add_baseline(if is_lost { None } else { counts.baseline.as_ref() });
                } else if rollout.has_reached(&node.region) {
                    add(&mut sums.entry(place()).or_default().counts.awaited, counts.present);
                } else {
                    let sum = elsewhere.entry(counts.key).or_default();
                    sum.add_living(counts);
                    sum.add_baseline(counts.baseline.as_ref());
                }
            }
        }
        for kept in kept.into_values() {
            let Ok(region) = kept.region.parse::<Name>() else { continue };
            add(&mut regions.entry(region.clone()).or_default().neighbours_before, kept.neighbours_before);
            for counts in &kept.keys {
                sums.entry((region.clone(), counts.key)).or_default().add_baseline(counts.baseline.as_ref());
            }
        }
        // The clients of a revoked key have not ended because of the version, and a person's `follow` must revert nothing.
        let knows_keys = self.directory.environment(at).is_some();
        sums.retain(|(_, key), _| {
            !knows_keys || self.directory.key_by_id(KeyId(key.to_be_bytes())).is_some()
        });
        let groups = sums.into_iter().map(|((region, key), sum)| {
            let counts = sum.finish(proof_ms(rollout));
            let controls = Controls {
                elsewhere: elsewhere.get(&key).map(|sum| sum.counts).unwrap_or_default(),
                ..regions.get(&region).copied().unwrap_or_default()
            };
            Group {
                region,
                key,
                counts,
                lives: judge_lives(&counts, &controls),
                reports: judge_reports(&counts),
                rejection: sum.rejection.to_owned(),
                obstacle: sum.obstacle.to_owned(),
            }
        });
        groups.collect()
    }
}

fn baselines(analysis: &TrialCounts) -> Vec<KeyCounts> {
    let has_any = |it: &Baseline| it.before > 0 || !it.ends.is_empty();
    let keys = analysis.keys.iter().filter(|it| it.is_exposed && it.baseline.as_ref().is_some_and(has_any));
    keys.map(|it| KeyCounts { key: it.key, baseline: it.baseline.clone(), ..KeyCounts::default() }).collect()
}

/// The most clients that a node has had of each key, as if they had been there before the version.
fn peaks(analysis: &TrialCounts, earlier: &[KeyCounts]) -> Vec<KeyCounts> {
    let mut peaks = BTreeMap::new();
    for counts in analysis.keys.iter().filter(|counts| counts.is_exposed).chain(earlier) {
        let before = counts.baseline.as_ref().map_or(0, |baseline| baseline.before);
        let peak = peaks.entry(counts.key).or_insert(0);
        *peak = counts.present.max(before).max(*peak);
    }
    let counts = |(key, before)| KeyCounts {
        key,
        baseline: Some(Baseline { before, ..Baseline::default() }),
        ..KeyCounts::default()
    };
    peaks.into_iter().map(counts).collect()
}

/// The numbers of an edge are not trusted to be small.
fn add(sum: &mut u32, count: u32) {
    *sum = sum.saturating_add(count);
}

#[derive(Default)]
struct Sum<'a> {
    counts: Counts,
    ends: [u32; WINDOWS],
    short: [u32; WINDOWS],
    last_minute: u32,
    /// By id, because a client may have told several nodes.
    rejecting: BTreeSet<u64>,
    turned: BTreeSet<u64>,
    rejection: &'a str,
    obstacle: &'a str,
}

impl<'a> Sum<'a> {
    fn add_living(&mut self, counts: &'a KeyCounts) {
        add(&mut self.counts.present, counts.present);
        add(&mut self.counts.settled, counts.settled);
        add(&mut self.counts.reconnecting, counts.reconnecting);
        add(&mut self.counts.awaited, counts.awaited);
        add(&mut self.counts.short, counts.short);
        add(&mut self.counts.settled_addresses, counts.settled_addresses);
        add(&mut self.counts.restarts, counts.restarts);
        add(&mut self.counts.worst_restarts, counts.worst_restarts);
        add(&mut self.counts.interrupted, counts.interrupted);
        add(&mut self.counts.unconfirmed, counts.unconfirmed);
        self.counts.rounds = self.counts.rounds.max(counts.rounds);
        self.counts.has_deadlines |= counts.has_deadlines;
        self.counts.is_crowded |= counts.is_crowded;
        self.counts.has_single_fetches |= counts.has_single_fetches;
        self.rejecting.extend(&counts.rejected_by);
        self.turned.extend(&counts.turned);
        self.rejection = self.rejection.max(&counts.rejection);
        self.obstacle = self.obstacle.max(&counts.obstacle);
    }

    fn add_baseline(&mut self, baseline: Option<&Baseline>) {
        let Some(baseline) = baseline else { return };
        add(&mut self.counts.before, baseline.before);
        add(&mut self.counts.established, baseline.established);
        add(&mut self.counts.steady, baseline.steady);
        add(&mut self.counts.failed, baseline.failed);
        add(&mut self.last_minute, baseline.last_minute);
        self.ends.iter_mut().zip(&baseline.ends).for_each(|(sum, ends)| add(sum, *ends));
        self.short.iter_mut().zip(&baseline.short).for_each(|(sum, short)| add(sum, *short));
    }

    fn finish(&self, proof_ms: u64) -> Counts {
        let lower_median = |mut windows: [u32; WINDOWS]| *windows.select_nth_unstable((WINDOWS - 1) / 2).1;
        Counts {
            usual_ends: f64::from(lower_median(self.ends)) * proof_ms as f64 / WINDOW_MS as f64,
            usual_short: lower_median(self.short),
            // A loop that began in the last minute has not filled a window yet.
            worst_short: self.short.into_iter().fold(self.last_minute.saturating_mul(10), u32::max),
            // A client that has survived one stream must still be there.
            settled: self.counts.settled.min(self.counts.present),
            rejecting: self.rejecting.len() as u32,
            turned: self.turned.len() as u32,
            ..self.counts
        }
    }
}
