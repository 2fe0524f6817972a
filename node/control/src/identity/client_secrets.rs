//! The secrets of the clients at issuers. They are files of a node, because the log and the backups hold no readable secret.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use meridian_client::Secret;
use meridian_model::Name;
use meridian_proto::text;
use meridian_replication::platform::offload;

use super::IdentityError;

/// Far above any secret. It bounds the read of a wrong file.
const MAX_BYTES: u64 = 4 << 10;

pub(crate) struct ClientSecrets {
    directory: Option<PathBuf>,
}

impl ClientSecrets {
    pub(super) fn new(directory: Option<PathBuf>) -> Self {
        Self { directory }
    }

    /// `None` for a public client. Reads the file each time, so that a new secret needs no restart.
    pub(crate) async fn read(&self, issuer: &Name) -> Result<Option<Secret>, IdentityError> {
        let Some(directory) = &self.directory else { return Ok(None) };
        // The suffix keeps an issuer's name from selecting another file, such as a private key.
        let path = directory.join(format!("{issuer}.secret"));
        let read = offload(move || read_file(&path)).await.map_err(|_| IdentityError::Pending)?;
        read.map_err(|why| IdentityError::Unredeemed(format!("{} {why}", place(issuer))))
    }
}

/// Names the file without its path, because strangers read these messages.
pub(super) fn place(issuer: &Name) -> String {
    format!("the file {issuer}.secret in `auth.client_secrets_dir`")
}

fn read_file(path: &Path) -> Result<Option<Secret>, String> {
    let text = match File::open(path).and_then(|file| text::read(file, MAX_BYTES)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| format!("cannot be read: {error}"))?,
    };
    let secret = text.trim();
    let is_one_line = secret.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if secret.is_empty() || !is_one_line {
        return Err("must hold only the client secret, on one line".to_owned());
    }
    Ok(Some(secret.into()))
}
