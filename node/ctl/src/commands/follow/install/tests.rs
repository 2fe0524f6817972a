//! The law of a followed file: an edit is saved before it is replaced, and never stands in for a version.
//!
//! Each generated life runs real commands in a real directory.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use fastrand::Rng;
use meridian_client::proto::config::Release;
use tempfile::TempDir;

use super::*;
use crate::view::OutputFormat;

const STEPS: usize = 24;
const CHECK: &str = "! grep -q bad-check {}";
/// It fails while `down` exists. While `hang` exists, the program loads the file, and the command does not end.
const RELOAD: &str = r#"cd "$(dirname {})"; cat {} >> offered; ! grep -q bad {} && ! test -e down && cp {} loaded
    status=$?; if test -e hang; then touch hung; sleep 600; fi; exit $status"#;

#[derive(Clone, Copy, Debug)]
enum Step {
    Edit,
    Delete,
    Publish,
    PublishEdit,
    RollBack,
    SwitchService,
    Restart,
    Attempt,
    KilledAttempt,
}

const CHOICES: [Step; 12] = [
    Step::Edit,
    Step::Edit,
    Step::Delete,
    Step::Publish,
    Step::PublishEdit,
    Step::RollBack,
    Step::SwitchService,
    Step::Restart,
    Step::Attempt,
    Step::Attempt,
    Step::Attempt,
    Step::KilledAttempt,
];

struct Life<'a> {
    args: &'a Follow,
    installer: Installer<'a>,
    /// The documents by version, from 1.
    published: Vec<String>,
    edits: Vec<String>,
    /// The seed and the steps so far.
    story: String,
}

impl<'a> Life<'a> {
    fn start(args: &'a Follow) -> Installer<'a> {
        let output = Output::new(OutputFormat::Text);
        Installer::new(args, FollowedFile::open(&args.file, None, output).unwrap(), output)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.args.file.with_file_name(name)
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.path(name)).ok()
    }

    fn served(&self) -> Config {
        Config {
            release: Release { version: self.published.len() as u64, ..Release::default() },
            freshness: Default::default(),
            document: self.published.last().unwrap().clone().into(),
        }
    }

    async fn take(&mut self, step: Step, random: &mut Rng) {
        let quality = random.choice(["good", "good", "bad-check", "bad-reload"]).unwrap();
        let content = format!("{quality} {}\n", self.edits.len() + self.published.len());
        self.story += &format!(", {step:?} ({quality})");
        match step {
            Step::Edit => {
                fs::write(&self.args.file, &content).unwrap();
                self.edits.push(content);
            }
            Step::Delete => drop(fs::remove_file(&self.args.file)),
            Step::Publish => self.published.push(content),
            Step::PublishEdit => self.published.push(self.read("app").unwrap_or(content)),
            Step::RollBack => self.published.push(random.choice(&self.published).unwrap().clone()),
            Step::SwitchService => {
                fs::remove_file(self.path("down")).or_else(|_| fs::write(self.path("down"), "")).unwrap();
            }
            Step::Restart => self.installer = Self::start(self.args),
            Step::Attempt => self.attempt().await,
            Step::KilledAttempt => {
                fs::write(self.path("hang"), "").unwrap();
                self.attempt().await;
                fs::remove_file(self.path("hang")).unwrap();
            }
        }
    }

    async fn attempt(&mut self) {
        let draft = self.read("app").filter(|found| !self.published.contains(found));
        let config = self.served();
        let hung = self.path("hung");
        let outcome = tokio::select! {
            outcome = pass(&mut self.installer, &config) => Some(outcome),
            () = appearance(&hung) => None,
        };
        match outcome {
            Some(outcome) => self.judge(&outcome),
            None => self.installer = Self::start(self.args),
        }
        self.judge_edits(draft);
    }

    fn judge(&self, outcome: &InstallOutcome) {
        let Self { story, published, .. } = self;
        let served = published.last().unwrap();
        if outcome.rejection().is_none() {
            assert_eq!(self.read("loaded").as_ref(), Some(served), "a false success: {story}");
        }
        if !self.path("down").exists() {
            let blames_version = matches!(outcome, InstallOutcome::Rejected(_));
            assert_eq!(outcome.rejection().is_some(), served.contains("bad"), "a wrong verdict: {story}");
            assert_eq!(blames_version, served.contains("bad"), "a healthy host is blamed: {story}");
        }
        let found = self.read("app").unwrap_or_else(|| panic!("the file is missing: {story}"));
        let is_version = published.contains(&found) && !found.contains("bad");
        assert!(self.args.keep_edits || is_version, "the file keeps {found}: {story}");
    }

    /// A `draft` is an edit that the file had before the attempt, and that is not published.
    fn judge_edits(&self, draft: Option<String>) {
        let Self { story, published, edits, .. } = self;
        let saved = self.read("app.edited");
        if draft.is_some() {
            assert!(self.read("app") == draft || saved == draft, "an edit is lost: {story}");
        }
        assert!(saved.is_none_or(|saved| edits.contains(&saved)), "a version is saved as an edit: {story}");
        for offered in self.read("offered").unwrap_or_default().split_inclusive('\n') {
            let is_checked = published.iter().any(|it| it == offered) && !offered.contains("bad-check");
            assert!(is_checked, "the program is to load {offered}: {story}");
        }
    }
}

async fn pass(installer: &mut Installer<'_>, config: &Config) -> InstallOutcome {
    installer.repair().await.unwrap();
    let plan = installer.plan(config).await.unwrap();
    installer.carry_out(plan, config).await.unwrap()
}

async fn appearance(file: &Path) {
    while fs::remove_file(file).is_err() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn follow_saves_each_edit_and_takes_none_for_a_version() {
    let number = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("CI_SEED", 0);
    for seed in first..first + number("MERIDIAN_TEST_SEQUENCES", 60) {
        let directory = TempDir::new().unwrap();
        let args = Follow {
            environment: "shop/live".parse().unwrap(),
            file: directory.path().join("app"),
            check: Some(CHECK.to_owned()),
            reload: Some(RELOAD.to_owned()),
            check_timeout: Duration::from_secs(120),
            reload_timeout: Duration::from_secs(120),
            mode: None,
            keep_edits: seed % 2 == 0,
        };
        let mut life = Life {
            args: &args,
            installer: Life::start(&args),
            published: vec!["good 0\n".to_owned()],
            edits: Vec::new(),
            story: format!("seed {seed}, keep_edits {}", args.keep_edits),
        };
        life.attempt().await;
        let mut random = Rng::with_seed(seed);
        for _ in 0..STEPS {
            life.take(random.choice(CHOICES).unwrap(), &mut random).await;
        }
    }
}
