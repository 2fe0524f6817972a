//! Checks that the node's user can use the data directory and the TLS files.
//!
//! Root can open every file, so it starts a process as the owner of the data directory, which tries.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use meridian_proto::admin::Diagnosis;
use meridian_serve::config::Config;
use meridian_serve::observability::diagnosis::Subject;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::commands::cert::path_word;

/// Names the first file that this process cannot use. It must be able to read a file, and to read and write
/// everything in a directory.
pub fn obstacle(path: &Path) -> Option<String> {
    let mut open = vec![(path.to_owned(), path.is_dir())];
    let writes = if path.is_dir() { Access::WRITE_OK } else { Access::empty() };
    while let Some((path, is_dir)) = open.pop() {
        match access(&path, Access::READ_OK | writes) {
            // A node or its service manager creates what is missing.
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Some(format!("{}: {error}", path.display())),
        }
        if is_dir && let Ok(entries) = fs::read_dir(&path) {
            let own = entries.flatten().filter(|entry| entry.file_name() != "lost+found");
            open.extend(own.map(|entry| (entry.path(), entry.file_type().is_ok_and(|kind| kind.is_dir()))));
        }
    }
    None
}

pub(super) fn diagnose(config: &Config) -> Diagnosis {
    let owner = fs::metadata(&config.data_dir).ok().filter(|found| geteuid().is_root() && found.uid() != 0);
    let user = owner.as_ref().map_or(geteuid().as_raw(), fs::Metadata::uid);
    let public = config.tls.iter().flat_map(|tls| [&tls.certificate_file, &tls.key_file]);
    let peer = config.peer_tls.iter().flat_map(|tls| [&tls.certificate_file, &tls.key_file, &tls.ca_file]);
    let clients = config.tls.iter().filter_map(|tls| tls.clients.authorities());
    for path in [&config.data_dir].into_iter().chain(public).chain(peer).map(PathBuf::as_path).chain(clients)
    {
        match owner.as_ref().map_or_else(|| Ok(obstacle(path)), |owner| obstacle_of(owner, path)) {
            Ok(None) => {}
            Ok(Some(why)) => {
                let advice = format!(
                    "if the node runs as this user, run `chown -R {user} {}`, and check the directories above it",
                    path_word(path)
                );
                return Subject::Permissions.needs_human(format!("user {user} cannot use {why}"), advice);
            }
            Err(error) => {
                let seen = format!("cannot try the files as user {user}, who owns data_dir: {error}");
                return Subject::Permissions.warning(seen, "run this command as that user");
            }
        }
    }
    Subject::Permissions.ok(format!("user {user} can use data_dir and the TLS files"))
}

fn obstacle_of(owner: &fs::Metadata, path: &Path) -> io::Result<Option<String>> {
    // This name also works if the program is in a directory that only root can enter.
    let mut command = Command::new("/proc/self/exe");
    let tried = command
        .args(["doctor", "--try-access"])
        .arg(path)
        .env_clear()
        .uid(owner.uid())
        .gid(owner.gid())
        .output()?;
    if !tried.status.success() {
        return Err(io::Error::other(tried.status.to_string()));
    }
    Ok(Some(String::from_utf8_lossy(&tried.stdout).trim().to_owned()).filter(|why| !why.is_empty()))
}
