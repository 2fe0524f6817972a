//! Where `follow` keeps its copies and records of a file: in a state directory, because a program may load all that
//! lies beside the file.

use std::env;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use super::file::{absent_as_none, digest_of};

#[derive(Clone, Copy)]
pub(super) enum Side {
    /// The content that the last version has replaced.
    Previous,
    /// The last edit that a version has replaced.
    Edited,
    /// What was written during the last failed reload. The reload may have written it, so it must not replace an edit's copy.
    EditedDuringReload,
    /// The last version that the program has loaded.
    Record,
    /// Exists from a replacement until a reload succeeds, and has the digest of the new content.
    Marker,
}

impl Side {
    /// What stood before the file's name and after it, when 0.6.0 kept it beside the file. The latter is its name today.
    fn affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Previous => ("", "previous"),
            Self::Edited => ("", "edited"),
            Self::EditedDuringReload => ("", "edited-during-reload"),
            Self::Record => (".", "version"),
            Self::Marker => (".", "reload"),
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.affixes().1
    }
}

/// The directory that systemd gives a service, or else that of the XDG Base Directory Specification.
pub(super) fn standard_directory() -> Option<PathBuf> {
    let absolute = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let of_user = || absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")));
    let of_service = absolute("STATE_DIRECTORY").and_then(|paths| env::split_paths(&paths).next());
    of_service.or_else(|| Some(of_user()?.join("meridian/follow")))
}

pub(super) fn beside(file: &Path, prefix: &str, suffix: &str) -> PathBuf {
    let mut name = OsString::from(prefix);
    name.push(file.file_name().unwrap_or_default());
    name.push(format!(".{suffix}"));
    file.with_file_name(name)
}

/// Makes the directory of one follower inside `state_dir`, and moves there what earlier runs have left beside the file.
///
/// `given` is the file as the operator named it, and `file` is where its links lead.
pub(super) fn move_into(
    state_dir: &Path,
    environment: &str,
    given: &Path,
    file: &Path,
) -> io::Result<PathBuf> {
    let mut name = given.file_name().unwrap_or_default().to_owned();
    let place = fs::canonicalize(given.parent().unwrap_or(given))?.join(&name);
    let identity = digest_of(&[environment.as_bytes(), place.as_os_str().as_bytes()].concat());
    name.push(format!("-{}", &identity[..12]));
    let directory = state_dir.join(name);
    fs::create_dir_all(state_dir)?;
    // The file may owe its privacy to the permissions of its own directory.
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    tempfile::tempfile_in(&directory)?;

    let current = [Side::Previous, Side::Edited, Side::EditedDuringReload, Side::Record, Side::Marker];
    let of_0_5_0 = [("", "found"), (".", "changed")];
    for (prefix, name) in current.map(Side::affixes).into_iter().chain(of_0_5_0) {
        let (old, new) = (beside(file, prefix, name), directory.join(name));
        // A copy also works across file systems. After a crash, the next start makes it again.
        if absent_as_none(fs::copy(&old, &new))?.is_some() {
            File::open(&new)?.sync_all()?;
            File::open(&directory)?.sync_all()?;
            fs::remove_file(old)?;
        }
    }
    Ok(directory)
}
