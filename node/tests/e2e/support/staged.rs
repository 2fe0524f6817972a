//! An environment under a policy whose stages never end by themselves, with a directory for its files.

use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;

use serde_json::Value;
use tempfile::TempDir;

use super::{Cluster, CommandOutput};

pub(crate) struct Staged {
    pub(crate) cluster: &'static Cluster,
    /// `PROJECT/live`.
    pub(crate) environment: String,
    directory: TempDir,
}

impl Staged {
    pub(crate) fn new(project: &str, format: &str, document: &str) -> Self {
        static CLUSTER: OnceLock<Cluster> = OnceLock::new();
        let cluster = CLUSTER.get_or_init(|| {
            let cluster = Cluster::start(&["--regions", "solo"]);
            cluster.meridian(&["rollout", "policy", "set", "slow", "--stages", "solo", "--bake", "1h"]).ok();
            cluster
        });
        let staged =
            Self { cluster, environment: cluster.environment(project), directory: TempDir::new().unwrap() };
        fs::create_dir(staged.path(project)).unwrap();
        cluster.publish(&staged.environment, format, document, &[]).ok();
        staged.run("rollout use ENV slow").ok();
        staged
    }

    /// Runs a line of words, in which `ENV` is the environment and `DIR` the directory.
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        let directory = self.directory.path().to_str().unwrap();
        let words = Vec::from_iter(
            line.split(' ').map(|word| word.replace("ENV", &self.environment).replace("DIR", directory)),
        );
        self.cluster.meridian(&Vec::from_iter(words.iter().map(String::as_str)))
    }

    /// Asserts this exit code, and each of `parts` on stdout.
    #[track_caller]
    pub(crate) fn says(&self, line: &str, code: i32, parts: &[&str]) {
        let said = self.run(line);
        assert!(said.code == code && parts.iter().all(|part| said.stdout.contains(part)), "{said:#?}");
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name.replace("ENV", &self.environment))
    }

    pub(crate) fn write(&self, name: &str, content: impl ToString) {
        fs::write(self.path(name), content.to_string()).unwrap();
    }

    pub(crate) fn served(&self) -> Value {
        serde_json::from_str(&self.run("get ENV").ok()).unwrap()
    }

    pub(crate) fn finish_rollout(&self) {
        for _stage in 0..2 {
            self.run("rollout advance ENV --reason fine").ok();
        }
    }
}
