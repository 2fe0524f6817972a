//! Projects and their environments.

use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Mutation, Name};
use meridian_proto::admin::{
    CreateEnvironmentRequest, CreateEnvironmentResponse, CreateProjectRequest, CreateProjectResponse,
    Environment, ListProjectsResponse, Project,
};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use crate::status;

pub(super) async fn create_project(
    caller: &Caller,
    request: CreateProjectRequest,
) -> Result<CreateProjectResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let project = lookup::name("project", &request.project)?;
    caller.handle().prepare_first_project(caller.time_left()).await.map_err(status::of_step)?;
    change.commit(Mutation::CreateProject { project: project.clone() }).await?;
    let view = caller.handle().catalog().view();
    let created_at_ms = view.directory.project(&project).map_or(0, |created| created.created_at_ms);
    let created = Project { name: project.to_string(), created_at_ms, environments: Vec::new() };
    Ok(CreateProjectResponse { project: Some(created) })
}

pub(super) async fn create_environment(
    caller: &Caller,
    request: CreateEnvironmentRequest,
) -> Result<CreateEnvironmentResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    change.commit(Mutation::CreateEnvironment { environment: at.clone() }).await?;
    let created = environment(&caller.handle().catalog().view().directory, &at);
    Ok(CreateEnvironmentResponse { environment: Some(created) })
}

pub(super) fn list_projects(caller: &Caller) -> Result<ListProjectsResponse, Status> {
    let directory = &caller.view()?.directory;
    let projects = projects(directory, |name| caller.sees_within(name), |at| caller.sees_environment(at));
    Ok(ListProjectsResponse { projects })
}

/// Lists the visible projects with their environments, sorted by name.
fn projects(
    directory: &Directory,
    seen: impl Fn(&Name) -> bool,
    seen_in: impl Fn(&EnvironmentRef) -> bool,
) -> Vec<Project> {
    directory
        .projects()
        .map(|(name, _)| name)
        .filter(|name| seen(name))
        .filter_map(|name| project(directory, name, &seen_in))
        .collect()
}

pub(super) fn project(
    directory: &Directory,
    name: &Name,
    seen_in: impl Fn(&EnvironmentRef) -> bool,
) -> Option<Project> {
    let environments = directory.environments_of(name).filter(|(at, _)| seen_in(at));
    Some(Project {
        name: name.to_string(),
        created_at_ms: directory.project(name)?.created_at_ms,
        environments: environments.map(|(at, _)| environment(directory, at)).collect(),
    })
}

fn environment(directory: &Directory, at: &EnvironmentRef) -> Environment {
    let name = at.environment.to_string();
    let Some(known) = directory.environment(at) else { return Environment { name, ..Default::default() } };
    let newest = directory.release(at, known.head);
    Environment {
        name,
        created_at_ms: known.created_at_ms,
        version: known.head,
        format: newest.map_or(0, |release| release.format.number()),
        digest: newest.map(|release| release.digest.to_string()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Shop;

    #[test]
    fn project_list_groups_visible_environments() {
        let mut shop = Shop::default();
        for project in ["blog", "empty", "shop", "wiki"] {
            shop.project(project);
        }
        for (project, environment) in [("shop", "live"), ("shop", "test"), ("blog", "live"), ("wiki", "live")]
        {
            shop.environment(project, environment);
        }
        shop.publish("shop", "test", "{}");
        let listed: Vec<_> = projects(&shop.directory(), |name| name.as_str() != "wiki", |_| true)
            .into_iter()
            .map(|project| {
                let environments = project.environments.iter().map(|e| (e.name.clone(), e.version, e.format));
                (project.name, environments.collect::<Vec<_>>())
            })
            .collect();
        let environment = |name: &str, version, format| (name.to_owned(), version, format);
        assert_eq!(
            listed,
            [
                ("blog".to_owned(), vec![environment("live", 0, 0)]),
                ("empty".to_owned(), vec![]),
                ("shop".to_owned(), vec![environment("live", 0, 0), environment("test", 1, 1)]),
            ]
        );
    }
}
