//! Stores the last known config in a file, for starts without a reachable node.
//!
//! The file holds `meridian-config 1`, a JSON header line, the document, and the SHA-256 of all three. It is
//! replaced atomically, so a crash leaves the old or the new file. A damaged file is never served.
//!
//! Processes must not share a file, because they would overwrite each other's writes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use meridian_proto::formats::CONFIG_CACHE;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::Config;
use crate::metadata::{MAX_FILE_BYTES, Metadata};

fn magic() -> Vec<u8> {
    format!("meridian-config {CONFIG_CACHE}\n").into_bytes()
}

const CHECKSUM_BYTES: usize = 32;

/// The cache file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error("cannot {action} the config cache {}: {source}", path.display())]
    Io {
        /// `read` or `write`.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file is corrupt, truncated or of another kind.
    #[error("the config cache {} is damaged and not used ({what}); the next config that arrives replaces it", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The defect.
        what: &'static str,
    },
    /// The file belongs to another environment. The client neither uses nor overwrites it.
    #[error("the config cache {} holds {holds}, not {wanted}: give each environment a file of its own", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The environment in the file.
        holds: String,
        /// The subscribed environment.
        wanted: String,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Cache {
    pub(crate) path: PathBuf,
    pub(crate) owner: Owner,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) project: String,
    pub(crate) environment: String,
    /// The first 16 hex digits of the credential's SHA-256, if the credential selects the environment.
    pub(crate) credential: String,
}

#[derive(Serialize, Deserialize)]
struct Header {
    #[serde(flatten)]
    owner: Owner,
    format: i32,
    #[serde(flatten)]
    metadata: Metadata,
}

impl Cache {
    /// Blocks on file I/O.
    pub(crate) fn load(&self) -> Result<Option<Config>, Error> {
        let io = |source| Error::Io { action: "read", path: self.path.clone(), source };
        let file = match File::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io(error)),
        };
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(io)?;
        let (header, document) =
            decode(&bytes).map_err(|what| Error::Damaged { path: self.path.clone(), what })?;
        if header.owner != self.owner {
            let (holds, wanted) = (header.owner.to_string(), self.owner.to_string());
            return Err(Error::Foreign { path: self.path.clone(), holds, wanted });
        }
        let document = Bytes::copy_from_slice(document);
        Ok(Some(header.metadata.into_config(header.format, document, "read from the cache on disk")))
    }

    /// Blocks until the file is synced.
    pub(crate) fn save(&self, config: &Config) -> Result<(), Error> {
        self.replace(&encode(self.owner.clone(), config)).map_err(|source| Error::Io {
            action: "write",
            path: self.path.clone(),
            source,
        })
    }

    fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let directory = match self.path.parent() {
            Some(parent) if parent != Path::new("") => parent,
            _ => Path::new("."),
        };
        if fs::metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        fs::create_dir_all(directory)?;
        // Always the same name, so that crashes leave at most one behind.
        let mut temporary = self.path.clone().into_os_string();
        temporary.push(".new");
        let mut file = new_file(Path::new(&temporary))?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, &self.path)?;
        // The new name must survive a power loss too.
        File::open(directory)?.sync_all()
    }
}

/// Only the owner may read the file, because configs may be confidential.
fn new_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path)
}

fn encode(owner: Owner, config: &Config) -> Vec<u8> {
    let header = Header { owner, format: config.release.format, metadata: Metadata::of(config) };
    let header = serde_json::to_vec(&header).expect("strings and numbers are always JSON");
    let mut bytes = [&magic()[..], &header, b"\n", &config.document].concat();
    let checksum = Sha256::digest(&bytes);
    bytes.extend_from_slice(&checksum);
    bytes
}

fn decode(bytes: &[u8]) -> Result<(Header, &[u8]), &'static str> {
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err("it is too large");
    }
    let end = bytes.len().checked_sub(CHECKSUM_BYTES).ok_or("it is too short")?;
    let (body, checksum) = bytes.split_at(end);
    if Sha256::digest(body).as_slice() != checksum {
        return Err("its checksum does not match");
    }
    let body = body.strip_prefix(&magic()[..]).ok_or("it has another format")?;
    let at = body.iter().position(|byte| *byte == b'\n').ok_or("it has no header")?;
    let header: Header = serde_json::from_slice(&body[..at]).map_err(|_| "its header has another format")?;
    let document = &body[at + 1..];
    // The checksum proves a complete write, but not that the right document was written.
    if header.metadata.version == 0 || hex::encode(Sha256::digest(document)) != header.metadata.digest {
        return Err("its document is not the one that its digest names");
    }
    Ok((header, document))
}

impl Owner {
    pub(crate) fn new(project: &str, environment: &str, credential: Option<&[u8]>) -> Self {
        let credential = match credential {
            Some(credential) if project.is_empty() && environment.is_empty() => {
                hex::encode(&Sha256::digest(credential)[..8])
            }
            _ => String::new(),
        };
        Self { project: project.to_owned(), environment: environment.to_owned(), credential }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.credential.is_empty() {
            write!(f, "{}/{}", self.project, self.environment)
        } else {
            write!(f, "the environment of key {}", self.credential)
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::config::{Freshness, Release};
    use proptest::prelude::*;

    use super::*;

    fn cache(directory: &tempfile::TempDir) -> Cache {
        Cache {
            path: directory.path().join("deep/shop.cache"),
            owner: Owner::new("shop", "live", Some(b"key")),
        }
    }

    fn config(version: u64, document: &[u8]) -> Config {
        Config {
            release: Release {
                version,
                digest: hex::encode(Sha256::digest(document)),
                format: 1,
                size_bytes: document.len() as u64,
                author: "ann".into(),
                message: "line\nbreak".into(),
                time_ms: 7,
                rollback_of: 3,
            },
            freshness: Freshness {
                revision: 9,
                fresh_as_of_ms: 8,
                region: "a".into(),
                ..Freshness::default()
            },
            document: Bytes::copy_from_slice(document),
        }
    }

    #[test]
    fn cache_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        let cache = cache(&directory);
        assert!(cache.load().unwrap().is_none());
        for (version, document) in [(1, &b"{}"[..]), (2, b""), (3, b"\n\n\0\xff")] {
            let config = config(version, document);
            cache.save(&config).unwrap();
            let loaded = cache.load().unwrap().unwrap();
            assert_eq!((&loaded.release, &loaded.document), (&config.release, &config.document));
            assert_eq!(loaded.freshness.fresh_as_of_ms, 8);
            assert_eq!(loaded.freshness.staleness_ms, None);
        }
        let left: Vec<_> = fs::read_dir(directory.path().join("deep")).unwrap().collect();
        assert_eq!(left.len(), 1, "no temporary file is left: {left:?}");
    }

    #[test]
    fn cache_flipped_or_truncated_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let cache = cache(&directory);
        cache.save(&config(1, br#"{"a":1}"#)).unwrap();
        let good = fs::read(&cache.path).unwrap();
        let refused = |bytes: &[u8], what: &str| {
            fs::write(&cache.path, bytes).unwrap();
            let error = cache.load().unwrap_err();
            assert!(matches!(error, Error::Damaged { .. }), "{what}: {error}");
            assert!(error.to_string().contains("is damaged and not used"), "{error}");
        };
        for at in 0..good.len() {
            for mask in [0x01, 0x80, 0xff] {
                let mut bytes = good.clone();
                bytes[at] ^= mask;
                refused(&bytes, &format!("byte {at} ^ {mask}"));
            }
            refused(&good[..at], &format!("cut at {at}"));
        }
        refused(&[&good[..], b"x"].concat(), "one byte more");
        refused(&vec![0; MAX_FILE_BYTES as usize + 1], "a huge file");
        fs::write(&cache.path, good).unwrap();
        assert!(cache.load().unwrap().is_some());
    }

    #[test]
    fn cache_of_other_environment_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let ours = cache(&directory);
        ours.save(&config(1, b"{}")).unwrap();
        for (owner, shown) in [
            (Owner::new("shop", "test", None), "not shop/test"),
            (Owner::new("other", "live", None), "not other/live"),
            (Owner::new("", "", Some(b"key")), "not the environment of key 2c70e12b7a0646f9"),
        ] {
            let error = Cache { owner, ..ours.clone() }.load().unwrap_err();
            assert!(matches!(error, Error::Foreign { .. }), "{error}");
            assert!(error.to_string().contains(shown), "{error}");
        }
        assert_ne!(Owner::new("", "", Some(b"key")), Owner::new("", "", Some(b"another")));
    }

    #[test]
    fn cache_with_wrong_digest_is_refused() {
        let config = Config { document: "{ }".into(), ..config(1, b"{}") };
        assert!(decode(&encode(Owner::new("shop", "live", None), &config)).is_err());
    }

    #[test]
    fn cache_header_of_first_release_is_readable() {
        let json = r#"{"project":"shop","environment":"live","credential":"","version":1,"digest":"","format":1,"size_bytes":2,"author":"ann","message":"line\nbreak","time_ms":7,"rollback_of":3,"revision":9,"fresh_as_of_ms":8,"region":"a","node":0}"#;
        let header: Header = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_value(header).unwrap(), json.parse::<serde_json::Value>().unwrap());
    }

    #[test]
    fn cache_io_error_names_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file/below");
        fs::write(directory.path().join("file"), "not a directory").unwrap();
        let cache = Cache { path, ..cache(&directory) };
        let error = cache.save(&config(1, b"{}")).unwrap_err().to_string();
        assert!(error.starts_with("cannot write the config cache") && error.contains("below"), "{error}");
        let cache = Cache { path: directory.path().into(), ..cache };
        let error = cache.load().unwrap_err().to_string();
        assert!(error.starts_with("cannot read the config cache"), "{error}");
    }

    proptest! {
        #[test]
        fn cache_arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let checksum = Sha256::digest(&bytes);
            let _ = decode(&bytes);
            let _ = decode(&[&bytes[..], &checksum].concat());
            let framed = [&magic()[..], &bytes].concat();
            let checksum = Sha256::digest(&framed);
            prop_assert!(decode(&[&framed[..], &checksum].concat()).is_err());
        }
    }
}
