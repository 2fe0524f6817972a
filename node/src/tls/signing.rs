//! The key with which a node signs bundles.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use meridian_client::bundle::Signer;
use meridian_replication::platform::offload;

use crate::tls::Wrong;

/// The setting that names the file.
const SETTING: &str = "bundle.key_file";

/// A key has a hundred; a device given by mistake has no end.
const FILE_BYTES: u64 = 64 << 10;

/// Knows where the key is, if there is one. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Signing(Option<PathBuf>);

impl Signing {
    /// With the key that the configuration names.
    pub fn new(key_file: Option<PathBuf>) -> Self {
        Self(key_file)
    }

    /// What is wrong with the key. Asked before a node starts, and not on the day on which bundles are made. Blocks.
    pub(crate) fn problem(&self) -> Option<Wrong> {
        read(SETTING, self.0.as_deref()?).err()
    }

    /// The key as its file has it now, so that an exchange takes no restart; `None` if this node has none. Bundles are made
    /// seldom.
    pub async fn signer(&self) -> Option<Result<Signer, Wrong>> {
        let path = self.0.clone()?;
        let wrong =
            Wrong { key: SETTING, path: path.clone(), problem: "reading it was interrupted".to_owned() };
        Some(offload(move || read(SETTING, &path)).await.unwrap_or(Err(wrong)))
    }
}

/// A key that `setting` names.
pub(crate) fn read(setting: &'static str, path: &Path) -> Result<Signer, Wrong> {
    let wrong = |problem| Wrong { key: setting, path: path.to_owned(), problem };
    let mut pem = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES).read_to_end(&mut pem));
    read.map_err(|error| wrong(format!("cannot be read: {error}")))?;
    Signer::from_pem(&pem).map_err(|error| wrong(error.to_string()))
}
