//! The table of releases in `upgrading.md`: it describes this program, and `chaos/previous.sh` can read it.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use meridian_proto::formats;
use tempfile::TempDir;

const GUIDE: &str = include_str!("../../../docs/operations/upgrading.md");

const NOTES: &str = include_str!("../../../docs/releases.md");

const SCRIPT: &str = include_str!("../../../chaos/previous.sh");

struct Release {
    number: &'static str,
    /// `None` until the next version begins, because a commit cannot hold its own hash.
    commit: Option<&'static str>,
    formats: Vec<u32>,
}

/// The rows of the table, oldest first.
fn releases() -> Vec<Release> {
    let rows = GUIDE.lines().skip_while(|line| !line.starts_with("| release | commit |")).skip(2);
    let release = |row: &'static str| {
        let cells: Vec<_> = row.trim_matches('|').split('|').map(str::trim).collect();
        let is_hash = |text: &&str| text.len() >= 7 && text.chars().all(|c| c.is_ascii_hexdigit());
        Release {
            number: cells[0],
            commit: Some(cells[1].trim_matches('`')).filter(is_hash),
            formats: cells[2..].iter().map(|cell| cell.parse().unwrap()).collect(),
        }
    };
    rows.take_while(|line| line.starts_with('|')).map(release).collect()
}

#[test]
fn last_release_in_table_is_this_program() {
    let last = releases().pop().unwrap();
    let formats = [
        formats::DATA_DIRECTORY,
        formats::SNAPSHOT,
        formats::STATE,
        formats::INSPECTION,
        formats::CONFIG_CACHE,
    ];
    assert_eq!(
        (last.number, &last.formats[..]),
        (env!("CARGO_PKG_VERSION"), &formats[..]),
        "correct the last row of the table in docs/operations/upgrading.md"
    );
}

#[test]
fn this_release_has_notes_and_each_earlier_one_a_commit() {
    let heading = concat!("## ", env!("CARGO_PKG_VERSION"));
    assert!(NOTES.lines().any(|line| line == heading), "docs/releases.md lacks the heading {heading}");
    let releases = releases();
    for Release { number, commit, .. } in &releases[..releases.len() - 1] {
        assert!(commit.is_some(), "write the commit of {number} into the table in upgrading.md");
    }
}

/// A repository without tags. It has one commit for each release, and the table names these commits.
struct Repository {
    directory: TempDir,
    /// The commits of the releases, oldest first.
    commits: Vec<String>,
}

impl Repository {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let root = directory.path();
        git(root, "init");
        let mut guide = GUIDE.to_owned();
        let mut commits = Vec::new();
        for real in releases().iter().filter_map(|release| release.commit) {
            git(root, "commit --allow-empty --message release");
            let commit = git(root, "rev-parse --short HEAD");
            guide = guide.replace(real, &commit);
            // The script builds nothing that it finds here.
            write(&root.join(format!("target/previous/meridian-{commit}")), "");
            commits.push(commit);
        }
        write(&root.join("chaos/previous.sh"), SCRIPT);
        // As a checkout on Windows has it.
        write(&root.join("docs/operations/upgrading.md"), &guide.replace('\n', "\r\n"));
        git(root, "add chaos docs");
        git(root, "commit --message work");
        Self { directory, commits }
    }

    /// The commit of the daemon that the script prints.
    fn previous(&self, arguments: &[&str]) -> String {
        let path = stdout(previous(self.directory.path(), arguments));
        path.rsplit_once("/target/previous/meridian-").unwrap().1.to_owned()
    }
}

/// A command that sees neither the user's git settings nor the repository of a running git hook.
fn command(program: &str, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    command.env("GIT_CONFIG_NOSYSTEM", "1");
    command
}

fn git(directory: &Path, line: &str) -> String {
    let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
    stdout(command("git", directory).args(identity).args(line.split(' ')).output().expect("git is installed"))
}

fn previous(directory: &Path, arguments: &[&str]) -> Output {
    command("bash", directory).arg("chaos/previous.sh").args(arguments).output().unwrap()
}

#[track_caller]
fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, advice: &str) {
    let has_advice = String::from_utf8_lossy(&output.stderr).contains(advice);
    assert!(output.status.code() == Some(code) && output.stdout.is_empty() && has_advice, "{output:?}");
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn previous_release_is_the_newest_that_is_not_head() {
    let repository = Repository::new();
    let root = repository.directory.path();
    let [.., older, newest] = &repository.commits[..] else { panic!("the table has two commits") };
    assert_eq!(&repository.previous(&[]), newest);
    git(root, &format!("reset --soft {newest}"));
    assert_eq!(&repository.previous(&[]), older);
    git(root, &format!("reset --soft {}", repository.commits[0]));
    assert_fails(&previous(root, &[]), 2, "name a revision");
}

#[test]
fn previous_release_can_be_named() {
    let repository = Repository::new();
    let first = &repository.commits[0];
    for name in ["0.1.0", "v0.1.0", first] {
        assert_eq!(&repository.previous(&[name]), first);
    }
    assert_eq!(Some(&repository.previous(&["HEAD~1"])), repository.commits.last());
    assert_fails(&previous(repository.directory.path(), &["0.0.9"]), 64, "0.1.0, 0.1.1");
}

#[test]
fn shallow_clone_is_told_how_to_get_previous_release() {
    let repository = Repository::new();
    let clone = TempDir::new().unwrap();
    git(clone.path(), &format!("clone --depth 1 file://{} .", repository.directory.path().display()));
    for arguments in [&[][..], &["0.1.0"], &["HEAD~1"]] {
        assert_fails(&previous(clone.path(), arguments), 2, "git fetch --unshallow");
    }
    git(clone.path(), "fetch --unshallow");
    let daemon = format!("target/previous/meridian-{}", repository.commits.last().unwrap());
    write(&clone.path().join(&daemon), "");
    assert!(stdout(previous(clone.path(), &[])).ends_with(&daemon));
}
