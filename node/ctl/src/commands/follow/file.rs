//! Replaces a file in one step, so that a reader never sees a part of it, even after a power loss.
//!
//! A marker beside the file says that the program may not have loaded it. While the marker exists, `FILE.previous`
//! is the content to go back to, or is absent if there is none. A record holds the last version that the program has
//! loaded. A second marker says that the file has differed from the record since, so the program may have loaded an
//! edit even if the file no longer has it. All of them outlive a crash.
//!
//! The first marker holds the digest of what the command has written, and the second one that of a reload's own work.
//! Any content that neither they nor the record name is an edit, and is saved before it is overwritten.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use meridian_client::Config;
use sha2::{Digest as _, Sha256};
use tempfile::TempPath;

use super::attributes::Attributes;
use crate::names::EnvironmentName;
use crate::output::Output;

/// As in Linux.
const MAX_LINKS: usize = 40;

const EDITED: &str = ".edited";

/// The reload itself may have written such an edit, so it must not overwrite the copy of an earlier one.
const EDITED_DURING_RELOAD: &str = ".edited-during-reload";

pub(super) struct FollowedFile {
    /// As the operator named it.
    given: PathBuf,
    /// Absolute, so that a command never takes it for an option.
    pub(super) path: PathBuf,
    /// The record of another environment does not count, because its content is wrong here.
    environment: String,
    mode: Option<u32>,
    /// From the last time that the file was there.
    attributes: Option<Attributes>,
    /// Keeps a lasting condition from being told with each version.
    last_warning: String,
    output: Output,
}

/// What the file last got from the cluster. It tells an edit from an older version, also after a restart.
pub(super) struct Installed {
    version: u64,
    /// Of the published document.
    digest: String,
    /// It differs from the document if the check has changed its file.
    pub(super) content: Vec<u8>,
}

/// It changes with each write, also if the content stays the same.
#[derive(PartialEq)]
pub(super) struct Stamp {
    inode: u64,
    changed_s: i64,
    changed_ns: i64,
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
        mode: Option<u32>,
        output: Output,
    ) -> io::Result<Self> {
        let given = std::path::absolute(path)?;
        let mut file = Self {
            path: given.clone(),
            given,
            environment: environment.to_string(),
            mode,
            attributes: None,
            last_warning: String::new(),
            output,
        };
        if let (Some(_), Some(mode)) = (file.read()?, mode) {
            fs::set_permissions(&file.path, Permissions::from_mode(mode))?;
        }
        file.attributes = Attributes::of(&file.path).or_else(|| Attributes::of(&file.previous()));
        file.stage(b"")?;
        Ok(file)
    }

    /// Looks at the file anew, because its links and attributes may have changed too.
    pub(super) fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.path = resolved(&self.given)?;
        if let Some(attributes) = Attributes::of(&self.path) {
            self.attributes = Some(attributes);
        }
        absent_as_none(fs::read(&self.path))
    }

    pub(super) fn stamp(&self) -> Option<Stamp> {
        let metadata = fs::metadata(&self.path).ok()?;
        Some(Stamp { inode: metadata.ino(), changed_s: metadata.ctime(), changed_ns: metadata.ctime_nsec() })
    }

    /// Writes a hidden file beside this one, with its attributes. The name has the same ending, because programs
    /// choose their parser by it.
    pub(super) fn stage(&mut self, content: &[u8]) -> io::Result<TempPath> {
        let has_mode = self.mode.is_some() || self.attributes.is_some();
        let mut suffix = OsString::from(".");
        suffix.push(self.path.file_name().unwrap_or_default());
        let mut staged = tempfile::Builder::new()
            .suffix(&suffix)
            .permissions(Permissions::from_mode(if has_mode { 0o600 } else { 0o666 }))
            .tempfile_in(self.directory())?;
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
    /// Returns the new content.
    pub(super) fn replace(&mut self, staged: TempPath, old: Option<&[u8]>) -> io::Result<Vec<u8>> {
        let content = fs::read(&staged)?;
        // Without a record, the old file only passes for an edit. It must not overwrite the copy of a real one.
        let spares_copy = self.beside("", EDITED).exists() && self.read()?.as_deref() == old;
        self.save_edit(if spares_copy { ".found" } else { EDITED }, &content)?;
        match old {
            Some(old) => self.stage(old)?.persist(self.previous())?,
            None => drop(absent_as_none(fs::remove_file(self.previous()))?),
        }
        self.stage(digest_of(&content).as_bytes())?.persist(self.marker())?;
        absent_as_none(fs::remove_file(self.change_marker()))?;
        self.sync_directory();
        self.move_in(&staged)?;
        Ok(content)
    }

    /// Undoes [`Self::replace`], if there was a file before it. It needs free space only to save an edit.
    pub(super) fn restore(&mut self) -> io::Result<()> {
        let Some(old) = self.fallback()? else { return Ok(()) };
        self.save_edit(EDITED_DURING_RELOAD, &old)?;
        self.move_in(&self.previous())
    }

    /// Undoes a change during a reload.
    pub(super) fn write_again(&mut self, content: &[u8]) -> io::Result<()> {
        let staged = self.stage(content)?;
        self.save_edit(EDITED_DURING_RELOAD, content)?;
        self.move_in(&staged)
    }

    /// The file's content, unless this command or its reload has written it.
    /// Without a record, an older version passes for an edit.
    pub(super) fn edit(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some(found) = self.read()? else { return Ok(None) };
        let is_installed = self.installed()?.is_some_and(|last| last.content == found);
        let is_marked = names(&self.marker(), &found)? || names(&self.change_marker(), &found)?;
        Ok((!is_installed && !is_marked).then_some(found))
    }

    /// An edit that equals the `next` content is not lost, and needs no copy.
    fn save_edit(&mut self, suffix: &str, next: &[u8]) -> io::Result<()> {
        let Some(edit) = self.edit()?.filter(|edit| edit != next) else { return Ok(()) };
        self.save(suffix, &edit)
    }

    /// For an edit during a reload that writes the file, because the next reload overwrites the first copy.
    pub(super) fn save_as_edit(&mut self, edit: &[u8]) -> io::Result<()> {
        self.save(EDITED, edit)
    }

    fn save(&mut self, suffix: &str, edit: &[u8]) -> io::Result<()> {
        let copy = self.beside("", suffix);
        self.stage(edit)?.persist(&copy)?;
        let name = self.given.display();
        self.output.warn(&format!("{name} is replaced: its content is saved as {}", copy.display()));
        Ok(())
    }

    /// Whether no reload has succeeded since the file was replaced.
    pub(super) fn awaits_reload(&self) -> bool {
        self.marker().exists()
    }

    /// What [`Self::restore`] would bring back after an unfinished replacement.
    pub(super) fn fallback(&self) -> io::Result<Option<Vec<u8>>> {
        absent_as_none(fs::read(self.previous()))
    }

    /// Records that the program has the file.
    pub(super) fn reloaded(&self) -> io::Result<()> {
        absent_as_none(fs::remove_file(self.marker())).map(drop)
    }

    /// Makes [`Self::was_changed`] true until the next [`Self::replace`]. It forgets the work of a reload, because
    /// that content would now undo the change.
    pub(super) fn remember_change(&mut self) -> io::Result<()> {
        if !fs::metadata(self.change_marker()).is_ok_and(|marker| marker.len() == 0) {
            self.stage(b"")?.persist(self.change_marker())?;
        }
        Ok(())
    }

    /// Like [`Self::remember_change`], for what the reload has `written`, which is no edit.
    pub(super) fn remember_work_of_reload(&mut self, written: &[u8]) -> io::Result<()> {
        Ok(self.stage(digest_of(written).as_bytes())?.persist(self.change_marker())?)
    }

    pub(super) fn was_changed(&self) -> bool {
        self.change_marker().exists()
    }

    /// The record is the environment, the version and the digest on one line, and then the content.
    pub(super) fn record_installed(&mut self, config: &Config, content: &[u8]) -> io::Result<()> {
        let head =
            format!("{} {} {}\n", self.environment, config.release.version, digest_of(&config.document));
        let record = [head.as_bytes(), content].concat();
        let staged = self.stage(&record)?;
        // An operator who restricts the file later overlooks this hidden copy.
        fs::set_permissions(&staged, Permissions::from_mode(0o600))?;
        staged.persist(self.record())?;
        self.sync_directory();
        Ok(())
    }

    pub(super) fn installed(&self) -> io::Result<Option<Installed>> {
        match fs::read(self.record()) {
            Ok(record) => Ok(Installed::parse(&record, &self.environment)),
            // A run as root leaves a record that the service's user can replace, but not read.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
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
        self.sync_directory();
        Ok(())
    }

    /// Some file systems cannot sync a directory. After a power loss the file is then the old one.
    fn sync_directory(&self) {
        let _ = File::open(self.directory()).and_then(|directory| directory.sync_all());
    }

    fn warn_once(&mut self, warning: String) {
        if warning != self.last_warning {
            self.output.warn(&warning);
            self.last_warning = warning;
        }
    }

    fn previous(&self) -> PathBuf {
        self.beside("", ".previous")
    }

    fn marker(&self) -> PathBuf {
        self.beside(".", ".reload")
    }

    fn change_marker(&self) -> PathBuf {
        self.beside(".", ".changed")
    }

    fn record(&self) -> PathBuf {
        self.beside(".", ".version")
    }

    fn beside(&self, before: &str, after: &str) -> PathBuf {
        let mut name = OsString::from(before);
        name.push(self.path.file_name().unwrap_or_default());
        name.push(after);
        self.directory().join(name)
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

fn names(marker: &Path, content: &[u8]) -> io::Result<bool> {
    Ok(absent_as_none(fs::read(marker))?.is_some_and(|digest| digest == digest_of(content).as_bytes()))
}

fn digest_of(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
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

fn absent_as_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rustix::fs::{XattrFlags, getxattr, setxattr};

    use super::*;
    use crate::view::OutputFormat;

    fn open(path: &Path, mode: Option<u32>) -> io::Result<FollowedFile> {
        FollowedFile::open(path, &"shop/live".parse().unwrap(), mode, Output::new(OutputFormat::Text))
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
        let at = |name| directory.path().join(name);
        let seen = |name| (fs::read(at(name)).unwrap(), fs::metadata(at(name)).unwrap().mode() & 0o777);
        fs::write(at("app.json"), "1").unwrap();
        fs::set_permissions(at("app.json"), Permissions::from_mode(0o660)).unwrap();
        std::os::unix::fs::symlink("app.json", at("link")).unwrap();
        let mut file = open(&at("link"), None).unwrap();
        write(&mut file, b"2");
        assert_eq!([seen("app.json"), seen("app.json.previous")], [("2".into(), 0o660), ("1".into(), 0o660)]);
        assert_eq!(seen("app.json.edited"), ("1".into(), 0o660));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 4);
        fs::remove_file(at("app.json")).unwrap();
        write(&mut file, b"3");
        assert_eq!(seen("app.json"), ("3".into(), 0o660));
        assert!(at("link").is_symlink());

        write(&mut open(&at("new"), Some(0o440)).unwrap(), b"3");
        assert_eq!(seen("new"), ("3".into(), 0o440));
        assert!(["", "missing/app.json"].iter().all(|name| open(&at(name), None).is_err()));
    }

    #[test]
    fn follow_file_without_record_spares_the_copy_of_an_edit() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name| directory.path().join(name);
        fs::write(at("app"), "1").unwrap();
        fs::write(at("app.edited"), "by hand").unwrap();
        write(&mut open(&at("app"), None).unwrap(), b"2");
        let copies = ["app.edited", "app.found"].map(|name| fs::read_to_string(at(name)).unwrap());
        assert_eq!(copies, ["by hand", "1"]);
    }

    #[test]
    fn follow_file_keeps_extended_attributes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.json");
        fs::write(&path, "1").unwrap();
        if let Err(error) = setxattr(&path, "user.team", b"shop", XattrFlags::empty()) {
            return meridian_testing::skip(&format!("this file system has no extended attributes: {error}"));
        }
        write(&mut open(&path, None).unwrap(), b"2");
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
