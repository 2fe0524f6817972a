//! A position in the audit log, and its file.

use std::io::{self, Write as _};
use std::path::Path;

use meridian_proto::admin::AuditRecord;
use serde::{Deserialize, Serialize};

/// The last record that was handled. Its hash tells it from a record with the same number after a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) sequence: u64,
    /// Empty if the position is before a record, and not after one.
    pub(super) hash: String,
    pub(super) time_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    project: String,
    #[serde(flatten)]
    cursor: Cursor,
}

impl Cursor {
    pub(super) fn after(record: &AuditRecord) -> Self {
        Self { sequence: record.sequence, hash: record.hash.clone(), time_ms: record.time_ms }
    }

    pub(super) fn before(record: &AuditRecord) -> Self {
        Self { sequence: record.sequence.saturating_sub(1), hash: String::new(), time_ms: record.time_ms }
    }

    /// `None` if the file does not exist, or is empty.
    pub(super) fn load(path: &Path, project: &str) -> Result<Option<Self>, String> {
        let name = path.display();
        let saved: Saved = match std::fs::read(path) {
            Ok(bytes) if bytes.is_empty() => return Ok(None),
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| {
                format!("{name} is not a cursor: name another file, or delete it to begin anew")
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("cannot read the cursor {name}: {error}")),
        };
        if saved.project != project {
            return Err(format!(
                "the cursor {name} was made with another --project: give each command its own file"
            ));
        }
        Ok(Some(saved.cursor))
    }

    /// A crash leaves the old position or the new one.
    pub(super) fn save(&self, path: &Path, project: &str) -> Result<(), String> {
        let write = || -> io::Result<()> {
            if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
                return Err(io::Error::other("it is not a regular file"));
            }
            let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            let mut file = tempfile::NamedTempFile::new_in(directory.unwrap_or(Path::new(".")))?;
            file.write_all(&serde_json::to_vec(&Saved {
                project: project.to_owned(),
                cursor: self.clone(),
            })?)?;
            file.as_file().sync_data()?;
            file.persist(path)?;
            Ok(())
        };
        write().map_err(|error| format!("cannot write the cursor {}: {error}", path.display()))
    }
}
