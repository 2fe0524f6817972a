//! An environment of its own on a shared node, with its operators and a directory for its files.

use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;

use serde_json::Value;
use tempfile::TempDir;

use super::{Cluster, CommandOutput, Process, file, meridian_with};

pub(crate) struct Fixture {
    pub(crate) cluster: &'static Cluster,
    /// `PROJECT/live`.
    pub(crate) environment: String,
    pub(crate) admin: Operator,
    directory: TempDir,
}

/// Runs lines of words, in which `ENV` is the fixture's environment and `DIR` its directory.
#[derive(Clone)]
pub(crate) struct Operator {
    endpoint: &'static str,
    token: String,
    environment: String,
    directory: String,
}

impl Fixture {
    /// Has this document as version 1, and the policy `slow`, whose stages never end by themselves.
    pub(crate) fn staged(project: &str, format: &str, document: &str) -> Self {
        let fixture = Self::empty(project);
        fixture.cluster.publish(&fixture.environment, format, document, &[]).ok();
        fixture.run("rollout use ENV slow").ok();
        fixture
    }

    /// Has no release and no policy.
    pub(crate) fn empty(project: &str) -> Self {
        let cluster = Self::cluster();
        let environment = cluster.environment(project);
        let directory = TempDir::new().unwrap();
        fs::create_dir(directory.path().join(project)).unwrap();
        let admin = Operator {
            endpoint: cluster.solo(),
            token: cluster.operator_token.clone(),
            environment: environment.clone(),
            directory: directory.path().to_str().unwrap().to_owned(),
        };
        Self { cluster, environment, admin, directory }
    }

    /// The node that all fixtures share. It has the policy `slow`.
    pub(crate) fn cluster() -> &'static Cluster {
        static CLUSTER: OnceLock<Cluster> = OnceLock::new();
        CLUSTER.get_or_init(|| {
            let cluster = Cluster::start(&["--regions", "solo"]);
            // A slow machine misses its service levels.
            let policy = "rollout policy set slow --stages solo --bake 1h --guard service-level=off";
            cluster.meridian(&policy.split(' ').collect::<Vec<_>>()).ok();
            cluster
        })
    }

    /// A further operator, from the arguments of `operator create`.
    pub(crate) fn operator(&self, arguments: &str) -> Operator {
        let token = self.run(&format!("operator create {arguments}")).ok().trim().to_owned();
        Operator { token, ..self.admin.clone() }
    }

    /// Runs a line as the admin.
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        self.admin.run(line)
    }

    /// Asserts this exit code, and each of `parts` on stdout.
    #[track_caller]
    pub(crate) fn says(&self, line: &str, code: i32, parts: &[&str]) {
        let said = self.run(line);
        assert!(said.code == code && parts.iter().all(|part| said.stdout.contains(part)), "{said:#?}");
    }

    /// Asserts that an `apply` succeeds, and that it lists pinned changes which stay.
    #[track_caller]
    pub(crate) fn keeps(&self, line: &str, parts: &[&str]) {
        let said = self.run(line);
        let text = format!("{}{}", said.stdout, said.stderr);
        assert!(
            said.code == 0 && parts.iter().chain(&["pin/kept"]).all(|part| text.contains(part)),
            "{said:#?}"
        );
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name.replace("ENV", &self.environment))
    }

    pub(crate) fn write(&self, name: &str, content: impl ToString) {
        fs::write(self.path(name), content.to_string()).unwrap();
    }

    /// Under `slow` this is the newest document, because the only region is in the first stage.
    pub(crate) fn served(&self) -> Value {
        serde_json::from_str(&self.run("get ENV").ok()).unwrap()
    }

    pub(crate) fn finish_rollout(&self) {
        for stage in 1..=2 {
            self.run(&format!("rollout advance ENV --stage {stage} --reason fine")).ok();
        }
    }
}

impl Operator {
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        meridian_with(&self.variables(), &self.words(line).iter().map(String::as_str).collect::<Vec<_>>())
    }

    pub(crate) fn start(&self, line: &str) -> Process {
        Process::start_with(&self.variables(), self.words(line).iter().map(String::as_str))
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --output json")).json()
    }

    /// Runs a line in which `FILE` has this content.
    pub(crate) fn with_file(&self, line: &str, content: &Value) -> CommandOutput {
        let file = file(content.to_string());
        let words = self.words(line);
        let path = file.path().to_str().unwrap();
        let words = words.iter().map(|word| if word == "FILE" { path } else { word });
        meridian_with(&self.variables(), &words.collect::<Vec<_>>())
    }

    fn words(&self, line: &str) -> Vec<String> {
        let expand = |word: &str| word.replace("ENV", &self.environment).replace("DIR", &self.directory);
        line.split_whitespace().map(expand).collect()
    }

    fn variables(&self) -> [(&str, &str); 2] {
        [("MERIDIAN_ENDPOINTS", self.endpoint), ("MERIDIAN_TOKEN", &self.token)]
    }
}
