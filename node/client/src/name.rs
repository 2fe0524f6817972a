//! The name by which the nodes recognize a client after its restart.

use std::ffi::OsStr;
use std::path::Path;

/// Unlike the client's id, it outlasts the process. The guards of rollouts ignore it, because they count restarts.
pub const NAME_METADATA: &str = "meridian-client-name";

/// The name of the client that keeps this entry of a directory. `None` if the system has no boot id.
///
/// Two clients with one name would confirm versions for each other. So the name is not stored, and does not come from
/// the host's name, because copies of an image share both.
#[cfg(unix)]
pub(crate) fn of_keeper(directory: &Path, entry: &OsStr) -> Option<u64> {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;

    use sha2::{Digest as _, Sha256};

    let boot_id = fs::read("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.is_empty())?;
    let directory = fs::metadata(directory).ok()?;
    let digest = Sha256::new()
        .chain_update(boot_id)
        .chain_update(directory.dev().to_be_bytes())
        .chain_update(directory.ino().to_be_bytes())
        .chain_update(entry.as_encoded_bytes())
        .finalize();
    digest.first_chunk().copied().map(u64::from_be_bytes)
}

#[cfg(not(unix))]
pub(crate) fn of_keeper(_: &Path, _: &OsStr) -> Option<u64> {
    None
}
