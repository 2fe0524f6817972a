//! Describes some projects without looking at the others, so that `plan` does not slow down as the cluster grows.

use meridian_model::share::Shared;
use meridian_model::{Name, QuotaTarget};
use meridian_proto::admin_v2::{GetProjectsRequest, GetProjectsResponse, Usage};
use tonic::Status;

use super::environments::{CATCH_UP_TIMEOUT, with_news};
use crate::admin::caller::Caller;
use crate::admin::rollout::list::rollouts_of;
use crate::admin::{projects, quotas};

/// A node without a leader responds from its own state.
pub(super) async fn get_projects(
    caller: &Caller,
    request: GetProjectsRequest,
) -> Result<GetProjectsResponse, Status> {
    let _ = caller.handle().barrier(CATCH_UP_TIMEOUT.min(caller.time_left())).await;
    let directory = &caller.view()?.directory;
    let mut names: Vec<_> = request.projects.iter().filter_map(|name| name.parse::<Name>().ok()).collect();
    names.retain(|name| caller.sees_within(name) && directory.project(name).is_some());
    names.sort_unstable();
    names.dedup();

    let mut response = GetProjectsResponse::default();
    for name in &names {
        response.projects.extend(projects::project(directory, name, |at| caller.sees_environment(at)));
        if !caller.sees(name) {
            continue;
        }
        let target = QuotaTarget::Project(name.clone());
        response
            .limits
            .extend(directory.quota(&target).map(|it| quotas::to_proto(directory, &target, Some(it))));
        if directory.has_shares() {
            response.usage.insert(name.to_string(), usage(|what| directory.held_by(name, what)));
        }
    }
    let environments = names.iter().flat_map(|name| directory.environments_of(name)).map(|(at, _)| at);
    response.environments = Some(with_news(directory, environments.filter(|at| caller.sees_environment(at))));
    let mut total = usage(|what| directory.total(what));
    total.projects = directory.total(Shared::Projects) as u64;
    total.quotas = directory.total(Shared::Quotas) as u64;
    response.total = Some(total);
    response.rollouts = Some(rollouts_of(caller, directory, &names).await);
    Ok(response)
}

fn usage(count: impl Fn(Shared) -> usize) -> Usage {
    let mut usage = Usage::default();
    usage.environments = count(Shared::Environments) as u64;
    usage.lists = count(Shared::Lists) as u64;
    usage.ids = count(Shared::Ids) as u64;
    usage.running_rollouts = count(Shared::Rollouts) as u64;
    usage
}
