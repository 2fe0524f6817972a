//! Adds up a plan against the cluster's bounds, because the cluster would refuse only midway.
//!
//! The cluster may still refuse a plan that passes, because other projects grow meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::Client;
use meridian_client::proto::admin_v2::Usage;
use meridian_client::proto::bounds::{
    MAX_ENVIRONMENTS, MAX_ID_LISTS, MAX_ID_LISTS_PER_ENVIRONMENT, MAX_LISTED_IDS, MAX_POLICIES, MAX_PROJECTS,
    MAX_QUOTA_OVERRIDES, MAX_RUNNING_ROLLOUTS, MAX_SMALL_IDS, MAX_TEXT_BYTES, max_share,
};
use meridian_client::proto::reason;
use tokio::task::JoinSet;

use super::cluster::ClusterState;
use super::id_lists;
use super::plan::Plan;
use super::token::project_of;
use crate::error::CommandError;

const CONCURRENT_CALLS: usize = 8;

/// What a plan adds to one bounded number.
struct Sum {
    what: String,
    now: usize,
    added: usize,
    bound: usize,
    way_out: &'static str,
}

pub(super) async fn check(client: &Client, state: &ClusterState, plan: &Plan) -> Result<(), CommandError> {
    let mut sums = sums(state, plan);
    let growth: Vec<_> = plan.lists.iter().map(|list| list.growth()).collect();
    if growth.iter().any(|growth| growth.is_new || growth.ids > 0) {
        let now = count_lists(client, plan).await?;
        sums.extend(list_sums(state, &now, &growth));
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

/// A bound of which each project has a share.
struct Shared {
    what: &'static str,
    bound: usize,
    count: fn(&Usage) -> u64,
    way_out: &'static str,
}

impl Shared {
    /// The sum of the cluster, and then that of each project in `by_project`.
    fn sums(&self, state: &ClusterState, added: usize, by_project: &BTreeMap<&str, usize>) -> Vec<Sum> {
        let Self { what, bound, count, way_out } = *self;
        let total = count(&state.total) as usize;
        let mut sums = vec![Sum { what: what.to_owned(), now: total, added, bound, way_out }];
        for (project, added) in by_project {
            let now = state.usage.get(*project).map_or(0, |usage| count(usage) as usize);
            let bound = max_share((bound + now).saturating_sub(total));
            sums.push(Sum {
                what: format!("{what} of project {project}"),
                now,
                added: *added,
                bound,
                way_out,
            });
        }
        sums
    }

    /// Like [`Self::sums`], for one more in each of these environments.
    fn sums_in<'a>(&self, state: &ClusterState, names: impl Iterator<Item = &'a String>) -> Vec<Sum> {
        let mut by_project = BTreeMap::new();
        names.for_each(|name| *by_project.entry(project_of(name)).or_default() += 1);
        self.sums(state, by_project.values().sum(), &by_project)
    }
}

fn sums(state: &ClusterState, plan: &Plan) -> Vec<Sum> {
    let sum =
        |what: &str, now, added, bound, way_out| Sum { what: what.to_owned(), now, added, bound, way_out };
    let begun = plan.changes.iter().filter(|change| {
        let name = change.name();
        let has_stages =
            plan.rollouts.policy_of(state, &name).is_some_and(|(_, policy)| !policy.stages.is_empty());
        // A release that waits for a rollout takes its place.
        has_stages && change.expect_version > 0 && state.running(&name).is_none()
    });
    let begun: Vec<_> = begun.map(|change| change.name()).collect();
    let new_limits = plan.limits.iter().filter(|limit| !state.limits.contains_key(&limit.project));
    let mut sums = vec![
        sum(
            "projects",
            state.total.projects as usize,
            plan.new_projects(state).len(),
            MAX_PROJECTS,
            "`meridian project delete` and `meridian project purge` free capacity",
        ),
        sum(
            "limits of their own",
            state.total.quotas as usize,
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
    ];
    let environments = Shared {
        what: "environments",
        bound: MAX_ENVIRONMENTS,
        count: |usage| usage.environments,
        way_out: "`meridian env delete` and `meridian env purge` free capacity",
    };
    sums.extend(environments.sums_in(state, plan.new_environments(state).iter()));
    let rollouts = Shared {
        what: "running rollouts",
        bound: MAX_RUNNING_ROLLOUTS,
        count: |usage| usage.running_rollouts,
        way_out: "change fewer files in one commit, or wait for the rollouts that `meridian rollout status` lists",
    };
    sums.extend(rollouts.sums_in(state, begun.iter()));
    sums
}

/// `now` has the number of lists by environment.
fn list_sums(state: &ClusterState, now: &BTreeMap<String, usize>, growth: &[id_lists::Growth]) -> Vec<Sum> {
    let way_out = "use fewer or shorter lists, or delete one with `meridian list delete`";
    let new_lists = growth.iter().filter(|list| list.is_new).map(|list| &list.environment);
    let mut by_environment = BTreeMap::<_, usize>::new();
    new_lists.clone().for_each(|name| *by_environment.entry(name).or_default() += 1);
    let mut sums: Vec<_> = by_environment
        .into_iter()
        .map(|(name, added)| {
            let now = now.get(name).copied().unwrap_or(0);
            Sum { what: format!("lists in {name}"), now, added, bound: MAX_ID_LISTS_PER_ENVIRONMENT, way_out }
        })
        .collect();
    let lists = Shared { what: "lists", bound: MAX_ID_LISTS, count: |usage| usage.lists, way_out };
    sums.extend(lists.sums_in(state, new_lists));

    let mut by_project = BTreeMap::<_, Vec<_>>::new();
    growth
        .iter()
        .for_each(|list| by_project.entry(project_of(&list.environment)).or_default().push(list.ids));
    let peaks = by_project.into_iter().map(|(project, ids)| (project, peak(ids)));
    let peaks = peaks.filter(|(_, added)| *added > MAX_SMALL_IDS).collect();
    let ids = Shared { what: "ids in all lists", bound: MAX_LISTED_IDS, count: |usage| usage.ids, way_out };
    sums.extend(ids.sums(state, peak(growth.iter().map(|list| list.ids)), &peaks));
    sums
}

/// The highest sum on the way, for changes in the order of `apply`.
fn peak(changes: impl IntoIterator<Item = isize>) -> usize {
    let sums = changes.into_iter().scan(0, |sum, change| {
        *sum += change;
        Some(*sum)
    });
    sums.fold(0, isize::max).unsigned_abs()
}

async fn count_lists(client: &Client, plan: &Plan) -> Result<BTreeMap<String, usize>, CommandError> {
    let names: BTreeSet<_> = plan.lists.iter().map(|list| list.environment()).collect();
    let names: Vec<_> = names.into_iter().collect();
    let mut counted = BTreeMap::new();
    for names in names.chunks(CONCURRENT_CALLS) {
        let calls: JoinSet<_> = names
            .iter()
            .cloned()
            .map(|name| {
                let client = client.clone();
                async move { id_lists::of_environment(&client, &name).await.map(|lists| (name, lists)) }
            })
            .collect();
        for answer in calls.join_all().await {
            let (name, lists) = answer?;
            counted.insert(name, lists.len());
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
        Err(CommandError::local(message).reason(reason::LIMIT_REACHED).hint(way_out))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::release::tests::release;
    use super::*;
    use crate::commands::rollout::definition::Policy;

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
        let policy = Policy { stages: vec![Vec::new()], ..Policy::default() };
        state.policies.insert("default".to_owned(), policy);
        assert_eq!(first_refusal(sums(&state, &plan(500, 1))), "", "a project gets half of them");
        assert!(first_refusal(sums(&state, &plan(1_001, 1))).contains("1001 to the 0 running rollouts"));
        assert_eq!(first_refusal(sums(&state, &plan(1_001, 0))), "", "a first version has no rollout");

        state.total.environments = MAX_ENVIRONMENTS as u64 - 2;
        assert_eq!(first_refusal(sums(&state, &plan(1, 0))), "");
        assert!(first_refusal(sums(&state, &plan(3, 0))).contains("3 to the 19998 environments"));
        state.total.projects = MAX_PROJECTS as u64;
        assert!(first_refusal(sums(&state, &plan(1, 0))).contains("1 to the 20000 projects"));
    }

    #[test]
    fn bounds_refuse_more_than_the_share_of_a_project() {
        let plan = |count: usize| Plan {
            changes: (0..count).map(|number| release(&format!("e{number}"), 0)).collect(),
            ..Plan::default()
        };
        let usage = |environments| {
            let mut usage = Usage::default();
            usage.environments = environments;
            usage
        };
        let project = plan(1).changes[0].project.clone();
        let mut state = ClusterState::default();
        state.total = usage(19_980);
        state.usage.insert(project.clone(), usage(10));
        assert_eq!(first_refusal(sums(&state, &plan(5))), "");
        let sum = format!("adds 6 to the 10 environments of project {project}, and the limit is 15");
        assert!(first_refusal(sums(&state, &plan(6))).contains(&sum));
    }

    #[test]
    fn bounds_refuse_peak_of_ids() {
        let now = BTreeMap::from([("a/b".to_owned(), 10)]);
        let mut state = ClusterState::default();
        state.total.ids = MAX_LISTED_IDS as u64 - 5;
        let refusal = |ids: [isize; 2]| {
            let growth =
                ids.map(|ids| id_lists::Growth { environment: "a/b".to_owned(), is_new: false, ids });
            first_refusal(list_sums(&state, &now, &growth))
        };
        assert_eq!(refusal([2, 3]), "");
        assert_eq!(refusal([-9, 9]), "");
        for ids in [[3, 3], [6, -9]] {
            assert!(refusal(ids).contains("adds 6 to the 9999995 ids in all lists"), "{ids:?}");
        }
    }
}
