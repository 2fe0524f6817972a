//! Adds up a plan against the cluster's bounds, because the cluster would refuse only midway.
//!
//! The sums include only what the token can see, so the cluster may still refuse a plan that passes. The constants
//! are copies from `replication/model/src/bounds.rs`, which a test compares.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::Client;
use tokio::task::JoinSet;

use super::cluster::ClusterState;
use super::id_lists;
use super::plan::Plan;
use crate::error::CommandError;

const MAX_PROJECTS: usize = 20_000;
const MAX_ENVIRONMENTS: usize = 20_000;
const MAX_QUOTA_OVERRIDES: usize = 10_000;
const MAX_LISTED_IDS: usize = 10_000_000;
const MAX_ID_LISTS_PER_ENVIRONMENT: usize = 100;
const MAX_ID_LISTS: usize = 10_000;
const MAX_POLICIES: usize = 100;
const MAX_RUNNING_ROLLOUTS: usize = 1_000;
pub(super) const MAX_TEXT_BYTES: usize = 1_024;

/// Counting lists takes one call for each environment, so a plan counts only this many beside its own.
const OTHER_ENVIRONMENTS_COUNTED: usize = 1_000;
const CONCURRENT_CALLS: usize = 8;

/// What a plan adds to one bounded number.
struct Sum {
    what: String,
    now: usize,
    added: usize,
    bound: usize,
    way_out: &'static str,
}

#[derive(Clone, Copy, Default)]
struct Lists {
    count: usize,
    ids: usize,
}

pub(super) async fn check(client: &Client, state: &ClusterState, plan: &Plan) -> Result<(), CommandError> {
    let mut sums = sums(state, plan);
    let growth = Vec::from_iter(plan.lists.iter().map(|list| list.growth()));
    if growth.iter().any(|growth| growth.is_new || growth.ids > 0) {
        let now = count_lists(client, state, plan).await?;
        sums.extend(list_sums(&now, &growth));
    }
    sums.into_iter().try_for_each(Sum::check)
}

/// Refuses a message that the cluster would refuse.
pub(super) fn check_message(message: &str) -> Result<(), CommandError> {
    if message.len() > MAX_TEXT_BYTES {
        let text = format!("the message has {} bytes: at most {MAX_TEXT_BYTES} are kept", message.len());
        return Err(CommandError::local(text).hint("give `--message` only the subject of the commit"));
    }
    if message.contains(|c: char| c.is_control() && c != '\n' && c != '\t') {
        return Err(CommandError::local("the message has control characters").hint("use plain text"));
    }
    Ok(())
}

fn sums(state: &ClusterState, plan: &Plan) -> Vec<Sum> {
    let sum =
        |what: &str, now, added, bound, way_out| Sum { what: what.to_owned(), now, added, bound, way_out };
    let begun = plan.changes.iter().filter(|change| {
        let name = change.name();
        let has_stages =
            plan.rollouts.policy_of(state, &name).is_some_and(|policy| !policy.base.stages.is_empty());
        // A release that waits for a rollout takes its place.
        has_stages && change.expect_version > 0 && state.running(&name).is_none()
    });
    let new_limits = plan.limits.iter().filter(|limit| !state.limits.contains_key(&limit.project));
    vec![
        sum(
            "projects",
            state.projects.len(),
            plan.new_projects(state).len(),
            MAX_PROJECTS,
            "`meridian project delete` and `meridian project purge` make room",
        ),
        sum(
            "environments",
            state.environments.len(),
            plan.new_environments(state).len(),
            MAX_ENVIRONMENTS,
            "`meridian env delete` and `meridian env purge` make room",
        ),
        sum(
            "limits of their own",
            state.limit_count,
            new_limits.count(),
            MAX_QUOTA_OVERRIDES,
            "`meridian limit clear` removes one",
        ),
        sum(
            "rollout policies",
            state.policies.len(),
            plan.rollouts.new_policies(),
            MAX_POLICIES,
            "`meridian rollout policy remove` removes one",
        ),
        sum(
            "running rollouts",
            state.running_count(),
            begun.count(),
            MAX_RUNNING_ROLLOUTS,
            "change fewer files in one commit, or wait for the rollouts that `meridian rollout status` lists",
        ),
    ]
}

/// `growth` is in the order of `apply`, so the sum of the ids is their peak.
fn list_sums(now: &BTreeMap<String, Lists>, growth: &[id_lists::Growth]) -> Vec<Sum> {
    const WAY_OUT: &str = "use fewer or shorter lists, or delete one with `meridian list delete`";
    let sum = |what, now, added, bound| Sum { what, now, added, bound, way_out: WAY_OUT };
    let mut new_lists = BTreeMap::<&str, usize>::new();
    let mut added_ids = 0;
    let mut peak_ids = 0;
    for list in growth {
        *new_lists.entry(&list.environment).or_default() += usize::from(list.is_new);
        added_ids += list.ids;
        peak_ids = peak_ids.max(added_ids);
    }
    let mut sums = Vec::from_iter(new_lists.iter().map(|(name, added)| {
        let count = now.get(*name).map_or(0, |lists| lists.count);
        sum(format!("lists in {name}"), count, *added, MAX_ID_LISTS_PER_ENVIRONMENT)
    }));
    let count = now.values().map(|lists| lists.count).sum();
    sums.push(sum("lists".to_owned(), count, new_lists.values().sum(), MAX_ID_LISTS));
    let ids = now.values().map(|lists| lists.ids).sum();
    sums.push(sum("ids in all lists".to_owned(), ids, peak_ids.unsigned_abs(), MAX_LISTED_IDS));
    sums
}

async fn count_lists(
    client: &Client,
    state: &ClusterState,
    plan: &Plan,
) -> Result<BTreeMap<String, Lists>, CommandError> {
    let own = BTreeSet::from_iter(plan.lists.iter().map(|list| list.environment()));
    let others = state.environments.keys().filter(|name| !own.contains(*name));
    let names = Vec::from_iter(own.iter().chain(others.take(OTHER_ENVIRONMENTS_COUNTED)).cloned());
    let mut counted = BTreeMap::new();
    for names in names.chunks(CONCURRENT_CALLS) {
        let calls = JoinSet::from_iter(names.iter().cloned().map(|name| {
            let client = client.clone();
            async move { id_lists::of_environment(&client, &name).await.map(|lists| (name, lists)) }
        }));
        for answer in calls.join_all().await {
            let (name, lists) = answer?;
            counted.insert(
                name,
                Lists { count: lists.len(), ids: lists.iter().map(|it| it.ids as usize).sum() },
            );
        }
    }
    Ok(counted)
}

impl Sum {
    fn check(self) -> Result<(), CommandError> {
        let Self { what, now, added, bound, way_out } = self;
        if added == 0 || now + added <= bound {
            return Ok(());
        }
        let message = format!("the plan adds {added} to the {now} {what}, and the limit is {bound}");
        Err(CommandError::local(message).reason("limit-reached").hint(way_out))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_client::proto::admin::RolloutPolicy;
    use meridian_client::proto::admin::rollout_policy::Stage;

    use super::super::release::tests::release;
    use super::*;
    use crate::commands::rollout::settings::Definition;

    fn first_refusal(sums: Vec<Sum>) -> String {
        sums.into_iter().try_for_each(Sum::check).err().map_or_else(String::new, |error| error.text())
    }

    #[test]
    fn bounds_refuse_sum_of_rollouts_environments_or_projects() {
        let plan = |count: usize, version| Plan {
            changes: (0..count).map(|number| release(&format!("e{number}"), version)).collect(),
            ..Plan::default()
        };
        let mut state = ClusterState::default();
        let policy = RolloutPolicy { stages: vec![Stage::default()], ..RolloutPolicy::default() };
        state.policies.insert("default".to_owned(), Definition { base: policy, ..Definition::default() });
        assert_eq!(first_refusal(sums(&state, &plan(1_000, 1))), "");
        assert!(first_refusal(sums(&state, &plan(1_001, 1))).contains("1001 to the 0 running rollouts"));
        assert_eq!(first_refusal(sums(&state, &plan(1_001, 0))), "", "a first version has no rollout");

        state.environments.extend((1..MAX_ENVIRONMENTS).map(|it| (it.to_string(), Default::default())));
        assert_eq!(first_refusal(sums(&state, &plan(1, 0))), "");
        assert!(first_refusal(sums(&state, &plan(2, 0))).contains("2 to the 19999 environments"));
        state.projects.extend((0..MAX_PROJECTS).map(|it| it.to_string()));
        assert!(first_refusal(sums(&state, &plan(1, 0))).contains("1 to the 20000 projects"));
    }

    #[test]
    fn bounds_refuse_peak_of_ids() {
        let now = BTreeMap::from([("a/b".to_owned(), Lists { count: 10, ids: MAX_LISTED_IDS - 5 })]);
        let refusal = |ids: [isize; 2]| {
            let growth =
                ids.map(|ids| id_lists::Growth { environment: "a/b".to_owned(), is_new: false, ids });
            first_refusal(list_sums(&now, &growth))
        };
        assert_eq!(refusal([2, 3]), "");
        assert_eq!(refusal([-9, 9]), "");
        for ids in [[3, 3], [6, -9]] {
            assert!(refusal(ids).contains("adds 6 to the 9999995 ids in all lists"), "{ids:?}");
        }
    }
}
