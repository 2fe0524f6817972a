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
use tokio::time::Instant;

use super::*;
use crate::commands::follow::attempts::Attempts;
use crate::view::OutputFormat;

const STEPS: usize = 24;
/// Outlasts each pause between two attempts.
const TIME_BETWEEN_LOOKS: Duration = Duration::from_secs(60);
const CHECK: &str = "! grep -q bad-check {}";
/// It fails while `down` exists. While `hang` exists, the program loads the file, and the command does not end.
const RELOAD: &str = r#"cd "$(dirname {})"; cat {} >> offered; ! grep -q bad {} && ! test -e down && cp {} loaded
    status=$?; if test -e hang; then touch hung; sleep 600; fi; exit $status"#;

#[derive(Clone, Copy, Debug)]
enum Step {
    Edit,
    /// An operator reloads the program with an edit that the command does not keep.
    LoadedEdit,
    Delete,
    Publish,
    PublishEdit,
    RollBack,
    SwitchService,
    Restart,
    Hangup,
    Look,
    KilledLook,
}

const CHOICES: [Step; 14] = [
    Step::Edit,
    Step::Edit,
    Step::LoadedEdit,
    Step::Delete,
    Step::Publish,
    Step::PublishEdit,
    Step::RollBack,
    Step::SwitchService,
    Step::Restart,
    Step::Hangup,
    Step::Look,
    Step::Look,
    Step::Look,
    Step::KilledLook,
];

/// One run of the command, without its connection.
struct Process<'a> {
    installer: Installer<'a>,
    attempts: Attempts,
    now: Instant,
    outcome: Option<InstallOutcome>,
    /// The last report says that the program has the version.
    is_counted: bool,
}

impl<'a> Process<'a> {
    fn start(args: &'a Follow) -> Self {
        let output = Output::new(OutputFormat::Text);
        let installer = Installer::new(args, FollowedFile::open(&args.file, None, output).unwrap(), output);
        Self {
            installer,
            attempts: Attempts::default(),
            now: Instant::now(),
            outcome: None,
            is_counted: false,
        }
    }

    /// The steps of `Follower::pass`.
    async fn pass(&mut self, config: &Config) {
        self.now += TIME_BETWEEN_LOOKS;
        self.installer.repair().await.unwrap();
        if self.installer.awaits_reload() {
            self.attempts.reopen(self.now);
        }
        if !self.attempts.is_due(&config.release, self.now) {
            return;
        }
        let plan = self.installer.plan(config).await.unwrap();
        let outcome = self.installer.carry_out(plan, config).await.unwrap();
        if self.attempts.record(&config.release, &outcome, self.installer.awaits_reload(), self.now) {
            self.is_counted = outcome.rejection().is_none();
        }
        self.outcome = Some(outcome);
    }
}

struct Life<'a> {
    args: &'a Follow,
    process: Process<'a>,
    /// The documents by version, from 1.
    published: Vec<String>,
    edits: Vec<String>,
    /// The seed and the steps so far.
    story: String,
}

impl<'a> Life<'a> {
    fn begin(args: &'a Follow, story: String) -> Self {
        let published = vec!["good 0\n".to_owned()];
        Self { args, process: Process::start(args), published, edits: Vec::new(), story }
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
            Step::Edit | Step::LoadedEdit => {
                fs::write(&self.args.file, &content).unwrap();
                if matches!(step, Step::LoadedEdit) && !self.args.keep_edits {
                    fs::write(self.path("loaded"), &content).unwrap();
                }
                self.edits.push(content);
            }
            Step::Delete => drop(fs::remove_file(&self.args.file)),
            Step::Publish => self.published.push(content),
            Step::PublishEdit => self.published.push(self.read("app").unwrap_or(content)),
            Step::RollBack => self.published.push(random.choice(&self.published).unwrap().clone()),
            Step::SwitchService => {
                fs::remove_file(self.path("down")).or_else(|_| fs::write(self.path("down"), "")).unwrap();
            }
            Step::Restart => self.process = Process::start(self.args),
            Step::Hangup => self.process.attempts.hurry(self.process.now),
            Step::Look => self.look().await,
            Step::KilledLook => {
                fs::write(self.path("hang"), "").unwrap();
                self.look().await;
                fs::remove_file(self.path("hang")).unwrap();
            }
        }
    }

    async fn look(&mut self) {
        let draft = self.read("app").filter(|found| !self.published.contains(found));
        let config = self.served();
        let hung = self.path("hung");
        tokio::select! {
            () = self.process.pass(&config) => self.judge(),
            () = appearance(&hung) => self.process = Process::start(self.args),
        }
        self.judge_edits(draft);
    }

    fn judge(&self) {
        let Self { story, published, process, .. } = self;
        let outcome = process.outcome.as_ref().unwrap();
        let served = published.last().unwrap();
        let loaded = self.read("loaded").unwrap();
        assert!(!process.is_counted || loaded == *served, "a false success: {story}");
        if !self.path("down").exists() {
            assert!(published.contains(&loaded), "the program keeps {loaded}: {story}");
            assert_eq!(process.is_counted, !served.contains("bad"), "a wrong report: {story}");
            let blames_version = matches!(outcome, InstallOutcome::Rejected(_));
            assert_eq!(outcome.rejection().is_some(), served.contains("bad"), "a wrong verdict: {story}");
            assert_eq!(blames_version, served.contains("bad"), "a healthy host is blamed: {story}");
        }
        let found = self.read("app").unwrap_or_else(|| panic!("the file is missing: {story}"));
        let is_version = published.contains(&found) && !found.contains("bad");
        assert!(self.args.keep_edits || is_version, "the file keeps {found}: {story}");
    }

    /// A `draft` is an edit that the file had before the look, and that is not published.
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

fn arguments(directory: &TempDir) -> Follow {
    Follow {
        environment: "shop/live".parse().unwrap(),
        file: directory.path().join("app"),
        check: Some(CHECK.to_owned()),
        reload: Some(RELOAD.to_owned()),
        check_timeout: Duration::from_secs(120),
        reload_timeout: Duration::from_secs(120),
        mode: None,
        keep_edits: false,
    }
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
        let args = Follow { keep_edits: seed % 2 == 0, ..arguments(&directory) };
        let mut life = Life::begin(&args, format!("seed {seed}, keep_edits {}", args.keep_edits));
        life.look().await;
        let mut random = Rng::with_seed(seed);
        for _ in 0..STEPS {
            life.take(random.choice(CHOICES).unwrap(), &mut random).await;
        }
    }
}

#[tokio::test]
async fn follow_does_not_blame_a_version_that_the_program_has_loaded_before() {
    let directory = TempDir::new().unwrap();
    let stumble = directory.path().join("stumble");
    let reload = r#"! rm "$(dirname {})/stumble""#;
    let args = Follow { reload: Some(reload.to_owned()), ..arguments(&directory) };
    let mut life = Life::begin(&args, String::new());
    life.process.pass(&life.served()).await;

    fs::write(&args.file, "by hand").unwrap();
    fs::write(stumble, "").unwrap();
    life.process = Process::start(&args);
    life.process.pass(&life.served()).await;
    assert!(matches!(life.process.outcome, Some(InstallOutcome::RejectedLikeOld(_))));
    life.process.pass(&life.served()).await;
    assert!(life.process.is_counted);
}
