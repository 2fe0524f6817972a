//! The transitions of rollouts, as scripts.

use meridian_model::bounds::{MAX_POLICIES, MAX_RELEASES, MAX_ROLLOUT_DIGESTS, MAX_RUNNING_ROLLOUTS};
use meridian_model::rollout::{Overrides, Pace, Policy, Signal, Step};
use meridian_model::{Digest, Document, EnvironmentRef, Format, Mutation, Outcome, Refusal};

use crate::fixture::{Cluster, names, rollback, serve_in_eu, shop};

fn set_policy(name: &str, stages: &[&[&str]], bake_s: u64) -> Mutation {
    let stages = stages.iter().map(|regions| names(regions)).collect();
    let policy = Policy { stages, bake_s, confirm: name == "manual", ..Policy::default() };
    Mutation::SetRolloutPolicy { name: name.parse().unwrap(), policy: Some(policy) }
}

/// The canary keys bake for 1 s, `ap` for 4 s and the other regions for 2 s.
fn careful(change: impl FnOnce(&mut Policy)) -> Mutation {
    let mut policy = Policy {
        has_canary_stage: true,
        stages: vec![names(&["ap"])],
        bake_s: 2,
        stage_bakes_s: [(1, 1), (2, 4)].into(),
        required_checks: names(&["errors", "latency"]),
        ..Policy::default()
    };
    change(&mut policy);
    Mutation::SetRolloutPolicy { name: "careful".parse().unwrap(), policy: Some(policy) }
}

/// `B` publishes that document. A suffix is `:now`, `:again`, `:replace`, the name of a policy, or the other
/// document of a switch.
fn publish(environment: EnvironmentRef, word: &str) -> Mutation {
    let seal = |text: &str| Document::seal(Format::Json, text.to_owned().into());
    let (text, how) = word.split_once(':').unwrap_or((word, ""));
    let (pace, reason) = match how {
        "" | "again" | "replace" => (Pace::Policy, ""),
        "now" => (Pace::Now, "INC-1"),
        other if other.len() == 1 => (Pace::Switch(seal(other).into()), "INC-2"),
        policy => (Pace::Named(policy.parse().unwrap()), ""),
    };
    let (replace, again) = (how == "replace", how == "again");
    let overrides = Overrides { replace, again, accepted: Vec::new(), reason: reason.into() };
    let (document, message) = (seal(text), String::new());
    Mutation::Publish {
        environment,
        document,
        expect_version: None,
        message,
        keep_format: true,
        settled: None,
        pace,
        overrides,
    }
}

impl Cluster {
    /// Serves `A` as version 1. The default policy has the stages `ap` and `eu`, which bake for 2 s.
    fn staged() -> Self {
        let mut cluster = Self::with_shop();
        cluster.done(set_policy("default", &[&["ap"], &["eu"]], 2));
        cluster.done(set_policy("manual", &[&["eu", "us"]], 2));
        cluster.done(careful(|_| ()));
        cluster.run("A");
        cluster
    }

    /// Returns the outcome of the last word. A dot is a tick, and a number the target of a rollback.
    fn run(&mut self, script: &str) -> Outcome {
        let mut outcome = Outcome::Done;
        for word in script.replace('.', " . ").split_whitespace() {
            assert!(!matches!(outcome, Outcome::Refused(_)), "{script}: {outcome:?} before {word}");
            let directory = self.state.directory();
            let (version, stage) =
                directory.last_rollout(&shop()).map_or((0, 0), |last| (last.version, last.stage()));
            let about = |version, step| Mutation::StepRollout {
                environment: shop(),
                version,
                step,
                reason: "why".into(),
            };
            let mutation = match word.split_once('=').unwrap_or((word, "")) {
                (".", _) => Mutation::Tick,
                ("baked", _) => about(version, Step::Baked { stage }),
                ("advance", _) => about(version, Step::Advance { stage }),
                ("late-advance", _) => about(version, Step::Advance { stage: stage - 1 }),
                ("pass", name) => about(version, Step::Passed { stage, name: name.parse().unwrap() }),
                ("pause", _) => about(version, Step::Pause { stage }),
                ("resume", _) => about(version, Step::Resume { stage }),
                ("abort", named) => about(named.parse().unwrap_or(version), Step::Abort),
                ("revert", _) => about(version, Step::Revert(Signal::CrashLoop)),
                ("verdict", _) => about(version, Step::Verdict(Signal::CrashLoop)),
                ("back", _) => rollback(directory.earlier_version(&shop()).unwrap()),
                ("restore", _) => Mutation::SkipVersions { floor: 500 },
                ("pointer", _) => serve_in_eu(2),
                ("use", name) => {
                    Mutation::UseRolloutPolicy { environment: shop(), policy: name.parse().ok() }
                }
                ("remove", name) => Mutation::SetRolloutPolicy { name: name.parse().unwrap(), policy: None },
                ("empty", name) => set_policy(name, &[], 0),
                _ => word.parse().map_or_else(|_| publish(shop(), word), rollback),
            };
            // Bake times must not depend on the clock.
            self.now_ms += 3_600_000;
            outcome = self.apply(mutation).outcome;
        }
        outcome
    }

    /// The version and document of `ap`, `eu` and `us`, and the state of the last rollout.
    fn seen(&self) -> String {
        let directory = self.state.directory();
        let served = names(&["ap", "eu", "us"]).into_iter().map(|region| {
            let release = directory.served(&shop(), &region).unwrap();
            let text = (b'A'..=b'z').find(|text| Digest::of(&[*text]) == release.digest).unwrap();
            format!("{}{} ", release.version, char::from(text))
        });
        served.collect::<String>()
            + directory.last_rollout(&shop()).map_or("none", |last| last.state.as_str())
    }
}

fn refusal(outcome: Outcome) -> String {
    let Outcome::Refused(refusal) = outcome else { return format!("not refused: {outcome:?}") };
    refusal.to_string()
}

#[test]
fn rollout_follows_its_transitions() {
    for (script, seen) in [
        ("", "1A 1A 1A none"),
        ("B:now", "2B 2B 2B none"),
        ("use=now B", "2B 2B 2B none"),
        ("empty=default B", "2B 2B 2B none"),
        ("remove=default B", "2B 2B 2B none"),
        ("B", "2B 1A 1A baking"),
        ("B B", "2B 1A 1A baking"),
        ("B:manual", "1A 2B 2B baking"),
        ("use=manual B advance advance use= C", "3C 2B 2B baking"),
        ("B ... baked", "2B 2B 1A baking"),
        ("B empty=default ... baked", "2B 2B 1A baking"),
        ("B ... baked ... baked", "2B 2B 2B baking"),
        ("B ... baked ... baked ... baked", "2B 2B 2B done"),
        ("B .. pause pause resume resume . baked", "2B 2B 1A baking"),
        ("B pause advance", "2B 2B 1A baking"),
        ("B verdict", "2B 1A 1A baking"),
        ("B pause revert", "3A 3A 3A reverted"),
        ("B advance advance abort", "3A 3A 3A aborted"),
        ("B abort B:again", "4B 3A 3A baking"),
        ("B abort B:again advance advance advance C:now B", "6B 5C 5C baking"),
        ("B advance C:replace", "4C 3A 3A baking"),
        ("B C:replace B:replace", "6B 5A 5A baking"),
        ("B A:replace", "4A 4A 4A aborted"),
        ("B C:now", "3C 3C 3C superseded"),
        ("B 0", "3A 3A 3A aborted"),
        ("B 1", "3A 3A 3A superseded"),
        // A canary stage, bake times and required checks.
        ("B:careful", "1A 1A 1A baking"),
        ("B:careful .. pass=errors pass=errors pass=latency baked", "2B 1A 1A baking"),
        ("B:careful .. pass=errors b:a pass=latency baked", "4b 3a 3a baking"),
        ("B:careful advance advance", "2B 2B 2B baking"),
        ("B:careful abort", "3A 3A 3A aborted"),
        // Switches in the middle.
        ("B b:a", "4b 3a 3a baking"),
        ("B pause b:a B b", "4b 3a 3a paused"),
        ("B .. b:a . baked", "4b 4b 3a baking"),
        ("B advance advance b:a", "4b 4b 4b baking"),
        ("B b:a revert", "5a 5a 5a reverted"),
        ("B B:B abort C:now B:now", "7B 7B 7B aborted"),
        // A rollback skips the documents of unfinished rollouts.
        ("B C:now back", "4A 4A 4A superseded"),
        ("B b:a abort back", "6A 6A 6A aborted"),
        ("B b:a advance advance advance back", "5a 5a 5a done"),
        ("B b:a advance advance advance back back", "6A 6A 6A done"),
        ("B:now C:now B abort back", "6A 6A 6A aborted"),
        // A restore skips to version 500.
        ("restore A", "500A 500A 500A none"),
        ("B restore", "2B 1A 1A paused"),
        ("B .. restore resume . baked", "2B 2B 1A baking"),
        ("B restore abort", "500A 500A 500A aborted"),
        ("B restore b:a", "501b 500a 500a paused"),
        ("B restore B:replace", "501B 500A 500A baking"),
        ("restore B abort", "501A 501A 501A aborted"),
    ] {
        let mut cluster = Cluster::staged();
        assert!(!matches!(cluster.run(script), Outcome::Refused(_)), "{script}");
        assert_eq!(cluster.seen(), seen, "{script}");
    }
}

#[test]
fn refused_command_leaves_the_rollout_as_it_was() {
    const MOVED: &str = "has moved on or ended";
    for (script, word, says) in [
        ("B .", "C", "version 2, which has 5 s left"),
        ("B:careful .", "C", "which has 6 s left"),
        ("B:careful .", "pass=errors", MOVED),
        ("B:careful ..", "pass=other", MOVED),
        ("B:careful .. pass=errors", "baked", MOVED),
        ("B:careful advance ....", "pass=errors", MOVED),
        ("B:careful .. pass=errors pass=latency baked .....", "baked", MOVED),
        ("B pause", "C", "waits for an operator"),
        ("B restore", "B", "waits for an operator"),
        ("B", "pointer", "is rolling out"),
        ("B ..", "baked", MOVED),
        ("B .. pause ... resume", "baked", MOVED),
        ("B ... pause", "baked", MOVED),
        ("B ...... baked", "baked", MOVED),
        ("B:manual ...", "baked", MOVED),
        ("B advance", "late-advance", MOVED),
        ("B C:replace", "abort=2", MOVED),
        ("B abort", "revert", MOVED),
        ("B revert", "0", MOVED),
        ("B advance advance advance", "b:a", MOVED),
        ("B abort", "B", "--again"),
        ("B abort", "2", "--again"),
        ("B b:a revert", "b:now", "--again"),
        ("B abort C", "B:replace", "--again"),
        ("", "B:other", "other does not exist"),
        ("", "use=other", "other does not exist"),
        ("use=manual", "remove=manual", "in use by shop/live"),
        ("B", "remove=default", "in use by shop/live"),
    ] {
        let mut cluster = Cluster::staged();
        cluster.run(script);
        let look =
            |cluster: &Cluster| (cluster.seen(), cluster.state.directory().last_rollout(&shop()).cloned());
        let (before, refusal) = (look(&cluster), refusal(cluster.run(word)));
        assert!(refusal.contains(says), "{script} {word}: {refusal}");
        assert_eq!(look(&cluster), before, "{script} {word}");
    }
}

#[test]
fn invalid_policy_is_refused_with_its_fault() {
    let many: Vec<String> = (0..65).map(|number| format!("r{number}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    for (mutation, says) in [
        (set_policy("now", &[], 1), "built in"),
        (set_policy("p", &[&["ap"], &[]], 1), "stage 2 of policy p is empty"),
        (set_policy("p", &[&["ap"], &["eu", "ap"]], 1), "region ap twice"),
        (set_policy("p", &[&["ap"]], 0), "bake time of 0 s"),
        (
            careful(|it| it.stage_bakes_s = [(2, 0)].into()),
            "stage 2 of policy careful has a bake time of 0 s",
        ),
        (careful(|it| it.stage_bakes_s = [(3, 1)].into()), "stage 3, which it does not name"),
        (careful(|it| it.required_checks = names(&many[..9])), "more than 8 checks"),
        (careful(|it| it.required_checks = names(&["a", "a"])), "check a twice"),
        (set_policy("p", &[&many], 1), "64 regions"),
        (set_policy("p", &many[..17].chunks(1).collect::<Vec<_>>(), 1), "16 stages"),
    ] {
        let refusal = refusal(Cluster::default().apply(mutation).outcome);
        assert!(refusal.contains(says), "{refusal}");
    }
}

#[test]
fn policies_and_running_rollouts_are_bounded() {
    let is_full = |outcome| matches!(outcome, Outcome::Refused(Refusal::LimitReached { .. }));
    let mut cluster = Cluster::staged();
    for count in 3..=MAX_POLICIES {
        assert_eq!(is_full(cluster.run(&format!("empty=p{count}"))), count == MAX_POLICIES);
    }
    cluster.run("B");
    for count in 1..=MAX_RUNNING_ROLLOUTS {
        let at = EnvironmentRef::parse("shop", &count.to_string()).unwrap();
        cluster.done(Mutation::CreateEnvironment { environment: at.clone() });
        cluster.apply(publish(at.clone(), "A"));
        assert_eq!(is_full(cluster.apply(publish(at, "B")).outcome), count == MAX_RUNNING_ROLLOUTS);
    }
    assert!(!is_full(cluster.run("empty=manual C:replace")));
}

#[test]
fn rollout_longer_than_the_history_can_be_reverted() {
    let mut cluster = Cluster::staged();
    cluster.run(&format!("B advance advance {}", "b:a ".repeat(MAX_RELEASES / 2)));
    assert_eq!(cluster.state.directory().last_rollout(&shop()).unwrap().digests.len(), MAX_ROLLOUT_DIGESTS);
    assert!(matches!(cluster.run("B"), Outcome::Published { version: 2, .. }));
    cluster.run("revert");
    assert_eq!(cluster.seen(), "1003a 1003a 1003a reverted");
}

#[test]
fn retry_after_revert_or_raised_state_gets_first_outcome() {
    let mut cluster = Cluster::staged();
    cluster.run("use=now");
    let urgent = cluster.apply_as(100, publish(shop(), "B:now").without_overrides()).outcome;
    assert_eq!(cluster.state.directory().release(&shop(), 2).unwrap().message, "(reason: INC-1)");
    cluster.run("use=default");
    let staged = cluster.apply_as(101, publish(shop(), "C")).outcome;
    cluster.run("revert");
    assert_eq!(cluster.apply_as(100, publish(shop(), "B:now")).outcome, urgent);
    assert_eq!(cluster.apply_as(101, publish(shop(), "C")).outcome, staged);
    assert_eq!(cluster.seen(), "4B 4B 4B reverted");
}

#[test]
fn audit_shows_each_stage_verdict_and_emergency() {
    let mut cluster = Cluster::staged();
    let before = cluster.state.directory().audit_head().sequence;
    cluster.run("B verdict ... baked advance C:now");
    let records = cluster.state.directory().audit(before).map(|(_, link)| link.record().unwrap());
    let lines: Vec<String> = records.map(|record| format!("{} {}", record.action, record.detail)).collect();
    assert_eq!(
        lines[1..],
        [
            "begin-stage stage 1 of 3: ap may serve version 2",
            "rollout-verdict version 2; would have been reverted by crash-loop; why",
            "advance-rollout version 2; baked; why",
            "begin-stage stage 2 of 3: eu may serve version 2",
            "advance-rollout version 2; why",
            "begin-stage stage 3 of 3: all other regions may serve version 2",
            &format!("publish-now sha256 {}; reason: INC-1", Digest::of(b"C")),
            "supersede-rollout version 2; version 3 went to all regions; INC-1",
        ]
    );
    assert_eq!(cluster.state.directory().rollout_of(&shop(), 2).unwrap().verdicts.len(), 1);
}
