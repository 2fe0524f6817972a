//! Reads and parses PEM files with certificates and keys.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use meridian_proto::text;
use rustls::RootCertStore;
use rustls::pki_types::pem::{Error as PemError, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Four times the size of a system CA bundle. Bounds the read in case the path names a device.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A file that is named in the configuration and cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} = {}: {problem}", .path.display())]
pub struct FileError {
    /// The setting that names the file.
    pub key: &'static str,
    pub path: PathBuf,
    pub problem: String,
}

/// A file with the setting that names it.
#[derive(Clone, Debug)]
pub(super) struct File {
    pub(super) key: &'static str,
    pub(super) path: PathBuf,
}

impl File {
    pub(super) fn new(key: &'static str, path: &Path) -> Self {
        Self { key, path: path.to_owned() }
    }

    pub(super) fn wrong(&self, problem: impl Into<String>) -> FileError {
        FileError { key: self.key, path: self.path.clone(), problem: problem.into() }
    }

    pub(super) fn read(&self) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        let read =
            fs::File::open(&self.path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
        read.map_err(|error| self.wrong(format!("cannot be read: {error}")))?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(self.wrong(format!("is over {MAX_FILE_BYTES} bytes: is it a PEM file?")));
        }
        // PEM may have remarks in any encoding between its sections.
        Ok(text::decode_lossy(&bytes).into_owned().into_bytes())
    }

    /// Returns at least one certificate.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileError> {
        let parsed: Result<Vec<_>, PemError> = CertificateDer::pem_slice_iter(&self.read()?).collect();
        match parsed {
            Ok(found) if found.is_empty() => {
                Err(self.wrong("holds no certificate: it takes PEM, which begins with BEGIN CERTIFICATE"))
            }
            Ok(found) => Ok(found),
            Err(error) => Err(self.wrong(damaged(&error))),
        }
    }

    pub(super) fn private_key(&self) -> Result<PrivateKeyDer<'static>, FileError> {
        let bytes = self.read()?;
        PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| match error {
            PemError::NoItemsFound if contains(&bytes, b"ENCRYPTED PRIVATE KEY") => {
                self.wrong("is encrypted: write the key without a passphrase, readable by this user only")
            }
            PemError::NoItemsFound => {
                self.wrong("holds no private key: it takes PEM, which begins with BEGIN PRIVATE KEY")
            }
            error => self.wrong(damaged(&error)),
        })
    }

    pub(super) fn authorities(&self) -> Result<(RootCertStore, Vec<CertificateDer<'static>>), FileError> {
        let certificates = self.certificates()?;
        let mut authorities = RootCertStore::empty();
        for certificate in &certificates {
            let added = authorities.add(certificate.clone());
            added.map_err(|error| self.wrong(format!("holds no usable certificate: {error}")))?;
        }
        Ok((authorities, certificates))
    }

    /// Returns a warning if the file is world-readable.
    pub(super) fn exposure(&self) -> Option<String> {
        const READABLE_BY_OTHERS: u32 = 0o004;
        let mode = fs::metadata(&self.path).ok()?.permissions().mode();
        (mode & READABLE_BY_OTHERS != 0).then(|| {
            format!(
                "{} = {}: every user of this machine can read it: chmod 600, or 640 with a group of its own",
                self.key,
                self.path.display()
            )
        })
    }
}

/// Never quotes the file, because it may hold a key.
fn damaged(error: &PemError) -> &'static str {
    match error {
        PemError::MissingSectionEnd { .. } => "is damaged: a section has no END line",
        PemError::IllegalSectionStart { .. } => "is damaged: a BEGIN line is malformed",
        PemError::Base64Decode(_) => "is damaged: it is not base64 between BEGIN and END",
        _ => "is damaged: it is not PEM",
    }
}

fn contains(bytes: &[u8], text: &[u8]) -> bool {
    bytes.windows(text.len()).any(|window| window == text)
}
