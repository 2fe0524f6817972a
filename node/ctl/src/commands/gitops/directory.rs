//! A directory of configs, as it is kept in git.
//!
//! ```text
//! configs/shop/production.json            any JSON, for environment production of project shop
//! configs/shop/staging.statsig.json       a Statsig project
//! configs/shop/staging.lists/beta.txt     the ID list beta of shop/staging
//! configs/shop/staging.schemas/           its schemas: flags/NAME.json, or document.json
//! configs/blog/production.flagd.json      a flagd flag set
//! configs/blog/nginx.text.conf            any text, for environment nginx
//! configs/shop/project.toml               the project's quota, and the policies of its environments
//! configs/rollouts.toml                   the rollout policies
//! ```
//!
//! Dotfiles and Markdown are ignored. Other top-level files are named in a warning, unless they look like policies.
//! Any other file is an error, because a config with a misspelt name would silently never be published.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

use meridian_client::proto::admin::Quota;
use meridian_client::proto::text;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::token::Token;
use crate::commands::id_lists::difference::ListName;
use crate::commands::rollout::definition::Policy;
use crate::commands::rollout::settings::Settings;
use crate::error::CommandError;
use crate::format::{DocumentFormat, file_endings};
use crate::names::{EnvironmentName, NameError};
use crate::text::clean;

/// A directory whose projects are not read yet.
#[derive(Default)]
pub(super) struct TopLevel {
    path: PathBuf,
    projects: Vec<DirEntry>,
    policies: BTreeMap<String, Policy>,
    left_out: LeftOut,
}

/// The parts of a directory that are not compared with the cluster.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LeftOut {
    /// Top-level files.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) ignored: BTreeSet<String>,
    /// The projects that are not the token's.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) skipped_projects: BTreeSet<String>,
    /// The other environments in the token's projects, and the quotas of those projects.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) skipped_in_projects: BTreeSet<String>,
}

/// The contents of a directory, sorted by name and never empty.
#[derive(Debug, Default)]
pub(super) struct Directory {
    pub(super) projects: BTreeSet<String>,
    pub(super) left_out: LeftOut,
    pub(super) configs: Vec<ConfigFile>,
    pub(super) lists: Vec<ListFile>,
    pub(super) schemas: Vec<SchemaFile>,
    /// By project.
    pub(super) limits: Vec<(String, Quota)>,
    pub(super) policies: BTreeMap<String, Policy>,
    /// The name of the policy that each environment chooses.
    pub(super) choices: Vec<(EnvironmentName, String)>,
}

#[derive(Debug)]
pub(super) struct ConfigFile {
    pub(super) environment: EnvironmentName,
    pub(super) format: DocumentFormat,
    pub(super) path: PathBuf,
}

#[derive(Debug)]
pub(super) struct ListFile {
    pub(super) list: ListName,
    pub(super) path: PathBuf,
}

#[derive(Debug)]
pub(super) struct SchemaFile {
    pub(super) environment: EnvironmentName,
    /// Empty for the whole document.
    pub(super) flag: String,
    pub(super) path: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Project {
    limit: Option<Quota>,
    #[serde(default)]
    rollout: BTreeMap<String, String>,
}

pub(super) const POLICY_FILE: &str = "rollouts.toml";
pub(super) const PROJECT_FILE: &str = "project.toml";

const POLICY_HINT: &str = r#"write [default], and below it stages = ["canary", "eu-west"] and bake = "10m""#;
const PROJECT_HINT: &str =
    r#"write limit = { requests_per_second = 500, burst = 1000 }, or rollout = { staging = "quick" }"#;

impl TopLevel {
    pub(super) fn read(path: &Path) -> Result<Self, CommandError> {
        let mut top_level = Self { path: path.to_owned(), ..Self::default() };
        for entry in entries(path)? {
            if entry.file_name() == POLICY_FILE {
                top_level.policies = policies(&entry.path())?;
            } else if entry.path().is_dir() {
                top_level.projects.push(entry);
            } else if !entry.path().exists() {
                return Err(
                    invalid(&entry.path(), "is a broken symbolic link").hint("repair it, or remove it")
                );
            } else if resembles_policies(&entry) {
                let hint = format!("name it {POLICY_FILE}, or let its name begin with a dot");
                return Err(
                    invalid(&entry.path(), "looks like rollout policies, and would be ignored").hint(hint)
                );
            } else {
                top_level.left_out.ignored.insert(name(&entry));
            }
        }
        Ok(top_level)
    }

    pub(super) fn projects(&self) -> BTreeSet<String> {
        self.projects.iter().map(name).collect()
    }

    pub(super) fn skip(&mut self, projects: BTreeSet<String>) {
        self.projects.retain(|project| !projects.contains(&name(project)));
        self.left_out.skipped_projects = projects;
    }

    /// Reads file names and settings, but not the documents.
    pub(super) fn read_projects(self) -> Result<Directory, CommandError> {
        let projects = self.projects();
        let mut found =
            Directory { projects, policies: self.policies, left_out: self.left_out, ..Directory::default() };
        for project in &self.projects {
            for file in entries(&project.path())? {
                found.add(project, &file)?;
            }
        }
        let Directory { configs, lists, schemas, limits, policies, choices, .. } = &mut found;
        if configs.len() + lists.len() + schemas.len() + limits.len() + policies.len() + choices.len() == 0 {
            return Err(CommandError::local(format!("{} holds no configs", self.path.display()))
                .hint("write PROJECT/ENVIRONMENT.json in it, for example shop/production.json"));
        }
        configs.sort_by_cached_key(|file| file.environment.to_string());
        lists.sort_by_cached_key(|file| (file.environment(), file.list.name.clone()));
        schemas.sort_by_cached_key(|file| (file.environment.to_string(), file.flag.clone()));
        limits.sort_by(|(one, _), (other, _)| one.cmp(other));
        choices.sort_by_cached_key(|(environment, _)| environment.to_string());
        if let Some(twice) = configs.windows(2).find(|pair| pair[0].environment == pair[1].environment) {
            let [first, second] = [&twice[0], &twice[1]].map(|file| file.path.display());
            return Err(CommandError::local(format!("{first} and {second} are for the same environment"))
                .hint("remove one of them"));
        }
        Ok(found)
    }
}

impl Directory {
    /// Drops the environments that are not the token's. Fails if all are, because a pipeline with the wrong token must
    /// not be green.
    pub(super) fn keep_environments_of(&mut self, token: &Token) -> Result<(), CommandError> {
        let Self { configs, lists, schemas, limits, choices, left_out, .. } = self;
        let skipped = &mut left_out.skipped_in_projects;
        configs.retain(|file| token.keeps(file.environment.to_string(), skipped));
        lists.retain(|file| token.keeps(file.environment(), skipped));
        schemas.retain(|file| token.keeps(file.environment.to_string(), skipped));
        choices.retain(|(at, _)| token.keeps(at.to_string(), skipped));
        limits.retain(|(project, _)| token.keeps(format!("{project}/{PROJECT_FILE}"), skipped));
        if !skipped.is_empty()
            && configs.len() + lists.len() + schemas.len() + limits.len() + choices.len() == 0
        {
            return Err(token.is_for_none_of(skipped));
        }
        Ok(())
    }

    /// Each `project/environment` that has a document, a list or a schema.
    pub(super) fn environments(&self) -> BTreeSet<String> {
        let configs = self.configs.iter().map(|file| file.environment.to_string());
        let schemas = self.schemas.iter().map(|file| file.environment.to_string());
        configs.chain(schemas).chain(self.lists.iter().map(ListFile::environment)).collect()
    }

    fn add(&mut self, project: &DirEntry, file: &DirEntry) -> Result<(), CommandError> {
        if file.file_name() == PROJECT_FILE {
            let Project { limit, rollout } = settings(&file.path(), PROJECT_HINT)?;
            if let Some(limit) = limit {
                self.limits.push((name(project), checked(limit).map_err(|why| invalid(&file.path(), why))?));
            }
            for (environment, policy) in rollout {
                let named = format!("{}/{environment}", name(project)).parse::<EnvironmentName>();
                self.choices
                    .push((named.map_err(|error| invalid(&file.path(), &error.to_string()))?, policy));
            }
        } else if let Some(environment) = name(file).strip_suffix(".lists") {
            for list in entries(&file.path())? {
                self.lists.push(list_file(project, environment, &list)?);
            }
        } else if let Some(environment) = name(file).strip_suffix(".schemas") {
            self.schemas.extend(schema_files(&format!("{}/{environment}", name(project)), &file.path())?);
        } else {
            self.configs.push(config(project, file)?);
        }
        Ok(())
    }
}

impl ListFile {
    pub(super) fn environment(&self) -> String {
        format!("{}/{}", self.list.project, self.list.environment)
    }
}

impl LeftOut {
    pub(super) fn lines(&self) -> Vec<String> {
        /// A repository may have thousands of projects.
        const MAX_NAMED: usize = 20;
        let line = |names: &BTreeSet<String>, verb: &str, why: &str| {
            let named = names.iter().take(MAX_NAMED).map(|name| clean(name)).collect::<Vec<_>>().join(", ");
            match names.len() {
                0 => None,
                1..=MAX_NAMED => Some(format!("{verb} {named}, because {why}")),
                count => Some(format!("{verb} {named} and {} more, because {why}", count - MAX_NAMED)),
            }
        };
        let ignored =
            line(&self.ignored, "warning: ignored", "a config belongs in the directory of its project");
        ignored
            .into_iter()
            .chain(line(&self.skipped_projects, "skipped", "the token is for other projects"))
            .chain(line(&self.skipped_in_projects, "skipped", "the token is only for some environments"))
            .collect()
    }
}

/// Ignoring such a file would send each release to all regions at once.
fn resembles_policies(file: &DirEntry) -> bool {
    let name = name(file).to_lowercase();
    let has_stages = || {
        let tables = settings::<toml::Table>(&file.path(), "").unwrap_or_default();
        tables.values().any(|table| table.get("stages").is_some())
    };
    let stem = name.split('.').next().unwrap_or_default();
    ["rollout", "rollouts"].contains(&stem) || name.ends_with(".toml") && has_stages()
}

/// The cluster has no dry run for a limit, and keeps thousandths of a rate.
fn checked(mut limit: Quota) -> Result<Quota, &'static str> {
    limit.requests_per_second = (limit.requests_per_second * 1_000.0).round() / 1_000.0;
    if !(0.001..=1_000_000.0).contains(&limit.requests_per_second) {
        return Err("requests_per_second must be from 0.001 to 1000000");
    }
    if !(1..=1_000_000).contains(&limit.burst) {
        return Err("burst must be from 1 to 1000000");
    }
    Ok(limit)
}

fn policies(path: &Path) -> Result<BTreeMap<String, Policy>, CommandError> {
    let policy = |(name, table): (String, Settings)| {
        // The cluster would choose the stages anew at each run.
        let policy =
            if table.stages.is_empty() { Err("it has no stages".to_owned()) } else { table.policy() };
        let policy = policy.map_err(|why| invalid(path, &format!("[{name}]: {why}")).hint(POLICY_HINT))?;
        Ok((name, policy))
    };
    settings::<BTreeMap<_, _>>(path, POLICY_HINT)?.into_iter().map(policy).collect()
}

fn settings<T: DeserializeOwned>(path: &Path, hint: &str) -> Result<T, CommandError> {
    /// Holds thousands of policies. The parser needs 50 times a file's size.
    const MAX_BYTES: u64 = 1_000_000;
    let text = fs::File::open(path).and_then(|file| text::read(file, MAX_BYTES));
    let text = text.map_err(|error| invalid(path, &error.to_string()))?;
    toml::from_str(&text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
        invalid(path, &format!("line {line}: {}", error.message().replace('\n', "; "))).hint(hint)
    })
}

fn invalid(path: &Path, why: &str) -> CommandError {
    CommandError::local(format!("{}: {why}", path.display()))
}

fn name(entry: &DirEntry) -> String {
    entry.file_name().to_string_lossy().into_owned()
}

fn config(project: &DirEntry, file: &DirEntry) -> Result<ConfigFile, CommandError> {
    let path = file.path();
    let wrong = |why: String| CommandError::local(format!("{}: {why}", path.display()));
    let (project, file) = (name(project), name(file));
    let Some((environment, format)) = DocumentFormat::split_file_name(&file) else {
        let hint = match path.parent() {
            Some(parent) if path.is_dir() => format!(
                "if it is a project, give the command the directory {}; otherwise let its name begin with a dot",
                parent.display()
            ),
            _ => format!(
                "name it ENVIRONMENT{}, or let its name begin with a dot. A text may keep its ending, as in live.text.yaml",
                file_endings()
            ),
        };
        return Err(wrong("is not a config".to_owned()).hint(hint));
    };
    let environment =
        format!("{project}/{environment}").parse().map_err(|error: NameError| wrong(error.to_string()))?;
    Ok(ConfigFile { environment, format, path })
}

fn list_file(project: &DirEntry, environment: &str, file: &DirEntry) -> Result<ListFile, CommandError> {
    let (path, file) = (file.path(), name(file));
    let wrong = |why: String| CommandError::local(format!("{}: {why}", path.display()));
    let Some(list) = file.strip_suffix(".txt") else {
        return Err(
            wrong("is not an ID list".to_owned()).hint("name it LIST.txt, or let its name begin with a dot")
        );
    };
    let environment = format!("{}/{environment}", name(project));
    let environment = environment.parse().map_err(|error: NameError| wrong(error.to_string()))?;
    Ok(ListFile { list: ListName::new(&environment, list), path })
}

fn schema_files(environment: &str, directory: &Path) -> Result<Vec<SchemaFile>, CommandError> {
    let environment: EnvironmentName =
        environment.parse().map_err(|error: NameError| invalid(directory, &error.to_string()))?;
    let file = |flag: Option<&str>, path: PathBuf| match flag {
        Some(flag) => Ok(SchemaFile { environment: environment.clone(), flag: flag.to_owned(), path }),
        None => Err(invalid(&path, "is not a schema")
            .hint("name it flags/FLAG.json or document.json, or let its name begin with a dot")),
    };
    let mut files = Vec::new();
    for entry in entries(directory)? {
        if name(&entry) == "flags" {
            for flag in entries(&entry.path())? {
                files.push(file(name(&flag).strip_suffix(".json"), flag.path())?);
            }
        } else {
            files.push(file((name(&entry) == "document.json").then_some(""), entry.path())?);
        }
    }
    Ok(files)
}

fn entries(directory: &Path) -> Result<Vec<DirEntry>, CommandError> {
    let read = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = read.map_err(|error| {
        CommandError::local(format!("cannot read {}: {error}", directory.display()))
            .hint("name a directory that holds PROJECT/ENVIRONMENT.json")
    })?;
    let is_ignored = |entry: &DirEntry| {
        name(entry).starts_with('.') || name(entry).ends_with(".md") && entry.path().is_file()
    };
    Ok(entries.into_iter().filter(|entry| !is_ignored(entry)).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read(path: &Path) -> Result<Directory, CommandError> {
        TopLevel::read(path)?.read_projects()
    }

    fn found(files: &[&str]) -> Result<Vec<String>, String> {
        let directory = tempfile::tempdir().unwrap();
        for file in files {
            let path = directory.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "{}").unwrap();
        }
        let Directory { configs, limits, .. } = read(directory.path()).map_err(|problem| problem.text())?;
        assert!(limits.is_empty());
        Ok(configs.iter().map(|file| format!("{} {:?}", file.environment, file.format)).collect())
    }

    #[test]
    fn directory_maps_paths_to_environments() {
        let files = [
            "shop/production.json",
            "shop/eu.west.statsig.json",
            "blog/live.flagd.json",
            "blog/nginx.text.conf",
            "blog/notes.text.md",
            "blog/old.text.json",
            "blog/robots.text",
            "top.text",
            "shop/README.md",
            "shop/.gitkeep",
            ".git/config",
            "README.md",
            "plan.json",
        ];
        let expected = [
            "blog/live Flagd",
            "blog/nginx Text",
            "blog/old.text Json",
            "blog/robots Text",
            "shop/eu.west Statsig",
            "shop/production Json",
        ];
        assert_eq!(found(&files).unwrap(), expected);
    }

    #[test]
    fn directory_unrecognised_file_is_refused() {
        for (files, expected) in [
            (&["shop/production.jsn"][..], "name it ENVIRONMENT.json"),
            (&["shop/production.yaml"], "is not a config"),
            (&["shop/live/eu.json"], "live: is not a config"),
            (&["configs/shop/live.json"], "if it is a project, give the command the directory"),
            (&["shop/live.lists/beta.xlsx"], "name it LIST.txt"),
            (&["shop/.json", "shop/a b.json"], "spaces, slashes"),
            (&["shop/live.json", "shop/live.flagd.json"], "for the same environment"),
            (&["shop/live.json", "rollout.toml"], "rollout.toml: looks like rollout policies"),
            (&["shop/live.json", "Rollouts.yaml"], "name it rollouts.toml"),
            (&["README.md"], "holds no configs"),
        ] {
            let problem = found(files).unwrap_err();
            assert!(problem.contains(expected), "{files:?}: {problem}");
        }
        let absent = read(Path::new("/no/such/directory")).unwrap_err().text();
        assert!(absent.contains("cannot read /no/such/directory"), "{absent}");
    }

    #[test]
    fn directory_bad_policy_file_names_cause() {
        let directory = tempfile::tempdir().unwrap();
        for (text, expected) in [
            (&b"[a]\r\nstage = ['x']"[..], "line 2: unknown field `stage`"),
            (b"[a]\nbake = '1m'", "[a]: it has no stages"),
            (b"[a]\nstages = ['x']\nbake = '0s'", "[a]: "),
            (b"\xff\xfe[\0a\0]\0", "[a]: it has no stages"),
            (b"[a]\n# K\xf6ln", "line 2 is not UTF-8"),
        ] {
            fs::write(directory.path().join(POLICY_FILE), text).unwrap();
            let problem = read(directory.path()).unwrap_err().text();
            assert!(problem.contains(&format!("rollouts.toml: {expected}")), "{problem}");
        }
    }

    #[test]
    fn directory_names_other_top_level_files_and_refuses_those_with_stages() {
        let directory = tempfile::tempdir().unwrap();
        for file in ["mise.toml", "live.json", "README.md"] {
            fs::write(directory.path().join(file), "[tools]").unwrap();
        }
        let lines = TopLevel::read(directory.path()).unwrap().left_out.lines();
        assert!(lines[0].starts_with("warning: ignored live.json, mise.toml, because"), "{lines:?}");
        fs::write(directory.path().join("rolouts.toml"), "[default]\nstages = ['a']").unwrap();
        assert!(read(directory.path()).unwrap_err().text().contains("rolouts.toml: looks like"));
    }

    #[test]
    fn directory_reads_project_quota() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shop").join(PROJECT_FILE);
        fs::create_dir(directory.path().join("shop")).unwrap();
        fs::write(&file, "limit = { requests_per_second = 500, burst = 1000 }").unwrap();
        let Directory { configs, limits, .. } = read(directory.path()).unwrap();
        assert!(configs.is_empty());
        assert_eq!(limits, [("shop".to_owned(), Quota { requests_per_second: 500.0, burst: 1_000 })]);
        fs::write(&file, "limit = { requests_per_second = 500, burst = 0 }").unwrap();
        assert!(read(directory.path()).unwrap_err().text().contains("project.toml: burst must be"));
        fs::write(&file, "limit = { rate = 500 }").unwrap();
        let problem = read(directory.path()).unwrap_err().text();
        assert!(problem.contains("shop/project.toml") && problem.contains("unknown field"), "{problem}");
    }
}
