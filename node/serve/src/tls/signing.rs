//! The key with which a node signs bundles.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use meridian_client::bundle::Signer;
use meridian_proto::text;
use meridian_replication::platform::offload;

use crate::tls::FileError;

pub(crate) const SETTING: &str = "bundle.key_file";

/// Bounds the read in case the path names a device.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Reads the key anew for each bundle, so that an operator can replace it without a restart.
pub(crate) async fn signer(path: PathBuf) -> Result<Signer, FileError> {
    let wrong =
        FileError { key: SETTING, path: path.clone(), problem: "reading it was interrupted".to_owned() };
    offload(move || read(SETTING, &path)).await.unwrap_or(Err(wrong))
}

pub fn read(setting: &'static str, path: &Path) -> Result<Signer, FileError> {
    let wrong = |problem| FileError { key: setting, path: path.to_owned(), problem };
    let mut pem = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut pem));
    read.map_err(|error| wrong(format!("cannot be read: {error}")))?;
    Signer::from_pem(text::decode_lossy(&pem).as_bytes()).map_err(|error| wrong(error.to_string()))
}
