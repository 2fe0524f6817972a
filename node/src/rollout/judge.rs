//! Decides what happens to a running rollout: revert, else hold, else advance.
//!
//! Only the behaviour of clients reverts a rollout. Silence holds it, whatever the modes of the guards are.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::rollout::{GuardMode, Rollout, Signal, Step};
use meridian_model::{EnvironmentRef, Name, Version};
use meridian_proto::admin::ServiceLevel;
use meridian_proto::relay::StreamCounts;
use meridian_replication::failpoint::planted;

use super::survey::{Answer, Survey, answered, is_new, rejections, sum};
use crate::config::Slo;
use crate::uptake::churn::{self, EARLY, is_habit, is_loop, short_lived};

/// A silent node is ignored after this time, because its clients use the other nodes of its region.
const IGNORE_SILENT_MS: u64 = 10_000;

/// A stage waits for a stream if it had one this long before it began.
const EXPECT_STREAMS_MS: u64 = 3_600_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Propose(Step, String),
    Hold(String),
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

impl Evidence<'_> {
    pub(super) fn judge(&self) -> Decision {
        let Self { at, rollout, survey, .. } = *self;
        let (stage, guards) = (rollout.stage(), rollout.policy.guards);
        let mut begun = survey.answers(at, rollout.newest, Some(rollout));
        begun.retain(|(node, _)| rollout.has_reached(&node.region));
        let mut hold = None;
        for signal in Signal::ALL {
            let finding = match signal {
                Signal::CrashLoop => self.crash_loop(&begun),
                Signal::Rejected => self.rejected(&begun),
                Signal::MissingName => self.missing_name(),
                Signal::ServiceLevel => self.service_level(),
            };
            let Some(reason) = finding.map(|finding| format!("{signal}: {finding}")) else { continue };
            let is_recorded = rollout.verdicts.iter().any(|verdict| verdict.signal == signal);
            match guards.mode(signal) {
                GuardMode::On if signal.reverts() => return Decision::Propose(Step::Revert(signal), reason),
                GuardMode::On => hold = hold.or(Some(reason)),
                GuardMode::Watch if !is_recorded => return Decision::Propose(Step::Verdict(signal), reason),
                GuardMode::Watch | GuardMode::Off => {}
            }
        }
        let current = survey.of_stage(at, rollout, stage);
        hold = hold.or_else(|| self.silence(&current).filter(|_| !planted("advance-unseen")));
        // These two say that the guards are blind, which does not matter if none of them may act.
        if Signal::ALL.into_iter().any(|signal| signal.reverts() && guards.mode(signal) == GuardMode::On) {
            hold = hold.or_else(|| self.flapping(&begun)).or_else(|| self.untested(&current));
        }
        let missing = Vec::from_iter(rollout.missing_checks().into_iter().map(|name| name.as_str()));
        if hold.is_none() && !missing.is_empty() && rollout.has_baked(self.ticks) {
            hold = Some(format!("waits for {}", missing.join(", ")));
        }
        match hold {
            Some(reason) => Decision::Hold(reason),
            None if rollout.may_advance(self.ticks) || planted("advance-unbaked") => {
                Decision::Propose(Step::Baked { stage }, survey.result(at, rollout, stage))
            }
            None => Decision::Wait,
        }
    }

    fn crash_loop(&self, begun: &[Answer<'_>]) -> Option<String> {
        let old = streams(begun, |version| self.is_baseline(version));
        let last = streams(begun, |version| version == self.rollout.from);
        streams(begun, |version| is_new(self.rollout, version)).into_iter().find_map(
            |((region, key), new)| {
                let (early, opened) = (new.ended_early, new.opened);
                let had_habit =
                    old.get(&(region, key)).is_some_and(|old| is_habit(short_lived(old), old.opened.into()));
                // Crashes that a later version has fixed are not a habit.
                let was_fixed =
                    last.get(&(region, key)).is_some_and(|it| it.opened > 0 && short_lived(it) == 0);
                let is_exempt = had_habit && !was_fixed;
                (is_loop(early.into(), opened.into()) && !is_exempt).then(|| {
                    format!(
                        "clients with key {} in {region} ended {early} of {opened} new streams within {} s",
                        self.survey.key_name(key),
                        EARLY.as_secs()
                    )
                })
            },
        )
    }

    /// Whether a version shows what is normal. Crashes on one that was taken back must not excuse new ones.
    fn is_baseline(&self, version: Version) -> bool {
        let directory = &self.survey.directory;
        let next = directory.release(self.at, version.saturating_add(1));
        let was_reverted = directory.rollout_of(self.at, version).is_some_and(|it| it.signal.is_some());
        version < self.rollout.version && !was_reverted && next.is_none_or(|next| next.rollback_of.is_none())
    }

    fn flapping(&self, begun: &[Answer<'_>]) -> Option<String> {
        let mut new = streams(begun, |version| is_new(self.rollout, version)).into_iter();
        let ((region, _), _) =
            new.find(|(_, it)| it.flapping && is_loop(short_lived(it), it.opened.into()))?;
        Some(format!(
            "the network of {region} seems to flap: streams keep breaking there, so a crash loop would not show"
        ))
    }

    fn rejected(&self, begun: &[Answer<'_>]) -> Option<String> {
        let rejections = rejections(begun);
        // Includes the clients whose reports are still due, because rejections come first.
        let reporters = rejections + sum(begun, |it| it.reporters);
        let all_answer =
            || begun.iter().all(|(node, it)| it.is_some() || node.silent_ms >= Some(IGNORE_SILENT_MS));
        let is_bad = match rejections {
            0 => false,
            1 => reporters == 1 && all_answer(),
            2.. => rejections * 100 >= reporters,
        };
        begun.iter().filter(|_| is_bad).find_map(|(node, counts)| {
            let client = (*counts)?.laggards.first()?;
            let (reason, key) = (client.rejected.as_ref()?, self.survey.key_name(client.key));
            Some(format!("{rejections} of {reporters} clients; key {key} in {} says {reason:?}", node.region))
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
            "at least {} applications ask for {name:?}, which version {version} lacks",
            sessions.len()
        ))
    }

    fn service_level(&self) -> Option<String> {
        let level = self.levels.iter().find(|level| {
            level.alert == "page"
                && level.project.is_empty()
                && [Slo::Reads, Slo::Latency].iter().any(|slo| slo.name() == level.slo)
                && level
                    .region
                    .parse()
                    .is_ok_and(|region| self.rollout.policy.stage_of(&region) == self.rollout.stage())
        })?;
        Some(format!("`{}` of {} has the alert `page`", level.slo, level.region))
    }

    fn silence(&self, current: &[Answer<'_>]) -> Option<String> {
        let Self { rollout, survey, .. } = *self;
        let members = || survey.nodes.iter().filter(|node| node.edge.is_none());
        if members().all(|node| node.silent_ms.is_some()) {
            return Some("no node answers".to_owned());
        }
        let named = rollout.policy.regions(rollout.stage());
        let regions = BTreeSet::from_iter(named.iter().chain(current.iter().map(|(node, _)| &node.region)));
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
            region_silence(region, &nodes, rollout.newest)
        })
    }

    fn untested(&self, current: &[Answer<'_>]) -> Option<String> {
        (self.rollout.has_baked(self.ticks) && self.awaits_stream(current)).then(|| {
            format!(
                "no stream got version {}, although this stage had streams in the hour before",
                self.rollout.newest
            )
        })
    }

    fn awaits_stream(&self, current: &[Answer<'_>]) -> bool {
        let Self { rollout, ticks, .. } = *self;
        let stage_s = rollout.baked_ticks + ticks.saturating_sub(rollout.since_tick);
        let had_streams = current.iter().any(|(node, counts)| {
            let idle_ms = counts.and_then(|it| it.idle_ms).filter(|_| !node.is_drained);
            idle_ms.is_some_and(|idle_ms| idle_ms < EXPECT_STREAMS_MS + stage_s * 1_000)
        });
        had_streams && !answered(current).any(|it| it.delivered)
    }

    /// Whether the version has come to each region of the stage, and to a stream if the stage had any. `None` if
    /// a region is silent, and may have it.
    pub(super) fn has_arrived(&self) -> Option<bool> {
        let Self { at, rollout, survey, .. } = *self;
        let mut current = survey.of_stage(at, rollout, rollout.stage());
        if self.awaits_stream(&current) {
            return Some(false);
        }
        current.retain(|(node, _)| !node.is_drained);
        let serving =
            current.iter().filter(|(_, counts)| counts.is_some_and(|it| it.serves >= rollout.newest));
        let serving = BTreeSet::from_iter(serving.map(|(node, _)| &node.region));
        current.iter().all(|(node, _)| serving.contains(&node.region)).then_some(true)
    }
}

/// Why the nodes that have to answer for a region do not show what it does.
fn region_silence(region: &Name, nodes: &[Answer<'_>], version: Version) -> Option<String> {
    let serving = || nodes.iter().filter(|(_, counts)| counts.is_some_and(|it| it.serves >= version));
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

/// Sums the streams on some versions by region and key.
fn streams<'a>(
    answers: &[Answer<'a>],
    selects: impl Fn(Version) -> bool,
) -> BTreeMap<(&'a Name, u64), StreamCounts> {
    let mut sums = BTreeMap::new();
    for &(node, counts) in answers {
        for counts in counts.iter().flat_map(|it| &it.streams).filter(|it| selects(it.version)) {
            churn::add(sums.entry((&node.region, counts.key)).or_default(), counts);
        }
    }
    sums
}

#[cfg(test)]
mod tests;
