//! The key with which a node signs bundles.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use meridian_client::bundle::Signer;
use meridian_replication::platform::offload;

use crate::tls::FileError;

const SETTING: &str = "bundle.key_file";

/// Bounds the read in case the path names a device.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// The path of the signing key, if one is configured.
#[derive(Clone, Debug)]
pub struct Signing(Option<PathBuf>);

impl Signing {
    pub fn new(key_file: Option<PathBuf>) -> Self {
        Self(key_file)
    }

    /// Checks the key at startup, so that a bad key does not go unnoticed until the first bundle. Blocks.
    pub(crate) fn problem(&self) -> Option<FileError> {
        read(SETTING, self.0.as_deref()?).err()
    }

    /// Reads the key on each call, so that a rotation needs no restart. Bundle requests are rare.
    pub async fn signer(&self) -> Option<Result<Signer, FileError>> {
        let path = self.0.clone()?;
        let wrong =
            FileError { key: SETTING, path: path.clone(), problem: "reading it was interrupted".to_owned() };
        Some(offload(move || read(SETTING, &path)).await.unwrap_or(Err(wrong)))
    }
}

pub(crate) fn read(setting: &'static str, path: &Path) -> Result<Signer, FileError> {
    let wrong = |problem| FileError { key: setting, path: path.to_owned(), problem };
    let mut pem = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut pem));
    read.map_err(|error| wrong(format!("cannot be read: {error}")))?;
    Signer::from_pem(&pem).map_err(|error| wrong(error.to_string()))
}
