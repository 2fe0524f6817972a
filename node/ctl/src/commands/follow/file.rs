//! Replaces a file in one step, so that a reader never sees a part of it, even after a power loss.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use tempfile::TempPath;

pub(super) struct FollowedFile {
    /// Absolute, so that a command never takes it for an option.
    pub(super) path: PathBuf,
    mode: Option<u32>,
}

impl FollowedFile {
    /// Resolves symbolic links, because a rename would replace the link. Fails if no version could be written.
    pub(super) fn open(path: &Path, mode: Option<u32>) -> io::Result<Self> {
        let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
        if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        let file = Self { path, mode };
        file.stage(b"")?;
        if let (Some(_), Some(mode)) = (file.read()?, mode) {
            fs::set_permissions(&file.path, Permissions::from_mode(mode))?;
        }
        Ok(file)
    }

    pub(super) fn read(&self) -> io::Result<Option<Vec<u8>>> {
        match fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    /// Writes a hidden file beside this one, with its mode and owner. The name has the same ending, because
    /// programs choose their parser by it.
    pub(super) fn stage(&self, content: &[u8]) -> io::Result<TempPath> {
        let existing = fs::metadata(&self.path).ok();
        let mode = self.mode.or(existing.as_ref().map(|found| found.mode() & 0o777));
        let mut suffix = OsString::from(".");
        suffix.push(self.path.file_name().unwrap_or_default());
        let mut staged = tempfile::Builder::new()
            .suffix(&suffix)
            .permissions(Permissions::from_mode(if mode.is_some() { 0o600 } else { 0o666 }))
            .tempfile_in(self.directory())?;
        if let Some(existing) = existing {
            // Only root can give a file away, and only a member can give it to a group.
            let _ = fchown(&staged, None, Some(existing.gid()));
            let _ = fchown(&staged, Some(existing.uid()), None);
        }
        if let Some(mode) = mode {
            staged.as_file().set_permissions(Permissions::from_mode(mode))?;
        }
        staged.write_all(content)?;
        staged.as_file().sync_all()?;
        Ok(staged.into_temp_path())
    }

    /// Saves the old content first, so that a failure leaves the file as it is.
    pub(super) fn replace(&self, staged: TempPath, old: Option<&[u8]>) -> io::Result<()> {
        if let Some(old) = old {
            self.stage(old)?.persist(self.previous())?;
        }
        staged.persist(&self.path)?;
        // Some file systems cannot sync a directory. After a power loss the file is then the old one.
        let _ = File::open(self.directory()).and_then(|directory| directory.sync_all());
        Ok(())
    }

    /// Undoes [`Self::replace`]. It needs no free space.
    pub(super) fn restore(&self) -> io::Result<()> {
        fs::rename(self.previous(), &self.path)
    }

    fn previous(&self) -> OsString {
        let mut path = self.path.clone().into_os_string();
        path.push(".previous");
        path
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn follow_file_behind_link_keeps_link_and_mode() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name| directory.path().join(name);
        let seen = |name| (fs::read(at(name)).unwrap(), fs::metadata(at(name)).unwrap().mode() & 0o777);
        fs::write(at("app.json"), "1").unwrap();
        fs::set_permissions(at("app.json"), Permissions::from_mode(0o660)).unwrap();
        std::os::unix::fs::symlink("app.json", at("link")).unwrap();
        let file = FollowedFile::open(&at("link"), None).unwrap();
        file.replace(file.stage(b"2").unwrap(), Some(b"1")).unwrap();
        assert_eq!([seen("app.json"), seen("app.json.previous")], [("2".into(), 0o660), ("1".into(), 0o660)]);
        assert!(at("link").is_symlink());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);

        let file = FollowedFile::open(&at("new"), Some(0o440)).unwrap();
        file.replace(file.stage(b"3").unwrap(), None).unwrap();
        assert_eq!(seen("new"), ("3".into(), 0o440));
        assert!(["", "missing/app.json"].iter().all(|name| FollowedFile::open(&at(name), None).is_err()));
    }
}
