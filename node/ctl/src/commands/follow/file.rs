//! Replaces a file in one step, so that a reader never sees a part of it, even after a power loss.
//!
//! While the marker exists, the program may not have loaded the file. The record holds the last version that it has loaded.
//! Both outlive a crash. Any content that neither of them names is an edit, and is saved before it is overwritten.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use meridian_client::Config;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tempfile::TempPath;

use super::attributes::Attributes;
use super::side_files::{self, Side};
use crate::names::EnvironmentName;
use crate::output::Output;

/// As in Linux.
const MAX_LINKS: usize = 40;

pub(super) struct FollowedFile {
    /// As the operator named it.
    given: PathBuf,
    /// Absolute, so that a command never takes it for an option.
    pub(super) path: PathBuf,
    /// The record of another environment does not count, because its content is wrong here.
    environment: String,
    /// This follower's own directory inside the state directory.
    state: PathBuf,
    mode: Option<u32>,
    /// From the last time that the file was there.
    attributes: Option<Attributes>,
    /// Stands in for the marker while a change cannot be restored, because the disk may be the cause.
    pub(super) is_changed: bool,
    /// Keeps a lasting condition from being told with each version.
    last_warning: String,
    output: Output,
}

#[derive(Debug)]
pub(super) enum OpenError {
    File(io::Error),
    State(io::Error),
}

/// What the file last got from the cluster. It tells an edit from an older version, also after a restart.
pub(super) struct Installed {
    version: u64,
    /// Of the published document.
    digest: String,
    /// It differs from the document if the check has changed its file.
    pub(super) content: Vec<u8>,
}

/// A replacement that the program has not accepted yet.
pub(super) struct Replacement {
    pub(super) content: Vec<u8>,
    /// A hidden copy of the old content beside the file, so that going back takes only a rename, and no free space.
    rollback: Option<TempPath>,
}

impl Installed {
    pub(super) fn is(&self, config: &Config) -> bool {
        self.version == config.release.version && self.is_made_of(&config.document)
    }

    pub(super) fn is_made_of(&self, document: &[u8]) -> bool {
        self.digest == digest_of(document)
    }

    fn parse(record: &[u8], environment: &str) -> Option<Self> {
        let mut parts = record.splitn(2, |byte| *byte == b'\n');
        let head = str::from_utf8(parts.next()?).ok()?;
        let (version, digest) = head.strip_prefix(environment)?.strip_prefix(' ')?.split_once(' ')?;
        Some(Self {
            version: version.parse().ok()?,
            digest: digest.to_owned(),
            content: parts.next()?.to_vec(),
        })
    }
}

impl FollowedFile {
    /// Fails if no version could be written.
    pub(super) fn open(
        path: &Path,
        environment: &EnvironmentName,
        state_dir: &Path,
        mode: Option<u32>,
        output: Output,
    ) -> Result<Self, OpenError> {
        let given = std::path::absolute(path).map_err(OpenError::File)?;
        let path = resolved(&given).map_err(OpenError::File)?;
        tempfile::tempfile_in(directory_of(&path)).map_err(OpenError::File)?;
        let environment = environment.to_string();
        let state =
            side_files::move_into(state_dir, &environment, &given, &path).map_err(OpenError::State)?;
        let mut file = Self {
            path,
            given,
            environment,
            state,
            mode,
            attributes: None,
            is_changed: false,
            last_warning: String::new(),
            output,
        };
        file.prepare().map_err(OpenError::File)?;
        Ok(file)
    }

    fn prepare(&mut self) -> io::Result<()> {
        if let (Some(_), Some(mode)) = (self.read()?, self.mode) {
            fs::set_permissions(&self.path, Permissions::from_mode(mode))?;
        }
        self.attributes = self.attributes.take().or_else(|| Attributes::of(&self.side(Side::Previous)));
        self.stage(b"")?;
        // A crash during a reload leaves it behind.
        absent_as_none(fs::remove_file(self.rollback_path())).map(drop)
    }

    /// Looks at the file anew, because its links and attributes may have changed too.
    pub(super) fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.path = resolved(&self.given)?;
        if let Some(attributes) = Attributes::of(&self.path) {
            self.attributes = Some(attributes);
        }
        absent_as_none(fs::read(&self.path))
    }

    /// Writes a hidden file beside this one, with its attributes. The name has the same ending, because programs
    /// choose their parser by it.
    pub(super) fn stage(&mut self, content: &[u8]) -> io::Result<TempPath> {
        self.stage_beside(&self.path.clone(), content)
    }

    fn stage_beside(&mut self, path: &Path, content: &[u8]) -> io::Result<TempPath> {
        let has_mode = self.mode.is_some() || self.attributes.is_some();
        let mut suffix = OsString::from(".");
        suffix.push(path.file_name().unwrap_or_default());
        let mut staged = tempfile::Builder::new()
            .suffix(&suffix)
            .permissions(Permissions::from_mode(if has_mode { 0o600 } else { 0o666 }))
            .tempfile_in(directory_of(path))?;
        let lost = self.attributes.as_ref().map(|it| it.give_to(staged.as_file())).transpose()?;
        if let Some(lost) = lost.filter(|lost| !lost.is_empty()) {
            self.warn_once(format!("new versions of {} lose {}", self.path.display(), lost.join(", ")));
        }
        if let Some(mode) = self.mode {
            staged.as_file().set_permissions(Permissions::from_mode(mode))?;
        }
        staged.write_all(content)?;
        staged.as_file().sync_all()?;
        Ok(staged.into_temp_path())
    }

    /// Saves an edit and the content to go back to first, so that a failure leaves the file as it is.
    pub(super) fn replace(&mut self, staged: TempPath, old: Option<&[u8]>) -> io::Result<Replacement> {
        let content = fs::read(&staged)?;
        self.save_edit(&content, Side::Edited)?;
        let mut rollback = None;
        if let Some(old) = old {
            self.write(&self.side(Side::Previous), old)?;
            self.write(&self.rollback_path(), old)?;
            rollback = Some(TempPath::try_from_path(self.rollback_path())?);
        } else {
            absent_as_none(fs::remove_file(self.side(Side::Previous)))?;
        }
        self.write(&self.side(Side::Marker), digest_of(&content).as_bytes())?;
        self.move_in(&staged)?;
        Ok(Replacement { content, rollback })
    }

    /// Undoes [`Self::replace`], if there was a file before it. It needs free space only to save an edit.
    pub(super) fn restore(&mut self, replacement: Replacement) -> io::Result<()> {
        let Some(rollback) = replacement.rollback else { return Ok(()) };
        self.save_edit(&fs::read(&rollback)?, Side::EditedDuringReload)?;
        self.move_in(&rollback)
    }

    /// Undoes the [`Self::replace`] that has created the file.
    pub(super) fn remove(&mut self) -> io::Result<()> {
        absent_as_none(fs::remove_file(&self.path))?;
        self.reloaded()
    }

    /// The file's content, unless this command has written it. Without a record, an older version passes for an edit.
    pub(super) fn edit(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some(found) = self.read()? else { return Ok(None) };
        let is_installed = self.installed()?.is_some_and(|last| says_the_same(&last.content, &found));
        let marked = absent_as_none(fs::read(self.side(Side::Marker)))?;
        let is_marked = marked.is_some_and(|digest| digest == digest_of(&found).as_bytes());
        Ok((!is_installed && !is_marked).then_some(found))
    }

    /// An edit that equals the `next` content is not lost, and needs no copy.
    fn save_edit(&mut self, next: &[u8], copy: Side) -> io::Result<()> {
        let Some(edit) = self.edit()?.filter(|edit| edit != next) else { return Ok(()) };
        let copy = self.side(copy);
        self.write(&copy, &edit)?;
        let name = self.given.display();
        self.output.warn(&format!("{name} is replaced: its content is saved as {}", copy.display()));
        Ok(())
    }

    /// Whether no reload has succeeded since the file was changed or replaced.
    pub(super) fn awaits_reload(&self) -> bool {
        self.is_changed || self.side(Side::Marker).exists()
    }

    /// What the file had before an unfinished replacement.
    pub(super) fn fallback(&self) -> io::Result<Option<Vec<u8>>> {
        absent_as_none(fs::read(self.side(Side::Previous)))
    }

    /// Records that the program has the file.
    pub(super) fn reloaded(&mut self) -> io::Result<()> {
        self.is_changed = false;
        absent_as_none(fs::remove_file(self.side(Side::Marker))).map(drop)
    }

    /// The record is the environment, the version and the digest on one line, and then the content.
    pub(super) fn record_installed(&mut self, config: &Config, content: &[u8]) -> io::Result<()> {
        let head =
            format!("{} {} {}\n", self.environment, config.release.version, digest_of(&config.document));
        let record = [head.as_bytes(), content].concat();
        let path = self.side(Side::Record);
        let staged = self.stage_beside(&path, &record)?;
        // An operator who restricts the file later overlooks this hidden copy.
        fs::set_permissions(&staged, Permissions::from_mode(0o600))?;
        staged.persist(&path)?;
        sync_directory_of(&path);
        Ok(())
    }

    pub(super) fn installed(&self) -> io::Result<Option<Installed>> {
        match fs::read(self.side(Side::Record)) {
            Ok(record) => Ok(Installed::parse(&record, &self.environment)),
            // A run as root leaves a record that the service's user can replace, but not read.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn write(&mut self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.stage_beside(path, content)?.persist(path)?;
        sync_directory_of(path);
        Ok(())
    }

    fn move_in(&mut self, from: &Path) -> io::Result<()> {
        match fs::rename(from, &self.path) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => {
                self.warn_once(format!(
                    "{} is a mount, so it is written in place and a reader can see a part of it: mount its \
                     directory instead",
                    self.path.display()
                ));
                overwrite(&self.path, &fs::read(from)?)?;
                fs::remove_file(from)?;
            }
            renamed => renamed?,
        }
        sync_directory_of(&self.path);
        Ok(())
    }

    fn warn_once(&mut self, warning: String) {
        if warning != self.last_warning {
            self.output.warn(&warning);
            self.last_warning = warning;
        }
    }

    fn side(&self, side: Side) -> PathBuf {
        self.state.join(side.name())
    }

    /// It is hidden and has another ending, so that no pattern of the program includes it during the reload.
    fn rollback_path(&self) -> PathBuf {
        side_files::beside(&self.path, ".", "rollback")
    }
}

/// Other spacing or order does not change a JSON document.
pub(super) fn says_the_same(one: &[u8], other: &[u8]) -> bool {
    let json = |text| serde_json::from_slice::<Value>(text).ok();
    one == other || json(one).is_some_and(|value| json(other) == Some(value))
}

pub(super) fn digest_of(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

fn directory_of(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Some file systems cannot sync a directory. After a power loss the file is then the old one.
fn sync_directory_of(path: &Path) {
    let _ = File::open(directory_of(path)).and_then(|directory| directory.sync_all());
}

/// Follows symbolic links, also to a file that is missing, because a rename would replace the link.
fn resolved(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        match absent_as_none(path.symlink_metadata())? {
            None => return Ok(path),
            Some(found) if found.is_file() => return fs::canonicalize(path),
            Some(found) if found.is_symlink() => path = path.with_file_name(fs::read_link(&path)?),
            Some(_) => break,
        }
    }
    Err(io::Error::other("it is not a regular file"))
}

/// Grows the file first, so that a full disk leaves the old content.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let old_length = file.metadata()?.len();
    let (head, tail) = content.split_at(content.len().min(old_length.try_into().unwrap_or(usize::MAX)));
    if let Err(error) = file.write_all_at(tail, old_length) {
        file.set_len(old_length)?;
        return Err(error);
    }
    file.write_all_at(head, 0)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}

pub(super) fn absent_as_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::MetadataExt as _;

    use rustix::fs::{XattrFlags, getxattr, setxattr};

    use super::*;
    use crate::view::OutputFormat;

    /// Its state directory is `state` in the test's directory.
    fn open(directory: &Path, name: &str, mode: Option<u32>) -> Result<FollowedFile, OpenError> {
        let (environment, output) = ("shop/live".parse().unwrap(), Output::new(OutputFormat::Text));
        FollowedFile::open(&directory.join(name), &environment, &directory.join("state"), mode, output)
    }

    fn write(file: &mut FollowedFile, content: &[u8]) {
        let old = file.read().unwrap();
        let staged = file.stage(content).unwrap();
        file.replace(staged, old.as_deref()).unwrap();
        file.reloaded().unwrap();
    }

    #[test]
    fn follow_file_behind_link_keeps_link_and_mode() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let seen = |name: &str| (fs::read(at(name)).unwrap(), fs::metadata(at(name)).unwrap().mode() & 0o777);
        fs::write(at("app.json"), "1").unwrap();
        fs::set_permissions(at("app.json"), Permissions::from_mode(0o660)).unwrap();
        std::os::unix::fs::symlink("app.json", at("link")).unwrap();
        let mut file = open(directory.path(), "link", None).unwrap();
        write(&mut file, b"2");
        let copy = |side| seen(file.side(side).to_str().unwrap());
        assert_eq!([seen("app.json"), copy(Side::Previous)], [("2".into(), 0o660), ("1".into(), 0o660)]);
        assert_eq!(copy(Side::Edited), ("1".into(), 0o660));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
        fs::remove_file(at("app.json")).unwrap();
        write(&mut file, b"3");
        assert_eq!(seen("app.json"), ("3".into(), 0o660));
        assert!(at("link").is_symlink());

        write(&mut open(directory.path(), "new", Some(0o440)).unwrap(), b"3");
        assert_eq!(seen("new"), ("3".into(), 0o440));
        assert!(["", "missing/app.json"].iter().all(|name| open(directory.path(), name, None).is_err()));
    }

    #[test]
    fn follow_moves_the_files_of_released_versions_into_a_state_directory() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let names = [
            "app.previous",
            "app.edited",
            "app.found",
            "app.edited-during-reload",
            ".app.reload",
            ".app.changed",
        ];
        names.iter().for_each(|name| fs::write(at(name), name).unwrap());
        fs::write(at(".app.version"), "shop/live 7 abc\nseven").unwrap();
        let in_state = |name: &str| open(directory.path(), name, None).unwrap();
        let file = in_state("app");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        assert_eq!(
            file.installed().unwrap().map(|last| (last.version, last.content)),
            Some((7, "seven".into()))
        );
        assert_eq!(file.fallback().unwrap(), Some("app.previous".into()));
        assert!(file.awaits_reload());
        assert_eq!(fs::read_dir(&file.state).unwrap().count(), names.len() + 1);

        fs::create_dir(at("other")).unwrap();
        assert!(in_state("other/app").installed().unwrap().is_none(), "each follower has its own record");
        assert!(in_state("other/../app").installed().unwrap().is_some());
    }

    #[test]
    fn follow_file_keeps_extended_attributes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.json");
        fs::write(&path, "1").unwrap();
        if let Err(error) = setxattr(&path, "user.team", b"shop", XattrFlags::empty()) {
            return meridian_testing::skip(&format!("this file system has no extended attributes: {error}"));
        }
        write(&mut open(directory.path(), "app.json", None).unwrap(), b"2");
        let mut value = [0; 4];
        getxattr(&path, "user.team", &mut value[..]).unwrap();
        assert_eq!(&value, b"shop");
    }

    #[test]
    fn follow_overwrite_grows_and_shrinks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for content in ["123", "45678", "9"] {
            overwrite(file.path(), content.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(file.path()).unwrap(), content);
        }
    }
}
