//! Searches for a breach of the law of a ramp, in a model of the cluster with paused time.

#![allow(clippy::unwrap_used)]

use std::cell::Cell;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::{Instant, sleep, timeout};

use super::climb::{End, Launch, Plan, Seen, Step, climb};
use crate::error::CommandError;
use crate::script::Verdict;

const PLAN: Plan<'_> = Plan {
    steps: &[1.0, 10.0, 50.0, 100.0],
    bake: Duration::from_secs(8),
    every: Duration::from_secs(3),
    limit: None,
};

thread_local! {
    static BUG: Cell<&'static str> = const { Cell::new("") };
}

pub(super) fn planted(bug: &str) -> bool {
    BUG.get() == bug
}

struct World {
    random: Rng,
    share: f64,
    /// When the rollout of the share is done.
    settles_at: Instant,
    /// The check fails from this share on.
    fails_from: f64,
    is_stopped: bool,
    /// By a colleague, since the start of this process.
    is_edited: bool,
    has_seen_edit: bool,
    /// The end of the last run, if that has passed the baked share.
    passed_at: Option<Instant>,
    breach: Option<&'static str>,
}

impl World {
    fn seconds(&mut self, most: u64) -> Duration {
        Duration::from_millis(self.random.u64(..most * 1_000))
    }

    fn set(&mut self, share: f64) {
        self.share = share;
        self.settles_at = Instant::now() + self.seconds(6);
        self.passed_at = None;
    }

    /// The ramp may be killed here, and a colleague may write.
    async fn delay(&mut self, most_s: u64) {
        sleep(self.seconds(most_s)).await;
        if self.random.u8(..150) == 0 {
            let share = self.random.u8(..60).into();
            self.set(share);
            self.is_edited = true;
        }
    }

    fn require(&mut self, holds: bool, breach: &'static str) {
        self.breach = self.breach.or((!holds).then_some(breach));
    }
}

impl Launch for World {
    async fn look(&mut self) -> Result<Seen, CommandError> {
        self.delay(1).await;
        Ok(if self.random.u8(..8) == 0 {
            Seen::Unsettled
        } else if self.is_edited {
            self.has_seen_edit = true;
            Seen::Changed
        } else if Instant::now() < self.settles_at {
            Seen::Unsettled
        } else {
            Seen::Everywhere
        })
    }

    async fn check(&mut self, share: f64) -> Verdict {
        self.require(
            self.is_edited || share == self.share,
            "the check has another share than the served one",
        );
        let has_baked = share == 0.0 || self.settles_at + PLAN.bake <= Instant::now();
        self.passed_at = None;
        self.delay(4).await;
        match self.random.u8(..12) {
            0 => Verdict::Broken("cannot run".into()),
            1..4 => Verdict::NoResult("was killed".into()),
            _ if share >= self.fails_from => Verdict::Failed("failed".into()),
            _ => {
                self.passed_at = has_baked.then(Instant::now);
                Verdict::Passed
            }
        }
    }

    async fn raise(&mut self, share: f64) -> Result<Step, CommandError> {
        self.require(!self.has_seen_edit, "the ramp writes after it has seen a colleague's edit");
        let has_passed = self.passed_at == Some(Instant::now());
        self.delay(2).await;
        if self.is_edited || self.random.u8(..4) == 0 {
            return Ok(Step::NotMade("a conflict, or no leader".into()));
        }
        self.require(has_passed, "the share rises without a passed check");
        self.require(PLAN.steps.iter().find(|step| **step > self.share) == Some(&share), "a step is skipped");
        self.set(share);
        self.delay(2).await;
        Ok(Step::Made)
    }

    async fn stop(&mut self, _: &str) -> Result<(), CommandError> {
        self.delay(5).await;
        self.is_stopped = true;
        Ok(())
    }

    fn note(&mut self, _: &str) {}
}

/// Starts the ramp again after each kill, until the flag is launched or stopped.
async fn breach(seed: u64) -> Option<&'static str> {
    let mut random = Rng::with_seed(seed);
    let mut world = World {
        fails_from: random.choice([1.0, 10.0, 100.0, f64::MAX, f64::MAX]).unwrap(),
        random,
        share: 0.0,
        settles_at: Instant::now(),
        is_stopped: false,
        is_edited: false,
        has_seen_edit: false,
        passed_at: None,
        breach: None,
    };
    for _ in 0..200 {
        world.is_edited = false;
        world.has_seen_edit = false;
        let share = world.share;
        let life = world.seconds(90);
        let is_right = match timeout(life, climb(&mut world, &PLAN, share)).await.map(Result::unwrap) {
            Ok(End::Done) => world.share == 100.0 && world.passed_at.is_some() && !world.is_stopped,
            Ok(End::Stopped(_)) => world.is_stopped && world.fails_from <= 100.0,
            Ok(End::NotBegun(_) | End::Overtaken | End::Late) | Err(_) => continue,
        };
        world.require(is_right, "the answer is not true");
        return world.breach;
    }
    Some("the ramp does not end")
}

#[tokio::test(start_paused = true)]
async fn share_rises_only_after_a_passed_check() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().unwrap());
    let first = number("CI_SEED", 0);
    for seed in first..first + number("MERIDIAN_RAMP_SEEDS", 200) {
        assert_eq!(breach(seed).await, None, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn law_of_a_ramp_notices_planted_bugs() {
    for bug in
        ["restart-skips-bake", "ignores-colleague", "bakes-in-stages", "silence-passes", "early-run-passes"]
    {
        BUG.set(bug);
        let mut seed = 0;
        while breach(seed).await.is_none() {
            seed += 1;
            assert!(seed < 200, "{bug} is not noticed");
        }
    }
    BUG.set("");
}
