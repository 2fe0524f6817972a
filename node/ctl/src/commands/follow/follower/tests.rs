//! The law of a followed file: an edit is saved before it is replaced, and never stands in for a version.
//! The client counts only while the file and the program have the version.
//!
//! Each generated life runs real commands in a real directory.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fastrand::Rng;
use meridian_client::proto::config::Release;
use meridian_testing::for_each_seed;
use tempfile::TempDir;

use super::*;
use crate::view::OutputFormat;

const STEPS: usize = 32;
/// Outlasts each pause between two attempts.
const TIME_BETWEEN_LOOKS: Duration = Duration::from_secs(60);
/// Each `mv` is an operator who saves the file while the command runs.
const CHECK: &str = r#"cd "$(dirname {})"; test -e in-check && mv in-check app
    ! grep -q bad-check {} && ! test -e checker-down"#;
/// It fails while `down` exists, and once for `stumble`. While `hang` exists, the program loads the file, and the
/// command does not end. While `formats` exists, the command changes the spacing of the file.
const RELOAD: &str = r#"cd "$(dirname {})"; cat {} >> offered
    test -e formats && sed -i "s/\$/$(cat formats)/" {}
    ! rm stumble 2>/dev/null && ! grep -q bad {} && ! test -e down && cp {} loaded
    status=$?
    if test -e hang; then touch hung; sleep 600; fi; exit $status"#;
/// After a JSON document, a tab changes only the spacing.
const SPACING: char = '\t';
/// While one of these directories exists, the host cannot check, reload or replace the file.
const HOST_FAULTS: [&str; 3] = ["checker-down", "down", "state/previous"];

#[derive(Clone, Copy, Debug)]
enum Step {
    Edit,
    /// An operator reloads the program with an edit.
    LoadedEdit,
    /// An operator puts the last version back after a look with a node, perhaps with other spacing, and does not reload the program.
    Undo,
    Delete,
    Publish,
    PublishEdit,
    RollBack,
    BreakHost,
    Restart,
    RestartWithoutNode,
    Hangup,
    Look,
    /// A look at a new version, with an edit during its check.
    EditedLook,
    /// A look at the last loaded version or its edit, in which one reload fails.
    StumblingLook,
    KilledLook,
    /// All faults end.
    Heal,
}

const CHOICES: [Step; 22] = [
    Step::Edit,
    Step::LoadedEdit,
    Step::LoadedEdit,
    Step::Undo,
    Step::Undo,
    Step::Delete,
    Step::Publish,
    Step::PublishEdit,
    Step::RollBack,
    Step::BreakHost,
    Step::Restart,
    Step::Restart,
    Step::RestartWithoutNode,
    Step::Hangup,
    Step::Look,
    Step::Look,
    Step::EditedLook,
    Step::EditedLook,
    Step::StumblingLook,
    Step::KilledLook,
    Step::Heal,
    Step::Heal,
];

/// One run of the command, without its connection.
struct Process<'a> {
    follower: Follower<'a>,
    has_node: bool,
    last_report: Option<Report>,
}

impl<'a> Process<'a> {
    fn start(args: &'a Follow) -> Self {
        let output = Output::new(OutputFormat::Text);
        let file =
            FollowedFile::open(&args.file, &args.environment, args.state_dir.as_ref().unwrap(), None, output)
                .unwrap();
        Self { follower: Follower::new(args, file, output), has_node: true, last_report: None }
    }

    async fn pass(&mut self, served: &Config) -> io::Result<()> {
        // The clock runs again for the commands, because a paused one would jump to their timeouts.
        tokio::time::pause();
        tokio::time::advance(TIME_BETWEEN_LOOKS).await;
        tokio::time::resume();
        let newest = || self.has_node.then(|| served.clone());
        if let Pass::Judged(report) = self.follower.pass(newest, pending()).await? {
            self.last_report = Some(report);
        }
        Ok(())
    }

    /// The version that the node takes the program to have.
    fn counted(&self) -> Option<u64> {
        self.follower.accepted().filter(|it| it.difference.is_none()).map(|it| it.version)
    }

    fn accepted(&self) -> Option<u64> {
        self.follower.accepted().map(|it| it.version)
    }

    fn blamed(&self) -> Option<u64> {
        let blames = |report: &&Report| matches!(report.outcome, InstallOutcome::Rejected(_));
        self.last_report.as_ref().filter(blames).map(|it| it.version)
    }
}

struct Life<'a> {
    args: &'a Follow,
    process: Process<'a>,
    /// The documents by version, from 1.
    published: Vec<String>,
    /// The last document that the command has accepted.
    installed: String,
    edits: Vec<String>,
    /// The seed and the steps so far.
    story: String,
}

impl<'a> Life<'a> {
    fn begin(args: &'a Follow, story: String) -> Self {
        let installed = "\"good 0\"\n".to_owned();
        let published = vec![installed.clone()];
        Self { args, process: Process::start(args), published, installed, edits: Vec::new(), story }
    }

    fn path(&self, name: &str) -> PathBuf {
        let Some(side) = name.strip_prefix("state/") else { return self.args.file.with_file_name(name) };
        let mut own = fs::read_dir(self.args.state_dir.as_ref().unwrap()).unwrap();
        own.next().unwrap().unwrap().path().join(side)
    }

    /// Without the work of a reload that formats the file.
    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.path(name)).ok().map(|content| content.replace(SPACING, ""))
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
    }

    fn document(&self, version: u64) -> &String {
        &self.published[usize::try_from(version).unwrap() - 1]
    }

    fn served(&self) -> Config {
        Config {
            release: Release { version: self.published.len() as u64, ..Release::default() },
            freshness: Default::default(),
            document: self.published.last().unwrap().clone().into(),
        }
    }

    fn new_content(&mut self, random: &mut Rng) -> String {
        let quality = random.choice(["good", "good", "bad-check", "bad-reload"]).unwrap();
        self.story += &format!(" ({quality})");
        format!("\"{quality} {}\"\n", self.edits.len() + self.published.len())
    }

    fn edit(&mut self, name: &str, random: &mut Rng) -> String {
        let edit = self.new_content(random);
        self.write(name, &edit);
        self.edits.push(edit.clone());
        edit
    }

    async fn take(&mut self, step: Step, random: &mut Rng) {
        self.story += &format!(", {step:?}");
        match step {
            Step::Edit => drop(self.edit("app", random)),
            Step::LoadedEdit => {
                let edit = self.edit("app", random);
                self.write("loaded", &edit);
            }
            // Only the running command remembers an edit that a faulty host has kept it from restoring.
            Step::Undo if HOST_FAULTS.iter().any(|fault| self.path(fault).is_dir()) => {}
            Step::Undo => {
                self.process.has_node = true;
                self.look().await;
                let spacing = String::from_iter(random.bool().then_some(SPACING));
                self.write("app", &self.installed.replace('\n', &(spacing + "\n")));
                self.look().await;
            }
            Step::Delete => drop(fs::remove_file(&self.args.file)),
            Step::Publish => {
                let document = self.new_content(random);
                self.published.push(document);
            }
            Step::PublishEdit => self.published.extend(self.read("app")),
            Step::RollBack => self.published.push(random.choice(&self.published).unwrap().clone()),
            Step::BreakHost => {
                let fault = random.choice(HOST_FAULTS).unwrap();
                self.story += &format!(" ({fault})");
                drop(fs::remove_file(self.path(fault)));
                fs::create_dir_all(self.path(fault)).unwrap();
            }
            Step::Restart => self.process = Process::start(self.args),
            Step::RestartWithoutNode => {
                self.process = Process { has_node: false, ..Process::start(self.args) };
                let change = random.choice([Step::Delete, Step::Edit, Step::Look]).unwrap();
                Box::pin(self.take(change, random)).await;
            }
            Step::Hangup => self.process.follower.hurry(),
            Step::Look => self.look().await,
            Step::EditedLook => self.edited_look(random).await,
            Step::StumblingLook if self.published.last() == Some(&self.installed) => {
                self.look_with("stumble").await;
            }
            Step::StumblingLook => {}
            // After a kill, nothing tells the work of a formatter from an edit that is to be kept.
            Step::KilledLook if self.args.keep_edits && self.path("formats").exists() => {}
            Step::KilledLook => {
                if random.bool() {
                    Box::pin(self.take(Step::Publish, random)).await;
                }
                self.look_with("hang").await;
            }
            Step::Heal => self.heal().await,
        }
    }

    async fn look(&mut self) {
        let draft = self.read("app").filter(|found| !self.published.contains(found));
        self.pass().await;
        if draft.is_some() {
            let is_safe = [self.read("app"), self.read("state/edited")].contains(&draft);
            assert!(is_safe, "an edit is lost: {}", self.story);
        }
    }

    async fn look_with(&mut self, event: &str) {
        self.write(event, "");
        self.look().await;
        drop(fs::remove_file(self.path(event)));
    }

    async fn edited_look(&mut self, random: &mut Rng) {
        Box::pin(self.take(Step::Publish, random)).await;
        let edit = Some(self.edit("in-check", random));
        self.pass().await;
        let is_unused = fs::remove_file(self.path("in-check")).is_ok();
        let is_safe = [self.read("app"), self.read("state/edited")].contains(&edit);
        assert!(is_safe || is_unused, "an edit is lost: {}", self.story);
    }

    async fn heal(&mut self) {
        for fault in HOST_FAULTS {
            drop(fs::remove_dir(self.path(fault)));
        }
        self.process.has_node = true;
        // The first rejection after a fault of the host is not final.
        self.look().await;
        self.look().await;
        self.judge_healthy_host();
    }

    async fn pass(&mut self) {
        let served = self.served();
        let hung = self.path("hung");
        let can_write = !self.path("state/previous").is_dir();
        // The program may have a version that the record lacks.
        let needs_node = !self.process.has_node && self.path("state/reload").exists();
        let is_deleted = !self.args.file.exists();
        let loaded = self.read("loaded").filter(|loaded| !self.edits.contains(loaded));
        tokio::select! {
            passed = self.process.pass(&served) => assert!(passed.is_ok() || !can_write, "{}", self.story),
            () = appearance(&hung) => self.process = Process::start(self.args),
        }
        if let Some(version) = self.process.accepted() {
            self.installed = self.document(version).clone();
            assert!(self.has_version_or_kept_edit(), "a false success: {}", self.story);
            let has_version = self.read("app").as_ref() == Some(&self.installed);
            assert_eq!(self.process.counted().is_some(), has_version, "a wrong count: {}", self.story);
        }
        if is_deleted && !self.process.has_node && loaded.is_some() {
            assert_eq!(self.read("loaded"), loaded, "the program goes back: {}", self.story);
        }
        assert!(self.args.file.exists() || !can_write || needs_node, "the file is missing: {}", self.story);
        self.judge_any_host();
    }

    fn has_version_or_kept_edit(&self) -> bool {
        let Some(found) = self.read("app") else { return false };
        if found == self.installed {
            self.read("loaded") == Some(found)
        } else {
            self.args.keep_edits && self.edits.contains(&found)
        }
    }

    fn judge_any_host(&self) {
        let Self { story, published, edits, process, .. } = self;
        let blames_good = process.blamed().is_some_and(|version| self.document(version).contains("good"));
        assert!(!blames_good, "a good version is blamed: {story}");
        if let Ok(saved) = fs::read_to_string(self.path("state/edited")) {
            assert!(
                edits.contains(&saved) || saved.contains(SPACING),
                "a version is saved as an edit: {story}"
            );
        }
        for offered in self.read("offered").unwrap_or_default().split_inclusive('\n') {
            let is_checked = published.iter().any(|it| it == offered) && !offered.contains("bad-check");
            assert!(is_checked, "the program is to load {offered}: {story}");
        }
    }

    fn judge_healthy_host(&self) {
        let Self { story, process, .. } = self;
        let version = self.served().release.version;
        let judged =
            if self.document(version).contains("good") { process.accepted() } else { process.blamed() };
        assert_eq!(judged, Some(version), "a wrong report: {story}");
        assert!(self.has_version_or_kept_edit(), "the file or the program lacks the version: {story}");
    }
}

fn arguments(directory: &TempDir) -> Follow {
    Follow {
        region: None,
        environment: "shop/live".parse().unwrap(),
        file: directory.path().join("app"),
        state_dir: Some(directory.path().join("state")),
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

#[test]
fn follow_saves_each_edit_and_takes_none_for_a_version() {
    let number = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("CI_SEED", 0);
    for_each_seed(first..first + number("MERIDIAN_TEST_SEQUENCES", 60), run_life);
}

#[tokio::main(flavor = "current_thread")]
async fn run_life(seed: u64) {
    let directory = TempDir::new().unwrap();
    let args = Follow { keep_edits: seed.is_multiple_of(2), ..arguments(&directory) };
    let mut life = Life::begin(&args, format!("seed {seed}, keep_edits {}", args.keep_edits));
    if seed.is_multiple_of(3) {
        life.write("formats", &SPACING.to_string());
    }
    if seed.is_multiple_of(9) {
        // Release 0.4.0 leaves the formatted file, and no record.
        life.write("app", &format!("\"good 0\"{SPACING}\n"));
    }
    life.look().await;
    let mut random = Rng::with_seed(seed);
    for _ in 0..STEPS {
        life.take(random.choice(CHOICES).unwrap(), &mut random).await;
    }
    life.heal().await;
}

#[tokio::test]
async fn follow_does_not_blame_a_version_that_the_program_has_loaded_before() {
    let directory = TempDir::new().unwrap();
    let args = arguments(&directory);
    let mut life = Life::begin(&args, String::new());
    life.look().await;
    for step in [Step::Edit, Step::Restart, Step::StumblingLook, Step::Heal] {
        life.take(step, &mut Rng::with_seed(0)).await;
    }
}

#[tokio::test]
async fn follow_reloads_an_undone_edit_that_it_could_not_restore() {
    let directory = TempDir::new().unwrap();
    let args = arguments(&directory);
    let mut life = Life::begin(&args, String::new());
    life.look().await;
    fs::create_dir(life.path("state/previous")).unwrap();
    life.take(Step::LoadedEdit, &mut Rng::with_seed(0)).await;
    life.look().await;
    life.write("app", &life.installed);
    life.heal().await;
}

#[tokio::test]
async fn follow_runs_a_reload_that_writes_the_file_once() {
    for (writer, counts) in [
        ("touch {}", true),
        ("chmod 640 {}", true),
        ("echo >> {}", true),
        ("echo + >> {}", false),
        ("rm {}", true),
        ("wc -l offered >> {}", false),
    ] {
        let directory = TempDir::new().unwrap();
        let reload = format!(r#"cd "$(dirname {{}})"; echo >> offered; {writer}"#);
        let args = Follow { reload: Some(reload), ..arguments(&directory) };
        let mut life = Life::begin(&args, String::new());
        for _ in 0..3 {
            life.process.pass(&life.served()).await.unwrap();
        }
        assert_eq!(life.read("offered").unwrap().len(), 1, "{writer}");
        assert_eq!(life.process.accepted(), Some(1));
        assert_eq!(life.process.counted().is_some(), counts, "{writer}");
    }
}

#[tokio::test]
async fn follow_keeps_the_copy_of_an_edit_beside_a_reload_that_formats() {
    let directory = TempDir::new().unwrap();
    let args = arguments(&directory);
    let mut life = Life::begin(&args, String::new());
    life.write("formats", &SPACING.to_string());
    life.look().await;
    let edit = life.edit("app", &mut Rng::with_seed(0));
    life.look().await;
    life.published.push("\"good 2\"\n".to_owned());
    life.look().await;
    assert_eq!(life.read("state/edited"), Some(edit));
}

#[tokio::test]
async fn follow_without_a_node_restores_no_file_of_another_environment() {
    let directory = TempDir::new().unwrap();
    let args = arguments(&directory);
    let mut life = Life::begin(&args, String::new());
    life.look().await;
    fs::remove_file(&args.file).unwrap();
    let other = Follow { environment: "shop/li".parse().unwrap(), ..arguments(&directory) };
    Process { has_node: false, ..Process::start(&other) }.pass(&life.served()).await.unwrap();
    assert_eq!(life.read("app"), None);
}
