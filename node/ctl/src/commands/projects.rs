//! Projects and environments.

use std::io::{self, Write};

use meridian_client::proto::admin;
use serde::Serialize;

use crate::names::EnvironmentName;
use crate::table::Table;
use crate::view::{View, age, clean, format_name};

/// `project list`
#[derive(Serialize)]
pub(crate) struct Projects {
    projects: Vec<Project>,
}

/// `project create`
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct CreatedProject(Project);

#[derive(Serialize)]
struct Project {
    name: String,
    created_at_ms: u64,
    environments: Vec<Environment>,
}

#[derive(Serialize)]
struct Environment {
    name: String,
    created_at_ms: u64,
    /// 0 before the first publish.
    version: u64,
    /// Absent before the first publish.
    format: Option<&'static str>,
}

impl From<Vec<admin::Project>> for Projects {
    fn from(projects: Vec<admin::Project>) -> Self {
        Self { projects: projects.into_iter().map(Project::from).collect() }
    }
}

impl From<admin::Project> for CreatedProject {
    fn from(project: admin::Project) -> Self {
        Self(project.into())
    }
}

impl From<admin::Project> for Project {
    fn from(project: admin::Project) -> Self {
        let environments = project.environments.into_iter().map(Environment::from).collect();
        Self { name: project.name, created_at_ms: project.created_at_ms, environments }
    }
}

impl From<admin::Environment> for Environment {
    fn from(environment: admin::Environment) -> Self {
        let admin::Environment { name, created_at_ms, version, format, .. } = environment;
        Self { name, created_at_ms, version, format: (version > 0).then(|| format_name(format)) }
    }
}

impl View for Projects {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(["PROJECT", "ENVIRONMENT", "VERSION", "FORMAT", "CREATED"]);
        for project in &self.projects {
            if project.environments.is_empty() {
                let created = age(now_ms, project.created_at_ms);
                table.row([project.name.clone(), "-".into(), "-".into(), "-".into(), created]);
            }
            for environment in &project.environments {
                table.row([
                    project.name.clone(),
                    environment.name.clone(),
                    environment.version.to_string(),
                    environment.format.unwrap_or("-").to_owned(),
                    age(now_ms, environment.created_at_ms),
                ]);
            }
        }
        table.write(to)
    }
}

impl View for CreatedProject {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "created project {}", clean(&self.0.name))
    }
}

/// `env create`
#[derive(Serialize)]
pub(crate) struct CreatedEnvironment {
    project: String,
    #[serde(flatten)]
    environment: Environment,
}

impl CreatedEnvironment {
    pub(crate) fn new(named: &EnvironmentName, environment: admin::Environment) -> Self {
        Self { project: named.project.to_string(), environment: environment.into() }
    }
}

impl View for CreatedEnvironment {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "created environment {}/{}", self.project, clean(&self.environment.name))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    #[test]
    fn projects() {
        let live = admin::Environment {
            name: "live".into(),
            created_at_ms: NOW_MS,
            version: 42,
            format: 2,
            ..Default::default()
        };
        let test = admin::Environment { name: "test".into(), created_at_ms: NOW_MS, ..Default::default() };
        let shop = admin::Project { name: "shop".into(), created_at_ms: 7, environments: vec![live, test] };
        let empty = admin::Project { name: "empty".into(), created_at_ms: 7, environments: vec![] };
        check(
            &Projects::from(vec![shop, empty]),
            "PROJECT  ENVIRONMENT  VERSION  FORMAT   CREATED\n\
             shop     live         42       statsig  now\n\
             shop     test         0        -        now\n\
             empty    -            -        -        19999d ago\n",
            r#"{"projects":[{"name":"shop","created_at_ms":7,"environments":[{"name":"live","created_at_ms":1728000000000,"version":42,"format":"statsig"},{"name":"test","created_at_ms":1728000000000,"version":0,"format":null}]},{"name":"empty","created_at_ms":7,"environments":[]}]}"#,
        );
    }

    #[test]
    fn what_was_created() {
        let project = admin::Project { name: "shop".into(), created_at_ms: 7, environments: vec![] };
        check(
            &CreatedProject::from(project),
            "created project shop\n",
            r#"{"name":"shop","created_at_ms":7,"environments":[]}"#,
        );
        let environment = admin::Environment { name: "live".into(), created_at_ms: 7, ..Default::default() };
        check(
            &CreatedEnvironment::new(&"shop/live".parse().unwrap(), environment),
            "created environment shop/live\n",
            r#"{"project":"shop","name":"live","created_at_ms":7,"version":0,"format":null}"#,
        );
    }
}
